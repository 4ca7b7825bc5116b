//! The audit log: who did what. It never holds up a request.
//!
//! ```text
//! changes, system events ── each ────────────────────────────────┐
//! refusals ──────────────── the first, then a count each minute ─┼─► log line
//! logins ────────────────── once an hour ────────────────────────┤
//! Identity::usage ───────── writes each second, reads each minute┴─► queue, ≤ 4 MiB ─► one record a second
//! ```
//!
//! `server/audit.rs` calls [`Audit::tick`] and writes the records.

mod event;
mod queue;
mod refusals;

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::BuildHasher,
    mem::take,
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

use foldhash::quality::RandomState;
use parking_lot::Mutex;
use types::{AUDIT_KEY_PREFIX, NodeId, TimestampMs};

pub use self::event::{AuditEvent, Event, TARGET, audit_log};
use self::{queue::Queue, refusals::Refusals};
use crate::{
    access::{Counts, Identity, ReadKind, Records},
    config::{AuditConfig, Config},
    env::Clock,
    quota::Holder,
};

/// A record ends before the event that would bring it to this size. It has to fit the smallest `pipeline.ingest_bytes_max`.
const RECORD_BYTES: usize = 48 << 10;
/// Pairs of identity and address that are remembered; with more, some logins are logged again within their hour.
const LOGINS_MAX: usize = 100_000;
const LOGIN_SLOTS: usize = 1 << 15;

const TICKS_PER_MINUTE: u64 = 60;
const TICKS_PER_HOUR: u64 = 3_600;

/// The ledger key of an audit record; keys sort by time.
#[must_use]
pub fn record_key(time_ms: TimestampMs, node_id: NodeId) -> Vec<u8> {
    [AUDIT_KEY_PREFIX, format!("{time_ms:020}-{node_id}").as_bytes()].concat()
}

/// The audit log of one process.
#[derive(Debug)]
pub struct Audit {
    node_id: NodeId,
    clock: Arc<dyn Clock>,
    is_on: AtomicBool,
    goes_to_ledger: AtomicBool,
    /// Fingerprints of this hour's logins.
    logins: Mutex<BTreeSet<u64>>,
    /// A direct-mapped cache of `logins`: all that an ordinary request looks at.
    login_slots: Box<[AtomicU64]>,
    seed: RandomState,
    refusals: Mutex<Refusals>,
    /// Identities that have made their first request since the last tick.
    newcomers: Mutex<Vec<Arc<Identity>>>,
    collector: Mutex<Collector>,
    queue: Mutex<Queue>,
}

#[derive(Debug, Default)]
struct Collector {
    ticks: u64,
    identities: Vec<Arc<Identity>>,
    by_name: BTreeMap<String, Counts>,
}

impl Audit {
    /// An empty log.
    #[must_use]
    pub fn new(config: &Config, clock: Arc<dyn Clock>) -> Self {
        Self {
            node_id: config.node.id,
            clock,
            is_on: config.security.audit.enabled.into(),
            goes_to_ledger: config.security.audit.ledger.into(),
            logins: Mutex::default(),
            login_slots: (0..LOGIN_SLOTS).map(|_| AtomicU64::new(0)).collect(),
            seed: RandomState::default(),
            refusals: Mutex::default(),
            newcomers: Mutex::default(),
            collector: Mutex::default(),
            queue: Mutex::default(),
        }
    }

    /// Says where events go from now on. Those that wait for the ledger are still written.
    pub fn configure(&self, config: AuditConfig) {
        self.is_on.store(config.enabled, Relaxed);
        self.goes_to_ledger.store(config.ledger, Relaxed);
    }

