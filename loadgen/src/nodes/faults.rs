//! Finds the leader of a group of nodes, and makes it fail.

use std::{
    fmt,
    str::FromStr,
    thread,
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process};

use super::{LOOK_EVERY, Node};
use crate::{args::text::time, measure::server};

pub const ANSWER_TIME: Duration = Duration::from_secs(5);
pub const FAILOVER_MAX: Duration = Duration::from_secs(120);

/// How a leader fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Kill,
    Pause,
}

impl Fault {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill-leader",
            Self::Pause => "pause-leader",
        }
    }

    pub const fn participle(self) -> &'static str {
        match self {
            Self::Kill => "killed",
            Self::Pause => "paused",
        }
    }

    pub fn inject(self, node: &Node) -> Result<(), String> {
        signal(node, if self == Self::Kill { Signal::KILL } else { Signal::STOP })
    }

    /// Lets a paused node go on. A killed one stays dead.
    pub fn lift(self, node: &Node) -> Result<(), String> {
        if self == Self::Pause { signal(node, Signal::CONT) } else { Ok(()) }
    }
}

fn signal(node: &Node, signal: Signal) -> Result<(), String> {
    let pid = i32::try_from(node.pid).ok().and_then(Pid::from_raw).ok_or("invalid process ID")?;
    kill_process(pid, signal).map_err(|error| format!("failed to signal the leader: {error}"))
}

/// A fault, and how long after the warm-up it is due: `kill-leader@10s`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimedFault {
    pub fault: Fault,
    pub at: Duration,
}

impl FromStr for TimedFault {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let expected = "expected kill-leader@TIME or pause-leader@TIME, such as kill-leader@10s";
        let (name, at) = text.split_once('@').ok_or(expected)?;
        let fault = [Fault::Kill, Fault::Pause].into_iter().find(|fault| fault.name() == name);
        Ok(Self { fault: fault.ok_or(expected)?, at: time(at)? })
    }
}

impl fmt::Display for TimedFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}s", self.fault.name(), self.at.as_secs_f64())
    }
}

/// The member that all others follow, once they agree.
pub fn leader(group: &[Node]) -> Result<&Node, String> {
    let began = Instant::now();
    let found = leader_while(group, || began.elapsed() < FAILOVER_MAX);
    found.map(|(node, _)| node).ok_or_else(|| "the members agree on no leader".to_owned())
}

/// The same with the member's id, if they agree while `is_wanted` holds.
pub fn leader_while(group: &[Node], is_wanted: impl Fn() -> bool) -> Option<(&Node, u64)> {
    while is_wanted() {
        let all: Vec<_> =
            group.iter().map(|node| server::status(&node.url, ANSWER_TIME).unwrap_or_default()).collect();
        let is_followed = |at: &usize| {
            all[*at]["role"] == "leader"
                && all.iter().all(|status| status["leader_id"] == all[*at]["node_id"])
        };
        if let Some(at) = (0..group.len()).find(is_followed) {
            return Some((&group[at], all[at]["node_id"].as_u64()?));
        }
        thread::sleep(LOOK_EVERY);
    }
    None
}
