//! The groups of a pattern that leaves no choice, such as `"(\w+) (\S+) [^"]*" (\d{3})`, in a line of ASCII.
//!
//! Such a pattern is a sequence of texts and of runs of a class, where no run can take the byte that the steps behind it begin
//! with. So a run never has to give a byte back, and each step is one short loop.

use memchr::memchr;
use regex_syntax::hir::{Capture, Class, Hir, HirKind, Look, Repetition};

const STEPS_MAX: usize = 128;

/// Attempts that fail may together read a line so many times. Without a limit their cost could be quadratic.
const PASSES_MAX: usize = 2;

/// Whether a class has each character of ASCII.
#[derive(Debug)]
struct Members(Box<[bool; 128]>);

impl Members {
    /// None unless the tree matches a single character.
    fn of(tree: &Hir) -> Option<Self> {
        let ranges: Vec<(u32, u32)> = match tree.kind() {
            HirKind::Class(Class::Unicode(class)) => {
                class.iter().map(|range| (range.start().into(), range.end().into())).collect()
            }
            HirKind::Literal(text) if text.0.len() == 1 => vec![(text.0[0].into(), text.0[0].into())],
            _ => return None,
        };
        let has = |code: usize| ranges.iter().any(|(first, last)| (*first..=*last).contains(&(code as u32)));
        Some(Self(Box::new(std::array::from_fn(has))))
    }

    #[inline(always)]
    fn has(&self, byte: u8) -> bool {
        self.0[usize::from(byte & 0x7f)]
    }
}

#[derive(Debug)]
enum Step {
    Text(Box<[u8]>),
    /// As many members as there are, up to `max`. `only_other` is the one character that the class lacks, as in `[^"]`.
    Run {
        members: Members,
        min: usize,
        max: usize,
        only_other: Option<u8>,
    },
    /// Notes the place in this slot. Group `n` begins at the slot `2n`, and ends at the next.
    Mark(usize),
    End,
}

impl Step {
    fn run(class: &Hir, min: usize, max: usize) -> Option<Self> {
        let members = Members::of(class)?;
        let others = Vec::from_iter((0..128_u8).filter(|byte| !members.has(*byte)));
        let only_other = if let [only] = others[..] { Some(only) } else { None };
        Some(Self::Run { members, min, max, only_other })
    }
}

/// What a search of a line has come to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Found {
    Yes,
    No,
    /// Another engine has to go on from this place.
    NotBefore(usize),
}

#[derive(Debug, Default)]
pub(super) struct Sequence {
    steps: Vec<Step>,
    is_anchored: bool,
}

impl Sequence {
    /// None for any other pattern.
    pub fn new(tree: &Hir) -> Option<Self> {
        let mut sequence = Self::default();
        sequence.add(tree)?;
        let leaves_no_choice = sequence.steps.iter().enumerate().all(|(at, step)| match step {
            Step::Run { members, min, max, .. } if min < max => {
                !may_begin(&sequence.steps[at + 1..], members)
            }
            _ => true,
        });
        leaves_no_choice.then_some(sequence)
    }

    fn add(&mut self, tree: &Hir) -> Option<()> {
        match tree.kind() {
            HirKind::Empty => {}
            HirKind::Literal(text) => self.steps.push(Step::Text(text.0.clone())),
            HirKind::Class(_) => self.steps.push(Step::run(tree, 1, 1)?),
            HirKind::Repetition(Repetition { min, max, greedy: true, sub }) => {
                self.steps.push(Step::run(sub, *min as usize, max.map_or(usize::MAX, |max| max as usize))?);
            }
            HirKind::Look(Look::Start) if self.first_step().is_none() => self.is_anchored = true,
            HirKind::Look(Look::End) => self.steps.push(Step::End),
            HirKind::Capture(Capture { name: None, sub, .. }) => self.add(sub)?,
            HirKind::Capture(Capture { index, sub, .. }) => {
                self.steps.push(Step::Mark(2 * *index as usize));
                self.add(sub)?;
                self.steps.push(Step::Mark(2 * *index as usize + 1));
            }
            HirKind::Concat(parts) => parts.iter().try_for_each(|part| self.add(part))?,
            _ => return None,
        }
        (self.steps.len() <= STEPS_MAX).then_some(())
    }

    fn first_step(&self) -> Option<&Step> {
        self.steps.iter().find(|step| !matches!(step, Step::Mark(_)))
    }

    pub fn memory_bytes(&self) -> usize {
        let boxed = self.steps.iter().map(|step| match step {
            Step::Text(text) => text.len(),
            Step::Run { members, .. } => members.0.len(),
            Step::Mark(_) | Step::End => 0,
        });
        self.steps.capacity() * size_of::<Step>() + boxed.sum::<usize>()
    }