    /// Whether events are recorded at all.
    pub fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }

    /// Whether events become records of the ledger.
    pub fn goes_to_ledger(&self) -> bool {
        self.goes_to_ledger.load(Relaxed)
    }

    /// Records one event.
    pub fn record(&self, event: Event) {
        if !self.is_on.load(Relaxed) {
            return;
        }
        event.log();
        if self.goes_to_ledger() {
            let json = event.for_ledger(self.clock.now_ms(), self.node_id);
            let holder = match (&event.user, event.address) {
                (Some(user), _) => Holder::named(user),
                (None, Some(_)) => Holder::STRANGERS,
                (None, None) => Holder::UNLIMITED,
            };
            self.queue.lock().push(holder, json);
        }
    }

    /// Records a refusal if it is the first of its kind, and counts it otherwise.
    pub fn refusal(&self, event: Event) {
        let first = self.refusals.lock().note(event);
        first.into_iter().for_each(|event| self.record(event));
    }

    /// Notes a request of an authenticated client. For a known one this is a hash and three loads.
    pub fn authenticated(&self, identity: &Arc<Identity>, address: IpAddr) {
        if !self.is_on.load(Relaxed) {
            return;
        }
        self.collect_usage_of(identity);
        let fingerprint = self.seed.hash_one((&identity.name, address));
        let slot = &self.login_slots[fingerprint as usize % LOGIN_SLOTS];
        if slot.load(Relaxed) == fingerprint {
            return;
        }
        slot.store(fingerprint, Relaxed);
        let mut logins = self.logins.lock();
        if logins.len() >= LOGINS_MAX {
            logins.clear();
        }
        if logins.insert(fingerprint) {
            drop(logins);
            let event = Event::new(AuditEvent::AuthSuccess, "login").by(Some(&identity.name));
            self.record(Event { address: Some(address), ..event });
        }
    }

    /// Has the reads and writes of an identity counted, for as long as it exists.
    pub fn collect_usage_of(&self, identity: &Arc<Identity>) {
        if identity.usage.start() {
            self.newcomers.lock().push(Arc::clone(identity));
        }
    }

    /// Records the counts that are due. Call it once a second.
    pub fn tick(&self) {
        let mut collector = self.collector.lock();
        collector.ticks += 1;
        self.record_writes(&mut collector);
        if collector.ticks.is_multiple_of(TICKS_PER_MINUTE) {
            self.record_reads_and_repeats(&mut collector);
        }
        if collector.ticks.is_multiple_of(TICKS_PER_HOUR) {
            self.logins.lock().clear();
            self.login_slots.iter().for_each(|slot| slot.store(0, Relaxed));
        }
    }

    /// Records all counts, due or not.
    pub fn flush(&self) {
        let mut collector = self.collector.lock();
        self.record_writes(&mut collector);
        self.record_reads_and_repeats(&mut collector);
    }

    /// How many records the events that wait for the ledger fill.
    pub fn waiting_records(&self) -> usize {
        self.queue.lock().json_bytes().div_ceil(RECORD_BYTES)
    }

    /// Takes the oldest events that wait for the ledger, as a JSON array.
    pub fn next_record(&self) -> Option<String> {
        let mut queue = self.queue.lock();
        let mut record = format!("[{}", queue.pop()?);
        while queue.oldest().is_some_and(|next| record.len() + next.len() < RECORD_BYTES)
            && let Some(event) = queue.pop()
        {
            record.push(',');
            record.push_str(&event);
        }
        let lost = take(&mut queue.lost);
        drop(queue);
        if lost > 0 {
            let event = Event::new(AuditEvent::SystemEvent, "events_lost").failed();
            let event = Event { count: Some(lost), ..event.saying("the ledger did not take them in time") };
            event.log();
            record.push(',');
            record.push_str(&event.for_ledger(self.clock.now_ms(), self.node_id));
        }
        Some(record + "]")
    }

    fn record_writes(&self, Collector { identities, by_name, .. }: &mut Collector) {
        identities.append(&mut self.newcomers.lock());
        identities.retain(|identity| {
            // Asked before draining: an identity that nobody else holds counts nothing more.
            let is_in_use = Arc::strong_count(identity) > 1;
            identity.usage.drain_into(by_name.entry(identity.name.clone()).or_default());
            is_in_use
        });
        for (name, counts) in by_name {
            for (kind, action, Records { count, within }) in [
                (AuditEvent::DataWrite, "put", take(&mut counts.puts)),
                (AuditEvent::DataDelete, "delete", take(&mut counts.deletes)),
            ] {
                if count > 0 {
                    let (first_seq, last_seq) = (Some(within.start), within.end.checked_sub(1));
                    self.record(Event {
                        count: Some(count),
                        first_seq,
                        last_seq,
                        ..Event::new(kind, action).by(Some(name))
                    });
                }
            }
            for (kind, action, count) in [
                (AuditEvent::DataWrite, "lease_grant", take(&mut counts.lease_grants)),
                (AuditEvent::DataDelete, "lease_revoke", take(&mut counts.lease_revokes)),
            ] {
                if count > 0 {
                    self.record(Event { count: Some(count), ..Event::new(kind, action).by(Some(name)) });
                }
            }
            if counts.unconfirmed > 0 {
                let event = Event::new(AuditEvent::DataWrite, "write").by(Some(name)).unconfirmed();
                self.record(Event { count: Some(take(&mut counts.unconfirmed)), ..event });
            }
        }
    }

    fn record_reads_and_repeats(&self, collector: &mut Collector) {
        for (name, counts) in take(&mut collector.by_name) {
            for (kind, (action, count)) in ReadKind::NAMES.into_iter().zip(counts.reads).enumerate() {
                // A tail goes on reading after the minute in which it was counted.
                let streams = counts.streams.of(kind);
                if count == 0 && streams.is_empty() {
                    continue;
                }
                self.record(Event {
                    count: Some(count),
                    streams,
                    ..Event::new(AuditEvent::DataRead, action).by(Some(&name))
                });
            }
        }
        let repeated = self.refusals.lock().take_repeats();
        repeated.into_iter().for_each(|event| self.record(event));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::{access::Scope, env::real::real_env};

    fn audit() -> Audit {
        let audit = Audit::new(&Config::default(), real_env().clock);
        audit.configure(AuditConfig { enabled: true, ledger: true });
        audit
    }

    fn events_after(audit: &Audit, ticks: u64) -> Vec<Value> {
        (0..ticks).for_each(|_| audit.tick());
        let records = std::iter::from_fn(|| audit.next_record());
        records.flat_map(|record| serde_json::from_str::<Vec<Value>>(&record).unwrap()).collect()
    }

    fn counts_after(audit: &Audit, ticks: u64) -> Vec<u64> {
        events_after(audit, ticks).iter().filter_map(|event| event["count"].as_u64()).collect()
    }

    fn refusal(address: u32) -> Event {
        Event { address: Some(IpAddr::V4(address.into())), ..Event::new(AuditEvent::AuthFailure, "GET") }
    }

    #[test]
    fn a_refusal_is_recorded_at_once_and_its_repeats_each_minute() {
        let audit = audit();
        (0..5).for_each(|_| audit.refusal(refusal(1)));
        assert_eq!(counts_after(&audit, 59), [1]);
        assert_eq!(counts_after(&audit, 1), [4]);
        assert!(counts_after(&audit, 60).is_empty());
        audit.refusal(refusal(1));
        assert_eq!(counts_after(&audit, 0), [1]);
    }

    #[test]
    fn a_flood_of_addresses_makes_few_events_and_is_counted_whole() {
        let audit = audit();
        (0..5_000).for_each(|address| audit.refusal(refusal(address)));
        let counts = counts_after(&audit, 60);
        assert_eq!((counts.len(), counts.iter().sum::<u64>()), (refusals::REFUSALS_MAX / 4 + 2, 5_000));
    }

    #[test]
    fn a_flood_of_refusals_takes_neither_user_nor_resource_from_those_of_others() {
        let audit = audit();
        let refuse =
            |user, stream| audit.refusal(Event::new(AuditEvent::AuthzFailure, "search").by(user).on(stream));
        for user in [None, Some("flood")] {
            (0..5_000).for_each(|stream| refuse(user, stream));
        }
        refuse(Some("ann"), 7);
        let events = events_after(&audit, 60);
        let of = |user: &'static str| events.iter().filter(move |event| event["user"] == user);
        assert_eq!(Vec::from_iter(of("ann").map(|event| &event["resource"])), ["7"]);
        assert_eq!(of("flood").filter_map(|event| event["count"].as_u64()).sum::<u64>(), 5_000);
    }

    #[test]
    fn a_user_who_fills_the_queue_loses_only_its_own_events() {
        let audit = audit();
        let event = |user| Event::new(AuditEvent::DataRead, "scan").by(Some(user));
        audit.record(event("ann"));
        (0..500).for_each(|_| audit.record(event("flood").saying("x".repeat(10_000))));
        let events = events_after(&audit, 0);
        let lost = events.iter().find_map(|event| event["count"].as_u64()).unwrap();
        assert_eq!((&events[0]["user"], lost + events.len() as u64 - 1), (&"ann".into(), 501));
        assert!(lost < 100, "the part binds only when the queue is full");
    }

    #[test]
    fn a_login_is_recorded_once_an_hour_with_its_network_only() {
        let (audit, identity) = (audit(), Arc::new(Identity::member()));
        for _hour in 0..2 {
            for address in ["192.0.2.77", "2001:db8:1:2::3", "192.0.2.77"] {
                audit.authenticated(&identity, address.parse().unwrap());
            }
            let networks: Vec<_> =
                events_after(&audit, 3_600).iter().map(|event| event["address"].clone()).collect();
            assert_eq!(networks, ["192.0.2.0/24", "2001:db8:1::/48"]);
        }
    }

    #[test]
    fn reads_of_an_identity_that_is_gone_are_still_recorded() {
        let (audit, identity) = (audit(), Arc::new(Identity::member()));
        audit.authenticated(&identity, [127, 0, 0, 1].into());
        Scope::Of(identity).count_read(ReadKind::Scan);
        assert_eq!(counts_after(&audit, 60), [1]);
        assert!(audit.collector.lock().identities.is_empty());
    }

    #[test]
    fn a_full_queue_drops_the_oldest_events_and_says_how_many() {
        let audit = audit();
        for number in 0..500 {
            audit.record(Event::new(AuditEvent::SystemEvent, "start").on(number).saying("x".repeat(10_000)));
        }
        let events = events_after(&audit, 0);
        let lost = events.iter().find_map(|event| event["count"].as_u64()).unwrap();
        assert_eq!(events[0]["resource"], lost.to_string());
        assert_eq!(lost + events.len() as u64 - 1, 500);
    }
}
