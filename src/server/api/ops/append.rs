//! Appends one request's events to a stream, for every protocol. Most senders drop what is refused, so a request waits for
//! room and for a leader first.

use base::{
    access::{Act, Scope},
    memory::{Reservation, Share},
    runtime::{entry_work, without_blocking_others},
};
use input::events::split::Emit;
use proof::stream_name::StreamName;
use replication::pipeline::{
    ingest::waiting_room::{Patience, Seat},
    message::Size,
};
use store::state::batch::{Draft, EventDraft, Numbered};
use tokio::time::Instant;
use types::error::{Code, Result};

use super::{
    buffer_pool::{BufferPool, POOLED_BYTES},
    retries::{Dedup, Identity},
    write::{self, Done},
};
use crate::{
    api::{app::App, request::headers::WriteOptions, response::problem::Problem},
    metrics::EventCounts,
};

/// A request up to this size is kept beside its entry, so that it can be submitted again if the pipeline refuses it.
const RESUBMITTED_BYTES_MAX: usize = 1 << 20;

/// A body that expands more than so many times is measured first, so that one which is too large takes little memory.
const UNMEASURED_FACTOR_MAX: usize = 16;

/// What is allocated for events that may not come is at most one part in so many of the pipeline's room.
const GUESSED_PARTS: usize = 16;

static POOL: BufferPool = BufferPool::new();

/// A request while its events are gathered.
pub struct Append<'a> {
    app: &'a App,
    scope: &'a Scope,
    seat: Seat,
    draft: EventDraft,
    pub identity: Identity,
    counts: EventCounts,
    decoders: Option<Reservation>,
    /// What each layer of the body has of `decoders`, the outermost first.
    decoder_bytes: Vec<usize>,
    /// What an event takes beside its value.
    overhead_bytes: usize,
    /// What the request may expand to.
    bytes_max: usize,
    /// Whether the draft's buffer goes to [`POOL`] after the write.
    returns_buffer: bool,
}

impl<'a> Append<'a> {
    /// Waits until the node can take events.
    pub async fn begin(
        app: &'a App,
        scope: &'a Scope,
        stream: &StreamName,
        patience: Patience,
    ) -> Result<Self> {
        scope.allow(Act::Create, stream.prefix())?;
        let mut seat = Seat::new(app.backend.live()?.ingest.clone(), scope.holder(), patience);
        wait_until_writable(app, &mut seat).await?;
        Ok(Self {
            app,
            scope,
            seat,
            draft: EventDraft::new(stream),
            identity: Identity::default(),
            counts: EventCounts::default(),
            decoders: None,
            decoder_bytes: Vec::new(),
            overhead_bytes: EventDraft::overhead_bytes(stream),
            bytes_max: expanded_bytes_max(app),
            returns_buffer: false,
        })
    }

    /// The request's place in the waiting room.
    pub const fn seat(&mut self) -> &mut Seat {
        &mut self.seat
    }

    /// The limit on a body, decompressed.
    pub fn body_bytes_max(&self) -> usize {
        self.app.limits.max_batch_request_bytes()
    }

    /// Waits for room for the events so far and `held_bytes` beside them.
    pub async fn cover(&mut self, held_bytes: usize) -> Result<()> {
        self.seat.cover(self.draft.bytes() + held_bytes).await
    }

    /// Waits until the decompressor of this layer of the body may take `bytes`. All layers share one reservation: a second
    /// one would wait for the first, if that is larger than its key's part.
    pub async fn cover_decoder(&mut self, layer: usize, bytes: usize) -> Result<()> {
        if bytes <= self.decoder_bytes.get(layer).copied().unwrap_or(0) {
            return Ok(());
        }
        // A request in the line would keep its decompressor from those that have entered.
        self.seat.enter().await?;
        let is_first = self.decoder_bytes.is_empty();
        self.decoder_bytes.resize(self.decoder_bytes.len().max(layer + 1), 0);
        self.decoder_bytes[layer] = bytes;
        let bytes = self.decoder_bytes.iter().sum();
        let reservation = || self.app.memory().reservation(self.scope.holder(), Share::Decoders);
        let memory = self.decoders.get_or_insert_with(reservation);
        loop {
            let began = Instant::now();
            if memory.try_cover(bytes) || (is_first && memory.cover(bytes).await.is_ok()) {
                return Ok(());
            }
            if !self.seat.patience.pause(began).await {
                return Err(memory.refuse());
            }
        }
    }

