//! Counts live keys without walking keyless events. Those are added up by stream and segment, and each key that is also in a
//! memtable or a key table is looked at by itself.

use bytes::Bytes;
use types::{Seq, end_of_unlisted, error::Result};

use super::{
    State,
    newer_keys::NewerKeys,
    scan::{KeysInOrder, SCAN_KEYS_MAX},
    view::View,
};
use crate::index::{KeyRange, Newest};

impl State {
    /// As [`State::count_at`], where all events count and `counts` need not see them.
    pub(super) fn sum_at(
        &self,
        view: &View,
        range: &KeyRange,
        position: Seq,
        counts: impl Fn(&[u8]) -> bool,
    ) -> Result<(u64, Option<Bytes>)> {
        let pinned = self.sealed.pin();
        if !pinned.may_have_events(range)? {
            return self.count_at(view, range, position, counts);
        }
        let keys_of = |range: &KeyRange| {
            pinned.stored_keys(range).map(|sealed| KeysInOrder::with(view, sealed, range, position))
        };
        let (mut keys, mut newer) = (keys_of(range)?, NewerKeys::default());
        let (mut live, mut events_seen, mut last) = (0, 0, None);
        for _ in 0..SCAN_KEYS_MAX {
            let Some((key, stored)) = keys.next()? else {
                last = None;
                break;
            };
            if let Some(end) = end_of_unlisted(&key) {
                keys = keys_of(&range.clone().from(end))?;
                continue;
            }
            let event = pinned.keyless_event(&key)?;
            events_seen += u64::from(event.is_some_and(|seq| seq < position));
            let event = event.map(|seq| Newest { seq, is_tombstone: false });
            let newest = stored.into_iter().chain(event).max_by_key(|newest| newest.seq);
            live +=
                u64::from(view.is_live(&self.sealed, &key, newest, position, &mut newer)? && counts(&key));
            last = Some(key);
        }
        let counted = last.iter().fold(range.clone(), |range, last| range.before(&[last, &[0][..]].concat()));
        Ok(((live + pinned.count_events(&counted, position)?).saturating_sub(events_seen), last))
    }
}
