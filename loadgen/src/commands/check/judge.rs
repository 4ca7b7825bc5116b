//! Holds what was measured against what was to be reached. Pure.

use super::{
    age::Aged,
    beside::Beside,
    bounds::{BoundKind, What},
    targets::Target,
};
use crate::{
    measure::measured::{Measured, ServerCost, Tenth},
    report::units,
};

/// What became of a target.
#[derive(Clone, Debug)]
pub enum Outcome {
    /// It was run, and these are its findings.
    Judged(Vec<Finding>),
    /// It was tried quickly, and every answer was right.
    Right,
    /// It was not run, for this reason.
    Skipped(String),
    /// It could not be judged, or answers were wrong: as bad as a target that is missed.
    Broken(String),
}

/// One bound and what was measured.
#[derive(Clone, Debug, PartialEq)]
pub struct Finding {
    pub what: What,
    pub measured: f64,
    pub bound: f64,
    /// The goal, which is reported and fails nothing.
    pub then: Option<f64>,
    pub kind: BoundKind,
    /// False where the machine was too slow or too unsteady to say.
    pub is_judged: bool,
    /// How many times slower than the reference the machine was, and by what factor its readings varied.
    pub slowdown: Option<f64>,
    pub spread: f64,
    /// The bare work that gave the slowdown.
    pub scaled_by: &'static str,
}

impl Outcome {
    pub fn findings(&self) -> &[Finding] {
        if let Self::Judged(findings) = self { findings } else { &[] }
    }

    pub fn is_missed(&self) -> bool {
        self.findings().iter().any(Finding::fails)
    }

    /// As JSON has it.
    pub fn verdict(&self) -> &'static str {
        match self {
            Self::Right => "right",
            Self::Skipped(_) => "not yet",
            Self::Broken(_) => "broken",
            Self::Judged(_) if self.is_missed() => "missed",
            Self::Judged(findings) if findings.iter().all(|finding| finding.is_judged) => "reached",
            Self::Judged(_) => "not judged",
        }
    }
}

impl Finding {
    pub fn new(what: What, measured: f64, bound: f64, then: Option<f64>) -> Self {
        Self {
            what,
            measured,
            bound,
            then,
            kind: what.kind(),
            is_judged: true,
            slowdown: None,
            spread: 1.0,
            scaled_by: "",
        }
    }

    /// Whether it misses its bound by less than the machine's own speed varied.
    pub fn is_within_spread(&self) -> bool {
        !self.reached() && self.reaches(self.what.slowed(self.bound, self.spread))
    }

    /// Why a miss does not count, where it does not.
    pub fn why_not_judged(&self) -> String {
        match self.is_within_spread() {
            true => format!(
                "the difference is within the calibration's own spread of {:.0}%",
                (self.spread - 1.0) * 100.0
            ),
            false => "this machine is slower than the reference".to_owned(),
        }
    }

    /// Whether it fails the check.
    pub fn fails(&self) -> bool {
        self.is_judged && !self.reached()
    }

    pub fn verdict(&self) -> &'static str {
        match (self.is_judged, self.reached()) {
            (false, _) => "not judged",
            (true, true) => "reached",
            (true, false) => "missed",
        }
    }

    /// Whether the bound is kept.
    pub fn reached(&self) -> bool {
        self.reaches(self.bound)
    }

    /// Whether another bound, such as the goal, is kept.
    pub fn reaches(&self, bound: f64) -> bool {
        self.what.reaches(self.measured, bound)
    }

    /// Whether the goal is reached, if there is one.
    pub fn reaches_goal(&self) -> Option<bool> {
        self.then.map(|goal| self.reaches(goal))
    }

    /// How far on the good side of a bound it is, as a share of the bound; below zero on the bad side.
    pub fn margin(&self, bound: f64) -> f64 {
        self.what.margin(self.measured, bound)
    }
}

