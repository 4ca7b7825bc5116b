//! `Watch`: many watchers on one stream.
//!
//! A watcher is a position in the ledger, so a slow client costs no queue. The watchers of a stream share each stretch
//! that is read, and those that are behind take turns with those that have caught up. A stream reads only where the
//! dispatcher has not ruled out the keys of one of its watchers.

use std::{collections::BTreeMap, future::ready, pin::pin, sync::Arc, time::Duration};

use base::{
    access::{Act, Need, ReadKind, Scope},
    memory::{Reservation, Share},
    wire::{ERASED, EXPIRED},
};
use bytes::Bytes;
use engine::read::{Record, Stretch, Subscriber, Subscription};
use futures_util::{StreamExt, stream};
use tokio::time::{Instant, MissedTickBehavior, interval_at};
use types::{Op, Seq, error::Code};

use super::{
    audit_refusal, boundaries,
    events::{ANSWER_BYTES, Answers, Events, events_of},
    header,
    keys::{Keys, common_len, is_reserved},
    pb::{self, watch_create_request::FilterType, watch_request::RequestUnion},
    read,
};
use crate::api::{
    grpc::{
        Call, Result,
        messages::{Messages, Room, decode},
        response::{Answer, Sender},
    },
    ops::{retention::expired_before, watch::stretch_held_by},
    response::problem::Problem,
};

/// The id in an answer that is for no watcher, or for all.
const NO_WATCHER: i64 = -1;
/// The memory that the watchers of one stream may take.
const WATCHERS_BYTES_MAX: usize = 4 << 20;
/// How often a stream looks at its caller's key and for a leader.
pub(crate) const TICK: Duration = Duration::from_secs(1);
const TICKS_BETWEEN_PROGRESS: u64 = 5;
const TICKS_WITHOUT_LEADER_MAX: u64 = 3;

struct Watcher {
    keys: Keys,
    subscription: Subscription,
    /// Whether there are records to read at `next`.
    is_due: bool,
    /// The first record that the watcher has not been served.
    next: Seq,
    /// False while `next` is as the client asked for it, which may be within a transaction.
    is_aligned: bool,
    wants_fragments: bool,
    wants_puts: bool,
    wants_deletes: bool,
    wants_prev_kv: bool,
    wants_progress: bool,
}

impl Watcher {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.keys.start.len() + self.keys.end.as_ref().map_or(0, Bytes::len)
    }

    /// Moves past the records that are known to be of other keys.
    fn skip(&mut self) {
        let before = self.next;
        self.is_due = self.subscription.skip(&mut self.next);
        self.is_aligned |= self.next != before;
    }

    /// The watcher's share of records that are sorted by key, in the order of their seqs.
    fn select(&self, by_key: &[Record]) -> Vec<Record> {
        let first = by_key.partition_point(|record| record.key < self.keys.start);
        let within = by_key[first..].iter().take_while(|record| self.keys.ends_after(&record.key));
        let wants = |op| if op == Op::Put { self.wants_puts } else { self.wants_deletes };
        let mut records: Vec<_> =
            within.filter(|record| record.seq >= self.next && wants(record.op)).cloned().collect();
        records.sort_unstable_by_key(|record| record.seq);
        records
    }
}

struct WatchStream {
    call: Call,
    client: Sender,
    subscriber: Subscriber,
    watchers: BTreeMap<i64, Watcher>,
    watchers_bytes: usize,
    watchers_memory: Reservation,
    next_id: i64,
    /// Where the last stretch ended; the next turn is for watchers beyond it.
    turn: Seq,
    /// The position that a progress request waits for. No later event is sent first: clients resume from the answer.
    progress_at: Option<Seq>,
    ticks: u64,
    pulse: Pulse,
}

/// Whether the client wants to be sent away by a member that has no leader, and this one has none.
fn misses_leader(call: &Call) -> bool {
    call.parts.headers.get("hasleader").is_some_and(|value| value == "true")
        && call.app.node.leader().is_none()
}

fn no_leader() -> Problem {
    Problem::new(Code::NoQuorum, "no leader is known")
}

/// Ends a call that waits for records once its key is revoked, or the leader that it asks for is gone.
#[derive(Default)]
pub(crate) struct Pulse {
    ticks_without_leader: u64,
}

