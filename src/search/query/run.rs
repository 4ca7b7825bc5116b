//! Takes one event through the selector's labels, the line filters and the stages, and charges the work of each.

use memchr::memchr;

use super::{
    Event, LabelReader, View, address,
    escapes::{unescape_but_quotes, unescape_inner, unescape_line},
    fields::{self, DETECTED_LEVEL, Fields, Wanted, detect_level, is_otlp},
    log::{
        ERROR, Expected, LabelFilter, LineFilter, LogQuery, Needle, SENDER, SEQ, STREAM, Stage, TextTest,
        has, is_reserved,
    },
    number::{Comparison, Unit, UnreadableNumber, is_blank},
    pattern::GroupCaches,
    plan::Plan,
    row_plan::Trace,
    shipped::Shipped,
    template::decolorize,
    work::{Excess, Work, fields_bytes_max},
};

/// The work of any filter, and of setting one label of a shipper.
const FILTER_WORK: usize = 10;
const PAIR_WORK: usize = 100;

/// The work for each byte of a line whose level is detected.
const LEVEL_BYTE_WORK: usize = 6;

/// How often JSON may have been put into a string: by a program, a container's runtime, and a shipper.
const WRAPPINGS_MAX: usize = 3;

/// The state of an event on its way through a query.
#[derive(Clone, Debug, Default)]
pub(super) struct Run {
    pub fields: Fields,
    /// Set if the last event has failed only for a value that is no number.
    pub unreadable: Option<UnreadableNumber>,
    pub skips_line_filters: bool,
    /// Takes the filters on fields while the event is a probe.
    pub trace: Option<Trace>,
    line: Line,
    wrapper: Option<Wrapper>,
    labels: LabelReader,
    shipped: Shipped,
    groups: GroupCaches,
    /// What a stage is writing, or a line filter is decoding.
    next: Vec<u8>,
    /// The line with its escapes decoded; empty until a filter has needed that.
    decoded: Vec<u8>,
}

/// What an event's line was taken out of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wrapper {
    Push,
    LineField,
}

#[derive(Clone, Debug, Default)]
struct Line {
    is_changed: bool,
    changed: Vec<u8>,
}

impl Line {
    fn of<'a>(&'a self, event: &Event<'a>) -> &'a [u8] {
        if self.is_changed { &self.changed } else { event.line }
    }
}

impl Run {
    /// The line after the last stage that has run.
    pub fn line<'a>(&'a self, event: &Event<'a>) -> &'a [u8] {
        self.line.of(event)
    }

    pub fn capacity_bytes(&self) -> usize {
        self.fields.capacity_bytes()
            + self.line.changed.capacity()
            + self.next.capacity()
            + self.decoded.capacity()
            + self.labels.capacity_bytes()
            + self.shipped.capacity_bytes()
            + self.groups.memory_bytes()
    }

    /// Whether an event of a chosen stream matches. Filters are skipped for an event that `is_match` already.
    pub fn passes(
        &mut self,
        query: &LogQuery,
        plan: &Plan,
        event: &Event<'_>,
        is_match: bool,
        work: &mut Work,
    ) -> Result<bool, Excess> {
        work.begin(event.line);
        self.unreadable = None;
        if !self.begin(query, plan, event, is_match, work)? {
            return Ok(false);
        }
        let line = self.line.of(event);
        if !is_match
            && !self.skips_line_filters
            && any_is(false, &query.line_filters, |filter| {
                passes_line(filter, line, (&mut self.decoded, &mut self.next), work)
            })?
        {
            return Ok(false);
        }
        if plan.reads_stream {
            self.fields.set(STREAM, event.stream.as_bytes());
        }
        if plan.reads_seq {
            self.fields.set(SEQ, itoa::Buffer::new().format(event.seq).as_bytes());
        }
        if plan.reads_sender {
            self.fields.set(SENDER, event.sender);
        }
        let envelope = self.wrapper.and_then(|wrapper| match wrapper {
            Wrapper::Push => plan.envelope.as_ref(),
            Wrapper::LineField => plan.line_field.as_ref()?.1.as_ref(),
        });
        for (at, (stage, wanted)) in query.stages.iter().zip(&plan.wanted).enumerate() {
            if let Some(names) = envelope.filter(|_| plan.first_json == Some(at)) {
                work.spend(2 * event.line.len())?;
                self.fields.set_envelope(event.line, names);
            }
            let is_skipped = is_match && matches!(stage, Stage::Filter(_) | Stage::Line(_));
            let outcome =
                if is_skipped { Ok(true) } else { self.passes_stage(stage, wanted.as_ref(), event, work) };
            match outcome {
                Ok(true) => {}
                // The stages after an unreadable number only decide about the warning, and cannot fail the query.
                Err(_) if self.unreadable.is_some() => break,
                _ => {
                    self.unreadable = None;
                    return outcome;
                }
            }
        }
        Ok(self.unreadable.is_none())
    }

