//! What the values of an OpenTelemetry event are to a query, so that a [table](crate::table) can cut the event and leave some out.

use super::{
    super::{Raw, cursor::Cursor},
    EVENT_NAME, Member, is, pair,
};

/// A value in an OpenTelemetry event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    /// The lists `resourceLogs`, `scopeLogs` and `logRecords`.
    Resources,
    Scopes,
    Records,
    /// A resource or a scope, which many records share.
    Shared,
    /// The list of a record's attributes, and the content of one.
    Attributes,
    Attribute,
    /// A record's body, and its `stringValue`.
    Body,
    BodyText,
    /// The body's `kvlistValue`, the list of pairs in that, and the content of one.
    BodyMap,
    BodyPairs,
    BodyMember,
    /// A member of the record that gives the field of this name.
    Field(&'static str),
    /// The record's timestamp or observed time.
    Time,
    /// Only a path that begins with `resourceLogs` can read it.
    Ignored,
    /// It matters wherever its parent does.
    Other,
}

impl Part {
    /// The part that has this key in this one.
    pub(crate) fn member(self, key: &str) -> Self {
        let key = Raw::Plain(key.as_bytes());
        let has_name = |name: &str| is(key, name);
        match self {
            Self::Resources if has_name("resource") => Self::Shared,
            Self::Resources if has_name("scopeLogs") => Self::Scopes,
            Self::Scopes if has_name("scope") => Self::Shared,
            Self::Scopes if has_name("logRecords") => Self::Records,
            Self::Resources | Self::Scopes => Self::Ignored,
            Self::Records => match Member::of(key) {
                Some(Member::Attributes) => Self::Attributes,
                Some(Member::Body) => Self::Body,
                Some(Member::Time(_)) => Self::Time,
                Some(Member::Text(name) | Member::Number(name)) => Self::Field(name),
                Some(Member::EventName) => Self::Field(EVENT_NAME),
                None => Self::Ignored,
            },
            Self::Attributes => Self::Attribute,
            Self::Body if has_name("stringValue") => Self::BodyText,
            Self::Body if has_name("kvlistValue") => Self::BodyMap,
            Self::BodyMap if has_name("values") => Self::BodyPairs,
            Self::BodyPairs => Self::BodyMember,
            _ => Self::Other,
        }
    }
}

/// Appends a resource or a scope with only the attributes whose keys are kept. None for a flaw.
pub(in crate::query) fn push_shared(
    object: &[u8],
    keeps_other_members: bool,
    mut is_kept: impl FnMut(&[u8]) -> bool,
    out: &mut Vec<u8>,
) -> Option<()> {
    out.push(b'{');
    Cursor::new(object).members(|cursor, key| {
        let start = out.len();
        out.extend(b"\"".iter().chain(key.bytes()).chain(b"\":"));
        let is_needed = if is(key, "attributes") {
            push_pairs(cursor, &mut is_kept, out)?;
            !out.ends_with(b"[]")
        } else {
            out.extend_from_slice(cursor.text_of(Cursor::skip)?);
            keeps_other_members
        };
        out.push(b',');
        out.truncate(if is_needed { out.len() } else { start });
        Some(())
    })?;
    out.pop_if(|last| *last == b',');
    out.push(b'}');
    Some(())
}

/// Appends a list of attributes with only those whose keys are kept. None for a flaw.
pub(in crate::query) fn push_attributes(
    list: &[u8],
    mut is_kept: impl FnMut(&[u8]) -> bool,
    out: &mut Vec<u8>,
) -> Option<()> {
    push_pairs(&mut Cursor::new(list), &mut is_kept, out)
}

fn push_pairs(
    cursor: &mut Cursor<'_>,
    is_kept: &mut impl FnMut(&[u8]) -> bool,
    out: &mut Vec<u8>,
) -> Option<()> {
    out.push(b'[');
    cursor.elements(|cursor| {
        let mut key = None;
        let text = cursor.text_of(|cursor| pair(cursor).map(|(name, _)| key = name))?;
        if key.is_some_and(|key| is_kept(key.bytes())) {
            out.extend_from_slice(text);
            out.push(b',');
        }
        Some(())
    })?;
    out.pop_if(|last| *last == b',');
    out.push(b']');
    Some(())
}
