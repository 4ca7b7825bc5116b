//! The refusals that are told apart within a minute, and how often each was repeated since it was logged.

use std::{collections::BTreeMap, mem::take};

use super::Event;
use crate::quota::{Holder, Resource};

/// Different refusals of all users. Beyond this, or beyond its part, a user's refusals are counted as one of each kind.
pub(super) const REFUSALS_MAX: usize = 4_000;

#[derive(Debug, Default)]
pub(super) struct Refusals {
    by_user: BTreeMap<Option<String>, BTreeMap<Event, u64>>,
    count: usize,
}

impl Refusals {
    /// Counts a refusal, and gives the event to record if it is the first of its kind.
    pub fn note(&mut self, mut event: Event) -> Option<Event> {
        let part = Resource::AuditNames
            .part_of(REFUSALS_MAX, event.user.as_deref().map_or(Holder::STRANGERS, Holder::named));
        let own = self.by_user.entry(event.user.clone()).or_default();
        if (own.len() >= part || self.count >= REFUSALS_MAX) && !own.contains_key(&event) {
            let various = Event::new(event.event, "various").by(event.user.as_deref()).failed();
            event = various.saying("there are more refusals than are told apart");
        }
        if let Some(repeats) = own.get_mut(&event) {
            *repeats += 1;
            return None;
        }
        own.insert(event.clone(), 0);
        self.count += 1;
        Some(Event { count: Some(1), ..event })
    }

    /// Gives the repeats since the last call, and forgets the refusals that had none.
    pub fn take_repeats(&mut self) -> Vec<Event> {
        self.by_user.retain(|_, own| {
            own.retain(|_, repeats| *repeats > 0);
            !own.is_empty()
        });
        let repeated = self.by_user.values_mut().flatten();
        let events = Vec::from_iter(
            repeated.map(|(event, repeats)| Event { count: Some(take(repeats)), ..event.clone() }),
        );
        self.count = events.len();
        events
    }
}