    /// Sets the shipper's labels and line, and says whether the selector chooses the event.
    fn begin(
        &mut self,
        query: &LogQuery,
        plan: &Plan,
        event: &Event<'_>,
        is_match: bool,
        work: &mut Work,
    ) -> Result<bool, Excess> {
        let (fields, bytes_max) = (&mut self.fields, fields_bytes_max(event.line.len()));
        fields.begin(bytes_max);
        fields.is_of_otlp = is_otlp(event.line);
        self.decoded.clear();
        let (is_line, selects) = (query.view == View::Line, query.selector.has_labels());
        let pushed = if is_line || selects { self.shipped.pushed(event.line) } else { None };
        if selects || is_line && plan.reads_labels {
            if let Some(labels) =
                pushed.map(|pushed| pushed.labels).or_else(|| self.labels.of_otlp(event.line))
            {
                self.shipped.set_labels(labels, fields);
            }
            fields.check()?;
        }
        if !is_match && !query.selector.passes(fields, event, work)? {
            return Ok(false);
        }
        self.wrapper = None;
        if !is_line {
            fields.begin(bytes_max);
        } else if let Some(pushed) = pushed {
            if plan.reads_labels {
                self.shipped.set_metadata(pushed.metadata, fields);
            }
            pushed.decode_line(&mut self.line.changed);
            self.wrapper = Some(Wrapper::Push);
            work.spend(event.line.len() + fields.count() * PAIR_WORK)?;
        } else if let Some((field, _)) = &plan.line_field {
            let (line, has_labels) = (&mut self.line.changed, plan.reads_labels && fields.is_of_otlp);
            let has_line = has_labels && self.shipped.read_record(field, event.line, line, fields) || {
                let taken = field.read(event.line, line);
                if plan.reads_labels {
                    field.set_others(event.line, taken, &mut self.next, fields);
                }
                taken.is_some()
            };
            self.wrapper = has_line.then_some(Wrapper::LineField);
            work.spend(3 * event.line.len() + fields.count() * PAIR_WORK)?;
        } else if let Some(wanted) = plan.unparsed.as_ref().filter(|_| fields.is_of_otlp) {
            fields.set_wrapping(event.line, wanted, None);
            work.spend(2 * event.line.len() + fields.count() * PAIR_WORK)?;
        }
        self.line.is_changed = self.wrapper.is_some();
        if is_line && plan.detects_level && fields.get(DETECTED_LEVEL).is_empty() {
            let line = self.line.of(event);
            work.spend(LEVEL_BYTE_WORK * line.len() + fields.count() * PAIR_WORK)?;
            detect_level(fields, line, &mut self.next);
            fields.add_metadata(DETECTED_LEVEL, &self.next);
        }
        fields.check().map(|()| true)
    }

