//! `scribe-loadgen compare`: two saved runs side by side.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    process::ExitCode,
};

use base::wire::text::{as_utf8, without_mark};
use clap::Args;
use serde::Deserialize;
use serde_json::{Value as Json, json};

use crate::{
    Failure,
    measured::MemberSettings,
    print,
    report::{Grid, units},
};

#[derive(Debug, Args)]
pub struct CompareArgs {
    /// The earlier run: the --json output of a benchmark, `load` or `check`.
    #[arg(value_name = "A.json")]
    a: PathBuf,
    /// The later run.
    #[arg(value_name = "B.json")]
    b: PathBuf,
    /// Print one line of JSON.
    #[arg(long)]
    json: bool,
}

/// The figures of a run: name, place in its document, and how a value is shown.
type Shown = fn(f64) -> String;
const MICROS: Shown = |us| units::seconds(us / 1e6);
const BYTES: Shown = |bytes| units::bytes(bytes as u64);
const FIGURES: &[(&str, &str, Shown)] = &[
    ("records/s", "/records_per_sec", units::rate),
    ("lasting records/s", "/lasting_records_per_sec", units::rate),
    ("requests/s", "/requests_per_sec", units::rate),
    ("write p50", "/write_latency_us/p50", MICROS),
    ("write p99", "/write_latency_us/p99", MICROS),
    ("write max", "/write_latency_us/max", MICROS),
    ("quiet senders' p50", "/quiet_senders/write_latency_us/p50", MICROS),
    ("quiet senders' p99", "/quiet_senders/write_latency_us/p99", MICROS),
    ("read p50", "/read_latency_us/p50", MICROS),
    ("read p99", "/read_latency_us/p99", MICROS),
    ("read max", "/read_latency_us/max", MICROS),
    ("p50", "/latency_us/p50", MICROS),
    ("p99", "/latency_us/p99", MICROS),
    ("knee, requests/s", "/knee/offered_per_sec", units::rate),
    ("p99 at the knee", "/knee/p99_us", MICROS),
    ("generator's cores", "/client_cpu_cores", units::three_digits),
    ("server's cores", "/server/cpu_cores", units::three_digits),
    ("server's peak memory", "/server/peak_rss_bytes", BYTES),
    ("syncs", "/server/syncs", |count| units::count(count as u64)),
    ("log bytes a record", "/server/log_bytes_per_record", units::rate),
    ("bytes kept a record", "/server/bytes_per_record/kept", units::rate),
    ("bytes written a record", "/server/bytes_per_record/written", units::rate),
    ("CPU a record", "/server/cpu_us_per_record", MICROS),
];

/// The fields that make a workload what it is. The address and the seed do not.
const WORKLOAD: &str = "command workload shape file form keyed format batch append connections threads protocol http pipeline \
    streams leader_aware loop rate arrivals events_per_sec p99_max_us warmup_secs keys key_space key_bytes value_bytes prefix \
    read_ratio create_only consistency fill fleet";
/// Version 0.1.2 did not record these.
const LENGTH: [&str; 2] = ["duration_secs", "count"];
const SETUP: [&str; 6] =
    ["/machine/cpu", "/machine/cores", "/server/version", "/server/profile", "/url", "/verdict"];

struct Figure {
    name: String,
    value: f64,
    shown: Shown,
}

/// What differs, by name.
type Differences = Vec<(String, Json, Json)>;

fn read(path: &Path) -> Result<Json, String> {
    let name = path.display();
    let bytes = std::fs::read(path).map_err(|error| format!("failed to read {name}: {error}"))?;
    let document: Json = serde_json::from_slice(without_mark(&as_utf8(&bytes))).map_err(|error| {
        format!("{name} is not one JSON document ({error}): save a run with --json > FILE")
    })?;
    if !document["command"].is_string() || figures(&document).is_empty() {
        return Err(format!(
            "{name} has no benchmark results: expected the --json output of a benchmark, load, or check without --quick"
        ));
    }
    Ok(document)
}

/// The targets of a check, by name.
fn targets(document: &Json) -> impl Iterator<Item = (&str, &Json)> {
    document["targets"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|target| Some((target["name"].as_str()?, target)))
}

