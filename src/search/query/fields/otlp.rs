//! The fields and the line of an OpenTelemetry event, whose content lies in arrays:
//!
//! ```text
//! {"resourceLogs":[{"resource":{"attributes":PAIRS},"scopeLogs":[{"logRecords":[{"body":VALUE,"attributes":PAIRS}]}]}]}
//! PAIRS = [{"key":"service.name","value":VALUE}]        VALUE = {"stringValue":"a"} or {"kvlistValue":{"values":PAIRS}}
//! ```

mod parts;
pub(super) mod slim;

pub(in crate::query) use self::parts::{OtlpHead, is_of_request};
use super::{DETECTED_LEVEL, Fields, LEVEL, Path, Raw, Wanted, cursor::Cursor, json, path::Step};
use crate::query::{escapes::push_densely_unescaped, work::fields_bytes_max};

/// Lists of pairs that are nested deeper give no labels. Each level reads its content once more.
const DEPTH_MAX: usize = 24;

/// How the server begins each event.
const START: &[u8] = br#"{"resourceLogs":["#;

/// The attributes of a resource that are labels: the default of Loki's `default_resource_attributes_as_index_labels`.
const LABELS: [&str; 18] = [
    "service.name",
    "service.namespace",
    "service.instance.id",
    "deployment.environment",
    "deployment.environment.name",
    "cloud.region",
    "cloud.availability_zone",
    "k8s.cluster.name",
    "k8s.namespace.name",
    "k8s.pod.name",
    "k8s.container.name",
    "container.name",
    "k8s.replicaset.name",
    "k8s.deployment.name",
    "k8s.statefulset.name",
    "k8s.daemonset.name",
    "k8s.cronjob.name",
    "k8s.job.name",
];

/// A record may have the name of this number in its place, so the value need not stand in the event.
pub(in crate::query) const SEVERITY_NUMBER: &str = "severity_number";

/// As a time field, this name stands for the record's timestamp, or else its observed time.
pub(in crate::query) const OTLP_TIME: &str = "timeUnixNano";
const OBSERVED_TIME: &str = "observedTimeUnixNano";

/// The name of the record's body as a field, and as a line field.
pub(in crate::query) const BODY: &str = "body";

/// The record's `eventName`, unless it has an attribute `event.name`.
const EVENT_NAME: &str = "event_name";

const RECORD_TEXTS: [&str; 3] = ["severity_text", "trace_id", "span_id"];
/// As in Loki, these are no fields where they are zero.
const RECORD_NUMBERS: [&str; 3] = [SEVERITY_NUMBER, "flags", "dropped_attributes_count"];
/// Each has this prefix as a field.
const SCOPE: &str = "scope_";
const SCOPE_FIELDS: [&str; 3] = ["name", "version", "dropped_attributes_count"];
const SCALARS: [&str; 5] = ["stringValue", "intValue", "boolValue", "doubleValue", "bytesValue"];

