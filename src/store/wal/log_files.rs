//! The files that a running log consists of: the current one, those before it, and how one follows another.
//!
//! A file in use has a number, which orders it, and a random generation, without which no group counts. This module
//! does not own groups: what is written, and when a purge is durable, is the [`writer`](super::writer)'s.

use std::{
    collections::VecDeque,
    io,
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering::Relaxed},
};

use base::{
    env::{AlignedBuffer, File, OpenMode},
    planted::{Planted, is_planted},
};
use types::LogIndex;

use super::{
    files::{LogDir, LogFile, file_name, is_no_space},
    format::{FLAG_COPY, GROUP_HEADER_BYTES, GroupHeader, Sum},
    pool::FilePool,
    recover::LastGroup,
    shared::Shared,
    sink::PIECE_BYTES,
};

/// The file that groups go to.
pub(super) struct CurrentFile {
    pub(super) number: u32,
    pub(super) generation: u64,
    pub(super) file: Arc<dyn File>,
    pub(super) path: PathBuf,
    /// Where the next group goes.
    pub(super) offset: u64,
    pub(super) bytes: u64,
    pub(super) groups: u64,
}

/// The files that the log's writer fills and frees.
pub(super) struct LogFiles {
    pub(super) dir: LogDir,
    pub(super) pool: FilePool,
    pub(super) shared: Arc<Shared>,
    /// Oldest first; the last is the current one.
    pub(super) files: VecDeque<LogFile>,
    pub(super) number_next: u32,
    /// The files below this number are not used again.
    pub(super) retired_end: u32,
    pub(super) current: Option<CurrentFile>,
    /// The planted bugs: the same generation for all, and no sync of the directory.
    pub(super) reuse_generation: Planted,
    pub(super) skip_dir_sync: Planted,
}