/// Judges a run in full length. Nothing is reached with answers that failed.
pub fn speed(target: &Target, measured: &Measured, beside: Option<&Beside>) -> Outcome {
    if let Err(why) = each(measured, beside, |_, run| answers(run)) {
        return Outcome::Broken(why);
    }
    findings(target, |what| value(what, measured, beside))
}

/// Judges what age has cost.
pub fn age(target: &Target, aged: &Aged) -> Outcome {
    findings(target, |what| aged.ratio(what))
}

/// Judges what searches have cost.
pub fn search(target: &Target, values: &[(What, f64)]) -> Outcome {
    findings(target, |what| values.iter().find(|(own, _)| *own == what).map(|(_, value)| *value))
}

fn findings(target: &Target, value: impl Fn(What) -> Option<f64>) -> Outcome {
    let finding = |(what, bound, then)| {
        value(what)
            .map(|measured| Finding::new(what, measured, bound, then))
            .ok_or_else(|| format!("{}: this was not measured", what.key()))
    };
    let promise = |(what, bound)| {
        finding((what, bound, None)).map(|found| Finding { kind: BoundKind::Promise, ..found })
    };
    match target.bounds().into_iter().map(finding).chain(target.promises().map(promise)).collect() {
        Ok(findings) => Outcome::Judged(findings),
        Err(why) => Outcome::Broken(why),
    }
}

/// Judges a run that was only to show that answers are right.
pub fn correctness(target: &Target, measured: &Measured, beside: Option<&Beside>) -> Outcome {
    let right = |is_load: bool, run: &Measured| {
        answers(run)?;
        match &run.truth {
            None if is_load || target.writes() => Err("acknowledged writes were not read back".to_owned()),
            _ => Ok(()),
        }
    };
    each(measured, beside, right).map_or_else(Outcome::Broken, |()| Outcome::Right)
}

/// Looks at the workload's run, and at each of those with a load, until one is not as it should be. `look` is told
/// whether it is the load.
fn each(
    measured: &Measured,
    beside: Option<&Beside>,
    look: impl Fn(bool, &Measured) -> Result<(), String>,
) -> Result<(), String> {
    look(false, measured)?;
    for run in beside.iter().flat_map(|beside| beside.runs()) {
        look(run.is_load, run.measured).map_err(|why| format!("{}: {why}", run.title))?;
    }
    Ok(())
}

fn value(what: What, measured: &Measured, beside: Option<&Beside>) -> Option<f64> {
    let rate = |run: &Measured| run.per_sec(run.records());
    // What is compared with nothing has no share.
    let share = |of: f64, whole: f64| (whole > 0.0).then_some(of / whole);
    // Zero bytes would pass any ceiling, and mean that nothing counted them: the kernel counts no writes to a tmpfs.
    let counted = |bytes: f64| (bytes > 0.0).then_some(bytes);
    let tenths = &measured.growth;
    match what {
        What::RecordsPerSec => Some(rate(measured)),
        What::LastingPerSec => measured.lasting_per_sec,
        What::RecordsPerSync => {
            measured.servers.iter().filter_map(ServerCost::records_per_sync).reduce(f64::min)
        }
        What::P50Ms => Some(measured.latency_at(0.5).as_secs_f64() * 1e3),
        What::P99Ms => p99_ms(measured),
        What::QuietP99Ms => p99_ms(measured.quiet.as_ref()?),
        What::PeakRssMib => {
            let peaks = measured.servers.iter().filter_map(|server| server.peak_rss_bytes);
            peaks.max().map(|bytes| bytes as f64 / f64::from(1 << 20))
        }
        What::LastTenthRate => share(tenths.last()?.records_per_sec, tenths.first()?.records_per_sec),
        What::ArchiveBehindSecs => tenths.iter().map(|tenth| tenth.archive_behind_secs).reduce(f64::max),
        What::DiskBytesPerRecord => tenths.last().map(Tenth::disk_bytes_per_record).and_then(counted),
        What::KeptBytesPerRecord => counted(measured.servers.first()?.storage?.kept()),
        What::WrittenBytesPerRecord => counted(measured.servers.first()?.storage?.written),
        What::CpuUsPerRecord => counted(measured.servers.first()?.storage?.cpu_us),
        What::BesideRate => share(rate(&beside?.beside), rate(measured)),
        What::BesideP99Ms => p99_ms(&beside?.beside),
        What::AfterRate => share(rate(&beside?.after), rate(measured)),
        What::AfterP99Ms => p99_ms(&beside?.after),
        What::LoadRate => share(rate(&beside?.load), rate(&beside?.load_alone)),
        What::AgedStart
        | What::AgedMemory
        | What::AgedDescriptors
        | What::AgedRead
        | What::AgedHistory
        | What::SearchIdMs
        | What::SearchUserMs
        | What::SearchNewestMs
        | What::SearchFragmentMs
        | What::SearchCountMs
        | What::SearchIngestRate => None,
    }
}