/// What a member of a record is. A text and a number have the name of their field, and a time its rank.
#[derive(Clone, Copy)]
enum Member {
    Time(usize),
    Text(&'static str),
    Number(&'static str),
    Body,
    Attributes,
    EventName,
}

const MEMBERS: [(&str, Member); 11] = [
    (OTLP_TIME, Member::Time(0)),
    (OBSERVED_TIME, Member::Time(1)),
    ("severityText", Member::Text(RECORD_TEXTS[0])),
    ("traceId", Member::Text(RECORD_TEXTS[1])),
    ("spanId", Member::Text(RECORD_TEXTS[2])),
    ("severityNumber", Member::Number(RECORD_NUMBERS[0])),
    ("flags", Member::Number(RECORD_NUMBERS[1])),
    ("droppedAttributesCount", Member::Number(RECORD_NUMBERS[2])),
    ("body", Member::Body),
    ("attributes", Member::Attributes),
    ("eventName", Member::EventName),
];

impl Member {
    #[inline]
    fn of(key: Raw<'_>) -> Option<Self> {
        let usual = MEMBERS.iter().find(|(name, _)| name.as_bytes() == key.bytes());
        usual.or_else(|| MEMBERS.iter().find(|(name, _)| is(key, name))).map(|(_, member)| *member)
    }
}

/// The key of a VALUE's content, and that content.
type Content<'a> = (Raw<'a>, &'a [u8]);

/// What a record has beside its fields.
#[derive(Default)]
pub(in crate::query) struct Record<'a> {
    /// The digits of its timestamp and of its observed time.
    times: [Option<&'a [u8]>; 2],
    /// The bodies that were kept apart from the fields, and the last one's VALUE.
    bodies: usize,
    body: Option<(&'a [u8], Content<'a>)>,
}

/// Where a record has the time that a time field names.
#[derive(Clone, Debug)]
pub(in crate::query) enum TimeSource {
    /// The first of its times that is set, from this rank on.
    Stamp(usize),
    Field(String),
}

impl TimeSource {
    pub fn of(path: &Path) -> Option<Self> {
        let Some(Step::Key(last)) = path.steps().last() else { return None };
        match Member::of(Raw::Plain(last)) {
            Some(Member::Time(rank)) => Some(Self::Stamp(rank)),
            _ => field_at(path).map(Self::Field),
        }
    }
}

/// Whether a key is this name, in camel case or, as collectors also accept, in snake case.
#[inline]
fn is(key: Raw<'_>, name: &str) -> bool {
    fn letters(text: &[u8]) -> impl Iterator<Item = u8> {
        text.iter().filter(|byte| **byte != b'_').map(u8::to_ascii_lowercase)
    }
    key.bytes() == name.as_bytes() || letters(key.bytes()).eq(letters(name.as_bytes()))
}

/// Calls `take` for one member of an object, and skips the others.
fn member<'a>(
    cursor: &mut Cursor<'a>,
    name: &str,
    mut take: impl FnMut(&mut Cursor<'a>) -> Option<()>,
) -> Option<()> {
    cursor.members(|cursor, key| if is(key, name) { take(cursor) } else { cursor.skip() })
}

pub(super) fn resource_logs(cursor: &mut Cursor<'_>, wanted: &Wanted, fields: &mut Fields) -> Option<()> {
    cursor.elements(|cursor| {
        cursor.members(|cursor, key| {
            if is(key, "resource") {
                member(cursor, "attributes", |cursor| pairs(cursor, 0, &[], wanted, fields))
            } else if is(key, "scopeLogs") {
                cursor.elements(|cursor| {
                    cursor.members(|cursor, key| match key {
                        _ if is(key, "logRecords") => {
                            cursor.elements(|cursor| record(cursor, false, wanted, fields).map(drop))
                        }
                        _ if is(key, "scope") => scope(cursor, wanted, fields),
                        _ => cursor.skip(),
                    })
                })
            } else {
                cursor.skip()
            }
        })
    })
}

fn scope(cursor: &mut Cursor<'_>, wanted: &Wanted, fields: &mut Fields) -> Option<()> {
    cursor.members(|cursor, key| {
        if is(key, "attributes") {
            // The columns of earlier releases lack a scope's attributes, and still have to serve Grafana's histogram.
            pairs(cursor, 0, &[LEVEL, DETECTED_LEVEL], wanted, fields)?;
        } else if let Some(name) = SCOPE_FIELDS.iter().find(|name| is(key, name)) {
            fields.name.extend(SCOPE.bytes().chain(name.bytes()));
            match Raw::of_json(cursor.text_of(Cursor::skip)?) {
                None | Some(Raw::Literal(b"0")) => {}
                Some(value) => fields.set_named(value, wanted),
            }
        } else {
            cursor.skip()?;
        }
        fields.name.clear();
        Some(())
    })
}

/// The number that a name such as `SEVERITY_NUMBER_ERROR2` stands for.
fn severity_named(text: &[u8]) -> Option<u8> {
    let (name, step) = match text.strip_prefix(b"SEVERITY_NUMBER_")? {
        b"UNSPECIFIED" => return Some(0),
        [name @ .., digit @ b'2'..=b'4'] => (name, digit - b'0'),
        name => (name, 1),
    };
    let mut firsts = (0..).step_by(4).zip(["TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL"]);
    firsts.find(|(_, own)| own.as_bytes() == name).map(|(before, _)| before + step)
}

/// Sets the fields of a record. Its body gives none if that `is_line`.
fn record<'a>(
    cursor: &mut Cursor<'a>,
    is_line: bool,
    wanted: &Wanted,
    fields: &mut Fields,
) -> Option<Record<'a>> {
    let (mut record, mut event_name) = (Record::default(), None);
    cursor.members(|cursor, key| {
        match Member::of(key) {
            Some(Member::Attributes) => pairs(cursor, 0, &[], wanted, fields)?,
            Some(Member::Body) if is_line => {
                let mut found = None;
                let value = cursor.text_of(|cursor| take_content(cursor, &mut found))?;
                record.body = found.map(|found| (value, found));
                record.bodies += 1;
            }
            Some(Member::Body) => {
                fields.extend_name(Raw::Plain(BODY.as_bytes()));
                any_value(cursor, 0, wanted, fields)?;
            }
            Some(Member::Text(name)) => {
                fields.name.extend_from_slice(name.as_bytes());
                scalar(cursor, wanted, fields)?;
            }
            Some(Member::Number(name)) => {
                let (mut digits, value) = (itoa::Buffer::new(), Raw::of_json(cursor.text_of(Cursor::skip)?));
                let named =
                    value.filter(|_| name == SEVERITY_NUMBER).and_then(|value| severity_named(value.bytes()));
                let value = named.map(|number| Raw::Literal(digits.format(number).as_bytes())).or(value);
                if let Some(value) = value.filter(|value| value.bytes() != b"0") {
                    fields.name.extend_from_slice(name.as_bytes());
                    fields.set_named(value, wanted);
                }
            }
            Some(Member::EventName) => {
                event_name =
                    Raw::of_json(cursor.text_of(Cursor::skip)?).filter(|name| !name.bytes().is_empty());
            }
            Some(Member::Time(rank)) => record.times[rank] = time_digits(cursor.text_of(Cursor::skip)?),
            None => cursor.skip()?,
        }
        fields.name.clear();
        Some(())
    })?;
    if let Some(name) = event_name.filter(|_| fields.is_of_otlp && fields.get(EVENT_NAME).is_empty()) {
        fields.set_key(Raw::Plain(EVENT_NAME.as_bytes()), name, wanted);
        fields.name.clear();
    }
    Some(record)
}

