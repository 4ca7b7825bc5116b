//! Finds the highest rate that the servers bear: raises it step by step until a step breaks, then halves the
//! distance between the last rate that was borne and the first that was not.
//!
//! A step is an open loop of a few seconds. It breaks when p99 is above the bound, or when less is answered
//! than was offered: a server that sheds load does not bear it. A rate is given up when it breaks twice in a row,
//! because one hiccup of a disk makes a step of any rate break. The second try has as many connections as the rate
//! needs at the bound, so that this program is not the limit.
//!
//! Steps are too short for sealing and archiving, so a longer run with both confirms the result, or lowers it.

use std::{fmt::Write, sync::mpsc, thread, time::Duration};

use serde_json::{Map, Value as Json, json};

use crate::{
    args::Common,
    engine::{
        credentials,
        observe::Silent,
        plan::{self, Task},
        run::{
            self, Limit, Plan, Workload,
            pacing::{Arrivals, Pace},
        },
    },
    measure::measured::{Measured, Operations},
    signals::Signal,
};

const P99_MAX_DEFAULT: Duration = Duration::from_millis(10);
const BATCH_P99_MAX_DEFAULT: Duration = Duration::from_secs(1);
const FROM_DEFAULT: f64 = 100.0;
const TO_DEFAULT: f64 = 1e6;
/// Steps rise by this factor until one breaks.
const FACTOR: f64 = 2.0;
/// The search ends when what is borne and what is not are this close.
const CLOSE: f64 = 1.05;
/// Before each step, so that connections and caches are warm.
const WARMUP: Duration = Duration::from_millis(500);
/// A thread of ours that is busier than this is what is being measured.
const BUSY: f64 = 0.9;
/// The run that confirms a rate is as long as so many steps. A rate that fails it is lowered by this factor, so often.
const CONFIRMATION_STEPS: u32 = 5;
const LOWER: f64 = 0.8;
const CONFIRMATIONS_MAX: usize = 8;

const TOO_FEW_CONNECTIONS: &str = "this program has too few connections: raise --connections";
const TOO_FEW_THREADS: &str = "this program is too slow: raise --threads";

/// What to search for.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Search {
    from: f64,
    to: f64,
    p99_max: Duration,
    /// The percentage of a step's requests that may fail.
    failed_max: f64,
    arrivals: Arrivals,
    /// The user has chosen the number of connections.
    has_fixed_connections: bool,
}

impl Search {
    pub fn new(common: &Common, is_batched: bool) -> Result<Self, String> {
        let (pacing, thresholds) = (&common.pacing, common.output.thresholds);
        let from = pacing.from.unwrap_or(FROM_DEFAULT);
        let to = pacing.to.unwrap_or(TO_DEFAULT.max(from));
        if to < from {
            return Err(format!("--to {to} is below --from {from}"));
        }
        let p99_max =
            thresholds.p99_max.unwrap_or(if is_batched { BATCH_P99_MAX_DEFAULT } else { P99_MAX_DEFAULT });
        Ok(Self {
            from,
            to,
            p99_max,
            failed_max: thresholds.failed_max.unwrap_or(0.0),
            arrivals: pacing.arrivals.unwrap_or(Arrivals::Constant),
            has_fixed_connections: common.connections.is_some(),
        })
    }
}

/// Where a search is. Pure: it is told how steps went and says which comes next.
#[derive(Clone, Copy, Debug)]
pub struct Position {
    from: f64,
    to: f64,
    borne: Option<f64>,
    broken: Option<f64>,
    /// Broke once.
    doubtful: Option<f64>,
}

impl Position {
    pub const fn starting_at(from: f64) -> Self {
        Self { from, to: TO_DEFAULT, borne: None, broken: None, doubtful: None }
    }

