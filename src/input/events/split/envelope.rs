//! Recognises an envelope: an object that only wraps an array of events. Each function takes a scanner at the object's brace.

use types::VALUE_BYTES_MAX;

use crate::events::json::{Scanner, Stop, members};

/// An object up to this size is judged as a whole. A larger one is judged by its start, so that it need not be held.
pub(super) const LOOK_AHEAD_BYTES: usize = 1 << 20;
/// How many objects deep a warning looks for an array of objects.
const SUSPECT_DEPTH_MAX: usize = 3;

/// What each request of kube-apiserver begins with.
pub(super) const AUDIT_LIST_HEAD: &[u8] =
    br#"{"kind":"EventList","apiVersion":"audit.k8s.io/v1","metadata":{},"items":["#;

const RECORDS: &[u8] = br#""Records""#;
const ITEMS: &[u8] = br#""items""#;
const KIND: &[u8] = br#""kind""#;
const EVENT_LIST: &[u8] = br#""EventList""#;
const API_VERSION: &[u8] = br#""apiVersion""#;
const AUDIT_GROUP: &[u8] = br#""audit.k8s.io/"#;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// `Records` whose first element is an event of CloudTrail.
    CloudTrail,
    Records,
    EventList,
    /// The user named the field.
    Named,
}

impl Kind {
    /// The field of an envelope that was not named.
    pub fn field(self) -> &'static str {
        if self == Self::EventList { "items" } else { "Records" }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Envelope {
    pub kind: Kind,
    /// How many objects are around the array.
    depth: usize,
}

/// The start of an envelope.
#[derive(Clone, Copy)]
pub(super) struct Opening<'a> {
    pub envelope: Envelope,
    /// The offset of the array, or of the `null` by which Go spells an empty one.
    pub at: usize,
    /// The first field before a named array, with its quotes.
    pub other_field: Option<&'a [u8]>,
}

impl Opening<'_> {
    pub fn new(kind: Kind, at: usize) -> Self {
        Self { envelope: Envelope { kind, depth: 1 }, at, other_field: None }
    }
}

impl Envelope {
    /// Takes what follows the array, and returns the name of the first field there.
    pub fn end<'a>(self, scanner: &mut Scanner<'a>) -> Result<Option<&'a [u8]>, Stop> {
        let mut first = None;
        for _ in 0..self.depth {
            while let Some(name) = next_name(scanner, b',')? {
                first.get_or_insert(name);
                scanner.value()?;
            }
        }
        Ok(first)
    }
}

/// Whether an object begins as a known envelope does. This runs for every event, and so reads next to nothing.
#[inline]
pub(super) fn may_be_known(object: &[u8]) -> bool {
    let fields = object[1..].trim_ascii_start();
    let begins_with = |name: &[u8], value: &[u8]| {
        let rest = fields.strip_prefix(name).and_then(|rest| rest.trim_ascii_start().strip_prefix(b":"));
        rest.is_some_and(|rest| rest.trim_ascii_start().starts_with(value))
    };
    match fields.get(1) {
        Some(b'R') => begins_with(RECORDS, b"["),
        Some(b'k') => begins_with(KIND, EVENT_LIST),
        Some(b'a') if begins_with(API_VERSION, AUDIT_GROUP) => {
            members(object).nth(1).is_some_and(|field| field.0 == ITEMS || field == (KIND, EVENT_LIST))
        }
        _ => false,
    }
}

