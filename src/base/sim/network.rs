//! A simulated network between the members of one process: it delays, narrows, loses, repeats, holds back and cuts.
//!
//! ```text
//! call ─► way (from, to, lane), in order ─► lost? ─► handler ─► lost? ─► answer
//!            ▲ as long as either end pauses   │                   │
//!                                             └─► ConnectionReset ◄┘  some time later, as a connection would break
//! ```
//!
//! Takes requests from one member's [`Network`] seam and brings them to another's handler. Every delay and loss comes
//! from the seed; a request can be lost before or after it was acted upon, so that "it did not happen" and "it happened
//! but nobody told" both occur. What is not lost on a lane arrives in order.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt, io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, sleep, sleep_until},
};
use types::NodeId;

use super::SimRng;
use crate::{
    env::{ANYBODY, Lane, Network, PeerHandler},
    feature_level::FEATURE_LEVEL,
};

/// Longest time a message takes one way, in microseconds, unless it is told otherwise.
const DELAY_US_MAX: u64 = 2_000;

/// When whoever waits hears that a message was lost, in microseconds: a connection breaks at the end of its patience.
const NOTICED_AFTER_US: std::ops::Range<u64> = 50_000..300_000;

/// The lanes of a narrow link take turns with so many bytes each, as connections do.
const TURN_BYTES: usize = 4 << 10;

/// One direction between two members.
#[derive(Default)]
struct Link {
    /// 0 = no limit.
    bytes_per_sec: AtomicU64,
    carried_bytes: AtomicU64,
    turn: tokio::sync::Mutex<()>,
    /// By lane: a reply waits for those before it on its connection.
    replies: [tokio::sync::Mutex<()>; Lane::ALL.len()],
}

impl Link {
    /// Lets the time pass that so many bytes take.
    async fn carry(&self, bytes: usize) {
        self.carried_bytes.fetch_add(bytes as u64, Relaxed);
        for from in (0..bytes).step_by(TURN_BYTES) {
            let turn_us = (bytes - from).min(TURN_BYTES) as u64 * 1_000_000;
            let Some(turn_us) = turn_us.checked_div(self.bytes_per_sec.load(Relaxed)) else { return };
            let _turn = self.turn.lock().await;
            sleep(Duration::from_micros(turn_us)).await;
        }
    }

    async fn carry_reply(&self, lane: Lane, bytes: usize) {
        let is_narrow = self.bytes_per_sec.load(Relaxed) > 0;
        let _in_order = if is_narrow { Some(self.replies[lane as usize].lock().await) } else { None };
        self.carry(bytes).await;
    }
}

/// The cables.
#[derive(Clone)]
pub struct SimNetwork(Arc<Inner>);

struct Inner {
    rng: SimRng,
    handlers: Mutex<BTreeMap<(NodeId, Lane), PeerHandler>>,
    /// Ordered pairs that cannot reach each other: `(from, to)`.
    cut: Mutex<BTreeSet<(NodeId, NodeId)>>,
    /// Lanes on which no request arrives.
    silent: Mutex<BTreeSet<Lane>>,
    /// Until when messages from and to a member are held back.
    paused: Mutex<BTreeMap<NodeId, Instant>>,
    /// What members say they understand, where that is not what this build does.
    feature_levels: Mutex<BTreeMap<NodeId, u32>>,
    /// One message in this many is lost; 0 = none.
    loses_one_in: AtomicU64,
    /// One request in this many on [`Lane::Urgent`] arrives twice; 0 = none.
    repeats_one_in: AtomicU64,
    delay_us_max: AtomicU64,
    /// Half of it is added to every delay.
    round_trip: Mutex<Duration>,
    links: Mutex<BTreeMap<(NodeId, NodeId), Arc<Link>>>,
    /// A queue for each way from one member to another.
    ways: Mutex<BTreeMap<(NodeId, NodeId, Lane), mpsc::UnboundedSender<Sent>>>,
}

/// A request on its way, and where its reply goes.
struct Sent {
    arrives: Instant,
    request: Bytes,
    reply: oneshot::Sender<io::Result<Bytes>>,
}

