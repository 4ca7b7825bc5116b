//! A push request in JSON: `{"streams":[{"stream":{LABELS},"values":[["NANOSECONDS","LINE",{METADATA}]]}]}`.
//!
//! A walk passes each entry once, so it can find a request broken after some of its parts. The error does not depend on that
//! order: invalid JSON comes first, and a fault of an object comes before those within its members.

use base::wire::{json::plain_bytes, unescape::unescape};
use chrono::DateTime;
use types::error::{Error, Result};

use super::{Entry, Pairs, Part, Text, digits, malformed, push_code_point};
use crate::events::json::{Scanner, members};

pub(super) fn walk<'a>(body: &'a [u8], each: &mut dyn FnMut(Part<'a>) -> Result<()>) -> Result<()> {
    let mut scanner = Scanner::new(body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(body), true);
    let mut again = scanner.clone();
    let walked = fields(&mut scanner, ["streams"], |_, scanner| {
        elements(scanner, "\"streams\"", |scanner| {
            fields(scanner, ["stream", "values"], |name, scanner| match name {
                "stream" => each(Part::Labels(value(scanner)?)),
                _ => elements(scanner, "\"values\"", |scanner| each(Part::Entry(value(scanner)?))),
            })
        })
    });
    let is_whole = walked.is_ok() && scanner.peek().is_err();
    if is_whole || (again.value().is_ok() && again.peek().is_err()) { walked } else { Err(invalid(&again)) }
}

fn invalid(scanner: &Scanner<'_>) -> Error {
    malformed(format_args!("invalid JSON at byte {}", scanner.at))
}

fn value<'a>(scanner: &mut Scanner<'a>) -> Result<&'a [u8]> {
    scanner.value().map(|(value, _)| value).map_err(|_| invalid(scanner))
}

/// Takes an object, and lets `take` take the values of these members in the order of `names`. Each must come once, or the
/// request would lose something.
fn fields<'a, const N: usize>(
    scanner: &mut Scanner<'a>,
    names: [&str; N],
    mut take: impl FnMut(&str, &mut Scanner<'a>) -> Result<()>,
) -> Result<()> {
    let (mut starts, mut counts) = ([0; N], [0_usize; N]);
    let (mut taken, mut result, mut inner) = (0, Ok(()), scanner.clone());
    if scanner.peek() == Ok(b'{') {
        items(scanner, b'}', |scanner| {
            let name = value(scanner)?;
            if !name.starts_with(b"\"") || scanner.token() != Ok(b':') {
                return Err(invalid(scanner));
            }
            let name = text(name);
            if let Some(at) = names.iter().position(|known| *name == *known.as_bytes()) {
                (starts[at], inner) = (scanner.at, scanner.clone());
                counts[at] += 1;
                if at == taken && result.is_ok() {
                    taken += 1;
                    result = take(names[at], scanner);
                    if result.is_ok() {
                        return Ok(());
                    }
                    *scanner = inner.clone();
                }
            }
            value(scanner).map(drop)
        })?;
    }
    if let Some(at) = counts.iter().position(|count| *count != 1) {
        return Err(malformed(format_args!("expected an object with one {:?}", names[at])));
    }
    result?;
    // These members came before their turn.
    names.into_iter().zip(starts).skip(taken).try_for_each(|(name, start)| {
        inner.at = start;
        take(name, &mut inner)
    })
}

/// Takes an array, and lets `take` take each element.
fn elements<'a>(
    scanner: &mut Scanner<'a>,
    what: &str,
    take: impl FnMut(&mut Scanner<'a>) -> Result<()>,
) -> Result<()> {
    if scanner.peek() == Ok(b'[') {
        return items(scanner, b']', take);
    }
    is_filled(value(scanner)?, b'[', format_args!("{what} must be an array")).map(drop)
}

/// Takes the container whose opener is the next byte, and lets `take` take what stands between its commas.
fn items<'a>(
    scanner: &mut Scanner<'a>,
    closer: u8,
    mut take: impl FnMut(&mut Scanner<'a>) -> Result<()>,
) -> Result<()> {
    scanner.at += 1;
    if scanner.peek() == Ok(closer) {
        scanner.at += 1;
        return Ok(());
    }
    scanner.depth_max -= 1;
    loop {
        take(scanner)?;
        match scanner.token() {
            Ok(b',') => {}
            Ok(token) if token == closer => break,
            _ => return Err(invalid(scanner)),
        }
    }
    scanner.depth_max += 1;
    Ok(())
}