    fn passes_stage(
        &mut self,
        stage: &Stage,
        wanted: Option<&Wanted>,
        event: &Event<'_>,
        work: &mut Work,
    ) -> Result<bool, Excess> {
        let Self { fields, next, decoded, unreadable, groups, trace, .. } = self;
        let (line, mut changes_line) = (self.line.of(event), stage.changes_line());
        work.spend(FILTER_WORK + if changes_line { 2 * line.len() } else { 0 })?;
        let text_bytes = fields.text_bytes();
        match stage {
            Stage::Filter(filter) if let Some(trace) = trace => return trace.note(filter, fields, work),
            Stage::Filter(filter) => {
                let outcome = judge_filter(filter, fields, work)?;
                if let Outcome::Unreadable(name, value, unit) = outcome {
                    unreadable.get_or_insert_with(|| UnreadableNumber::new(event.seq, name, value, unit));
                }
                return Ok(outcome != Outcome::Fails);
            }
            Stage::Line(filter) => return passes_line(filter, line, (decoded, next), work),
            Stage::Extract(format) => {
                let Some(wanted) = wanted else { return Ok(true) };
                fields::extract(
                    format,
                    (line, self.wrapper.map(|_| event.line)),
                    wanted,
                    (fields, groups),
                    work,
                )?;
            }
            Stage::Drop(names) | Stage::Keep(names) => {
                work.spend(fields.count() * (FILTER_WORK + 2 * names.len()))?;
                let keeps = matches!(stage, Stage::Keep(_));
                fields.retain(|name| has(names, name) == keeps || keeps && name == ERROR.as_bytes());
                if keeps && self.wrapper == Some(Wrapper::LineField) {
                    fields.show_envelope();
                }
            }
            Stage::LineFormat(template) => template.render(line, fields, work, next)?,
            Stage::Decolorize => decolorize(line, next),
            Stage::Unpack => changes_line = fields::unpack(line, fields, next),
            Stage::Set(name, template) => {
                template.render(line, fields, work, next)?;
                fields.set(name, next);
            }
            Stage::Rename { new, old } => {
                fields.get(old).clone_into(next);
                if !next.is_empty() {
                    fields.retain(|name| name != old.as_bytes());
                    fields.set(new, next);
                }
            }
        }
        if let (Some(trace), Stage::LineFormat(_) | Stage::Set(..)) = (trace, stage) {
            trace.note_formatted(next);
        }
        if changes_line {
            std::mem::swap(&mut self.line.changed, next);
            self.line.is_changed = true;
            decoded.clear();
            if !matches!(stage, Stage::Decolorize) {
                fields.begin_line();
            }
        }
        work.spend((fields.text_bytes() - text_bytes) / 4 + fields.count() * FILTER_WORK)?;
        fields.check().map(|()| true)
    }
}

fn passes_line(
    filter: &LineFilter,
    line: &[u8],
    (decoded, inner): (&mut Vec<u8>, &mut Vec<u8>),
    work: &mut Work,
) -> Result<bool, Excess> {
    // A negation decodes once and no quotes, or an event's author could hide it by quoting the text.
    if filter.is_negated {
        inner.clear();
        return Ok(!any_is(true, &filter.any_of, |needle| {
            is_in(needle, line, (inner, unescape_but_quotes), work)
        })?);
    }
    let is_match =
        any_is(true, &filter.any_of, |needle| is_in(needle, line, (decoded, unescape_line), work))?;
    // If no needle had to decode the line, no inner escape hides one either.
    if is_match || memchr(b'\\', decoded).is_none() {
        return Ok(is_match);
    }
    inner.clone_from(decoded);
    for _ in 0..WRAPPINGS_MAX {
        work.spend(inner.len())?;
        if !unescape_inner(inner) {
            break;
        }
        if any_is(true, &filter.any_of, |needle| is_found(needle, inner, work))? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether `test` gives `wanted` for any of the items.
fn any_is<T>(
    wanted: bool,
    items: impl IntoIterator<Item = T>,
    mut test: impl FnMut(T) -> Result<bool, Excess>,
) -> Result<bool, Excess> {
    for item in items {
        if test(item)? == wanted {
            return Ok(true);
        }
    }
    Ok(false)
}

/// What a filter on fields says of an event.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome<'a> {
    Passes,
    Fails,
    /// The event fails, but might pass if this value of this field could be read as a number.
    Unreadable(&'a str, &'a [u8], Unit),
}

impl From<bool> for Outcome<'_> {
    fn from(passes: bool) -> Self {
        if passes { Self::Passes } else { Self::Fails }
    }
}

