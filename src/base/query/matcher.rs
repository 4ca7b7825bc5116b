//! Runs a log query on one event after another. Only the fields that something reads are extracted.

use std::collections::BTreeSet;

use memchr::memchr;

use super::{
    escapes::unescape_line,
    fields::{self, Fields, Wanted},
    log::{ERROR, Format, LabelFilter, LogQuery, Needle, Number, SENDER, SEQ, STREAM, Stage, has},
};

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
    fields: Fields,
    decoded: Vec<u8>,
    /// The last stream, and whether the selector chose it.
    selected: (String, bool),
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

    /// Whether the event passes the label filters.
    fn run(&self, stages: &[Stage], event: &Event<'_>, fields: &mut Fields) -> bool {
        fields.clear();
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
            match (stage, wanted) {
                (Stage::Extract(format), Some(wanted)) => fields::extract(format, event.line, wanted, fields),
                (Stage::Filter(filter), _) if !passes(filter, fields) => return false,
                (Stage::Drop(names), _) => fields.retain(|name| !has(names, name)),
                (Stage::Keep(names), _) => fields.retain(|name| has(names, name) || name == ERROR.as_bytes()),
                _ => {}
            }
        }
        true
    }
}

fn passes(filter: &LabelFilter, fields: &Fields) -> bool {
    match filter {
        LabelFilter::Text(name, test) => test.passes(fields.get(name)),
        LabelFilter::Number(name, comparison, bound) => {
            Number::parse(fields.get(name)).is_some_and(|number| comparison.holds(number.compare(*bound)))
        }
        LabelFilter::And(parts) => parts.iter().all(|part| passes(part, fields)),
        LabelFilter::Or(parts) => parts.iter().any(|part| passes(part, fields)),
    }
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
        Self {
            for_matches: Plan::new(&query.stages, &Output::Only(Vec::new())),
            for_labels: Plan::new(&query.stages, output),
            fields: Fields::default(),
            decoded: Vec::new(),
            selected: (String::new(), query.selector.matches("")),
            query: query.clone(),
        }
    }

    /// Whether the event passes the selector and all filters.
    pub fn matches(&mut self, event: &Event<'_>) -> bool {
        self.passes_line(event) && self.for_matches.run(&self.query.stages, event, &mut self.fields)
    }

    /// The labels of a matching event, sorted by name: without `seq`, `sender` and those that are empty.
    pub fn labels(&mut self, event: &Event<'_>) -> Vec<(String, String)> {
        self.for_labels.run(&self.query.stages, event, &mut self.fields);
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        self.fields.listed(&[]).map(|(name, value)| (text(name), text(value))).collect()
    }

    /// The labels, if the event matches.
    pub(super) fn fields(&mut self, event: &Event<'_>) -> Option<&mut Fields> {
        (self.passes_line(event) && self.for_labels.run(&self.query.stages, event, &mut self.fields))
            .then_some(&mut self.fields)
    }

    /// Whether [`fields`](Self::fields) gives the same for all events of a stream.
    pub(super) fn reads_only_stream(&self) -> bool {
        let Plan { wanted, reads_seq, reads_sender, .. } = &self.for_labels;
        self.query.line_filters.is_empty()
            && wanted.iter().all(Option::is_none)
            && !reads_seq
            && !reads_sender
    }

    pub(super) const fn reads_sender(&self) -> bool {
        self.for_labels.reads_sender
    }

    fn passes_line(&mut self, event: &Event<'_>) -> bool {
        if self.selected.0 != event.stream {
            event.stream.clone_into(&mut self.selected.0);
            self.selected.1 = self.query.selector.matches(event.stream);
        }
        self.decoded.clear();
        self.selected.1
            && self.query.line_filters.iter().all(|filter| {
                filter.any_of.iter().any(|needle| is_in(needle, event.line, &mut self.decoded))
                    != filter.is_negated
            })
    }
}

/// `decoded` is empty until a needle has had to decode the line.
fn is_in(needle: &Needle, line: &[u8], decoded: &mut Vec<u8>) -> bool {
    let is_found = |text: &[u8]| match needle {
        Needle::Text(finder, _) => finder.find(text).is_some(),
        Needle::Pattern(pattern) => pattern.is_match(text),
    };
    if is_found(line) {
        return true;
    }
    let escape = match needle {
        Needle::Text(_, alphabet) => alphabet.find_escape(line, line.len()),
        Needle::Pattern(_) => memchr(b'\\', line),
    };
    if escape.is_some() && decoded.is_empty() {
        unescape_line(line, decoded);
    }
    escape.is_some() && is_found(decoded)
}
