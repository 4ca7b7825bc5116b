//! `scribe-loadgen compare`: saved runs side by side, and whether the later ones are worse.

mod figures;

use std::{collections::BTreeSet, path::PathBuf, process::ExitCode};

use clap::Args;
use serde::Deserialize;
use serde_json::{Value as Json, json};

use self::figures::{has_figures, side_by_side, targets};
use crate::{
    Failure,
    args::text::percent,
    commands::saved::{self, WORKLOAD},
    measure::{measured::MemberSettings, statistics::RANKED_RUNS_MIN},
    print,
    report::Grid,
};

#[derive(Debug, Args)]
pub struct CompareArgs {
    /// The earlier runs: the --json output of a benchmark, `load` or `check`. Append several runs to the file (>>) to compare
    /// medians, and to see their spread.
    #[arg(value_name = "A.json")]
    a: PathBuf,
    /// The later runs.
    #[arg(value_name = "B.json")]
    b: PathBuf,
    /// Exit with 1 if a rate, p50, p99, cost per record or the number of failures is worse in B by more than this percentage,
    /// and beyond the spread of the runs. Use ten runs a side: with fewer, one disturbed run can hide any regression.
    #[arg(long, value_name = "PERCENT", value_parser = percent)]
    worse_max: Option<f64>,
    /// Print one line of JSON.
    #[arg(long)]
    json: bool,
}

/// Version 0.1.2 did not record these.
const LENGTH: [&str; 2] = ["duration_secs", "count"];
const SETUP: [&str; 6] =
    ["/machine/cpu", "/machine/cores", "/server/version", "/server/profile", "/url", "/verdict"];

/// What differs, by name.
type Differences = Vec<(String, Json, Json)>;

/// The runs of one side, which all have the same workload.
fn read(path: &std::path::Path) -> Result<Vec<Json>, String> {
    let runs = saved::read(path)?;
    if !runs.iter().all(has_figures) {
        return Err(saved::no_results(path));
    }
    match runs.iter().find_map(|run| workload_differences(&runs[0], run).pop()) {
        Some((name, a, b)) => Err(format!("{} mixes workloads: {name} is {a} and {b}", path.display())),
        None => Ok(runs),
    }
}

fn workload_differences(a: &Json, b: &Json) -> Differences {
    let has_length = |run: &Json| LENGTH.iter().any(|name| !run[name].is_null());
    let lengths = LENGTH.into_iter().filter(|_| has_length(a) && has_length(b));
    let names = WORKLOAD.split_whitespace().chain(lengths).filter(|name| a[name] != b[name]);
    let mut differences: Differences =
        names.map(|name| (name.to_owned(), a[name].clone(), b[name].clone())).collect();
    for (name, target) in targets(a) {
        let other =
            targets(b).find(|(other, _)| *other == name).map_or(&Json::Null, |(_, other)| &other["run"]);
        if target["run"].is_object() && other.is_object() {
            let own = workload_differences(&target["run"], other).into_iter();
            differences.extend(own.map(|(field, a, b)| (format!("{name} {field}"), a, b)));
        }
    }
    differences
}

fn setup_differences(a: &Json, b: &Json) -> Differences {
    let differing = SETUP.iter().filter_map(|pointer| {
        let [a, b] = [a, b].map(|run| run.pointer(pointer).filter(|value| !value.is_null()));
        (a? != b?).then_some((pointer[1..].replace('/', " "), a?.clone(), b?.clone()))
    });
    differing.chain(setting_differences(a, b)).collect()
}

