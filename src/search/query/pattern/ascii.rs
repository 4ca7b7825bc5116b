//! The named groups of `| regexp` in a short line of ASCII, which most lines are.
//!
//! Without its other characters, a class such as `[^"]` or `\pL` takes one state. The pattern is then small enough for the
//! engines that find a match first and its groups in one pass. Those cannot be stopped, so their worst case is paid beforehand.
//! That payment also covers a [`Sequence`], which is quicker still.

use regex_automata::{Anchored, Input, meta, nfa::thompson, util::captures::Captures};
use regex_syntax::hir::{Capture, Class, ClassUnicode, ClassUnicodeRange, Hir, HirKind, Repetition};

use super::sequence::{Found, Sequence};

/// The most memory of each NFA, of the one-pass DFA, and of the states of each lazy DFA.
const ENGINE_BYTES_MAX: usize = 64 << 10;

/// A line may be read four times: for a match at its first start, for the end of a match, for its start, and for its groups.
const PASSES: usize = 4;

/// A line whose worst case is more than this is left to the engines that first pay to know whether it matches.
const LINE_WORK_MAX: usize = 2_000_000;

#[derive(Debug)]
pub(super) struct AsciiGroups {
    sequence: Option<Sequence>,
    regex: meta::Regex,
    byte_work: usize,
    /// The named groups, with their numbers.
    names: Vec<(usize, String)>,
}

/// What one thread needs for the matches of one pattern.
#[derive(Clone, Debug)]
pub(super) struct Cache(meta::Cache, Captures, Vec<usize>);

impl Cache {
    pub fn memory_bytes(&self) -> usize {
        self.0.memory_usage() + size_of_val(&self.2[..])
    }
}

impl AsciiGroups {
    /// None if the pattern is too large.
    pub fn new(tree: &Hir) -> Option<Self> {
        let (tree, limit) = (for_ascii(tree), Some(ENGINE_BYTES_MAX));
        let config = thompson::Config::new().nfa_size_limit(limit);
        let nfa = thompson::Compiler::new().configure(config).build_from_hir(&tree).ok()?;
        let config = meta::Config::new()
            .auto_prefilter(false)
            .nfa_size_limit(limit)
            .onepass_size_limit(limit)
            .hybrid_cache_capacity(ENGINE_BYTES_MAX);
        let names =
            nfa.group_info().all_names().filter_map(|(_, number, name)| Some((number, name?.to_owned())));
        Some(Self {
            sequence: Sequence::new(&tree),
            regex: meta::Builder::new().configure(config).build_from_hir(&tree).ok()?,
            byte_work: PASSES * super::groups::byte_work(&nfa),
            names: names.collect(),
        })
    }

    pub fn memory_bytes(&self) -> usize {
        self.regex.memory_usage() + self.sequence.as_ref().map_or(0, Sequence::memory_bytes)
    }

    pub fn cache(&self) -> Cache {
        let slots = vec![0; self.regex.group_info().slot_len()];
        Cache(self.regex.create_cache(), self.regex.create_captures(), slots)
    }

    /// The most work for a line. None for a line that is too long, or is not ASCII.
    pub fn work_for(&self, line: &[u8]) -> Option<usize> {
        Some((line.len() + 1).saturating_mul(self.byte_work))
            .filter(|work| *work <= LINE_WORK_MAX && is_ascii(line))
    }

    /// Gives the name and text of each group of the first match to `visit`. No match begins before `start`.
    pub fn visit(
        &self,
        line: &[u8],
        start: usize,
        Cache(cache, found, slots): &mut Cache,
        mut visit: impl FnMut(&str, &[u8]),
    ) {
        let outcome = self.sequence.as_ref().map(|sequence| sequence.find(line, start, slots));
        let start = match outcome.unwrap_or(Found::NotBefore(start)) {
            Found::NotBefore(start) => start,
            Found::No => return,
            Found::Yes => {
                for (number, name) in &self.names {
                    visit(name, &line[slots[2 * number]..slots[2 * number + 1]]);
                }
                return;
            }
        };
        // Most matches begin at the first place where they can, and then take one pass.
        for anchored in [Anchored::Yes, Anchored::No] {
            self.regex.search_captures_with(
                cache,
                &Input::new(line).range(start..).anchored(anchored),
                found,
            );
            if found.is_match() {
                for (number, name) in &self.names {
                    visit(name, found.get_group(*number).map_or(&[], |span| &line[span.range()]));
                }
                return;
            }
        }
    }
}

/// As `<[u8]>::is_ascii`, which takes the end of a line byte by byte. Here the last chunk overlaps the one before it.
fn is_ascii(line: &[u8]) -> bool {
    let Some(last) = line.last_chunk::<16>() else { return line.is_ascii() };
    let chunks = line.as_chunks::<16>().0.iter();
    let all = chunks.fold(u128::from_ne_bytes(*last), |all, chunk| all | u128::from_ne_bytes(*chunk));
    all & u128::from_ne_bytes([0x80; 16]) == 0
}

/// A pattern with the same matches and groups in any text of ASCII.
fn for_ascii(tree: &Hir) -> Hir {
    match tree.kind() {
        HirKind::Class(Class::Unicode(class)) => {
            let mut ascii = ClassUnicode::new([ClassUnicodeRange::new('\0', '\x7f')]);
            ascii.intersect(class);
            Hir::class(Class::Unicode(ascii))
        }
        HirKind::Repetition(Repetition { min, max, greedy, sub }) => Hir::repetition(Repetition {
            min: *min,
            max: *max,
            greedy: *greedy,
            sub: Box::new(for_ascii(sub)),
        }),
        HirKind::Capture(Capture { index, name, sub }) => {
            Hir::capture(Capture { index: *index, name: name.clone(), sub: Box::new(for_ascii(sub)) })
        }
        HirKind::Concat(parts) => Hir::concat(parts.iter().map(for_ascii).collect()),
        HirKind::Alternation(parts) => Hir::alternation(parts.iter().map(for_ascii).collect()),
        HirKind::Empty | HirKind::Literal(_) | HirKind::Look(_) | HirKind::Class(Class::Bytes(_)) => {
            tree.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_outside_ascii_is_found_at_any_place() {
        for (bytes, at) in (0..50).flat_map(|bytes| (0..=bytes).map(move |at| (bytes, at))) {
            let line = Vec::from_iter((0..bytes).map(|own| if own == at { 0x80 } else { 0x7f }));
            assert_eq!(is_ascii(&line), at == bytes, "{at} of {bytes}");
        }
    }
}
