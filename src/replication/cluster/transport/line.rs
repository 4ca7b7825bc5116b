//! The way to one peer on one lane: connected when it is first used, and again, after a pause, when that was lost.
//!
//! ```text
//!             first call                       handshake done
//!     down ──────────────► open, connecting ─────────────────► open, connected
//!      ▲ ▲                       │                                   │
//!      │ └── failed: longer pause┘                     lost: pause ──┘
//!      └─────────────────────────────────────────────────────────────┘
//! ```
//!
//! Calls queue while it is open. In the pause they fail at once and say why the last attempt did; the first after it
//! makes the next attempt, so a peer that nobody calls costs nothing.
//!
//! When this node's secret changes, the line connects anew, because the peer ends the connection once it drops the old
//! secret. New calls queue for the next connection while the open ones are answered, so none fails and order is kept.

use std::{
    convert::Infallible,
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use base::{
    env::Lane,
    tls::{Stream, members},
};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::{
    net::{TcpStream, lookup_host},
    time::{Duration, Instant, sleep, timeout},
};
use types::NodeId;

use super::{
    Shared,
    bounds::{backoff, payload_bytes_max},
    frame::{FrameReader, HEADER_BYTES},
    handshake::{Failure, Wish, dial, may_talk},
    link::{Call, Link},
    outbox::write_frames,
    peers::Connected,
    refusal::{Objection, Refusal, Unreached},
    silence::{Silence, ping_every},
};

/// A line that has been down for this long beyond its pause is forgotten when another is made.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(60);

/// How long new calls are held back for open ones when the secret changes, and how often those are looked at.
const DRAIN_MAX: Duration = Duration::from_secs(5);
const DRAIN_POLL: Duration = Duration::from_millis(1);

/// A stream with a proven peer at its other end.
struct Session {
    stream: Stream,
    /// The secret that this node has proven.
    secret: Vec<u8>,
    _counted: Connected,
}

/// The way to a peer at an address, on a lane.
#[derive(Debug)]
pub(super) struct Line {
    peer: NodeId,
    pub address: Arc<str>,
    lane: Lane,
    /// Told to the peer: see [`super::hello::Hello::line`].
    number: u32,
    phase: Mutex<Phase>,
    was_connected: AtomicBool,
}

#[derive(Debug)]
enum Phase {
    /// No attempt before this time, after so many that failed, the last of them for this reason.
    Down { until: Instant, failures: u32, was_reached: bool, why: Unreached },
    /// Connected or about to be.
    Open(Arc<Link>),
}

impl Line {
    /// A line that has not been used.
    pub fn new(peer: NodeId, address: &str, lane: Lane, number: u32) -> Arc<Self> {
        let phase =
            Phase::Down { until: Instant::now(), failures: 0, was_reached: false, why: String::new().into() };
        Arc::new(Self {
            peer,
            address: address.into(),
            lane,
            number,
            phase: Mutex::new(phase),
            was_connected: AtomicBool::new(false),
        })
    }

    /// Whether nobody has used it for long.
    pub fn is_forgotten(&self) -> bool {
        matches!(&*self.phase.lock(), Phase::Down { until, .. } if until.elapsed() > FORGOTTEN_AFTER)
    }

    /// When it is tried again, if nobody was reached the last time.
    pub fn is_failing(&self) -> Option<Instant> {
        match &*self.phase.lock() {
            Phase::Down { until, was_reached: false, failures: 1.., .. } => Some(*until),
            Phase::Down { .. } | Phase::Open(_) => None,
        }
    }

    /// Queues a request, and connects if it is time to.
    ///
    /// # Errors
    /// `NotConnected` in the pause after a failure, `WouldBlock` when too much is queued.
    pub fn send(self: &Arc<Self>, shared: &Arc<Shared>, request: Bytes) -> io::Result<Call> {
        let mut phase = self.phase.lock();
        let link = match &*phase {
            Phase::Open(link) => Arc::clone(link),
            Phase::Down { until, why, .. } if Instant::now() < *until => return Err(why.error()),
            Phase::Down { failures, .. } => {
                let (link, failures) = (Arc::new(Link::new(shared.bounds.queued_bytes_max)), *failures);
                let task = Arc::clone(self).run(Arc::clone(shared), Arc::clone(&link), failures);
                if shared.tasks.spawn("members-line", task).is_none() {
                    return Err(io::Error::new(io::ErrorKind::NotConnected, super::STOPPED));
                }
                *phase = Phase::Open(Arc::clone(&link));
                link
            }
        };
        // Still under the lock, so that what is in the link when it is closed is all that will ever be in it.
        let sent = link.send(request);
        drop(phase);
        let mut call =
            sent.map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", self.name())))?;
        if self.lane.is_bulk() {
            call.withdraw_on_drop(&link);
        }
        Ok(call)
    }

    /// One connection, and those that replace it for a new secret, from the attempt to the end.
    async fn run(self: Arc<Self>, shared: Arc<Shared>, mut link: Arc<Link>, failures: u32) {
        let mut connected = self.connect(&shared).await;
        // A peer whose absence was logged is logged when it is back.
        if connected.is_ok() && self.lane == Lane::Urgent && failures > 0 {
            let again = if self.was_connected.load(Relaxed) { " again" } else { "" };
            base::info!("{} is connected{again}", self.name());
        }
        let (failures, was_reached, why) = loop {
            let mut session = match connected {
                Ok(session) => session,
                Err(Unreached { why, objection }) => {
                    let why = format!("{} is not connected: {why}", self.name());
                    break (failures.saturating_add(1), false, Unreached { why, objection });
                }
            };
            let mut next = None;
            let lost = tokio::select! {
                lost = self.converse(&shared, &link, &mut session.stream) => lost,
                () = async {
                    shared.secrets.until(|secrets| secrets.own() != session.secret).await;
                    next = Some(self.queue_anew(&shared));
                    drain(&link).await;
                } => io::Error::other("the cluster's secret has changed"),
            };
            let why = Unreached::from(format!("connection to {} was lost: {lost}", self.name()));
            let Some(next) = next else { break (1, true, why) };
            std::mem::replace(&mut link, next).close(&why);
            // The old session stays open meanwhile: a leader without any connection is taken for dead.
            connected = self.connect(&shared).await;
        };
        match (self.lane, failures) {
            // Once for all lanes, and once for all tries.
            (Lane::Urgent, 1) => base::info!("{why}"),
            (lane, _) => base::debug!(?lane, "{why}"),
        }
        let until = Instant::now() + backoff(&shared.bounds, failures, shared.rng.next_u64());
        *self.phase.lock() = Phase::Down { until, failures, was_reached, why: why.clone() };
        link.close(&why);
    }

    /// Sends calls from now on to a link that has no connection yet.
    fn queue_anew(&self, shared: &Shared) -> Arc<Link> {
        let link = Arc::new(Link::new(shared.bounds.queued_bytes_max));
        *self.phase.lock() = Phase::Open(Arc::clone(&link));
        link
    }

    /// A stream to the peer's address, by TLS if there is a secret.
    async fn open(&self, shared: &Shared) -> Result<(Stream, SocketAddr), Unreached> {
        let bounds = &shared.bounds;
        let reached = timeout(bounds.connect_max, self.reach(shared)).await;
        let (socket, remote) =
            reached.unwrap_or_else(|_| Err(format!("no answer within {:?}", bounds.connect_max).into()))?;
        if shared.secrets.is_empty() {
            return Ok((Stream::Plain(socket), remote));
        }
        match timeout(bounds.handshake_max, members::connect(socket)).await {
            Ok(Ok(stream)) => Ok((stream, remote)),
            Ok(Err(error)) => Err(format!("the TLS handshake failed: {error}").into()),
            Err(_) => Err(format!("handshake timed out after {:?}", bounds.handshake_max).into()),
        }
    }

    /// A session with the peer, or why there is none.
    async fn connect(&self, shared: &Shared) -> Result<Session, Unreached> {
        let bounds = &shared.bounds;
        let (mut stream, remote) = self.open(shared).await?;
        let binding = members::channel_binding(&stream).map_err(|error| error.to_string())?;
        let wish = Wish { peer: self.peer, lane: self.lane, line: self.number, address: &self.address };
        let admission = shared.admission();
        let local = shared.local(&admission, remote, binding);
        let failure = match timeout(bounds.handshake_max, dial(&mut stream, &local, wish)).await {
            Ok(Ok(peer)) => {
                shared.note_found(self.peer, &peer);
                let _counted = shared.peers.connected(&peer, Some(&self.address));
                return Ok(Session { stream, secret: local.own_secret().to_vec(), _counted });
            }
            Ok(Err(failure)) => failure,
            Err(_) => return Err(format!("handshake timed out after {:?}", bounds.handshake_max).into()),
        };
        let dialed = Some((self.peer, &*self.address));
        let (them, refusal, words) = match failure {
            Failure::Here(them, refusal) => (them, refusal, "refused by this node: "),
            Failure::There(them, refusal) => (them, refusal, "refused by the peer: "),
            Failure::NotAdmitted(them, refusal) => {
                // What this node is to the cluster does not become better by asking again.
                if refusal.objection != Objection::Twice {
                    shared.not_admitted.send_replace(Some(refusal.why.clone()));
                }
                (Some(them), refusal, "refused by the peer: ")
            }
            Failure::Broken(error) => return Err(error.to_string().into()),
        };
        let refusal = Refusal::new(refusal.objection, format!("{words}{refusal}"));
        shared.peers.refused(them, remote.ip(), dialed, &refusal);
        Err(Unreached { why: refusal.why, objection: Some(refusal.objection) })
    }

    /// A socket to the first of the address's resolutions that answers.
    async fn reach(&self, shared: &Shared) -> Result<(TcpStream, SocketAddr), Unreached> {
        let said = |error: io::Error| Unreached::from(error.to_string());
        let resolved = lookup_host(&*self.address).await.map_err(said)?;
        let mut why = Unreached::from("the address did not resolve".to_owned());
        for remote in resolved {
            if let Err(reason) = may_talk(&shared.secrets, remote.ip()) {
                shared.peers.refused(None, remote.ip(), Some((self.peer, &self.address)), &reason);
                why = Unreached { why: reason.why, objection: Some(reason.objection) };
                continue;
            }
            match TcpStream::connect(remote).await {
                Ok(stream) => {
                    // Small frames must not wait for the acknowledgement of others.
                    stream.set_nodelay(true).map_err(said)?;
                    return Ok((stream, remote));
                }
                Err(error) => why = said(error),
            }
        }
        Err(why)
    }

    /// Sends what is queued and takes replies until the connection is lost; says how.
    async fn converse(&self, shared: &Shared, link: &Link, stream: &mut Stream) -> io::Error {
        if self.was_connected.swap(true, Relaxed) {
            shared.peers.counters.reconnected();
        }
        let (from, to) = tokio::io::split(stream);
        let reader = FrameReader::new(from, payload_bytes_max(self.lane));
        let pings = ping_every(shared.bounds.silence_max);
        // In no fixed order: either half may be busy for long without leaving the other out.
        let lost = tokio::select! {
            lost = take_replies(shared, link, reader) => lost,
            lost = write_frames(&link.outbox, to, pings, &shared.peers.counters) => lost,
        };
        let Err(error) = lost;
        error
    }

    /// For messages.
    fn name(&self) -> String {
        match self.peer {
            base::env::ANYBODY => format!("the node at {}", self.address),
            peer => format!("node {peer} at {}", self.address),
        }
    }
}

/// Waits until a link's calls are answered, for at most [`DRAIN_MAX`].
async fn drain(link: &Link) {
    let give_up = Instant::now() + DRAIN_MAX;
    while !link.is_idle() && Instant::now() < give_up {
        sleep(DRAIN_POLL).await;
    }
}

/// Gives replies to their callers until the connection is lost.
async fn take_replies<R>(shared: &Shared, link: &Link, mut reader: FrameReader<R>) -> io::Result<Infallible>
where
    R: tokio::io::AsyncRead + Unpin,
{
    let mut silence = Silence::new(shared.bounds.silence_max);
    loop {
        tokio::select! {
            biased;
            frame = reader.next() => {
                let Some(frame) = frame? else {
                    return Err(io::Error::new(io::ErrorKind::ConnectionReset, "connection closed by peer"));
                };
                shared.peers.counters.received(HEADER_BYTES + frame.payload.len());
                link.receive(frame)?;
            }
            () = silence.next_look() => silence.look(Some(reader.bytes_read))?,
        }
    }
}