fn figures(document: &Json) -> Vec<Figure> {
    let own = FIGURES.iter().filter_map(|&(name, pointer, shown)| {
        Some(Figure { name: name.to_owned(), value: document.pointer(pointer)?.as_f64()?, shown })
    });
    let failed = document["errors"].as_object().map(|errors| Figure {
        name: "failed requests".to_owned(),
        value: errors.values().filter_map(Json::as_f64).fold(0.0, |sum, count| sum + count),
        shown: |count| units::count(count as u64),
    });
    let of_targets = targets(document).flat_map(|(name, target)| {
        target.as_object().into_iter().flatten().filter_map(move |(figure, finding)| {
            let value = finding.get("measured")?.as_f64()?;
            Some(Figure { name: format!("{name} {figure}"), value, shown: units::rate })
        })
    });
    own.chain(failed).chain(of_targets).collect()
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

/// Each figure of either run, with its two values.
fn side_by_side(a: &Json, b: &Json) -> Vec<(Figure, [Option<f64>; 2])> {
    let mut rows: Vec<_> =
        figures(a).into_iter().map(|figure| ([Some(figure.value), None], figure)).collect();
    for figure in figures(b) {
        match rows.iter_mut().find(|(_, known)| known.name == figure.name) {
            Some((values, _)) => values[1] = Some(figure.value),
            None => rows.push(([None, Some(figure.value)], figure)),
        }
    }
    rows.into_iter().map(|(values, figure)| (figure, values)).collect()
}

/// From A to B, as a share of A.
fn change([a, b]: [Option<f64>; 2]) -> Option<f64> {
    Some(b? / a? - 1.0).filter(|change| change.is_finite())
}

/// Prints both runs' figures, and what differs between their workloads.
///
/// # Errors
/// A file cannot be read, or holds no run.
pub fn compare(args: &CompareArgs) -> Result<ExitCode, Failure> {
    let (a, b) = (read(&args.a).map_err(Failure::Usage)?, read(&args.b).map_err(Failure::Usage)?);
    let (rows, workload, setup) =
        (side_by_side(&a, &b), workload_differences(&a, &b), setup_differences(&a, &b));
    if args.json {
        let figures = rows.iter().map(|(figure, values)| {
            json!({"name": figure.name, "a": values[0], "b": values[1], "change": change(*values)})
        });
        let list = |differences: &Differences| -> Json {
            differences.iter().map(|(name, a, b)| json!({"name": name, "a": a, "b": b})).collect()
        };
        let document = json!({
            "command": "compare", "figures": figures.collect::<Json>(), "same_workload": workload.is_empty(),
            "workload_differences": list(&workload), "setup_differences": list(&setup),
        });
        return print(&document.to_string()).map(|()| ExitCode::SUCCESS);
    }
    let plain = |text: &str| text.replace(char::is_control, " ");
    let row = |(figure, values): &(Figure, [Option<f64>; 2])| {
        let [a, b] = values.map(|value| value.map_or_else(|| "-".to_owned(), figure.shown));
        vec![
            plain(&figure.name),
            a,
            b,
            change(*values).map(|share| format!("{:+}%", (share * 100.0).round() as i64)).unwrap_or_default(),
        ]
    };
    let head = ["figure", &args.a.to_string_lossy(), &args.b.to_string_lossy(), "change"].map(plain).into();
    let mut text = Grid { title: String::new(), head, rows: rows.iter().map(row).collect() }.text("");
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
    print(&text).map(|()| ExitCode::SUCCESS)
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
        let rows = side_by_side(&a, &b);
        let of = |name: &str| change(rows.iter().find(|(figure, _)| figure.name == name).unwrap().1);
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
    fn checks_are_compared_target_by_target() {
        let check = |rate: u32, batch: u32| {
            let target =
                json!({"name": "bulk", "records_per_sec": {"measured": rate}, "run": {"batch": batch}});
            json!({"command": "check", "targets": [target]})
        };
        let (a, b) = (check(100, 1), check(25, 2));
        let [(figure, values)] = &side_by_side(&a, &b)[..] else { panic!() };
        assert_eq!((figure.name.as_str(), change(*values)), ("bulk records_per_sec", Some(-0.75)));
        assert_eq!(workload_differences(&a, &b)[0].0, "bulk batch");
    }

    #[test]
    fn a_file_is_read_as_a_shell_saved_it_or_refused_by_cause() {
        let (file, text) = (tempfile::NamedTempFile::new().unwrap(), format!("\u{feff}{}\r\n", run()));
        let saved = |bytes: &[u8]| std::fs::write(&file, bytes).map(|()| read(file.path())).unwrap();
        assert!(saved(text.as_bytes()).is_ok());
        assert!(saved(&text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()).is_ok());
        assert!(saved(b"throughput 5 records/s").unwrap_err().contains("--json"));
        assert!(saved(b"[1]").unwrap_err().contains("no benchmark results"));
    }
}