impl LogFiles {
    /// Where groups go now.
    pub(super) fn current(&self) -> io::Result<&CurrentFile> {
        self.current.as_ref().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// What is left of the current file.
    pub(super) fn room(&self) -> u64 {
        self.current.as_ref().map_or(0, |current| current.bytes - current.offset)
    }

    /// A group was written to the current file.
    pub(super) fn advance(&mut self, bytes: u64) {
        if let Some(current) = &mut self.current {
            current.offset += bytes;
            current.groups += 1;
        }
        self.note_ready();
    }

    /// The current file holds entries up to this index.
    pub(super) fn holds_entry(&mut self, index: u64) {
        if let Some(file) = self.files.back_mut() {
            file.last_index = file.last_index.max(Some(index));
        }
    }

    /// Gives a filled file a number and a generation, and makes it the current one.
    pub(super) fn take_into_use(&mut self, (spare, bytes): (PathBuf, u64)) -> io::Result<()> {
        let number = self.number_next;
        if number == u32::MAX {
            return Err(io::Error::other("the WAL has run out of file numbers"));
        }
        let generation = if is_planted(self.reuse_generation) { 0 } else { self.dir.env.rng.next_u64() };
        let path = self.dir.path.join(file_name(number, generation));
        self.dir.env.io.rename(&spare, &path)?;
        if !is_planted(self.skip_dir_sync) {
            self.dir.env.io.sync_dir(&self.dir.path)?;
        }
        // From here on the name, and so the generation, survives a crash: groups may be written.
        let file = self.dir.open(&path)?;
        self.number_next += 1;
        self.shared.files.add(number, path.clone());
        self.files.push_back(LogFile { number, generation, path: path.clone(), bytes, last_index: None });
        self.current = Some(CurrentFile { number, generation, file, path, offset: 0, bytes, groups: 0 });
        self.note_disk();
        Ok(())
    }

    /// Copies the last group of an older file to the start of the current one, under its old sequence.
    pub(super) fn carry_over(&mut self, last: &LastGroup, skip_sums: Planted) -> io::Result<()> {
        let Some(current) = &mut self.current else { return Ok(()) };
        let source = self.dir.env.io.open(&last.path, OpenMode::Read)?;
        let total = last.header.group_bytes().unwrap_or(0);
        let mut header = GroupHeader {
            flags: last.header.flags | FLAG_COPY,
            generation: current.generation,
            crc: 0,
            ..last.header
        };
        let mut buffer = AlignedBuffer::default();
        let mut sum = Sum::of_header(&header);
        let mut copied = Sum::of_header(&last.header);
        for_pieces(total, |from, count| {
            let piece = buffer.space(count);
            source.read_at(piece, last.offset + from)?;
            let skip = if from == 0 { GROUP_HEADER_BYTES } else { 0 };
            sum.add(&piece[skip..]);
            copied.add(&piece[skip..]);
            Ok(())
        })?;
        if copied.finish() != last.header.crc && !is_planted(skip_sums) {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "WAL checksum mismatch: the last write was intact at startup, but corrupt when read again; check the \
                 disk and memory",
            ));
        }
        header.crc = sum.finish();
        for_pieces(total, |from, count| {
            let piece = buffer.space(count);
            source.read_at(piece, last.offset + from)?;
            if from == 0 {
                piece[..GROUP_HEADER_BYTES].copy_from_slice(&header.encode());
            }
            current.file.write_at(piece, from)
        })?;
        current.file.sync()?;
        current.offset = total;
        Ok(())
    }

    /// Gives back what the run before left unused in its last file: nothing is ever written there again.
    pub(super) fn trim_previous(&mut self, last: &LastGroup) {
        let Some(file) = self.files.iter_mut().find(|file| file.path == last.path) else { return };
        let used = last.offset + last.header.group_bytes().unwrap_or(file.bytes);
        if used >= file.bytes {
            return;
        }
        let open = self.dir.env.io.open(&file.path, OpenMode::Buffered);
        match open.and_then(|open| open.set_len(used)) {
            Ok(()) => file.bytes = used,
            // The file only costs space.
            Err(error) => base::warn!(path = %file.path.display(), %error, "failed to trim a WAL file"),
        }
        self.note_disk();
    }

    /// Frees files whose entries are all purged, oldest first. The current file has opened with the state
    /// by now, durably, so nothing else in them is needed either.
    pub(super) fn free_purged(&mut self, purged: Option<u64>) {
        let mut unwanted = Vec::new();
        let mut has_failed = false;
        // A file without entries (`None`) holds nothing that a later one does not restate.
        while self.files.len() > 1
            && let Some(file) = self.files.front()
            && file.last_index <= purged
        {
            self.shared.files.remove(file.number);
            let spare = self.dir.spare_path();
            let freed = match self.dir.env.io.rename(&file.path, &spare) {
                Ok(()) => {
                    if file.number >= self.retired_end && self.pool.wants(file.bytes) {
                        self.pool.put(spare)
                    } else {
                        unwanted.push(spare)
                    }
                    Ok(())
                }
                // A full disk may have no room for a new name, and needs the file's.
                Err(error) if is_no_space(&error) => self.dir.env.io.remove(&file.path),
                Err(error) => Err(error),
            };
            if let Err(error) = freed {
                has_failed = true;
                // The file stays until the next start, which finds it purged again.
                base::warn!(path = %file.path.display(), %error, "failed to free a WAL file");
            }
            self.files.pop_front();
        }
        if let Err(error) = self.dir.remove_spares(&unwanted) {
            has_failed = true;
            // The next start removes them, or uses them.
            base::warn!(dir = %self.dir.path.display(), %error, "failed to remove spare WAL files");
        }
        if self.retired_end > 0 && has_failed {
            // The retired files count as present until the next rotation.
            self.retired_end = u32::MAX;
        } else if self.retired_end > 0
            && self.files.front().is_some_and(|file| file.number >= self.retired_end)
            && self.dir.env.io.sync_dir(&self.dir.path).is_ok()
        {
            self.retired_end = 0;
            self.shared.retired.send_replace(None);
        }
        self.note_disk();
    }

    /// Deletes every spare, also those that could not be deleted before.
    pub(super) fn remove_spares(&self) -> io::Result<()> {
        self.pool.forget_spares();
        self.note_disk();
        let names = self.dir.env.io.list(&self.dir.path)?;
        self.dir.remove_spares(&Vec::from_iter(
            names.iter().filter(|name| super::files::is_spare(name)).map(|name| self.dir.path.join(name)),
        ))
    }

    /// Marks all files so far to be deleted when they are freed.
    pub(super) fn retire_all(&mut self) {
        self.retired_end = self.number_next;
        let last = self.files.iter().filter_map(|file| file.last_index).max();
        self.shared.retired.send_replace(Some(LogIndex(last.unwrap_or(0))));
    }

    /// Where the current group goes, for messages.
    pub(super) fn current_path(&self) -> &Path {
        self.current.as_ref().map_or(Path::new("a new file"), |current| &current.path)
    }

    fn note_disk(&self) {
        let (spares, spare_bytes) = self.pool.ready();
        let bytes = self.files.iter().map(|file| file.bytes).sum::<u64>() + spare_bytes;
        self.shared.counters.files.store(self.files.len() as u64 + spares, Relaxed);
        self.shared.counters.disk_bytes.store(bytes, Relaxed);
        self.note_ready();
    }

    fn note_ready(&self) {
        self.shared.counters.ready_bytes.store(self.room() + self.pool.ready().1, Relaxed);
    }
}

fn for_pieces(total: u64, mut each: impl FnMut(u64, usize) -> io::Result<()>) -> io::Result<()> {
    let mut from = 0;
    while from < total {
        let count = (total - from).min(PIECE_BYTES as u64);
        each(from, count as usize)?;
        from += count;
    }
    Ok(())
}
