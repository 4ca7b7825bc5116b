//! Runs a log query on one event after another. Only the fields that something reads are extracted.

use types::error::Result;

use super::{
    Cells, Origin, Pushed, UnreadableNumber, View,
    fields::{Fields, LineField},
    log::{LabelFilter, LogQuery, Stage},
    pattern::Pattern,
    plan::{Output, Plan},
    row_plan::{Trace, Verdict},
    run::{Run, judge_value},
    work::{Work, fields_bytes_max},
};

/// For a smaller event, the memory that matching takes is not reserved: the number of threads bounds it.
const RESERVED_LINE_BYTES: usize = 256 << 10;
/// Larger buffers are freed at the end of a step.
const KEPT_BUFFER_BYTES: usize = 16 << 10;
/// The work of ordering and encoding one label.
const LABEL_WORK: usize = 200;

/// An event as a query sees it.
#[derive(Clone, Copy, Debug)]
pub struct Event<'a> {
    /// The name of its stream.
    pub stream: &'a str,
    /// Its position.
    pub seq: u64,
    /// Who wrote it. May be left empty unless the query uses it.
    pub sender: &'a [u8],
    /// Its stored bytes.
    pub line: &'a [u8],
}

/// A log query with the buffers to run it.
#[derive(Clone, Debug)]
pub struct Matcher {
    query: LogQuery,
    for_matches: Plan,
    for_labels: Plan,
    /// How many labels are looked up by name after the last stage.
    output_names: usize,
    work: Work,
    run: Run,
    /// The last stream, and whether the selector chose it.
    selected: Option<(String, bool)>,
    /// The stream whose line field the plans have.
    planned: Option<String>,
}

impl LogQuery {
    /// A matcher for one thread.
    #[must_use]
    pub fn matcher(&self) -> Matcher {
        Matcher::new(self, &Output::AllAnd(Vec::new()))
    }
}

impl Matcher {
    pub(super) fn new(query: &LogQuery, output: &Output) -> Self {
        let (Output::Only(names) | Output::AllAnd(names)) = output;
        Self {
            for_matches: Plan::new(&query.stages, &Output::Only(Vec::new())),
            for_labels: Plan::new(&query.stages, output),
            output_names: names.len(),
            work: Work::new(0),
            run: Run::default(),
            selected: None,
            planned: None,
            query: query.clone(),
        }
    }

    /// Whether the event passes the selector and all filters.
    ///
    /// # Errors
    /// [`Code::Malformed`](types::error::Code::Malformed) if that takes too much work or memory.
    pub fn matches(&mut self, event: &Event<'_>) -> Result<bool> {
        if !self.is_selected(event)? {
            return Ok(false);
        }
        self.plan_for(event.stream);
        let Self { for_matches, query, run, work, .. } = self;
        run.passes(query, for_matches, event, false, work).map_err(|excess| excess.at(event.seq))
    }

    /// While this is set, the caller vouches that all events pass the line filters, and may give slim events.
    pub const fn skip_line_filters(&mut self, skips: bool) {
        self.run.skips_line_filters = skips;
    }

    /// If the last event has failed only for a value that is no number: that value.
    pub const fn take_unreadable(&mut self) -> Option<UnreadableNumber> {
        self.run.unreadable.take()
    }

    /// The fields that the stages give a matching event: each name, and then its value.
    ///
    /// # Errors
    /// As [`matches`](Self::matches).
    pub fn parsed_fields(&mut self, event: &Event<'_>) -> Result<Cells> {
        self.extract_labels(event, true)?;
        let parsed = self.run.fields.listed(&[]).filter(|label| label.origin == Origin::Parsed);
        Ok(Cells::of(parsed.flat_map(|label| [label.name, label.value])))
    }

    /// The labels of a matching event, sorted by name: without `seq`, `sender` and those that are empty.
    ///
    /// # Errors
    /// As [`matches`](Self::matches).
    pub fn labels(&mut self, event: &Event<'_>) -> Result<Vec<(String, String)>> {
        Ok(self.labels_by_origin(event)?.into_iter().map(|(_, label)| label).collect())
    }

    /// As [`labels`](Self::labels), with the origin of each.
    pub fn labels_by_origin(&mut self, event: &Event<'_>) -> Result<Vec<(Origin, (String, String))>> {
        self.extract_labels(event, true)?;
        Ok(self.run.fields.listed(&[]).map(|label| (label.origin, label.to_strings())).collect())
    }

    /// The line after all stages, of the event that has just matched or given its labels.
    #[must_use]
    pub fn line<'a>(&'a self, event: &Event<'a>) -> &'a [u8] {
        self.run.line(event)
    }

    /// The work so far, in units of about a nanosecond.
    #[must_use]
    pub const fn work(&self) -> u64 {
        self.work.spent()
    }

    /// The memory to reserve while an event of this size is matched, or its labels are encoded.
    #[must_use]
    pub fn scratch_bytes(&self, line_bytes: usize) -> usize {
        if line_bytes < RESERVED_LINE_BYTES {
            return 0;
        }
        // A line may be decoded twice and made UTF-8. Fields are copied to labels, and those to an answer.
        let decoded = if self.query.line_filters.is_empty() { 0 } else { 3 * line_bytes };
        let extracts =
            self.for_matches.extracts() || self.for_labels.extracts() || self.query.line_settings().is_some();
        let pushed =
            if self.query.view == View::Line || self.query.selector.has_labels() { line_bytes } else { 0 };
        let copies =
            3 * usize::from(extracts) + 2 * usize::from(self.query.stages.iter().any(Stage::changes_line));
        decoded + pushed + copies * fields_bytes_max(line_bytes)
    }

