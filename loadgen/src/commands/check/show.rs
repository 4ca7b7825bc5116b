//! What a check has found: a line for each bound on a terminal, one document for scripts, a table on a page.

use std::fmt::Write;

use serde_json::{Map, Value as Json, json};
use types::plural::counted;

use super::{
    Checked,
    age::Aged,
    beside::BEFORE,
    bounds::BoundKind,
    judge::{Finding, Outcome},
    reference::{AS_FAST, Calibration, Reference},
    repeats::is_in_doubt,
    targets::Kind,
};
use crate::{
    measure::{machine::Machine, measured::Measured},
    report::{self, Compared, Verdict},
};

/// Before the lines of tables, which stand under a target's own.
const INDENT: &str = "            ";

/// Over the lines of [`lines`]: the reference machine and this one's bare work, if bounds are scaled, and the columns.
pub fn heading(calibration: Option<&Calibration>) -> String {
    let columns = format!(
        "{:<12}{:<20}{:<24}{:<16}{:>8}   {:<29}{}",
        "verdict", "target", "measured", "bound", "margin", "kind", "goal"
    );
    let Some(calibration) = calibration else { return columns };
    let (reference, bare) = (&calibration.reference, calibration.latest());
    format!(
        "this machine:      {}\nreference machine: {} ({})\n\nCount targets apply on every machine. Speed targets are \
         scaled to this machine: at \"×2.00 by syncs\", half the reference\nmachine's rate passes, because syncs are slower \
         here. A scaled target tells a slow build from a slow machine, and no more.\n\n{columns}",
        bare.text(),
        reference.bare.text(),
        reference.machine
    )
}

/// Why a run does not settle its target.
pub fn why_again(findings: &[Finding]) -> String {
    let each = findings.iter().filter(|finding| is_in_doubt(finding));
    let each = each.map(|Finding { what, measured, bound, .. }| {
        format!("{} is not {}", what.shown(*measured), what.bound(*bound))
    });
    Vec::from_iter(each).join(", ")
}

/// A bound's kind, with what it was scaled by.
fn kind(finding: &Finding) -> String {
    let name = finding.kind.name();
    finding
        .slowdown
        .map_or_else(|| name.to_owned(), |slowdown| format!("{name} ×{slowdown:.2} by {}", finding.scaled_by))
}

/// The findings but for the promises, which have a table of their own.
fn bounds(findings: &[Finding]) -> impl Iterator<Item = &Finding> {
    findings.iter().filter(|finding| finding.kind != BoundKind::Promise)
}

/// A target's lines: one for each bound, or one that says why there is none. Under them is what a load did to the node,
/// or to those beside it.
pub fn lines(checked: &Checked) -> String {
    let name = &checked.target.name;
    let mut out = String::new();
    let mut plain = |verdict: &str, text: &str| {
        let _ = writeln!(out, "{verdict:<12}{name:<20}{text}");
    };
    match &checked.outcome {
        Outcome::Skipped(why) => plain("skipped", why),
        Outcome::Broken(why) => plain("BROKEN", why),
        Outcome::Right if checked.target.kind == Kind::Search => {
            plain("right", "every search result matches a plain scan")
        }
        Outcome::Right => {
            let records = checked.measured.as_ref().map_or(0, |measured| measured.records());
            let (records, kept) = match &checked.aged {
                Some(aged) => (aged.records(), ", read in every way"),
                None => (records, if checked.target.writes() { ", all read back" } else { "" }),
            };
            plain("right", &format!("{}{kept}", counted(report::units::count(records), "record")));
        }
        Outcome::Judged(findings) => {
            for (n, finding) in bounds(findings).enumerate() {
                let name = if n == 0 { name } else { "" };
                let then = finding.then.map_or_else(String::new, |then| {
                    let value = finding.what.bound(then);
                    if finding.reaches(then) {
                        format!("{value} reached")
                    } else {
                        format!("{value} {}", percent(finding.margin(then)))
                    }
                });
                let line = format!(
                    "{:<12}{name:<20}{:<24}{:<16}{:>8}   {:<29}{then}",
                    if finding.fails() { "MISSED" } else { finding.verdict() },
                    finding.what.shown(finding.measured),
                    finding.what.bound(finding.bound),
                    percent(finding.margin(finding.bound)),
                    kind(finding),
                );
                let _ = writeln!(out, "{}", line.trim_end());
            }
            if let Some(finding) = bounds(findings).find(|finding| !finding.is_judged) {
                let _ = writeln!(out, "{INDENT}{}", finding.why_not_judged());
            }
            let storage = checked.measured.as_ref().and_then(|measured| measured.servers.first()?.storage);
            if let Some(conversion) = storage.and_then(|storage| storage.conversion()) {
                let _ = writeln!(out, "{INDENT}conversion to tables: {conversion}");
            }
            let growth = checked.measured.iter().flat_map(|measured| report::growth_tables(&measured.growth));
            let compared =
                compared(checked).map(|compared| Compared { title: String::new(), ..compared }.table());
            let aged = checked.aged.iter().map(Aged::table);
            out.extend(growth.chain(compared).chain(aged).map(|table| table.text(INDENT)));
        }
    }
    out
}

