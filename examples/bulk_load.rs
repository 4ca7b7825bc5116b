//! Loads keys and events into a member from many tasks, and fails if the process has exceeded its memory limit. Linux only.
//!
//! `SCRIBE_NODE_MEMORY_LIMIT=512MiB cargo run --release --example bulk_load -- 2048`
//!
//! The argument is the MiB to load. In a container the variable is not needed, because the member finds the limit.

use std::{
    env, fs,
    io::{self, Write},
    sync::Arc,
    time::Duration,
};

use scribe_ledger::{
    Member,
    config::{Config, NodeArgs},
    error::Advice,
    member::Batch,
};
use tokio::task::JoinSet;

const WRITERS: u64 = 32;
/// A request has about 1 MiB.
const RECORDS_PER_REQUEST: u64 = 8_192;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let requests: u64 = env::args().nth(1).map_or(Ok(2_048), |mib| mib.parse())?;
    let home = tempfile::tempdir()?;
    let mut config = Config::load(&NodeArgs::default(), env::vars())?;
    config.node.data_dir = home.path().into();
    config.network.raft_tcp_port = 0;
    let member = Arc::new(Member::start(config).await?);
    member.ready().await?;

    let mut writers = JoinSet::new();
    for first in 0..WRITERS {
        let member = member.clone();
        writers.spawn(async move {
            for request in (first..requests).step_by(WRITERS as usize) {
                write(&member, request).await?;
            }
            Ok::<_, scribe_ledger::Error>(())
        });
    }
    while let Some(written) = writers.join_next().await {
        written??;
    }
    member.shutdown().await?;

    let (peak, limit) =
        (peak_mib().ok_or("/proc/self/status has no VmHWM")?, member.config().node.memory_limit >> 20);
    let records = requests * RECORDS_PER_REQUEST;
    writeln!(io::stdout(), "{records} records loaded in at most {peak} MiB; the limit is {limit} MiB")?;
    if peak > limit { Err("the process has exceeded its memory limit".into()) } else { Ok(()) }
}

/// Writes one request, exactly once. A member that has no room refuses it, and says when to come back.
async fn write(member: &Member, request: u64) -> scribe_ledger::Result<()> {
    let numbers = request * RECORDS_PER_REQUEST..(request + 1) * RECORDS_PER_REQUEST;
    let once = format!("request-{request}");
    loop {
        let written = if request % 4 < 2 {
            member.append_events("orders", numbers.clone().map(order), Some(&once)).await
        } else {
            let mut batch = Batch::new();
            for number in numbers.clone() {
                batch.put(format!("order/{:016x}", scatter(number)), order(number))?;
            }
            member.apply_batch(batch, Some(&once)).await
        };
        match written {
            Err(error) if error.advice() == Advice::Retry => {
                tokio::time::sleep(error.retry_delay().unwrap_or(Duration::from_millis(100))).await;
            }
            outcome => return outcome.map(drop),
        }
    }
}

fn order(number: u64) -> String {
    let id = scatter(number);
    let (customer, cents) = (id % 100_000, id % 9_973);
    format!(
        r#"{{"order":"{id:016x}","customer":"customer-{customer}","cents":{cents},"currency":"EUR","status":"paid","channel":"web"}}"#
    )
}

const fn scatter(number: u64) -> u64 {
    number.wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// The largest resident size that this process has had.
fn peak_mib() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let size = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    Some(size.trim().strip_suffix(" kB")?.parse::<u64>().ok()? >> 10)
}
