//! Following the ledger: the events of `/api/v1/watch`, as records.
//!
//! This module knows where it would go on, so that a watch which broke off can be resumed without a gap; whether and
//! when, its owner decides. Silence is a break: the server says something every 5 s.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::{HeaderMap, Method, body::Incoming, header::HeaderValue};
use tokio::time::timeout;
use types::{Record, Seq, VALUE_BYTES_MAX};

use super::{
    ANSWER_BYTES_MAX, Client, PathWithQuery, answers,
    error::{BAD_ANSWER, BROKEN, ClientError, TIMED_OUT},
    grpc, matching,
};

/// Longer silence is a break.
const SILENCE_MAX: Duration = Duration::from_secs(15);

/// Most bytes of one event: in JSON, a byte takes six at most.
const EVENT_BYTES_MAX: usize = 7 * VALUE_BYTES_MAX;

/// A watch of the ledger, begun by [`Client::watch`]. It never resumes in a ledger that has lost what it has seen.
#[derive(Debug)]
pub struct Watch {
    client: Client,
    prefix: Vec<u8>,
    /// Where it would go on, once that is known.
    next: Option<Seq>,
    stream: Option<Incoming>,
    events: Events,
    /// In place of `events` over gRPC.
    received: grpc::Received,
}

impl Client {
    /// Begins to follow the records whose keys begin with `prefix`, from `from` on; without it, those that are
    /// written from now on.
    ///
    /// # Errors
    /// 400 when `from` is beyond the end of the ledger; no connection.
    pub async fn watch(&self, from: Option<Seq>, prefix: &[u8]) -> Result<Watch, ClientError> {
        let mut watch = Watch {
            client: self.for_reader(),
            prefix: prefix.to_vec(),
            next: from,
            stream: None,
            events: Events::default(),
            received: grpc::Received::default(),
        };
        watch.resume().await?;
        Ok(watch)
    }
}

impl Watch {
    /// Connects again, behind the last record.
    ///
    /// # Errors
    /// [`ClientError::history_lost`] if the ledger has lost records that the watch has shown or passed over: a new watch from its
    /// `parts_at` goes on. Otherwise as [`Client::watch`].
    pub async fn resume(&mut self) -> Result<(), ClientError> {
        let Some(servers) = self.client.failover.clone() else {
            return self.connect(&self.client.clone()).await;
        };
        let mut left = servers.len();
        loop {
            left -= 1;
            let (number, server) = servers.first();
            match self.connect(server).await {
                Err(error) if left > 0 && error.is_retryable() => servers.pass_over(number),
                ended => return ended,
            }
        }
    }

    async fn connect(&mut self, server: &Client) -> Result<(), ClientError> {
        (self.stream, self.events) = (None, Events::default());
        self.received = grpc::Received::default();
        let mut path = PathWithQuery::new("/api/v1/watch");
        if let Some(next) = self.next {
            path.add("from", next.to_string().as_bytes());
        }
        if !self.prefix.is_empty() {
            path.add("prefix", &self.prefix);
        }
        let mut headers = HeaderMap::new();
        headers.insert(hyper::header::ACCEPT, HeaderValue::from_static("text/event-stream"));
        let request = match self.client.is_grpc {
            true => server.request(
                Method::POST,
                grpc::WATCH,
                grpc::headers(),
                grpc::watch_request(self.next, &self.prefix, self.client.seen_to_send()),
            )?,
            false => server.request(Method::GET, &path.text, headers, Bytes::new())?,
        };
        let answer = server.exchange(server.dispatch(request), false).await?;
        let answer = answer.map_err(|error| server.no_answer(&error, false))?;
        if let Some(error) = ClientError::from_trailers(answer.headers()) {
            return Err(error);
        }
        if answer.status().is_success() {
            self.stream = Some(answer.into_body());
            return Ok(());
        }
        let (parts, body) = answer.into_parts();
        let body = server.exchange(server.whole(body, ANSWER_BYTES_MAX), false).await??;
        Err(ClientError::from_answer(parts.status.as_u16(), None, &body))
    }