/// Whether all of the items pass, or any. An unreadable number counts only where no other item decides.
fn combine<'a, T>(
    needs_all: bool,
    items: impl IntoIterator<Item = T>,
    mut judge: impl FnMut(T) -> Result<Outcome<'a>, Excess>,
) -> Result<Outcome<'a>, Excess> {
    let mut unreadable = None;
    for item in items {
        match (judge(item)?, needs_all) {
            (decisive @ Outcome::Fails, true) | (decisive @ Outcome::Passes, false) => return Ok(decisive),
            (outcome @ Outcome::Unreadable(..), _) => unreadable = unreadable.or(Some(outcome)),
            _ => {}
        }
    }
    Ok(unreadable.unwrap_or(needs_all.into()))
}

pub(super) fn judge_filter<'a>(
    filter: &'a LabelFilter,
    fields: &'a Fields,
    work: &mut Work,
) -> Result<Outcome<'a>, Excess> {
    work.spend(FILTER_WORK + 2 * fields.count())?;
    match filter {
        // Of an array, any element has to pass a test, and all have to pass a negated one.
        LabelFilter::Text(name, TextTest { is_negated, .. }) => {
            combine(*is_negated, fields.elements(name), |value| judge_value(filter, value, work))
        }
        LabelFilter::Number(name, comparison, ..) => {
            let is_negated = matches!(comparison, Comparison::NotEqual);
            combine(is_negated, fields.elements(name), |value| judge_value(filter, value, work))
        }
        LabelFilter::And(parts) => combine(true, parts, |part| judge_filter(part, fields, work)),
        LabelFilter::Or(parts) => combine(false, parts, |part| judge_filter(part, fields, work)),
    }
}

/// What a filter says of an event in which each field that it names has this one value.
#[inline]
pub(super) fn judge_value<'a>(
    filter: &'a LabelFilter,
    value: &'a [u8],
    work: &mut Work,
) -> Result<Outcome<'a>, Excess> {
    match filter {
        LabelFilter::Text(_, test) => {
            let byte_work =
                if matches!(test.expected, Expected::Address(_)) { address::BYTE_WORK } else { 0 };
            work.spend(3 * FILTER_WORK + byte_work * value.len())?;
            test.passes(value, |pattern| pattern.is_match(value, work)).map(Outcome::from)
        }
        LabelFilter::Number(name, comparison, bound, unit) => {
            work.spend(3 * FILTER_WORK + unit.byte_work() * value.len())?;
            Ok(match unit.parse(value) {
                Some(number) => comparison.holds(number.compare(*bound)).into(),
                None if is_blank(value) || is_reserved(name.as_bytes()) => Outcome::Fails,
                None => Outcome::Unreadable(name, value, *unit),
            })
        }
        LabelFilter::And(parts) => combine(true, parts, |part| judge_value(part, value, work)),
        LabelFilter::Or(parts) => combine(false, parts, |part| judge_value(part, value, work)),
    }
}

fn is_found(needle: &Needle, text: &[u8], work: &mut Work) -> Result<bool, Excess> {
    match needle {
        Needle::Text(finder, _) => {
            work.spend(FILTER_WORK + text.len() / 4).map(|()| finder.find(text).is_some())
        }
        Needle::Pattern(pattern) => pattern.is_match(text, work),
        Needle::Address(addresses) => {
            work.spend(address::BYTE_WORK * text.len()).map(|()| addresses.is_in(text))
        }
    }
}

/// `decoded` is empty until a needle has had to decode the line.
fn is_in(
    needle: &Needle,
    line: &[u8],
    (decoded, decode): (&mut Vec<u8>, impl Fn(&[u8], &mut Vec<u8>)),
    work: &mut Work,
) -> Result<bool, Excess> {
    if is_found(needle, line, work)? {
        return Ok(true);
    }
    let Some(first_escape) = memchr(b'\\', line) else { return Ok(false) };
    work.spend(line.len() - first_escape)?;
    if matches!(needle, Needle::Text(_, alphabet) if alphabet.find_escape(line, line.len()).is_none()) {
        return Ok(false);
    }
    if decoded.is_empty() {
        decode(line, decoded);
    }
    is_found(needle, decoded, work)
}
