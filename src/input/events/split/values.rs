//! The steps that take JSON: objects, and the elements of arrays and envelopes.

use types::VALUE_BYTES_MAX;

use super::{
    Emit, Layout,
    envelope::{self, Envelope, Kind, Opening},
    report::Form,
    state::{Expected, State},
    text::{Halt, Text, spans_lines},
};
use crate::events::json::{Scanner, Stop, is_json};

/// How many values at the start of a line, and how much of each after the first, are read to tell JSON from a log line.
const PREFIX_VALUES_MAX: usize = 8;
const PREFIX_VALUE_BYTES_MAX: usize = 4096;

/// The most items of an `EventList` that are noted while it is judged. kube-apiserver sends up to 400 by default.
const AUDIT_ITEMS_MAX: usize = 4096;

impl State {
    /// Takes an object, the opening of an array or envelope, or the end of a line.
    #[inline]
    pub(super) fn value(
        &mut self,
        text: Text<'_>,
        field: Option<&str>,
        emit: &mut Emit<'_>,
    ) -> Result<usize, Halt> {
        let follows_value = self.expected == Expected::NextValue || self.report.has_events();
        match text.skip_separators(0, follows_value)? {
            (at, Some(b'{')) => self.object(text, at, field, emit),
            (at, Some(b'[')) => self.array(text, at),
            (at, None) => Ok(at),
            // A line would be searched for its LF again after each lone CR.
            (at, Some(b'\r')) if self.layout == Layout::JsonLines && !text.has_cr_ends => Ok(at + 1),
            (at, Some(b'\n' | b'\r')) => {
                self.expected = Expected::LineStart;
                Ok(at + 1)
            }
            // The line is text, or a scalar behind a record separator.
            _ if self.layout == Layout::Detect && self.expected == Expected::LineStart => {
                self.layout = Layout::JsonLines;
                Ok(0)
            }
            _ => Err(Halt::Broken(0)),
        }
    }

    #[inline]
    fn object(
        &mut self,
        text: Text<'_>,
        at: usize,
        field: Option<&str>,
        emit: &mut Emit<'_>,
    ) -> Result<usize, Halt> {
        if let Some(field) = field
            && let (Some(opening), _) = text.scan(at, |scanner| envelope::named(scanner, field))?
        {
            return Ok(self.open(text, opening, field));
        }
        if text.bytes[at..].starts_with(envelope::AUDIT_LIST_HEAD)
            && let Some((items, end)) = audit_list(text, at)?
        {
            let opening = Opening::new(Kind::EventList, at + envelope::AUDIT_LIST_HEAD.len() - 1);
            self.open(text, opening, Kind::EventList.field());
            self.expected = Expected::Separator;
            for (item, is_valid) in items {
                self.report.event(item, Form::Elements, is_valid);
                emit(item, is_valid)?;
            }
            return Ok(end);
        }
        let mut scanner = text.scanner(at);
        let (scanned, end) = (scanner.value(), scanner.at);
        if end - at > envelope::LOOK_AHEAD_BYTES
            && let Some(opening) = envelope::large(&mut text.scanner(at), end - at)
        {
            return Ok(self.open(text, opening, opening.envelope.kind.field()));
        }
        let (object, is_valid) = match scanned {
            Ok(found) => found,
            Err(stop) => return self.unfinished_object(text, at, end, stop),
        };
        let is_line_start = self.expected == Expected::LineStart;
        let has_lf = text.bytes.get(end) == Some(&b'\n');
        if is_line_start && !has_lf && is_log_line(text, at, end)? {
            return Err(Halt::Broken(0));
        }
        if (!self.has_plain_object || envelope::may_be_known(object))
            && let Some(opening) = envelope::known(&mut text.scanner(at))
        {
            // S3's notifications, for example, are events that have only `Records`.
            let is_ndjson_line = self.has_plain_object && is_line_start && !spans_lines(object);
            if opening.envelope.kind != Kind::Records || !is_ndjson_line || !text.ends_line(end)? {
                return Ok(self.open(text, opening, opening.envelope.kind.field()));
            }
        }
        // The first object is enough to tell indented objects from one a line.
        let is_line = is_line_start && (self.has_plain_object || !spans_lines(object));
        self.has_plain_object = true;
        if let Some(field) = field {
            self.report.missing_field(field);
        }
        let is_line = is_line && self.layout == Layout::Detect;
        self.report.event(object, if is_line { Form::ObjectLines } else { Form::Objects }, is_valid);
        self.expected = if has_lf { Expected::LineStart } else { Expected::NextValue };
        emit(object, is_valid)?;
        Ok(end + usize::from(has_lf))
    }

