//! Runs a log query on one event after another. Only the fields that something reads are extracted.

use std::collections::BTreeSet;

use memchr::memchr;

use super::{
    escapes::unescape_line,
    fields::{self, Fields, Wanted},
    log::{ERROR, Format, LabelFilter, LogQuery, Needle, Number, SENDER, SEQ, STREAM, Stage, has},
    pattern::Pattern,
    work::{Excess, Work, fields_bytes_max},
};
use crate::error::Result;

/// For a smaller event, the memory that matching takes is not reserved: the number of threads bounds it.
const RESERVED_LINE_BYTES: usize = 256 << 10;
/// Larger buffers are freed at the end of a step.
const KEPT_BUFFER_BYTES: usize = 16 << 10;
/// The work of any filter, and of ordering and encoding one label.
const FILTER_WORK: usize = 10;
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
    fields: Fields,
    decoded: Vec<u8>,
    /// The last stream, and whether the selector chose it.
    selected: Option<(String, bool)>,
}

/// The labels that are read after the last stage.
#[derive(Debug)]
pub(super) enum Output {
    Only(Vec<String>),
    /// All labels, but `seq` and `sender` only if they are named here.
    AllAnd(Vec<String>),
}

/// Which labels each stage has to produce, found by walking back from those that are read at the end.
#[derive(Clone, Debug)]
struct Plan {
    /// For each stage; none unless it extracts fields that are read.
    wanted: Vec<Option<Wanted>>,
    reads_stream: bool,
    reads_seq: bool,
    reads_sender: bool,
}

impl Plan {
    fn new(stages: &[Stage], output: &Output) -> Self {
        let (Output::Only(names) | Output::AllAnd(names)) = output;
        let mut reads_all = matches!(output, Output::AllAnd(_));
        let mut read: BTreeSet<&str> = names.iter().map(String::as_str).collect();
        let mut wanted = vec![None; stages.len()];
        for (stage, wanted) in stages.iter().zip(&mut wanted).rev() {
            match stage {
                Stage::Extract(_) if reads_all => *wanted = Some(Wanted::All),
                Stage::Extract(format) => {
                    let can_give = |name: &&str| match format {
                        Format::JsonPaths { names, .. } => {
                            *name == ERROR || names.iter().any(|own| own == name)
                        }
                        Format::Json => ![STREAM, SEQ, SENDER].contains(name),
                        Format::Logfmt => ![STREAM, SEQ, SENDER, ERROR].contains(name),
                    };
                    *wanted = Wanted::only(read.iter().copied().filter(can_give));
                }
                Stage::Filter(filter) => read.extend(filter.names()),
                Stage::Drop(names) => read.retain(|name| !names.iter().any(|dropped| dropped == name)),
                Stage::Keep(names) => {
                    let kept = names.iter().map(String::as_str).chain([ERROR]);
                    let is_read =
                        |name: &&str| read.contains(name) || reads_all && ![SEQ, SENDER].contains(name);
                    read = kept.filter(is_read).collect();
                    reads_all = false;
                }
            }
        }
        Self {
            wanted,
            reads_stream: reads_all || read.contains(STREAM),
            reads_seq: read.contains(SEQ),
            reads_sender: read.contains(SENDER),
        }
    }

    /// Whether the event passes the label filters; those are skipped for an event that `is_match` already.
    fn run(
        &self,
        stages: &[Stage],
        event: &Event<'_>,
        is_match: bool,
        fields: &mut Fields,
        work: &mut Work,
    ) -> Result<bool, Excess> {
        fields.begin(fields_bytes_max(event.line.len()));
        if self.reads_stream {
            fields.set(STREAM, event.stream.as_bytes());
        }
        if self.reads_seq {
            fields.set(SEQ, itoa::Buffer::new().format(event.seq).as_bytes());
        }
        if self.reads_sender {
            fields.set(SENDER, event.sender);
        }
        for (stage, wanted) in stages.iter().zip(&self.wanted) {
            work.spend(FILTER_WORK)?;
            match (stage, wanted) {
                (Stage::Extract(format), Some(wanted)) => {
                    let paths = if let Format::JsonPaths { paths, .. } = format { paths.len() } else { 0 };
                    work.spend(event.line.len() * (2 + paths / 2))?;
                    fields::extract(format, event.line, wanted, fields);
                    fields.is_whole().then_some(()).ok_or(Excess::Fields)?;
                    work.spend(fields.text_bytes() / 4 + fields.count() * FILTER_WORK)?;
                }
                (Stage::Filter(filter), _) if !is_match && !passes(filter, fields, work)? => {
                    return Ok(false);
                }
                (Stage::Drop(names) | Stage::Keep(names), _) => {
                    work.spend(fields.count() * (FILTER_WORK + 2 * names.len()))?;
                    let keeps = matches!(stage, Stage::Keep(_));
                    fields.retain(|name| has(names, name) == keeps || keeps && name == ERROR.as_bytes());
                }
                _ => {}
            }
        }
        Ok(true)
    }

    fn extracts(&self) -> bool {
        self.wanted.iter().any(Option::is_some)
    }
}

/// Whether `test` gives `wanted` for any of the items.
fn any_is<T>(
    wanted: bool,
    items: &[T],
    mut test: impl FnMut(&T) -> Result<bool, Excess>,
) -> Result<bool, Excess> {
    for item in items {
        if test(item)? == wanted {
            return Ok(true);
        }
    }
    Ok(false)
}