    /// Frees the memory that matching has taken beyond [`Parsed::memory_bytes`](super::Parsed::memory_bytes). A search calls
    /// this before it waits.
    pub fn end_step(&mut self) {
        self.query.patterns().for_each(Pattern::end_step);
        if self.run.capacity_bytes() > KEPT_BUFFER_BYTES {
            self.run = Run::default();
        }
    }

    /// The labels and the size of the line, if the event matches.
    pub(super) fn fields(&mut self, event: &Event<'_>) -> Result<Option<(&mut Fields, usize)>> {
        let is_match = self.is_selected(event)? && self.extract_labels(event, false)?;
        let line_bytes = self.line(event).len();
        Ok(is_match.then_some((&mut self.run.fields, line_bytes)))
    }

    /// The labels of a probe, unless it is certain to fail.
    pub(super) fn traced_fields(&mut self, event: &Event<'_>, trace: &mut Trace) -> Result<Option<&Fields>> {
        self.run.trace = Some(std::mem::take(trace));
        let may_match = self.fields(event).map(|fields| fields.is_some());
        *trace = self.run.trace.take().unwrap_or_default();
        Ok(may_match?.then_some(&self.run.fields))
    }

    /// What one of the query's conditions says of a value. None if that takes more work than an event may.
    #[inline]
    pub(super) fn judge_value(&mut self, condition: &LabelFilter, value: &[u8]) -> Option<Verdict> {
        self.work.begin(value);
        judge_value(condition, value, &mut self.work).ok().map(Verdict::from)
    }

    /// The labels of an event that is known to match.
    pub(super) fn fields_of_match(&mut self, event: &Event<'_>) -> Result<&Fields> {
        self.extract_labels(event, true)?;
        Ok(&self.run.fields)
    }

    /// Whether the event is certain to be its own line: it is no push, and its stream has no line field.
    pub(super) fn sees_stored_line(&mut self, event: &Event<'_>) -> bool {
        self.plan_for(event.stream);
        self.for_labels.line_field.is_none() && !Pushed::may_be(event.line)
    }

    /// The fields of the event that has just given its [`labels`](Self::labels), unless those hide the value of this name.
    pub(super) fn last_fields_with(&mut self, name: &str) -> Option<&Fields> {
        let fields = &mut self.run.fields;
        let is_listed = fields.listed(&[]).any(|label| label.name == name.as_bytes());
        (is_listed || fields.get(name).is_empty()).then_some(&*fields)
    }

    /// Whether every event of a chosen stream matches.
    #[must_use]
    pub fn passes_all(&self) -> bool {
        let LogQuery { selector, line_filters, stages, .. } = &self.query;
        stages.is_empty() && line_filters.is_empty() && !selector.has_labels() && !selector.uses_sender()
    }

    #[inline]
    fn extract_labels(&mut self, event: &Event<'_>, is_match: bool) -> Result<bool> {
        self.plan_for(event.stream);
        let Self { for_labels, query, run, work, output_names, .. } = self;
        let passes = run.passes(query, for_labels, event, is_match, work).and_then(|passes| {
            let output =
                run.fields.text_bytes() + (run.fields.count() + 1) * (LABEL_WORK + 2 * *output_names);
            work.spend(if passes { output } else { 0 }).map(|()| passes)
        });
        passes.map_err(|excess| excess.at(event.seq))
    }

    /// Whether [`fields`](Self::fields) gives the same labels for all plain events of a stream.
    pub(super) fn reads_only_stream(&self) -> bool {
        let Self { query, for_labels: plan, .. } = self;
        query.line_filters.is_empty()
            && !query.selector.has_labels()
            && !plan.extracts()
            && !plan.reads_seq
            && !self.detects_level()
            && !self.reads_wrapping()
            && !self.reads_sender()
    }

    /// Whether the labels and metadata of a shipper can change what [`fields`](Self::fields) gives.
    pub(super) fn reads_labels(&self) -> bool {
        self.query.view == View::Line && self.for_labels.reads_labels
    }

    /// Whether [`fields`](Self::fields) derives `detected_level` from the lines.
    pub(super) fn detects_level(&self) -> bool {
        self.query.view == View::Line && self.for_labels.detects_level
    }

    /// Whether the fields beside a line field can change what [`fields`](Self::fields) gives.
    pub(super) fn reads_wrapping(&self) -> bool {
        self.for_labels.reads_labels && self.query.line_settings().is_some()
    }

    /// Takes the settings of another query, before the first event.
    pub(super) fn follow_settings(&mut self, query: &LogQuery) {
        self.query.settings.clone_from(&query.settings);
    }

    #[inline]
    fn plan_for(&mut self, stream: &str) {
        if let Some(settings) = self.query.line_settings()
            && self.planned.as_deref() != Some(stream)
        {
            let field = settings.of(stream).and_then(|(_, settings)| LineField::of(settings));
            self.for_matches.set_line_field(field.as_ref());
            self.for_labels.set_line_field(field.as_ref());
            self.planned = Some(stream.to_owned());
        }
    }

    pub(super) const fn query(&self) -> &LogQuery {
        &self.query
    }

    /// The plan of [`fields`](Self::fields).
    pub(super) const fn plan(&self) -> &Plan {
        &self.for_labels
    }

    pub(super) fn reads_sender(&self) -> bool {
        self.for_labels.reads_sender || self.query.selector.uses_sender()
    }

    #[inline]
    fn is_selected(&mut self, event: &Event<'_>) -> Result<bool> {
        self.run.unreadable = None;
        Ok(match &self.selected {
            Some((stream, is_selected)) if stream == event.stream => *is_selected,
            _ => {
                self.selected.insert((event.stream.to_owned(), self.query.selector.matches(event.stream)?)).1
            }
        })
    }
}