/// The tuning settings that differ. A setting has one value where a run's members agree, and else one for each member.
fn setting_differences(a: &Json, b: &Json) -> Differences {
    let members = |run: &Json| {
        let own = std::iter::once(run).chain(targets(run).map(|(_, target)| &target["run"]));
        own.filter_map(|run| Vec::<MemberSettings>::deserialize(&run["members"]).ok())
            .find(|all| !all.is_empty())
    };
    let (Some(a), Some(b)) = (members(a), members(b)) else { return Vec::new() };
    let value = |members: &[MemberSettings], name: &str| -> Json {
        let of = |member: &MemberSettings| {
            member.settings.get(name).map_or("the default", |value| value).to_owned()
        };
        match members.iter().all(|member| of(member) == of(&members[0])) {
            true => of(&members[0]).into(),
            false => members.iter().map(|member| (format!("node {}", member.node_id), of(member))).collect(),
        }
    };
    let names: BTreeSet<&String> = a.iter().chain(&b).flat_map(|member| member.settings.keys()).collect();
    names
        .into_iter()
        .map(|name| (name.clone(), value(&a, name), value(&b, name)))
        .filter(|(_, a, b)| a != b)
        .collect()
}

/// A median would hide that one later run has failed, or has left no result.
fn broken_runs(a: &[Json], b: &[Json]) -> Option<String> {
    let is_broken = |run: &&Json| {
        let has_exited = run["servers"]
            .as_array()
            .into_iter()
            .flatten()
            .any(|server| server["ended_during_the_run"] == true);
        has_exited
            || run["missed"][0].is_string()
            || run["nothing_written"] == true
            || run["truth"]["good"] == false
    };
    let [earlier, later] = [a, b].map(|runs| runs.iter().filter(is_broken).count());
    if later * a.len() > earlier * b.len() {
        return Some(format!(
            "{later} of the {} later runs missed a threshold, or lost their server or a write",
            b.len()
        ));
    }
    (b.len() < a.len()).then(|| {
        format!(
            "there are {} earlier runs, but only {} later ones: see whether one has failed",
            a.len(),
            b.len()
        )
    })
}

