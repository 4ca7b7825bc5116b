//! Regular expressions, with limits on the work of compiling and of matching them.

mod ascii;
mod automaton;
mod classes;
mod groups;
mod sequence;
mod translate;

use std::sync::Arc;

use parking_lot::Mutex;
use regex_syntax::{
    ast::parse::ParserBuilder,
    hir::{Hir, Look, translate::TranslatorBuilder},
};

use self::{
    ascii::AsciiGroups,
    automaton::{Automaton, States},
    groups::Groups,
};
use super::{
    TEXT_BYTE_MEMORY,
    needs::Required,
    work::{Excess, Work},
};

const NESTING_MAX: u32 = 64;

/// The memory of one pattern for new states while a search runs.
const STATES_BYTES_MIN: usize = 32 << 10;
const STATES_BYTES_MAX: usize = 512 << 10;

const TOO_LARGE: &str = "the pattern is too large; use smaller repetition counts";

/// The work that a selector's pattern may take in one step of a search, and what each name of a stream adds to that.
const NAMES_WORK: u64 = 20_000_000;
const NAME_WORK: u64 = 5_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Extent {
    /// Any part of a line.
    Part,
    /// A whole value, in which `.` also matches a line break.
    Whole,
    /// Any part of a line, whose named groups are wanted.
    Groups,
}

/// What the further patterns of one query may take.
pub(super) struct Allowance {
    class_steps: u64,
    compiled_bytes: usize,
    /// For the states that they build while a search runs.
    states_bytes: usize,
    /// Of the literals that they require. A pattern beyond this helps to skip nothing.
    literal_bytes: usize,
    /// How many more get a form for lines of ASCII.
    ascii_forms: usize,
}

impl Default for Allowance {
    fn default() -> Self {
        Self {
            class_steps: 8_000_000,
            compiled_bytes: 2 << 20,
            states_bytes: 16 << 20,
            literal_bytes: 32 << 10,
            ascii_forms: 4,
        }
    }
}

/// A compiled pattern. Its clones share their memory.
#[derive(Clone, Debug)]
pub(super) struct Pattern(Arc<Compiled>);

#[derive(Debug)]
struct Compiled {
    automaton: Automaton,
    groups: Option<Groups>,
    ascii: Option<AsciiGroups>,
    required: Required,
    may_match_nothing: bool,
    text_in_any_case: Option<String>,
    /// Those that no thread is using. Each lane of a search takes its own.
    #[expect(clippy::vec_box, reason = "a match moves its states out and back")]
    states: Mutex<Vec<Box<States>>>,
    names_work: Mutex<Work>,
}

/// What one thread keeps for the groups of its patterns.
#[derive(Clone, Debug, Default)]
pub(super) struct GroupCaches(Vec<(Pattern, ascii::Cache)>);

impl GroupCaches {
    #[inline]
    fn of(&mut self, pattern: &Pattern, ascii: &AsciiGroups) -> &mut ascii::Cache {
        let at = self.0.iter().position(|(own, _)| Arc::ptr_eq(&own.0, &pattern.0)).unwrap_or_else(|| {
            self.0.push((pattern.clone(), ascii.cache()));
            self.0.len() - 1
        });
        &mut self.0[at].1
    }

    pub fn memory_bytes(&self) -> usize {
        self.0.iter().map(|(_, cache)| size_of::<ascii::Cache>() + cache.memory_bytes()).sum()
    }
}

/// The text of a pattern that has only plain and escaped characters.
fn unescaped(source: &str) -> Option<String> {
    let (mut text, mut characters) = (String::new(), source.chars());
    while let Some(character) = characters.next() {
        text.push(match character {
            '\\' => characters.next().filter(char::is_ascii_punctuation)?,
            _ if "$()*+.?[]^{|}".contains(character) => return None,
            _ => character,
        });
    }
    Some(text)
}

