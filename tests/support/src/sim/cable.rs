//! A member's end of the network, and the bits that are flipped on it.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use scribe_ledger::{
    cluster::message::Question,
    env::{Lane, Network, PeerHandler, Rng},
    sim::SimRng,
    types::NodeId,
};

use super::machine::Life;

/// The value that reaches [`Spoiling::victim`] with a flipped bit.
pub const MARK: &str = "spoil me";

/// What cables spoil, and what they have counted.
#[derive(Debug, Default)]
pub struct Spoiling {
    /// One answer about segments in so many gets a flipped bit; none for 0.
    pub one_in: AtomicU64,
    /// The id of the member whose log diverges where the leader's holds [`MARK`]; none for 0.
    pub victim: AtomicU64,
    /// Answers about segments.
    pub fetched: AtomicU64,
    /// Answers about segments that were spoiled.
    pub spoiled: AtomicU64,
}

/// One life's end of the network: a node that has lost its power says nothing more.
#[derive(Debug)]
pub struct Cable {
    link: Box<dyn Network>,
    rng: SimRng,
    spoiling: Arc<Spoiling>,
    pub(super) life: Life,
}

impl Cable {
    pub fn new(link: impl Network + 'static, rng: SimRng, spoiling: &Arc<Spoiling>) -> Self {
        Self { link: Box::new(link), rng, spoiling: spoiling.clone(), life: Life::default() }
    }
}

impl Network for Cable {
    fn serve(&self, lane: Lane, handler: PeerHandler) {
        if !self.life.is_over() {
            self.link.serve(lane, handler);
        }
    }

    fn call(
        &self,
        peer: NodeId,
        address: &str,
        lane: Lane,
        mut request: Bytes,
    ) -> BoxFuture<'static, io::Result<Bytes>> {
        if self.life.is_over() {
            return Box::pin(async { Err(io::ErrorKind::ConnectionReset.into()) });
        }
        if lane == Lane::Append && peer == self.spoiling.victim.load(Relaxed) {
            request = with_marks_spoiled(&request);
        }
        let is_for_segments = is_for_segments(lane, &request);
        let answer = self.link.call(peer, address, lane, request);
        if !is_for_segments {
            return answer;
        }
        let (spoiling, one_in) = (self.spoiling.clone(), self.spoiling.one_in.load(Relaxed));
        let flip = (one_in > 0 && self.rng.one_in(one_in)).then(|| self.rng.next_u64());
        Box::pin(async move {
            let answer = answer.await?;
            spoiling.fetched.fetch_add(1, Relaxed);
            let Some(at) = flip.filter(|_| answer.len() > 1) else { return Ok(answer) };
            spoiling.spoiled.fetch_add(1, Relaxed);
            Ok(spoiled(&answer, at))
        })
    }

    fn feature_level(&self, peer: NodeId) -> Option<u32> {
        self.link.feature_level(peer)
    }
}

fn with_marks_spoiled(request: &[u8]) -> Bytes {
    let flip = |(at, byte): (usize, &u8)| byte ^ u8::from(request[at..].starts_with(MARK.as_bytes()));
    request.iter().enumerate().map(flip).collect()
}

/// Whether a request is for segments: whoever fetches one verifies it, so its answer may be spoiled. What members say
/// of themselves is believed.
fn is_for_segments(lane: Lane, request: &[u8]) -> bool {
    lane == Lane::Fetch && matches!(Question::decode(request), Ok(Question::List(_) | Question::Part { .. }))
}

/// An answer with one bit of it flipped, behind its first byte; which one, `at` says.
fn spoiled(answer: &[u8], at: u64) -> Bytes {
    let mut bytes = answer.to_vec();
    if bytes.len() > 1 {
        let at = 1 + (at % (bytes.len() as u64 - 1)) as usize;
        bytes[at] ^= 1 << (at % 8);
    }
    bytes.into()
}
