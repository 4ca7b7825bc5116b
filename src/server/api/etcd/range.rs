//! `Range` and `Compact`.

use base::{
    memory::{FREE_BYTES, LARGE_VALUE_BYTES, Share, attach},
    runtime::without_blocking_others,
};
use bytes::Bytes;
use engine::read::{Consistency, RangeAt, Values};
use hyper::StatusCode;
use types::Seq;

use super::{
    boundaries, current_header, header,
    keys::{Keys, successor},
    pages::Pages,
    pb::{
        self,
        range_request::{SortOrder, SortTarget},
    },
    position_of, read,
};
use crate::api::{
    grpc::{Call, Result, malformed},
    response::problem::Problem,
};

pub(in crate::api) async fn range(call: &Call, request: pb::RangeRequest) -> Result<pb::RangeResponse> {
    check(call, &request)?;
    call.app
        .backend
        .barrier(if request.serializable { Consistency::Stale } else { Consistency::Linearizable })
        .await?;
    Snapshot::now(call).range(&request).await
}

/// Removes nothing: the ledger keeps its history.
pub(in crate::api) async fn compact(
    call: &Call,
    request: pb::CompactionRequest,
) -> Result<pb::CompactionResponse> {
    call.app.backend.barrier(Consistency::Linearizable).await?;
    position_of(request.revision, call.app.backend.next_seq())?;
    Ok(pb::CompactionResponse { header: current_header(&call.app) })
}

pub(crate) fn require_key(key: &[u8]) -> Result<()> {
    if key.is_empty() { Err(malformed("key is not provided")) } else { Ok(()) }
}

/// Checks a request's form and its caller's grants.
pub(crate) fn check(call: &Call, request: &pb::RangeRequest) -> Result<()> {
    require_key(&request.key)?;
    if SortOrder::try_from(request.sort_order).is_err() || SortTarget::try_from(request.sort_target).is_err()
    {
        return Err(malformed("invalid sort option"));
    }
    Ok(Keys::new(&request.key, &request.range_end).allow_reading(&call.scope)?)
}

/// The ledger at one position, as one call reads it.
#[derive(Clone)]
pub(crate) struct Snapshot<'a> {
    pub call: &'a Call,
    pub position: Seq,
    /// What the call's answer may still grow by.
    bytes_left: usize,
}

impl<'a> Snapshot<'a> {
    pub fn now(call: &'a Call) -> Self {
        Self {
            call,
            position: call.app.backend.next_seq(),
            bytes_left: call.app.limits.max_batch_request_bytes(),
        }
    }

    pub fn pages(&self, keys: Keys) -> Pages<'a> {
        Pages::new(self.call, keys, self.position)
    }

    pub async fn get(&self, key: &[u8]) -> Result<Option<pb::KeyValue>> {
        Ok(self.pages(Keys::new(key, b"")).next(1).await?.and_then(|mut kvs| kvs.pop()))
    }

    /// Answers a request that has passed [`check`].
    pub async fn range(&mut self, request: &pb::RangeRequest) -> Result<pb::RangeResponse> {
        let keys = Keys::new(&request.key, &request.range_end);
        let position = match request.revision {
            ..=0 => self.position,
            revision => boundaries(self.call, position_of(revision, self.position)?).await?.start,
        };
        let from = |start: &[u8]| RangeAt {
            start: start.to_vec(),
            end: keys.end.as_deref().map(Vec::from),
            position,
        };
        let mut response =
            pb::RangeResponse { header: header(&self.call.app, self.position), ..Default::default() };
        if request.count_only && !keys.is_empty() {
            response.count = self.count(from(&keys.start)).await?.cast_signed();
            return Ok(response);
        }
        let mut selection = Selection::new(request);
        let call = self.call;
        let from_the_start = || {
            let mut pages = Pages::new(call, keys.clone(), position);
            if request.keys_only && request.sort_target() != SortTarget::Value {
                pages.values = Values::Skip;
            }
            pages
        };
        let mut pages = from_the_start();
        let mut count = 0;
        let mut reservation = self.call.app.memory().reservation(call.scope.holder(), Share::Records);
        // Only the first few bytes of a transaction's answers are free, not those of each range.
        let earlier_bytes =
            self.call.app.limits.max_batch_request_bytes().saturating_sub(self.bytes_left).min(FREE_BYTES);
        while selection.wanted() > 0
            && let Some(page) = pages.next(selection.wanted()).await?
        {
            count += page.len() as u64;
            selection.add(page);
            if selection.bytes > self.bytes_left {
                let detail = "the response would exceed limits.max_batch_request_bytes: read the range in pages, with a limit";
                return Err(Problem::http(
                    "answer-too-large",
                    "The response is too large",
                    StatusCode::PAYLOAD_TOO_LARGE,
                    detail.into(),
                ));
            }
            let bytes = earlier_bytes + selection.bytes - selection.shared_bytes;
            if !reservation.try_cover(bytes) {
                // Half-read ranges would wait for each other, so this one starts again when there is room.
                (selection, count) = (Selection::new(request), 0);
                pages = from_the_start();
                reservation.wait_for((4 * bytes).min(self.bytes_left).max(bytes)).await?;
            }
        }
        let is_plain = selection.kvs.len() as u64 == count;
        selection.cut();
        if pages.has_more() {
            count = self.count(from(&keys.start)).await?;
            // Otherwise each page of a list would count all that follows it.
            if let Some(last) = selection.kvs.last().filter(|_| is_plain) {
                let rest = count.saturating_sub(selection.kvs.len() as u64);
                self.call
                    .app
                    .backend
                    .live()?
                    .reader(&self.call.scope)
                    .remember_count(from(&successor(&last.key)), rest);
            }
        }
        self.bytes_left -= selection.bytes;
        if request.keys_only {
            selection.kvs.iter_mut().for_each(|kv| kv.value.clear());
        }
        if let Some(last) = selection.kvs.last_mut() {
            last.key = attach(
                std::mem::take(&mut last.key),
                reservation.split(selection.bytes - selection.shared_bytes),
            );
        }
        Ok(pb::RangeResponse {
            kvs: selection.kvs,
            more: selection.more,
            count: count.cast_signed(),
            ..response
        })
    }

    async fn count(&self, mut rest: RangeAt) -> Result<u64> {
        let mut count = 0;
        loop {
            let range = rest.clone();
            let (some, last) = read(self.call, move |reader, _| reader.count_some(&range)).await?;
            count += some;
            let Some(last) = last else { return Ok(count) };
            rest.start = successor(&last);
        }
    }
}