impl SimNetwork {
    /// A network that loses one message in `loses_one_in`, or none for 0.
    #[must_use]
    pub fn new(seed: u64, loses_one_in: u64) -> Self {
        Self(Arc::new(Inner {
            rng: SimRng::new(seed),
            handlers: Mutex::default(),
            cut: Mutex::default(),
            silent: Mutex::default(),
            paused: Mutex::default(),
            loses_one_in: AtomicU64::new(loses_one_in),
            repeats_one_in: AtomicU64::new(0),
            delay_us_max: AtomicU64::new(DELAY_US_MAX),
            round_trip: Mutex::default(),
            feature_levels: Mutex::default(),
            links: Mutex::default(),
            ways: Mutex::default(),
        }))
    }

    /// The seam of one member.
    #[must_use]
    pub fn link(&self, me: NodeId) -> SimLink {
        SimLink { network: self.clone(), me }
    }

    /// From now on it loses one message in so many, or none for 0.
    pub fn lose_one_in(&self, count: u64) {
        self.0.loses_one_in.store(count, Relaxed);
    }

    /// From now on one urgent request in so many arrives a second time, later; none for 0.
    pub fn repeat_one_in(&self, count: u64) {
        self.0.repeats_one_in.store(count, Relaxed);
    }

    /// How long a message takes one way from now on, at most, in microseconds.
    pub fn set_delay_max(&self, us: u64) {
        self.0.delay_us_max.store(us, Relaxed);
    }

    /// Moves all members so far apart.
    pub fn set_round_trip(&self, round_trip: Duration) {
        *self.0.round_trip.lock() = round_trip;
    }

    /// From now on `from` sends at most so many bytes a second to `to`, on all lanes together; 0 = no limit.
    pub fn set_bandwidth(&self, from: NodeId, to: NodeId, bytes_per_sec: u64) {
        self.between(from, to).bytes_per_sec.store(bytes_per_sec, Relaxed);
    }

    /// The bytes that `from` has sent to `to`.
    #[must_use]
    pub fn carried_bytes(&self, from: NodeId, to: NodeId) -> u64 {
        self.between(from, to).carried_bytes.load(Relaxed)
    }

    fn between(&self, from: NodeId, to: NodeId) -> Arc<Link> {
        self.0.links.lock().entry((from, to)).or_default().clone()
    }

    /// Holds back everything that a member sends and that is sent to it; it arrives when the time is over.
    pub fn pause(&self, member: NodeId, time: Duration) {
        self.0.paused.lock().insert(member, Instant::now() + time);
    }

    /// From now on this member says that it is of this feature level.
    pub fn set_feature_level(&self, member: NodeId, level: u32) {
        self.0.feature_levels.lock().insert(member, level);
    }

    /// Nothing sent by `from` reaches `to` any more; the other direction is another cut.
    pub fn cut(&self, from: NodeId, to: NodeId) {
        self.0.cut.lock().insert((from, to));
    }

    /// No request on this lane reaches anybody any more.
    pub fn silence(&self, lane: Lane) {
        self.0.silent.lock().insert(lane);
    }

    /// All cuts are mended, and all lanes heard again.
    pub fn heal(&self) {
        self.0.cut.lock().clear();
        self.0.silent.lock().clear();
    }

    /// Nobody answers at this member any more, until it serves again.
    pub fn unplug(&self, member: NodeId) {
        self.0.handlers.lock().retain(|(id, _), _| *id != member);
    }

    fn passes(&self, from: NodeId, to: NodeId) -> bool {
        !self.once_in(&self.0.loses_one_in) && !self.0.cut.lock().contains(&(from, to))
    }

    fn once_in(&self, count: &AtomicU64) -> bool {
        let count = count.load(Relaxed);
        count > 0 && self.0.rng.one_in(count)
    }

    fn delay(&self) -> Duration {
        *self.0.round_trip.lock() / 2
            + Duration::from_micros(self.0.rng.below(self.0.delay_us_max.load(Relaxed)))
    }

    /// Waits as long as either end is paused.
    async fn until_resumed(&self, from: NodeId, to: NodeId) {
        let end = || {
            let paused = self.0.paused.lock();
            paused.get(&from).max(paused.get(&to)).copied().filter(|end| *end > Instant::now())
        };
        while let Some(end) = end() {
            sleep_until(end).await;
        }
    }

    /// Tells whoever waits for the answer to a lost message, some time later.
    fn lose(&self, reply: oneshot::Sender<io::Result<Bytes>>) {
        let span = NOTICED_AFTER_US.end - NOTICED_AFTER_US.start;
        let noticed = Duration::from_micros(NOTICED_AFTER_US.start + self.0.rng.below(span));
        tokio::spawn(async move {
            sleep(noticed).await;
            // The waiter may have given up.
            let _ = reply.send(Err(io::ErrorKind::ConnectionReset.into()));
        });
    }

