//! Which API key an operator has to rotate next.

use std::collections::BTreeMap;

use types::TimestampMs;

use super::KeyRecord;

/// A key that is made for no longer than this is meant to expire.
const SHORT_LIFETIME_SECS_MAX: u64 = 86_400;

/// When the next key expires that has no successor: no key with the same name and grants that lasts longer, as a rotation
/// makes one. Keys that have expired, and those made for a day or less, do not count.
pub fn next_expiry_ms<'a>(
    keys: impl Iterator<Item = &'a KeyRecord>,
    now_ms: TimestampMs,
) -> Option<TimestampMs> {
    let mut last_of_holder = BTreeMap::new();
    for key in keys.filter(|key| key.lifetime_secs.is_none_or(|secs| secs > SHORT_LIFETIME_SECS_MAX)) {
        let last = last_of_holder.entry((&key.name, &key.grants)).or_default();
        *last = key.expires_ms.unwrap_or(TimestampMs::MAX).max(*last);
    }
    last_of_holder.into_values().filter(|at_ms| now_ms < *at_ms && *at_ms < TimestampMs::MAX).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &str, expires_ms: Option<TimestampMs>) -> KeyRecord {
        let (name, grants, lifetime_secs) = (name.into(), "admin".into(), expires_ms.map(|_| 90 * 86_400));
        KeyRecord { name, grants, sha256: String::new(), expires_ms, lifetime_secs, by: String::new() }
    }

    #[test]
    fn only_a_key_that_its_holder_still_needs_counts() {
        let next = |keys: &[KeyRecord]| next_expiry_ms(keys.iter(), 10);
        assert_eq!(next(&[key("a", None)]), None);
        assert_eq!(next(&[key("a", Some(30)), key("b", Some(20)), key("expired", Some(10))]), Some(20));
        assert_eq!(next(&[key("rotated", Some(20)), key("rotated", Some(90))]), Some(90));
        assert_eq!(next(&[key("rotated", Some(20)), key("rotated", None)]), None);
        assert_eq!(
            next(&[key("a", Some(20)), KeyRecord { grants: "monitor".into(), ..key("a", None) }]),
            Some(20)
        );
        assert_eq!(next(&[KeyRecord { lifetime_secs: Some(3_600), ..key("short", Some(20)) }]), None);
    }
}