/// Filters, sorts and limits keys that come in key order. With a limit it holds about twice that many.
struct Selection<'a> {
    request: &'a pb::RangeRequest,
    limit: usize,
    kvs: Vec<pb::KeyValue>,
    /// The memory of `kvs`.
    bytes: usize,
    /// The part of `bytes` in large values, which are not copied.
    shared_bytes: usize,
    more: bool,
    /// Keys that the filters have left out.
    skipped: usize,
}

fn memory_of(kv: &pb::KeyValue) -> usize {
    size_of::<pb::KeyValue>() + kv.key.len() + kv.value.len()
}

fn shared_memory_of(kv: &pb::KeyValue) -> usize {
    if kv.value.len() >= LARGE_VALUE_BYTES { kv.value.len() } else { 0 }
}

impl<'a> Selection<'a> {
    fn new(request: &'a pb::RangeRequest) -> Self {
        let limit = usize::try_from(request.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        Self { request, limit, kvs: Vec::new(), bytes: 0, shared_bytes: 0, more: false, skipped: 0 }
    }

    fn is_in_key_order(&self) -> bool {
        self.request.sort_target() == SortTarget::Key && self.request.sort_order() != SortOrder::Descend
    }

    /// How many keys to read next. One beyond the limit tells whether there are more.
    fn wanted(&self) -> usize {
        match self.limit.checked_sub(self.kvs.len()) {
            _ if !self.is_in_key_order() => usize::MAX,
            Some(missing) => missing.saturating_add(1 + self.skipped),
            None => 0,
        }
    }

    fn add(&mut self, page: Vec<pb::KeyValue>) {
        let request = self.request;
        let is_within = |revision, min, max| revision >= min && (max == 0 || revision <= max);
        for mut kv in page {
            if !is_within(kv.mod_revision, request.min_mod_revision, request.max_mod_revision)
                || !is_within(kv.create_revision, request.min_create_revision, request.max_create_revision)
            {
                self.skipped += 1;
                continue;
            }
            if request.keys_only && request.sort_target() != SortTarget::Value {
                kv.value = Bytes::new();
            }
            self.bytes += memory_of(&kv);
            self.shared_bytes += shared_memory_of(&kv);
            self.kvs.push(kv);
        }
        if !self.is_in_key_order() && self.kvs.len() / 2 > self.limit {
            self.cut();
        }
    }

    /// Sorts, ties in key order, and drops what is beyond the limit.
    fn cut(&mut self) {
        let (target, order) = (self.request.sort_target(), self.request.sort_order());
        let compare = |a: &pb::KeyValue, b: &pb::KeyValue| {
            let ascending = match target {
                SortTarget::Key => a.key.cmp(&b.key),
                SortTarget::Version => a.version.cmp(&b.version),
                SortTarget::Create => a.create_revision.cmp(&b.create_revision),
                SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
                SortTarget::Value => a.value.cmp(&b.value),
            };
            if order == SortOrder::Descend { ascending.reverse() } else { ascending }
        };
        without_blocking_others(self.bytes, || self.kvs.sort_by(compare));
        self.more |= self.kvs.len() > self.limit;
        self.kvs.truncate(self.limit);
        self.shared_bytes = self.kvs.iter().map(shared_memory_of).sum();
        self.bytes = self.kvs.iter().map(memory_of).sum();
    }
}
