//! The server's warnings about a query, from the newest events of a bundle. Without them, a misspelt field would be a proven zero.

use std::collections::VecDeque;

use search::query::{Advisor, Event, FieldSample, LogQuery, Matcher, Query};

/// Keeps the events that the advice needs, both for an empty answer and for any other.
pub(super) struct Advice([Option<(Advisor, Vec<Newest>)>; 2]);

/// The newest events of a selector.
struct Newest {
    matcher: Matcher,
    events: VecDeque<Kept>,
}

#[derive(Default)]
struct Kept {
    stream: String,
    seq: u64,
    sender: Vec<u8>,
    line: Vec<u8>,
}

impl Advice {
    pub fn new(query: &Query) -> Self {
        Self([false, true].map(|is_empty| {
            let advisor = query.advisor(is_empty)?.with_line_flag();
            let newest =
                |selector| Newest { matcher: LogQuery::new(selector).matcher(), events: VecDeque::new() };
            let samples = advisor.selectors().into_iter().map(newest).collect();
            Some((advisor, samples))
        }))
    }

    /// Takes the next event of the range.
    pub fn note(&mut self, event: &Event<'_>) {
        for Newest { matcher, events } in self.0.iter_mut().flatten().flat_map(|(_, samples)| samples) {
            if event.line.len() <= FieldSample::EVENT_BYTES_MAX && matcher.matches(event) == Ok(true) {
                let oldest = (events.len() == Advisor::EVENTS).then(|| events.pop_front()).flatten();
                let mut kept = oldest.unwrap_or_default();
                event.stream.clone_into(&mut kept.stream);
                event.sender.clone_into(&mut kept.sender);
                event.line.clone_into(&mut kept.line);
                events.push_back(Kept { seq: event.seq, ..kept });
            }
        }
    }

    /// What the query probably does not mean, given that its answer `is_empty` or not.
    pub fn warnings(&self, is_empty: bool) -> Vec<String> {
        let Some((advisor, samples)) = &self.0[usize::from(is_empty)] else { return Vec::new() };
        let mut samples = samples.iter().map(|Newest { events, .. }| {
            let (mut sample, count) =
                (advisor.sample(), if advisor.names_fields() { Advisor::EVENTS } else { 1 });
            let newest = events.iter().rev().take(count);
            sample.add(newest.map(|Kept { stream, seq, sender, line }| Event {
                stream,
                seq: *seq,
                sender,
                line,
            }));
            sample
        });
        samples.find(FieldSample::is_telling).map_or_else(Vec::new, |sample| advisor.warnings(&sample))
    }
}
