//! Decides for each input which of its events are new.
//!
//! An input continues a known file if it begins with all that is stored of that file. Each known file is continued by at
//! most one input, so a shared banner is stored once for each file that has it.

use std::{cmp::Reverse, path::Path};

use hashbrown::{HashMap, HashSet};

use super::{
    copies::{self, COPY_EVENTS_MIN},
    files,
    fingerprint::Prefix,
    known::Known,
    scan::Input,
    state::{Mark, Source},
    warnings::Warnings,
};
use crate::{Failure, import::args::member_name};

/// A known file with at most this many events may be only a banner, with which other files begin, too.
const BANNER_EVENTS_MAX: u64 = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Everything is in the ledger.
    Known,
    /// An earlier input of this run has the same events.
    Duplicate,
    /// Sends the events after `stored`, as the continuation of a known file or as a new one.
    Send { file: Option<u64>, stored: Prefix },
}

/// With `--id-field` every input is read whole, and its ids decide.
pub(super) fn by_ids(inputs: &[Input]) -> Vec<Step> {
    inputs
        .iter()
        .map(|input| {
            if input.source.all.events == 0 || input.refusal.is_some() {
                Step::Known
            } else {
                Step::Send { file: None, stored: Prefix::default() }
            }
        })
        .collect()
}

/// A known file that an input may continue.
struct Claim<'a> {
    input: usize,
    end: &'a Mark,
    stored: Prefix,
}

/// With `is_again`, `known` is what the same run has stored before it was interrupted, and equal files count separately.
pub(super) fn plan(
    inputs: &[Input],
    known: &Known,
    is_again: bool,
    warnings: &mut Warnings,
) -> Result<Vec<Step>, Failure> {
    let (mut steps, mut firsts) = (Vec::new(), HashMap::new());
    let finished = inputs.iter().filter(|input| !input.source.is_waiting);
    let finished: HashSet<_> = finished.map(|input| input.source.text.digest).collect();
    for (index, input) in inputs.iter().enumerate() {
        if input.source.is_waiting && !is_again {
            // A compressed or named copy has the last event, too.
            let settled = (finished.contains(&input.source.text.digest).then_some(Step::Duplicate))
                .or_else(|| is_stored_as_finished(input, known).then_some(Step::Known));
            if settled.is_some() {
                steps.push(settled);
                continue;
            }
        }
        let all = input.source.all;
        let first = *firsts.entry(all).or_insert(index);
        steps.push(match () {
            () if all.events == 0 => Some(Step::Known),
            () if is_again => None,
            () if first != index => {
                let first = inputs[first].name();
                let warning =
                    format!("skipped: it has the same events as {first:?}; --again stores every file");
                warnings.add(&input.name(), &warning);
                Some(Step::Duplicate)
            }
            () => known.marks.get(&all).map(|(Mark { source: old, .. }, _)| {
                // Two days' logs may both say just "backup ok".
                if all.events <= BANNER_EVENTS_MAX && !is_same_file(&input.source, old) && is_unchanged(old) {
                    let old = name(old);
                    let warning =
                        format!("skipped: it has the same events as {old:?}; --again stores every file");
                    warnings.add(&input.name(), &warning);
                }
                Step::Known
            }),
        });
    }

    let undecided = (0..inputs.len()).filter(|index| steps[*index].is_none());
    let mut claims: Vec<_> = undecided.flat_map(|index| claims(index, &inputs[index], known)).collect();
    claims.sort_by_key(|claim| {
        let (new, old) = (&inputs[claim.input].source, &claim.end.source);
        (Reverse(claim.stored.events), !is_same_file(new, old), new.all != old.all, new.path != old.path)
    });
    let mut continued = HashSet::new();
    for Claim { input: index, end, stored } in claims {
        if steps[index].is_some() || continued.contains(&end.file) {
            continue;
        }
        let (input, old) = (&inputs[index], &end.source);
        let is_other = !is_same_file(&input.source, old)
            && stored != input.source.all
            && !(old.is_waiting && input.texts.contains(&old.text.digest))
            && (firsts.contains_key(&end.stored) || (end.stored == old.all && is_unchanged(old)));
        if is_other && stored.events <= BANNER_EVENTS_MAX {
            let warning = format!(
                "the file begins with the {} events of {:?}, which still exists, so it is treated as a separate file \
                 and imported in full",
                stored.events,
                name(old)
            );
            warnings.add(&input.name(), &warning);
            continue;
        }
        let is_whole = stored == input.source.all;
        if stored != end.stored && !is_whole {
            let warning = "an event was incomplete at the end of the last import; the complete event is now stored as well";
            warnings.add(&input.name(), warning);
        } else if is_other {
            let warning = format!(
                "the file begins with the {} events of {:?}, which are skipped; the rest is imported, even events that \
                 other files contained",
                stored.events,
                name(old)
            );
            warnings.add(&input.name(), &warning);
        }
        continued.insert(end.file);
        steps[index] = Some(if is_whole { Step::Known } else { Step::Send { file: Some(end.file), stored } });
    }

    let new = Step::Send { file: None, stored: Prefix::default() };
    let steps: Vec<_> = steps.into_iter().map(|step| step.unwrap_or(new)).collect();
    for (input, step) in inputs.iter().zip(&steps) {
        if let Step::Send { stored, .. } = step
            && !is_again
            && let Some(reason) = conflict(input, *stored, known)
        {
            return Err(Failure::Usage(format!(
                "{}: {reason}. Exclude the file, import it into a new stream, or import it alone with --again to store all of it once more. Nothing was written",
                input.name()
            )));
        }
    }
    if !is_again {
        copies::check(inputs, &steps, known, warnings)?;
        super::overlap::warn(inputs, &steps, warnings);
    }
    Ok(steps)
}

