//! Which store this node has archived into: a small file of its own, so that a place where nothing is mounted any more is
//! not taken for a new one.
//!
//! ```text
//! scribe-ledger archive known 1\n
//! place PATH-OR-URL\n
//! store 32 hex digits\n
//! BLAKE3 of the lines before, 64 hex digits\n
//! ```
//!
//! The file is advice and no promise: a file that cannot be read, or is of another place, is as none.

use std::{path::PathBuf, sync::Arc};

use base::{
    data_dir::{SmallFile, files::LAST_STORE_FILE, with_checksum},
    env::Io,
};
use store::archive::marker::StoreId;
use types::error::{Error, Result};

const HEADER: &str = "scribe-ledger archive known 1";

/// The file that names the store last archived into.
#[derive(Clone, Debug)]
pub(super) struct LastStore {
    pub(super) io: Arc<dyn Io>,
    pub(super) data_dir: PathBuf,
}

impl LastStore {
    /// The store that was in this place.
    ///
    /// # Errors
    /// [`Code::Io`](types::error::Code::Io).
    pub(super) fn read(&self, place: &str) -> Result<Option<StoreId>> {
        Ok(self.last()?.filter(|(there, _)| there == place).map(|(_, store)| store))
    }

    /// The place and the store that the file names.
    pub(super) fn last(&self) -> Result<Option<(String, StoreId)>> {
        Ok(self.file().read()?.and_then(|bytes| decode(&bytes)))
    }

    /// Records which store is in this place.
    ///
    /// # Errors
    /// [`Code::Io`](types::error::Code::Io), [`Code::DiskFull`](types::error::Code::DiskFull).
    pub(super) fn write(&self, place: &str, store: StoreId) -> Result<()> {
        if self.read(place)? == Some(store) {
            return Ok(());
        }
        self.file().replace(encode(place, store).as_bytes())
    }

    fn file(&self) -> SmallFile<'_> {
        SmallFile::new(&*self.io, &self.data_dir, LAST_STORE_FILE)
    }

    /// What to do where the place has no archive any more, and whether `has_left` for it what is nowhere else.
    pub(super) fn advise(&self, error: Error, has_left: bool) -> Error {
        let what = match has_left {
            true => {
                format!(
                    "{error} Records evicted from this node exist only in that archive: make it available again"
                )
            }
            false => format!(
                "{error} This node has archived there before; to start a new archive there, remove {}",
                self.file().path().display()
            ),
        };
        Error::new(error.code(), what)
    }
}

fn encode(place: &str, store: StoreId) -> String {
    let text = format!("{HEADER}\nplace {place}\nstore {:032x}\n", u128::from_be_bytes(store.0));
    with_checksum(&text)
}

fn decode(bytes: &[u8]) -> Option<(String, StoreId)> {
    let text = std::str::from_utf8(bytes).ok()?;
    let rest = text.strip_prefix(HEADER)?.strip_prefix("\nplace ")?;
    let (place, rest) = rest.split_once("\nstore ")?;
    let (store, _) = rest.split_once('\n')?;
    let store = StoreId(u128::from_str_radix(store, 16).ok()?.to_be_bytes());
    (encode(place, store) == text).then(|| (place.to_owned(), store))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use base::sim::SimIo;

    use super::*;

    #[test]
    fn the_last_store_reads_back_and_any_flip_is_as_none() {
        let text = encode("s3://a/b", StoreId([7; 16]));
        let golden =
            "scribe-ledger archive known 1\nplace s3://a/b\nstore 07070707070707070707070707070707\n";
        assert!(text.starts_with(golden), "{text}");
        assert_eq!(decode(text.as_bytes()), Some(("s3://a/b".to_owned(), StoreId([7; 16]))));
        for at in 0..text.len() {
            let mut flipped = text.clone().into_bytes();
            flipped[at] ^= 1;
            assert_eq!((decode(&flipped), decode(&text.as_bytes()[..at])), (None, None), "byte {at}");
        }
    }

    #[test]
    fn the_last_store_is_remembered_for_one_place() {
        let io: Arc<dyn Io> = Arc::new(SimIo::new(1));
        io.create_dir_all(Path::new("/data")).unwrap();
        let known = LastStore { io, data_dir: "/data".into() };
        assert_eq!(known.read("/a").unwrap(), None);
        known.write("/a", StoreId([1; 16])).unwrap();
        assert_eq!((known.read("/a").unwrap(), known.read("/b").unwrap()), (Some(StoreId([1; 16])), None));
        known.write("/b", StoreId([2; 16])).unwrap();
        assert_eq!((known.read("/a").unwrap(), known.read("/b").unwrap()), (None, Some(StoreId([2; 16]))));
    }
}
