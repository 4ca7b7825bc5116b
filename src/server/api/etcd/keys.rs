//! The keys that `key` and `range_end` name.

use base::access::Scope;
use bytes::Bytes;
use engine::read::range_prefix;
use store::state::txn::Bounds;
use types::{KEY_BYTES_MAX, RESERVED_KEY_PREFIX, error::Result};

/// A half-open range of keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keys {
    pub start: Bytes,
    /// None for all keys from `start` on.
    pub end: Option<Bytes>,
}

/// The first key after `key`.
pub fn successor(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

/// Whether a key is the ledger's own. etcd's clients never see those.
pub fn is_reserved(key: &[u8]) -> bool {
    key.starts_with(RESERVED_KEY_PREFIX)
}

pub fn common_len(a: &[u8], b: &[u8]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}

impl Keys {
    pub fn new(key: &[u8], range_end: &[u8]) -> Self {
        // Further bytes change no comparison with a stored key, and the index takes no keys of any length.
        let [key, range_end] = [key, range_end].map(|bound| &bound[..bound.len().min(KEY_BYTES_MAX + 1)]);
        let end = match range_end {
            [] => Some(successor(key).into()),
            [0] => None,
            end => Some(Bytes::copy_from_slice(end)),
        };
        Self { start: Bytes::copy_from_slice(key), end }
    }

    pub fn bounds(&self) -> Bounds {
        Bounds { start: self.start.to_vec(), end: self.end.as_deref().map(Vec::from) }
    }

    pub fn is_single(&self) -> bool {
        self.end.as_ref().and_then(|end| end.strip_suffix(&[0])) == Some(&self.start[..])
    }

    pub fn is_empty(&self) -> bool {
        !self.ends_after(&self.start)
    }

    pub fn ends_after(&self, key: &[u8]) -> bool {
        self.end.as_ref().is_none_or(|end| key < &end[..])
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        &self.start[..] <= key && self.ends_after(key)
    }

    /// Whether the range has all keys of another one.
    pub fn covers(&self, other: &Self) -> bool {
        self.start <= other.start && (self.end.is_none() || other.end.is_some() && other.end <= self.end)
    }

    /// The longest prefix that all keys of the range have.
    pub fn prefix(&self) -> Bytes {
        self.start.slice_ref(range_prefix(&self.start, self.end.as_deref()))
    }

    /// Grants are by prefix, so one of them has to cover the whole range.
    pub fn allow_reading(&self, scope: &Scope) -> Result<()> {
        scope.allow_below(&self.prefix())
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, sample::select};

    use super::*;

    fn key() -> impl Strategy<Value = Vec<u8>> {
        vec(select(&[0, 1, 0xfe, 0xff][..]), 0..4)
    }

    proptest! {
        #[test]
        fn no_key_of_a_range_lies_outside_its_prefix(start in key(), end in key(), keys in vec(key(), 100)) {
            let range = Keys::new(&start, &end);
            for key in keys.iter().filter(|key| range.contains(key)) {
                prop_assert!(key.starts_with(&range.prefix()));
            }
        }
    }

    #[test]
    fn ranges_that_clients_make_of_a_prefix_have_that_prefix() {
        assert_eq!(Keys::new(b"app/", b"app0").prefix(), "app/");
        assert_eq!(Keys::new(b"app/page2\0", b"app0").prefix(), "app/");
        assert_eq!(Keys::new(b"a\xff", b"b").prefix(), b"a\xff"[..]);
        assert_eq!(Keys::new(b"one", b"").prefix(), "one");
        assert_eq!(Keys::new(b"app/", b"\0").prefix(), "");
    }
}
