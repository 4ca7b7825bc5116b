//! Remembers the SHA-256 of recent keys and tokens, which is slow on a processor without SHA instructions.
//!
//! Entries are found by BLAKE3, so the cache holds no secret. It holds no verdict either: every request looks its hash
//! up again, so revocation and expiry take effect as without the cache.

use std::cell::RefCell;

use base::access::key::{self, KeyHash};

const SLOTS: usize = 64;

thread_local! {
    static RECENT: RefCell<[Option<(blake3::Hash, KeyHash)>; SLOTS]> = const { RefCell::new([None; SLOTS]) };
}

/// The same as [`key::hash`].
pub(super) fn hash(shown: &[u8]) -> KeyHash {
    let fingerprint = blake3::hash(shown);
    RECENT.with_borrow_mut(|recent| match &mut recent[usize::from(fingerprint.as_bytes()[0]) % SLOTS] {
        Some((known, hash)) if *known == fingerprint => *hash,
        slot => slot.insert((fingerprint, key::hash(shown))).1,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_share_a_slot_never_get_each_others_hash() {
        let keys: Vec<_> = (0..4 * SLOTS).map(|number| format!("key-{number}")).collect();
        for shown in keys.iter().chain(keys.iter().rev()).map(String::as_bytes) {
            assert_eq!([hash(shown), hash(shown)], [key::hash(shown); 2]);
        }
    }
}
