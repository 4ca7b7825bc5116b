//! Verified records as CSV: what the ledger knows of each, the commonest fields of JSON events, and the whole value.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    fs::File,
    io::{self, BufRead, BufReader, Seek, Write},
};

use serde_json::{Value as Json, value::RawValue};

use crate::sheet;

/// The columns before and after the fields: their names here, and in a line of the bundle.
const FIRST: [(&str, &str); 5] =
    [("seq", "seq"), ("arrived", "time"), ("sender", "sender"), ("op", "op"), ("key", "key")];
const LAST: [&str; 3] = ["value", "value_b64", "key_b64"];

/// The column that marks a value which is no valid JSON object, and so has no fields.
const UNPARSED: &str = "unparsed";
/// The column with the request that has erased a value.
const ERASED: &str = "erased_by_request";

/// The fields that become columns, and those that are counted to choose them.
const COLUMNS_MAX: usize = 100;
const COUNTED_MAX: usize = 10_000;

/// A deeper object, or one with a longer path, stays one cell.
const DEPTH_MAX: usize = 3;
const PATH_BYTES_MAX: usize = 200;

type Fields = BTreeMap<String, String>;

/// Writes the lines of `records`, a file such as a bundle has, as a table with a header.
///
/// # Errors
/// Those of the two files.
pub fn write_csv(records: &File, out: &mut dyn Write) -> io::Result<()> {
    let mut counts = BTreeMap::<String, u64>::new();
    each_record(records, |_, fields| {
        for path in fields.into_keys().filter(|path| path.len() <= PATH_BYTES_MAX) {
            if counts.len() < COUNTED_MAX || counts.contains_key(&path) {
                *counts.entry(path).or_default() += 1;
            }
        }
        Ok(())
    })?;
    let mut paths: Vec<_> = counts.keys().map(String::as_str).collect();
    paths.sort_by_key(|path| (![UNPARSED, ERASED].contains(path), Reverse(counts[*path])));
    paths.truncate(COLUMNS_MAX);
    let names = FIRST.into_iter().map(|(name, _)| name).chain(paths.iter().copied()).chain(LAST);
    out.write_all(sheet::row(names, ',').as_bytes())?;
    each_record(records, |record, mut fields| {
        let own = |name: &str| match &record[name] {
            Json::Number(number) => number.to_string(),
            other => other.as_str().unwrap_or_default().to_owned(),
        };
        let cells = FIRST
            .into_iter()
            .map(|(_, name)| own(name))
            .chain(paths.iter().map(|path| fields.remove(*path).unwrap_or_default()))
            .chain(LAST.map(own));
        out.write_all(sheet::row(cells, ',').as_bytes())
    })
}

fn each_record(mut records: &File, mut visit: impl FnMut(&Json, Fields) -> io::Result<()>) -> io::Result<()> {
    records.rewind()?;
    BufReader::new(records).lines().try_for_each(|line| {
        let (record, mut fields): (Json, _) = (serde_json::from_str(&line?)?, Fields::new());
        flatten(
            record["value"].as_str().unwrap_or_default().trim_start(),
            "event".to_owned(),
            0,
            &mut fields,
        );
        let is_unparsed = fields.remove("event").is_some();
        if let Some(request) = record["erased"]["request"].as_u64() {
            fields.insert(ERASED.to_owned(), request.to_string());
        } else if is_unparsed {
            fields.insert(UNPARSED.to_owned(), "true".to_owned());
        }
        visit(&record, fields)
    })
}

fn flatten(json: &str, path: String, depth: usize, fields: &mut Fields) {
    if json.starts_with('{')
        && depth < DEPTH_MAX
        && path.len() < PATH_BYTES_MAX
        && let Ok(members) = serde_json::from_str::<BTreeMap<String, &RawValue>>(json)
    {
        for (name, value) in members {
            // The key "a.b" must not take the cell of the field b in a.
            let step = if name.contains(['.', '[']) { format!("[{name:?}]") } else { format!(".{name}") };
            flatten(value.get(), format!("{path}{step}"), depth + 1, fields);
        }
    } else if json != "null" {
        let text: Option<String> = serde_json::from_str(json).ok();
        // A pushed line is JSON within a string.
        if let Some(inner) = text.as_ref().filter(|text| text.starts_with('{')) {
            flatten(inner, path.clone(), depth, fields);
        }
        fields.insert(path, text.unwrap_or_else(|| json.to_owned()));
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_field_hides_another() {
        let mut fields = super::Fields::new();
        super::flatten(r#"{"a":{"b":1},"a.b":2,"line":"{\"c\":3}"}"#, "e".to_owned(), 0, &mut fields);
        assert_eq!(["e.a.b", r#"e["a.b"]"#, "e.line.c"].map(|path| fields[path].as_str()), ["1", "2", "3"]);
    }
}
