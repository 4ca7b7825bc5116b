//! `scribe erase --query`: searches, shows what matches, and asks to erase those positions.
//!
//! The query often is the secret. It goes only into the search, of which a node records no text; the requests have positions and the reason.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, IsTerminal, Write},
};

use client::Client;
use proof::{retention::POSITIONS_MAX, terminal};
use regex::Regex;
use search::query::{Needs, Query};
use serde_json::{Value as Json, json};
use types::{Record, plural::counted, time::Iso};

use super::{
    EraseArgs, PATH, describe,
    held::{self, Form},
};
use crate::{
    Failure, bar, empty, ledger_time,
    moment::warn_if_beyond_end,
    patience::{until_answered, within_rate_limit},
    print::{Format, Printer, printable, stream_of},
    retention,
    search::any_readable,
    selection::{Criteria, Question, Selection},
};

/// The first matches are samples, and then the first of each further stream.
const FIRST_SAMPLES: usize = 3;
const SAMPLES_MAX: usize = 8;
const SAMPLE_CHARS_MAX: usize = 300;

/// All that 1,000 open requests can name.
const MATCHES_MAX: usize = 1_000 * POSITIONS_MAX;

/// A shorter part of a query is in most sentences.
const SECRET_BYTES_MIN: usize = 3;

const NOTHING_FILED: &str = "no request was filed";

/// What a search has found.
#[derive(Default)]
struct Matches {
    seqs: Vec<u64>,
    streams: BTreeMap<String, u64>,
    samples: Vec<Record>,
    /// Why these may not be the events that were meant.
    warnings: Vec<String>,
}

pub(super) async fn run<W: Write>(
    client: &Client,
    printer: &mut Printer<W>,
    typed: &str,
    args: &EraseArgs,
) -> Result<(), Failure> {
    let (question, reason) = (args.criteria.question(typed)?, args.reason.as_deref().unwrap_or_default());
    if typed.trim().is_empty() {
        return Err(Failure::Usage("--query is empty, and would match every event".into()));
    }
    if matches!(question.query, Query::Metric(_)) {
        return Err(Failure::Usage(
            "--query needs plain text or a log query: a metric query returns no events".into(),
        ));
    }
    if reason.trim().is_empty() && !args.dry_run {
        return Err(Failure::Usage("give a --reason, or --dry-run".into()));
    }
    if quotes_query(reason, typed, &question) {
        let why = "--reason must not contain the query or its search text, because the reason is stored permanently: use a \
             ticket number instead";
        return Err(Failure::Usage(why.into()));
    }
    let form = match (question.text.is_some(), typed.trim_start().starts_with(['|', '!'])) {
        (true, _) => Form::Text,
        (false, true) => Form::Stages,
        (false, false) => Form::Selector,
    };
    let question = args.criteria.with_case(question)?;
    let client = &client.in_one_history(None);
    let found = find(client, &question, &args.criteria)
        .await
        .map_err(|failure| failure.and(NOTHING_FILED).or_start_over())?;
    let status = within_rate_limit(|| client.get_json(retention::PATH)).await?;
    if status["coverage"].is_null() {
        let why = "this server does not search JSON within a string, so it would miss matches: upgrade it";
        return Err(Failure::Usage(why.into()).and(NOTHING_FILED));
    }
    let seqs = not_yet_requested(client, &status, &found.seqs).await?;
    let mut report = found.document();
    report["already_requested"] = (found.seqs.len() - seqs.len()).into();
    if printer.format() == Format::Table {
        // With a closed pipe, the exit code would be 0.
        let shown =
            printer.text(&found.describe(found.seqs.len() - seqs.len())).and_then(|()| printer.flush());
        shown.map_err(|error| {
            Failure::Undecided(format!("writing the output failed: {error}; {NOTHING_FILED}"))
        })?;
    } else if !args.yes && !args.dry_run && io::stderr().is_terminal() {
        // Whoever confirms has to see what matches.
        write!(io::stderr(), "{}", found.describe(found.seqs.len() - seqs.len()))?;
    }
    let mut filed = Vec::new();
    let outcome = match found.check(&status, form) {
        Err(failure) => Err(failure.and(NOTHING_FILED)),
        Ok(()) if args.dry_run || seqs.is_empty() => {
            bar::say(NOTHING_FILED);
            Ok(())
        }
        Ok(()) => file(client, &seqs, (reason, args.yes), &mut filed).await,
    };
    let printed = match printer.format() {
        Format::Table => printer.text(&filed.iter().map(describe).collect::<String>()),
        Format::Json => {
            report["erasures"] = filed.into();
            printer.document(&report)
        }
    };
    outcome.and(printed.map_err(Failure::from))
}

