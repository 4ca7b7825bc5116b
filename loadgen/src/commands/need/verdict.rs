//! What `check --url` has found, as text, JSON and a page. All three have the same lines.

use std::time::Duration;

use serde::Serialize;
use serde_json::{Value as Json, json};

use super::{
    Need,
    footprint::Footprint,
    limit::{Limit, Part},
    members::{self, NodeLoad},
};
use crate::{
    Failure, Machine,
    measure::measured::Measured,
    report::{self, Grid, Page, units},
};

const DAY_SECS: f64 = 86_400.0;
/// A part that is this busy has no room left. Below the other share, fixed costs hide how the load grows.
const FULL: f64 = 0.85;
const TELLING_MIN: f64 = 0.1;

pub struct Verdict {
    pub need: Need,
    pub measured: Measured,
    pub loads: Vec<NodeLoad>,
    /// A warning for each member that is not among them.
    pub unread: Vec<String>,
    pub miss: Option<String>,
    pub limit: Option<Limit>,
    /// Somebody has ended the run.
    pub interrupted: Option<Failure>,
    pub footprint: Option<Footprint>,
    /// Set where the rate was searched for. The other fields are then of the confirmed run, or else of the last miss.
    pub capacity: Option<Capacity>,
}

pub struct Capacity {
    pub is_found: bool,
    /// The miss of the next higher rate.
    pub why_not_more: Option<String>,
    /// The limit on storage has cut the search short.
    pub is_storage_spent: bool,
    pub steps: Vec<Step>,
}

/// One run of a search.
#[derive(Serialize)]
pub struct Step {
    offered_per_sec: f64,
    taken_per_sec: f64,
    seconds: f64,
    p99_us: u64,
    missed: Option<String>,
}

impl Step {
    pub fn of(Verdict { need, measured, miss, .. }: &Verdict) -> Self {
        Self {
            offered_per_sec: need.events_per_sec,
            taken_per_sec: measured.per_sec(measured.records()),
            seconds: need.duration.as_secs_f64(),
            p99_us: measured.latency_at(0.99).as_micros() as u64,
            missed: miss.clone(),
        }
    }

    pub fn text(&self) -> String {
        let outcome = self
            .missed
            .as_ref()
            .map_or_else(|| format!("p99 {}", units::micros(self.p99_us)), |why| format!("missed: {why}"));
        format!("{} events/s for {:.0} s: {outcome}", units::rate(self.offered_per_sec), self.seconds)
    }
}

fn time(time: Duration) -> String {
    units::seconds(time.as_secs_f64())
}

