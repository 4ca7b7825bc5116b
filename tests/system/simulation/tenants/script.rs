//! The language of `story.txt` and `calls.txt`. A statement is a line and the indented lines below it.
//!
//! ```text
//! let NAME A ;; B ;; …       a list, which may go on below. A call with ${NAME} is made once for each value
//!                            ${NAME+3} adds to a number
//! secret NAME A ;; B         a list with one value for each ledger, in which each ? is a seeded letter. ${=NAME} is this
//!                            ledger's value, so ${NAME} makes two guesses, each right in one ledger only
//! range NAME FROM TO         the list of these numbers, without TO
//! draw NAME COUNT TO         a list of seeded numbers below TO
//! set NAME VALUE             a variable of the node's environment, from the next start on
//! key NAME GRANTS            an API key; `tenant NAME GRANTS` is one whose answers must be equal
//! start                      starts the node, or stops it and starts it again
//! clock SECS                 sets the wall clock so far ahead of simulated time
//! wait SECS                  gives the node time for its own work
//! ask STATE                  plays calls.txt, which must call every route with every tenant's key
//! as NAME …                  who makes the calls that follow, each of them in turn
//! drain A ;; B ;; …          reads on in the answers that stay; each must have one of these texts
//!
//! METHOD PATH                a call, which must succeed for one of its callers. GRPC as the method takes JSON and gives JSON
//!   ? NAME=VALUE             a parameter
//!   NAME: VALUE              a header
//!   > TEXT                   a line of the body; `20> TEXT` is 20 lines, numbered in ${i}
//!   finds TEXT, lacks TEXT   some answer has this; none has
//!   refused                  it must be refused to every caller for lack of a grant
//!   fails                    it must fail for every caller, for any reason
//!   may-fail                 it need not succeed, and does not count as its route's case
//!   differs                  the two ledgers must answer differently
//!   keep NAME POINTER        sets a variable to a header, or to a field of the body
//!   takes SECS               the call gets this long, instead of 50 ms
//!   stays                    the answer stays open
//! ```
//!
//! `${key}` is the caller's name, `${call}` the number of the call, `${now}` the clock in seconds. `b64(TEXT)` is base64.

use std::collections::BTreeMap;

use base64::{Engine, prelude::BASE64_STANDARD};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

/// The statements of a file, each with the number of its first line.
pub fn statements(text: &str) -> Vec<(usize, String)> {
    let mut statements: Vec<(usize, String)> = Vec::new();
    for (number, line) in
        (1..).zip(text.lines()).filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
    {
        match statements.last_mut().filter(|_| line.starts_with(' ')) {
            Some((_, statement)) => statement.extend(["\n", line.trim_start()]),
            None => statements.push((number, line.to_owned())),
        }
    }
    statements
}

/// The first word, and what follows it.
pub fn first_word(text: &str) -> (&str, &str) {
    text.split_once([' ', '\n']).unwrap_or((text, ""))
}

/// The lists that a script has defined.
pub struct Variables {
    /// Which of the two ledgers this is.
    pub side: usize,
    pub lists: BTreeMap<String, Vec<String>>,
}

impl Variables {
    /// The text once for each combination of its lists' values. Names that are no list stay.
    pub fn expand(&self, text: &str) -> Vec<String> {
        let Some((name, list)) = references(text).find_map(|reference| {
            let name = reference.split('+').next()?;
            Some((name, self.lists.get(name.trim_start_matches('='))?))
        }) else {
            return vec![text.to_owned()];
        };
        let values = if name.starts_with('=') { &list[self.side..=self.side] } else { list };
        values.iter().flat_map(|value| self.expand(&substitute(text, name, value))).collect()
    }
}

/// What stands within each `${…}`.
fn references(text: &str) -> impl Iterator<Item = &str> {
    text.split("${").skip(1).filter_map(|rest| Some(rest.split_once('}')?.0))
}

pub fn substitute(text: &str, name: &str, value: &str) -> String {
    let mut result = text.replace(&format!("${{{name}}}"), value);
    for reference in references(text) {
        if let Some(more) = reference.strip_prefix(name).and_then(|rest| rest.strip_prefix('+')) {
            let sum = value.parse::<i64>().expect(value) + more.parse::<i64>().expect(more);
            result = result.replace(&format!("${{{reference}}}"), &sum.to_string());
        }
    }
    result
}

pub fn with_base64(text: &str) -> String {
    let Some((before, rest)) = text.split_once("b64(") else { return text.to_owned() };
    let (plain, after) = rest.split_once(')').expect("b64( is closed");
    [before, &BASE64_STANDARD.encode(plain), &with_base64(after)].concat()
}

/// One call, with nothing left to expand.
#[derive(Default)]
pub struct Call {
    pub method: String,
    pub path: String,
    pub query: String,
    pub headers: Vec<(String, String)>,
    pub body: String,
    /// All other lines, as their first word and the rest.
    notes: Vec<(String, String)>,
}

impl Call {
    pub fn parse(statement: &str) -> Self {
        let statement = with_base64(statement);
        let mut lines = statement.lines().map(first_word);
        let (method, target) = lines.next().unwrap();
        let (path, query) = target.split_at(target.find('?').unwrap_or(target.len()));
        let mut call =
            Self { method: method.into(), path: path.into(), query: query.into(), ..Self::default() };
        let mut body = Vec::new();
        for (word, rest) in lines {
            if word == "?" {
                let (name, value) = rest.split_once('=').expect(rest);
                let [name, value] =
                    [name, value].map(|text| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string());
                let separator = if call.query.is_empty() { "?" } else { "&" };
                call.query.extend([separator, &name, "=", &value]);
            } else if let Some(count) = word.strip_suffix('>') {
                body.extend(
                    (0..count.parse().unwrap_or(1)).map(|i: u32| substitute(rest, "i", &i.to_string())),
                );
            } else if let Some(name) = word.strip_suffix(':') {
                call.headers.push((name.into(), rest.into()));
            } else {
                let known =
                    ["finds", "lacks", "refused", "fails", "may-fail", "differs", "keep", "stays", "takes"];
                assert!(known.contains(&word), "{word} means nothing in {statement}");
                call.notes.push((word.into(), rest.into()));
            }
        }
        call.body = body.join("\n");
        let sent = format!("{target} {} {:?}", call.body, call.headers);
        assert!(!sent.contains("${") && !call.query.contains("%24%7B"), "unknown variable in {statement}");
        call
    }

    /// What follows each line that begins with this word.
    pub fn notes<'a>(&'a self, word: &'a str) -> impl Iterator<Item = &'a str> {
        self.notes.iter().filter(move |(first, _)| first == word).map(|(_, rest)| rest.as_str())
    }

    pub fn says(&self, word: &str) -> bool {
        self.notes(word).next().is_some()
    }
}
