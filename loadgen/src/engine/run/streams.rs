//! HTTP/2: connections shared by several streams, each with one request in flight.
//!
//! A stream is a task: it takes a turn, sends, waits, hands in what came. The connection is made again by whichever
//! stream first finds it gone.

use std::{future::poll_fn, io, rc::Rc, task::Poll, time::Instant};

use bytes::Bytes;
use h2::client::SendRequest;
use http::{HeaderMap, Method, Request, Uri};
use tokio::sync::Mutex;

use super::{
    Protocol,
    desk::{Asked, BACKOFF, Desk, Flight},
    feed::{Next, Place, Turn, Work},
    grpc,
    lane::Way,
};
use crate::engine::{
    credentials,
    http::{
        Head,
        two::{self, Failure},
    },
    peer::{Ask, Reply, etcd},
    workload::{random::Random, requests},
};

/// A connection that is up.
#[derive(Clone)]
struct Live {
    sender: SendRequest<Bytes>,
    authority: Rc<str>,
    scheme: &'static str,
    number: u64,
}

/// A connection, up or not.
pub struct Link {
    desk: Rc<Desk>,
    state: Mutex<State>,
}

struct State {
    way: Way,
    live: Option<Live>,
    number: u64,
}

impl Link {
    pub fn new(desk: Rc<Desk>, way: Way) -> Self {
        Self { desk, state: Mutex::new(State { way, live: None, number: 0 }) }
    }

    /// Makes sure that it is up. `None` when that failed.
    async fn get(&self, gone: Option<u64>) -> Option<Live> {
        let mut state = self.state.lock().await;
        if state.live.as_ref().is_some_and(|live| Some(live.number) == gone) || state.way.moved(&self.desk) {
            // Streams that are in flight keep the old connection until they are done.
            state.live = None;
        }
        if state.live.is_none() {
            let target = state.way.target(&self.desk);
            let connect = async { two::handshake(target.open(base::tls::HTTP2).await?).await };
            let (sender, connection) =
                match tokio::time::timeout(self.desk.shared.plan.connect_time(), connect).await {
                    Ok(Ok(pair)) => pair,
                    Ok(Err(error)) => {
                        self.desk.unreachable(&error);
                        return None;
                    }
                    Err(_) => {
                        self.desk.unreachable(&io::ErrorKind::TimedOut.into());
                        return None;
                    }
                };
            // Its streams learn how it ends.
            tokio::task::spawn_local(async move { drop(connection.await) });
            state.number += 1;
            state.live = Some(Live {
                sender,
                scheme: target.scheme,
                authority: target.authority.into(),
                number: state.number,
            });
        }
        state.live.clone()
    }

    /// Makes a first connection, so that the run does not begin with that.
    pub async fn connect(&self) {
        self.get(None).await;
    }
}

/// One stream after the other.
pub struct Slot {
    desk: Rc<Desk>,
    link: Rc<Link>,
    rng: Random,
    place: Rc<Place>,
    flight: Option<Flight>,
    learn: Option<u64>,
}

impl Slot {
    pub fn new(desk: Rc<Desk>, link: Rc<Link>, rng: Random) -> Self {
        Self { desk, link, rng, place: Rc::default(), flight: None, learn: None }
    }

    /// Sends and receives until the run is over.
    pub async fn run(mut self) {
        let mut gone = None;
        let mut live: Option<Live> = None;
        loop {
            let moved = self.desk.shared.leader.is_some() || live.is_none();
            if moved {
                live = self.link.get(gone).await;
            }
            let Some(now_live) = &live else {
                if self.desk.feed.is_over(Instant::now()) {
                    return;
                }
                tokio::time::sleep(BACKOFF).await;
                continue;
            };
            let Some(turn) = self.turn().await else { return };
            let outcome = tokio::time::timeout(
                self.desk.shared.plan.timeout,
                exchange(now_live.clone(), &self.desk, &turn, &mut self.flight),
            );
            let outcome = outcome.await;
            let Some(flight) = self.flight.take() else { continue };
            let advice = match outcome {
                Ok(Ok(Said::Ours(head, body))) => self.desk.answered(&flight, &head, &body, Instant::now()),
                Ok(Ok(Said::Peers(reply))) => self.desk.heard(&flight, reply, Instant::now()),
                Ok(Err(failure)) => {
                    gone = Some(now_live.number);
                    live = None;
                    self.desk.lost(&flight, failure.kind, failure.never_begun)
                }
                Err(_) => {
                    gone = Some(now_live.number);
                    live = None;
                    self.desk.lost(&flight, "connection: timed out".to_owned(), false)
                }
            };
            self.learn = advice.learn;
            if let (Some(pause), None) = (advice.pause, self.desk.shared.plan.pace) {
                tokio::time::sleep(pause).await;
            }
        }
    }

    /// Waits for something to send; `None` when there is nothing any more.
    async fn turn(&mut self) -> Option<Turn> {
        if let Some(key) = self.learn.take() {
            return Some(Turn { work: Work::Learn { key }, due: None });
        }
        let mut called = false;
        loop {
            match self.desk.feed.next(Instant::now(), &mut self.rng) {
                Next::Turn(turn) => {
                    if let (Some(due), true) = (turn.due, called) {
                        self.desk.late(due, Instant::now());
                    }
                    return Some(turn);
                }
                Next::Over => return None,
                Next::Later => {
                    poll_fn(|cx| {
                        if self.place.called() {
                            return Poll::Ready(());
                        }
                        self.desk.feed.wait(&self.place, cx.waker());
                        Poll::Pending
                    })
                    .await;
                    called = true;
                }
            }
        }
    }
}