fn claims<'a>(index: usize, input: &'a Input, known: &'a Known) -> impl Iterator<Item = Claim<'a>> {
    let ends = input.prefixes.iter().filter_map(|prefix| known.ends.get(prefix)).flatten();
    let completed = same_text(input, known)
        .filter(|mark| !begins_with(input, mark.stored) && known.is_end(mark))
        .filter_map(|mark| Some((mark, before_completed(input, mark)?)));
    ends.map(|end| (end, end.stored)).chain(completed).map(move |(end, stored)| Claim {
        input: index,
        end,
        stored,
    })
}

/// Whether an earlier run has taken the same text as finished, and has stored all that this one would.
pub(super) fn is_stored_as_finished(Input { source: new, .. }: &Input, known: &Known) -> bool {
    known.texts.get(&new.text.digest).into_iter().flatten().any(|Mark { source: old, stored, .. }| {
        !old.is_waiting && old.flags == new.flags && stored.events >= new.all.events
    })
}

/// The marks of texts that the input begins with.
fn same_text<'a>(input: &'a Input, known: &'a Known) -> impl Iterator<Item = &'a Mark> {
    input.texts.iter().filter_map(|text| known.texts.get(text)).flatten()
}

fn begins_with(input: &Input, prefix: Prefix) -> bool {
    let found = input.prefixes.binary_search_by_key(&prefix.events, |prefix| prefix.events);
    prefix.events == 0 || found.is_ok_and(|at| input.prefixes[at] == prefix)
}

/// The events that stay valid if the input is the marked text with its last event completed.
fn before_completed(input: &Input, mark: &Mark) -> Option<Prefix> {
    let has_grown =
        input.source.flags == mark.source.flags && input.source.text.bytes > mark.source.text.bytes;
    let mut complete = mark.source.complete.iter().rev().copied();
    complete.find(|prefix| has_grown && prefix.events <= mark.stored.events && begins_with(input, *prefix))
}

fn fits(input: &Input, mark: &Mark) -> bool {
    begins_with(input, mark.stored) || before_completed(input, mark).is_some()
}

/// The mark of the longest known text that the input begins with.
fn longest_text<'a>(input: &'a Input, known: &'a Known) -> Option<&'a Mark> {
    same_text(input, known).max_by_key(|mark| (mark.source.text.bytes, fits(input, mark)))
}

/// That mark, if its text has given other events with the same flags, as it does in another encoding.
pub(super) fn decoded_otherwise<'a>(input: &'a Input, known: &'a Known) -> Option<&'a Mark> {
    let is_settled = input.source.is_waiting && is_stored_as_finished(input, known);
    let mark = longest_text(input, known).filter(|_| !is_settled)?;
    (mark.source.flags == input.source.flags && !begins_with(input, mark.stored)).then_some(mark)
}

/// How well a reading of a text agrees with its mark: none if it does not fit, or else how many events it has in common.
pub(super) fn agreement(input: &Input, mark: &Mark) -> Option<u64> {
    let common = Some(mark.stored)
        .filter(|stored| begins_with(input, *stored))
        .or_else(|| before_completed(input, mark));
    common.filter(|_| input.refusal.is_none()).map(|prefix| prefix.events)
}

/// Why sending the events after `stored` would store something twice.
fn conflict(input: &Input, stored: Prefix, known: &Known) -> Option<String> {
    if let Some(Mark { source, .. }) = longest_text(input, known).filter(|mark| !fits(input, mark)) {
        return Some(format!(
            "the same text was imported before from {} with {}, and would now be split into different events with {}",
            name(source),
            source.flags,
            input.source.flags
        ));
    }
    let (copied, _) = input.prefixes.iter().rev().find_map(|prefix| known.marks.get(prefix))?;
    (copied.stored.events >= stored.events + COPY_EVENTS_MIN).then(|| {
        format!(
            "its first {} events were already imported from {}, but it is not a continuation of that file",
            copied.stored.events,
            name(&copied.source)
        )
    })
}

fn is_same_file(new: &Source, old: &Source) -> bool {
    new.identity == old.identity && new.member == old.member
}

fn is_unchanged(old: &Source) -> bool {
    let file = Path::new(&old.path).metadata();
    file.is_ok_and(|file| files::identity(&file) == old.identity && file.len() == old.file_bytes)
}

pub(super) fn name(source: &Source) -> String {
    member_name(Path::new(&source.path), source.member.as_deref())
}