    /// After a refusal of the type `erased`: makes [`Watch::resume`] go on behind that record. False if the next one is not erased.
    #[doc(hidden)]
    pub async fn pass_erased(&mut self) -> Result<bool, ClientError> {
        let Some(from) = self.next else { return Ok(false) };
        let erased = self.client.next_erased(&self.prefix, from).await?;
        self.next = erased.map(|seq| seq.plus(1)).or(self.next);
        Ok(erased.is_some())
    }

    /// Whether records have come that were not taken yet.
    #[must_use]
    pub fn has_more(&self) -> bool {
        self.events.has_more() || !self.received.records.is_empty()
    }

    /// Waits for the next record. May be dropped and called again.
    ///
    /// # Errors
    /// When the stream has broken off or ended with its server: [`Watch::resume`] goes on.
    pub async fn next(&mut self) -> Result<Record, ClientError> {
        loop {
            if let Some(record) = self.received.records.pop_front() {
                return matching::record(record, &self.prefix, &mut self.next);
            }
            self.next = self.received.next.or(self.next);
            while let Some(event) = self.events.next() {
                match read_event(&event)? {
                    Event::Record(record, seen) => {
                        self.client.note_seen(seen);
                        return matching::record(record, &self.prefix, &mut self.next);
                    }
                    Event::Seen(seen) => self.client.note_seen(seen),
                    Event::Next(seq) => self.next = Some(seq),
                    Event::Other => {}
                }
            }
            let chunk = self.chunk().await.inspect_err(|_| self.stream = None)?;
            match self.client.is_grpc {
                true => self.client.note_seen(self.received.feed(&chunk)?),
                false => self.events.feed(&chunk)?,
            }
        }
    }

    async fn chunk(&mut self) -> Result<Bytes, ClientError> {
        let server = self.client.authority();
        let broken =
            |why: &str| ClientError::local(BROKEN, format!("the watch on {server} was interrupted: {why}"));
        let stream = self.stream.as_mut().ok_or_else(|| broken("not connected"))?;
        match timeout(SILENCE_MAX, stream.frame()).await {
            Err(_) => {
                let message = format!("timed out: no data from {server} for {} s", SILENCE_MAX.as_secs());
                Err(ClientError::local(TIMED_OUT, message))
            }
            Ok(None) => Err(broken("the server closed the stream")),
            Ok(Some(Err(error))) => Err(broken(&error.to_string())),
            Ok(Some(Ok(frame))) => match frame.trailers_ref().and_then(ClientError::from_trailers) {
                Some(error) => Err(error),
                None => Ok(frame.into_data().unwrap_or_default()),
            },
        }
    }
}

enum Event {
    /// With the cursor behind it.
    Record(Record, Option<String>),
    /// The cursor for the position that the next comment names.
    Seen(Option<String>),
    /// Where the server goes on.
    Next(Seq),
    Other,
}

/// What an event, or a comment, says.
fn read_event(event: &[u8]) -> Result<Event, ClientError> {
    let text = std::str::from_utf8(event).map_err(|_| {
        ClientError::local(BAD_ANSWER, "invalid response: an event in the watch stream is not UTF-8")
    })?;
    let (mut name, mut data) = ("", None);
    for line in text.lines() {
        let (field, value) = line.split_once(':').unwrap_or((line, ""));
        let value = value.strip_prefix(' ').unwrap_or(value);
        match field {
            "" => {
                if let Some(next) = value.strip_prefix("next ").and_then(|seq| seq.parse().ok()) {
                    return Ok(Event::Next(Seq(next)));
                }
            }
            "event" => name = value,
            "data" => data = Some(value),
            _ => {}
        }
    }
    match (name, data) {
        ("put" | "delete", Some(data)) => {
            answers::read_watched_record(data.as_bytes()).map(|(record, seen)| Event::Record(record, seen))
        }
        ("seen", Some(data)) => {
            Ok(Event::Seen(answers::read_json(data.as_bytes())?["seen"].as_str().map(str::to_owned)))
        }
        ("error", Some(data)) => {
            let problem: serde_json::Value = serde_json::from_str(data).unwrap_or_default();
            let status = problem["status"].as_u64().and_then(|status| u16::try_from(status).ok());
            Err(ClientError::from_answer(status.unwrap_or(500), None, data.as_bytes()))
        }
        _ => Ok(Event::Other),
    }
}