/// Whether a reason has the query, or any text that it looks for, in any case. The names of streams are no secret.
fn quotes_query(reason: &str, typed: &str, question: &Question) -> bool {
    let Some(log) = question.query.log() else { return false };
    let (mut texts, mut needs) = (Vec::new(), vec![log.needs()]);
    while let Some(next) = needs.pop() {
        match next {
            Needs::Nothing => {}
            Needs::Text(text) | Needs::Value(text) | Needs::InnerValue(text) => {
                texts.push(String::from_utf8_lossy(&text).into_owned())
            }
            Needs::All(parts) | Needs::Any(parts) => needs.extend(parts),
            Needs::InPushedLine(inner) | Needs::InLineField(inner) => needs.push(*inner),
        }
    }
    // The needs lack addresses, and all behind a format.
    if let Ok(strings) = Regex::new(r#""((?:[^"\\]|\\.)*)"|`([^`]*)`"#) {
        let streams = log.selector().named_streams();
        let quoted =
            strings.captures_iter(&question.logql).map(|string| string.extract::<1>().1[0].to_owned());
        texts.extend(quoted.filter(|text| !streams.contains(text)));
    }
    let (texts, reason) = (texts.iter().map(|text| text.trim()), reason.to_lowercase());
    let mut secrets = texts.filter(|text| text.len() >= SECRET_BYTES_MIN).chain([typed.trim()]);
    secrets.any(|secret| reason.contains(&secret.to_lowercase()))
}

async fn find(client: &Client, question: &Question, criteria: &Criteria) -> Result<Matches, Failure> {
    let mut selection = criteria.selection(question)?;
    // Without a range or a limit, own times would change nothing but the order.
    let goes_by_arrival = !selection.has_time() && criteria.limit.is_none();
    criteria.adapt(client, question, &mut selection, goes_by_arrival).await?;
    let mut found = Matches { warnings: doubts_of_range(client, &selection).await?, ..Matches::default() };
    found.warnings.extend(question.query.warning());
    let mut query = selection.search(&question.logql);
    query.newest_first = criteria.newest_first;
    let (mut search, limit) = (client.search(query), criteria.limit.unwrap_or(usize::MAX));
    while let left @ 1.. = limit - found.seqs.len()
        && let Some(events) = until_answered(async || search.next(left).await).await?
    {
        for warning in search.warnings() {
            found.warnings.extend((!found.warnings.contains(warning)).then(|| warning.clone()));
        }
        events.into_iter().for_each(|event| found.add(event));
        if found.seqs.len() > MATCHES_MAX {
            return Err(Failure::Usage(format!(
                "more than {MATCHES_MAX} events match: narrow the search, or let the streams expire"
            )));
        }
    }
    if let lacking @ 1.. = search.without_time() {
        found
            .warnings
            .push(format!("matching events skipped because they have no time in --time-field: {lacking}"));
    }
    found.warnings.iter().for_each(|warning| bar::say(&format!("warning: {warning}")));
    if found.seqs.is_empty() {
        return Err(Failure::Failed(empty::explain(client, &selection, Some(question)).await?));
    }
    if search.remaining().is_some_and(|rest| !rest.is_empty()) {
        bar::say(&format!("stopped at --limit {limit}; there may be more matches"));
    }
    found.seqs.sort_unstable();
    Ok(found)
}

async fn doubts_of_range(client: &Client, selection: &Selection) -> Result<Vec<String>, Failure> {
    let (filter, mut doubts) = (any_readable(), Vec::new());
    if warn_if_beyond_end(client, &filter, [selection.since, selection.until]).await {
        doubts.push("the range may not be what you intended: check --since and --until".to_owned());
    }
    if selection.is_by_arrival() && ledger_time::warn_if_off(client, &filter).await?.is_some() {
        doubts.push("times may select the wrong events: pass positions to --since and --until".to_owned());
    }
    Ok(doubts)
}

/// Leaves out what open requests name, so that a second run files only what the first did not. A held request does not count:
/// it also keeps its events in streams without a hold.
async fn not_yet_requested(client: &Client, status: &Json, seqs: &[u64]) -> Result<Vec<u64>, Failure> {
    let mut left = BTreeSet::from_iter(seqs.iter().copied());
    for id in status["open_erasures"].as_array().into_iter().flatten().filter_map(Json::as_u64) {
        let path = format!("{PATH}/{id}");
        let request = within_rate_limit(|| client.get_json(&path)).await?;
        if !matches!(request["state"].as_str(), Some("notice" | "pending" | "done")) {
            continue;
        }
        for seq in request["seqs"].as_array().into_iter().flatten().filter_map(Json::as_u64) {
            left.remove(&seq);
        }
    }
    Ok(left.into_iter().collect())
}

