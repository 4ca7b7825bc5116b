//! How the archive stage carries out the pieces of its [audit](crate::archiver::audit), and keeps the audit's place.

use base::{
    backoff::Backoff,
    data_dir::{SmallFile, files::AUDIT_PLACE_FILE},
};
use store::archive::{ObjectRef, Tip, layout, progress::Failure};
use tokio::time::timeout;
use types::{SegmentId, error::Result};

use super::Archive;
use crate::archiver::{
    audit::{Audit, Piece, find_lost, read_entries, recheck_leftovers},
    failed::is_of_one_segment,
    leftovers::is_rewritten,
};

/// The place is saved each time it has moved by so many entries.
const SAVE_EVERY: u64 = 256;

impl Archive {
    /// Does the next piece. What is wrong with an entry or an object is told, and holds up nothing.
    pub(super) async fn audit(&mut self) -> Result<()> {
        match self.audit.due() {
            None => {}
            Some(Piece::Missing(id)) => self.write_again(id).await?,
            Some(Piece::Objects) => {
                let objects = self.audit.next();
                self.look_for_objects(objects).await?;
            }
            Some(Piece::Refused(objects)) => self.look_for_objects(objects).await?,
            Some(Piece::Checkpoint) => self.keep_checkpoint(self.tip).await?,
            Some(Piece::Bad(ids)) => drop(self.read_entries(ids).await?),
            Some(Piece::Slice(ids)) => {
                let read = self.read_entries(ids).await?;
                self.audit.pass(read);
                self.save_audit_place().await;
            }
            Some(Piece::Leftovers) => {
                self.leftovers.send_replace(Some((self.manifest()?, self.store)));
                self.audit.note_leftovers_begun();
            }
        }
        self.deps.progress.note_wrong(self.audit.wrong());
        Ok(())
    }

    /// Gives how many entries were read: all of them, or none where the store is another one now.
    async fn read_entries(&mut self, ids: Vec<SegmentId>) -> Result<u64> {
        let read = read_entries(self.manifest()?, self.store, self.deps.state.sealed().segments(), ids);
        let entries = match self.deps.executor.run(read).await {
            Ok(entries) => entries,
            Err(error) => {
                // The store may be away, or another one in its place.
                self.look().await?;
                return if self.store.is_some() { Err(error) } else { Ok(0) };
            }
        };
        let count = entries.len() as u64;
        for (id, found) in entries {
            found.iter().flatten().for_each(|object| self.deps.progress.replace_object(*object));
            if found == Ok(None) && !self.audit.is_bad(id) {
                let (archive, name) = (self.deps.store.place(), layout::entry(self.deps.epoch, id));
                base::warn!(archive, "the archive has lost {name}; the missing entry will be written again");
            }
            self.audit.note_entry(id, found, self.options.retry_max, self.deps.store.place());
        }
        Ok(count)
    }

    async fn write_again(&mut self, id: SegmentId) -> Result<()> {
        let tip = self.tip_before(id).await?;
        let written = match self.add(tip, None).await {
            Ok(None) => return Ok(()),
            Ok(Some((_, object))) => {
                self.deps.progress.replace_object(object);
                Ok(Some(object))
            }
            Err(error) if Failure::of(&error) == Failure::Broken => {
                let _ = self.deps.state.sealed().start_repair(&error);
                Err(error)
            }
            Err(error) if is_of_one_segment(&error, &self.manifest()?, &self.deps.executor).await => {
                Err(error)
            }
            Err(error) => return Err(error),
        };
        self.audit.note_entry(id, written, self.options.retry_max, self.deps.store.place());
        Ok(())
    }