    /// Brings what is sent one way to its handler, in order.
    async fn carry(self, (from, to, lane): (NodeId, NodeId, Lane), mut queue: mpsc::UnboundedReceiver<Sent>) {
        let (there, back) = (self.between(from, to), self.between(to, from));
        while let Some(Sent { arrives, request, reply }) = queue.recv().await {
            // Only on a narrow link does a request wait to be sent.
            if lane.is_bulk() && reply.is_closed() && there.bytes_per_sec.load(Relaxed) > 0 {
                continue;
            }
            there.carry(request.len()).await;
            sleep_until(arrives).await;
            self.until_resumed(from, to).await;
            if !self.passes(from, to) || self.0.silent.lock().contains(&lane) {
                self.lose(reply);
                continue;
            }
            let Some(handler) = self.0.handlers.lock().get(&(to, lane)).cloned() else {
                let _ = reply.send(Err(io::Error::new(io::ErrorKind::NotConnected, "nobody is there")));
                continue;
            };
            if lane == Lane::Urgent && self.once_in(&self.0.repeats_one_in) {
                self.repeat(handler.clone(), from, request.clone());
            }
            let (network, back, mut answer) = (self.clone(), back.clone(), handler(from, request));
            // The first poll is this task's, so that handlers begin in order.
            let done = futures_util::poll!(&mut answer);
            tokio::spawn(async move {
                let result = match done {
                    std::task::Poll::Ready(result) => result,
                    std::task::Poll::Pending => answer.await,
                };
                back.carry_reply(lane, result.as_ref().map_or(0, Bytes::len)).await;
                sleep(network.delay()).await;
                network.until_resumed(to, from).await;
                if network.passes(to, from) {
                    let _ = reply.send(result);
                } else {
                    network.lose(reply);
                }
            });
        }
    }

    /// Lets a request arrive once more, late; nobody hears the answer.
    fn repeat(&self, handler: PeerHandler, from: NodeId, request: Bytes) {
        let late = self.delay() * 20;
        tokio::spawn(async move {
            sleep(late).await;
            let _ = handler(from, request).await;
        });
    }
}

impl fmt::Debug for SimNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SimNetwork, cut: {:?}", self.0.cut.lock())
    }
}

/// One member's end of the network. The others' addresses are `sim:` and their id.
#[derive(Clone, Debug)]
pub struct SimLink {
    network: SimNetwork,
    me: NodeId,
}

impl Network for SimLink {
    fn serve(&self, lane: Lane, handler: PeerHandler) {
        self.network.0.handlers.lock().insert((self.me, lane), handler);
    }

    fn call(
        &self,
        peer: NodeId,
        address: &str,
        lane: Lane,
        request: Bytes,
    ) -> BoxFuture<'static, io::Result<Bytes>> {
        // Members are told apart by their ids, also where somebody is asked who is there.
        let there = || address.strip_prefix("sim:")?.parse().ok();
        let peer = if peer == ANYBODY { there().unwrap_or(ANYBODY) } else { peer };
        let way = (self.me, peer, lane);
        let (reply, answer) = oneshot::channel();
        let sent = Sent { arrives: Instant::now() + self.network.delay(), request, reply };
        let mut ways = self.network.0.ways.lock();
        let queue = ways.entry(way).or_insert_with(|| {
            let (sender, queue) = mpsc::unbounded_channel();
            tokio::spawn(self.network.clone().carry(way, queue));
            sender
        });
        // Its receiver lives as long as the runtime.
        let _ = queue.send(sent);
        Box::pin(async move { answer.await.unwrap_or_else(|_| Err(io::ErrorKind::BrokenPipe.into())) })
    }

    fn feature_level(&self, peer: NodeId) -> Option<u32> {
        let SimNetwork(inner) = &self.network;
        let is_there = inner.handlers.lock().keys().any(|(id, _)| *id == peer);
        let is_cut = [(self.me, peer), (peer, self.me)].iter().any(|way| inner.cut.lock().contains(way));
        let level = inner.feature_levels.lock().get(&peer).copied();
        (is_there && !is_cut).then_some(level.unwrap_or(FEATURE_LEVEL))
    }
}
