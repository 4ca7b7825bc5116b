//! A file that is written from its beginning to its end, and hashed on the way.

use std::{io, sync::Arc};

use base::env::{Appender, File};

/// Hashed together: BLAKE3 has its full speed only on aligned powers of two.
const HASH_BYTES: usize = 64 << 10;

/// Writes a file sequentially and hashes what it writes.
#[derive(Debug)]
pub struct Writer {
    file: Appender,
    hasher: blake3::Hasher,
    /// Written and not hashed yet.
    unhashed: Vec<u8>,
}

impl Writer {
    /// Of a new file.
    #[must_use]
    pub fn new(file: Arc<dyn File>) -> Self {
        Self { file: Appender::new(file), hasher: blake3::Hasher::new(), unhashed: Vec::new() }
    }

    /// Of a new file that is written past the page cache, as [`Appender::past_cache`].
    #[must_use]
    pub fn past_cache(direct: Arc<dyn File>, file: Arc<dyn File>) -> Self {
        Self { file: Appender::past_cache(direct, file), hasher: blake3::Hasher::new(), unhashed: Vec::new() }
    }

    /// Writes what is left; how many bytes there were, and their BLAKE3.
    ///
    /// # Errors
    /// The file's.
    pub fn finish(mut self) -> io::Result<(u64, [u8; 32])> {
        self.file.flush()?;
        Ok((self.file.len(), *self.hasher.update(&self.unhashed).finalize().as_bytes()))
    }
}

impl io::Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let bytes = &bytes[..bytes.len().min(HASH_BYTES - self.unhashed.len())];
        self.file.append(bytes)?;
        self.unhashed.extend_from_slice(bytes);
        if self.unhashed.len() == HASH_BYTES {
            self.hasher.update(&self.unhashed);
            self.unhashed.clear();
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}