    /// Opens an envelope that breaks off at `end`, so that its complete records are events.
    #[cold]
    fn unfinished_object(
        &mut self,
        text: Text<'_>,
        at: usize,
        end: usize,
        stop: Stop,
    ) -> Result<usize, Halt> {
        let is_ndjson_line = self.has_plain_object && self.expected == Expected::LineStart;
        if self.layout == Layout::Detect
            && (stop == Stop::Broken || text.is_whole)
            && let Some(opening) =
                envelope::broken(&mut Text { bytes: &text.bytes[..end], ..text }.scanner(at))
            && (opening.envelope.kind == Kind::CloudTrail || !is_ndjson_line)
        {
            return Ok(self.open(text, opening, opening.envelope.kind.field()));
        }
        Err(Halt::at(stop, end))
    }

    fn array(&mut self, text: Text<'_>, at: usize) -> Result<usize, Halt> {
        if !text.scan(at, begins_with_object)?.0 {
            if self.layout == Layout::JsonLines {
                return Err(Halt::Broken(0));
            }
            if self.is_row(text, at)? {
                self.layout = Layout::JsonLines;
                return if self.expected == Expected::LineStart { Ok(0) } else { Err(Halt::Broken(0)) };
            }
        }
        self.report.array(None);
        self.expected = Expected::Element;
        Ok(at + 1)
    }

    /// Whether an array that does not begin with an object is one event, as a line among others, and not a list of events.
    fn is_row(&mut self, text: Text<'_>, at: usize) -> Result<bool, Halt> {
        let mut scanner = text.scanner(at);
        let (scanned, end) = (scanner.value(), scanner.at);
        if end - at > VALUE_BYTES_MAX {
            return Ok(false);
        }
        let (array, _) = scanned.map_err(|stop| Halt::at(stop, end))?;
        let is_list = spans_lines(array) || array[1..].trim_ascii_start() == b"]";
        if text.ends_line(end)? {
            return match scanner.peek() {
                _ if is_list => Ok(false),
                Err(_) if !text.is_whole => Err(Halt::Cut),
                Err(_) if !self.report.has_events() => {
                    self.report.lone_array();
                    Ok(false)
                }
                _ => Ok(true),
            };
        }
        // `[1234] started` and `[][main] started` are log lines; two files that were joined are not.
        match text.skip_separators(end, true)? {
            (next, Some(b'['))
                if is_list && (spans_lines(array) || text.scan(next, begins_with_object)?.0) =>
            {
                Ok(false)
            }
            _ => Err(Halt::Broken(end)),
        }
    }

    fn open(&mut self, text: Text<'_>, opening: Opening<'_>, field: &str) -> usize {
        let Opening { envelope, at, other_field } = opening;
        self.has_event_list |= envelope.kind == Kind::EventList;
        self.report.array(Some(field));
        if let Some(name) = other_field {
            self.report.left_out(name);
        }
        if text.bytes[at..].starts_with(b"null") {
            self.expected = Expected::EnvelopeEnd(envelope);
            return at + b"null".len();
        }
        (self.expected, self.envelope) = (Expected::Element, Some(envelope));
        at + 1
    }

    pub(super) fn element(&mut self, text: Text<'_>, emit: &mut Emit<'_>) -> Result<usize, Halt> {
        let read = text.scan(0, |scanner| match scanner.peek()? {
            b']' => Ok(None),
            _ => scanner.value().map(Some),
        });
        let (element, end) = read?;
        self.expected = Expected::Separator;
        if let Some((element, is_valid)) = element {
            if self.envelope.is_none()
                && element.starts_with(b"{")
                && envelope::may_be_known(element)
                && let Some(opening) = envelope::known(&mut Scanner::new(element, true))
            {
                self.report.envelope_in_array(opening.envelope.kind.field());
            }
            self.report.event(element, Form::Elements, is_valid);
            emit(element, is_valid)?;
        }
        Ok(end)
    }