    /// The next rate to try, `None` when the knee is found.
    pub fn next(&self) -> Option<f64> {
        if self.doubtful.is_some() {
            return self.doubtful;
        }
        match (self.borne, self.broken) {
            (None, None) => Some(self.from),
            (Some(borne), None) if borne >= self.to => None,
            (Some(borne), None) => Some((borne * FACTOR).min(self.to)),
            // Not even the first was borne: the knee is below.
            (None, Some(broken)) => (broken > 1.0).then(|| (broken / FACTOR).max(1.0)),
            (Some(borne), Some(broken)) => (broken / borne > CLOSE).then(|| (borne * broken).sqrt()),
        }
    }

    pub fn told(&mut self, rate: f64, bears: bool) {
        match self.doubtful.take() {
            _ if bears => self.borne = Some(rate),
            Some(_) => self.broken = Some(rate),
            None => self.doubtful = Some(rate),
        }
    }
}

/// One step's result.
#[derive(Clone, Debug)]
struct Step {
    offered: f64,
    achieved: f64,
    p50_us: u64,
    p99_us: u64,
    p999_us: u64,
    failed: u64,
    connections: usize,
    client_cpu_cores: Option<f64>,
    server_cpu_cores: Option<f64>,
    /// Why it broke.
    broke: Option<&'static str>,
}

impl Step {
    /// `quickest` is the time of an answer when nothing waits.
    fn of(offered: f64, measured: &Measured, plan: &Plan, search: &Search, quickest: Duration) -> Self {
        let mut latency = run::tally::histogram();
        for Operations { latency_us, .. } in measured.reads.iter().chain(&measured.writes) {
            // All histograms have the same bounds, so that adding them cannot fail.
            let _ = latency.add(latency_us);
        }
        // The wait for the last answer is no part of the time in which requests were offered.
        let time = step_time(plan);
        let achieved = measured.requests() as f64 / time.as_secs_f64();
        let p99_us = latency.value_at_quantile(0.99);
        let client = measured.client_cpu_cores;
        let broke = if latency.is_empty() {
            Some("nothing answered")
        } else if measured.failed_share() * 100.0 > search.failed_max {
            Some("less answered than offered")
        } else if u128::from(p99_us) > search.p99_max.as_micros() {
            Some("p99 above the bound")
        } else {
            measured.falls_behind(time).then_some("latency keeps growing")
        };
        let broke = broke.map(|why| {
            if client.is_some_and(|cores| cores > plan.threads as f64 * BUSY) {
                TOO_FEW_THREADS
            } else if quickest < search.p99_max
                && offered * quickest.as_secs_f64() > plan.slots() as f64 * BUSY
            {
                TOO_FEW_CONNECTIONS
            } else {
                why
            }
        });
        let servers = measured.servers.iter().filter_map(|server| server.cpu_cores);
        Self {
            offered,
            achieved,
            p50_us: latency.value_at_quantile(0.5),
            p99_us,
            p999_us: latency.value_at_quantile(0.999),
            failed: measured.failed_requests(),
            connections: plan.connections,
            client_cpu_cores: client,
            server_cpu_cores: servers.reduce(|sum, cores| sum + cores),
            broke,
        }
    }

    fn row(&self) -> String {
        let cores = |cores: Option<f64>| cores.map_or_else(|| "?".to_owned(), |cores| format!("{cores:.2}"));
        let Self { offered, achieved, p50_us, p99_us, p999_us, failed, .. } = self;
        let mut row = format!(
            "{offered:>10.0} {achieved:>10.0} {p50_us:>9} {p99_us:>9} {p999_us:>9} {failed:>8} {:>7} {:>7}",
            cores(self.client_cpu_cores),
            cores(self.server_cpu_cores)
        );
        if let Some(why) = self.broke {
            let _ = write!(row, "  {why}");
        }
        row
    }

    fn json(&self) -> Json {
        json!({
            "offered_per_sec": self.offered, "achieved_per_sec": self.achieved, "p50_us": self.p50_us,
            "p99_us": self.p99_us, "p99_9_us": self.p999_us, "failed": self.failed, "connections": self.connections,
            "client_cpu_cores": self.client_cpu_cores, "server_cpu_cores": self.server_cpu_cores,
            "borne": self.broke.is_none(), "broke": self.broke,
        })
    }
}

