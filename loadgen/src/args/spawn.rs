//! The flags that give a workload a throwaway cluster.

use std::{path::PathBuf, time::Duration};

use clap::Args;

use super::text::{profile, time_or_none};
use crate::nodes::faults::TimedFault;

/// With fewer members, the others have no majority.
const DRILL_MEMBERS_MIN: u16 = 3;

// clap does not insist on --spawn beside a flag that conflicts with it, so each flag names its conflicts.
#[derive(Debug, Args)]
pub struct Spawn {
    /// Start a cluster of N members on this machine, and remove it after the run. Its data is in TMPDIR, and SCRIBE_SERVER is
    /// ignored.
    #[arg(id = "spawn", long = "spawn", value_name = "N", value_parser = clap::value_parser!(u16).range(1..=7))]
    #[arg(conflicts_with_all = ["url", "server_pid"], help_heading = "Throwaway cluster options")]
    pub members: Option<u16>,
    /// Tuning profile of the members: a built-in one, or a TOML file of your own [default: balanced].
    #[arg(long, value_name = "NAME|FILE", value_parser = profile, requires = "spawn")]
    #[arg(conflicts_with_all = ["url", "server_pid"], help_heading = "Throwaway cluster options")]
    pub profile: Option<String>,
    /// Simulated round-trip time between the members, such as 5ms.
    #[arg(long, value_name = "TIME", value_parser = time_or_none, requires = "spawn")]
    #[arg(conflicts_with_all = ["url", "server_pid"], help_heading = "Throwaway cluster options")]
    pub rtt: Option<Duration>,
    /// Drill a failover with three members or more: kill-leader@10s, or pause-leader@10s.
    ///
    /// The time counts from the end of the warm-up. A killed leader stays down, and a paused one goes on when the others have
    /// elected a new one. Without --duration or --count, the run ends 10s after the fault.
    #[arg(long, value_name = "FAULT@TIME", requires = "spawn")]
    #[arg(conflicts_with_all = ["url", "server_pid", "sweep"], help_heading = "Throwaway cluster options")]
    pub fault: Option<TimedFault>,
    /// Path to scribe-node [default: next to this program].
    #[arg(long, value_name = "PATH", requires = "spawn")]
    #[arg(conflicts_with_all = ["url", "server_pid"], help_heading = "Throwaway cluster options")]
    pub node_binary: Option<PathBuf>,
}

impl Spawn {
    /// # Errors
    /// The flags do not go together, or the fault is not due within `duration`.
    pub fn validate(&self, duration: Option<Duration>) -> Result<(), String> {
        let members = self.members.unwrap_or(0);
        if self.rtt.is_some() && members < 2 {
            return Err(RTT_NEEDS_MEMBERS.to_owned());
        }
        match self.fault {
            Some(_) if members < DRILL_MEMBERS_MIN => {
                Err("--fault needs a majority that survives it: use --spawn 3 or more".to_owned())
            }
            Some(fault) if duration.is_some_and(|duration| duration <= fault.at) => {
                Err(format!("the run would end before --fault {fault}: raise --duration"))
            }
            _ => Ok(()),
        }
    }
}

pub const RTT_NEEDS_MEMBERS: &str = "--rtt simulates latency between members and needs --spawn 3";