/// Go writes an empty list or map as `null`.
fn is_filled(value: &[u8], opener: u8, expected: std::fmt::Arguments<'_>) -> Result<bool> {
    match value {
        b"null" => Ok(false),
        _ if value.first() == Some(&opener) => Ok(true),
        _ => Err(malformed(expected)),
    }
}

pub(super) fn pairs(object: &[u8]) -> Result<Pairs<'_>> {
    let mut pairs = Pairs::default();
    if is_filled(object, b'{', format_args!("labels and metadata must be objects"))? {
        members(object).try_for_each(|(name, value)| pairs.push(text(name), text(value)))?;
    }
    Ok(pairs)
}

pub(super) fn entry(array: &[u8]) -> Result<Entry<'_>> {
    let (mut time, mut line, mut metadata, mut count) =
        (Text::default(), Text::default(), &b"null"[..], 0_usize);
    elements(&mut Scanner::new(array, true), "an entry", |scanner| {
        count += 1;
        match count {
            1 => time = take_text(scanner)?,
            2 => line = take_text(scanner)?,
            _ => metadata = value(scanner)?,
        }
        Ok(())
    })?;
    if !(2..=3).contains(&count) {
        return Err(malformed("an entry must be [time, line] or [time, line, metadata]"));
    }
    let nanos = str::from_utf8(&time).ok().and_then(|digits| digits.parse().ok());
    let nanos = nanos
        .ok_or_else(|| malformed("the time of an entry must be a whole number of nanoseconds since 1970"))?;
    Ok(Entry { time: DateTime::from_timestamp_nanos(nanos), line, metadata: pairs(metadata)? })
}

/// Takes a value of an entry, and gives its [`text`]. A valid string is decoded while its end is sought.
fn take_text<'a>(scanner: &mut Scanner<'a>) -> Result<Text<'a>> {
    if scanner.peek() == Ok(b'"') {
        let inside = &scanner.rest()[1..];
        let plain = plain_bytes(inside);
        if inside.get(plain) == Some(&b'"') {
            scanner.at += plain + 2;
            return Ok(inside[..plain].into());
        }
        let mut out = vec![0; inside.len()];
        if let Some((len, after)) = unescape(inside, &mut out) {
            scanner.at += 1 + inside.len() - after.len();
            out.truncate(len);
            // The memory for the rest of the entry is the metadata's.
            out.shrink_to_fit();
            return Ok(out.into());
        }
    }
    value(scanner).map(text)
}

/// The bytes that a string stands for. Any other value stands for its JSON, and an unknown escape for itself.
fn text(value: &[u8]) -> Text<'_> {
    let [b'"', rest @ .., b'"'] = value else { return value.into() };
    let (mut rest, mut out) = (rest, Vec::new());
    while let Some(at) = memchr::memchr(b'\\', rest) {
        out.extend_from_slice(&rest[..at]);
        let (code, len) = escape(&rest[at..]).unwrap_or((u32::from(b'\\'), 1));
        push_code_point(&mut out, code);
        rest = &rest[at + len..];
    }
    if out.is_empty() {
        return rest.into();
    }
    out.extend_from_slice(rest);
    out.into()
}

