//! Every place to which this node has archived, so that retention can look there: a text file with a line for each.
//!
//! ```text
//! STORE PATH-OR-URL\n      STORE is the 32 hex digits of the archive's marker
//! unknown\n                the ledger had an archive before this node knew of one
//! ```
//!
//! The file has no checksum, because an operator removes the line of a place that is destroyed. A line that makes no sense is a place
//! that cannot be looked at. The default directory needs no line: retention always looks there, and it moves with the data directory.

use std::path::{Path, PathBuf};

use base::data_dir::{
    SmallFile,
    files::{ARCHIVE_DIR, PLACES_FILE},
};
use store::archive::{layout, marker::StoreId};
use types::error::Result;

use super::last_store::LastStore;

const HEADER: &str = "# Where this node has archived. Remove a line only when that archive is destroyed.\n";

const UNKNOWN: &str = "unknown";

/// A line of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Place {
    /// A path or an `s3://` URL.
    pub name: String,
    /// None where the line names no store.
    pub store: Option<StoreId>,
}

impl Place {
    fn parse(line: &str) -> Self {
        let known = line.split_once(' ').and_then(|(store, name)| {
            let store = u128::from_str_radix(store, 16).ok()?;
            Some(Self { name: name.to_owned(), store: Some(StoreId(store.to_be_bytes())) })
        });
        known.unwrap_or_else(|| Self { name: line.to_owned(), store: None })
    }

    pub fn line(&self) -> String {
        match self.store {
            Some(store) => format!("{:032x} {}", u128::from_be_bytes(store.0), self.name),
            None => self.name.clone(),
        }
    }

    /// The bucket and the prefix, unless the place is a directory.
    pub fn bucket(&self) -> Option<(&str, &str)> {
        let rest = self.name.strip_prefix("s3://")?;
        Some(rest.split_once('/').unwrap_or((rest, "")))
    }
}

/// The file. The archive stage writes it, or retention where no stage runs. Every call blocks, and fails as the disk does.
#[derive(Clone, Debug)]
pub(super) struct Places(pub LastStore);

impl Places {
    fn file(&self) -> SmallFile<'_> {
        SmallFile::new(&*self.0.io, &self.0.data_dir, PLACES_FILE)
    }

    pub fn path(&self) -> PathBuf {
        self.file().path()
    }

    pub fn default_dir(&self) -> PathBuf {
        self.0.data_dir.join(ARCHIVE_DIR)
    }

    /// All places but the default directory. Until the file exists, that is the last one, which 0.1.2 has noted.
    pub fn read(&self, current: Option<StoreId>) -> Result<Vec<Place>> {
        if let Some(bytes) = self.file().read()? {
            let text = String::from_utf8_lossy(&bytes);
            let lines = text.lines().filter(|line| !line.trim().is_empty() && !line.starts_with('#'));
            return Ok(lines.map(Place::parse).collect());
        }
        let last = self.0.last()?.map(|(name, store)| Place { name, store: Some(store) });
        let has_moved = |place: &Place| {
            let names = || self.0.io.list(Path::new(&place.name));
            place.store == current
                && place.bucket().is_none()
                && names().is_ok_and(|names| names.iter().all(|name| name != layout::marker().as_str()))
        };
        Ok(Vec::from_iter(last.filter(|place| !self.is_default(place) && !has_moved(place))))
    }

    /// Adds the place that this node archives to now.
    pub fn remember(&self, name: &str, store: StoreId) -> Result<()> {
        let (mut places, place) =
            (self.read(Some(store))?, Place { name: name.to_owned(), store: Some(store) });
        let is_new = !self.is_default(&place) && !places.contains(&place);
        if !is_new && self.file().exists()? {
            return Ok(());
        }
        places.extend(is_new.then_some(place));
        self.write(&places)
    }

    /// Makes sure of the file on a node that archives no more, although its ledger has.
    pub fn remember_that_there_was_one(&self) -> Result<()> {
        if self.file().exists()? {
            return Ok(());
        }
        match self.0.last()? {
            Some(_) => self.write(&self.read(None)?),
            None => self.write(&[Place::parse(UNKNOWN)]),
        }
    }

    fn is_default(&self, place: &Place) -> bool {
        Path::new(&place.name) == self.default_dir()
    }

    fn write(&self, places: &[Place]) -> Result<()> {
        let text = places.iter().fold(HEADER.to_owned(), |text, place| text + &place.line() + "\n");
        self.file().replace(text.as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use base::{env::Io, sim::SimIo};

    use super::*;

    const ONE: StoreId = StoreId([1; 16]);
    const TWO: StoreId = StoreId([2; 16]);

    fn places() -> Places {
        let io: Arc<dyn Io> = Arc::new(SimIo::new(1));
        io.create_dir_all(Path::new("/data")).unwrap();
        Places(LastStore { io, data_dir: "/data".into() })
    }

    fn names(places: &Places) -> Vec<String> {
        places.read(None).unwrap().into_iter().map(|place| place.name).collect()
    }

    #[test]
    fn each_store_of_each_place_is_remembered_once() {
        let places = places();
        for (name, store) in
            [("/data/archive", ONE), ("/a b", ONE), ("s3://b/p", TWO), ("/a b", ONE), ("/a b", TWO)]
        {
            places.remember(name, store).unwrap();
        }
        assert_eq!(names(&places), ["/a b", "s3://b/p", "/a b"]);
        let all = places.read(None).unwrap();
        assert_eq!((all[0].bucket(), all[1].bucket()), (None, Some(("b", "p"))));
        assert_eq!(all[1].line(), "02020202020202020202020202020202 s3://b/p");
    }

    #[test]
    fn the_last_place_of_0_1_2_is_taken_over_unless_its_store_has_moved() {
        for (now, expected) in [(TWO, &["/old", "/new"][..]), (ONE, &["/new"])] {
            let places = places();
            places.0.write("/old", ONE).unwrap();
            places.remember("/new", now).unwrap();
            assert_eq!(names(&places), expected);
        }
    }

    #[test]
    fn a_line_that_the_operator_has_removed_stays_away() {
        for (last, expected) in [(Some("/old"), "/old"), (None, UNKNOWN)] {
            let places = places();
            last.inspect(|name| places.0.write(name, ONE).unwrap());
            places.remember_that_there_was_one().unwrap();
            assert_eq!(names(&places), [expected]);
            places.file().replace(HEADER.as_bytes()).unwrap();
            places.remember_that_there_was_one().unwrap();
            assert!(names(&places).is_empty());
        }
    }
}
