//! `| json`: nested names joined with `_`, without arrays and nulls.

use super::{Fields, Raw, Wanted, cursor::Cursor, otlp};

pub(super) fn extract(line: &[u8], wanted: &Wanted, fields: &mut Fields) -> Option<()> {
    let mut cursor = Cursor::new(line);
    (cursor.peek()? == b'{').then_some(())?;
    object(&mut cursor, wanted, fields)?;
    cursor.end()
}

/// Each level makes the name longer, so the limit on names bounds the recursion.
fn object(cursor: &mut Cursor<'_>, wanted: &Wanted, fields: &mut Fields) -> Option<()> {
    let prefix_len = fields.name.len();
    cursor.members(|cursor, key| {
        if prefix_len == 0 && key.bytes() == b"resourceLogs" && cursor.peek()? == b'[' {
            return otlp::resource_logs(cursor, wanted, fields);
        }
        if !wanted.may_continue(prefix_len, key.bytes()) {
            return cursor.skip();
        }
        fields.extend_name(key);
        match cursor.peek()? {
            b'{' if fields.nest(wanted) => object(cursor, wanted, fields)?,
            b'{' | b'[' => cursor.skip()?,
            _ => {
                if let Some(value) = Raw::of_json(cursor.text_of(Cursor::skip)?) {
                    fields.set_named(value, wanted);
                }
            }
        }
        fields.name.truncate(prefix_len);
        Some(())
    })
}

/// `| unpack`: if the line is an object with `_entry`, puts that into `out` and makes the other strings fields.
pub(in crate::query) fn unpack(line: &[u8], fields: &mut Fields, out: &mut Vec<u8>) -> bool {
    let mut entry = None;
    let outcome = strings(line, |key, value| entry = (key.bytes() == b"_entry").then_some(value).or(entry));
    fields.note_json(outcome.is_some() || line.is_empty());
    let Some(entry) = outcome.and(entry) else { return false };
    strings(line, |key, value| {
        if key.bytes() != b"_entry" {
            fields.set_key(key, value, &Wanted::All);
        }
    });
    out.clear();
    entry.push_to(out);
    true
}

fn strings<'a>(line: &'a [u8], mut visit: impl FnMut(Raw<'a>, Raw<'a>)) -> Option<()> {
    let mut cursor = Cursor::new(line);
    (cursor.peek()? == b'{').then_some(())?;
    cursor.members(|cursor, key| {
        if let Some(value @ Raw::Escaped(_)) = Raw::of_json(cursor.text_of(Cursor::skip)?) {
            visit(key, value);
        }
        Some(())
    })
}