    /// Gives up the memory of the decompressors.
    pub fn release_decoders(&mut self) {
        (self.decoders, self.decoder_bytes) = (None, Vec::new());
    }

    /// Whether memory is so ample that `bytes` may be allocated on a guess.
    pub fn may_allocate(&self, bytes: usize) -> bool {
        bytes <= self.seat.bytes_max() / GUESSED_PARTS && self.seat.could_cover(bytes)
    }

    /// Allocates for `value_bytes` in all, which take room only as they come.
    pub fn allocate(&mut self, value_bytes: usize) {
        self.draft.reserve_entry(value_bytes);
    }

    /// Adds an event; the caller reserves its memory.
    pub fn push(&mut self, event: &[u8], is_json: bool) -> Result<()> {
        EventDraft::check_size(self.draft.bytes() + self.overhead_bytes + event.len(), self.bytes_max)?;
        self.counts.events += 1;
        self.counts.bytes += event.len() as u64;
        self.counts.not_json += u64::from(!is_json);
        self.identity.add_event(event);
        self.draft.push(event)
    }

    /// Adds the events of `held_bytes` that may expand to far more: they take room as they come. If room runs out,
    /// the rest is only measured, and `split` runs again when there is room for it.
    pub async fn push_measured(
        &mut self,
        held_bytes: usize,
        split: impl Fn(&mut Emit<'_>) -> Result<()>,
    ) -> Result<()> {
        self.cover(held_bytes).await?;
        let guessed_bytes = (2 * held_bytes).min(RESUBMITTED_BYTES_MAX);
        self.returns_buffer = POOLED_BYTES.contains(&guessed_bytes);
        if self.returns_buffer
            && let Some(buffer) = POOL.take()
        {
            self.draft.reuse(buffer);
        }
        self.draft.reserve(guessed_bytes);
        let unmeasured_max = self.draft.bytes() + held_bytes.saturating_mul(UNMEASURED_FACTOR_MAX);
        let (mut pushed, mut left_bytes) = (0_usize, 0);
        without_blocking_others(held_bytes, || {
            split(&mut |event, is_json| {
                let bytes = self.draft.bytes() + left_bytes + self.overhead_bytes + event.len();
                if left_bytes == 0 && bytes <= unmeasured_max && self.seat.try_cover(held_bytes + bytes) {
                    pushed += 1;
                    return self.push(event, is_json);
                }
                left_bytes = bytes - self.draft.bytes();
                EventDraft::check_size(bytes, self.bytes_max)
            })
        })?;
        if left_bytes == 0 {
            return Ok(());
        }
        self.cover(held_bytes + left_bytes).await?;
        self.draft.reserve(left_bytes);
        let mut seen = 0;
        without_blocking_others(self.draft.bytes() + left_bytes, || {
            split(&mut |event, is_json| {
                seen += 1;
                if seen > pushed { self.push(event, is_json) } else { Ok(()) }
            })
        })
    }

    /// Takes room for `held_bytes` and for up to `events` that are cut from them, if that needs no wait.
    pub fn try_cover_split(&mut self, held_bytes: usize, events: usize) -> bool {
        self.seat.try_cover(self.draft.bytes() + 2 * held_bytes + events * self.overhead_bytes)
    }

    /// Waits for room for the events that `split` gives.
    pub async fn cover_measured(
        &mut self,
        held_bytes: usize,
        split: impl FnOnce(&mut Emit<'_>) -> Result<()>,
    ) -> Result<()> {
        let mut bytes = 0;
        let mut measure = |event: &[u8], _| {
            bytes += self.overhead_bytes + event.len();
            EventDraft::check_size(self.draft.bytes() + bytes, self.bytes_max)
        };
        without_blocking_others(held_bytes, || split(&mut measure))?;
        self.cover(held_bytes + bytes).await
    }

    /// Waits until the events are durable. A request without events only takes its number, if it has one.
    pub async fn commit(
        self,
        protocol: &'static str,
        mut options: WriteOptions,
        mut dedup: Dedup,
    ) -> Result<(Option<Done>, EventCounts), Problem> {
        let Self { app, scope, mut seat, draft, mut identity, counts, returns_buffer, .. } = self;
        if let Some(event) = draft.first() {
            identity.confirm_ids(event);
        }
        let mut draft = draft.finish();
        if options.condition.is_some() {
            return Err(Problem::new(
                Code::Malformed,
                "If-Match and If-None-Match are not supported for events",
            ));
        }
        if draft.is_empty() {
            let Some(key) = options.idempotency_key.filter(|key| Numbered::of_key(key).is_some()) else {
                return Ok((None, counts));
            };
            let permit = Box::new(seat.take_permit(0).await?);
            // Boxed, so that the future of an ordinary request stays small.
            return Ok((Some(Box::pin(write::take_number(app, scope, permit, key)).await?), counts));
        }
        // A full idempotency table refuses the draft, and only a copy can then be submitted without its key.
        let has_room_for_copy = draft.bytes() <= seat.bytes_max() / 2;
        if options.idempotency_key.is_some() || (dedup == Dedup::IfEvident && !has_room_for_copy) {
            dedup = Dedup::Off;
        }
        let key = identity.key(dedup, scope, || entry_work(draft.bytes(), || draft.keep_content_hash()));
        let live = app.backend.live()?;
        let key = key.filter(|key| dedup == Dedup::Required || live.admits_optional_key(scope, key));
        let mut has_optional_key = key.is_some() && dedup == Dedup::IfEvident;
        options.idempotency_key = options.idempotency_key.or(key);
        // `begin` has just checked for a small request, and one that is refused is submitted again.
        let mut is_checked = Size::of(draft.bytes()) == Size::Small;
        let mut first_refusal = None;
        loop {
            if !std::mem::take(&mut is_checked) {
                wait_until_writable(app, &mut seat).await?;
            }
            let is_copied =
                has_optional_key || draft.bytes() <= RESUBMITTED_BYTES_MAX.min(seat.bytes_max() / 4);
            let permit = seat.take_permit(draft.bytes() * if is_copied { 2 } else { 1 }).await?;
            let (copy, began) = (is_copied.then(|| draft.share()), Instant::now());
            let problem = match write::submit(app, scope, Box::new(permit), draft, options.clone()).await {
                Ok(done) => {
                    match done.written.replayed {
                        true => app.metrics.events.add_replayed(protocol, counts.events),
                        false => app.metrics.events.add(protocol, counts),
                    }
                    if returns_buffer && let Some(buffer) = copy.and_then(Draft::into_buffer) {
                        POOL.put(buffer);
                    }
                    return Ok((Some(done), counts));
                }
                Err(problem) => problem,
            };
            // An overloaded pipeline has made the request wait already, or knows that waiting is in vain.
            let is_overloaded = problem.slug() == Code::Overloaded.slug();
            let is_table_full = problem.slug() == Code::IdempotencyFull.slug();
            draft = match copy {
                Some(copy) if is_table_full && has_optional_key => {
                    (has_optional_key, options.idempotency_key) = (false, None);
                    copy
                }
                // 503 means not written.
                Some(copy)
                    if !is_table_full
                        && !is_overloaded
                        && problem.status() == 503
                        && seat.patience.pause(began).await =>
                {
                    first_refusal.get_or_insert(problem);
                    copy
                }
                // Whatever refused the request before has used its time up.
                _ if is_overloaded => return Err(first_refusal.unwrap_or(problem)),
                _ => return Err(problem),
            };
        }
    }
}

async fn wait_until_writable(app: &App, seat: &mut Seat) -> Result<()> {
    let live = app.backend.live()?;
    live.ingest.check_first_record().await?;
    let check = || app.node.in_service();
    // A node that stops does not wait.
    seat.patience.retry(|| if live.ingest.is_closed() { Ok(check()) } else { check().map(Ok) }).await?
}

/// What a request's events and their keys may expand to.
pub fn expanded_bytes_max(app: &App) -> usize {
    let body_bytes_max = app.limits.max_batch_request_bytes();
    body_bytes_max.saturating_add(body_bytes_max / 4)
}
