//! A bundle that notices if its records change between two reads, as files on the operator's share could.

use std::{
    cell::RefCell,
    io::{self, BufRead, BufReader, Read},
};

use proof::evidence::{Bundle, RECORDS_FILE};

pub(super) struct SameBytes<B> {
    bundle: B,
    /// The hash of all that each reader of the records was given, if it came to their end. Others only look at the line ends.
    hashes: RefCell<Vec<blake3::Hash>>,
}

impl<B: Bundle> SameBytes<B> {
    pub fn new(bundle: B) -> Self {
        Self { bundle, hashes: RefCell::default() }
    }

    /// Whether the records were read twice or more, with the same bytes each time. A reader counts once it is dropped.
    pub fn is_unchanged(&self) -> bool {
        let hashes = self.hashes.borrow();
        hashes.len() >= 2 && hashes.iter().all(|hash| *hash == hashes[0])
    }
}

impl<B: Bundle> Bundle for SameBytes<B> {
    fn names(&self) -> Vec<String> {
        self.bundle.names()
    }

    fn has(&self, name: &str) -> bool {
        self.bundle.has(name)
    }

    fn open(&self, name: &str) -> io::Result<Option<Box<dyn BufRead + '_>>> {
        Ok(self.bundle.open(name)?.map(|file| match name {
            RECORDS_FILE => {
                let hashed =
                    Hashed { file, hasher: blake3::Hasher::new(), has_ended: false, hashes: &self.hashes };
                Box::new(BufReader::with_capacity(1 << 18, hashed))
            }
            _ => file,
        }))
    }
}

struct Hashed<'a> {
    file: Box<dyn BufRead + 'a>,
    hasher: blake3::Hasher,
    has_ended: bool,
    hashes: &'a RefCell<Vec<blake3::Hash>>,
}

impl Read for Hashed<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read(buffer)?;
        self.hasher.update(&buffer[..count]);
        self.has_ended |= count == 0;
        Ok(count)
    }
}

impl Drop for Hashed<'_> {
    fn drop(&mut self) {
        self.hashes.borrow_mut().extend(self.has_ended.then(|| self.hasher.finalize()));
    }
}

#[cfg(test)]
mod tests {
    use proof::evidence::Directory;

    use super::*;

    #[test]
    fn a_file_that_changes_between_two_reads_is_noticed() {
        for second in ["a\nb\n", "a\n", "a\nc\n", "a\nb\nc\n"] {
            let dir = tempfile::tempdir().unwrap();
            let bundle = SameBytes::new(Directory::new(dir.path()));
            for text in ["a\nb\n", second] {
                assert!(!bundle.is_unchanged());
                std::fs::write(dir.path().join(RECORDS_FILE), text).unwrap();
                drop(bundle.open(RECORDS_FILE));
                assert_eq!(io::read_to_string(bundle.open(RECORDS_FILE).unwrap().unwrap()).unwrap(), text);
            }
            assert_eq!(bundle.is_unchanged(), second == "a\nb\n");
        }
    }
}
