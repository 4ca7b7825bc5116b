//! The labels of one event, and the parsers that extract them from its line.

mod cursor;
mod json;
mod level;
mod line;
mod logfmt;
mod otlp;
mod path;
mod shape;
mod table;
mod walk;

pub(crate) use self::otlp::slim::Part;
pub(super) use self::otlp::{
    BODY,
    slim::{push_attributes, push_shared},
};
pub(super) use self::{
    json::unpack,
    level::{DETECTED_LEVEL, LEVEL, detect_level},
    line::LineField,
    logfmt::is_cut_logfmt,
    otlp::{
        OTLP_TIME, OtlpHead, SEVERITY_NUMBER, TimeSource, field_at, is_new_in_version_4, is_of_request,
        is_same_in_version_4, otlp_time, resource_labels,
    },
    path::PATHS_MAX,
    shape::Shape,
    table::Fields,
    walk::{Targets, Walked, value_of},
};
pub use self::{
    otlp::{is_otlp, is_otlp_label},
    path::Path,
    table::Origin,
};
use super::{
    escapes::{push_inner_unescaped, push_unescaped},
    log::Format,
    pattern::GroupCaches,
    work::{Excess, Work},
};

/// A field with a longer name is no label. Nested names repeat their prefix, so a line could otherwise expand quadratically.
pub(super) const NAME_BYTES_MAX: usize = 256;
/// Follows the name of a field that is named like a label of the ledger or of a push.
pub(super) const EXTRACTED: &str = "_extracted";

/// The work of sorting the name of a field that `logfmt` has to leave alone.
const TAKEN_WORK: usize = 100;

/// Whether a label can have this name.
pub(super) fn is_name(text: &str) -> bool {
    text.starts_with(|first: char| !first.is_ascii_digit())
        && text.len() <= NAME_BYTES_MAX
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

/// Whether `| json` on the stored form of a push can give this name.
pub(super) fn is_of_envelope(name: &str) -> bool {
    matches!(name, "time" | "line") || name.starts_with("labels_") || name.starts_with("metadata_")
}

/// Adds the wanted fields of a line. JSON with a flaw gives `__error__`, and the fields that could be read.
pub(super) fn extract(
    format: &Format,
    (line, envelope): (&[u8], Option<&[u8]>),
    wanted: &Wanted,
    (fields, caches): (&mut Fields, &mut GroupCaches),
    work: &mut Work,
) -> Result<(), Excess> {
    fields.name.clear();
    work.spend(2 * line.len())?;
    let mut outcome = Some(());
    match format {
        Format::Json => outcome = json::extract(line, wanted, fields),
        Format::JsonPaths { names, paths } => {
            outcome = path::extract(line, envelope, (names, paths), fields, work)?.then_some(());
        }
        // Any string of a JSON line can look like pairs, and its author must not overwrite the line's other fields.
        Format::Logfmt => {
            work.spend(TAKEN_WORK * fields.keeping_taken(|fields| logfmt::extract(line, wanted, fields)))?
        }
        Format::Shape(shape) => {
            work.spend(shape.work())?;
            shape.extract(line, wanted, fields);
        }
        Format::Groups(pattern) => pattern.visit_groups(line, caches, work, |name, text| {
            fields.set_key(Raw::Plain(name.as_bytes()), Raw::Plain(text), wanted)
        })?,
    }
    fields.note_json(outcome.is_some());
    Ok(())
}

/// The names that a parser has to extract.
#[derive(Clone, Debug)]
pub(super) enum Wanted {
    All,
    Only {
        /// Sorted.
        names: Vec<Vec<u8>>,
        /// For each offset, a bit for every byte that a name has there, modulo 64.
        bytes_at: Vec<u64>,
    },
}

impl Wanted {
    /// None without names.
    pub fn only<'a>(names: impl Iterator<Item = &'a str>) -> Option<Self> {
        let mut names: Vec<_> = names.map(|name| name.as_bytes().to_vec()).collect();
        names.sort();
        let mut bytes_at = vec![0; names.iter().map(Vec::len).max()?];
        for name in &names {
            bytes_at.iter_mut().zip(name).for_each(|(bits, byte)| *bits |= 1 << (byte % 64));
        }
        Some(Self::Only { names, bytes_at })
    }

    /// A quick test of a key that would stand at this offset of a name. False only if no wanted name goes on like that.
    #[inline]
    fn may_continue(&self, offset: usize, key: &[u8]) -> bool {
        let Self::Only { bytes_at, .. } = self else { return true };
        // Only letters are sure to stand in the name as they do in the key.
        let letters = key.iter().take_while(|byte| byte.is_ascii_alphabetic());
        (offset..)
            .zip(letters)
            .all(|(at, byte)| bytes_at.get(at).is_some_and(|bits| bits >> (byte % 64) & 1 == 1))
    }

    fn has(&self, name: &[u8]) -> bool {
        let Self::Only { names, .. } = self else { return true };
        match &names[..] {
            // A test for equality looks at the lengths first, and so seldom compares bytes in vain.
            few if few.len() <= 8 => few.iter().any(|own| own == name),
            many => many.binary_search_by(|own| own.as_slice().cmp(name)).is_ok(),
        }
    }

    fn has_prefix(&self, prefix: &[u8]) -> bool {
        let Self::Only { names, .. } = self else { return true };
        let first = names.partition_point(|name| name.as_slice() < prefix);
        names.get(first).is_some_and(|name| name.starts_with(prefix))
    }
}

/// A value as it stands in a line.
#[derive(Clone, Copy)]
enum Raw<'a> {
    Plain(&'a [u8]),
    /// A number, `true` or `false` of JSON. Only exports tell it from text.
    Literal(&'a [u8]),
    Escaped(&'a [u8]),
    /// A string of JSON that was itself in a string. Filters can find it only if no more than its inner escapes are decoded.
    Inner(&'a [u8]),
}

impl<'a> Raw<'a> {
    /// A string without its quotes, or the text of any other JSON value; none for `null`.
    fn of_json(value: &'a [u8]) -> Option<Self> {
        match value {
            [b'"', text @ .., b'"'] => Some(Self::Escaped(text)),
            b"null" => None,
            _ => Some(Self::unquoted(value)),
        }
    }

    /// JSON that is neither a string nor `null`.
    const fn unquoted(json: &'a [u8]) -> Self {
        if matches!(json, [b'{' | b'[', ..]) { Self::Plain(json) } else { Self::Literal(json) }
    }

    /// The value as a part of a list, which is text however many elements it has.
    const fn listed(self) -> Self {
        if let Self::Literal(text) = self { Self::Plain(text) } else { self }
    }

    const fn bytes(self) -> &'a [u8] {
        let (Self::Plain(bytes) | Self::Literal(bytes) | Self::Escaped(bytes) | Self::Inner(bytes)) = self;
        bytes
    }

    /// Appends the value as UTF-8.
    fn push_to(self, out: &mut Vec<u8>) {
        let start = out.len();
        match self {
            Self::Plain(text) | Self::Literal(text) => out.extend_from_slice(text),
            Self::Escaped(text) => push_unescaped(text, out),
            Self::Inner(text) => push_inner_unescaped(text, out),
        }
        if !out[start..].is_ascii() && str::from_utf8(&out[start..]).is_err() {
            let invalid = out.split_off(start);
            out.extend_from_slice(String::from_utf8_lossy(&invalid).as_bytes());
        }
    }
}
