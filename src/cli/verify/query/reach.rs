//! Whether a question reaches beyond its evidence. If it does, there is no answer, or the verdict's first line says what is left out.

use std::ops::Range;

use proof::evidence::{Bound, Expected, Extent, Rejection};
use search::query::{Clock, Event, LogQuery, Matcher, Query, Selector};
use types::{TimestampMs, plural::counted, time::Iso};

use super::{Question, answer::Tally};

pub(super) fn time_of(bound: Option<Bound>) -> Option<TimestampMs> {
    bound?.split().1
}

/// A question, the range that the auditor has given it, and what the evidence proves.
pub(super) struct Reach<'a> {
    pub question: &'a Question,
    pub asked: &'a Expected,
    pub extent: &'a Extent,
}

impl Reach<'_> {
    /// An answer would pass for a proof of what happened in the other streams. `--stream` limits the question.
    pub fn check_streams(&self) -> Result<(), Rejection> {
        let Some(stream) = &self.extent.stream else { return Ok(()) };
        let (logs, own) = (self.question.query.logs(), Selector::text_of_stream(stream));
        if logs.iter().any(|log| log.selector().matches(stream) == Ok(false)) {
            return Err(Rejection::Usage(format!(
                "--query selects other streams, but the evidence is of {stream}: use {own}"
            )));
        }
        if self.asked.stream.is_none() && logs.iter().any(|log| log.selector().only_stream().is_none()) {
            return Err(Rejection::Undecided(format!(
                "cannot tell: --query can select other streams too, but the evidence is only of {stream}. To ask about \
                 that stream alone, add --stream {stream}"
            )));
        }
        Ok(())
    }

    /// Refuses a window of arrivals that the evidence does not cover. `--since` and `--until` cut the window, and are covered.
    pub fn check_window(&self, window: &Range<TimestampMs>) -> Result<(), Rejection> {
        let Self { question, asked, extent } = self;
        if question.settings.time_field.is_some() {
            return Ok(());
        }
        if let Some(last_ms) = extent.after_ms.filter(|last| asked.since.is_none() && window.start <= *last) {
            return Err(Rejection::Undecided(format!(
                "cannot tell: the query's window begins at {}, but the evidence lacks what arrived up to {}. Shorten the \
                 range in brackets, use evidence that begins earlier, or count only what it has with --since {}",
                Iso(window.start),
                Iso(last_ms),
                Iso(last_ms.saturating_add(1))
            )));
        }
        if question.at.is_some() && asked.until.is_none() && extent.before_ms < Some(window.end) {
            return Err(Rejection::Undecided(format!(
                "cannot tell: the query's window ends at {}, after the evidence. Omit --at, use evidence that ends \
                 later, or count only what it has with --until {}",
                Iso(window.end),
                extent.positions.end
            )));
        }
        Ok(())
    }

    /// A field that no event has is probably misspelt.
    pub fn check_time_field(&self, tally: &Tally) -> Result<(), Rejection> {
        match &self.question.settings.time_field {
            Some(field) if tally.events > 0 && !tally.has_times => Err(Rejection::Undecided(format!(
                "cannot tell: no event has a readable time in {field}. Check --time-field, --time-zone, --date-order \
                 and --infer-year"
            ))),
            _ => Ok(()),
        }
    }

    /// Only imported events are dated before their ledger began. Without any, the ledger may be a replacement.
    pub fn check_ledger_start(&self, tally: &Tally) -> Result<(), Rejection> {
        match time_of(self.asked.until).zip(self.extent.ledger_start_ms) {
            Some((until_ms, start_ms)) if until_ms <= start_ms && tally.dated == 0 => {
                Err(Rejection::Undecided(format!(
                    "cannot tell what happened before {}: this ledger began at {}, and the evidence has no event that is \
                     dated in the period. Check --time-field, --time-zone and --date-order",
                    Iso(until_ms),
                    Iso(start_ms)
                )))
            }
            _ => Ok(()),
        }
    }

    /// Warns of a window that `--since` or `--until` cuts.
    pub fn cuts(&self, window: &Range<TimestampMs>) -> Vec<String> {
        let early = time_of(self.asked.since).filter(|since| window.start < *since).map(|since| {
            format!("the window begins before --since, and events before {} did not count", Iso(since))
        });
        let late = time_of(self.asked.until).filter(|until| *until < window.end).map(|until| {
            format!("the window ends after --until, and events from {} on did not count", Iso(until))
        });
        early.into_iter().chain(late).collect()
    }

    /// How to count the events that lie outside a metric query's window.
    pub fn window_advice(&self, tally: &Tally) -> String {
        let Self { question, asked, .. } = self;
        if question.settings.time_field.is_none() {
            return "lengthen the range in brackets, or set --at. The window goes by arrival, unless --time-field is given"
                .to_owned();
        }
        // Own times can lie long before the end of the evidence, and after it.
        let advice = match question.at.or(time_of(asked.until)) {
            None => {
                "the window ends with the evidence, whatever --since says. Choose its end with --until or --at"
            }
            Some(_) => "choose the window's end with --at",
        };
        let for_all = tally.window_of_all.as_ref().map_or_else(String::new, |all| {
            let secs = (all.end - all.start).div_ceil(1_000);
            format!(". To count all events of the range, use --at {} and [{secs}s]", Iso(all.end))
        });
        format!("{advice}, and its length with the range in brackets{for_all}")
    }

    /// What the answer leaves out of the question, besides the gaps of the evidence. Only a metric query has a `window`.
    pub fn exceptions(&self, window: Option<&Range<TimestampMs>>, tally: &Tally) -> Vec<String> {
        let events =
            |count: u64, what: &str| (count > 0).then(|| format!("{} {what}", counted(count, "event")));
        let outside = if self.asked.since.is_some() { tally.outside } else { 0 };
        let exceptions = [
            self.other_arrivals(window),
            events(tally.without_time, "without a readable time"),
            events(outside, "of the range outside the query's window"),
            events(
                tally.late,
                "that the query matches, dated in this period but received outside it (choose with --time-field or --arrival)",
            ),
        ];
        exceptions.into_iter().flatten().collect()
    }

    /// An event of any own time can arrive at any other.
    fn other_arrivals(&self, window: Option<&Range<TimestampMs>>) -> Option<String> {
        let Self { question, asked, extent } = self;
        let has_period = window.is_some() || time_of(asked.since).or(time_of(asked.until)).is_some();
        if question.settings.time_field.is_none() || !has_period {
            return None;
        }
        // A position is the auditor's own limit on arrivals.
        let is_open = |bound: Option<Bound>| !matches!(bound, Some(Bound::Seq(_)));
        let earlier = extent.after_ms.filter(|_| is_open(asked.since)).map(|ms| format!("up to {}", Iso(ms)));
        let later =
            extent.before_ms.filter(|_| is_open(asked.until)).map(|ms| format!("from {} on", Iso(ms)));
        let when =
            earlier.into_iter().chain(later).reduce(|earlier, later| format!("{earlier} or {later}"))?;
        Some(format!("events dated in this period that arrived {when}, which this evidence cannot have"))
    }
}

/// Counts the matches that a question by arrival leaves out, although their text dates them in its period. A server goes by
/// the stream's time field, which no bundle has.
pub(super) struct Late {
    pub period_ns: Range<i64>,
    pub count: u64,
    clock: Clock,
    matchers: Vec<Matcher>,
}

impl Late {
    pub fn new(query: &Query, period_ns: Range<i64>) -> Result<Self, Rejection> {
        let matchers = query.logs().into_iter().map(LogQuery::matcher).collect();
        Ok(Self { period_ns, count: 0, clock: Clock::of_field("__line__", None)?, matchers })
    }

    pub fn note(&mut self, event: &Event<'_>, arrival_ns: i64) {
        let is_late = !self.period_ns.contains(&arrival_ns)
            && self.clock.time_ns(event, arrival_ns).is_ok_and(|time_ns| self.period_ns.contains(&time_ns))
            && self.matchers.iter_mut().any(|matcher| matcher.matches(event) == Ok(true));
        self.count += u64::from(is_late);
    }
}
