//! `scribe-loadgen check`: is the ledger as fast as it has to be?
//!
//! Takes a file of targets, starts real nodes, runs each workload, and says which targets are reached.
//! Workloads are run by the same engine as from the command line (`engine`), some of them `beside` a load, and some
//! watched for what their `growth` costs; `age` and `search` have workloads of their own. This
//! owns their order, the nodes (`nodes`) and the verdicts (`judge`). Between the targets it measures the machine's `bare`
//! work, by which `reference` scales the bounds on speed.

mod age;
mod bare;
mod beside;
mod bounds;
mod engine;
mod growth;
mod judge;
mod promises;
mod reference;
mod repeats;
mod search;
mod show;
mod targets;
mod tenths;

use std::{path::PathBuf, process::ExitCode};

use self::{
    age::Aged,
    bare::Bare,
    beside::Beside,
    bounds::What,
    growth::Growth,
    judge::Outcome,
    promises::Promise,
    reference::{Calibration, Reference},
    show::Summary,
    targets::{Kind, Target},
};
use crate::{
    Failure, Machine,
    commands::need::{self, NeedArgs},
    measure::measured::Measured,
    nodes::{self, Node, Nodes},
    note, print,
    report::{self, Page},
};
use clap::Args;

const TARGETS: &str = "configs/targets.toml";

/// Readings of the bare work before the first target.
const FIRST_READINGS: usize = 5;

#[derive(Debug, Args)]
pub struct CheckArgs {
    /// File of performance targets [default: configs/targets.toml, searched upwards from the working directory and from
    /// this program; otherwise the built-in targets].
    #[arg(long, value_name = "FILE")]
    targets: Option<PathBuf>,
    /// Maximum number of nodes to start; targets that need more are skipped.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=3))]
    spawn: u16,
    /// Tuning profile for the nodes: a built-in one, or a TOML file of your own [default: balanced].
    #[arg(long, value_name = "NAME|FILE", value_parser = crate::args::text::profile)]
    profile: Option<String>,
    /// Run each workload with only a few records, and check correctness but not speed.
    #[arg(long)]
    quick: bool,
    /// Check only these targets. Long-running targets are skipped unless listed here.
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    only: Vec<String>,
    /// Override the number of records for targets that have a `count`.
    #[arg(long, value_name = "RECORDS", conflicts_with = "quick", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Path to scribe-node [default: next to this program].
    #[arg(long, value_name = "PATH")]
    node_binary: Option<PathBuf>,
    /// Print one line of JSON.
    #[arg(long)]
    json: bool,
    /// Write an HTML report of all verdicts and runs to this file.
    #[arg(long, value_name = "FILE.html")]
    report: Option<PathBuf>,
    #[command(flatten)]
    need: NeedArgs,
}

/// A target and what became of it.
struct Checked {
    target: Target,
    outcome: Outcome,
    measured: Option<Measured>,
    beside: Option<Beside>,
    aged: Option<Aged>,
    /// The bare work before and after.
    around: Option<[Bare; 2]>,
    attempts: usize,
}

impl Checked {
    const fn new(target: Target, outcome: Outcome) -> Self {
        Self { target, outcome, measured: None, beside: None, aged: None, around: None, attempts: 1 }
    }
}

