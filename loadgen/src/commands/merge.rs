//! `scribe-loadgen merge`: the runs of several generators as one run.
//!
//! Percentiles come from the sum of the histograms. Rates count over the time from the first start to the last end, so runs that
//! overlap only in part do not add up to a rate that the server never had.

use std::{collections::BTreeMap, path::PathBuf, process::ExitCode, time::Duration};

use clap::Args;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value as Json};

use crate::{
    Failure, Machine,
    args::Output,
    commands::saved,
    engine::run::tally::histogram,
    measure::measured::{Measured, Operations, Searches, Tick, Truth},
    note,
};

/// The fields of a workload that add up, and those in which its generators may differ besides.
const SUMMED: [&str; 5] = ["connections", "threads", "rate", "events_per_sec", "query_rate"];
const FREE: [&str; 3] = ["file", "prefix", "warmup_secs"];
/// Runs that are together for less of their time get a warning.
const OVERLAP_MIN: f64 = 0.9;

#[derive(Debug, Args)]
pub struct MergeArgs {
    /// The --json output of each generator. Their clocks must agree.
    #[arg(value_name = "RUN.json", required = true)]
    files: Vec<PathBuf>,
    #[command(flatten)]
    output: Output,
}

/// # Errors
/// A file has no run, or the runs do not belong together.
pub fn merge(args: &MergeArgs) -> Result<ExitCode, Failure> {
    let mut runs = Vec::new();
    for path in &args.files {
        let name = path.display().to_string();
        runs.extend(saved::read(path).map_err(Failure::Usage)?.into_iter().map(|run| (name.clone(), run)));
    }
    let mut measured = merged(&runs).map_err(Failure::Usage)?;
    let of_all = args.output.thresholds.misses(&measured);
    measured.missed.extend(of_all);
    let of = &runs[0].1["machine"];
    let machine = Machine {
        cpu: field(of, "cpu"),
        cores: field(of, "cores"),
        memory_bytes: field(of, "memory_bytes"),
        os: field(of, "os"),
        kernel: field(of, "kernel"),
    };
    crate::show_on(&machine, args.output.report.as_deref(), args.output.json, &measured)?;
    let unchecked = measured.truth.clone().and_then(Result::err).map(Failure::Failed);
    crate::exit_code(&measured, unchecked)
}

fn field<T: DeserializeOwned + Default>(of: &Json, name: &str) -> T {
    T::deserialize(&of[name]).unwrap_or_default()
}

/// When a run began and ended, in milliseconds.
fn span(name: &str, run: &Json) -> Result<(u64, u64), String> {
    let times =
        run["began_unix_ms"].as_u64().zip(run["seconds"].as_f64()).filter(|_| run["missed"].is_array());
    let (began, seconds) = times.ok_or_else(|| {
        format!("{name} has no histograms: expected one run of a workload or of check --url, saved by this version")
    })?;
    Ok((began, began.saturating_add((seconds * 1e3).ceil() as u64)))
}