impl Verdict {
    /// How many times the rate the cluster takes at least, by its busiest part. CPU and syncs cost less for each event as batches grow.
    fn room(&self) -> Result<f64, &'static str> {
        let busiest = |share: fn(&NodeLoad) -> f64| self.loads.iter().map(share).fold(0.0, f64::max);
        let cpu = busiest(|load| load.cpu_busy.max(load.machine_busy));
        match cpu.max(busiest(|load| load.disk_busy)) {
            _ if self.loads.is_empty() => Err("no metrics could be read"),
            ..TELLING_MIN => Err("the load is too light"),
            busy @ FULL.. if busy > cpu => {
                Err("the log's disk is always syncing, and may take more in each sync")
            }
            FULL.. if busiest(|load| load.cpu_busy) < FULL => {
                Err("other processes keep a member's machine busy")
            }
            busy => Ok((FULL / busy).max(1.0)),
        }
    }

    fn outcome(&self, warnings: &[String]) -> Vec<(&'static str, String)> {
        let rate = units::rate(self.need.events_per_sec);
        let Some(capacity) = &self.capacity else {
            let verdict = match &self.miss {
                None if warnings.is_empty() => "reached".to_owned(),
                None => "reached, with warnings".to_owned(),
                Some(why) => format!("MISSED: {why}"),
            };
            return vec![
                ("verdict", verdict),
                ("need", format!("{rate} events/s, p99 at most {}", time(self.need.p99_max))),
            ];
        };
        if !capacity.is_found {
            let why = self.miss.as_deref().unwrap_or_default();
            return vec![("verdict", format!("MISSED: no rate was confirmed; at {rate} events/s, {why}"))];
        }
        let is_cluster = self.limit.as_ref().is_some_and(|limit| limit.part != Part::Generator);
        let at_least = if is_cluster { "" } else { "at least " };
        let found = format!(
            "{at_least}{rate} events/s for {}, with p99 at most {}",
            time(self.need.duration),
            time(self.need.p99_max)
        );
        [("capacity", found)]
            .into_iter()
            .chain(capacity.why_not_more.clone().map(|why| ("above it", why)))
            .collect()
    }

    fn warnings(&self) -> Vec<String> {
        let is_cut = self.capacity.as_ref().is_some_and(|capacity| capacity.is_storage_spent);
        let cut = is_cut.then(|| {
            "the limit on storage has cut the search short: raise --store-max for a firmer figure".to_owned()
        });
        let repeats = self
            .measured
            .plan
            .contains_key("small_file_repeated")
            .then(|| crate::engine::plan::SMALL_FILE_WARNING.to_owned());
        let unseen = self
            .loads
            .is_empty()
            .then(|| "without metrics, it is unknown whether sealing and the archive kept up".to_owned());
        members::warnings(&self.loads)
            .into_iter()
            .chain(self.unread.clone())
            .chain(unseen)
            .chain(cut)
            .chain(repeats)
            .collect()
    }

    /// The bytes of a day on a member and in the archive.
    fn day_bytes(&self) -> Option<[u64; 2]> {
        let of =
            self.footprint.filter(|_| self.capacity.as_ref().is_none_or(|capacity| capacity.is_found))?;
        Some(
            [of.member_bytes, of.archive_bytes]
                .map(|bytes| (bytes * self.need.events_per_sec * DAY_SECS) as u64),
        )
    }

    /// The outcome comes first.
    fn lines(&self) -> Vec<(&'static str, String)> {
        let (measured, warnings) = (&self.measured, self.warnings());
        let mut lines = self.outcome(&warnings);
        let at_least = if measured.kinds().any(|(_, of)| of.failed > 0) { "at least " } else { "" };
        let [p50, p99] = [0.5, 0.99].map(|quantile| time(measured.latency_at(quantile)));
        let rate = units::rate(measured.per_sec(measured.records()));
        let latency = if measured.records() > 0 {
            format!(", p50 {at_least}{p50}, p99 {at_least}{p99}")
        } else {
            String::new()
        };
        lines.push(("taken", format!("{rate} events/s{latency}")));
        lines.extend(measured.searches.as_ref().map(|searches| ("searches", report::searches(searches))));
        if let Some(Limit { part, evidence, advice }) = &self.limit {
            lines.extend([
                ("limit", format!("{}: {evidence}", part.name())),
                ("advice", (*advice).to_owned()),
            ]);
        }
        if self.miss.is_none() && self.capacity.is_none() {
            let room = match self.room() {
                Ok(times) => format!(
                    "about {times:.1} times this rate, by the busiest CPU or disk, if links and archive keep up"
                ),
                Err(why) => format!("cannot tell: {why}"),
            };
            lines.push(("room", format!("{room}. Leave out --events-per-sec to measure the capacity")));
        }
        if let Some(([member, archive], of)) = self.day_bytes().zip(self.footprint) {
            let how = if of.is_measured { "measured" } else { "estimated, since no segment was archived" };
            let [member, archive] = [member, archive].map(units::bytes);
            lines.push((
                "a day",
                format!(
                    "{member} on each member before conversion to tables, {archive} in the archive ({how})"
                ),
            ));
        }
        lines.extend(warnings.into_iter().map(|warning| ("warning", warning)));
        lines
    }

    fn nodes(&self, title: &str) -> Option<Grid> {
        let (head, rows) =
            (NodeLoad::HEAD.map(str::to_owned).into(), self.loads.iter().map(NodeLoad::row).collect());
        (!self.loads.is_empty()).then(|| Grid { title: title.to_owned(), head, rows })
    }

    pub fn text(&self) -> String {
        let lines = self.lines().into_iter().map(|(name, text)| format!("{name:<8} {text}\n"));
        lines.chain(self.nodes("").map(|grid| format!("\n{}", grid.text("")))).collect()
    }

    pub fn html(&self) -> String {
        let machine = Machine::this();
        let plot = |capacity: &Capacity| {
            let points = capacity
                .steps
                .iter()
                .map(|step| (step.offered_per_sec, step.p99_us, step.missed.is_none(), step.text()));
            report::latency_by_rate(points.collect(), self.need.p99_max)
        };
        Page {
            title: if self.capacity.is_some() { "Capacity of a cluster" } else { "Check of a cluster" }
                .to_owned(),
            summary: self.lines(),
            is_missed: self.miss.is_some(),
            table: self.nodes("Members"),
            chart: self.capacity.as_ref().map(plot),
            ..Page::of_run(&self.measured, &machine)
        }
        .html()
    }

    /// The run's own document, so that `compare` reads it, with the verdict.
    pub fn json(&self) -> Json {
        let mut document = report::json(&self.measured, &Machine::this());
        document["command"] = "check".into();
        document["events_per_sec"] = self.need.events_per_sec.into();
        document["p99_max_us"] = (self.need.p99_max.as_micros() as u64).into();
        document["verdict"] = if self.miss.is_none() { "reached" } else { "missed" }.into();
        document["why"] = json!(self.miss);
        document["limit"] = json!(self.limit.as_ref().map(|limit| limit.part.name().to_lowercase()));
        document["evidence"] = json!(self.limit.as_ref().map(|limit| &limit.evidence));
        document["advice"] = json!(self.limit.as_ref().map(|limit| limit.advice));
        document["warnings"] = json!(self.warnings());
        document["nodes"] = json!(self.loads);
        document["room"] = json!(self.room().ok().filter(|_| self.miss.is_none() && self.capacity.is_none()));
        document["bytes_per_day"] =
            json!(self.day_bytes().zip(self.footprint).map(|([member, archive], of)| {
                json!({"member": member, "archive": archive, "measured": of.is_measured})
            }));
        if let Some(capacity) = &self.capacity {
            // These follow the result, and are no part of the workload.
            for name in ["events_per_sec", "rate", "connections", "duration_secs"] {
                document[name] = Json::Null;
            }
            document["capacity_events_per_sec"] =
                json!(capacity.is_found.then_some(self.need.events_per_sec));
            document["steps"] = json!(capacity.steps);
        }
        document
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(load: NodeLoad, miss: Option<&str>) -> Verdict {
        let need = Need {
            events_per_sec: 1_000.0,
            p99_max: Duration::from_secs(1),
            duration: Duration::from_secs(30),
        };
        let limit = miss.map(|_| Limit {
            part: Part::Disk,
            evidence: "slow <syncs>".to_owned(),
            advice: "buy a disk",
        });
        let (measured, miss) = (report::tests::measured(), miss.map(str::to_owned));
        Verdict {
            need,
            measured,
            loads: vec![load],
            unread: Vec::new(),
            miss,
            limit,
            interrupted: None,
            footprint: None,
            capacity: None,
        }
    }

    #[test]
    fn the_room_goes_by_the_busiest_part_or_is_unknown() {
        let room = |cpu, machine_busy, disk_busy| {
            let load = NodeLoad { cpu_busy: cpu, machine_busy, disk_busy, ..NodeLoad::default() };
            verdict(load, None).room().ok().map(|times| (times * 10.0).round() / 10.0)
        };
        assert_eq!(
            [room(0.17, 0.1, 0.1), room(0.1, 0.425, 0.2), room(0.9, 0.9, 0.1)],
            [Some(5.0), Some(2.0), Some(1.0)]
        );
        assert_eq!([room(0.01, 0.02, 0.05), room(0.2, 0.2, 0.99), room(0.04, 0.99, 0.1)], [None; 3]);
    }

    #[test]
    fn a_miss_comes_first_in_the_text_and_on_the_page() {
        let missed = verdict(NodeLoad::default(), Some("p99 is 3 s"));
        assert!(missed.text().starts_with("verdict  MISSED: p99 is 3 s\nneed "), "{}", missed.text());
        let page = missed.html();
        let head = page.split("class=\"cards\"").next().unwrap();
        assert!(
            ["MISSED", "1,000 events/s", "slow &lt;syncs&gt;", "buy a disk"]
                .iter()
                .all(|part| head.contains(part))
        );
    }
}
