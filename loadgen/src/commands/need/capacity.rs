//! `check --url` without a rate: the highest rate that lasts.
//!
//! The sweep's search finds the edge in short steps. Buffers flatter those, so a long run with the verdict of `check --url`
//! confirms the rate, or lowers it. Everything that is sent stays in the ledger, so the search has a limit on that.

use std::time::{Duration, Instant};

use super::{
    DURATION_DEFAULT, Need, NeedArgs,
    footprint::Footprint,
    limit::{self, Limit, Offer, Part},
    members::{Members, NodeLoad, absence},
    offer,
    verdict::{Capacity, Step, Verdict},
};
use crate::{
    Failure,
    commands::{
        consent,
        sweep::{self, Position},
    },
    engine::{observe::Silent, plan::Task},
    note,
    report::units,
};

const FIRST_REQUESTS_PER_SEC: f64 = 10.0;
const STEP: Duration = Duration::from_secs(4);
/// The short steps end after this time, or this share of the storage.
const STEPS_TIME_MAX: Duration = Duration::from_secs(110);
const STEPS_STORAGE_SHARE: f64 = 0.4;
/// With the default length of a confirmation, the whole search ends within five minutes.
const TIME_MAX: Duration = Duration::from_secs(250);
const CONFIRMATION_MIN: Duration = Duration::from_secs(8);
/// A rate that fails its confirmation is lowered by this factor, or to what was taken if that is less.
const LOWER: f64 = 0.88;
/// How long a cluster gets to work off the backlog of a missed step.
const SETTLE_MAX: Duration = Duration::from_secs(10);
/// The share of the fullest member's free disk that may be filled.
const FREE_DISK_SHARE: f64 = 0.1;

/// Says what the search does to the cluster, and asks a person at a terminal. Returns the bytes that it may store.
fn announce(args: &NeedArgs, task: &Task, members: &Members, stream: &str) -> Result<u64, Failure> {
    let of_disk = members.free_bytes.map(|free| (free as f64 * FREE_DISK_SHARE) as u64);
    let bytes_max = args.store_max.or(of_disk).ok_or_else(|| {
        let why = "cannot read the members' free disk space: check --url, and use an API key with the grant monitor, or pass --store-max";
        Failure::Usage(why.to_owned())
    })?;
    let harm = format!(
        "this search saturates the cluster at {} for up to five minutes, so other senders may get 503. It stores up to {} \
         on each member for good, in the stream {stream} ({})",
        args.url.join(", "),
        units::bytes(bytes_max),
        if args.store_max.is_some() {
            "--store-max"
        } else {
            "a tenth of the free disk; --store-max allows more"
        }
    );
    if args.yes {
        note(&harm);
    } else if let Some(has) = consent::other_data_of(&task.plan)? {
        consent::insist(&format!("{has}, and {harm}"))?;
    } else {
        consent::ask_or_warn(&harm)?;
    }
    Ok(bytes_max)
}

struct Search<'a> {
    args: &'a NeedArgs,
    task: &'a Task,
    members: &'a Members,
    footprint: Footprint,
    p99_max: Duration,
    steps: Vec<Step>,
    /// That of the last miss which has shown one.
    limit: Option<Limit>,
    /// Events that may have been stored.
    events: f64,
}

