//! The key hashes that the map may still need, by position: the newest in memory, the others in numbered files.

use proof::Hash;
use types::error::Result;

use super::files::Files;

/// Bytes of a key hash that a row of the map has.
const PREFIX_BYTES: usize = 10;

/// Records of a full file.
const FILE_RECORDS: u64 = 1 << 15;

/// Records in memory before they have to be flushed. Above what the map lags while heads come regularly.
const MEMORY_RECORDS_MAX: usize = 3 << 19;

pub(super) struct Backlog {
    files: Files,
    /// No file has a lower number.
    first_file: u64,
    /// The number of the file at which `memory` begins.
    memory_file: u64,
    memory: Vec<[u8; PREFIX_BYTES]>,
    /// The end of what the last flush has written.
    flushed: u64,
}

impl Backlog {
    /// The backlog of the records before `end`. Files of later records are removed.
    pub(super) fn open(files: Files, end: u64) -> Result<Self> {
        let memory_file = end / FILE_RECORDS;
        let mut first_file = memory_file;
        for name in files.names()? {
            match name.parse::<u64>() {
                Ok(number) if number < end.div_ceil(FILE_RECORDS) => first_file = first_file.min(number),
                _ => files.remove(&name)?,
            }
        }
        let mut backlog = Self { files, first_file, memory_file, memory: Vec::new(), flushed: end };
        if !end.is_multiple_of(FILE_RECORDS) {
            backlog.memory = backlog.read_file(memory_file, end % FILE_RECORDS)?;
        }
        Ok(backlog)
    }

    pub(super) fn push(&mut self, key_hash: &Hash) {
        self.memory.push(std::array::from_fn(|at| key_hash.0[at]));
    }

    pub(super) const fn is_full(&self) -> bool {
        self.memory.len() >= MEMORY_RECORDS_MAX
    }

    /// At least one of the key hashes from position `from` on, padded with zeros.
    pub(super) fn read(&self, from: u64) -> Result<Vec<Hash>> {
        let (number, skipped) = (from / FILE_RECORDS, (from % FILE_RECORDS) as usize);
        let stored;
        let prefixes = match number.checked_sub(self.memory_file) {
            Some(nth) => self.memory.chunks(FILE_RECORDS as usize).nth(nth as usize).unwrap_or_default(),
            None => {
                stored = self.read_file(number, FILE_RECORDS)?;
                &stored[..]
            }
        };
        if prefixes.len() <= skipped {
            return Err(self.files.damaged(&number.to_string()));
        }
        let padded = |prefix: &[u8; PREFIX_BYTES]| {
            let mut hash = Hash::default();
            hash.0[..PREFIX_BYTES].copy_from_slice(prefix);
            hash
        };
        Ok(prefixes[skipped..].iter().map(padded).collect())
    }

    /// Writes what is in memory, and keeps there only the records of a file that is not full.
    pub(super) fn flush(&mut self) -> Result<()> {
        let end = self.memory_file * FILE_RECORDS + self.memory.len() as u64;
        if end > self.flushed {
            for (number, prefixes) in (self.memory_file..).zip(self.memory.chunks(FILE_RECORDS as usize)) {
                self.files.write(&number.to_string(), prefixes.as_flattened())?;
            }
            self.flushed = end;
        }
        self.free_memory_before(end / FILE_RECORDS);
        Ok(())
    }

    /// Drops the whole files before `position`, which is not above the end.
    pub(super) fn forget_before(&mut self, position: u64) -> Result<()> {
        let kept = position / FILE_RECORDS;
        for number in self.first_file..kept.min(self.memory_file) {
            self.files.remove(&number.to_string())?;
        }
        self.first_file = self.first_file.max(kept);
        self.free_memory_before(kept);
        Ok(())
    }

    fn free_memory_before(&mut self, number: u64) {
        let files = number.saturating_sub(self.memory_file);
        self.memory.drain(..(files * FILE_RECORDS) as usize);
        self.memory_file += files;
    }

    /// The first `records` of a file. It has more after a crash between a flush and the save of the progress.
    fn read_file(&self, number: u64, records: u64) -> Result<Vec<[u8; PREFIX_BYTES]>> {
        let name = number.to_string();
        let bytes = self.files.read(&name)?;
        let prefixes = bytes.as_chunks::<PREFIX_BYTES>().0.get(..records as usize);
        prefixes.map(<[_]>::to_vec).ok_or_else(|| self.files.damaged(&name))
    }
}
