//! An object that has been fetched whole: every byte of it once, and compared with its name on the way.
//!
//! A large one lies in a file without a name, all others in memory.

use std::{
    io::{self, Read, Seek, SeekFrom, Write},
    pin::pin,
    sync::Arc,
};

use base::{env::File, runtime::without_blocking_others};
use futures_util::StreamExt;
use parking_lot::Mutex;
use tempfile::SpooledTempFile;
use types::error::{Code, Error, Result};

use super::{
    name::Name,
    object::{ADVICE, ObjectRef, not_itself, pieces, read_twice},
    store::{Store, Trouble},
};

/// A larger one does not stay in memory: twice what a segment of the usual size has.
const MEMORY_BYTES_MAX: usize = 128 << 20;

/// A downloaded object, readable as a file.
#[derive(Debug)]
struct Fetched {
    bytes: u64,
    spool: Mutex<SpooledTempFile>,
}

/// Fetches an object. Memory is its size up to 128 MiB, and some megabytes beyond.
///
/// # Errors
/// As the store's; [`Code::Corrupt`] when it is not there or not what its name stands for; [`Code::Io`] when there is
/// no room for it.
pub async fn fetch(store: &dyn Store, object: &ObjectRef) -> Result<Arc<dyn File>> {
    read_twice(|| fetch_once(store, object)).await
}

async fn fetch_once(store: &dyn Store, object: &ObjectRef) -> Result<Arc<dyn File>> {
    let name = object.name();
    let size = match store.head(&name).await {
        Err(error) if error.trouble() == Trouble::NotFound => {
            let what = format!("{name} in {} is missing, but the manifest lists it. {ADVICE}", store.place());
            return Err(Error::new(Code::Corrupt, what));
        }
        head => head?,
    };
    if size != object.bytes {
        return Err(not_itself(store, &name));
    }
    let (file, hash) = download(store, &name, object.bytes).await?;
    if hash == object.hash { Ok(file) } else { Err(not_itself(store, &name)) }
}

/// Fetches what there is of a damaged object, unchecked; none if it is gone.
///
/// # Errors
/// As the store's; [`Code::Io`] when there is no room for it.
pub async fn fetch_remains(store: &dyn Store, object: &ObjectRef) -> Result<Option<Arc<dyn File>>> {
    let name = object.name();
    match store.head(&name).await {
        Err(error) if error.trouble() == Trouble::NotFound => Ok(None),
        size => Ok(Some(download(store, &name, size?.min(object.bytes)).await?.0)),
    }
}

/// The first `bytes` of an object, and their BLAKE3.
async fn download(store: &dyn Store, name: &Name, bytes: u64) -> Result<(Arc<dyn File>, [u8; 32])> {
    let mut spool = SpooledTempFile::new(MEMORY_BYTES_MAX);
    let mut hasher = blake3::Hasher::new();
    let mut pieces = pin!(pieces(store, name, bytes));
    while let Some(piece) = pieces.next().await {
        let piece = piece?;
        let kept = without_blocking_others(piece.len(), || {
            hasher.update(&piece);
            spool.write_all(&piece)
        });
        kept.map_err(|error| Error::io(format!("writing {name} to a temporary file"), &error))?;
    }
    Ok((Arc::new(Fetched { bytes, spool: Mutex::new(spool) }), *hasher.finalize().as_bytes()))
}

/// What `write` writes, kept like an object that was fetched.
///
/// # Errors
/// Those of `write`; [`Code::Io`].
pub fn spool(write: impl FnOnce(&mut dyn Write) -> Result<()>) -> Result<Arc<dyn File>> {
    let mut spool = SpooledTempFile::new(MEMORY_BYTES_MAX);
    write(&mut spool)?;
    let bytes =
        spool.stream_position().map_err(|error| Error::io("reading the size of a temporary file", &error))?;
    Ok(Arc::new(Fetched { bytes, spool: Mutex::new(spool) }))
}

impl File for Fetched {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let mut spool = self.spool.lock();
        spool.seek(SeekFrom::Start(offset))?;
        spool.read_exact(buffer)
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.bytes)
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
}