const fn step_time(plan: &Plan) -> Duration {
    match plan.limit {
        Limit::Time(time) => time,
        Limit::Count(_) | Limit::File => panic!("a sweep cannot be limited by --count or --file"),
    }
}

/// No lower rate helps a client that may not write.
///
/// # Errors
/// The server has answered 401 or 403.
pub fn stop_if_denied(measured: &Measured) -> Result<(), String> {
    let Some(kind) =
        measured.refused.keys().find(|kind| kind.starts_with("401 ") || kind.starts_with("403 "))
    else {
        return Ok(());
    };
    let detail = measured.details.get(kind).map_or("", String::as_str);
    Err(format!(
        "the server refuses the requests with {kind} ({detail}): pass an API key with the grants, in --api-key-file or SCRIBE_API_KEY"
    ))
}

const HEADER: &str = "   offered   achieved    p50 µs    p99 µs  p99.9 µs   failed  client  server";

/// How a search ended.
pub struct Swept {
    /// For scripts.
    pub document: Json,
    /// Whether any rate was borne.
    pub borne: bool,
    pub interrupted: Option<Signal>,
}

/// Runs steps, one after the other.
struct Stepper {
    plan: Plan,
    search: Search,
    quickest: Duration,
    interrupted: Option<Signal>,
}

impl Stepper {
    /// `None` when somebody asked for the end.
    fn run(&mut self, rate: f64) -> Result<Option<Step>, String> {
        self.plan.pace = Some(Pace { rate, arrivals: self.search.arrivals });
        let outcome = run::run(self.plan.clone(), &mut Silent)?;
        self.interrupted = outcome.interrupted;
        if self.interrupted.is_some() {
            return Ok(None);
        }
        if let Some(why) = outcome.failure {
            return Err(why);
        }
        self.plan.first_write = outcome.writes_end;
        let measured = outcome.measured;
        stop_if_denied(&measured)?;
        if measured.requests() > 0 {
            // The median includes the wait for a connection; the time that a connection took for a request does not.
            let of_connection = self.plan.slots() as f64 / measured.per_sec(measured.requests());
            let of_connection = Duration::try_from_secs_f64(of_connection).unwrap_or(Duration::MAX);
            self.quickest = self.quickest.min(measured.latency_at(0.5)).min(of_connection);
        }
        Ok(Some(Step::of(rate, &measured, &self.plan, &self.search, self.quickest)))
    }

    /// Adds connections until the rate could not use them up within the bound. Returns whether it added any.
    fn add_connections(&mut self, rate: f64) -> bool {
        !self.search.has_fixed_connections && plan::add_connections(&mut self.plan, rate, self.search.p99_max)
    }

    /// A long step, and how many records were sealed and archived during it. A node that has not sealed by itself after a
    /// third of the time is asked to.
    fn confirm(&mut self, rate: f64) -> Result<Option<(Step, [u64; 2])>, String> {
        let (url, time) = (self.plan.targets[0].url(), step_time(&self.plan));
        let writes = self.plan.workload != Workload::Get;
        let before = sealed_and_archived(&url);
        let step = thread::scope(|scope| {
            let (_ended, has_ended) = mpsc::channel::<()>();
            let url = &url;
            scope.spawn(move || {
                let is_running = has_ended.recv_timeout(time / 3) == Err(mpsc::RecvTimeoutError::Timeout);
                if is_running && writes && sealed_and_archived(url)[0] == before[0] {
                    // A key that may not seal shows in the report, as nothing sealed.
                    let _ = credentials::client(url)
                        .map(|client| crate::block_on(async { Ok(client.seal().await) }));
                }
            });
            self.run(rate)
        })?;
        let after = sealed_and_archived(&url);
        Ok(step.map(|step| (step, [0, 1].map(|at| after[at].saturating_sub(before[at])))))
    }
}

