//! Keeps one identity from filling a bounded table that all clients use. From feature level 6 on.
//!
//! An owner may take another row while it holds fewer than are free. Alone it gets half of the table, and each further greedy
//! owner half of the rest, so the rule needs no setting and no list of identities. Rows without an owner count for nobody.

use std::{collections::BTreeMap, num::NonZeroU64};

use rkyv::{Archive, Deserialize, Serialize};

/// The identity that a row counts for: 64 bits of the hash of its name.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Owner(NonZeroU64);

impl Owner {
    /// The owner with this name.
    #[must_use]
    pub fn named(name: &str) -> Self {
        Self::read(blake3::hash(name.as_bytes()).as_bytes()).unwrap_or(Self(NonZeroU64::MIN))
    }

    /// Reads the first eight bytes.
    pub(super) fn read(bytes: &[u8]) -> Option<Self> {
        NonZeroU64::new(u64::from_le_bytes(*bytes.first_chunk()?)).map(Self)
    }

    pub(super) fn to_bytes(self) -> [u8; 8] {
        self.0.get().to_le_bytes()
    }
}

/// How many rows of one table each owner holds.
#[derive(Debug, Default)]
pub(super) struct Shares(BTreeMap<Owner, usize>);

impl Shares {
    /// Whether `owner` may take one of the table's `free` rows.
    pub fn admits(&self, owner: Option<Owner>, free: usize) -> bool {
        owner.and_then(|owner| self.0.get(&owner).copied()).unwrap_or(0) < free
    }

    /// The most rows that one owner holds.
    pub fn largest(&self) -> usize {
        self.0.values().copied().max().unwrap_or(0)
    }

    pub fn take(&mut self, owner: Option<Owner>) {
        if let Some(owner) = owner {
            *self.0.entry(owner).or_default() += 1;
        }
    }

    pub fn release(&mut self, owner: Option<Owner>) {
        let Some(owner) = owner else { return };
        match self.0.get_mut(&owner) {
            Some(held) if *held > 1 => *held -= 1,
            _ => drop(self.0.remove(&owner)),
        }
    }
}
