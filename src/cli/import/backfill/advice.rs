//! What a first import into a stream needs, as whole commands: the flags that keep its events whole, and the settings for their times.

use std::collections::BTreeMap;

use clap::{Arg, CommandFactory};
use input::files::Pattern;
use proof::{stream_name::StreamName, terminal::shell_word};
use search::query::{LINE, NeededSettings, TimeHint};

use super::{ledger::Ledger, plan::Step, scan::Input, warnings::Warnings};
use crate::cli::{Cli, Failure, import::ImportArgs};

const SAMPLE_EVENTS_MAX: usize = 512;
const EVENT_BYTES_MAX: usize = 32 << 10;

/// Events from all parts of the input, since a date that shows the order of day and month may come late.
#[derive(Debug, Default)]
pub(super) struct Sample {
    events: Vec<Vec<u8>>,
    seen: u64,
    /// How often every other event was dropped.
    halvings: u32,
}

impl Sample {
    pub(super) fn add(&mut self, event: &[u8]) {
        // An indented line belongs to an earlier one.
        if event.len() > EVENT_BYTES_MAX || event.first().is_none_or(u8::is_ascii_whitespace) {
            return;
        }
        if self.seen.trailing_zeros() >= self.halvings {
            self.events.push(event.to_vec());
        }
        self.seen += 1;
        if self.events.len() == SAMPLE_EVENTS_MAX {
            self.events = std::mem::take(&mut self.events).into_iter().step_by(2).collect();
            self.halvings += 1;
        }
    }
}

/// Refuses inputs that are in doubt. A job that has been running may rely on them, so a stream with events gets a warning.
///
/// Returns the advice on the times of a new stream, for after the import.
pub(super) async fn check(
    args: &ImportArgs,
    (inputs, steps, sample): (&[Input], &[Step], &Sample),
    ledger: &Ledger,
    warnings: &mut Warnings,
) -> Result<Option<[String; 2]>, Failure> {
    let sent = inputs.iter().zip(steps).filter(|(_, step)| matches!(step, Step::Send { .. }));
    let doubts = Vec::from_iter(sent.filter_map(|(input, _)| Some((input, input.findings.doubt.as_ref()?))));
    // JSON with a complete time can be searched as it is, and the search names its field.
    let hint = TimeHint::of_sample(&sample.events)
        .filter(|hint| hint.field == LINE || hint.needs != NeededSettings::default());
    if doubts.is_empty() && hint.is_none() || !ledger.is_stream_new().await? {
        for (input, doubt) in doubts {
            let advice = doubt.advice();
            warnings.add(
                &input.name(),
                &format!("{advice}. This run stores the input as it is, so another form later needs --again"),
            );
        }
        return Ok(None);
    }
    let hint = match hint {
        Some(hint) if !has_time_field(ledger).await => Some(hint),
        _ => None,
    };
    let Some((input, doubt)) = doubts.first() else {
        return Ok(hint.map(|hint| times_advice(&hint, &ledger.stream)));
    };
    let (what, mut lines) =
        (format!("{}: {}. Nothing was written", input.name(), doubt.advice()), Vec::new());
    if doubts.iter().all(|(_, doubt)| !doubt.flags.is_empty()) {
        lines.push("To keep the events whole and apart, run:".to_owned());
        lines.extend(import_commands(args, inputs).iter().map(|command| format!("  {command}")));
    }
    // The sample of a batch is not that of its events.
    let hint = hint.filter(|_| input.findings.multiline_flags.is_some());
    lines.extend(hint.iter().flat_map(|hint| times_advice(hint, &ledger.stream)));
    Err(if lines.is_empty() { Failure::Usage(what) } else { Failure::Advised(what, lines) })
}

async fn has_time_field(ledger: &Ledger) -> bool {
    let settings = search::query::SettingsTable(ledger.client.stream_settings().await.unwrap_or_default());
    settings.of(ledger.stream.as_str()).is_some_and(|(_, own)| own.time_field.is_some())
}

fn times_advice(TimeHint { field, needs, .. }: &TimeHint, stream: &StreamName) -> [String; 2] {
    let caveats =
        needs.caveats().strip_prefix("; ").map(|caveats| format!(" ({caveats})")).unwrap_or_default();
    let command = format!(
        "  scribe streams set {stream} --time-field {}{}{}",
        shell_word(field),
        needs.options(),
        given_options(|option| option.is_global_set() && option.get_id() != "format")
    );
    [format!("To search by the events' own times{caveats}, run:"), command]
}

/// One command for all inputs that need the same flags.
fn import_commands(args: &ImportArgs, inputs: &[Input]) -> Vec<String> {
    // The first input in doubt, for each form and each pattern of first lines.
    let mut needed = BTreeMap::new();
    let kind = |input: &Input| (input.findings.form.clone(), input.findings.multiline_flags.clone());
    for input in inputs {
        input.findings.doubt.iter().for_each(|doubt| _ = needed.entry(kind(input)).or_insert(&doubt.flags));
    }
    // Yesterday's file of the same log needs the same flags, even if it has no long event.
    let flags_of = |input: &Input| match &input.findings.doubt {
        Some(doubt) => doubt.flags.clone(),
        None => needed.get(&kind(input)).map_or_else(String::new, |flags| (*flags).clone()),
    };
    let inputs = Vec::from_iter(inputs.iter().filter(|input| input.source.all.events > 0));
    let mut groups = BTreeMap::<String, Vec<&Input>>::new();
    inputs.iter().for_each(|input| groups.entry(flags_of(input)).or_default().push(input));
    let options = given_options(|_| true);
    let command = |(flags, group): (&String, &Vec<&Input>)| {
        let mut paths = Vec::from_iter(group.iter().map(|input| &input.path));
        paths.dedup();
        let others = inputs.iter().filter(|input| input.source.member.is_some() && flags_of(input) != *flags);
        let excluded =
            others.filter(|input| paths.contains(&&input.path)).flat_map(|input| &input.source.member);
        let excluded: String =
            excluded.map(|member| format!(" --exclude {}", shell_word(&Pattern::escape(member)))).collect();
        let paths = if groups.len() == 1 { Vec::from_iter(&args.file) } else { paths };
        let paths = Vec::from_iter(paths.iter().map(|path| shell_word(&path.to_string_lossy()))).join(" ");
        format!("scribe import {paths}{options}{excluded} {flags}").trim_end().to_owned()
    };
    groups.iter().map(command).collect()
}

/// The wanted options of this process's command line, each behind a space.
fn given_options(is_wanted: impl Fn(&Arg) -> bool) -> String {
    let command = Cli::command();
    let of_import = command.find_subcommand("import").into_iter().flat_map(clap::Command::get_arguments);
    let known = Vec::from_iter(command.get_arguments().chain(of_import));
    let words = std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned());
    let (mut words, mut text) = (words.take_while(|word| word != "--"), String::new());
    while let Some(word) = words.next() {
        let name = word.strip_prefix("--").and_then(|rest| rest.split('=').next());
        let Some(option) = known.iter().find(|option| name.is_some() && option.get_long() == name) else {
            continue;
        };
        let value =
            (option.get_action().takes_values() && !word.contains('=')).then(|| words.next()).flatten();
        if is_wanted(option) {
            text.extend([word].into_iter().chain(value).map(|word| format!(" {}", shell_word(&word))));
        }
    }
    text
}
