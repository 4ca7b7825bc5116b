//! Records as a file has them: a JSON object or a row of CSV each.

use std::io::{self, Write};

use base64::{Engine, prelude::BASE64_STANDARD};
use flate2::{Compression, write::GzEncoder};

use crate::{
    cli::{Failure, print::printable},
    client::Item,
    types::RESERVED_KEY_PREFIX,
    wire::text::MARK,
};

/// Reads the records of an export as lines.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lines {
    pub(super) is_csv: bool,
    pub(super) is_packed: bool,
}

impl Lines {
    /// What a file begins with.
    pub(super) const fn head(self) -> &'static [u8] {
        if self.is_csv { b"key,value\n" } else { b"" }
    }

    /// Adds records; gives how many they are, for the ledger's own are left out.
    ///
    /// # Errors
    /// [`Failure::Failed`] for bytes in CSV, which has text only.
    pub(super) fn add(self, items: &[Item], out: &mut Vec<u8>) -> Result<u64, Failure> {
        let mut records = 0;
        for item in items.iter().filter(|item| !item.key.starts_with(RESERVED_KEY_PREFIX)) {
            let value = item.value.as_deref().unwrap_or_default();
            match self.is_csv {
                true => add_row(&item.key, value, out)?,
                false => add_object(&item.key, value, out)?,
            }
            records += 1;
        }
        Ok(records)
    }

    /// The text as it is written: packed by itself, so that a file can end behind any part and go on there.
    pub(super) fn pack(self, text: Vec<u8>) -> io::Result<Vec<u8>> {
        if !self.is_packed || text.is_empty() {
            return Ok(text);
        }
        let mut packer = GzEncoder::new(Vec::with_capacity(text.len() / 4), Compression::fast());
        packer.write_all(&text)?;
        packer.finish()
    }
}

fn add_object(key: &[u8], value: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    out.push(b'{');
    add_field("key", key, out)?;
    out.push(b',');
    add_field("value", value, out)?;
    out.extend_from_slice(b"}\n");
    Ok(())
}

fn add_field(name: &str, bytes: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    match std::str::from_utf8(bytes) {
        Ok(text) => {
            write!(out, "\"{name}\":")?;
            serde_json::to_writer(out, text)?;
        }
        Err(_) => write!(out, "\"{name}_b64\":\"{}\"", BASE64_STANDARD.encode(bytes))?,
    }
    Ok(())
}

fn add_row(key: &[u8], value: &[u8], out: &mut Vec<u8>) -> Result<(), Failure> {
    let mut separator = b"".as_slice();
    for field in [key, value] {
        if std::str::from_utf8(field).is_err() {
            return Err(Failure::Failed(format!(
                "{} or its value is no text, and CSV holds nothing else: leave out --csv and .csv",
                printable(key, usize::MAX)
            )));
        }
        out.extend_from_slice(separator);
        separator = b",";
        // A byte-order mark at the beginning of a line is none of the field's, unless it stands in quotes.
        let is_plain = !field.iter().any(|byte| b",;\t|\"\r\n".contains(byte)) && !field.starts_with(MARK);
        if is_plain {
            out.extend_from_slice(field);
            continue;
        }
        out.push(b'"');
        for (number, part) in field.split(|byte| *byte == b'"').enumerate() {
            out.extend_from_slice(if number > 0 { b"\"\"" } else { b"" });
            out.extend_from_slice(part);
        }
        out.push(b'"');
    }
    out.push(b'\n');
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Seq;

    fn item(key: &[u8], value: &[u8]) -> Item {
        Item { key: key.to_vec().into(), value: Some(value.to_vec().into()), seq: Seq(0), timestamp_ms: None }
    }

    fn text(lines: Lines, items: &[Item]) -> Result<String, Failure> {
        let mut out = Vec::new();
        lines.add(items, &mut out)?;
        Ok(String::from_utf8(out).unwrap())
    }

    #[test]
    fn bytes_that_are_no_text_are_base64_and_no_csv() {
        let items =
            [item(b"a\n", b"\xff"), item(b"\0scribe\0epoch/1", b"of the ledger"), item(b"b,", b"say \"hi\"")];
        let ndjson = Lines { is_csv: false, is_packed: false };
        assert_eq!(
            text(ndjson, &items).unwrap(),
            "{\"key\":\"a\\n\",\"value_b64\":\"/w==\"}\n{\"key\":\"b,\",\"value\":\"say \\\"hi\\\"\"}\n"
        );
        let csv = Lines { is_csv: true, is_packed: false };
        assert_eq!(text(csv, &items[2..]).unwrap(), "\"b,\",\"say \"\"hi\"\"\"\n");
        assert!(
            text(csv, &items).unwrap_err().message().unwrap().starts_with("a\\n or its value is no text")
        );
    }
}