/// Whether the first field of an object is `Records`.
#[inline]
pub(super) fn begins_with_records(object: &[u8]) -> bool {
    object.starts_with(br#"{"Records""#)
}

/// Judges a complete object: an `EventList`, or `Records` and no other field.
pub(super) fn known(scanner: &mut Scanner<'_>) -> Option<Opening<'static>> {
    let (mut count, mut is_event_list, mut array) = (0, false, None);
    while let Some(name) = next_name(scanner, if count == 0 { b'{' } else { b',' }).ok()? {
        let (at, value) = (scanner.at, scanner.value().ok()?.0);
        count += 1;
        is_event_list |= (name, value) == (KIND, EVENT_LIST);
        if matches!((name, value), (RECORDS | ITEMS, [b'[', ..]) | (ITEMS, b"null"))
            && array.replace((name, at, value)).is_some()
        {
            return None;
        }
    }
    match array? {
        (ITEMS, at, _) if is_event_list => Some(Opening::new(Kind::EventList, at)),
        (RECORDS, at, records) if count == 1 => {
            Some(Opening::new(records_kind(&mut Scanner::new(records, true)), at))
        }
        _ => None,
    }
}

/// Judges an object of at least `len` bytes by the fields before its array.
pub(super) fn large(scanner: &mut Scanner<'_>, len: usize) -> Option<Opening<'static>> {
    let (mut before, mut is_event_list) = (b'{', false);
    loop {
        let name = next_name(scanner, before).ok()??;
        let at = scanner.at;
        match (name, scanner.peek().ok()?) {
            (ITEMS, b'[') if is_event_list => return Some(Opening::new(Kind::EventList, at)),
            (RECORDS, b'[') if before == b'{' => {
                let kind = records_kind(scanner);
                // While the object could be one event, a later field may show that it is one.
                return (kind == Kind::CloudTrail || len > VALUE_BYTES_MAX).then(|| Opening::new(kind, at));
            }
            _ => {}
        }
        let value = scanner.value().ok()?.0;
        // Where fields are sorted, `kind` comes after `items`.
        let is_audit = name == API_VERSION && value.starts_with(AUDIT_GROUP);
        is_event_list |= is_audit || (name, value) == (KIND, EVENT_LIST);
        before = b',';
    }
}

/// Judges an object that breaks off: it begins with `Records`, whose first element is a complete object.
pub(super) fn broken(scanner: &mut Scanner<'_>) -> Option<Opening<'static>> {
    let name = next_name(scanner, b'{').ok()??;
    let at = scanner.at;
    if name != RECORDS || scanner.token().ok()? != b'[' || !scanner.value().ok()?.0.starts_with(b"{") {
        return None;
    }
    scanner.at = at;
    Some(Opening::new(records_kind(scanner), at))
}

/// Finds the array at a field, or at a path of fields with dots between them.
pub(super) fn named<'a>(scanner: &mut Scanner<'a>, mut path: &str) -> Result<Option<Opening<'a>>, Stop> {
    let (mut before, mut depth, mut other_field) = (b'{', 1, None);
    while let Some(name) = next_name(scanner, before)? {
        let rest = serde_json::from_slice::<String>(name).ok().and_then(|name| path.strip_prefix(&*name));
        match (rest, scanner.peek()?) {
            (Some(""), b'[') => {
                let envelope = Envelope { kind: Kind::Named, depth };
                return Ok(Some(Opening { envelope, at: scanner.at, other_field }));
            }
            (Some(rest), b'{') if rest.starts_with('.') => {
                (path, before, depth) = (&rest[1..], b'{', depth + 1)
            }
            _ => {
                other_field.get_or_insert(name);
                scanner.value()?;
                before = b',';
            }
        }
    }
    Ok(None)
}

/// The path and the size of the largest array of objects in a complete object.
pub(super) fn suspect(object: &[u8], depth: usize) -> Option<(String, usize)> {
    let arrays = members(object).filter_map(|(name, value)| {
        let (inner, len) = match value {
            [b'[', elements @ ..] if elements.trim_ascii_start().starts_with(b"{") => (None, value.len()),
            [b'{', ..] if depth + 1 < SUSPECT_DEPTH_MAX => {
                suspect(value, depth + 1).map(|(path, len)| (Some(path), len))?
            }
            _ => return None,
        };
        let name: String = serde_json::from_slice(name).ok()?;
        Some((inner.map(|path| format!("{name}.{path}")).unwrap_or(name), len))
    });
    arrays.max_by_key(|(_, len)| *len)
}

/// Takes a scanner at the bracket of `Records`.
fn records_kind(scanner: &mut Scanner<'_>) -> Kind {
    let Ok((first @ [b'{', ..], _)) = scanner.token().and_then(|_| scanner.value()) else {
        return Kind::Records;
    };
    let has = |field: &[u8]| members(first).any(|(name, _)| name == field);
    if has(br#""eventID""#) && has(br#""eventTime""#) { Kind::CloudTrail } else { Kind::Records }
}

/// Takes the brace or comma `before` a field, and the field's name. Returns the name with its quotes; none at the object's end.
fn next_name<'a>(scanner: &mut Scanner<'a>, before: u8) -> Result<Option<&'a [u8]>, Stop> {
    match scanner.token()? {
        b'}' => return Ok(None),
        token if token != before => return Err(Stop::Broken),
        _ => {}
    }
    match scanner.peek()? {
        b'}' => return scanner.token().map(|_| None),
        b'"' => {}
        _ => return Err(Stop::Broken),
    }
    let (name, _) = scanner.value()?;
    if scanner.token()? != b':' {
        return Err(Stop::Broken);
    }
    scanner.peek().map(|_| Some(name))
}