/// Bytes of the stream, cut where events end: at empty lines.
#[derive(Debug, Default)]
struct Events {
    bytes: BytesMut,
    /// Of these, so many hold no end.
    looked_at: usize,
}

impl Events {
    fn feed(&mut self, chunk: &[u8]) -> Result<(), ClientError> {
        if self.bytes.len() > EVENT_BYTES_MAX {
            return Err(ClientError::local(
                BAD_ANSWER,
                "an event in the watch stream exceeds the size limit",
            ));
        }
        self.bytes.extend_from_slice(chunk);
        Ok(())
    }

    fn end(&self) -> Option<usize> {
        let from = self.looked_at.min(self.bytes.len());
        memchr::memmem::find(&self.bytes[from..], b"\n\n").map(|at| from + at + 2)
    }

    /// Whether a whole record has come. Only records begin with an id, and a heartbeat may be all that follows the last one.
    fn has_more(&self) -> bool {
        let mut start = 0;
        memchr::memmem::find_iter(&self.bytes, b"\n\n")
            .any(|end| self.bytes[std::mem::replace(&mut start, end + 2)..].starts_with(b"id:"))
    }

    fn next(&mut self) -> Option<BytesMut> {
        match self.end() {
            Some(end) => {
                self.looked_at = 0;
                Some(self.bytes.split_to(end))
            }
            None => {
                // The last byte may be the first of an end.
                self.looked_at = self.bytes.len().saturating_sub(1);
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use types::Op;

    use super::*;

    const STREAM: &str = ": next 4\n\nid: 4\nevent: put\ndata: {\"key\":\"k\",\"value\":\"v\",\"op\":\"put\",\"seq\":4,\"timestamp_ms\":1}\n\nid: 6\nevent: delete\ndata: {\"key_b64\":\"/w==\",\"value\":null,\"op\":\"delete\",\"seq\":6,\"timestamp_ms\":2}\n\n";

    proptest! {
        #[test]
        fn events_come_out_however_the_stream_is_cut(cuts in prop::collection::vec(1usize..40, 1..60)) {
            let (mut events, mut rest, mut records) = (Events::default(), STREAM.as_bytes(), Vec::new());
            for cut in cuts.into_iter().chain([STREAM.len()]) {
                let (chunk, later) = rest.split_at(cut.min(rest.len()));
                events.feed(chunk).unwrap();
                rest = later;
                while let Some(event) = events.next() {
                    if let Event::Record(record, _) = read_event(&event).unwrap() {
                        records.push((record.seq.0, record.op, record.key.to_vec(), record.value.to_vec()));
                    }
                }
            }
            prop_assert_eq!(records, vec![(4, Op::Put, b"k".to_vec(), b"v".to_vec()), (6, Op::Delete, vec![0xff], vec![])]);
        }

        #[test]
        fn any_event_is_read_or_refused(text in "([a-z]{0,5}:? ?[ -~]{0,20}\n){0,5}") {
            let _ = read_event(text.as_bytes()).is_ok();
        }
    }

    /// A caller that took a heartbeat for a record would wait with its output unflushed.
    #[test]
    fn only_a_whole_record_counts_as_more() {
        let mut events = Events::default();
        for (text, has_more) in [
            ("event: seen\ndata: {\"seen\":\"c\"}\n\n: next 4\nid: 3\n\n", false),
            ("id: 4\nevent: put\ndata: {}\n", false),
            ("\n", true),
        ] {
            events.feed(text.as_bytes()).unwrap();
            assert_eq!(events.has_more(), has_more, "{text}");
        }
    }

    #[test]
    fn a_server_that_fails_says_why() {
        let event = b"event: error\ndata: {\"type\":\"corrupt\",\"status\":500,\"detail\":\"damaged\"}\n\n";
        assert_eq!(read_event(event).err().unwrap().slug(), "corrupt");
        assert!(read_event(b"event: put\ndata: {}\n\n").is_err());
    }
}