/// Checks every target of the file.
///
/// # Errors
/// When the check cannot begin; what happens to a target is its verdict.
pub fn check(args: &CheckArgs) -> Result<ExitCode, Failure> {
    if args.need.is_asked_for() {
        return need::check(&args.need, args.json, args.report.as_deref());
    }
    let path = args.targets.clone().or_else(targets_of_the_project);
    let file = path.map_or_else(targets::built_in, |path| targets::read(&path)).map_err(Failure::Usage)?;
    let (mut targets, reference) = (chosen(file.target, &args.only)?, file.reference.filter(|_| !args.quick));
    if let Some(why) = nothing_to_judge(&targets, args) {
        return Err(Failure::Usage(why));
    }
    if let Some(count) = args.count {
        let runs = targets.iter_mut().filter(|target| missing(target, args).is_none());
        count_to(runs, count).map_err(Failure::Usage)?;
    }
    // A mistake in the last target is found before the first one has run.
    for target in targets.iter().filter(|target| missing(target, args).is_none()) {
        target
            .all_arguments("http://127.0.0.1:1", args.quick)
            .iter()
            .try_for_each(|arguments| crate::understood(arguments).map(drop))
            .map_err(|error| Failure::Usage(format!("target {:?}: {error}", target.name)))?;
    }
    let (nodes, _stop_all) = nodes::supervised(args.node_binary.as_deref(), args.profile.as_deref())?;

    let calibrate = |reference| {
        let readings = (0..FIRST_READINGS).map(|_| Bare::measure()).collect::<Result<_, _>>()?;
        Ok(Calibration { reference, readings })
    };
    let calibration = reference.clone().map(calibrate).transpose().map_err(Failure::Failed)?;
    let mut checks = Checks { args, nodes, ledger: Vec::new(), calibration };
    let mut all: Vec<Checked> = Vec::new();
    // The promised figures come first, so the other lines wait for them.
    let has_promises = !args.quick && targets.iter().any(|target| target.promises().next().is_some());
    let mut waiting = String::new();
    let mut report_lines = |lines: String| -> Result<(), Failure> {
        if has_promises {
            waiting.extend([lines.trim_end(), "\n"]);
        } else if !args.json {
            print(&lines)?;
        }
        Ok(())
    };
    report_lines(show::heading(checks.calibration.as_ref()))?;
    let mut targets = targets.into_iter();
    while let Some(target) = targets.next() {
        let next = targets.clone().find(|target| missing(target, args).is_none());
        if has_promises && !args.json && missing(&target, args).is_none() {
            note(&format!("measuring {}: {}", target.name, target.what));
        }
        let checked = checks.judge(target, next.is_some_and(|next| !next.fresh)).map_err(Failure::Failed)?;
        report_lines(show::lines(&checked))?;
        all.push(checked);
    }
    if has_promises && !args.json {
        print(&(promises::text(&promises::of(&all, args.quick)) + &waiting))?;
    }
    finish(args, &all, reference.as_ref())
}