impl Search<'_> {
    fn run(&mut self, events_per_sec: f64, duration: Duration) -> Result<Verdict, Failure> {
        let need = Need { events_per_sec, p99_max: self.p99_max, duration };
        let mut verdict = offer(self.args, self.task, need, self.members, &mut Silent)?;
        if let Some(Failure::Interrupted(signal, _)) = verdict.interrupted.take() {
            return Err(Failure::Interrupted(signal, "the capacity was not found"));
        }
        // A cluster that leaves a member behind lasts only until another one fails.
        if let Some(backlog) =
            verdict.loads.iter().find_map(NodeLoad::backlog).filter(|_| verdict.miss.is_none())
        {
            let offer = Offer::of(&self.task.plan, &verdict.measured, self.p99_max, false)
                .lacking(None, verdict.unread.len());
            (verdict.miss, verdict.limit) = (Some(backlog), Some(limit::name(&offer, &verdict.loads)));
        }
        // Just above the capacity, the limit may not show.
        let is_known = |limit: &&Limit| limit.part != Part::Unknown || self.limit.is_none();
        self.limit = verdict.limit.as_ref().filter(is_known).cloned().or(self.limit.take());
        let measured = &verdict.measured;
        sweep::stop_if_denied(measured).map_err(Failure::Failed)?;
        let unknown = measured.unknown.values().sum::<u64>() * self.task.plan.workload.batch();
        self.events += (measured.records() + unknown) as f64;
        let step = Step::of(&verdict);
        note(&step.text());
        self.steps.push(step);
        if verdict.miss.is_some() {
            self.members.wait_for_backlog(SETTLE_MAX);
        }
        self.footprint.update(self.members, self.events);
        Ok(verdict)
    }

    /// How long this rate can be sent until so many bytes are stored.
    fn time_until(&self, bytes: f64, events_per_sec: f64) -> Duration {
        let events = bytes / self.footprint.stored_bytes_max() - self.events;
        Duration::try_from_secs_f64(events.max(0.0) / events_per_sec).unwrap_or(Duration::MAX)
    }
}

/// The verdict of the confirmed run with the limit of the lowest miss above it, or else that of the last miss.
pub fn find(
    args: &NeedArgs,
    task: &Task,
    members: &Members,
    p99_max: Duration,
    stream: &str,
) -> Result<Verdict, Failure> {
    if let Some(absence) = absence(&members.roll_call()) {
        return Err(Failure::Failed(format!("{absence}, so nothing was sent: see `scribe health`")));
    }
    let (bytes_max, began) = (announce(args, task, members, stream)? as f64, Instant::now());
    let footprint = Footprint::begin(&task.plan, members);
    let mut search =
        Search { args, task, members, footprint, p99_max, steps: Vec::new(), limit: None, events: 0.0 };
    let (batch, step) = (task.plan.workload.batch() as f64, STEP.max(3 * p99_max.min(STEP)));
    let mut position = Position::starting_at(FIRST_REQUESTS_PER_SEC);
    let (mut missed, mut reached, mut is_storage_spent) = (None, None, false);
    while let Some(rate) = position.next().filter(|_| began.elapsed() < STEPS_TIME_MAX) {
        is_storage_spent = search.time_until(bytes_max * STEPS_STORAGE_SHARE, rate * batch) < step;
        if is_storage_spent {
            break;
        }
        let verdict = search.run(rate * batch, step)?;
        position.told(rate, verdict.miss.is_none());
        match verdict.miss {
            None => {
                (reached, missed) = (
                    Some(rate * batch),
                    missed.filter(|above: &Verdict| above.need.events_per_sec > rate * batch),
                )
            }
            Some(_) => missed = Some(verdict),
        }
    }
    let length = args.duration.unwrap_or(DURATION_DEFAULT);
    let mut confirmed = None;
    while let Some(rate) =
        reached.take().filter(|_| began.elapsed() < TIME_MAX + 4 * length.saturating_sub(DURATION_DEFAULT))
    {
        // A third of the storage is kept for a lower rate.
        let time = length.min(search.time_until(bytes_max, rate).mul_f64(2.0 / 3.0));
        is_storage_spent |= time < length;
        if time < CONFIRMATION_MIN.min(length) {
            break;
        }
        let verdict = search.run(rate, time)?;
        if verdict.miss.is_none() {
            confirmed = Some(verdict);
        } else {
            let taken = verdict.measured.per_sec(verdict.measured.records());
            (reached, missed) = (Some((rate * LOWER).min(taken * 0.95).max(rate / 2.0)), Some(verdict));
        }
    }
    let why_not_more = missed.as_ref().and_then(|above| above.miss.clone());
    let is_found = confirmed.is_some();
    let Some(mut verdict) = confirmed.or(missed) else {
        return Err(Failure::Failed(format!(
            "{} is too little storage to confirm any rate: raise --store-max",
            units::bytes(bytes_max as u64)
        )));
    };
    verdict.limit = search.limit.filter(|_| why_not_more.is_some());
    verdict.footprint = Some(search.footprint);
    verdict.capacity = Some(Capacity { is_found, why_not_more, is_storage_spent, steps: search.steps });
    Ok(verdict)
}
