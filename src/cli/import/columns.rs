//! What the columns of a CSV file mean: which one is the key, and what becomes the value. `csv` splits the text.

use std::{borrow::Cow, collections::BTreeSet};

use base64::{Engine, prelude::BASE64_STANDARD};
use serde::Serializer;
use store::state::batch::Draft;
use types::error::Result;

use super::{csv::malformed, decoder::EVENT_KEY};

/// The columns that the command line names.
#[derive(Clone, Debug)]
pub(super) struct Columns {
    pub(super) key: String,
    /// The default is "value" in CSV, and the whole object in JSON.
    pub(super) value: Option<String>,
    pub(super) whole_row: bool,
}

/// What rows become.
#[derive(Clone, Debug)]
pub(super) enum Mapping {
    Records(Columns),
    Events,
}

/// A [`Mapping`] applied to a header.
#[derive(Debug)]
pub(super) enum Schema {
    Pair {
        key: usize,
        value: usize,
        op: Option<usize>,
        /// The columns `key_b64` and `value_b64`, as `export --records` writes them.
        base64: [Option<usize>; 2],
    },
    /// The value is a JSON object of all columns. An event has no key column.
    Object { key: Option<usize>, names: Vec<String> },
}

impl Schema {
    /// Finds the columns in a header. Adds warnings only on success.
    pub(super) fn new(mapping: &Mapping, header: &[Vec<u8>], warnings: &mut Vec<String>) -> Result<Self> {
        let Mapping::Records(columns) = mapping else {
            return Ok(Self::Object { key: None, names: field_names(header, warnings)? });
        };
        let names: Vec<_> = header.iter().map(|name| String::from_utf8_lossy(name.trim_ascii())).collect();
        let find = |wanted: &str| {
            let exact = names.iter().position(|name| name == wanted);
            exact.or_else(|| names.iter().position(|name| name.eq_ignore_ascii_case(wanted)))
        };
        let require = |wanted: &str, advice: &str| {
            find(wanted).ok_or_else(|| {
                let shown: String = names.join(", ").chars().take(200).collect();
                malformed(format!("column {wanted:?} not found in the header {shown:?}: {advice}"))
            })
        };
        let key = require(&columns.key, "use --key-column and --value-column, or --stream for events")?;
        if columns.whole_row {
            return Ok(Self::Object { key: Some(key), names: field_names(header, warnings)? });
        }
        let value =
            require(columns.value.as_deref().unwrap_or("value"), "use --value-column or --whole-row")?;
        let op = find("op").filter(|op| ![key, value].contains(op));
        let base64 = [key, value].map(|column| find(&format!("{}_b64", names[column])));
        let left_out: Vec<_> = (0..names.len())
            .filter(|column| ![Some(key), Some(value), op, base64[0], base64[1]].contains(&Some(*column)))
            .map(|column| format!("{:?}", names[column]))
            .collect();
        if !left_out.is_empty() {
            warnings
                .push(format!("columns left out: {}; --whole-row keeps all columns", left_out.join(", ")));
        }
        Ok(Self::Pair { key, value, op, base64 })
    }

    /// Adds a row that has one UTF-8 field for each column. Returns a warning, if there is one.
    pub(super) fn add(&self, row: &[Vec<u8>], draft: &mut Draft) -> Result<Option<&'static str>> {
        match self {
            Self::Object { key, names } => {
                let mut object = Vec::new();
                serde_json::Serializer::new(&mut object)
                    .collect_map(names.iter().zip(row.iter().map(|field| String::from_utf8_lossy(field))))
                    .map_err(|error| malformed(error.to_string()))?;
                draft.put(key.map_or(EVENT_KEY, |key| &row[key]), &object)?;
            }
            Self::Pair { key, value, op, base64 } => {
                let (key, value) = (&*cell(row, *key, base64[0])?, &*cell(row, *value, base64[1])?);
                match &op.map_or_else(Vec::new, |op| row[op].trim_ascii().to_ascii_lowercase())[..] {
                    b"" | b"put" => draft.put(key, value)?,
                    b"delete" if value.is_empty() => draft.delete(key)?,
                    b"delete" => {
                        return Err(malformed(
                            "a delete must not have a value: if \"op\" is data, rename the column or use --whole-row",
                        ));
                    }
                    _ => {
                        draft.put(key, value)?;
                        return Ok(Some(
                            "\"op\" is neither put nor delete and is ignored; the row is stored as a put",
                        ));
                    }
                }
            }
        }
        Ok(None)
    }
}

/// The bytes of a cell or, if the cell is empty, those of its base64 column.
fn cell(row: &[Vec<u8>], text: usize, base64: Option<usize>) -> Result<Cow<'_, [u8]>> {
    let Some(column) = base64.filter(|_| row[text].is_empty()) else { return Ok(Cow::Borrowed(&row[text])) };
    let bytes = BASE64_STANDARD.decode(&row[column]);
    bytes.map(Cow::Owned).map_err(|_| malformed(format!("column {} is not base64", column + 1)))
}

/// Distinct JSON field names for a header's columns.
fn field_names(header: &[Vec<u8>], warnings: &mut Vec<String>) -> Result<Vec<String>> {
    let given: Result<Vec<_>, _> = header.iter().map(|name| str::from_utf8(name.trim_ascii())).collect();
    let given = given.map_err(|_| {
        malformed("the header is not UTF-8: save the file as UTF-8, or try --encoding windows-1252")
    })?;
    if given.len() > 1 && given[1..].iter().all(|name| name.is_empty()) {
        return Err(malformed(
            "expected column names, but this row looks like a title: remove the lines above the column names",
        ));
    }
    let (mut names, mut taken) = (Vec::new(), BTreeSet::new());
    for (number, given) in (1..).zip(given) {
        let mut name = if given.is_empty() { format!("column_{number}") } else { given.to_owned() };
        while !taken.insert(name.clone()) {
            name = format!("{name}_{number}");
        }
        if name != given {
            warnings.push(format!("column {number} has no unique name and is stored as {name:?}"));
        }
        names.push(name);
    }
    Ok(names)
}