/// None for zero, which stands for no time.
fn time_digits(text: &[u8]) -> Option<&[u8]> {
    Raw::of_json(text).map(Raw::bytes).filter(|digits| *digits != b"0")
}

/// The field that stands in for a path which the event lacks.
pub(in crate::query) fn field_at(path: &Path) -> Option<String> {
    path.name().filter(|name| name != SEVERITY_NUMBER)
}

/// These fields of an event; none without names.
pub(super) fn fields_of<'a>(event: &[u8], names: impl Iterator<Item = &'a str>) -> Option<Fields> {
    let (wanted, mut fields) = (Wanted::only(names)?, Fields::default());
    fields.begin(fields_bytes_max(event.len()));
    fields.is_of_otlp = true;
    json::extract(event, &wanted, &mut fields);
    Some(fields)
}

/// Replaces `out` with the text of an event's time, where the path of the time field leads to none.
pub(in crate::query) fn otlp_time(event: &[u8], path: &Path, out: &mut Vec<u8>) -> Option<()> {
    is_otlp(event).then_some(())?;
    let first = match TimeSource::of(path)? {
        TimeSource::Stamp(rank) => rank,
        TimeSource::Field(name) => {
            fields_of(event, [name.as_str()].into_iter())?.get(&name).clone_into(out);
            return (!out.is_empty()).then_some(());
        }
    };
    let mut times = [None; 2];
    within(&mut Cursor::new(&event[START.len() - 1..]), &["scopeLogs", "logRecords"], &mut |cursor| {
        cursor.elements(|cursor| {
            cursor.members(|cursor, key| {
                let text = cursor.text_of(Cursor::skip)?;
                if let Some(Member::Time(rank)) = Member::of(key) {
                    times[rank] = time_digits(text);
                }
                Some(())
            });
            // Ends the walk with the first record.
            None
        })
    });
    times[first..].iter().find_map(|time| *time).map(|digits| digits.clone_into(out))
}

/// The name and the value of an attribute, which may come in either order.
fn pair<'a>(cursor: &mut Cursor<'a>) -> Option<(Option<Raw<'a>>, Option<&'a [u8]>)> {
    let (mut name, mut value) = (None, None);
    cursor.members(|cursor, key| {
        let text = cursor.text_of(Cursor::skip)?;
        match key.bytes() {
            b"key" => name = Raw::of_json(text),
            b"value" => value = text.starts_with(b"{").then_some(text),
            _ => {}
        }
        Some(())
    })?;
    Some((name, value))
}

/// Whether an event is stored as OpenTelemetry's records are.
#[inline]
#[must_use]
pub fn is_otlp(event: &[u8]) -> bool {
    event.starts_with(START)
}

/// Whether the attributes of a resource can give a label of this name.
#[must_use]
pub fn is_otlp_label(name: &str) -> bool {
    LABELS.iter().any(|key| name.bytes().eq(name_of(key)))
}