impl Pulse {
    /// To be called every [`TICK`].
    pub fn tick(&mut self, call: &mut Call) -> Result<()> {
        call.renew();
        call.scope.admit(Need::Read)?;
        self.ticks_without_leader = if misses_leader(call) { self.ticks_without_leader + 1 } else { 0 };
        if self.ticks_without_leader > TICKS_WITHOUT_LEADER_MAX { Err(no_leader()) } else { Ok(()) }
    }
}

pub(in crate::api) async fn watch(call: Call, messages: Messages) -> Result<Answer> {
    if misses_leader(&call) {
        return Err(no_leader());
    }
    let subscriber = call.app.backend.live()?.subscriber();
    Ok(Answer::stream(|client| {
        let stream = WatchStream {
            watchers_memory: call.app.memory().reservation(call.scope.holder(), Share::Watchers),
            call,
            client,
            subscriber,
            watchers: BTreeMap::new(),
            watchers_bytes: 0,
            next_id: 0,
            turn: Seq(0),
            progress_at: None,
            ticks: 0,
            pulse: Pulse::default(),
        };
        stream.run(messages)
    }))
}

async fn next_request(mut messages: Messages) -> Result<Option<(pb::WatchRequest, Messages)>> {
    if !messages.has_more().await? {
        return Ok(None);
    }
    Ok(Some((decode(messages.read(&mut Room::default()).await?)?, messages)))
}

impl WatchStream {
    async fn run(mut self, messages: Messages) -> Result<()> {
        // Watchers go on after the client has sent its last request.
        let mut requests = pin!(stream::try_unfold(messages, next_request).fuse());
        let mut ticks = interval_at(Instant::now() + TICK, TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            self.watchers.values_mut().for_each(Watcher::skip);
            let is_due = self.watchers.values().any(|watcher| watcher.is_due);
            let slowest = self.watchers.values().map(|watcher| watcher.next).min();
            if let Some(position) =
                self.progress_at.take_if(|at| slowest.is_none_or(|slowest| slowest >= *at))
            {
                self.client.send(&self.answer(NO_WATCHER, position)).await;
            }
            tokio::select! {
                biased;
                _ = ticks.tick() => self.tick().await?,
                Some(request) = requests.next(), if self.progress_at.is_none() => self.obey(request?).await,
                () = ready(()), if is_due => {
                    self.serve().await?;
                    tokio::task::yield_now().await;
                }
                () = self.subscriber.woken() => {}
            }
        }
    }

    fn answer(&self, watch_id: i64, position: Seq) -> pb::WatchResponse {
        pb::WatchResponse { header: header(&self.call.app, position), watch_id, ..Default::default() }
    }

    /// What the watchers take of the member's memory, here and in the dispatcher.
    fn memory_bytes(&self) -> usize {
        self.watchers_bytes + self.watchers.len() * Subscription::BYTES
    }

    async fn tick(&mut self) -> Result<()> {
        self.pulse.tick(&mut self.call)?;
        self.ticks += 1;
        if self.ticks.is_multiple_of(TICKS_BETWEEN_PROGRESS) {
            self.watchers.values_mut().for_each(Watcher::skip);
            for (id, watcher) in &self.watchers {
                if watcher.wants_progress
                    && (watcher.is_aligned || watcher.next == self.call.app.backend.next_seq())
                {
                    // The answer to a progress request must not go back behind this one.
                    let position = self.progress_at.map_or(watcher.next, |at| at.min(watcher.next));
                    self.client.send(&self.answer(*id, position)).await;
                }
            }
        }
        Ok(())
    }