fn sealed_and_archived(url: &str) -> [u64; 2] {
    let status = crate::measure::server::status(url, Duration::from_secs(5)).unwrap_or_default();
    ["sealed", "archived"].map(|name| status["records"][name].as_u64().unwrap_or(0))
}

/// Searches; `say` gets each line for people as soon as it is known.
///
/// # Errors
/// When the servers cannot be reached, or go away.
pub fn sweep(
    task: Task,
    search: Search,
    mut say: impl FnMut(&str) -> Result<(), String>,
) -> Result<Swept, String> {
    let mut position = Position { to: search.to, ..Position::starting_at(search.from) };
    let mut stepper = Stepper { plan: task.plan, search, quickest: Duration::MAX, interrupted: None };
    stepper.plan.warmup = stepper.plan.warmup.max(WARMUP);
    stepper.plan.allow_latency(search.p99_max);
    let (mut steps, mut confirmations) = (Vec::new(), Vec::new());
    // Why the lowest rate that broke did.
    let (mut borne, mut unconfirmed, mut limit) = (None, None, None);
    say(HEADER)?;
    while let Some(rate) = position.next()
        && let Some(step) = stepper.run(rate)?
    {
        say(&step.row())?;
        steps.push(step.json());
        if step.broke.is_some() && stepper.add_connections(rate) {
            say(&format!("continuing with {} connections", stepper.plan.connections))?;
            continue;
        }
        position.told(rate, step.broke.is_none());
        match step.broke {
            None => (borne, unconfirmed) = (Some(rate), Some(step)),
            Some(why) if position.broken == Some(rate) => limit = Some(why),
            Some(_) => {}
        }
    }
    let time = step_time(&stepper.plan) * CONFIRMATION_STEPS;
    stepper.plan.limit = Limit::Time(time);
    let mut knee: Option<Step> = None;
    while let Some(rate) =
        borne.take().filter(|_| stepper.interrupted.is_none() && confirmations.len() < CONFIRMATIONS_MAX)
        && let Some((step, [sealed, archived])) = stepper.confirm(rate)?
    {
        say(&format!(
            "over {} s, in which {sealed} records were sealed and {archived} archived:",
            time.as_secs_f64()
        ))?;
        say(&step.row())?;
        let mut document = step.json();
        (document["sealed_records"], document["archived_records"]) = (sealed.into(), archived.into());
        confirmations.push(document);
        match step.broke {
            None => knee = Some(step),
            Some(why) => (borne, limit) = (Some(rate * LOWER), Some(why)),
        }
    }
    let (interrupted, bound_ms) = (stepper.interrupted, search.p99_max.as_secs_f64() * 1e3);
    if interrupted.is_some() {
        knee = unconfirmed.take();
    }
    let own_limit = limit.filter(|why| [TOO_FEW_CONNECTIONS, TOO_FEW_THREADS].contains(why));
    say(&match (&knee, own_limit) {
        _ if interrupted.is_some() => "interrupted: the knee was not found".to_owned(),
        (Some(knee), Some(why)) => {
            format!("no knee up to {:.0} requests/s, where the generator is the limit: {why}", knee.offered)
        }
        (Some(knee), None) if limit.is_some() => {
            format!("knee: {:.0} requests/s at p99 {} µs (bound {bound_ms} ms)", knee.offered, knee.p99_us)
        }
        (Some(knee), None) => format!(
            "no knee up to {:.0} requests/s (p99 {} µs, bound {bound_ms} ms): raise --to",
            knee.offered, knee.p99_us
        ),
        (None, _) if unconfirmed.is_some() => {
            format!("no rate was sustained with p99 at most {bound_ms} ms, except in short steps")
        }
        (None, _) => format!("no rate was sustained with p99 at most {bound_ms} ms"),
    })?;
    let mut document: Map<String, Json> = task.about;
    for key in ["loop", "rate"] {
        document.shift_remove(key);
    }
    document.insert("p99_max_us".to_owned(), (search.p99_max.as_micros() as u64).into());
    document.insert("duration_secs".to_owned(), (time / CONFIRMATION_STEPS).as_secs_f64().into());
    document.insert("steps".to_owned(), steps.into());
    document.insert("confirmations".to_owned(), confirmations.into());
    document.insert("knee".to_owned(), knee.as_ref().map_or(Json::Null, Step::json));
    let is_found = knee.is_some() && limit.is_some() && own_limit.is_none() && interrupted.is_none();
    document.insert("knee_found".to_owned(), is_found.into());
    document.insert("generator_limit".to_owned(), own_limit.into());
    Ok(Swept { document: document.into(), borne: knee.is_some(), interrupted })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn search(from: f64, to: f64, bears: impl Fn(f64) -> bool) -> (Position, Vec<f64>) {
        let mut position = Position { to, ..Position::starting_at(from) };
        let mut tried = Vec::new();
        while let Some(rate) = position.next() {
            tried.push(rate);
            position.told(rate, bears(rate));
            assert!(tried.len() < 60, "it does not end: {tried:?}");
        }
        (position, tried)
    }

    #[test]
    fn the_knee_is_found_from_below_and_from_above() {
        for from in [100.0, 20_000.0, 1_000_000.0] {
            let (position, tried) = search(from, 1e6, |rate| rate <= 12_345.0);
            let (borne, broken) = (position.borne.unwrap(), position.broken.unwrap());
            assert!(borne <= 12_345.0 && broken > 12_345.0 && broken / borne <= CLOSE, "{tried:?}");
            assert!(tried.len() <= 22, "{tried:?}");
        }
    }

    #[test]
    fn connections_that_cannot_carry_a_rate_are_named() {
        let words = ["put", "--sweep", "--connections", "4", "--p99-max", "3s"].map(str::to_owned);
        let Ok(crate::Understood::OfServers(task)) = crate::understood(&words) else { panic!() };
        let measured = Measured { not_sent: 1_000, ..crate::report::tests::measured() };
        let broke =
            |ms| Step::of(40.0, &measured, &task.plan, &task.sweep.unwrap(), Duration::from_millis(ms)).broke;
        assert_eq!([broke(200), broke(2)], [Some(TOO_FEW_CONNECTIONS), Some("less answered than offered")]);
    }

    #[test]
    fn a_step_with_a_few_refusals_is_not_borne_and_a_denial_ends_the_sweep() {
        let step = |words: &str, measured: &Measured| {
            let words = Vec::from_iter(words.split(' ').map(str::to_owned));
            let Ok(crate::Understood::OfServers(task)) = crate::understood(&words) else { panic!() };
            Step::of(40.0, measured, &task.plan, &task.sweep.unwrap(), Duration::ZERO).broke
        };
        let mut measured = crate::report::tests::measured();
        assert_eq!(step("put --sweep", &measured), Some("less answered than offered"));
        assert_eq!(
            (step("put --sweep --failed-max 1", &measured), stop_if_denied(&measured)),
            (None, Ok(()))
        );
        measured.refused.insert("401 unauthenticated".to_owned(), 1);
        assert!(stop_if_denied(&measured).unwrap_err().contains("API key"));
    }

    #[test]
    fn a_hiccup_is_not_the_knee() {
        let hiccup = std::cell::Cell::new(true);
        let (position, tried) =
            search(100.0, 1e6, |rate| rate <= 12_345.0 && !(rate == 800.0 && hiccup.take()));
        assert!(position.borne > Some(11_000.0), "{tried:?}");
        assert_eq!(tried[3..5], [800.0, 800.0]);
    }

    #[test]
    fn a_search_without_a_knee_ends() {
        let (position, tried) = search(100.0, 1000.0, |_| true);
        assert_eq!((position.borne, position.broken, tried.last()), (Some(1000.0), None, Some(&1000.0)));
        let (position, _) = search(100.0, 1000.0, |_| false);
        assert_eq!((position.borne, position.broken), (None, Some(1.0)));
    }
}