impl Pattern {
    /// The error is the reason alone.
    pub fn new(source: &str, extent: Extent, allowance: &mut Allowance) -> Result<Self, String> {
        let text_in_any_case = source.strip_prefix("(?i)").and_then(unescaped);
        let source = translate::translate(source);
        let syntax = ParserBuilder::new().nest_limit(NESTING_MAX).build().parse(&source);
        let syntax = syntax.map_err(|error| error.kind().to_string())?;
        if !classes::spend(&syntax, &mut allowance.class_steps) {
            return Err(
                "the query's character classes take too much work to compile; use fewer \\p classes, or \
                        leave out (?i) for large ones"
                    .to_owned(),
            );
        }
        let mut translator = TranslatorBuilder::new().dot_matches_new_line(extent == Extent::Whole).build();
        let tree = translator.translate(&source, &syntax).map_err(|error| error.kind().to_string())?;
        let mut required = Required::of_pattern(&tree, extent);
        match allowance.literal_bytes.checked_sub(required.literal_bytes()) {
            Some(left) => allowance.literal_bytes = left,
            None => required = Required::Nothing,
        }
        let tree = match extent {
            Extent::Part | Extent::Groups => tree,
            Extent::Whole => Hir::concat(vec![Hir::look(Look::Start), tree, Hir::look(Look::End)]),
        };
        allowance.class_steps =
            allowance.class_steps.checked_sub(classes::compile_steps(&tree)).ok_or(TOO_LARGE)?;
        let states_bytes = allowance.states_bytes.clamp(STATES_BYTES_MIN, STATES_BYTES_MAX);
        allowance.states_bytes = allowance.states_bytes.saturating_sub(states_bytes);
        let automaton = Automaton::new(&tree, states_bytes).ok_or(TOO_LARGE)?;
        let groups = (extent == Extent::Groups).then(|| Groups::new(&tree).ok_or(TOO_LARGE)).transpose()?;
        let compiled_bytes = automaton.compiled_bytes() + groups.as_ref().map_or(0, Groups::compiled_bytes);
        allowance.compiled_bytes = (allowance.compiled_bytes.checked_sub(compiled_bytes))
            .ok_or("the query's patterns are too large together; use fewer, or smaller repetition counts")?;
        let has_ascii_form = groups.is_some() && allowance.ascii_forms > 0;
        allowance.ascii_forms -= usize::from(has_ascii_form);
        let ascii = has_ascii_form.then(|| AsciiGroups::new(&tree)).flatten();
        let names_work = Mutex::new(Work::new(NAMES_WORK));
        let may_match_nothing = tree.properties().minimum_len().is_none_or(|bytes| bytes == 0);
        Ok(Self(Arc::new(Compiled {
            automaton,
            groups,
            ascii,
            required,
            may_match_nothing,
            text_in_any_case,
            states: Mutex::default(),
            names_work,
        })))
    }

    pub fn required(&self) -> Required {
        self.0.required.clone()
    }

    /// The text that the pattern matches in any case, if it is only that: see [`ignoring_case`](super::ignoring_case).
    pub fn text_in_any_case(&self) -> Option<&str> {
        self.0.text_in_any_case.as_deref()
    }

    /// False if it never matches the empty text.
    pub fn may_match_nothing(&self) -> bool {
        self.0.may_match_nothing
    }

    /// The memory that the pattern keeps between the steps of a search.
    pub fn memory_bytes(&self) -> usize {
        let Compiled { automaton, groups, ascii, required, text_in_any_case, .. } = &*self.0;
        groups.as_ref().map_or(0, Groups::compiled_bytes)
            + ascii.as_ref().map_or(0, AsciiGroups::memory_bytes)
            + automaton.compiled_bytes()
            + automaton.kept_bytes_max()
            + TEXT_BYTE_MEMORY * required.literal_bytes()
            + text_in_any_case.as_ref().map_or(0, String::capacity)
    }

    /// Bytes that are not UTF-8 count as U+FFFD, so `.*` passes over them.
    pub fn is_match(&self, text: &[u8], work: &mut Work) -> Result<bool, Excess> {
        work.spend(text.len() / 4)?;
        let (automaton, idle) = (&self.0.automaton, self.0.states.lock().pop());
        let mut states = idle.unwrap_or_else(|| Box::new(automaton.states()));
        let is_match = match str::from_utf8(text) {
            Ok(text) => automaton.is_match(&mut states, text, work),
            Err(_) => work
                .spend(2 * text.len())
                .and_then(|()| automaton.is_match(&mut states, &String::from_utf8_lossy(text), work)),
        };
        self.0.states.lock().push(states);
        is_match
    }

    pub fn group_names(&self) -> impl Iterator<Item = &str> {
        self.0.groups.iter().flat_map(Groups::names).map(|(_, name)| name)
    }

    /// Gives the name and text of each group to `visit`, if the line matches.
    pub fn visit_groups(
        &self,
        line: &[u8],
        caches: &mut GroupCaches,
        work: &mut Work,
        visit: impl FnMut(&str, &[u8]),
    ) -> Result<(), Excess> {
        if let Some(ascii) = &self.0.ascii
            && let Some(work_max) = ascii.work_for(line)
        {
            work.spend(line.len() / 4)?;
            if let Some(start) = self.0.automaton.first_start(line) {
                work.spend(work_max)?;
                ascii.visit(line, start, caches.of(self, ascii), visit);
            }
            return Ok(());
        }
        match &self.0.groups {
            Some(groups) if self.is_match(line, work)? => {
                groups.visit(&String::from_utf8_lossy(line), work, visit)
            }
            _ => Ok(()),
        }
    }

