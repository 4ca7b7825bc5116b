//! The newest checkpoints that witnesses have cosigned.
//!
//! ```text
//! newest  1,000 records    by a
//!           990            by a and b          kept: b has cosigned nothing newer
//!           980            by a and b          forgotten
//! ```
//!
//! Takes notes with lines of witnesses, keeps one as long as no newer one has all of its witnesses: whichever of them a
//! verifier asks for, it finds the newest that they have cosigned. This module does not own who witnesses are, nor
//! whether their lines hold: whoever adds some has checked them, and verifiers do again.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use proof::{checkpoint::Checkpoint, note::Note};
use tokio::sync::watch;
use types::{Seq, error::Result};

use super::Signed;

/// Most checkpoints that are kept. More are needed only where each of many witnesses lags behind the others.
const KEPT_MAX: usize = 8;

/// A checkpoint, and who has cosigned it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CosignedCheckpoint {
    /// The checkpoint; its note has the witnesses' lines.
    pub signed: Signed,
    /// The witnesses, `name+id`.
    pub by: BTreeSet<String>,
}

/// The checkpoints that witnesses have cosigned. Cheap to clone; all clones are the same.
#[derive(Clone, Debug, Default)]
pub struct Cosigned(watch::Sender<Vec<Arc<CosignedCheckpoint>>>);

impl Cosigned {
    /// All that are kept, the newest first.
    #[must_use]
    pub fn all(&self) -> Vec<Arc<CosignedCheckpoint>> {
        self.0.borrow().clone()
    }

    /// Adds a note, or its lines to those of the same checkpoint.
    ///
    /// # Errors
    /// [`Code::Malformed`](types::error::Code::Malformed) when it is no checkpoint.
    pub fn add(&self, note: &Note) -> Result<()> {
        let checkpoint: Checkpoint = note.text().parse()?;
        self.0.send_if_modified(|kept| {
            let after = with(kept, note, &checkpoint);
            let is_news = after != *kept;
            *kept = after;
            is_news
        });
        Ok(())
    }

    /// The newest checkpoint that covers `size` records and that so many witnesses have cosigned, as soon as there is
    /// one; `None` when there is none within `patience`.
    pub async fn covering(
        &self,
        size: Seq,
        count_min: usize,
        patience: Duration,
    ) -> Option<Arc<CosignedCheckpoint>> {
        let wanted = |kept: &Vec<Arc<CosignedCheckpoint>>| {
            kept.iter().find(|each| each.signed.size >= size && each.by.len() >= count_min).cloned()
        };
        let mut changes = self.0.subscribe();
        let found = tokio::time::timeout(patience, changes.wait_for(|kept| wanted(kept).is_some())).await;
        wanted(&*found.ok()?.ok()?)
    }
}

/// What is kept once a note is added.
fn with(
    kept: &[Arc<CosignedCheckpoint>],
    note: &Note,
    checkpoint: &Checkpoint,
) -> Vec<Arc<CosignedCheckpoint>> {
    let mut all = kept.to_vec();
    let (size, root) = (Seq(checkpoint.size()), *checkpoint.root());
    let same = all.iter().position(|each| (each.signed.size, each.signed.root) == (size, root));
    let known = same.and_then(|at| Note::parse(all.swap_remove(at).signed.note.as_bytes()).ok());
    let mut merged = known.unwrap_or_else(|| note.clone());
    note.signatures().iter().for_each(|line| merged.add(line.clone()));
    let others = merged.signatures().iter().filter(|line| line.name() != checkpoint.origin());
    let by: BTreeSet<String> = others.map(|line| format!("{}+{}", line.name(), line.key_id())).collect();
    if !by.is_empty() {
        let signed = Signed { size, root, note: merged.to_string(), cosigners: BTreeSet::new() };
        all.push(Arc::new(CosignedCheckpoint { signed, by }));
    }
    all.sort_by_key(|each| std::cmp::Reverse(each.signed.size));
    let mut needed: Vec<Arc<CosignedCheckpoint>> = Vec::new();
    for each in all {
        if !needed.iter().any(|newer| newer.by.is_superset(&each.by)) {
            needed.push(each);
        }
    }
    needed.truncate(KEPT_MAX);
    needed
}

#[cfg(test)]
mod tests {
    use proof::{Hash, cosignature::WitnessSigner, key::Signer};

    use super::*;

    fn note(size: u64, by: &str) -> Note {
        let log = Signer::from_seed("log", &[1; 32]).unwrap();
        let root = Hash::of(&size.to_be_bytes());
        let mut note = Checkpoint::new("log", size, root).unwrap().sign(&log).unwrap();
        for name in by.split_terminator(' ') {
            let witness = WitnessSigner::from_seed(name, &[name.as_bytes()[0]; 32]).unwrap();
            note.add(witness.cosign(note.text(), 7));
        }
        note
    }

    fn shown(cosigned: &Cosigned) -> Vec<(u64, String)> {
        let names = |by: &BTreeSet<String>| by.iter().map(|name| &name[..1]).collect::<String>();
        cosigned.all().iter().map(|each| (each.signed.size.0, names(&each.by))).collect()
    }

    #[test]
    fn a_checkpoint_is_kept_while_no_newer_one_has_its_witnesses() {
        let cosigned = Cosigned::default();
        let add = |size, by| cosigned.add(&note(size, by)).unwrap();
        add(3, "");
        assert_eq!(shown(&cosigned), [], "nobody has cosigned it");
        add(7, "a");
        add(7, "b");
        assert_eq!(shown(&cosigned), [(7, "ab".into())], "their lines come together");
        add(9, "a");
        assert_eq!(shown(&cosigned), [(9, "a".into()), (7, "ab".into())], "b is slower");
        add(8, "b");
        assert_eq!(shown(&cosigned), [(9, "a".into()), (8, "b".into()), (7, "ab".into())]);
        add(9, "b");
        assert_eq!(shown(&cosigned), [(9, "ab".into())]);
        add(5, "a");
        assert_eq!(shown(&cosigned), [(9, "ab".into())], "that one is late");
        let kept = Note::parse(cosigned.all()[0].signed.note.as_bytes()).unwrap();
        assert_eq!(kept.signatures().len(), 3, "the log's own line and theirs");
    }

    #[tokio::test(start_paused = true)]
    async fn a_waiter_gets_a_checkpoint_that_covers_its_record_and_has_enough_witnesses() {
        let cosigned = Cosigned::default();
        cosigned.add(&note(7, "a b")).unwrap();
        cosigned.add(&note(9, "a")).unwrap();
        let covering = |size, count| cosigned.covering(Seq(size), count, Duration::from_secs(1));
        assert_eq!(covering(7, 1).await.unwrap().signed.size, Seq(9));
        assert_eq!(covering(7, 2).await.unwrap().signed.size, Seq(7));
        assert_eq!(covering(8, 2).await, None);
        let (found, ()) = tokio::join!(covering(8, 2), async { cosigned.add(&note(9, "b")).unwrap() });
        assert_eq!(found.unwrap().signed.size, Seq(9));
    }
}