fn finish(args: &CheckArgs, all: &[Checked], reference: Option<&Reference>) -> Result<ExitCode, Failure> {
    let machine = Machine::this();
    let summary = Summary::of(all);
    let promises = promises::of(all, args.quick);
    let in_short = promises::summary(&promises) + &summary.text(args.quick);
    if args.json {
        let mut document = show::json(all, &machine, reference);
        document["promises"] = promises.iter().map(Promise::json).collect();
        print(&document.to_string())?;
    } else {
        print(&format!("\n{in_short}"))?;
    }
    if let Some(path) = &args.report {
        let page = Page {
            summary: promises.iter().map(|promise| (promise.answer(), promise.sentence())).collect(),
            is_missed: !summary.holds() || promises.iter().any(|promise| promise.is_kept() == Some(false)),
            verdicts: all.iter().flat_map(show::verdicts).collect(),
            compared: all.iter().flat_map(show::compared).collect(),
            runs: all.iter().flat_map(show::runs).collect(),
            ..Page::empty(format!("Targets: {in_short}"), &machine)
        };
        report::write_page(path, &page.html()).map_err(Failure::Failed)?;
    }
    Ok(if summary.holds() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// One target after the other, and the nodes that the last one has left.
struct Checks<'a> {
    args: &'a CheckArgs,
    nodes: Nodes,
    ledger: Vec<Node>,
    calibration: Option<Calibration>,
}

impl Checks<'_> {
    /// Runs a target between two readings of the bare work, and again until `repeats` has enough.
    fn judge(&mut self, target: Target, keep_node: bool) -> Result<Checked, String> {
        if let Some(why) = missing(&target, self.args) {
            return Ok(Checked::new(target, Outcome::Skipped(why)));
        }
        let mut runs = Vec::new();
        loop {
            let Some(calibration) = self.calibration.clone() else { return Ok(self.run(target, keep_node)) };
            let mut checked =
                self.run(target.slowed(calibration.slowdown_and_spread(target.uses()).0), keep_node);
            let after = Bare::measure()?;
            self.calibration.iter_mut().for_each(|calibration| calibration.readings.push(after));
            (checked.around, checked.attempts) = (Some([calibration.latest(), after]), runs.len() + 1);
            let Outcome::Judged(findings) = &mut checked.outcome else { return Ok(checked) };
            findings.iter_mut().for_each(|finding| calibration.apply(&target, &after, finding));
            runs.push(checked);
            let all = Vec::from_iter(runs.iter().map(|run| run.outcome.findings()));
            if target.long || repeats::is_settled(&all) {
                let medians = repeats::median_runs(&all);
                let outcome = Outcome::Judged(
                    medians.iter().enumerate().map(|(bound, run)| all[*run][bound].clone()).collect(),
                );
                return Ok(Checked {
                    outcome,
                    attempts: runs.len(),
                    ..runs.swap_remove(medians.first().copied().unwrap_or(0))
                });
            }
            if let [first] = all[..] {
                note(&format!(
                    "{}: {}; measuring it again for a median",
                    target.name,
                    show::why_again(first)
                ));
            }
        }
    }

    /// Runs a target. How its node ends is a part of its verdict, unless the node is kept for the next one.
    fn run(&mut self, target: Target, keep_node: bool) -> Checked {
        if target.kind == Kind::Age {
            let (outcome, aged) = match self.age(&target) {
                Ok(aged) if self.args.quick => (Outcome::Right, Some(aged)),
                Ok(aged) => (judge::age(&target, &aged), Some(aged)),
                Err(why) => (Outcome::Broken(why), None),
            };
            return Checked { aged, ..Checked::new(target, outcome) };
        }
        if target.kind == Kind::Search {
            let outcome = match self.search(&target) {
                Ok(_) if self.args.quick => Outcome::Right,
                Ok(values) => judge::search(&target, &values),
                Err(why) => Outcome::Broken(why),
            };
            return Checked::new(target, outcome);
        }
        let (mut outcome, measured, beside) = match self.measure(&target) {
            Ok((measured, beside)) => {
                let judge = if self.args.quick { judge::correctness } else { judge::speed };
                (judge(&target, &measured, beside.as_ref()), Some(measured), beside)
            }
            Err(why) => (Outcome::Broken(why), None, None),
        };
        // Whatever is wrong with a node, the next target gets another one.
        if !keep_node || matches!(outcome, Outcome::Broken(_)) {
            let stops = self.ledger.drain(..).map(|node| self.nodes.stop(&node));
            let ended = stops.fold(Ok(()), Result::and);
            outcome = match (outcome, ended) {
                (outcome, Ok(())) => outcome,
                (Outcome::Broken(why), Err(ended)) => Outcome::Broken(format!("{why}; {ended}")),
                (_, Err(ended)) => Outcome::Broken(ended),
            };
        }
        Checked { measured, beside, ..Checked::new(target, outcome) }
    }

    /// Ages a node of its own, which has settings that no other target should inherit.
    fn age(&self, target: &Target) -> Result<Aged, String> {
        let mut node = self.nodes.start(Some(age::CONFIG))?;
        let aged = Aged::run(&self.nodes, &mut node, target.count.unwrap_or_default(), self.args.quick);
        self.stop_after(aged, &node)
    }

    fn search(&self, target: &Target) -> Result<Vec<(What, f64)>, String> {
        let group = self.nodes.start_group(target.nodes)?;
        let urls: Vec<&str> = group.iter().map(|node| node.url.as_str()).collect();
        let mut values = search::run(&urls, target.count.unwrap_or_default(), self.args.quick);
        for node in &group {
            values = self.stop_after(values, node);
        }
        values
    }

    fn stop_after<T>(&self, result: Result<T, String>, node: &Node) -> Result<T, String> {
        match (result, self.nodes.stop(node)) {
            (Err(why), Err(ended)) => Err(format!("{why}; {ended}")),
            (result, ended) => ended.and(result),
        }
    }

    fn measure(&mut self, target: &Target) -> Result<(Measured, Option<Beside>), String> {
        let quick = self.args.quick;
        let mut about = vec![("target", target.name.clone())];
        let (mut measured, mut beside) = if target.kind == Kind::Embedded {
            (engine::run(&target.arguments("", quick))?, None)
        } else {
            if self.ledger.is_empty() {
                self.ledger = self.nodes.start_group(target.nodes)?;
            }
            let commands = self.ledger.iter().map(|node| node.command.join(" ")).collect::<Vec<_>>();
            about.push(("node", commands.join("; ")));
            let urls = self.ledger.iter().map(|node| node.url.as_str()).collect::<Vec<_>>().join(",");
            let growth = target.grows().and(self.ledger.first()).map(Growth::watch).transpose()?;
            let mut measured = engine::run(&target.arguments(&urls, quick))?;
            if let Some(growth) = growth {
                measured.growth = growth.finish(&measured)?;
            }
            let load = target.beside.as_deref();
            (measured, load.map(|load| Beside::run(target, load, &urls, quick)).transpose()?)
        };
        for run in std::iter::once(&mut measured).chain(beside.iter_mut().flat_map(Beside::runs_mut)) {
            run.plan.extend(about.iter().map(|(name, text)| ((*name).to_owned(), text.as_str().into())));
        }
        Ok((measured, beside))
    }
}