    async fn obey(&mut self, request: pb::WatchRequest) {
        let end = self.call.app.backend.next_seq();
        let answer = match request.request_union {
            Some(RequestUnion::CreateRequest(request)) => match self.create(&request, end) {
                Ok(id) => pb::WatchResponse { created: true, ..self.answer(id, end) },
                Err(why) => pb::WatchResponse {
                    created: true,
                    canceled: true,
                    cancel_reason: why.into(),
                    ..self.answer(NO_WATCHER, end)
                },
            },
            Some(RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id })) => {
                if !self.remove(watch_id) {
                    return;
                }
                pb::WatchResponse { canceled: true, ..self.answer(watch_id, end) }
            }
            Some(RequestUnion::ProgressRequest(_)) => {
                // As in etcd, there is no answer while a watcher waits for a future revision: it would resume too early.
                self.progress_at = self.watchers.values().all(|watcher| watcher.next <= end).then_some(end);
                return;
            }
            None => return,
        };
        self.client.send(&answer).await;
    }

    fn create(&mut self, request: &pb::WatchCreateRequest, end: Seq) -> Result<i64, &'static str> {
        let keys = Keys::new(if request.key.is_empty() { &[0] } else { &request.key }, &request.range_end);
        let watcher = Watcher {
            subscription: self.subscriber.subscribe(keys.start.clone(), keys.end.clone()),
            is_due: false,
            keys,
            next: match request.start_revision {
                ..0 => return Err("etcdserver: mvcc: required revision has been compacted"),
                0 => end,
                revision => Seq(revision.cast_unsigned().saturating_sub(2)),
            },
            wants_puts: !request.filters().any(|filter| filter == FilterType::Noput),
            wants_deletes: !request.filters().any(|filter| filter == FilterType::Nodelete),
            is_aligned: request.start_revision == 0,
            wants_fragments: request.fragment,
            wants_prev_kv: request.prev_kv,
            wants_progress: request.progress_notify,
        };
        if watcher.keys.allow_reading(&self.call.scope).is_err() {
            audit_refusal(&self.call);
            return Err("rpc error: code = PermissionDenied desc = etcdserver: permission denied");
        }
        if watcher.keys.is_empty() {
            return Err("mvcc: watcher range is empty");
        }
        if self.watchers_bytes + watcher.bytes() > WATCHERS_BYTES_MAX {
            return Err("etcdserver: too many watchers on one stream: cancel some, or watch a prefix");
        }
        if !self.watchers_memory.try_cover(self.memory_bytes() + watcher.bytes() + Subscription::BYTES) {
            return Err("etcdserver: too many watchers on this member: cancel some, or watch a prefix");
        }
        let mut id = request.watch_id;
        if id == 0 {
            while self.watchers.contains_key(&self.next_id) {
                self.next_id += 1;
            }
            id = self.next_id;
            self.next_id += 1;
        } else if id == NO_WATCHER || self.watchers.contains_key(&id) {
            return Err("mvcc: duplicate watch ID provided on the WatchStream");
        }
        self.watchers_bytes += watcher.bytes();
        self.watchers.insert(id, watcher);
        Ok(id)
    }

    /// Reads one stretch, and sends its events to every watcher whose position is in it.
    async fn serve(&mut self) -> Result<()> {
        let end = self.progress_at.unwrap_or_else(|| self.call.app.backend.next_seq());
        let is_behind = |watcher: &Watcher| watcher.is_due && watcher.next < end;
        for watcher in self.watchers.values_mut().filter(|watcher| !watcher.is_aligned && is_behind(watcher))
        {
            watcher.next = boundaries(&self.call, watcher.next).await?.start;
            watcher.is_aligned = true;
        }
        let behind = self.watchers.values().filter(|watcher| is_behind(watcher));
        let Some(first) = behind.min_by_key(|watcher| (watcher.next <= self.turn, watcher.next)) else {
            return Ok(());
        };
        let (from, prefix) = (first.next, self.shared_prefix(first));
        // A grant may have been lost since, so each watcher is checked by itself below.
        let Some(Stretch { mut records, mut next, .. }) = self.stretch(from, &prefix).await? else {
            return Ok(());
        };
        self.turn = boundaries(&self.call, next.min(end)).await?.end;
        while next < self.turn {
            let Some(rest) = self.stretch(next, &prefix).await? else { return Ok(()) };
            if rest.next == next {
                // There is no memory for the rest of the transaction. The next turn starts again.
                return Ok(());
            }
            records.extend(rest.records);
            next = rest.next;
        }
        // The other records are kept too: one of them may carry the reservation for all.
        let (mut records, _others): (Vec<_>, Vec<_>) =
            records.into_iter().partition(|record| record.seq < self.turn && !is_reserved(&record.key));
        records.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        self.call.renew();
        let served = from..self.turn;
        // A watcher that may start within a transaction waits for a turn of its own.
        let is_served = |watcher: &Watcher| {
            watcher.is_aligned && served.contains(&watcher.next) && watcher.keys.prefix().starts_with(&prefix)
        };
        for (id, watcher) in &self.watchers {
            if is_served(watcher) {
                self.send_events(*id, watcher, watcher.select(&records)).await?;
            }
        }
        for watcher in self.watchers.values_mut().filter(|watcher| is_served(watcher)) {
            watcher.next = served.end;
        }
        Ok(())
    }

    /// What the keys of `first` and of as many other watchers as possible begin with. Watchers under another grant wait for their
    /// own turn: a removed record between the two grants would cancel them all.
    fn shared_prefix(&self, first: &Watcher) -> Bytes {
        self.watchers.values().fold(first.keys.prefix(), |prefix, watcher| {
            let common = prefix.slice(..common_len(&prefix, &watcher.keys.prefix()));
            if self.call.scope.allows(Act::Read, &common) { common } else { prefix }
        })
    }

    /// False if there is no such watcher.
    fn remove(&mut self, id: i64) -> bool {
        let Some(watcher) = self.watchers.remove(&id) else { return false };
        self.watchers_bytes -= watcher.bytes();
        self.watchers_memory = self.watchers_memory.split(self.memory_bytes());
        true
    }

    /// The next records. At a removed one, the watchers that have not passed it are cancelled as after a compaction.
    async fn stretch(&mut self, from: Seq, prefix: &Bytes) -> Result<Option<Stretch>> {
        let holder = self.call.scope.holder();
        let kept = match stretch_held_by(&self.call.app, holder, &Scope::Open, from, prefix).await {
            Err(problem) if problem.slug() == EXPIRED => {
                expired_before(&self.call.app, &self.call.scope, None).await.max(from.plus(1))
            }
            Err(problem) if problem.slug() == ERASED => from.plus(1),
            read => return Ok(Some(read?)),
        };
        let is_behind = |watcher: &Watcher| watcher.next <= from && watcher.keys.prefix().starts_with(prefix);
        let behind =
            Vec::from_iter(self.watchers.iter().filter(|(_, watcher)| is_behind(watcher)).map(|(id, _)| *id));
        for id in behind {
            self.remove(id);
            let answer = self.answer(id, kept);
            let compact_revision = answer.header.as_ref().map_or(0, |header| header.revision) + 1;
            self.client
                .send_reserved(&self.call, pb::WatchResponse { canceled: true, compact_revision, ..answer })
                .await;
        }
        Ok(None)
    }

    async fn send_events(&self, id: i64, watcher: &Watcher, records: Vec<Record>) -> Result<()> {
        if records.is_empty() {
            return Ok(());
        }
        watcher.keys.allow_reading(&self.call.scope)?;
        self.call.scope.count_read(ReadKind::Watch);
        let (records, mut sent) = (Arc::new(records), 0);
        let fragment_bytes =
            if watcher.wants_fragments { 0 } else { self.call.app.limits.max_batch_request_bytes() };
        let mut answers = Answers::new(self.answer(id, watcher.next), fragment_bytes.max(ANSWER_BYTES));
        let mut reservation =
            self.call.app.memory().reservation(self.call.scope.holder(), Share::WatchEvents);
        while sent < records.len() {
            let (all, with_prev_kv) = (Arc::clone(&records), watcher.wants_prev_kv);
            let Events { events, taken } =
                read(&self.call, move |reader, meter| events_of(reader, &all[sent..], with_prev_kv, meter))
                    .await?;
            let bytes = answers.memory_with(&events);
            if !reservation.try_cover(bytes) {
                // A watcher that waits holds no events: the open answer is sent, and the others are read again.
                if let Some(answer) = answers.take_before(events) {
                    self.client.send_reserved(&self.call, answer).await;
                }
                while reservation.wait_for(bytes).await.is_err() {}
                continue;
            }
            sent += taken;
            for event in events {
                if let Some(answer) = answers.push(event) {
                    self.client.send_reserved(&self.call, answer).await;
                }
            }
        }
        if let Some(answer) = answers.take() {
            self.client.send_reserved(&self.call, answer).await;
        }
        Ok(())
    }
}