/// The code point and the length of the escape that a text begins with.
fn escape(text: &[u8]) -> Option<(u32, usize)> {
    let unit = |at: usize| digits(text.get(at..)?.strip_prefix(b"\\u")?, 4, 16);
    let byte = match *text.get(1)? {
        byte @ (b'"' | b'\\' | b'/') => byte,
        b'b' => 8,
        b'f' => 12,
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        _ => {
            return Some(match (unit(0)?, unit(6)) {
                (high @ 0xd800..0xdc00, Some(low @ 0xdc00..0xe000)) => {
                    (0x10000 + ((high - 0xd800) << 10) + (low - 0xdc00), 12)
                }
                (code, _) => (code, 6),
            });
        }
    };
    Some((byte.into(), 2))
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, sample::Index};

    use super::*;
    use crate::events::json::{DEPTH_MAX, parts};

    /// The parts of a request, each with whether it is an entry.
    type Parts<'a> = Vec<(bool, &'a [u8])>;

    /// Checks the whole request, and then each level in turn.
    fn parts_by_levels(body: &[u8]) -> Result<Parts<'_>> {
        fn field<'a>(object: &'a [u8], name: &str) -> Result<&'a [u8]> {
            let object = if object.starts_with(b"{") { object } else { b"{}" };
            let found: Vec<_> =
                members(object).filter(|member| *text(member.0) == *name.as_bytes()).collect();
            match found[..] {
                [(_, value)] => Ok(value),
                _ => Err(malformed(format_args!("expected an object with one {name:?}"))),
            }
        }
        fn list<'a>(array: &'a [u8], name: &str) -> Result<Vec<&'a [u8]>> {
            let has_any = is_filled(array, b'[', format_args!("{name:?} must be an array"))?;
            Ok(if has_any { parts(array).map(|part| part.0).collect() } else { Vec::new() })
        }
        let (mut scanner, mut found) = (Scanner::new(body, true), Vec::new());
        let request = match scanner.value() {
            Ok((request, _)) if scanner.peek().is_err() => request,
            _ => return Err(invalid(&scanner)),
        };
        for stream in list(field(request, "streams")?, "streams")? {
            found.push((false, field(stream, "stream")?));
            found.extend(list(field(stream, "values")?, "values")?.into_iter().map(|entry| (true, entry)));
        }
        Ok(found)
    }

    fn walked(body: &[u8]) -> Result<Parts<'_>> {
        let mut found = Vec::new();
        walk(body, &mut |part| {
            found.push(match part {
                Part::Labels(bytes) => (false, bytes),
                Part::Entry(bytes) => (true, bytes),
            });
            Ok(())
        })?;
        Ok(found)
    }

    /// Mostly an object with these two members, in either order.
    fn object(members: [BoxedStrategy<String>; 2]) -> impl Strategy<Value = String> {
        let order = prop_oneof![4 => Just(vec![0, 1]), 2 => Just(vec![1, 0]), 1 => prop::collection::vec(0..2usize, 0..4)];
        (members, order).prop_map(|(members, order)| {
            format!("{{{}}}", order.into_iter().map(|at| &members[at][..]).collect::<Vec<_>>().join(" ,"))
        })
    }

    fn array(name: &'static str, element: impl Strategy<Value = String> + 'static) -> BoxedStrategy<String> {
        let filled =
            prop::collection::vec(element, 0..3).prop_map(|elements| format!("[ {}]", elements.join(",")));
        prop_oneof![8 => filled, 1 => "null|1"].prop_map(move |array| format!("\"{name}\": {array}")).boxed()
    }

    fn request() -> impl Strategy<Value = String> {
        let entries = array("values", r#"\["1","[a-z]{0,70}(\\["q])?"(,\{\})?\]"#);
        let stream = object([r#""str(e|\\u0065)am":(null|\{"a":"b"\})"#.boxed(), entries]);
        object([array("streams", stream), r#""other":\[1\]"#.boxed()])
    }

    #[test]
    fn nesting_counts_from_the_start_of_the_request() {
        for (depth, is_taken) in [(DEPTH_MAX - 4, true), (DEPTH_MAX - 3, false)] {
            let entry = "[".repeat(depth) + &"]".repeat(depth);
            let body = format!(r#"{{"streams":[{{"stream":null,"values":[{entry}]}}]}}"#);
            assert_eq!(walked(body.as_bytes()).is_ok(), is_taken);
        }
    }

    proptest! {
        #[test]
        fn one_walk_finds_the_parts_and_errors_of_a_walk_by_levels(
            request in request(),
            edits in prop::collection::vec(
                (any::<Index>(), 0..2usize, prop::option::of(prop::sample::select(&b"\"\\{}[],: \n1a"[..]))),
                20,
            ),
        ) {
            for (at, removed, inserted) in edits {
                let (mut body, at) = (request.clone().into_bytes(), at.index(request.len()));
                body.splice(at..at + removed, inserted);
                prop_assert_eq!(walked(&body), parts_by_levels(&body), "{}", body.escape_ascii());
            }
        }

        #[test]
        fn a_string_is_taken_as_if_it_were_scanned_first(
            array in r#""([a-zé\t]{1,20}|(\\["\\/bfnrtq]){1,4}|\\u(00e9|0008|d83d|de00|1)){0,8}"(,\{"a":"b"\})?\]"#,
        ) {
            let mut scanners = [(); 2].map(|()| Scanner::new(array.as_bytes(), true));
            prop_assert_eq!(take_text(&mut scanners[0]), value(&mut scanners[1]).map(text));
            prop_assert_eq!(scanners[0].at, scanners[1].at);
        }
    }
}