/// Why this is not run.
fn missing(target: &Target, args: &CheckArgs) -> Option<String> {
    match &target.needs {
        Some(needs) => Some(format!("needs {needs}")),
        None if target.nodes > args.spawn => Some(format!("needs --spawn {}", target.nodes)),
        None if target.long && !args.quick && args.only.is_empty() => {
            Some(format!("slow; run with --only {}", target.name))
        }
        None => None,
    }
}

/// Gives another length to those targets that have one in records.
fn count_to<'a>(targets: impl Iterator<Item = &'a mut Target>, count: u64) -> Result<(), String> {
    let mut counts = targets.filter_map(|target| target.count.as_mut()).peekable();
    if counts.peek().is_none() {
        return Err(
            "--count: none of the targets that would run has a count; choose one with --only".to_owned()
        );
    }
    counts.for_each(|own| *own = count);
    Ok(())
}

/// Why none of these can be run, if none can: a check that judges nothing must not look like one that holds.
fn nothing_to_judge(targets: &[Target], args: &CheckArgs) -> Option<String> {
    let why = targets.iter().map(|target| Some(format!("{} {}", target.name, missing(target, args)?)));
    let why: Option<Vec<String>> = why.collect();
    Some(format!("no target can be checked: {}", why?.join(", ")))
}

/// The targets that `--only` names, each under the name that it was asked for by.
fn chosen(targets: Vec<Target>, only: &[String]) -> Result<Vec<Target>, Failure> {
    if only.is_empty() {
        return Ok(targets);
    }
    if let Some(unknown) =
        only.iter().find(|name| targets.iter().flat_map(Target::names).all(|own| own != *name))
    {
        let names: Vec<&str> = targets.iter().map(|target| target.name.as_str()).collect();
        return Err(Failure::Usage(format!(
            "--only {unknown}: no such target; there are {}",
            names.join(", ")
        )));
    }
    let mut asked_for = Vec::new();
    for target in &targets {
        asked_for.extend(target.names().filter(|name| only.contains(name)).map(|name| target.called(name)));
    }
    Ok(asked_for)
}

