//! `| json` on an OpenTelemetry event, whose content lies in arrays:
//!
//! ```text
//! {"resourceLogs":[{"resource":{"attributes":PAIRS},"scopeLogs":[{"logRecords":[{"body":VALUE,"attributes":PAIRS}]}]}]}
//! PAIRS = [{"key":"service.name","value":VALUE}]        VALUE = {"stringValue":"a"} or {"kvlistValue":{"values":PAIRS}}
//! ```

use super::{Fields, Raw, Wanted, cursor::Cursor};

/// Lists of pairs that are nested deeper give no labels. Each level reads its content once more.
const DEPTH_MAX: usize = 24;

const RECORD_FIELDS: [&str; 3] = ["severity_text", "trace_id", "span_id"];
const SCALARS: [&str; 5] = ["string_value", "int_value", "bool_value", "double_value", "bytes_value"];

/// Whether a key is this name, in camel case or, as collectors also accept, in snake case.
fn is(key: Raw<'_>, name: &str) -> bool {
    fn letters(text: &[u8]) -> impl Iterator<Item = u8> {
        text.iter().filter(|byte| **byte != b'_').map(u8::to_ascii_lowercase)
    }
    letters(key.bytes()).eq(letters(name.as_bytes()))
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
                member(cursor, "attributes", |cursor| pairs(cursor, 0, wanted, fields))
            } else if is(key, "scope_logs") {
                cursor.elements(|cursor| {
                    member(cursor, "log_records", |cursor| {
                        cursor.elements(|cursor| record(cursor, wanted, fields))
                    })
                })
            } else {
                cursor.skip()
            }
        })
    })
}

fn record(cursor: &mut Cursor<'_>, wanted: &Wanted, fields: &mut Fields) -> Option<()> {
    cursor.members(|cursor, key| {
        if is(key, "attributes") {
            pairs(cursor, 0, wanted, fields)?;
        } else if is(key, "body") {
            fields.extend_name(Raw::Plain(b"body"));
            any_value(cursor, 0, wanted, fields)?;
        } else if let Some(name) = RECORD_FIELDS.iter().find(|name| is(key, name)) {
            fields.extend_name(Raw::Plain(name.as_bytes()));
            scalar(cursor, wanted, fields)?;
        } else {
            cursor.skip()?;
        }
        fields.name.clear();
        Some(())
    })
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

/// The resource's `service.name`, if this is an OpenTelemetry event.
#[inline]
pub(in crate::query) fn service_name(event: &[u8]) -> Option<Vec<u8>> {
    let (mut cursor, mut found) = (Cursor::new(event.strip_prefix(br#"{"resourceLogs":["#)?), None);
    let mut attribute = |cursor: &mut Cursor<'_>| match pair(cursor)? {
        (Some(name), Some(value)) if name.bytes() == b"service.name" => {
            member(&mut Cursor::new(value), "string_value", |cursor| {
                Raw::of_json(cursor.text_of(Cursor::skip)?)?.push_to(found.insert(Vec::new()));
                // Ends the walk.
                None
            })
        }
        _ => Some(()),
    };
    member(&mut cursor, "resource", |cursor| {
        member(cursor, "attributes", |cursor| cursor.elements(&mut attribute))
    });
    found
}

fn pairs(cursor: &mut Cursor<'_>, depth: usize, wanted: &Wanted, fields: &mut Fields) -> Option<()> {
    let prefix_len = fields.name.len();
    cursor.elements(|cursor| {
        if let (Some(name), Some(value)) = pair(cursor)?
            && wanted.may_continue(prefix_len, name.bytes())
        {
            fields.extend_name(name);
            any_value(&mut Cursor::new(value), depth, wanted, fields)?;
            fields.name.truncate(prefix_len);
        }
        Some(())
    })
}

fn any_value(cursor: &mut Cursor<'_>, depth: usize, wanted: &Wanted, fields: &mut Fields) -> Option<()> {
    let name_len = fields.name.len();
    cursor.members(|cursor, key| {
        if SCALARS.iter().any(|name| is(key, name)) {
            scalar(cursor, wanted, fields)?;
        } else if is(key, "kvlist_value") && depth < DEPTH_MAX && fields.nest(wanted) {
            member(cursor, "values", |cursor| pairs(cursor, depth + 1, wanted, fields))?;
        } else {
            cursor.skip()?;
        }
        fields.name.truncate(name_len);
        Some(())
    })
}

fn scalar(cursor: &mut Cursor<'_>, wanted: &Wanted, fields: &mut Fields) -> Option<()> {
    if let Some(value) = Raw::of_json(cursor.text_of(Cursor::skip)?) {
        fields.set_named(value, wanted);
    }
    Some(())
}