/// What a target's workload was like before, beside and after a load.
pub fn compared(checked: &Checked) -> Option<Compared<'_>> {
    let mut runs = vec![(BEFORE, checked.measured.as_ref()?)];
    let mut load = Vec::new();
    for run in checked.beside.as_ref()?.runs() {
        (if run.is_load { &mut load } else { &mut runs }).push((run.title, run.measured));
    }
    Some(Compared { title: title(checked), runs, load })
}

fn title(checked: &Checked) -> String {
    format!("{}: {}", checked.target.name, checked.target.what)
}

/// Everything that was run for a target, under its title.
pub fn runs(checked: &Checked) -> Vec<(String, &Measured)> {
    let first = checked.measured.iter().map(|measured| (title(checked), measured));
    let others = checked.beside.iter().flat_map(|beside| beside.runs());
    first.chain(others.map(|run| (format!("{}, {}", title(checked), run.title), run.measured))).collect()
}

fn percent(share: f64) -> String {
    format!("{:+.0}%", (share * 100.0).clamp(-999_999.0, 999_999.0))
}

/// How many of each kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    pub good: usize,
    pub missed: usize,
    pub broken: usize,
    pub not_yet: usize,
    pub not_judged: usize,
    /// Goals that were measured, and how many of them are reached.
    pub goals: usize,
    pub goals_reached: usize,
}

impl Summary {
    pub fn of(all: &[Checked]) -> Self {
        let mut summary = Self::default();
        for checked in all {
            *match &checked.outcome {
                Outcome::Right => &mut summary.good,
                Outcome::Judged(_) if checked.outcome.is_missed() => &mut summary.missed,
                Outcome::Judged(findings) if findings.iter().all(|finding| finding.is_judged) => {
                    &mut summary.good
                }
                Outcome::Judged(_) => &mut summary.not_judged,
                Outcome::Broken(_) => &mut summary.broken,
                Outcome::Skipped(_) => &mut summary.not_yet,
            } += 1;
            let Outcome::Judged(findings) = &checked.outcome else { continue };
            for reached in findings.iter().filter_map(Finding::reaches_goal) {
                summary.goals += 1;
                summary.goals_reached += usize::from(reached);
            }
        }
        summary
    }

    /// Whether nothing that was run is missed or broken.
    pub const fn holds(self) -> bool {
        self.missed == 0 && self.broken == 0
    }

    pub fn text(self, quick: bool) -> String {
        let Self { good, missed, broken, not_yet, not_judged, goals, goals_reached } = self;
        let mut parts = vec![format!("{good} {}", if quick { "right" } else { "reached" })];
        for (count, name) in
            [(missed, "missed"), (broken, "broken"), (not_judged, "not judged"), (not_yet, "skipped")]
        {
            if count > 0 {
                parts.push(format!("{count} {name}"));
            }
        }
        let goals = if goals > 0 {
            format!("; {goals_reached} of {}", counted(goals, "goal"))
        } else {
            String::new()
        };
        parts.join(", ") + &goals
    }
}

