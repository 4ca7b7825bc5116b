//! What a first import into a stream needs, as whole commands: the flags that keep its events whole, and the settings for their times.

use std::{
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
};

use hashbrown::HashSet;
use proof::{stream_name::StreamName, terminal::shell_word};
use search::query::{LINE, NeededSettings, TimeHint};

use super::{
    commands::{given_options, log_name, quoted, try_advice},
    known::Known,
    ledger::Ledger,
    plan::Step,
    scan::{Input, interrupted},
    warnings::Warnings,
};
use crate::{Failure, import::ImportArgs};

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

/// Refuses inputs that are in doubt. A job that has been running may rely on them, so it gets a warning.
///
/// Returns the advice on the times of a new stream, for after the import.
pub(super) async fn check(
    args: &ImportArgs,
    (inputs, steps, sample): (&mut [Input], &[Step], &Sample),
    (ledger, known): (&Ledger, &Known),
    stop: &AtomicBool,
    warnings: &mut Warnings,
) -> Result<Option<[String; 2]>, Failure> {
    let is_sent = |at: usize| matches!(steps[at], Step::Send { .. });
    for (_, input) in inputs.iter_mut().enumerate().filter(|(at, _)| !is_sent(*at)) {
        input.findings.doubt = None;
    }
    let has_doubts = inputs.iter().any(|input| input.findings.doubt.is_some());
    // JSON with a complete time can be searched as it is, and the search names its field.
    let hint = TimeHint::of_sample(&sample.events)
        .filter(|hint| hint.field == LINE || hint.needs != NeededSettings::default());
    let is_new = (has_doubts || hint.is_some()) && ledger.is_stream_new().await?;
    let hint = match hint {
        Some(hint) if is_new && !has_time_field(ledger).await => Some(hint),
        _ => None,
    };
    let commands = has_doubts.then(|| try_advice(args, inputs, is_sent, stop)).flatten();
    if stop.load(Ordering::Relaxed) {
        return Err(interrupted());
    }
    let doubts = inputs.iter().filter_map(|input| Some((input, input.findings.doubt.as_ref()?)));
    let Some((input, doubt)) = doubts.clone().min_by_key(|(_, doubt)| !doubt.flags.is_empty()) else {
        return Ok(hint.map(|hint| times_advice(&hint, &ledger.stream)));
    };
    if !is_new && has_run_before(args, inputs, steps, known) {
        for (input, doubt) in doubts {
            let advice = doubt.advice();
            warnings.add(
                &input.name(),
                &format!("{advice}. This run stores the input as it is, so another form later needs --again"),
            );
        }
        return Ok(None);
    }
    let (what, mut lines) =
        (format!("{}: {}. Nothing was written", input.name(), doubt.advice()), Vec::new());
    if let Some(commands) = commands {
        lines.push("To keep the events whole and apart, run:".to_owned());
        lines.extend(commands.iter().map(|command| format!("  {command}")));
    }
    // The sample of a batch is not that of its events.
    let hint = hint.filter(|_| input.findings.multiline_flags.is_some());
    lines.extend(hint.iter().flat_map(|hint| times_advice(hint, &ledger.stream)));
    Err(if lines.is_empty() { Failure::Usage(what) } else { Failure::Advised(what, lines) })
}

/// Whether one of these files was imported before, or another file of its log or of a named folder. Ids need no state file.
fn has_run_before(args: &ImportArgs, inputs: &[Input], steps: &[Step], known: &Known) -> bool {
    let is_begun = |(input, step): (&Input, &Step)| {
        input.source.all.events > 0 && matches!(step, Step::Known | Step::Send { file: Some(_), .. })
    };
    let logs: HashSet<_> = inputs.iter().map(|input| log_name(&input.source.path)).collect();
    let named = Vec::from_iter(args.file.iter().flat_map(std::path::absolute));
    let is_related = |path: &str| {
        logs.contains(&log_name(path)) || named.iter().any(|named| Path::new(path).starts_with(named))
    };
    !args.id_field.is_empty()
        || inputs.iter().zip(steps).any(is_begun)
        || known.ends.values().flatten().any(|end| is_related(&end.source.path))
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
        quoted(&given_options(|option| option.is_global_set() && option.get_id() != "format"))
    );
    [format!("To search by the events' own times{caveats}, run:"), command]
}
