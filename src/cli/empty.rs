//! Says why nothing matches. A cause is named only if the list of streams shows it, or if the changed search finds an event.

use std::{ops::Range, time::Duration};

use client::{By, Client, SearchQuery, StreamInfo};
use futures_util::future::join_all;
use proof::terminal::shell_word;
use search::query::{LogQuery, Selector, TimeField, TimeHint, View, ignoring_case, quote, with_key_id};
use tokio::time::{Instant, timeout_at};
use types::{Record, Seq};

use super::{
    Failure,
    moment::{Iso, Moment},
    print::stream_of,
    selection::{PlainText, Question, Selection},
    streams,
};

/// The changed searches look at no more positions, unless the period bounds them, and all of them end within this time.
const SAMPLE_POSITIONS: u64 = 1_000_000;
const CHECK_WITHIN: Duration = Duration::from_secs(3);

const BY_ARRIVAL: &str = ". Times mean arrival unless a time field is set or given with --time-field";

const BY_STREAMS_FIELD: &str = "the period selects by time of arrival, but the stream's time field has matches in it: use --by time \
     with scribe export, or omit --arrival with scribe search. For --evidence, which always goes by arrival, omit --since and --until";

/// "no events match", with the cause if one is found.
pub(super) async fn explain(
    client: &Client,
    selection: &Selection,
    question: Option<&Question>,
) -> Result<String, Failure> {
    if let Some(name) = selection.selector.as_ref().and_then(Selector::only_stream) {
        streams::check_grant(client, name).await?;
    }
    let what = if selection.selector.is_some() { "events" } else { "records" };
    Ok(match cause(client, selection, question).await {
        Some(cause) => format!("no {what} match: {cause}"),
        None => format!("no {what} match"),
    })
}

/// The likeliest cause of an empty result.
pub(super) async fn cause(
    client: &Client,
    selection: &Selection,
    question: Option<&Question>,
) -> Option<String> {
    let (selector, known) = (selection.selector.as_ref()?, streams::known(client).await?);
    let listed = streams::cause(selection, &known);
    let Some((check, question)) = question.and_then(|question| {
        Some((Check::new(client, selection, question.events()?, (selector, &known))?, question))
    }) else {
        return listed;
    };
    // A metric query can have no result for other reasons, such as a threshold.
    if check.logql != question.logql && check.newest(check.asked(check.logql)).await != Some(None) {
        return listed;
    }
    let (other_clock, outside) = check.period().await.unwrap_or_default();
    if other_clock.is_some() || listed.is_some() || outside.is_some() {
        // The events may have times that no check could read, such as those without a year.
        let may_use_field =
            selection.is_by_arrival() && !has_time_field(selection) && !selection.is_for_evidence;
        let by_arrival = if outside.is_some() && may_use_field { BY_ARRIVAL } else { "" };
        return other_clock.or_else(|| Some(listed.or(outside)? + by_arrival));
    }
    let changes = check.changes(question.text.as_ref());
    let found = join_all(changes.iter().map(|(query, _)| check.newest(query.clone()))).await;
    changes.into_iter().zip(found).find_map(|((_, cause), found)| found.flatten().map(|_| cause))
}

fn has_time_field(selection: &Selection) -> bool {
    selection.selector.as_ref().is_some_and(|selector| selection.settings.has_times_for(selector))
}

/// Asks a search again with one thing changed.
struct Check<'a> {
    client: &'a Client,
    selection: &'a Selection,
    logql: &'a str,
    sample: Range<Seq>,
    deadline: Instant,
}

impl<'a> Check<'a> {
    /// None if the selector chooses no stream.
    fn new(
        client: &'a Client,
        selection: &'a Selection,
        logql: &'a str,
        (selector, known): (&Selector, &[StreamInfo]),
    ) -> Option<Self> {
        let selected = known.iter().filter(|info| selector.matches(info.stream.as_str()) != Ok(false));
        let position = |moment: Option<Moment>| moment.and_then(|moment| moment.split().0);
        let end = selected.map(|info| info.last_seq.plus(1)).max()?;
        let end = position(selection.until).map_or(end, |until| until.min(end));
        let start =
            Seq(end.0.saturating_sub(SAMPLE_POSITIONS)).max(position(selection.since).unwrap_or_default());
        Some(Self {
            client,
            selection,
            logql,
            sample: start.min(end)..end,
            deadline: Instant::now() + CHECK_WITHIN,
        })
    }