/// Everything for scripts; a target that was run has its whole report under `run`, and what was run after that under
/// `more_runs`.
pub fn json(all: &[Checked], machine: &Machine, reference: Option<&Reference>) -> Json {
    let Summary { good, missed, broken, not_yet, not_judged, goals, goals_reached } = Summary::of(all);
    let targets: Vec<Json> = all.iter().map(|checked| target(checked, machine)).collect();
    json!({
        "command": "check", "reached": good, "missed": missed, "broken": broken, "not_yet": not_yet,
        "not_judged": not_judged, "machine": {"cpu": machine.cpu, "cores": machine.cores},
        "reference": reference.map(|reference| json!({"machine": reference.machine, "bare": reference.bare})),
        "goals": goals, "goals_reached": goals_reached, "targets": targets,
    })
}

fn target(checked: &Checked, machine: &Machine) -> Json {
    let mut out = Map::new();
    let mut put = |name: &str, value: Json| _ = out.insert(name.to_owned(), value);
    put("name", checked.target.name.clone().into());
    put("what", checked.target.what.clone().into());
    let why = match &checked.outcome {
        Outcome::Skipped(why) | Outcome::Broken(why) => Some(why.clone()),
        outcome => outcome.findings().iter().find(|finding| !finding.is_judged).map(Finding::why_not_judged),
    };
    put("verdict", checked.outcome.verdict().into());
    put("why", why.into());
    for finding in checked.outcome.findings() {
        let (name, bound) = finding.what.name_and_side();
        let value = json!({
            "measured": finding.measured, bound: finding.bound, "reached": finding.reached(),
            "margin": finding.margin(finding.bound), "and_then": finding.then,
            "goal_reached": finding.reaches_goal(), "kind": finding.kind.name(), "judged": finding.is_judged,
            "scaled_by": finding.slowdown.map(|_| finding.scaled_by),
            "slowdown": finding.slowdown, "spread": finding.spread - 1.0, "within_spread": finding.is_within_spread(),
        });
        put(&format!("{}{name}", if finding.kind == BoundKind::Promise { "promised_" } else { "" }), value);
    }
    put("attempts", checked.attempts.into());
    put("bare", json!(checked.around.map(|[before, after]| json!({"before": before, "after": after}))));
    put("run", checked.measured.as_ref().map(|measured| report::json(measured, machine)).into());
    let more = checked.beside.iter().flat_map(|beside| beside.runs());
    let more = more.map(|run| (run.key.to_owned(), report::json(run.measured, machine)));
    put("more_runs", more.collect::<Map<_, _>>().into());
    if let Some(aged) = &checked.aged {
        put("aged", aged.json());
    }
    Json::Object(out)
}

