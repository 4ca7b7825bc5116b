//! What earlier imports have stored in one ledger, indexed so that a scan looks it up in constant time.

use hashbrown::{HashMap, HashSet};

use super::{
    fingerprint::{Digest, Prefix},
    state::{Mark, State},
};

#[derive(Debug, Default)]
pub(super) struct Known {
    /// Every prefix that a scan has to report.
    pub(super) prefixes: HashSet<Prefix>,
    /// The newest mark at each prefix, with the position of its last event.
    pub(super) marks: HashMap<Prefix, (Mark, Option<u64>)>,
    /// The last mark of each file, by its prefix.
    pub(super) ends: HashMap<Prefix, Vec<Mark>>,
    /// The last mark of each file that had a text, by the text's digest.
    pub(super) texts: HashMap<Digest, Vec<Mark>>,
    /// The prefixes of the files that are read as 0.1.4 read them.
    pub(super) of_0_1_4: HashSet<Prefix>,
    /// The same for 0.1.6 and all earlier releases.
    pub(super) of_0_1_6: HashSet<Prefix>,
    /// The lengths of those texts, by their start.
    lengths: HashMap<Digest, HashSet<u64>>,
}

impl Known {
    /// The branch that ends with the batch `newest`; with a `round`, only the batches of that round.
    pub(super) fn new(state: &State, newest: Option<u64>, round: Option<u64>) -> Self {
        let batches = state.branch(newest).filter(|batch| round.is_none() || batch.round == round);
        Self::of(batches.flat_map(|batch| {
            let last_seq = state.last_seq(batch.id);
            batch
                .marks
                .iter()
                .map(move |mark| (mark, last_seq.and_then(|seq| seq.checked_sub(mark.followed_by))))
        }))
    }

    /// `marks` come newest first.
    pub(super) fn of<'a>(marks: impl Iterator<Item = (&'a Mark, Option<u64>)>) -> Self {
        let (mut known, mut files, mut texts) = (Self::default(), HashSet::new(), HashSet::new());
        for (mark, seq) in marks {
            let text = mark.source.text;
            known.prefixes.insert(mark.stored);
            known.prefixes.extend(mark.source.complete.iter().copied());
            let all = [&mark.stored].into_iter().chain(&mark.source.complete).chain(&mark.source.samples);
            let all = all.filter(|prefix| prefix.events > 0);
            if !mark.source.has_current_rules {
                known.of_0_1_4.extend(all.clone());
            }
            if !mark.source.joins_parts {
                known.of_0_1_6.extend(all);
            }
            known.marks.entry(mark.stored).or_insert_with(|| (mark.clone(), seq));
            if files.insert(mark.file) {
                known.ends.entry(mark.stored).or_default().push(mark.clone());
            }
            if texts.insert((mark.file, text.digest)) {
                known.texts.entry(text.digest).or_default().push(mark.clone());
                known.lengths.entry(text.start).or_default().insert(text.bytes);
            }
        }
        known
    }

    pub(super) fn lengths(&self, start: Digest) -> Vec<u64> {
        self.lengths.get(&start).into_iter().flatten().copied().collect()
    }

    /// Whether nothing of its file was stored after this mark.
    pub(super) fn is_end(&self, mark: &Mark) -> bool {
        self.ends.get(&mark.stored).is_some_and(|ends| ends.iter().any(|end| end.file == mark.file))
    }
}