    /// As [`Pattern::is_match`], for the name of a stream. One step of a search can ask about all of them.
    pub fn matches_name(&self, name: &[u8]) -> Result<bool, Excess> {
        let mut work = self.0.names_work.lock();
        work.allow(NAME_WORK);
        self.is_match(name, &mut work)
    }

    /// Ends a step of a search: frees what [`Pattern::memory_bytes`] does not count.
    pub fn end_step(&self) {
        self.0.groups.iter().for_each(Groups::end_step);
        let mut idle = self.0.states.lock();
        idle.retain(|states| states.memory_bytes() <= self.0.automaton.kept_bytes_max());
        idle.truncate(1);
        drop(idle);
        *self.0.names_work.lock() = Work::new(NAMES_WORK);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The groups of each line, and whether the form for ASCII has found them.
    fn groups_in(source: &str, lines: &[String], ascii_forms: usize) -> Option<(Vec<(usize, String)>, bool)> {
        let pattern =
            Pattern::new(source, Extent::Groups, &mut Allowance { ascii_forms, ..Allowance::default() })
                .ok()?;
        let (mut found, mut caches, mut work) = (Vec::new(), GroupCaches::default(), Work::new(u64::MAX));
        for (number, line) in lines.iter().enumerate() {
            let visit =
                |name: &str, text: &[u8]| found.push((number, format!("{name}={}", text.escape_ascii())));
            pattern.visit_groups(line.as_bytes(), &mut caches, &mut work, visit).unwrap();
        }
        Some((found, !caches.0.is_empty()))
    }

    fn part() -> impl Strategy<Value = String> {
        let atoms = [
            "a", "b", "ab", " ", "1", "é", ".", r"\d", r"\S", "[^a]", "[éü]", "(?i:k)", r"\b", r"\B", "^",
            "$", "",
        ];
        let atom = prop::sample::select(Vec::from(atoms)).prop_map(str::to_owned);
        atom.prop_recursive(3, 10, 2, |inner| {
            let repeats = prop::sample::select(vec!["*", "+", "?", "*?", "+?", "{2}", "{0,2}"]);
            prop_oneof![
                (inner.clone(), inner.clone()).prop_map(|(a, b)| a + &b),
                (inner.clone(), inner.clone()).prop_map(|(a, b)| format!("(?:{a}|{b})")),
                (inner.clone(), repeats).prop_map(|(a, repeat)| format!("(?:{a}){repeat}")),
                inner.prop_map(|a| format!("(?P<NAME>{a})")),
            ]
        })
    }

    proptest! {
        #[test]
        fn the_form_for_ascii_finds_the_same_groups(
            parts in [part(), part(), part()],
            lines in prop::collection::vec(prop_oneof![4 => "[abK1 ]{0,10}", 1 => "[ab1é٣ ]{0,6}"], 20),
        ) {
            let [before, inside, after] = parts;
            let source = format!("{before}(?P<NAME>{inside}){after}");
            let source: String = source.split_inclusive("NAME").enumerate().map(|(n, text)| text.replace("NAME", &format!("g{n}"))).collect();
            let [quick, usual] = [1, 0].map(|forms| groups_in(&source, &lines, forms).map(|(found, _)| found));
            prop_assert_eq!(quick, usual, "{}", source);
        }
    }

    #[test]
    fn a_usual_line_takes_the_form_for_ascii_and_no_other_line_does() {
        let line = r#"10.0.0.1 - - [01/Jan/2026:00:00:01 +0000] "GET /a HTTP/1.1" 404 7 "-" "curl/8.5.0""#;
        let whole =
            r#"^(\S+) \S+ \S+ \[([^\]]+)\] "(\w+) (\S+) [^"]*" (?P<status>\d{3}) (\d+) "([^"]*)" "([^"]*)""#;
        for source in [r#"" (?P<status>\d{3}) "#, r"(?P<status>\d{3}) \d+ ", whole] {
            for (end, is_quick) in
                [(String::new(), true), (" é".to_owned(), false), (" ".repeat(20_000), false)]
            {
                let found = groups_in(source, &[format!("{line}{end}")], 1);
                assert_eq!(found, Some((vec![(0, "status=404".to_owned())], is_quick)), "{source}");
            }
        }
    }
}