    /// Where the entries before a segment end.
    async fn tip_before(&self, id: SegmentId) -> Result<Tip> {
        let before =
            id.0.checked_sub(1).and_then(|before| self.deps.state.sealed().segment(SegmentId(before)));
        let Some(before) = before else { return Ok(Tip::default()) };
        let (manifest, summary) = (self.manifest()?, before.summary().clone());
        // The entry of a salvaged segment may have the original's digest.
        let entry = self.deps.executor.run(async move { manifest.entry(SegmentId(id.0 - 1)).await }).await;
        let digest =
            entry.ok().flatten().map(|entry| entry.digest).filter(|digest| before.is_known_as(digest));
        Ok(Tip { next: id, end_seq: summary.end_seq, digest: digest.unwrap_or(summary.digest) })
    }

    async fn look_for_objects(&mut self, objects: Vec<ObjectRef>) -> Result<()> {
        let sealed = self.deps.state.sealed();
        let lost =
            self.deps.executor.run(find_lost(self.deps.store.clone(), self.store, objects.clone())).await;
        for (object, is_lost) in lost.iter().flatten() {
            self.audit.note_object(
                *object,
                is_lost.clone().err(),
                self.options.retry_max,
                self.deps.store.place(),
            );
            if *is_lost != Ok(true) {
                continue;
            }
            let id = object.segment;
            self.deps.progress.suspect(id);
            // An archive that is used again may name an earlier edition, which only retention can replace.
            if sealed.segment(id).is_some_and(|segment| is_rewritten(&segment) && segment.stub().is_none()) {
                sealed.recheck_edition(id);
            }
        }
        if lost.is_err() {
            self.audit.postpone(objects, self.options.retry_max);
            // The store may be away, or another one in its place.
            self.look().await?;
        }
        self.audit.note_look(lost.err().filter(|_| self.store.is_some()), self.deps.store.place());
        Ok(())
    }

    /// Lists the archive for earlier editions whenever an audit asks. It runs beside the uploads, since it cannot be sliced.
    pub(super) fn look_for_leftovers(&self) -> impl Future<Output = ()> + use<> {
        let (executor, sealed) = (self.deps.executor.clone(), self.deps.state.sealed().clone());
        let mut asked = self.leftovers.subscribe();
        let mut backoff = Backoff::new(self.options.retry_max, self.options.audit_every);
        async move {
            while asked.changed().await.is_ok() {
                backoff.reset();
                loop {
                    let Some((manifest, store)) = asked.borrow_and_update().clone() else { break };
                    let archive = manifest.store().place().to_owned();
                    let Err(error) = executor.run(recheck_leftovers(manifest, store, sealed.clone())).await
                    else {
                        break;
                    };
                    if backoff.failures() == 0 {
                        base::warn!(archive, %error, "cannot check the archive for objects with removed records; retrying");
                    }
                    let _ = timeout(backoff.fail(), asked.changed()).await;
                }
            }
        }
    }

    /// Goes on with the pass that a restart has interrupted. The file is advice: one that cannot be read is as none.
    pub(super) fn load_audit_place(&mut self) {
        let bytes = SmallFile::new(&*self.deps.io, &self.options.data_dir, AUDIT_PLACE_FILE).read();
        let text = bytes.ok().flatten().and_then(|bytes| String::from_utf8(bytes).ok());
        self.saved_place = text.and_then(|text| text.trim().parse().ok()).unwrap_or(0);
        self.audit = Audit::at(self.saved_place);
    }

    async fn save_audit_place(&mut self) {
        let place = self.audit.place();
        if (self.saved_place..self.saved_place.saturating_add(SAVE_EVERY)).contains(&place) {
            return;
        }
        let (io, dir) = (self.deps.io.clone(), self.options.data_dir.clone());
        let save = async move {
            let file = SmallFile::new(&*io, &dir, AUDIT_PLACE_FILE);
            if place == 0 { file.remove() } else { file.replace_lazily(format!("{place}\n").as_bytes()) }
        };
        // On a full disk the next start only repeats some of the pass.
        let _ = self.deps.executor.run(save).await;
        self.saved_place = place;
    }
}
