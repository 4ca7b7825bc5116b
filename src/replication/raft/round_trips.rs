//! How far away the other members are, which decides how much is kept in flight.
//!
//! The shortest of the last few round trips counts: a busy member makes some of them long, distance makes all of them long.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use base::config::profile::distance_warning;
use parking_lot::Mutex;
use types::NodeId;

use super::Consensus;

/// Round trips that are kept of each member.
const SAMPLES_MAX: usize = 16;

/// A member whose round trip is shorter is near: waiting for its disk matters more than waiting for the network.
pub const NEAR: Duration = Duration::from_millis(4);

/// The measured round trips to the other members.
#[derive(Debug, Default)]
pub struct RoundTrips {
    samples: Mutex<BTreeMap<NodeId, VecDeque<Duration>>>,
    farthest_voter_us: AtomicU64,
}

impl RoundTrips {
    /// A member has answered a question after `round_trip`.
    pub fn note(&self, id: NodeId, round_trip: Duration) {
        let mut samples = self.samples.lock();
        let samples = samples.entry(id).or_default();
        samples.truncate(SAMPLES_MAX - 1);
        samples.push_front(round_trip);
    }

    /// Takes stock after a round of questions; whoever is no member is forgotten.
    pub fn follow(&self, voters: &[NodeId], is_member: impl Fn(NodeId) -> bool) {
        self.samples.lock().retain(|id, _| is_member(*id));
        let farthest = voters.iter().map(|id| self.to(*id)).max().unwrap_or_default();
        self.farthest_voter_us.store(u64::try_from(farthest.as_micros()).unwrap_or(u64::MAX), Relaxed);
    }

    /// The round trip to a member; zero until it has answered twice, since the first answer waits for a connection.
    #[must_use]
    pub fn to(&self, id: NodeId) -> Duration {
        let samples = self.samples.lock();
        let samples = samples.get(&id).filter(|samples| samples.len() > 1);
        samples.and_then(|samples| samples.iter().min().copied()).unwrap_or_default()
    }

    /// The round trip to the voter that is farthest away.
    #[must_use]
    pub fn to_farthest_voter(&self) -> Duration {
        Duration::from_micros(self.farthest_voter_us.load(Relaxed))
    }
}

impl Consensus {
    /// What to set, if a voter is too far away for the election timeout.
    #[must_use]
    pub fn distance_advice(&self) -> Option<String> {
        distance_warning(self.round_trips.to_farthest_voter(), self.election_timeout_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_voter_that_is_always_slow_is_far() {
        let (trips, ms) = (RoundTrips::default(), Duration::from_millis);
        let round = |second, third| {
            trips.note(2, ms(second));
            trips.note(3, ms(third));
            trips.note(4, ms(200));
            trips.follow(&[1, 2, 3], |_| true);
            trips.to_farthest_voter()
        };
        assert_eq!(round(90, 90), ms(0), "handshakes");
        assert_eq!(round(1, 30), ms(30), "the learner does not count");
        for _ in 1..SAMPLES_MAX {
            assert_eq!(round(50, 40), ms(30), "both are busy");
        }
        assert_eq!(round(50, 40), ms(50));
        trips.follow(&[1], |id| id == 4);
        assert_eq!((trips.to_farthest_voter(), trips.to(2), trips.to(4)), (ms(0), ms(0), ms(200)));
    }
}
