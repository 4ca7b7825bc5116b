//! `--query`: searches at a fixed rate beside a load. Their latency counts from when each was due.

use std::time::Duration;

use clap::Args;
use client::Client;
use serde_json::Value as Json;
use tokio::{
    sync::oneshot,
    task::JoinSet,
    time::{Instant, sleep_until, timeout},
};

use crate::{
    Failure,
    args::text::rate,
    block_on,
    engine::{
        credentials,
        run::{LAST_ANSWERS, Plan, tally::Answered},
    },
    measure::measured::Searches,
};

/// A search that is due beyond so many unanswered ones is not sent.
const IN_FLIGHT_MAX: usize = 256;

#[derive(Clone, Debug, Default, Args)]
pub struct QueryArgs {
    /// Also send this LogQL query during the run, and report its latency. A log query asks for the newest 100 events of the last
    /// hour, and a metric query for its value now.
    #[arg(long, value_name = "LOGQL", help_heading = "Search options")]
    pub query: Option<String>,
    /// Queries per second [default: 1].
    #[arg(long, value_name = "PER_SEC", requires = "query", value_parser = rate, help_heading = "Search options")]
    pub query_rate: Option<f64>,
}

/// A query, and how often it is sent.
#[derive(Clone, Debug)]
pub struct Query {
    pub text: String,
    pub rate: f64,
}

impl QueryArgs {
    pub fn query(&self) -> Option<Query> {
        Some(Query { text: self.query.clone()?, rate: self.query_rate.unwrap_or(1.0) })
    }
}

/// The text as a value in a query string.
pub fn encoded(text: &str) -> String {
    percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC).to_string()
}

impl Query {
    /// With `strict`, a stream that the key may not read is refused, and does not look empty.
    fn path(&self) -> String {
        let route = if self.text.trim_start().starts_with('{') { "query_range" } else { "query" };
        format!("/api/loki/api/v1/{route}?strict=true&query={}", encoded(&self.text))
    }

    /// Sends the query once, so that a mistake stops the command before its load.
    pub fn try_once(&self, plan: &Plan) -> Result<(), Failure> {
        let client = clients(plan).map_err(Failure::Usage)?.remove(0);
        match block_on(async { Ok(client.get_bytes(&self.path()).await) })? {
            Err(error) if matches!(error.status(), Some(400..429)) => {
                Err(Failure::Usage(format!("--query: {error}")))
            }
            _ => Ok(()),
        }
    }

    /// Searches while `load` runs.
    pub fn beside<T>(&self, plan: &Plan, load: impl FnOnce() -> T) -> Result<(T, Searches), Failure> {
        let (clients, (end, has_ended)) = (clients(plan).map_err(Failure::Usage)?, oneshot::channel::<()>());
        std::thread::scope(|scope| {
            let searches =
                scope.spawn(|| block_on(async { Ok(self.repeat(&clients, plan.warmup, has_ended).await) }));
            let loaded = load();
            drop(end);
            Ok((loaded, searches.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?))
        })
    }

    async fn repeat(
        &self,
        clients: &[Client],
        warmup: Duration,
        mut has_ended: oneshot::Receiver<()>,
    ) -> Searches {
        let (began, path) = (Instant::now() + warmup, self.path());
        let (stop, _) = tokio::sync::watch::channel(());
        let (mut running, mut ended) = (JoinSet::new(), Vec::new());
        for (number, client) in (0u32..).zip(clients.iter().cycle()) {
            let due = began + Duration::from_secs_f64(f64::from(number) / self.rate);
            tokio::select! {
                biased;
                _ = &mut has_ended => break,
                () = sleep_until(due) => {}
            }
            ended.extend(std::iter::from_fn(|| running.try_join_next()).flatten());
            if running.len() >= IN_FLIGHT_MAX {
                ended.push((
                    Duration::ZERO,
                    Err(format!("not sent: {IN_FLIGHT_MAX} searches were unanswered")),
                ));
                continue;
            }
            let (client, path, mut stop) = (client.clone(), path.clone(), stop.subscribe());
            running.spawn(async move {
                let mut answer = std::pin::pin!(client.get_bytes(&path));
                let answer = tokio::select! {
                    answer = &mut answer => Ok(answer),
                    _ = stop.changed() => timeout(LAST_ANSWERS, answer).await,
                };
                let took = due.elapsed();
                let answer = answer.map_err(|_| "no answer before the end".to_owned());
                (
                    took,
                    answer.and_then(|answer| {
                        answer.map(|body| is_empty(&body)).map_err(|error| error.to_string())
                    }),
                )
            });
        }
        drop(stop);
        ended.extend(running.join_all().await);
        let mut answered = Answered::new();
        for (took, outcome) in &ended {
            let histogram = if outcome.is_ok() { &mut answered.latency_us } else { &mut answered.failed_us };
            histogram.saturating_record(took.as_micros() as u64);
        }
        Searches {
            failed: answered.failed_us.len(),
            empty: ended.iter().filter(|(_, outcome)| *outcome == Ok(true)).count() as u64,
            first_failure: ended
                .into_iter()
                .find_map(|(_, outcome)| Some(outcome.err()?.replace(char::is_control, " "))),
            answered: answered.operations(),
        }
    }
}

fn clients(plan: &Plan) -> Result<Vec<Client>, String> {
    let each =
        plan.targets.iter().map(|target| Ok(credentials::client(&target.url())?.with_timeout(plan.timeout)));
    let mut clients = each.collect::<Result<Vec<_>, String>>()?;
    if plan.fails_over {
        let with_others =
            |at: usize| clients[at].clone().or_any_of([&clients[at + 1..], &clients[..at]].concat());
        clients = (0..clients.len()).map(with_others).collect();
    }
    Ok(clients)
}

/// Only a short answer can be empty, so no long one is parsed.
fn is_empty(body: &[u8]) -> bool {
    body.len() < 4_096
        && serde_json::from_slice::<Json>(body)
            .is_ok_and(|answer| answer["data"]["result"].as_array().is_some_and(Vec::is_empty))
}
