//! The calls of retention that are no plain JSON calls, and reads that go on behind removed records.

use base::wire::EXPIRED;
use hyper::{HeaderMap, Method, header::IF_MATCH};
use proof::{evidence::Bound, retention::Erased, stream_name::StreamName};
use serde::Deserialize;
use serde_json::{Value as Json, value::RawValue};
use types::{Record, Seq};

use super::{
    Client, ClientError, RecordFilter, answers, as_json, error::BAD_ANSWER, kv_path, matching,
    stream::RawPage,
};

/// A page of what is left of a stream.
#[derive(Debug)]
#[doc(hidden)]
pub struct Remains {
    /// An erased event has an empty value, and its mark.
    pub events: Vec<(Record, Option<Erased>)>,
    pub next: Seq,
    pub end: Seq,
}

#[derive(Deserialize)]
struct RawMark {
    erased: Option<Erased>,
}

impl Client {
    /// The position behind the expired events of the filter's stream, or of all streams; 0 if there are none.
    #[doc(hidden)]
    pub async fn expired_before(&self, filter: &RecordFilter) -> Result<Seq, ClientError> {
        // An empty range, so that the server reads no records.
        let start = Some(Bound::Seq(0));
        Ok(Seq(self.record_range_and_expiry(filter, start, start).await?.1.unwrap_or(0)))
    }

    /// As [`Client::read_events`], but leaves expired events out, and marks erased ones.
    #[doc(hidden)]
    pub async fn read_remains(
        &self,
        stream: &StreamName,
        mut from: Seq,
        limit: usize,
    ) -> Result<Remains, ClientError> {
        loop {
            let selection = ("stream", stream.as_str().as_bytes());
            match self.marked_page(selection, stream.prefix(), from, limit).await {
                Err(error) if error.slug() == EXPIRED => {
                    let filter = RecordFilter { stream: Some(stream.clone()), ..RecordFilter::default() };
                    from =
                        Some(self.expired_before(&filter).await?).filter(|kept| from < *kept).ok_or(error)?;
                }
                page => return page,
            }
        }
    }

    /// The position of the first record from `from` on whose key has the prefix, if its value is erased.
    pub(super) async fn next_erased(&self, prefix: &[u8], mut from: Seq) -> Result<Option<Seq>, ClientError> {
        loop {
            let page = self.marked_page(("prefix", prefix), prefix, from, 1).await?;
            match page.events.first() {
                None if from < page.next && page.next < page.end => from = page.next,
                first => return Ok(first.and_then(|(record, mark)| mark.map(|_| record.seq))),
            }
        }
    }

    /// A page of `/api/v1/records`. The keys that the parameter `selection` selects begin with `prefix`.
    async fn marked_page(
        &self,
        selection: (&str, &[u8]),
        prefix: &[u8],
        from: Seq,
        limit: usize,
    ) -> Result<Remains, ClientError> {
        let mut path = self.read_of("/api/v1/records");
        if !prefix.is_empty() {
            path.add(selection.0, selection.1);
        }
        path.add("from", from.to_string().as_bytes());
        // Only the page of a range says where the ledger ends.
        path.add("to", u64::MAX.to_string().as_bytes());
        path.add("limit", limit.to_string().as_bytes());
        path.add("erased", b"mark");
        let answer = self.send(Method::GET, &path.text, HeaderMap::new(), Default::default()).await?;
        let page: RawPage<&RawValue> = serde_json::from_slice(&answer.body)
            .map_err(|error| ClientError::local(BAD_ANSWER, format!("invalid page of records: {error}")))?;
        let (mut events, mut next) = (Vec::new(), Some(from));
        for raw in page.records.iter().map(|record| record.get().as_bytes()) {
            let mark = answers::parse::<RawMark>("a request for records", raw)?.erased;
            events.push((matching::record(answers::read_record(raw)?, prefix, &mut next)?, mark));
        }
        Ok(Remains { events, next: Seq(page.next), end: Seq(page.end) })
    }

    /// The position of the erased version at which a key's history was refused.
    #[doc(hidden)]
    pub async fn erased_version(&self, key: &[u8], before: Option<Seq>) -> Result<Seq, ClientError> {
        let below = before.map(|before| format!("&before={before}")).unwrap_or_default();
        let page = self.get_json(&format!("{}/history?erased=mark&limit=1{below}", kv_path(key))).await?;
        let seq = page["versions"][0]["seq"]
            .as_u64()
            .map(Seq)
            .filter(|seq| before.is_none_or(|before| *seq < before));
        seq.ok_or_else(|| {
            ClientError::local(BAD_ANSWER, "the erased version is missing from the key's history")
        })
    }

    /// `PUT /api/v1/retention`, on the condition that the policy at position `replaces` is still the newest; 0 stands for none.
    #[doc(hidden)]
    pub async fn put_retention(
        &self,
        policy: &Json,
        replaces: u64,
        is_dry_run: bool,
    ) -> Result<Json, ClientError> {
        let (path, headers) = (
            format!("/api/v1/retention?dry_run={is_dry_run}"),
            HeaderMap::from_iter([(IF_MATCH, replaces.into())]),
        );
        answers::read_json(
            &self.send(Method::PUT, &path, as_json(headers), policy.to_string().into()).await?.body,
        )
    }
}