fn passes(filter: &LabelFilter, fields: &Fields, work: &mut Work) -> Result<bool, Excess> {
    work.spend(FILTER_WORK + 2 * fields.count())?;
    Ok(match filter {
        LabelFilter::Text(name, test) => {
            let value = fields.get(name);
            test.passes(value, |pattern| pattern.is_match(value, work))?
        }
        LabelFilter::Number(name, comparison, bound) => {
            let value = fields.get(name);
            work.spend(2 * value.len())?;
            Number::parse(value).is_some_and(|number| comparison.holds(number.compare(*bound)))
        }
        LabelFilter::And(parts) => !any_is(false, parts, |part| passes(part, fields, work))?,
        LabelFilter::Or(parts) => any_is(true, parts, |part| passes(part, fields, work))?,
    })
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
            fields: Fields::default(),
            decoded: Vec::new(),
            selected: None,
            query: query.clone(),
        }
    }

    /// Whether the event passes the selector and all filters.
    ///
    /// # Errors
    /// [`Code::Malformed`](crate::error::Code::Malformed) if that takes too much work or memory.
    pub fn matches(&mut self, event: &Event<'_>) -> Result<bool> {
        if !self.passes_line(event)? {
            return Ok(false);
        }
        let Self { for_matches, query, fields, work, .. } = self;
        for_matches.run(&query.stages, event, false, fields, work).map_err(|excess| excess.at(event.seq))
    }

    /// The labels of a matching event, sorted by name: without `seq`, `sender` and those that are empty.
    ///
    /// # Errors
    /// As [`matches`](Self::matches).
    pub fn labels(&mut self, event: &Event<'_>) -> Result<Vec<(String, String)>> {
        self.work.begin(event.line);
        self.extract_labels(event, true)?;
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        Ok(self.fields.listed(&[]).map(|(name, value)| (text(name), text(value))).collect())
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
        // A line may be decoded and made UTF-8. Fields are copied to labels, and those to an answer.
        let decoded = if self.query.line_filters.is_empty() { 0 } else { 2 * line_bytes };
        let extracts = self.for_matches.extracts() || self.for_labels.extracts();
        decoded + if extracts { 3 * fields_bytes_max(line_bytes) } else { 0 }
    }

    /// Frees the memory that matching has taken beyond [`Parsed::memory_bytes`](super::Parsed::memory_bytes). A search calls
    /// this before it waits.
    pub fn end_step(&mut self) {
        self.query.patterns().for_each(Pattern::end_step);
        if self.fields.capacity_bytes() + self.decoded.capacity() > KEPT_BUFFER_BYTES {
            (self.fields, self.decoded) = Default::default();
        }
    }

    /// The labels, if the event matches.
    pub(super) fn fields(&mut self, event: &Event<'_>) -> Result<Option<&mut Fields>> {
        Ok((self.passes_line(event)? && self.extract_labels(event, false)?).then_some(&mut self.fields))
    }

    fn extract_labels(&mut self, event: &Event<'_>, is_match: bool) -> Result<bool> {
        let Self { for_labels, query, fields, work, output_names, .. } = self;
        let passes = for_labels.run(&query.stages, event, is_match, fields, work).and_then(|passes| {
            let output = fields.text_bytes() + (fields.count() + 1) * (LABEL_WORK + 2 * *output_names);
            work.spend(if passes { output } else { 0 }).map(|()| passes)
        });
        passes.map_err(|excess| excess.at(event.seq))
    }

    /// Whether [`fields`](Self::fields) gives the same for all events of a stream.
    pub(super) fn reads_only_stream(&self) -> bool {
        let Plan { reads_seq, reads_sender, .. } = &self.for_labels;
        self.query.line_filters.is_empty() && !self.for_labels.extracts() && !reads_seq && !reads_sender
    }

    pub(super) const fn reads_sender(&self) -> bool {
        self.for_labels.reads_sender
    }

    /// Begins the work on an event.
    fn passes_line(&mut self, event: &Event<'_>) -> Result<bool> {
        let Self { query, selected, decoded, work, .. } = self;
        let is_selected = match selected {
            Some((stream, is_selected)) if stream == event.stream => *is_selected,
            _ => selected.insert((event.stream.to_owned(), query.selector.matches(event.stream)?)).1,
        };
        if !is_selected {
            return Ok(false);
        }
        work.begin(event.line);
        decoded.clear();
        let fails = any_is(false, &query.line_filters, |filter| {
            Ok(any_is(true, &filter.any_of, |needle| is_in(needle, event.line, decoded, work))?
                != filter.is_negated)
        });
        fails.map(|fails| !fails).map_err(|excess| excess.at(event.seq))
    }
}

/// `decoded` is empty until a needle has had to decode the line.
fn is_in(needle: &Needle, line: &[u8], decoded: &mut Vec<u8>, work: &mut Work) -> Result<bool, Excess> {
    let is_found = |text: &[u8], work: &mut Work| match needle {
        Needle::Text(finder, _) => {
            work.spend(FILTER_WORK + text.len() / 4).map(|()| finder.find(text).is_some())
        }
        Needle::Pattern(pattern) => pattern.is_match(text, work),
    };
    if is_found(line, work)? {
        return Ok(true);
    }
    let Some(first_escape) = memchr(b'\\', line) else { return Ok(false) };
    work.spend(line.len() - first_escape)?;
    if matches!(needle, Needle::Text(_, alphabet) if alphabet.find_escape(line, line.len()).is_none()) {
        return Ok(false);
    }
    if decoded.is_empty() {
        unescape_line(line, decoded);
    }
    is_found(decoded, work)
}
