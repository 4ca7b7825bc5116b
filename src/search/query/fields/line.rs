//! The line within an event that a shipper has wrapped, as a stream's setting `line_field` names it.

use super::{EXTRACTED, Fields, OtlpHead, Path, Raw, Wanted, cursor::Cursor, otlp, path::flat_steps};
use crate::query::{StreamSettings, escapes::push_densely_unescaped};

/// Docker leaves the line's end in the field of this name.
const DOCKER_LOG: &str = "log";

/// Where the events of a stream have their line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::query) struct LineField {
    keys: Vec<Vec<u8>>,
    /// What `| json` on the stored event calls the field, and the stream's time field. Like those of a push, neither is metadata.
    name: Vec<u8>,
    time_name: Option<Vec<u8>>,
}

impl LineField {
    /// None without a valid line field.
    pub fn of(settings: &StreamSettings) -> Option<Self> {
        let keys_of = |path: &Option<String>| Path::parse(path.as_deref()?)?.keys();
        let keys = keys_of(&settings.line_field)?;
        let time_name = keys_of(&settings.time_field).map(|keys| name_of(&keys));
        Some(Self { name: name_of(&keys), keys, time_name })
    }

    /// Whether `| json` on the stored event may give this name to the line, a part of it, or the time.
    pub fn owns(&self, name: &str) -> bool {
        let is_of_line = matches!(name.as_bytes().strip_prefix(&self.name[..]), Some([] | [b'_', ..]));
        is_of_line && !name.ends_with(EXTRACTED) || self.is_time(name.as_bytes())
    }

    /// Whether `| json` on the stored event gives this name to the time.
    pub fn is_time(&self, name: &[u8]) -> bool {
        self.time_name.as_deref() == Some(name)
    }

    /// Whether the line of an OpenTelemetry event is its record's body.
    pub fn is_otlp_body(&self) -> bool {
        self.is(otlp::BODY)
    }

    /// Replaces `line` with the event's line, and returns the text that it was made of. None if the event lacks the field.
    pub fn read<'a>(&self, event: &'a [u8], line: &mut Vec<u8>) -> Option<&'a [u8]> {
        line.clear();
        if self.is_otlp_body()
            && let Some(body) = otlp::body(event)
        {
            return otlp::push_line(body, line).map(|()| body);
        }
        let mut found = Found::default();
        descend(&mut Cursor::new(event), (&self.keys, false), line, &mut found);
        let found = found.nested.filter(|text| *text != b"null").or(found.flat);
        line.clear();
        match Raw::of_json(found?)? {
            Raw::Escaped(text) => push_densely_unescaped(text, line),
            other => line.extend_from_slice(other.bytes()),
        }
        if self.is(DOCKER_LOG) {
            line.pop_if(|last| *last == b'\n');
        }
        found
    }

    /// Sets the event's other fields. `taken` is what [`read`](Self::read) has returned.
    pub fn set_others(&self, event: &[u8], taken: Option<&[u8]>, buffer: &mut Vec<u8>, fields: &mut Fields) {
        let Some(taken) = taken else {
            return fields.set_wrapping(event, &Wanted::All, self.time_name.as_deref());
        };
        let start = taken.as_ptr().addr() - event.as_ptr().addr();
        buffer.clear();
        for part in [&event[..start], b"null", &event[start + taken.len()..]] {
            buffer.extend_from_slice(part);
        }
        fields.set_wrapping(buffer, &Wanted::All, self.time_name.as_deref());
        fields.reserve_names();
    }

    /// Sets what the head of an OpenTelemetry event gives, behind its labels. False for a head whose fields depend on the record, or
    /// would follow those of the record.
    pub fn set_head(&self, head: &OtlpHead, fields: &mut Fields) -> bool {
        let (added, has_renamed) =
            fields.add_wrapping(self.time_name.as_deref(), |fields| head.add_fields(fields));
        fields.reserve_names();
        added.is_some() && !has_renamed
    }

    /// Replaces `line` with the body of an event that has this head, and sets the record's fields behind those of the head. None for a
    /// flaw, and for a record without exactly one body.
    pub fn read_record(
        &self,
        head: &OtlpHead,
        event: &[u8],
        line: &mut Vec<u8>,
        fields: &mut Fields,
    ) -> Option<()> {
        let (record, _) =
            fields.add_wrapping(self.time_name.as_deref(), |fields| head.add_record(event, true, fields));
        record?.read_line(line)
    }

    fn is(&self, name: &str) -> bool {
        matches!(&self.keys[..], [only] if only == name.as_bytes())
    }
}

fn name_of(keys: &[Vec<u8>]) -> Vec<u8> {
    let mut fields = Fields::default();
    fields.extend_name(Raw::Plain(&keys.join(&b'_')));
    fields.name
}

/// The texts at a path: in nested objects, and behind a flat key.
#[derive(Default)]
struct Found<'a> {
    nested: Option<&'a [u8]>,
    flat: Option<&'a [u8]>,
}

/// Finds the texts at `keys`, up to the first flaw. Of duplicate keys the last one counts.
fn descend<'a>(
    cursor: &mut Cursor<'a>,
    (keys, is_flat): (&[Vec<u8>], bool),
    decoded: &mut Vec<u8>,
    found: &mut Found<'a>,
) -> Option<()> {
    let Some((wanted, inner)) = keys.split_first() else {
        let text = cursor.text_of(Cursor::skip);
        match is_flat {
            true => found.flat = text.filter(|text| *text != b"null").or(found.flat),
            false => found.nested = text,
        }
        return text.map(drop);
    };
    cursor.members(|cursor, key| {
        decoded.clear();
        key.push_to(decoded);
        if decoded == wanted {
            found.nested.take_if(|_| !is_flat);
            return descend(cursor, (inner, is_flat), decoded, found);
        }
        match flat_steps(decoded, keys.iter().map(Vec::as_slice)) {
            Some(steps) => descend(cursor, (&keys[steps..], true), decoded, found),
            None => cursor.skip(),
        }
    })
}