impl Drop for Slot {
    /// A run that is given up does not wait: what is in flight then has an outcome that nobody knows.
    fn drop(&mut self) {
        if let Some(flight) = self.flight.take() {
            self.desk.lost(&flight, "no answer before the end".to_owned(), false);
        }
    }
}

/// An answer, by whom we have asked.
enum Said {
    Ours(Head, Vec<u8>),
    Peers(Reply),
}

/// Sends one request and reads its answer. From when it is built, `flight` says what is in flight.
async fn exchange(
    live: Live,
    desk: &Desk,
    turn: &Turn,
    flight: &mut Option<Flight>,
) -> Result<Said, Failure> {
    let plan = &desk.shared.plan;
    if let (Some(batch), &Work::Bulk { first, count }) = (plan.append_batch, &turn.work) {
        let request = grpc::head("Append", live.scheme, &live.authority).map_err(not_built)?;
        let since = turn.due.unwrap_or_else(Instant::now);
        let flight =
            flight.insert(Flight { asked: Asked::of(&turn.work), since, sent: Instant::now(), bytes: 0 });
        let batches = (0..count)
            .step_by(batch as usize)
            .map(|sent| grpc::batch(plan, first + sent, batch.min(count - sent)))
            .inspect(|message| flight.bytes += message.len() as u64);
        let answer = two::exchange_streaming(live.sender, request, batches).await?;
        return Ok(ours(plan.protocol, &turn.work, answer));
    }
    let ask = plan.peer.is_some().then(|| Ask::from(&turn.work));
    let (request, body, bytes) = match ask {
        None if plan.protocol == Protocol::Grpc => {
            grpc::request(plan, &turn.work, live.scheme, &live.authority)
        }
        None => build(desk, &turn.work, live.scheme, &live.authority),
        Some(ask) => etcd::request(&plan.records, ask, &live.authority).map(|(request, body)| {
            let bytes = body.len() as u64;
            (request, body, bytes)
        }),
    }
    .map_err(not_built)?;
    let since = turn.due.unwrap_or_else(Instant::now);
    *flight = Some(Flight { asked: Asked::of(&turn.work), since, sent: Instant::now(), bytes });
    let answer = two::exchange(live.sender, request, body).await?;
    if let Some(ask) = ask {
        return Ok(Said::Peers(etcd::reply(ask, &answer)));
    }
    Ok(ours(plan.protocol, &turn.work, answer))
}

fn not_built(error: http::Error) -> Failure {
    Failure { kind: format!("http2: {error}"), never_begun: true }
}

/// A ledger's answer in the terms of HTTP.
fn ours(protocol: Protocol, work: &Work, answer: two::Answer) -> Said {
    let mut head = Head {
        body_bytes: answer.body_bytes,
        ..head_of(answer.parts.status.as_u16(), &answer.parts.headers)
    };
    let body = match protocol {
        Protocol::Http => answer.body,
        Protocol::Grpc => grpc::translate(work, &answer, &mut head),
    };
    Said::Ours(head, body)
}

/// The request, its body, and how many bytes they are before heads are compressed.
fn build(
    desk: &Desk,
    work: &Work,
    scheme: &str,
    authority: &str,
) -> Result<(Request<()>, Bytes, u64), http::Error> {
    let plan = &desk.shared.plan;
    let mut path = vec![b'/'];
    let mut body = Vec::new();
    let mut request = Request::builder();
    match work {
        Work::Read { key } => {
            plan.records.keys.append(*key, &mut path);
            path.extend_from_slice(plan.read_query.as_bytes());
        }
        Work::Learn { key } => plan.records.keys.append(*key, &mut path),
        Work::Put { write, key, condition } => {
            plan.records.keys.append(*key, &mut path);
            plan.records.values.append(*write, &mut body);
            request = request.method(Method::PUT);
            if let Some((name, value)) = condition.header() {
                request = request.header(name, value);
            }
        }
        Work::Bulk { first, count } if let Some(shipper) = &plan.shipper => {
            (path, body) = (shipper.path.clone().into(), shipper.body(*first, *count).into());
            request = request.method(Method::POST);
            for (name, value) in shipper.headers() {
                request = request.header(name, value);
            }
        }
        Work::Bulk { .. } | Work::Piece(_) => {
            let format = plan.workload.format();
            path = requests::batch_path(plan.stream.as_ref()).into();
            request = request.method(Method::POST).header("content-type", format.content_type());
            match work {
                Work::Piece(piece) => body.clone_from(&piece.chunk.bytes),
                Work::Bulk { first, count } if let Some(corpus) = &plan.corpus => {
                    corpus.body(*first, *count, &mut body);
                }
                Work::Bulk { first, count } => {
                    body.reserve(requests::batch_bytes(&plan.records, format, *first, *count));
                    requests::batch(&plan.records, format, *first, *count, &mut body);
                }
                _ => {}
            }
        }
    }
    if let Some(key) = credentials::header() {
        request = request.header("authorization", key);
    }
    let uri = Uri::builder().scheme(scheme).authority(authority).path_and_query(&path[..]).build()?;
    let request = request.uri(uri).version(http::Version::HTTP_2).body(())?;
    let bytes = path.len() + authority.len() + body.len() + headers_bytes(request.headers());
    Ok((request, body.into(), bytes as u64))
}

fn headers_bytes(headers: &HeaderMap) -> usize {
    headers.iter().map(|(name, value)| name.as_str().len() + value.len()).sum()
}

fn head_of(status: u16, headers: &HeaderMap) -> Head {
    let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    Head {
        status,
        head_bytes: headers_bytes(headers),
        seq: text("scribe-seq").and_then(|seq| seq.parse().ok()),
        replayed: text("idempotency-replayed") == Some("true"),
        retry_after_secs: text("retry-after").and_then(|secs| secs.parse().ok()),
        ..Head::default()
    }
}
