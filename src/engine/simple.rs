//! The embedded ledger by the names of `SimpleScribeLedger`, for programs that were written for it.
//!
//! [`Ledger`] under other names and nothing of its own: whatever is not here is called on it as it is. In `Cargo.toml` the
//! crate takes the name that such programs know by `hyra_scribe_ledger = { package = "scribe-ledger", … }`.

use std::{ops::Deref, path::Path};

use serde::{Serialize, de::DeserializeOwned};
use types::error::Result;

use crate::{
    crypto::{HASH_BYTES, MerkleProof},
    ledger::{Batch, Ledger},
};

/// A [`Ledger`] under the names that published manuals use.
#[derive(Debug)]
pub struct SimpleScribeLedger(Ledger);

/// Writes that are applied together. What is wrong with one of them is told when the batch is applied.
#[derive(Debug, Default)]
pub struct SimpleBatch(Vec<Write>);

/// A key, and its new value or none.
type Write = (Vec<u8>, Option<Vec<u8>>);

impl Deref for SimpleScribeLedger {
    type Target = Ledger;

    fn deref(&self) -> &Ledger {
        &self.0
    }
}

impl SimpleScribeLedger {
    /// As [`Ledger::open`].
    ///
    /// # Errors
    /// Those of the [`Ledger`] call behind this one.
    pub fn new(path: impl AsRef<Path>) -> Result<Self> {
        Ledger::open(path).map(Self)
    }

    /// As [`Ledger::temp`].
    ///
    /// # Errors
    /// Those of the [`Ledger`] call behind this one.
    pub fn temp() -> Result<Self> {
        Ledger::temp().map(Self)
    }

    /// As [`Ledger::put`].
    ///
    /// # Errors
    /// Those of the [`Ledger`] call behind this one.
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        self.0.put(key, value).map(drop)
    }

    /// As [`Ledger::get`], with a copy of the value.
    ///
    /// # Errors
    /// Those of the [`Ledger`] call behind this one.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>> {
        Ok(self.0.get(key)?.map(Into::into))
    }

    /// As [`Ledger::put_typed`]: the value is stored as JSON, so that other clients can read it, too.
    ///
    /// # Errors
    /// Those of the [`Ledger`] call behind this one.
    pub fn put_bincode<T: Serialize + ?Sized>(&self, key: impl AsRef<[u8]>, value: &T) -> Result<()> {
        self.0.put_typed(key, value).map(drop)
    }

    /// As [`Ledger::get_typed`].
    ///
    /// # Errors
    /// Those of the [`Ledger`] call behind this one.
    pub fn get_bincode<T: DeserializeOwned>(&self, key: impl AsRef<[u8]>) -> Result<Option<T>> {
        self.0.get_typed(key)
    }

    /// As [`Ledger::len`], which can say that a file cannot be read: this one logs it, and counts none.
    #[must_use]
    pub fn len(&self) -> usize {
        let count = self.0.len().unwrap_or_else(|error| {
            base::error!(%error, "the keys cannot be counted");
            0
        });
        usize::try_from(count).unwrap_or(usize::MAX)
    }

    /// As [`Ledger::is_empty`]; one that cannot be read is not empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty().unwrap_or(false)
    }

    /// As [`Ledger::clear`].
    ///
    /// # Errors
    /// Those of the [`Ledger`] call behind this one.
    pub fn clear(&self) -> Result<()> {
        self.0.clear().map(drop)
    }

    /// An empty batch.
    #[must_use]
    pub fn new_batch() -> SimpleBatch {
        SimpleBatch::default()
    }

    /// As [`Ledger::apply_batch`]; one without writes is applied, too.
    ///
    /// # Errors
    /// Those of the [`Ledger`] call behind this one.
    pub fn apply_batch(&self, SimpleBatch(writes): SimpleBatch) -> Result<()> {
        let mut batch = Batch::new();
        for (key, value) in &writes {
            match value {
                Some(value) => batch.put(key, value)?,
                None => batch.delete(key)?,
            };
        }
        if batch.is_empty() { Ok(()) } else { self.0.apply_batch(batch).map(drop) }
    }

    /// Applies one batch after the other; each is on disk before the next.
    ///
    /// # Errors
    /// As [`Ledger::apply_batch`]. Those before the one that failed are applied.
    pub fn apply_batches(&self, batches: Vec<SimpleBatch>) -> Result<()> {
        batches.into_iter().try_for_each(|batch| self.apply_batch(batch))
    }

    /// Applies the batches; nothing needs a flush, since what is applied is on disk.
    ///
    /// # Errors
    /// As [`SimpleScribeLedger::apply_batches`].
    pub fn apply_batches_with_flush(&self, batches: Vec<SimpleBatch>) -> Result<()> {
        self.apply_batches(batches)
    }

    /// As [`Ledger::compute_merkle_root`]; `None` where no key is live.
    ///
    /// # Errors
    /// Those of the [`Ledger`] call behind this one.
    pub fn compute_merkle_root(&self) -> Result<Option<[u8; HASH_BYTES]>> {
        let is_empty = self.0.is_empty()?;
        Ok((!is_empty).then_some(self.0.compute_merkle_root()?.0))
    }

    /// As [`Ledger::generate_merkle_proof`], with the pair that it is about.
    ///
    /// # Errors
    /// Those of the [`Ledger`] call behind this one.
    pub fn generate_merkle_proof(&self, key: impl AsRef<[u8]>) -> Result<Option<MerkleProof>> {
        let key = key.as_ref();
        let mut value = None;
        let tree = self.0.merkle_tree_seeing(|record| {
            if record.key == key {
                value = Some(record.value.to_vec());
            }
        })?;
        Ok(value.and_then(|value| MerkleProof::of(&tree, key, value)))
    }
}

impl SimpleBatch {
    /// Adds a put.
    pub fn insert(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) {
        self.0.push((key.as_ref().to_vec(), Some(value.as_ref().to_vec())));
    }

    /// Adds a delete.
    pub fn remove(&mut self, key: impl AsRef<[u8]>) {
        self.0.push((key.as_ref().to_vec(), None));
    }
}
