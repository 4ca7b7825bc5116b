//! Finds the events of a block that may match, without looking at the others one by one.

use std::fmt::Write;

use memchr::memmem::Finder;
use regex::bytes::{Regex, RegexBuilder};

use super::{
    escapes::Alphabet,
    log::LogQuery,
    needs::{Literal, Required},
};

const LITERALS_MAX: usize = 64;
/// A longer literal is cut: its start is rare enough.
const LITERAL_BYTES_MAX: usize = 64;
/// Literals and escapes are searched for in turn, in windows that double, so neither search runs far past the other's hit.
const WINDOW_BYTES_MIN: usize = 2 << 10;
const WINDOW_BYTES_MAX: usize = 16 << 10;

/// Searches for the literals of which a matching line has one, and for escapes that could hide them.
#[derive(Clone, Debug)]
pub struct Prefilter {
    search: Search,
    alphabet: Alphabet,
}

#[derive(Clone, Debug)]
enum Search {
    One(Box<Finder<'static>>),
    Several(Regex),
}

impl LogQuery {
    /// None if the query requires no literal.
    #[must_use]
    pub fn prefilter(&self) -> Option<Prefilter> {
        let of_line = match self.required() {
            required if self.line_settings().is_some() => required.between_punctuation(),
            required => required,
        };
        // Labels repeat, so they are the second choice.
        Prefilter::of(&of_line).or_else(|| Prefilter::of(&self.required_by_selector()))
    }
}

impl Prefilter {
    pub(super) fn of(required: &Required) -> Option<Self> {
        let literals = most_selective(required)?;
        let mut alphabet = Alphabet::default();
        for literal in &literals {
            alphabet.add(head(literal));
        }
        let search = match literals.as_slice() {
            [only] if !only.ignores_case => Search::One(Box::new(Finder::new(head(only)).into_owned())),
            _ => Search::Several(alternation(&literals)?),
        };
        Some(Self { search, alphabet })
    }

    /// An offset in `lines`, which are events back to back. No event that ends at or before it matches; without an
    /// offset none does. The cost is proportional to the offset.
    #[must_use]
    pub fn find(&self, lines: &[u8]) -> Option<usize> {
        let (mut start, mut window) = (0, WINDOW_BYTES_MIN);
        while start < lines.len() {
            let rest = &lines[start..];
            let end = window.min(rest.len());
            let with_overlap = &rest[..rest.len().min(end + LITERAL_BYTES_MAX)];
            let literal = match &self.search {
                Search::One(finder) => finder.find(with_overlap),
                Search::Several(regex) => regex.find(with_overlap).map(|found| found.start()),
            };
            // A hit in the overlap may lie behind a longer literal that the overlap cuts off.
            let literal = literal.filter(|at| *at < end);
            if let Some(at) = self.alphabet.find_escape(rest, literal.unwrap_or(end)).or(literal) {
                return Some(start + at);
            }
            start += end;
            window = WINDOW_BYTES_MAX.min(window * 2);
        }
        None
    }
}

fn head(literal: &Literal) -> &[u8] {
    &literal.bytes[..literal.bytes.len().min(LITERAL_BYTES_MAX)]
}

/// Literals of which a matching line has one. The set whose shortest member is longest counts as the rarest.
fn most_selective(required: &Required) -> Option<Vec<&Literal>> {
    match required {
        Required::Nothing => None,
        Required::Literal(literal) => Some(vec![literal]),
        Required::All(parts) => parts.iter().filter_map(most_selective).max_by_key(|literals| {
            (literals.iter().map(|literal| head(literal).len()).min(), std::cmp::Reverse(literals.len()))
        }),
        Required::Any(parts) => {
            let literals = parts.iter().map(most_selective).collect::<Option<Vec<_>>>()?.concat();
            (literals.len() <= LITERALS_MAX).then_some(literals)
        }
    }
}

fn alternation(literals: &[&Literal]) -> Option<Regex> {
    let branches = literals.iter().map(|literal| {
        let mut branch = String::from(if literal.ignores_case { "(?i:" } else { "(?:" });
        for byte in head(literal) {
            let _ = write!(branch, "\\x{byte:02x}");
        }
        branch + ")"
    });
    RegexBuilder::new(&branches.collect::<Vec<_>>().join("|")).unicode(false).build().ok()
}
