//! The idempotency keys that name a [writer](crate::state::writers) and a number.
//!
//! ```text
//! key        scribe-writer/<32 lower-case hex digits>/<number from 1>[/keep]
//! in a batch a group without operations:  owner 8 B | number u64      writer 15 B | keep u8
//!                                         └──── its key hash ───┘     └─ its content hash ─┘
//! ```
//!
//! A member of 0.1.6 reads only the owner of such a group. So a batch has the writer at any feature level, and apply decides
//! whether it counts.

use super::IdempotencyGroup;
use crate::state::shares::Owner;

/// A writer as the ledger knows it: 120 bits of a hash. The writer's own bits are a secret, which is stored nowhere.
pub(in crate::state) type WriterId = [u8; 15];

/// What a numbered key says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Numbered {
    pub(in crate::state) writer: WriterId,
    pub(in crate::state) number: u64,
    /// Whether the writer's row is to last for days.
    pub(in crate::state) is_kept: bool,
}

impl Numbered {
    /// None for an ordinary key. A tenant's name before the key is left out, because a writer outlives its API key.
    #[must_use]
    pub fn of_key(key: &str) -> Option<Self> {
        let key = key.rsplit('\0').next()?;
        let (bits, rest) = key.strip_prefix("scribe-writer/")?.split_at_checked(32)?;
        let (rest, is_kept) = rest.strip_suffix("/keep").map_or((rest, false), |rest| (rest, true));
        let digits =
            rest.strip_prefix('/').filter(|it| it.starts_with(|first| matches!(first, '1'..='9')))?;
        if !bits.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f')) {
            return None;
        }
        let writer = *blake3::hash(bits.as_bytes()).as_bytes().first_chunk()?;
        Some(Self { writer, number: digits.parse().ok()?, is_kept })
    }

    /// The writer and whether it is kept, as batches and segments have them.
    pub(in crate::state) fn name(&self) -> [u8; 16] {
        std::array::from_fn(|at| self.writer.get(at).copied().unwrap_or(self.is_kept.into()))
    }

    /// Reads a [`Numbered::name`]; none for the number 0.
    pub(in crate::state) fn named(name: [u8; 16], number: u64) -> Option<Self> {
        let [writer @ .., keep] = name;
        (number > 0).then_some(Self { writer, number, is_kept: keep != 0 })
    }
}

/// A request with an idempotency key.
#[derive(Clone, Copy, Debug)]
pub(in crate::state) struct KeyedRequest {
    pub group: IdempotencyGroup,
    pub owner: Option<Owner>,
    pub numbered: Option<Numbered>,
}

impl KeyedRequest {
    /// The group without operations that stands before the request's own, if it needs one.
    pub(super) fn prefix(&self) -> Option<IdempotencyGroup> {
        let Self { group, owner, numbered } = self;
        (owner.is_some() || numbered.is_some()).then(|| {
            let mut key_hash = [0; 16];
            key_hash[..8].copy_from_slice(&owner.map_or([0; 8], Owner::to_bytes));
            key_hash[8..].copy_from_slice(&numbered.map_or(0, |it| it.number).to_le_bytes());
            let content_hash = numbered.map_or([0; 16], |it| it.name());
            IdempotencyGroup { first_op: group.first_op, op_count: 0, key_hash, content_hash }
        })
    }

    /// The request that has this group behind this [`KeyedRequest::prefix`].
    pub(super) fn behind(prefix: Option<IdempotencyGroup>, group: IdempotencyGroup) -> Self {
        let numbered = prefix
            .and_then(|it| Numbered::named(it.content_hash, u64::from_le_bytes(*it.key_hash.last_chunk()?)));
        Self { group, owner: prefix.and_then(|it| Owner::read(&it.key_hash)), numbered }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BITS: &str = "0123456789abcdef0123456789abcdef";

    #[test]
    fn only_the_exact_form_is_numbered() {
        let of = |rest: &str| Numbered::of_key(&format!("scribe-writer/{BITS}{rest}"));
        let first = of("/1").unwrap();
        assert_eq!((first.number, first.is_kept), (1, false));
        assert_eq!(
            of("/18446744073709551615/keep"),
            Some(Numbered { number: u64::MAX, is_kept: true, ..first })
        );
        assert_eq!(Numbered::of_key(&format!("tenant\0scribe-writer/{BITS}/1")), Some(first));
        for rest in [
            "",
            "/",
            "/0",
            "/01",
            "/+1",
            "/1x",
            "/1/",
            "/keep",
            "/1/keep/keep",
            "0/1",
            "/18446744073709551616",
        ] {
            assert_eq!(of(rest), None, "{rest}");
        }
        for bits in [&BITS.to_uppercase(), &BITS[1..], &format!("{}é", &BITS[1..])] {
            assert_eq!(Numbered::of_key(&format!("scribe-writer/{bits}/1")), None, "{bits}");
        }
    }
}
