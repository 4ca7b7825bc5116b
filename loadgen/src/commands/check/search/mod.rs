//! What searches cost: the time of five questions on sealed events, and the rate of ingestion beside eight scans.

mod questions;

use std::{
    rc::Rc,
    thread,
    time::{Duration, Instant},
};

use client::Client;
use tokio::{
    sync::oneshot,
    task::{JoinSet, LocalSet},
};

use self::questions::{Question, Questions};
use super::{bounds::What, engine, judge};
use crate::{engine::credentials, measure::storage::settle};

const STALL: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_millis(50);
const REPEATS_MIN: usize = 5;
/// A fast question is repeated for this long, since the median of a few milliseconds varies twofold.
const SAMPLE_TIME: Duration = Duration::from_millis(500);
const SCANS: usize = 8;
const QUICK_EVENTS: u64 = 5_000;

/// Writes `count` events to the empty ledger of these nodes, and measures at its leader. Times are medians, in
/// milliseconds.
///
/// # Errors
/// When a request fails or an answer is wrong.
pub fn run(urls: &[&str], count: u64, quick: bool) -> Result<Vec<(What, f64)>, String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("failed to start the async runtime: {error}"))?;
    LocalSet::new().block_on(&runtime, measure(urls, if quick { QUICK_EVENTS } else { count }, quick))
}

async fn measure(urls: &[&str], count: u64, quick: bool) -> Result<Vec<(What, f64)>, String> {
    let url = leader(urls).await?;
    let client = connect(&url)?;
    let questions = Rc::new(Questions::write(&client, count).await.map_err(|error| error.to_string())?);
    wait_until_idle(urls).await?;
    let mut values = Vec::new();
    for question in Question::ALL {
        let (began, mut times) = (Instant::now(), Vec::new());
        while times.len() < REPEATS_MIN || !quick && began.elapsed() < SAMPLE_TIME {
            times.push(questions.ask(&client, question).await?);
        }
        times.sort();
        values.push((question.bound(), times[times.len() / 2].as_secs_f64() * 1e3));
    }

    let alone = ingest(&url, quick).await?;
    // The second load starts as the first did, with no background work left.
    wait_until_idle(urls).await?;
    let mut scans = JoinSet::new();
    for question in [Question::Fragment, Question::Count].into_iter().cycle().take(SCANS) {
        let (client, questions) = (client.clone(), Rc::clone(&questions));
        scans.spawn_local(async move {
            loop {
                if let Err(why) = questions.ask(&client, question).await {
                    return why;
                }
            }
        });
    }
    let beside = ingest(&url, quick).await?;
    if let Some(ended) = scans.try_join_next() {
        return Err(format!("beside ingestion: {}", ended.unwrap_or_else(|error| error.to_string())));
    }
    values.push((What::SearchIngestRate, beside / alone));
    Ok(values)
}

fn connect(url: &str) -> Result<Client, String> {
    Ok(credentials::client(url)?.with_timeout(STALL))
}

/// The leader's URL. A follower would add a hop in some runs and not in others.
async fn leader(urls: &[&str]) -> Result<String, String> {
    let first = urls.first().ok_or("there is no node")?;
    let answer = connect(first)?.get_json("/leader").await.map_err(|error| error.to_string())?;
    Ok(format!("http://{}", answer["http_addr"].as_str().ok_or("/leader returned no address")?))
}

/// Events a second, to a stream that no question asks about.
async fn ingest(url: &str, quick: bool) -> Result<f64, String> {
    let length = if quick { "--count 5000" } else { "--warmup 1 --duration 2" };
    let command = format!("events --url {url} --connections 4 --batch 4096 {length}");
    let arguments: Vec<_> = command.split(' ').map(str::to_owned).collect();
    let (done, outcome) = oneshot::channel();
    thread::spawn(move || done.send(engine::run(&arguments)).is_ok());
    let measured = outcome.await.map_err(|_| "the load's thread panicked")??;
    judge::answers(&measured).map(|()| measured.per_sec(measured.records()))
}

/// Waits for every node's background work, since the nodes share this machine's cores.
async fn wait_until_idle(urls: &[&str]) -> Result<(), String> {
    for url in urls {
        wait_for_segments(&connect(url)?).await?;
    }
    Ok(())
}

/// Seals, and waits until every segment has its search filter and its tables.
async fn wait_for_segments(client: &Client) -> Result<(), String> {
    settle(client, STALL).await?;
    let (mut fewest, mut since) = (f64::INFINITY, Instant::now());
    loop {
        let metrics = client.get_json("/metrics").await.map_err(|error| error.to_string())?;
        let left = crate::measure::storage::waiting_segments(&metrics);
        if left == 0.0 {
            return Ok(());
        }
        if left < fewest {
            (fewest, since) = (left, Instant::now());
        } else if since.elapsed() > STALL {
            return Err(format!(
                "{left} segments still lack a search filter or tables after {} s",
                STALL.as_secs()
            ));
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}