    /// A query in the range that was asked for.
    fn asked(&self, logql: &str) -> SearchQuery {
        let mut query = self.selection.search(logql);
        if !self.selection.has_time() || self.selection.time_field.is_some() {
            query.from = Some(self.sample.start);
        }
        (query.to, query.newest_first) = (Some(self.sample.end), true);
        query
    }

    /// The same query in the same period, by another time field or else by arrival.
    fn by_clock(&self, hint: Option<&TimeHint>) -> SearchQuery {
        let mut query = self.asked(self.logql);
        (query.from, query.by) = (Some(self.sample.start), Some(By::Arrival));
        query.time_field = hint.map(|hint| hint.field.clone());
        query.time_zone = hint.filter(|hint| hint.needs.time_zone).map(|_| "UTC".to_owned());
        query
    }

    /// The newest match, if there is one. None if that is not known in time.
    async fn newest(&self, query: SearchQuery) -> Option<Option<Record>> {
        let mut search = self.client.search(query);
        loop {
            match timeout_at(self.deadline, search.next(1)).await.ok()?.ok()? {
                Some(events) if events.is_empty() => {}
                events => return Some(events.and_then(|mut events| events.pop())),
            }
        }
    }

    /// If events match outside the period: which other time has one inside, and else where they lie.
    async fn period(&self) -> Option<(Option<String>, Option<String>)> {
        let mut unbounded = Some(self.by_clock(None)).filter(|_| self.selection.has_time())?;
        (unbounded.since_ms, unbounded.until_ms) = (None, None);
        let event = self.newest(unbounded).await??;
        let own_ns = self
            .time_field(&event)
            .and_then(|mut field| field.read(&event.value, event.timestamp_ms)?.usable_ns());
        let has_field = self.selection.is_by_arrival() && has_time_field(self.selection);
        if has_field {
            let mut by_time = self.by_clock(None);
            by_time.by = Some(By::Time);
            if let Some(Some(_)) = self.newest(by_time).await {
                return Some((Some(BY_STREAMS_FIELD.to_owned()), None));
            }
        }
        for hint in TimeHint::all_of(&event.value).iter().filter(|_| own_ns.is_none() && !has_field) {
            if let Some(Some(_)) = self.newest(self.by_clock(Some(hint))).await {
                return Some((Some(self.other_field(hint, &event)), None));
            }
        }
        let is_implied = self.selection.has_implied_period;
        if own_ns.is_some() && !is_implied && self.newest(self.by_clock(None)).await.flatten().is_some() {
            let (by, remedy) = match self.selection.time_field {
                Some(_) => ("--time-field", "omit that option"),
                None => ("the stream's time field", "use --arrival (with scribe export: --by arrival)"),
            };
            let cause = format!(
                "--since and --until select by {by}, but matching events arrived in this period: {remedy}"
            );
            return Some((Some(cause), None));
        }
        let when = match own_ns {
            Some(ns) => format!("one of them has the time {}", Iso(ns.unsigned_abs() / 1_000_000)),
            None if self.selection.time_field.is_some() => return None,
            None => format!("the last of them arrived at {}", Iso(event.timestamp_ms)),
        };
        // No query can try these settings.
        let hint = TimeHint::all_of(&event.value)
            .into_iter()
            .find(|hint| hint.needs.date_order || hint.needs.infer_year);
        let remedy = match hint.filter(|_| !has_time_field(self.selection)).zip(stream_of(&event)) {
            _ if is_implied => "; to count another period, use --since and --until",
            Some((hint, _)) if self.selection.is_for_evidence => {
                &format!("; to select by the events' own times, {}", advice_for_evidence(&hint))
            }
            Some((hint, stream)) => &format!(
                "; to select by the events' own times, run scribe streams set {stream} {}",
                options_of(&hint)
            ),
            None => "",
        };
        Some((None, Some(format!("events match outside this period; {when}{remedy}"))))
    }