fn merged(runs: &[(String, Json)]) -> Result<Measured, String> {
    let [(first_name, first), _, ..] = runs else { return Err("merge needs at least two runs".to_owned()) };
    let spans = runs.iter().map(|(name, run)| span(name, run)).collect::<Result<Vec<_>, _>>()?;
    for (at, (name, run)) in runs.iter().enumerate() {
        let is_fixed = |field: &&str| !SUMMED.contains(field) && !FREE.contains(field);
        if let Some(field) =
            saved::WORKLOAD.split_whitespace().filter(is_fixed).find(|field| run[field] != first[field])
        {
            return Err(format!(
                "{name} and {first_name} have different workloads: {field} is {} and {}",
                run[field], first[field]
            ));
        }
        for (other, (began, ended)) in runs[..at].iter().zip(&spans) {
            if other.1 == *run {
                return Err(format!("{} and {name} are the same run", other.0));
            }
            if *ended <= spans[at].0 || spans[at].1 <= *began {
                return Err(format!(
                    "{} and {name} did not overlap in time, so their rates do not add up: start the generators together, \
                     and check their clocks",
                    other.0
                ));
            }
        }
    }
    let (began, ended) =
        spans.iter().fold((u64::MAX, 0), |(first, last), span| (first.min(span.0), last.max(span.1)));
    let (from, to) = spans.iter().fold((0, u64::MAX), |(from, to), span| (span.0.max(from), span.1.min(to)));
    let overlap = (to - from) as f64 / (ended - began) as f64;
    if overlap < OVERLAP_MIN {
        note(&format!(
            "warning: all generators ran together for only {:.0}% of the time; rates are for all of it",
            overlap * 100.0
        ));
    }
    let all: Vec<&Json> = runs.iter().map(|(_, run)| run).collect();
    let sum = |name: &str| all.iter().map(|run| field::<u64>(run, name)).fold(0, u64::saturating_add);
    let counts = |name: &str| {
        let mut sums = BTreeMap::<String, u64>::new();
        for (kind, count) in all.iter().flat_map(|run| field::<BTreeMap<String, u64>>(run, name)) {
            let sum = sums.entry(kind.replace(char::is_control, " ")).or_default();
            *sum = sum.saturating_add(count);
        }
        sums
    };
    let details = all.iter().flat_map(|run| field::<BTreeMap<String, String>>(run, "details"));
    Ok(Measured {
        plan: plan(&all, overlap),
        command: std::env::args().collect(),
        began_unix_ms: began,
        elapsed: Duration::from_millis(ended - began),
        writes: operations(&all, "/write_latency_us"),
        reads: operations(&all, "/read_latency_us"),
        refused: counts("refused"),
        unknown: counts("unknown"),
        not_sent: sum("not_sent"),
        details: details.map(|(kind, detail)| (kind, detail.replace(char::is_control, " "))).collect(),
        writes_begun: all.iter().any(|run| run["nothing_written"] == true),
        precondition_failed: sum("precondition_failed"),
        absent: sum("absent"),
        bytes_sent: sum("bytes_sent"),
        bytes_received: sum("bytes_received"),
        timeline: timeline(&all, began),
        members: field(first, "members"),
        truth: truth(runs),
        missed: runs.iter().flat_map(|(name, run)| misses(name, run)).collect(),
        quiet: operations(&all, "/quiet_senders/write_latency_us").map(|writes| {
            Box::new(Measured {
                writes: Some(writes),
                elapsed: Duration::from_millis(ended - began),
                ..Measured::default()
            })
        }),
        searches: first["searches"].is_object().then(|| Searches {
            answered: operations(&all, "/searches/latency_us"),
            failed: all.iter().map(|run| field::<u64>(&run["searches"], "failed")).sum(),
            empty: all.iter().map(|run| field::<u64>(&run["searches"], "empty")).sum(),
            first_failure: all.iter().find_map(|run| field(&run["searches"], "first_failure")),
        }),
        ..Measured::default()
    })
}

fn plan(runs: &[&Json], overlap: f64) -> Map<String, Json> {
    let value = |name: &str| match &runs[0][name] {
        own if !SUMMED.contains(&name) => own.clone(),
        own if own.is_u64() => {
            runs.iter().map(|run| field::<u64>(run, name)).fold(0, u64::saturating_add).into()
        }
        _ => runs.iter().map(|run| field::<f64>(run, name)).sum::<f64>().into(),
    };
    let names = saved::WORKLOAD.split_whitespace().filter(|name| !runs[0][name].is_null());
    let mut plan: Map<String, Json> = names.map(|name| (name.to_owned(), value(name))).collect();
    plan.insert("generators".to_owned(), runs.len().into());
    plan.insert("overlap".to_owned(), ((overlap * 100.0).round() / 100.0).into());
    plan.extend(
        runs.iter().find_map(|run| Some(("why_not_sent".to_owned(), run["why_not_sent"].as_str()?.into()))),
    );
    plan
}

fn operations(runs: &[&Json], pointer: &str) -> Option<Operations> {
    let mut sum = Operations { requests: 0, records: 0, failed: 0, latency_us: histogram() };
    for own in runs.iter().filter_map(|run| run.pointer(pointer)) {
        for (total, name) in
            [(&mut sum.requests, "requests"), (&mut sum.records, "records"), (&mut sum.failed, "failed")]
        {
            *total = total.saturating_add(field(own, name));
        }
        for (us, count) in field::<Vec<(u64, u64)>>(own, "histogram") {
            sum.latency_us.saturating_record_n(us, count);
        }
    }
    (sum.requests > 0).then_some(sum)
}

/// A tick for each second. Percentiles cannot be added, so each second has the highest of any generator.
fn timeline(runs: &[&Json], began_ms: u64) -> Vec<Tick> {
    let mut seconds = BTreeMap::<u64, Tick>::new();
    for run in runs {
        let offset = field::<u64>(run, "began_unix_ms").saturating_sub(began_ms) as f64 / 1e3;
        for tick in run["timeline"].as_array().into_iter().flatten() {
            let start = offset + field::<f64>(tick, "at_seconds") - field::<f64>(tick, "length_seconds");
            let second = u64::from(start.round() as u32);
            let (at, length) = (Duration::from_secs(second + 1), Duration::from_secs(1));
            let sum = seconds.entry(second).or_insert(Tick { at, length, ..Tick::default() });
            for (total, name) in
                [(&mut sum.requests, "requests"), (&mut sum.records, "records"), (&mut sum.failed, "failed")]
            {
                *total = total.saturating_add(field(tick, name));
            }
            for (most, name) in
                [(&mut sum.p50_us, "p50_us"), (&mut sum.p99_us, "p99_us"), (&mut sum.max_us, "max_us")]
            {
                *most = field::<u64>(tick, name).max(*most);
            }
        }
    }
    seconds.into_values().collect()
}

