//! What may differ between the two ledgers: the table in `docs/security-reference.md`, and no more.

use std::collections::BTreeSet;

use serde_json::Value;

use super::ledger::Answer;

const HEADING: &str = "### What may differ";

/// The shortest hash has 43 characters, in base64.
const HASH_CHARS_MIN: usize = 43;

/// Names of fields and headers.
pub struct Exceptions(BTreeSet<String>);

impl Exceptions {
    /// The names in the first column of the table.
    pub fn listed_in(manual: &str) -> Self {
        let (_, section) = manual.split_once(HEADING).expect("the manual lists the exceptions");
        let rows =
            section.lines().skip_while(|line| !line.starts_with('|')).map_while(|row| row.strip_prefix('|'));
        let cells = rows.filter_map(|row| row.split('|').next());
        Self(cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).map(String::from).collect())
    }

    /// A complaint about each exception that none of these answers has.
    pub fn unused(&self, answers: &[&Answer]) -> Vec<String> {
        let is_used = |name: &String| {
            let field = format!("\"{name}\":");
            answers.iter().any(|answer| answer.header(name).is_some() || answer.body.contains(&field))
        };
        let unused = self.0.iter().filter(|name| !is_used(name));
        unused.map(|name| format!("docs/security-reference.md lists {name}, which no answer has")).collect()
    }

    /// An answer as text, without what may differ.
    pub fn mask(&self, answer: &Answer) -> String {
        let mut masked = answer.clone();
        for (_, value) in masked.headers.iter_mut().filter(|(name, _)| self.0.contains(name)) {
            *value = without_hashes(value);
        }
        let lines = answer.body.split('\n').map(|line| match serde_json::from_str(line) {
            Ok(mut value) => {
                self.mask_fields(&mut value);
                value.to_string()
            }
            Err(_) => line.to_owned(),
        });
        masked.body = Vec::from_iter(lines).join("\n");
        masked.to_string()
    }

    fn mask_fields(&self, value: &mut Value) {
        match value {
            Value::Array(items) => items.iter_mut().for_each(|item| self.mask_fields(item)),
            Value::Object(fields) => {
                for (name, field) in fields {
                    match field {
                        _ if !self.0.contains(name) => self.mask_fields(field),
                        Value::Number(_) => *field = 0.into(),
                        _ => mask_hashes(field),
                    }
                }
            }
            _ => {}
        }
    }
}

/// The number and lengths of the hashes, and all text around them, must still be equal.
fn mask_hashes(value: &mut Value) {
    match value {
        Value::String(text) => *text = without_hashes(text),
        Value::Array(items) => items.iter_mut().for_each(mask_hashes),
        Value::Object(fields) => fields.values_mut().for_each(mask_hashes),
        _ => {}
    }
}

fn without_hashes(text: &str) -> String {
    let is_digit = |byte: &u8| byte.is_ascii_alphanumeric() || b"+/=".contains(byte);
    let mut bytes = text.as_bytes().to_vec();
    bytes
        .split_mut(|byte| !is_digit(byte))
        .filter(|run| run.len() >= HASH_CHARS_MIN)
        .for_each(|run| run.fill(b'#'));
    String::from_utf8(bytes).unwrap()
}
