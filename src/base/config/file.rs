//! Configuration files: TOML in, a layer out.
//!
//! Every value keeps the line it stood on, so that a message can name it. Values are taken in the order
//! of the file: the first mistake is the one reported.

use std::path::Path;

use toml::de::{DeTable, DeValue};
use types::error::Result;

use super::{
    kind::Raw,
    layers::{Layer, Origin, invalid, not_a_section},
    profile,
    schema::is_section,
};
use crate::wire::text::as_utf8;

/// The layer that a file on disk holds.
///
/// # Errors
/// `InvalidConfig`: the file cannot be read, is not UTF-8 or not TOML, or a setting in it is wrong.
pub fn file_layer(path: &Path) -> Result<Layer> {
    file_part_layer(path, "")
}

/// The layer of those settings of a file whose names, older ones too, begin with `prefix`; the others may be anything.
///
/// # Errors
/// As [`file_layer`].
pub fn file_part_layer(path: &Path, prefix: &str) -> Result<Layer> {
    let bytes = std::fs::read(path).map_err(|error| {
        invalid(format!("the configuration file {} cannot be read: {error}", path.display()))
    })?;
    part_layer(&bytes, prefix, |line| Origin::File { path: path.into(), line })
}

/// The layer of a built-in profile.
///
/// # Errors
/// `InvalidConfig`: there is no such profile, or its file is wrong, which a test rules out.
pub fn profile_layer(name: &str) -> Result<Layer> {
    let known = profile::ALL.iter().copied().find(|known| *known == name);
    let (Some(name), Some(text)) = (known, profile::text(name)) else {
        return Err(invalid(format!("unknown profile {name}")));
    };
    bytes_layer(text.as_bytes(), |_| Origin::Profile(name))
}

/// The layer in the bytes of a file; `origin` makes the origin of a line.
///
/// # Errors
/// `InvalidConfig`: the bytes are not UTF-8 or not TOML, or a setting in them is wrong.
pub fn bytes_layer(bytes: &[u8], origin: impl Fn(usize) -> Origin) -> Result<Layer> {
    part_layer(bytes, "", origin)
}

fn part_layer(bytes: &[u8], prefix: &str, origin: impl Fn(usize) -> Origin) -> Result<Layer> {
    let bytes = &*as_utf8(bytes, None).map_err(|why| invalid(format!("{}: {why}", origin(1))))?;
    let line_at = |offset: usize| 1 + bytes.iter().take(offset).filter(|byte| **byte == b'\n').count();
    let text = std::str::from_utf8(bytes).map_err(|error| {
        let origin = origin(line_at(error.valid_up_to()));
        invalid(format!("{origin}: invalid encoding: save the file as UTF-8 or UTF-16"))
    })?;
    // The error's own text quotes the line, which may hold a secret; its message does not.
    let table = DeTable::parse(text).map_err(|error| {
        let number = line_at(error.span().map_or(0, |span| span.start));
        let line = text.lines().nth(number - 1).unwrap_or_default();
        let strange = strange(line).map(|what| format!(" (found {what})")).unwrap_or_default();
        let message = error.message().replace('\n', ", ");
        invalid(format!("{}: invalid TOML{strange}: {message}", origin(number)))
    })?;
    let mut leaves = Vec::new();
    collect("", table.get_ref(), &mut leaves);
    leaves.retain(|leaf| leaf.name.starts_with(prefix));
    leaves.sort_by_key(|leaf| leaf.offset);
    let mut layer = Layer::default();
    for leaf in leaves {
        let origin = origin(line_at(leaf.offset));
        match leaf.raw {
            Some(raw) if !is_section(&leaf.name) => layer.add(&leaf.name, &raw, origin)?,
            _ => return Err(not_a_section(&leaf.name, &origin)),
        }
    }
    Ok(layer)
}

/// What looks right in a line that was copied from a page or a document, and is not.
fn strange(line: &str) -> Option<&'static str> {
    if line.trim_start().starts_with("```") {
        return Some("a Markdown fence");
    }
    line.chars().find_map(|c| match c {
        '\u{a0}' | '\u{2002}'..='\u{200b}' | '\u{202f}' | '\u{3000}' => Some("a non-ASCII space"),
        '\u{2018}'..='\u{201f}' | '\u{ab}' | '\u{bb}' => Some("a typographic quotation mark"),
        '\u{2013}' | '\u{2014}' => Some("a dash instead of a hyphen"),
        _ => None,
    })
}

/// A key with its value, or a table that is no section, with none.
struct Leaf {
    name: String,
    offset: usize,
    raw: Option<Raw>,
}

fn collect(prefix: &str, table: &DeTable<'_>, leaves: &mut Vec<Leaf>) {
    for (key, value) in table {
        let name =
            if prefix.is_empty() { key.get_ref().to_string() } else { format!("{prefix}.{}", key.get_ref()) };
        let offset = key.span().start;
        match value.get_ref() {
            DeValue::Table(inner) => {
                let known_as_key = super::schema::find(&name).is_some();
                if known_as_key || inner.is_empty() && !is_section(&name) {
                    leaves.push(Leaf { name, offset, raw: None });
                } else {
                    collect(&name, inner, leaves);
                }
            }
            value => leaves.push(Leaf { name, offset, raw: Some(raw(value)) }),
        }
    }
}

fn raw(value: &DeValue<'_>) -> Raw {
    match value {
        DeValue::String(text) => Raw::Text(text.to_string()),
        DeValue::Integer(number) => match i128::from_str_radix(number.as_str(), number.radix()) {
            Ok(number) => Raw::Int(number),
            Err(_) => Raw::Other("an out-of-range integer".into()),
        },
        DeValue::Boolean(value) => Raw::Bool(*value),
        DeValue::Float(number) => Raw::Other(number.as_str().into()),
        DeValue::Datetime(time) => Raw::Other(time.to_string()),
        DeValue::Array(items) => items
            .iter()
            .map(|item| item.get_ref().as_str().map(str::to_owned))
            .collect::<Option<Vec<_>>>()
            .map_or_else(|| Raw::Other("a list with values that are not strings".into()), Raw::List),
        DeValue::Table(_) => Raw::Other("a table".into()),
    }
}