    /// Looks for the first match, which does not begin before `start`, and fills the slots of its named groups.
    pub fn find(&self, line: &[u8], mut start: usize, slots: &mut [usize]) -> Found {
        if self.is_anchored {
            return if self.match_at(line, 0, slots).is_ok() { Found::Yes } else { Found::No };
        }
        let mut read_bytes = 0;
        while read_bytes <= PASSES_MAX * line.len() {
            let Err(reached) = self.match_at(line, start, slots) else { return Found::Yes };
            read_bytes += reached - start;
            let skipped = line.get(start + 1..).and_then(|rest| match self.first_step() {
                Some(Step::Text(text)) => memchr(text[0], rest),
                Some(Step::Run { members, min: 1.., .. }) => rest.iter().position(|byte| members.has(*byte)),
                _ => Some(0),
            });
            let Some(skipped) = skipped else { return Found::No };
            start += 1 + skipped;
        }
        Found::NotBefore(start)
    }

    /// The error is the place at which the match has failed.
    #[inline(always)]
    fn match_at(&self, line: &[u8], mut at: usize, slots: &mut [usize]) -> Result<(), usize> {
        for step in &self.steps {
            let rest = &line[at..];
            match step {
                // Most texts have a byte or two, for which a call would cost more than this loop.
                Step::Text(text)
                    if text.len() <= rest.len() && text.iter().zip(rest).all(|(a, b)| a == b) =>
                {
                    at += text.len();
                }
                Step::Run { members, min, max, only_other } => {
                    let rest = &rest[..rest.len().min(*max)];
                    let end = match only_other {
                        Some(other) => memchr(*other, rest),
                        None => rest.iter().position(|byte| !members.has(*byte)),
                    };
                    let taken = end.unwrap_or(rest.len());
                    at += taken;
                    if taken < *min {
                        return Err(at);
                    }
                }
                Step::Mark(slot) => slots[*slot] = at,
                Step::End if rest.is_empty() => {}
                Step::Text(_) | Step::End => return Err(at),
            }
        }
        Ok(())
    }
}

/// Whether the first byte that some steps take can be one of `class`.
fn may_begin(steps: &[Step], class: &Members) -> bool {
    for step in steps {
        match step {
            Step::Text(text) => return class.has(text[0]),
            Step::Run { members, .. } if (0..128).any(|byte| members.has(byte) && class.has(byte)) => {
                return true;
            }
            Step::Run { min: 1.., .. } | Step::End => return false,
            Step::Run { .. } | Step::Mark(_) => {}
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, sample::select};
    use regex_automata::{Input, meta::Regex};

    use super::*;

    fn sequence(source: &str) -> Option<Sequence> {
        Sequence::new(&regex_syntax::parse(source).unwrap())
    }

    fn part() -> impl Strategy<Value = String> {
        let atom = select(vec!["a", "b", " ", "(?:ab)", "[0-9]", "[^ ]", "[ab]"]);
        let step = (atom, select(vec!["", "", "*", "+", "?", "{2}", "{1,2}", "+?"]));
        vec(step.prop_map(|(atom, repeat)| format!("{atom}{repeat}")), 0..3).prop_map(|steps| steps.concat())
    }

    proptest! {
        #[test]
        fn a_sequence_finds_the_group_that_a_general_engine_finds(
            (start, end) in (select(vec!["", "", "^"]), select(vec!["", "", "$"])),
            [before, inside, after] in [part(), part(), part()],
            lines in vec("[ab1 ]{0,12}", 20),
        ) {
            let source = format!("{start}{before}(?P<g>{inside}){after}{end}");
            let Some(sequence) = sequence(&source) else { return Ok(()) };
            let regex = Regex::new(&source).unwrap();
            let (mut found, mut slots) = (regex.create_captures(), [0; 4]);
            for line in &lines {
                regex.search_captures(&Input::new(line), &mut found);
                let group = found.get_group(1).map(|span| span.range());
                match sequence.find(line.as_bytes(), 0, &mut slots) {
                    Found::Yes => prop_assert_eq!(group, Some(slots[2]..slots[3]), "{} in {:?}", source, line),
                    Found::No => prop_assert_eq!(group, None, "{} in {:?}", source, line),
                    Found::NotBefore(start) => prop_assert!(found.get_match().is_none_or(|it| start <= it.start())),
                }
            }
        }
    }

    #[test]
    fn usual_patterns_are_sequences_and_failing_attempts_end_early() {
        for (source, is_sequence) in [
            (r#"" (?P<status>\d{3}) "#, true),
            (r#"^(\S+) \S+ \[([^\]]+)\] "(\w+) [^"]*" (?P<rest>.*)$"#, true),
            (r"(?P<name>\w+)\d", false),
            (r"(?P<name>.*?) ", false),
        ] {
            assert_eq!(sequence(source).is_some(), is_sequence, "{source}");
        }
        let found = sequence("(?P<g>a+)b").unwrap().find(&[b'a'; 1_000], 0, &mut [0; 4]);
        assert_eq!(found, Found::NotBefore(3));
    }
}
