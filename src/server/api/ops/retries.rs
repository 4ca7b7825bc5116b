//! Recognises a request with events as a retry, where its sender gives no idempotency key.
//!
//! Equal requests are not always one: two hosts may both say "disk almost full" within a millisecond. Losing an event is worse
//! than a copy, so a request gets a key of its content only if something in it cannot repeat by chance.

use base::{access::Scope, runtime::without_blocking_others};
use input::events::{
    bulk::Bulk,
    json::has_event_id,
    time::{EventTimes, RequestTimes},
};

/// Whether a request without an idempotency key is recognised by its content when it comes again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dedup {
    Off,
    /// If its [`Identity`] is evident, the idempotency table has room, and the request takes at most half of the pipeline.
    IfEvident,
    Required,
}

/// What a request has shown that tells it from another with equal events.
#[derive(Debug, Default)]
pub struct Identity {
    /// The format requires ids that are unique among all senders.
    pub has_unique_ids: bool,
    /// The times are unique, or every item of `_bulk` creates a document by its id.
    is_unique_for_sender: bool,
    times_of: Option<fn(&[u8]) -> EventTimes>,
    times: RequestTimes,
    /// Of `_bulk`, whose ids are in no event.
    actions: Option<blake3::Hash>,
}

impl Identity {
    /// The events that follow have times, which this function reads.
    pub fn read_times_by(&mut self, times_of: fn(&[u8]) -> EventTimes) {
        self.times_of = Some(times_of);
    }

    #[inline]
    pub fn add_event(&mut self, event: &[u8]) {
        if let Some(times_of) = self.times_of.filter(|_| !self.is_unique_for_sender) {
            self.times.add(times_of(event));
            self.is_unique_for_sender = self.times.are_unique();
        }
    }

    /// Takes in a body of `_bulk`, or one of the files in it.
    pub fn add_actions(&mut self, bulk: &Bulk) {
        let mut hash = bulk.actions_hash();
        if let Some(earlier) = self.actions {
            hash = blake3::keyed_hash(earlier.as_bytes(), hash.as_bytes());
        }
        self.is_unique_for_sender =
            (self.actions.is_none() || self.is_unique_for_sender) && bulk.creates_all_by_id();
        self.actions = Some(hash);
    }

    /// Takes in the path and query. In `_bulk` they name the index and the routing, within which an `_id` is unique.
    pub fn add_url(&mut self, url: &str) {
        self.actions = self.actions.map(|actions| blake3::keyed_hash(actions.as_bytes(), url.as_bytes()));
    }

    /// A sender may leave out the ids that its format requires. One id is enough to make the request unique.
    pub fn confirm_ids(&mut self, event: &[u8]) {
        self.has_unique_ids =
            self.has_unique_ids && without_blocking_others(event.len(), || has_event_id(event));
    }

    /// The idempotency key of the request, if it is to have one. No client can send a key with a control character.
    pub fn key(&self, dedup: Dedup, scope: &Scope, content: impl FnOnce() -> blake3::Hash) -> Option<String> {
        let actions = self.actions.map_or_else(String::new, |hash| hash.to_string());
        match dedup {
            Dedup::Off => None,
            // Members of earlier releases make the same key, except for `_bulk`.
            _ if dedup == Dedup::Required || self.has_unique_ids => {
                Some(format!("\u{1}{}{actions}", content()))
            }
            _ => self
                .is_unique_for_sender
                .then(|| format!("\u{2}{}{actions}\u{2}{}", content(), scope.sender().unwrap_or_default())),
        }
    }
}