/// The 99th percentile of reads or of writes, whichever is longer.
fn p99_ms(run: &Measured) -> Option<f64> {
    let answered = run.kinds().filter(|(_, operations)| !operations.latency_us.is_empty());
    let p99_us = answered.map(|(_, operations)| operations.latency_us.value_at_quantile(0.99)).max();
    p99_us.map(|us| us as f64 / 1e3)
}

/// Whether there were answers, and none was wrong.
pub fn answers(measured: &Measured) -> Result<(), String> {
    let failed = measured.failed();
    if failed > 0 {
        let most = measured.most_frequent_failure().unwrap_or_default();
        return Err(format!(
            "{} failed, most with {most:?}",
            types::plural::counted(units::count(failed), "request")
        ));
    }
    match &measured.truth {
        Some(Ok(truth)) if !truth.holds() => {
            let (lost, wrong) = (units::count(truth.lost), units::count(truth.wrong));
            Err(format!("acknowledged records failed verification: {lost} lost, {wrong} wrong"))
        }
        Some(Err(why)) => Err(format!("acknowledged writes were not read back: {why}")),
        _ if measured.records() == 0 => Err("nothing was answered".to_owned()),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        measure::measured::{Storage, Truth},
        report::tests::measured,
    };

    fn target(bounds: &str) -> Target {
        toml::from_str(&format!("name = \"a\"\nwhat = \"b\"\nkind = \"mixed\"\n{bounds}")).unwrap()
    }

    /// 3,000 records/s, p99 of reads 2.08 ms.
    fn flawless() -> Measured {
        let mut measured = measured();
        measured.refused.clear();
        measured.unknown.clear();
        measured
    }

    #[test]
    fn bounds_are_reached_or_missed() {
        let target =
            target("records_per_sec_min = 2400\np99_ms_max = 2\nand_then = { records_per_sec_min = 6000 }");
        let Outcome::Judged(findings) = speed(&target, &flawless(), None) else { panic!() };
        let [rate, p99] = &findings[..] else { panic!("{findings:?}") };
        assert!(rate.reached() && (rate.margin(rate.bound) - 0.25).abs() < 1e-9);
        assert!(!rate.reaches(6000.0) && (rate.margin(6000.0) + 0.5).abs() < 1e-9);
        assert_eq!((rate.then, p99.then), (Some(6000.0), None));
        assert!(!p99.reached() && p99.margin(p99.bound) < 0.0, "{p99:?}");
        assert_eq!(
            (rate.what.shown(rate.measured), rate.what.bound(2400.0)),
            ("3,000 records/s".to_owned(), "≥ 2,400".to_owned())
        );
        assert_eq!(
            (p99.what.shown(p99.measured), p99.what.bound(2.0)),
            ("p99 2.08 ms".to_owned(), "< 2.00 ms".to_owned())
        );
    }

    #[test]
    fn a_bound_itself_is_a_rate_reached_and_a_latency_missed() {
        let finding = |what| Finding::new(what, 5.0, 5.0, None);
        assert!(finding(What::RecordsPerSec).reached() && !finding(What::P99Ms).reached());
    }

    #[test]
    fn speed_does_not_excuse_failures() {
        let target = target("records_per_sec_min = 1");
        let Outcome::Broken(why) = speed(&target, &measured(), None) else { panic!() };
        assert_eq!(why, "4 requests failed, most with \"503 overloaded\"");
        let silent = Measured { writes: None, reads: None, ..flawless() };
        assert!(matches!(speed(&target, &silent, None), Outcome::Broken(_)));
    }

    #[test]
    fn answers_are_right_when_everything_is_read_back() {
        let target = target("records_per_sec_min = 1e12");
        assert!(matches!(correctness(&target, &flawless(), None), Outcome::Right));
        let lost = Truth { acknowledged: 9, lost: 1, ..Truth::default() };
        for broken in [
            Measured { truth: Some(Ok(lost)), ..flawless() },
            Measured { truth: Some(Err("nobody was there".to_owned())), ..flawless() },
            Measured { truth: None, ..flawless() },
            Measured { writes: None, reads: None, ..flawless() },
            measured(),
        ] {
            assert!(matches!(correctness(&target, &broken, None), Outcome::Broken(_)));
        }
    }

    #[test]
    fn growth_is_judged_by_its_tenths() {
        let target = target(
            "last_tenth_rate_min = 0.8\npeak_rss_mib_max = 288\narchive_behind_secs_max = 1.5\n\
             disk_bytes_per_record_max = 300",
        );
        let Outcome::Judged(findings) = speed(&target, &flawless(), None) else { panic!() };
        let found: Vec<(f64, bool)> =
            findings.iter().map(|finding| (finding.measured, finding.reached())).collect();
        assert_eq!(found, [(0.5, false), (288.0, true), (2.0, false), (300.0, true)]);
        let unwatched = Measured { growth: Vec::new(), ..flawless() };
        let Outcome::Broken(why) = speed(&target, &unwatched, None) else { panic!() };
        assert_eq!(why, "last_tenth_rate_min: this was not measured");
    }

    #[test]
    fn bytes_that_nothing_counted_pass_no_ceiling() {
        let mut run = flawless();
        run.servers[0].storage = Some(Storage {
            segments: 50.0,
            index: 1.0,
            archive: 50.0,
            data_dir: 200.0,
            written: 0.0,
            cpu_us: 0.0,
            conversion_written: 0.0,
            conversion_cpu_us: 0.0,
        });
        assert!(matches!(speed(&target("kept_bytes_per_record_max = 200"), &run, None), Outcome::Judged(_)));
        let Outcome::Broken(why) = speed(&target("written_bytes_per_record_max = 900"), &run, None) else {
            panic!()
        };
        assert_eq!(why, "written_bytes_per_record_max: this was not measured");
    }

    #[test]
    fn a_workload_beside_a_load_is_compared_with_itself() {
        let slower = |times: u32| Measured { elapsed: flawless().elapsed * times, ..flawless() };
        let target = target(
            "beside_rate_min = 0.5\nbeside_p99_ms_max = 2\nafter_rate_min = 0.5\nafter_p99_ms_max = 3\nload_rate_min = 0.4",
        );
        let beside = |load| Beside { load_alone: flawless(), load, beside: slower(4), after: slower(2) };
        let Outcome::Judged(findings) = speed(&target, &flawless(), Some(&beside(slower(2)))) else {
            panic!()
        };
        let found: Vec<(f64, bool)> =
            findings.iter().map(|finding| ((finding.measured * 100.0).round(), finding.reached())).collect();
        assert_eq!(found, [(25.0, false), (208.0, false), (50.0, true), (208.0, true), (50.0, true)]);

        assert!(matches!(correctness(&target, &flawless(), Some(&beside(flawless()))), Outcome::Right));
        for judge in [speed, correctness] {
            let Outcome::Broken(why) = judge(&target, &flawless(), Some(&beside(measured()))) else {
                panic!()
            };
            assert!(why.starts_with("the load beside it: 4 requests failed"), "{why}");
        }
    }
}