/// Whether a filter before version 4 may lack what an OpenTelemetry event has under this name. So it may for an attribute of the scope.
pub(in crate::query) fn is_new_in_version_4(name: &str) -> bool {
    is_otlp_label(name)
        || RECORD_NUMBERS.contains(&name)
        || name.strip_prefix(SCOPE).is_some_and(|rest| SCOPE_FIELDS.contains(&rest))
}

/// Whether a filter of version 4 has all that an OpenTelemetry event has under this name. It lacks arrays, so those give no such field.
pub(in crate::query) fn is_same_in_version_4(name: &str) -> bool {
    [LEVEL, DETECTED_LEVEL, SEVERITY_NUMBER].contains(&name)
        || RECORD_TEXTS.contains(&name)
        || is_otlp_label(name)
}

fn name_of(key: &str) -> impl Iterator<Item = u8> {
    key.bytes().map(|byte| if byte == b'.' { b'_' } else { byte })
}

/// Calls `take` with the name and the value of each label that the event's resource has. Returns how many bytes at the start of the
/// event have decided them; none for a flawed event.
pub(in crate::query) fn resource_labels(event: &[u8], mut take: impl FnMut(&[u8], &[u8])) -> Option<usize> {
    let (mut name, mut text, mut is_taken, mut end) = (Vec::new(), Vec::new(), [false; LABELS.len()], None);
    let mut attribute = |cursor: &mut Cursor<'_>| {
        if let (Some(key), Some(value)) = pair(cursor)?
            && let Some(at) = LABELS.iter().position(|label| label.as_bytes() == key.bytes())
            && let Some(value) = scalar_in(value).filter(|value| !value.bytes().is_empty())
            && !std::mem::replace(&mut is_taken[at], true)
        {
            name.extend(name_of(LABELS[at]));
            value.push_to(&mut text);
            take(&name, &text);
            name.clear();
            text.clear();
        }
        Some(())
    };
    member(&mut Cursor::new(event.strip_prefix(START)?), "resource", |cursor| {
        member(cursor, "attributes", |cursor| cursor.elements(&mut attribute))?;
        end = Some(event.len() - cursor.left_bytes());
        // Ends the walk.
        None
    });
    end
}

fn pairs(
    cursor: &mut Cursor<'_>,
    depth: usize,
    ignored: &[&str],
    wanted: &Wanted,
    fields: &mut Fields,
) -> Option<()> {
    let prefix_len = fields.name.len();
    cursor.elements(|cursor| {
        if let (Some(name), Some(value)) = pair(cursor)?
            && wanted.may_continue(prefix_len, name.bytes())
        {
            fields.extend_name(name);
            if ignored.iter().all(|other| other.as_bytes() != fields.name) {
                any_value(&mut Cursor::new(value), depth, wanted, fields)?;
            }
            fields.name.truncate(prefix_len);
        }
        Some(())
    })
}

fn any_value(cursor: &mut Cursor<'_>, depth: usize, wanted: &Wanted, fields: &mut Fields) -> Option<()> {
    let name_len = fields.name.len();
    cursor.members(|cursor, key| {
        if SCALARS.iter().any(|name| is(key, name)) {
            if let Some(value) = Raw::of_json(cursor.text_of(Cursor::skip)?) {
                let digits = quoted_integer(key, value).filter(|digits| digits.trim_ascii() == *digits);
                fields.set_named(digits.map_or(value, Raw::Literal), wanted);
            }
        } else if is(key, "kvlistValue") && depth < DEPTH_MAX && fields.nest(wanted) {
            member(cursor, "values", |cursor| pairs(cursor, depth + 1, &[], wanted, fields))?;
        } else if is(key, "arrayValue")
            && fields.is_of_otlp
            && !str::from_utf8(&fields.name).is_ok_and(is_same_in_version_4)
        {
            member(cursor, "values", |cursor| array(cursor, wanted, fields))?;
        } else {
            cursor.skip()?;
        }
        fields.name.truncate(name_len);
        Some(())
    })
}

/// The digits of a VALUE's content, if that is an integer. OTLP quotes its integers.
fn quoted_integer<'a>(key: Raw<'_>, content: Raw<'a>) -> Option<&'a [u8]> {
    let digits = content.bytes();
    (matches!(key.bytes(), [b'i' | b'I' | b'_', ..]) && is(key, "intValue")).then_some(())?;
    serde_json::from_slice::<i64>(digits).is_ok().then_some(digits)
}