/// Adds each request to `filed` as it is accepted.
async fn file(
    client: &Client,
    seqs: &[u64],
    (reason, is_confirmed): (&str, bool),
    filed: &mut Vec<Json>,
) -> Result<(), Failure> {
    if !is_confirmed {
        confirm(seqs.len()).map_err(|failure| failure.and(NOTHING_FILED))?;
    }
    // After a restore, the positions that were found could name other events.
    let filter = any_readable();
    until_answered(async || client.ledger_end(&filter).await)
        .await
        .map_err(|error| Failure::from(error).and(NOTHING_FILED).or_start_over())?;
    for chunk in seqs.chunks(POSITIONS_MAX) {
        let body = json!({ "seqs": chunk, "reason": reason });
        let mut request = within_rate_limit(|| client.post_json(PATH, &body)).await.map_err(|error| {
            let left = counted((seqs.len() - filed.len() * POSITIONS_MAX) as u64, "event");
            Failure::from(error)
                .and(&format!("{left} may not have been submitted for erasure: run the command again"))
        })?;
        request.as_object_mut().map(|fields| fields.shift_remove("seqs"));
        if filed.is_empty() {
            crate::retention::warn(&request);
        }
        filed.push(request);
    }
    Ok(())
}

fn confirm(events: usize) -> Result<(), Failure> {
    let events = counted(events as u64, "event");
    if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        return Err(Failure::Usage(format!("add --yes to erase {events}")));
    }
    write!(io::stderr(), "Erase {events} permanently? Type yes: ")?;
    let mut answer = String::new();
    match io::stdin().read_line(&mut answer) {
        Ok(_) if answer.trim().eq_ignore_ascii_case("yes") => Ok(()),
        _ => Err(Failure::Failed("not confirmed".into())),
    }
}

/// The start of an event, with nothing in it that a terminal obeys.
fn sample(event: &Record) -> String {
    terminal::escape(printable(&event.value, SAMPLE_CHARS_MAX).as_bytes())
}

impl Matches {
    fn add(&mut self, mut event: Record) {
        let count = self.streams.entry(stream_of(&event).unwrap_or_default().to_owned()).or_default();
        *count += 1;
        self.seqs.push(event.seq.0);
        if self.samples.len() < if *count == 1 { SAMPLES_MAX } else { FIRST_SAMPLES } {
            event.value.truncate(4 * (SAMPLE_CHARS_MAX + 1));
            self.samples.push(event);
        }
    }

    /// Fails if no request is to be filed. A server would refuse only the requests with held events, and take the others.
    fn check(&self, status: &Json, form: Form) -> Result<(), Failure> {
        if !self.warnings.is_empty() {
            let why = "the search gave warnings, so it may match too few or too many events. Resolve the warnings, or pass \
                 the positions to erase";
            return Err(Failure::Undecided(why.into()));
        }
        let streams: Vec<&str> = self.streams.keys().map(String::as_str).collect();
        held::refusal(status, &streams, form).map_or(Ok(()), |why| Err(Failure::Failed(why)))
    }

    fn describe(&self, requested: usize) -> String {
        let (events, streams) =
            (counted(self.seqs.len() as u64, "event"), counted(self.streams.len() as u64, "stream"));
        let mut lines = vec![format!("found {events} in {streams}:")];
        lines.extend(self.streams.iter().map(|(stream, events)| format!("{events:>10}  {stream}")));
        lines.push("examples:".into());
        lines.extend(self.samples.iter().map(|event| {
            let stream = stream_of(event).unwrap_or_default();
            format!("{:>10}  {}  {stream}  {}", event.seq.0, Iso(event.timestamp_ms), sample(event))
        }));
        lines.extend((requested > 0).then(|| format!("open requests already cover {requested} of them")));
        lines.join("\n") + "\n"
    }

    fn document(&self) -> Json {
        let streams =
            self.streams.iter().map(|(stream, events)| json!({ "stream": stream, "events": events }));
        let samples = self
            .samples
            .iter()
            .map(|event| json!({ "seq": event.seq.0, "stream": stream_of(event), "text": sample(event) }));
        json!({
            "events": self.seqs.len(),
            "streams": Vec::from_iter(streams),
            "samples": Vec::from_iter(samples),
            "warnings": self.warnings,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_may_name_the_stream_but_nothing_that_is_searched_for() {
        for (typed, reason, is_refused) in [
            ("hunter2", "leaked Hunter2!", true),
            ("pw", "the pw", true),
            (r"CORP\nancy", r"asked by corp\nancy", true),
            (r#"{stream="audit"} | json | user="ann@example.org""#, "ann@example.org asked", true),
            (r#"{stream="audit"} | json | user="ann@example.org""#, "ticket 17, audit: a user asked", false),
            (r#"|~ "token=hunter\\d""#, "token=hunter2", true),
            ("|= ip(`10.1.2.3`)", "from 10.1.2.3", true),
            ("| json | line_format `{{.log}}` |= `hunter2`", "hunter2", true),
            ("hunter2", "ticket 17", false),
        ] {
            let question = Question::read(typed, None, "--text").unwrap();
            assert_eq!(quotes_query(reason, typed, &question), is_refused, "{typed}: {reason}");
        }
    }
}
