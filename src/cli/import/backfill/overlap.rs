//! Notices that an input has a run of events which another file has at another place, as exports of overlapping periods do.
//!
//! Of each file, only a few runs are remembered: its first, its last, and those with the least hashes.

use hashbrown::HashMap;

use super::{
    Warnings,
    fingerprint::Digest,
    plan::{Step, name},
    scan::Input,
    state::Source,
};

/// Each event moves the hash of a run on by one byte, so the hash covers this many.
const RUN_EVENTS: u64 = 8;
const INNER_RUNS: usize = 4;

/// The hash of a run, and the number of its last event.
pub(super) type Run = (u64, u64);

/// The remembered runs of all files so far, with their numbers and files.
#[derive(Default)]
pub(super) struct KnownRuns(HashMap<u64, (u64, String)>);

impl KnownRuns {
    pub(super) fn of<'a>(sources: impl Iterator<Item = &'a Source>) -> Self {
        let mut known = Self::default();
        sources.for_each(|source| known.add(source));
        known
    }

    pub(super) fn add(&mut self, source: &Source) {
        self.0.extend(source.runs.iter().map(|(hash, number)| (*hash, (*number, name(source)))));
    }
}

/// The runs of one input while it is read.
#[derive(Default)]
pub(super) struct Runs {
    first: Option<Run>,
    least: Vec<Run>,
    last: Run,
    /// The last events, to leave out runs in which one repeats: those say nothing.
    events: [u64; RUN_EVENTS as usize],
    /// The last known run: its number here, and the file that has it.
    pub(super) shared: Option<(u64, String)>,
}

impl Runs {
    pub(super) fn push(&mut self, event: Digest, known: &KnownRuns) {
        let run @ (hash, number) = ((self.last.0 << 8).wrapping_add(event.0 as u64), self.last.1 + 1);
        let is_repeat = self.events.contains(&(event.0 as u64));
        (self.last, self.events[(number % RUN_EVENTS) as usize]) = (run, event.0 as u64);
        if number < RUN_EVENTS || is_repeat {
            return;
        }
        self.first.get_or_insert(run);
        if self.least.get(INNER_RUNS - 1).is_none_or(|most| run < *most) {
            self.least.push(run);
            self.least.sort_unstable();
            self.least.truncate(INNER_RUNS);
        }
        // Files that begin alike are the plan's business.
        if let Some((_, file)) = known.0.get(&hash).filter(|(there, _)| *there != number) {
            self.shared = Some((number, file.clone()));
        }
    }

    pub(super) fn remembered(&self) -> Vec<Run> {
        self.first
            .into_iter()
            .flat_map(|first| [first, self.last])
            .chain(self.least.iter().copied())
            .collect()
    }
}

pub(super) fn warn(inputs: &[Input], steps: &[Step], warnings: &mut Warnings) {
    for (input, step) in inputs.iter().zip(steps) {
        if let (Some((number, other)), Step::Send { stored, .. }) = (&input.shared_run, step)
            && *number > stored.events
        {
            let warning = format!(
                "the file overlaps {other:?} at event {number}; its first import stores the shared events twice unless \
                 you use --id-field"
            );
            warnings.add(&input.name(), &warning);
        }
    }
}