    /// What the search has read the event's time by; none for its arrival.
    fn time_field(&self, event: &Record) -> Option<TimeField> {
        let Selection { time_field, time_zone, by_time, settings, .. } = self.selection;
        match time_field {
            Some(path) => TimeField::parse(path).ok()?.in_zone(time_zone.as_deref()).ok(),
            None => settings.of(stream_of(event)?).filter(|_| *by_time)?.1.reader().ok()?,
        }
    }

    fn other_field(&self, hint: &TimeHint, event: &Record) -> String {
        if let Some(stream) = stream_of(event)
            && self.selection.time_field.is_none()
            && self.time_field(event).is_some()
        {
            return format!(
                "the stream's settings read no time in matching events, but their own times are in this period: run \
                 scribe streams set {stream} {}",
                options_of(hint)
            );
        }
        let by = match self.selection.time_field {
            Some(_) => "--time-field reads no time in matching events",
            None => "the period selects by time of arrival",
        };
        let advice = match self.selection.is_for_evidence {
            true => advice_for_evidence(hint),
            false => format!("use {}", options_of(hint)),
        };
        format!("{by}, but the events' own times are in this period: {advice}")
    }

    /// The searches that the user may have meant, each with the cause that it would show. The likeliest comes first.
    fn changes(&self, text: Option<&PlainText>) -> Vec<(SearchQuery, String)> {
        let mut changes = Vec::new();
        if LogQuery::parse(self.logql).is_ok_and(|log| log.looks_for_letters()) && !self.logql.contains("(?i")
        {
            let cause = "the search is case-sensitive; to ignore case, use -i";
            changes.extend(ignoring_case(self.logql).map(|logql| (self.asked(&logql), cause.to_owned())));
        }
        if let Some((logql, test)) = with_key_id(self.logql) {
            changes.push((self.asked(&logql), format!("the names of API keys end in #ID, so use {test}")));
        }
        changes.extend(text.and_then(|text| self.as_words(text)));
        let mut in_other_view = self.asked(self.logql);
        let cause;
        (in_other_view.view, cause) = match in_other_view.view {
            View::Line => (
                View::Stored,
                "the query sees only each event's line, and matches the stored event: use --view stored",
            ),
            _ => (View::Line, "the query sees the stored event, and matches its line: use --view line"),
        };
        let depends_on_view = LogQuery::parse(self.logql).is_ok_and(|log| log.depends_on_view());
        changes.extend((depends_on_view && text.is_none()).then(|| (in_other_view, cause.to_owned())));
        changes
    }

    /// The search for the words of a phrase, with its cause. The server warns of text that reads as a filter on fields.
    fn as_words(&self, text: &PlainText) -> Option<(SearchQuery, String)> {
        let words = Vec::from_iter(text.typed.split_whitespace().map(|word| format!("|= {}", quote(word))));
        let stages = (words.len() > 1).then(|| words.join(" "))?;
        let logql = format!("{} {stages}", text.selector);
        let mut query = self.asked(&if text.ignores_case { ignoring_case(&logql).ok()? } else { logql });
        query.view = View::Line;
        let cause = "the text was matched as one phrase; for its words in any order";
        Some((query, format!("{cause}, search for {}", shell_word(&stages))))
    }
}

fn advice_for_evidence(hint: &TimeHint) -> String {
    format!(
        "export without --since and --until, and pass them to scribe verify with --query and {}",
        options_of(hint)
    )
}

/// The options that take an event's time as a hint says.
pub(super) fn options_of(hint: &TimeHint) -> String {
    format!("--time-field {}{}{}", shell_word(&hint.field), hint.needs.options(), hint.needs.caveats())
}