/// The lines of the page's table.
pub fn verdicts(checked: &Checked) -> Vec<Verdict> {
    let target = &checked.target;
    let plain = |class, verdict: &str, measured: &str| Verdict {
        class,
        verdict: verdict.to_owned(),
        name: target.name.clone(),
        about: target.what.clone(),
        measured: measured.to_owned(),
        bound: String::new(),
        margin: String::new(),
    };
    match &checked.outcome {
        Outcome::Right => vec![plain("good", "right", "")],
        Outcome::Skipped(why) => vec![plain("idle", "skipped", why)],
        Outcome::Broken(why) => vec![plain("bad", "broken", why)],
        Outcome::Judged(findings) => bounds(findings)
            .map(|finding| Verdict {
                bound: finding.what.bound(finding.bound)
                    + &finding
                        .then
                        .map_or_else(String::new, |goal| format!(" (goal {})", finding.what.bound(goal))),
                margin: percent(finding.margin(finding.bound)),
                about: format!("{} ({})", target.what, kind(finding)),
                ..plain(
                    if finding.fails() {
                        "bad"
                    } else if finding.is_judged && finding.slowdown.is_none_or(|slowdown| slowdown <= AS_FAST)
                    {
                        "good"
                    } else {
                        "idle"
                    },
                    finding.verdict(),
                    &finding.what.shown(finding.measured),
                )
            })
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        commands::check::{beside::Beside, bounds::What},
        report::tests::measured,
    };

    fn checked(name: &str, outcome: Outcome) -> Checked {
        let text = format!("name = \"{name}\"\nwhat = \"x\"\nkind = \"put\"\nrecords_per_sec_min = 1");
        let measured = Measured { growth: Vec::new(), ..measured() };
        Checked { measured: Some(measured), ..Checked::new(toml::from_str(&text).unwrap(), outcome) }
    }

    fn all() -> Vec<Checked> {
        let rate = |measured, bound, then| Finding::new(What::RecordsPerSec, measured, bound, then);
        let p99 = |measured, bound| Finding::new(What::P99Ms, measured, bound, None);
        vec![
            checked("bulk", Outcome::Judged(vec![rate(812_345.0, 600_000.0, Some(1e6))])),
            checked(
                "put-64",
                Outcome::Judged(vec![rate(52_000.0, 50_000.0, Some(51_000.0)), p99(12.5, 10.0)]),
            ),
            checked("bulk-on-3", Outcome::Skipped("needs cluster".to_owned())),
            checked("put-1", Outcome::Broken("3 requests failed".to_owned())),
            checked("get-64", Outcome::Right),
        ]
    }

    #[test]
    fn every_target_has_its_lines() {
        let mut text = format!("{}\n", heading(None));
        text.extend(all().iter().map(lines));
        let expected = "\
verdict     target              measured                bound             margin   kind                         goal
reached     bulk                812,345 records/s       ≥ 600,000           +35%   speed                        ≥ 1,000,000 -19%
reached     put-64              52,000 records/s        ≥ 50,000             +4%   speed                        ≥ 51,000 reached
MISSED                          p99 12.5 ms             < 10.0 ms           -25%   speed
skipped     bulk-on-3           needs cluster
BROKEN      put-1               3 requests failed
right       get-64              6,000 records, all read back
";
        assert_eq!(text, expected);
    }

    #[test]
    fn what_is_not_yet_there_is_neither_reached_nor_missed() {
        let summary = Summary::of(&all());
        assert_eq!(
            summary,
            Summary { good: 2, missed: 1, broken: 1, not_yet: 1, not_judged: 0, goals: 2, goals_reached: 1 }
        );
        assert_eq!(summary.text(false), "2 reached, 1 missed, 1 broken, 1 skipped; 1 of 2 goals");
        assert!(!summary.holds());
        assert!(Summary { good: 1, not_yet: 7, ..Summary::default() }.holds());
        assert!(!Summary { broken: 1, ..Summary::default() }.holds());
    }

    #[test]
    fn scripts_and_pages_are_told_the_same() {
        let json = json(&all(), &Machine::default(), None);
        for (pointer, value) in [
            ("/reached", json!(2)),
            ("/not_yet", json!(1)),
            ("/targets/0/verdict", json!("reached")),
            ("/targets/0/records_per_sec/min", json!(600_000.0)),
            ("/targets/0/run/records", json!(6_000)),
            ("/targets/1/verdict", json!("missed")),
            ("/targets/1/p99_ms/reached", json!(false)),
            ("/targets/2/why", json!("needs cluster")),
            ("/targets/4/verdict", json!("right")),
        ] {
            assert_eq!(json.pointer(pointer), Some(&value), "{pointer}");
        }
        let classes: Vec<&str> = all().iter().flat_map(verdicts).map(|verdict| verdict.class).collect();
        assert_eq!(classes, ["good", "good", "bad", "idle", "bad", "good"]);
    }
    #[test]
    fn what_a_load_did_stands_under_the_bounds() {
        let finding = Finding::new(What::BesideRate, 0.25, 0.5, None);
        let mut checked = checked("put-64", Outcome::Judged(vec![finding]));
        checked.beside =
            Some(Beside { load_alone: measured(), load: measured(), beside: measured(), after: measured() });
        checked.measured = Some(measured());
        let text = lines(&checked);
        for line in [
            "MISSED      put-64              beside: rate 25%        ≥ 50%               -50%   count\n",
            "\n            The node at each tenth of the load\n",
            "\n              before the load: writes ",
            "\n              after the load: reads ",
            "\n              the load alone: writes ",
        ] {
            assert!(text.contains(line), "{line} in {text}");
        }
        assert_eq!(runs(&checked).len(), 5);
        let json = json(&[checked], &Machine::default(), None);
        for (pointer, value) in [
            ("/targets/0/beside_rate/min", json!(0.5)),
            ("/targets/0/run/growth/1/records", json!(2_000_000)),
            ("/targets/0/more_runs/after/records", json!(6_000)),
            ("/targets/0/more_runs/load_alone/records", json!(6_000)),
        ] {
            assert_eq!(json.pointer(pointer), Some(&value), "{pointer}");
        }
    }
}