/// Sets one field whose elements are the array's scalars.
fn array(cursor: &mut Cursor<'_>, wanted: &Wanted, fields: &mut Fields) -> Option<()> {
    let (count, mut is_first) = (fields.count(), true);
    cursor.elements(|cursor| {
        if let Some(value) = scalar_in(cursor.text_of(Cursor::skip)?) {
            if std::mem::take(&mut is_first) {
                fields.set_named(value.listed(), wanted);
            } else if fields.count() > count {
                fields.add_element(value);
            }
        }
        Some(())
    })
}

/// The content of a VALUE, unless that is a map or an array.
fn scalar_in(value: &[u8]) -> Option<Raw<'_>> {
    Raw::of_json(content(value).filter(|(kind, _)| SCALARS.iter().any(|name| is(*kind, name)))?.1)
}

fn scalar(cursor: &mut Cursor<'_>, wanted: &Wanted, fields: &mut Fields) -> Option<()> {
    if let Some(value) = Raw::of_json(cursor.text_of(Cursor::skip)?) {
        fields.set_named(value, wanted);
    }
    Some(())
}

/// The VALUE that is the record's body. None if there are several, since one line would hide the others.
pub(super) fn body(event: &[u8]) -> Option<&[u8]> {
    let (mut found, mut count) = (None, 0);
    Cursor::new(event).members(|cursor, key| {
        if key.bytes() != b"resourceLogs" {
            return cursor.skip();
        }
        within(cursor, &["scopeLogs", "logRecords", "body"], &mut |cursor| {
            (found, count) = (cursor.text_of(Cursor::skip), count + 1);
            found.map(drop)
        })
    });
    found.filter(|_| count == 1)
}

/// Calls `take` for the values behind some names, each of which is a member of the objects in an array.
fn within<'a>(
    cursor: &mut Cursor<'a>,
    names: &[&str],
    take: &mut impl FnMut(&mut Cursor<'a>) -> Option<()>,
) -> Option<()> {
    let Some((name, inner)) = names.split_first() else { return take(cursor) };
    cursor.elements(|cursor| member(cursor, name, |cursor| within(cursor, inner, take)))
}

fn content(value: &[u8]) -> Option<Content<'_>> {
    let mut found = None;
    take_content(&mut Cursor::new(value), &mut found);
    found
}

/// Takes a VALUE. What is `found` before a flaw stays.
fn take_content<'a>(cursor: &mut Cursor<'a>, found: &mut Option<Content<'a>>) -> Option<()> {
    cursor.members(|cursor, key| {
        let text = cursor.text_of(Cursor::skip)?;
        if text != b"null" && SCALARS.iter().chain(&["kvlistValue", "arrayValue"]).any(|name| is(key, name)) {
            *found = Some((key, text));
        }
        Some(())
    })
}

/// Appends a body as a line: a string as it is, and as in Loki, a map or an array as plain JSON.
pub(super) fn push_line(body: &[u8], out: &mut Vec<u8>) -> Option<()> {
    push_content(body, content(body)?, out)
}

/// As [`push_line`], given the body's content.
fn push_content(body: &[u8], (_, text): Content<'_>, out: &mut Vec<u8>) -> Option<()> {
    match Raw::of_json(text)? {
        Raw::Escaped(text) => push_densely_unescaped(text, out),
        _ => push_json(body, 0, out),
    }
    Some(())
}

/// Appends a VALUE as plain JSON. This adds nothing but punctuation, so that the line has no word which the filters lack.
fn push_json(value: &[u8], depth: usize, out: &mut Vec<u8>) {
    let Some((key, text)) = content(value) else { return out.extend_from_slice(br#""""#) };
    let is_map = is(key, "kvlistValue");
    if depth == DEPTH_MAX || !is_map && !is(key, "arrayValue") {
        let digits = Raw::of_json(text).and_then(|value| quoted_integer(key, value));
        return out.extend_from_slice(digits.unwrap_or(text));
    }
    out.push(if is_map { b'{' } else { b'[' });
    member(&mut Cursor::new(text), "values", |cursor| {
        cursor.elements(|cursor| {
            let value = if is_map {
                let (Some(Raw::Escaped(name)), value) = pair(cursor)? else { return Some(()) };
                out.extend(b"\"".iter().chain(name).chain(b"\":"));
                value.unwrap_or_default()
            } else {
                cursor.text_of(Cursor::skip)?
            };
            push_json(value, depth + 1, out);
            out.push(b',');
            Some(())
        })
    });
    out.pop_if(|last| *last == b',');
    out.push(if is_map { b'}' } else { b']' });
}