/// Prints both sides' figures, and what differs between their workloads and settings.
///
/// # Errors
/// A file cannot be read or holds no run, or different workloads are to be judged.
pub fn compare(args: &CompareArgs) -> Result<ExitCode, Failure> {
    let (a, b) = (read(&args.a).map_err(Failure::Usage)?, read(&args.b).map_err(Failure::Usage)?);
    let (rows, workload, setup) =
        (side_by_side([&a, &b]), workload_differences(&a[0], &b[0]), setup_differences(&a[0], &b[0]));
    if let Some((name, a, b)) = workload.first().filter(|_| args.worse_max.is_some()) {
        return Err(Failure::Usage(format!(
            "--worse-max needs the same workload on both sides, but {name} is {a} and {b}"
        )));
    }
    let (percent, is_ranked) = (args.worse_max.unwrap_or(0.0), a.len().min(b.len()) >= RANKED_RUNS_MIN);
    let worse = |is_within| {
        let rows = rows.iter().filter(|row| (row.is_within_spread(percent) == Some(true)) == is_within);
        Vec::from_iter(rows.filter_map(|row| row.worse_than(args.worse_max?)))
    };
    let (mut missed, doubtful) = (worse(false), worse(true));
    missed.extend(args.worse_max.and_then(|_| broken_runs(&a, &b)));
    let code = if missed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    if args.json {
        let figures = rows.iter().map(|row| {
            let [a, b] = row.spreads().map(|spread| spread.map(|[median, ..]| median));
            json!({
                "name": row.name, "a": a, "b": b, "change": row.change(), "a_runs": row.values[0], "b_runs": row.values[1],
                "within_spread": row.is_within_spread(percent),
            })
        });
        let list = |differences: &Differences| -> Json {
            differences.iter().map(|(name, a, b)| json!({"name": name, "a": a, "b": b})).collect()
        };
        let document = json!({
            "command": "compare", "test": if is_ranked { "ranks" } else { "ranges" },
            "missed": missed, "worse_within_spread": doubtful, "figures": figures.collect::<Json>(),
            "same_workload": workload.is_empty(), "workload_differences": list(&workload), "setup_differences": list(&setup),
        });
        return print(&document.to_string()).map(|()| code);
    }
    let plain = |text: &str| text.replace(char::is_control, " ");
    let mut text: String = missed.iter().map(|miss| format!("MISSED   {}\n", plain(miss))).collect();
    text.extend(
        doubtful.iter().map(|miss| format!("warning  {}, but within the spread: add runs\n", plain(miss))),
    );
    if args.worse_max.is_some() && !is_ranked {
        text += &format!(
            "warning  with fewer than {RANKED_RUNS_MIN} runs a side, one disturbed run can hide any regression: add runs\n"
        );
    }
    let head =
        ["figure", &args.a.to_string_lossy(), &args.b.to_string_lossy(), "change", ""].map(plain).into();
    text += &Grid { title: String::new(), head, rows: rows.iter().map(|row| row.cells(percent)).collect() }
        .text("");
    let list = |differences: &Differences| {
        let value = |value: &Json| if value.is_null() { "not set".to_owned() } else { value.to_string() };
        let lines = differences
            .iter()
            .map(|(name, a, b)| plain(&format!("  {name}: {} against {}", value(a), value(b))));
        lines.collect::<Vec<_>>().join("\n")
    };
    text += &match workload.is_empty() {
        true => "\nsame workload\n".to_owned(),
        false => {
            format!("\nthe workloads differ, so the figures may not be comparable:\n{}\n", list(&workload))
        }
    };
    if !setup.is_empty() {
        text += &format!("also different:\n{}", list(&setup));
    }
    print(&text).map(|()| code)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Machine, report};

    fn run() -> Json {
        report::json(&report::tests::measured(), &Machine::default())
    }

    #[test]
    fn figures_change_and_only_the_workloads_own_fields_differ() {
        let (a, mut b) = (run(), run());
        (b["records_per_sec"], b["url"], b["duration_secs"]) =
            (json!(4_500.0), json!("http://other:1"), json!(5));
        b["read_latency_us"] = Json::Null;
        let rows = side_by_side([&a, &b].map(std::slice::from_ref));
        let of = |name: &str| rows.iter().find(|row| row.name == name).unwrap().change();
        assert_eq!([of("records/s"), of("write p99"), of("read p99")], [Some(0.5), Some(0.0), None]);
        assert_eq!(workload_differences(&a, &b), []);
        b["connections"] = 8.into();
        assert_eq!(workload_differences(&a, &b), [("connections".to_owned(), json!(64), json!(8))]);
    }

    #[test]
    fn settings_that_changed_are_shown_with_the_members_that_have_them() {
        let run = |values: [&str; 2]| {
            let member =
                |id: usize| json!({"node_id": id, "profile": "p", "settings": {"wal.io": values[id - 1]}});
            json!({"members": [member(1), member(2)]})
        };
        let (even, mixed) = (run(["direct"; 2]), run(["direct", "uring"]));
        let changed = ("wal.io".to_owned(), json!("direct"), json!({"node 1": "direct", "node 2": "uring"}));
        assert_eq!(setup_differences(&even, &mixed), [changed]);
        assert_eq!((setup_differences(&even, &even), setup_differences(&even, &json!({}))), (vec![], vec![]));
    }

    #[test]
    fn one_later_run_that_failed_or_is_missing_is_a_miss() {
        let (good, mut crashed) = (vec![run(); 3], vec![run(); 3]);
        crashed[2]["missed"] = json!(["78% of the requests failed"]);
        let misses = [&good[..], &crashed, &good[1..]].map(|later| broken_runs(&good, later).is_some());
        assert_eq!((misses, broken_runs(&crashed, &crashed)), ([false, true, true], None));
    }

    #[test]
    fn checks_are_compared_target_by_target() {
        let check = |rate: u32, batch: u32| {
            let target =
                json!({"name": "bulk", "records_per_sec": {"measured": rate}, "run": {"batch": batch}});
            json!({"command": "check", "targets": [target]})
        };
        let (a, b) = (check(100, 1), check(25, 2));
        let [row] = &side_by_side([&a, &b].map(std::slice::from_ref))[..] else { panic!() };
        assert_eq!((row.name.as_str(), row.change()), ("bulk records_per_sec", Some(-0.75)));
        assert_eq!(workload_differences(&a, &b)[0].0, "bulk batch");
    }
}