    pub(super) fn separator(&mut self, text: Text<'_>) -> Result<usize, Halt> {
        let (token, end) = text.scan(0, Scanner::token)?;
        self.expected = match token {
            b',' => Expected::Element,
            b']' => self.envelope.take().map_or(Expected::NextValue, Expected::EnvelopeEnd),
            _ => return Err(Halt::Broken(end)),
        };
        Ok(end)
    }

    pub(super) fn envelope_end(
        &mut self,
        text: Text<'_>,
        envelope: Envelope,
        emit: &mut Emit<'_>,
    ) -> Result<usize, Halt> {
        let (other_field, end) = text.scan(0, |scanner| envelope.end(scanner))?;
        self.expected = Expected::NextValue;
        match (other_field, envelope.kind) {
            (None, _) | (_, Kind::EventList) => {}
            (Some(name), Kind::Named) => self.report.left_out(name),
            // Nobody asked to leave these fields out, and the route has no warnings.
            (Some(_), Kind::Records | Kind::CloudTrail) => {
                let fields = [b"{", &text.bytes[..end].trim_ascii_start()[1..]].concat();
                let is_valid = is_json(&fields);
                self.report.fields_after_records();
                self.report.event(&fields, Form::Objects, is_valid);
                emit(&fields, is_valid)?;
            }
        }
        Ok(end)
    }
}

/// Elements of an array, each with whether it is valid.
type Items<'a> = Vec<(&'a [u8], bool)>;

/// Judges and splits a request of kube-apiserver by one scan, once its line is complete. Returns the items and the offset of the
/// bracket behind them. Any other object is left to the general rules.
fn audit_list(text: Text<'_>, at: usize) -> Result<Option<(Items<'_>, usize)>, Halt> {
    let rest = &text.bytes[at..];
    if !text.is_whole && rest.len() <= envelope::LOOK_AHEAD_BYTES && !spans_lines(rest) {
        return Err(Halt::Cut);
    }
    let (mut scanner, mut items) = (text.scanner(at + envelope::AUDIT_LIST_HEAD.len()), Vec::new());
    // The items lie within the list and its array.
    scanner.depth_max -= 2;
    while items.len() < AUDIT_ITEMS_MAX
        && let Ok(item) = scanner.value()
    {
        items.push(item);
        if scanner.token() != Ok(b',') {
            let end = scanner.at - 1;
            let is_list =
                text.bytes[end..].starts_with(b"]}\n") || text.is_whole && text.bytes[end..] == *b"]}";
            return Ok(is_list.then_some((items, end)));
        }
    }
    Ok(None)
}

/// Whether the first element of an array is an object.
fn begins_with_object(scanner: &mut Scanner<'_>) -> Result<bool, Stop> {
    scanner.token()?;
    if scanner.peek()? == b'{' { scanner.value().map(|_| true) } else { Ok(false) }
}

/// Whether text follows the object that begins a line, as in `{} [12] INFO started`.
fn is_log_line(text: Text<'_>, mut start: usize, mut end: usize) -> Result<bool, Halt> {
    for _ in 0..PREFIX_VALUES_MAX {
        if text.bytes[end..].starts_with(b"{\"")
            || text.ends_line(end)?
            || spans_lines(&text.bytes[start..end])
        {
            break;
        }
        let (next, Some(b'{' | b'[')) = text.skip_separators(end, true)? else { return Ok(true) };
        let limit = next + PREFIX_VALUE_BYTES_MAX;
        let window = Text { bytes: &text.bytes[..text.bytes.len().min(limit)], ..text };
        (start, end) = match window.scan(next, Scanner::value) {
            Ok((_, end)) => (next, end),
            Err(Halt::Cut) if !text.is_whole && text.bytes.len() < limit => return Err(Halt::Cut),
            Err(Halt::Broken(len)) => {
                let read = &text.bytes[next..len];
                return Ok(!read.starts_with(b"{\"") && !spans_lines(read));
            }
            Err(_) => break,
        };
    }
    Ok(false)
}