/// What one generator has missed, by its own thresholds. The others' figures do not make up for that.
fn misses(name: &str, run: &Json) -> Vec<String> {
    let mut misses: Vec<String> = field(run, "missed");
    if misses.is_empty() && run["nothing_written"] == true {
        misses.push("not one write was acknowledged".to_owned());
    }
    misses.iter().map(|miss| format!("{name}: {miss}").replace(char::is_control, " ")).collect()
}

/// What the generators have read back, if any has. A loss counts whatever the others did, and "all there" needs them all.
fn truth(runs: &[(String, Json)]) -> Option<Result<Truth, String>> {
    runs.iter().find(|(_, run)| run["truth"].is_object())?;
    let (mut sum, mut unchecked) = (Truth::default(), None);
    for (name, run) in runs {
        let own = &run["truth"];
        let has_written = run["write_latency_us"].is_object();
        let why = own["not_checked"]
            .as_str()
            .or((has_written && !own.is_object()).then_some("it ran without --verify"));
        unchecked = unchecked.or(why.map(|why| format!("{name}: {why}").replace(char::is_control, " ")));
        let [acknowledged, lost, wrong, unknown, unknown_present] =
            ["acknowledged", "lost", "wrong", "unknown", "unknown_present"].map(|name| field(own, name));
        sum.add(&Truth { acknowledged, lost, wrong, unknown, unknown_present, ..Truth::default() });
        sum.counted |= own["counted"] == true;
    }
    Some(match unchecked.filter(|_| sum.holds()) {
        Some(why) => Err(format!("only {} acknowledged records were read back; {why}", sum.acknowledged)),
        None => Ok(sum),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::{self, tests::measured};

    /// A run of two seconds whose writes all take so long.
    fn run(began_ms: u64, latency_us: u64) -> (String, Json) {
        let mut run = Measured { began_unix_ms: began_ms, ..measured() };
        let writes = run.writes.as_mut().unwrap();
        writes.latency_us.reset();
        writes.latency_us.record_n(latency_us, writes.requests).unwrap();
        (format!("{began_ms}.json"), report::json(&run, &Machine::default()))
    }

    #[test]
    fn histograms_add_up_and_rates_count_over_the_whole_time() {
        let both = merged(&[run(0, 100), run(0, 900)]).unwrap();
        let latency = &both.writes.as_ref().unwrap().latency_us;
        assert_eq!([0.5, 0.99].map(|quantile| latency.value_at_quantile(quantile)), [100, 900]);
        assert_eq!(
            (both.per_sec(both.records()), both.failed(), &both.plan["connections"]),
            (6_000.0, 8, &128.into())
        );
        assert_eq!((both.timeline[1].records, both.truth.unwrap().unwrap().acknowledged), (6_000, 8_000));
        let shifted = merged(&[run(0, 100), run(1_000, 900)]).unwrap();
        assert_eq!(shifted.per_sec(shifted.records()), 4_000.0);
    }

    #[test]
    fn the_verdict_covers_every_run() {
        let with = |pointer: &str, value: Json| {
            let mut second = run(1, 900);
            *second.1.pointer_mut(pointer).unwrap() = value;
            merged(&[run(0, 100), second]).unwrap()
        };
        assert_eq!(with("/missed", ["too slow"].into()).missed, ["1.json: too slow"]);
        assert_eq!(with("/nothing_written", true.into()).missed.len(), 1);
        let why = with("/truth", Json::Null).truth.unwrap().unwrap_err();
        assert_eq!(why, "only 4000 acknowledged records were read back; 1.json: it ran without --verify");
        assert!(with("/truth/counted", true.into()).truth.unwrap().unwrap().counted);
        let (mut lost, mut unchecked) = (run(0, 100), run(1, 900));
        (lost.1["truth"]["lost"], unchecked.1["truth"]) = (1.into(), Json::Null);
        assert!(!merged(&[unchecked, lost]).unwrap().truth.unwrap().unwrap().holds());
    }

    #[test]
    fn runs_that_do_not_belong_together_are_refused() {
        let other = |name: &str, value: Json| {
            let mut run = run(0, 900);
            run.1[name] = value;
            run
        };
        for (second, says) in [
            (run(2_000, 900), "did not overlap"),
            (run(0, 100), "the same run"),
            (other("command", "get".into()), "different workloads"),
            (other("missed", Json::Null), "no histograms"),
        ] {
            assert!(merged(&[run(0, 100), second]).unwrap_err().contains(says), "{says}");
        }
    }
}