/// The project's own targets, wherever in it this runs.
fn targets_of_the_project() -> Option<PathBuf> {
    let places = [std::env::current_dir(), std::env::current_exe()];
    let mut above = places.iter().flatten().flat_map(|place| place.ancestors());
    above.find_map(|dir| Some(dir.join(TARGETS)).filter(|file| file.is_file()))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    fn target(name: &str, more: &str) -> Target {
        let text =
            format!("name = \"{name}\"\nwhat = \"x\"\nkind = \"put\"\nrecords_per_sec_min = 1\n{more}");
        toml::from_str(&text).unwrap()
    }

    #[test]
    fn only_what_was_chosen_is_checked() {
        let targets = || vec![target("a", ""), target("b", ""), target("c", "")];
        let Ok(some) = chosen(targets(), &["c".to_owned(), "a".to_owned()]) else { panic!() };
        let names: Vec<&str> = some.iter().map(|target| target.name.as_str()).collect();
        assert_eq!(names, ["a", "c"], "in the order of the file");
        assert_eq!(chosen(targets(), &[]).map_or(0, |all| all.len()), 3);
        let Err(Failure::Usage(why)) = chosen(targets(), &["d".to_owned()]) else { panic!() };
        assert!(why.contains("--only d") && why.contains("a, b, c"), "{why}");
    }

    #[test]
    fn an_alias_runs_only_when_it_is_named_and_keeps_its_name() {
        let names = |only: &[&str]| {
            let only: Vec<String> = only.iter().map(|name| (*name).to_owned()).collect();
            let Ok(some) = chosen(vec![target("a", "aliases = [\"old\"]")], &only) else { panic!() };
            some.into_iter().map(|target| target.name).collect::<Vec<_>>()
        };
        assert_eq!(names(&[]), ["a"]);
        assert_eq!(names(&["old"]), ["old"]);
        assert_eq!(names(&["old", "a"]), ["a", "old"]);
    }

    fn args(arguments: &str) -> CheckArgs {
        let arguments = ["scribe-loadgen", "check"].into_iter().chain(arguments.split_whitespace());
        match crate::Cli::try_parse_from(arguments).unwrap().command {
            crate::Command::Check(args) => args,
            _ => unreachable!("it was asked for"),
        }
    }

    #[test]
    fn what_cannot_be_run_says_what_it_needs() {
        let (one, three) = (args(""), args("--spawn 3"));
        assert_eq!(missing(&target("a", ""), &one), None);
        let later = target("a", "needs = \"cluster\"\nnodes = 3");
        assert_eq!(missing(&later, &three).as_deref(), Some("needs cluster"));
        assert_eq!(missing(&target("a", "nodes = 3"), &one).as_deref(), Some("needs --spawn 3"));
        let all = [target("a", "nodes = 3"), target("b", "needs = \"embedded\"")];
        let why = nothing_to_judge(&all, &one).unwrap();
        assert_eq!(why, "no target can be checked: a needs --spawn 3, b needs embedded");
        assert_eq!(nothing_to_judge(&all, &three), None);
    }

    #[test]
    fn what_takes_long_is_run_when_it_is_asked_for() {
        let long = target("a", "long = true\ncount = 7");
        assert_eq!(missing(&long, &args("")).as_deref(), Some("slow; run with --only a"));
        assert_eq!(missing(&long, &args("--only a")), None);
        assert_eq!(missing(&long, &args("--quick")), None);
        let mut targets = [long, target("b", "")];
        assert_eq!(count_to(targets.iter_mut(), 5), Ok(()));
        assert_eq!(targets.each_ref().map(|target| target.count), [Some(5), None]);
        assert!(count_to(targets[1..].iter_mut(), 5).unwrap_err().contains("--count"));
    }
}
