//! Trials of a cluster's leader: whether it keeps the lead under load, and how long writes wait when it fails.

use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};

use crate::{
    block_on,
    engine::credentials,
    measure::server,
    nodes::{
        Node,
        faults::{ANSWER_TIME, FAILOVER_MAX, Fault, leader},
    },
};

const LOOK_EVERY: Duration = Duration::from_millis(10);
/// A leader may hand over right after a load, so its hang is tried so often.
const HANGS_MAX: usize = 3;

/// How many elections there have been, but for those that a leader has asked for. One whose seal lags under a saturating load hands
/// over whatever the timeout is, and logs its `heir`.
pub fn count(group: &[Node]) -> Result<u64, String> {
    let logs = group.iter().map(|node| std::fs::read_to_string(node.dir.join("log")).unwrap_or_default());
    let is_transfer =
        |line: &&str| serde_json::from_str::<Json>(line).is_ok_and(|entry| !entry["heir"].is_null());
    let transfers: usize = logs.map(|log| log.lines().filter(is_transfer).count()).sum();
    Ok(term(group)?.saturating_sub(transfers as u64))
}

/// The highest term of any member. Each election raises it.
fn term(group: &[Node]) -> Result<u64, String> {
    let terms = group.iter().filter_map(|node| server::status(&node.url, ANSWER_TIME)?["term"].as_u64());
    terms.max().ok_or_else(|| "no member answers".to_owned())
}

/// Milliseconds until another member takes a write after the leader hangs, and after the next leader's process has died.
pub fn failover_ms(group: &[Node]) -> Result<[f64; 2], String> {
    let hangs = (0..HANGS_MAX).find_map(|_| one_failover_ms(group, Fault::Pause).transpose()).transpose()?;
    let times = hangs.zip(one_failover_ms(group, Fault::Kill)?);
    times
        .map(<[f64; 2]>::from)
        .ok_or_else(|| "the leader handed over before it failed, so no failover was measured".to_owned())
}

/// `None` if there was no election, because the leader had just handed over.
fn one_failover_ms(group: &[Node], fault: Fault) -> Result<Option<f64>, String> {
    group.iter().try_for_each(write)?;
    let (elections_before, term_before, leader) = (count(group)?, term(group)?, leader(group)?);
    let other = group.iter().find(|node| node.pid != leader.pid).ok_or("a failover needs --spawn 3")?;
    let began = Instant::now();
    fault.inject(leader)?;
    let written = write_after(term_before, other);
    fault.lift(leader)?;
    let ms = (written? - began).as_secs_f64() * 1e3;
    Ok((count(group)? > elections_before).then_some(ms))
}

/// When a write was first acknowledged in a later term. On a busy machine, a leader still answers for a moment after its signal.
fn write_after(term_before: u64, node: &Node) -> Result<Instant, String> {
    let began = Instant::now();
    while began.elapsed() < FAILOVER_MAX {
        write(node)?;
        let written = Instant::now();
        if term(std::slice::from_ref(node))? > term_before {
            return Ok(written);
        }
    }
    Err("the leader's failure caused no election".to_owned())
}

/// Retries a write until it is acknowledged.
fn write(node: &Node) -> Result<(), String> {
    let (client, began) = (credentials::client(&node.url)?, Instant::now());
    let retry = async {
        loop {
            match client.post_json("/api/v1/batch", &json!({"key": "failover", "value": "1"})).await {
                Ok(_) => return Ok(()),
                Err(error) if began.elapsed() > FAILOVER_MAX => {
                    return Err(format!("no write was taken: {error}"));
                }
                Err(_) => tokio::time::sleep(LOOK_EVERY).await,
            }
        }
    };
    block_on(async { Ok(retry.await) }).map_err(|failure| failure.to_string())?
}
