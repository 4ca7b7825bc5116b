//! `/api/v1/watch`: records as they are written, from any of them on, as server-sent events.
//!
//! ```text
//! id: <seq>                         where a client goes on after this event: `Last-Event-ID`
//! event: put                        or delete
//! data: {"key":…,"value":…,"op":…,"seq":…,"timestamp_ms":…}
//! (an empty line)
//!
//! : next <seq>                      at once, and every 5 s at least: everything before it has been sent
//! id: <seq - 1>                     no event, but whoever is cut off before the first one goes on from here, too
//! (an empty line)
//!
//! event: seen                       with `Scribe-Seen`, before each comment; each record's data then has "seen", too
//! data: {"seen":"<cursor>"}
//! (an empty line)
//! ```
//!
//! Takes a position, gives an answer that has no end of its own. It is pulled: the next stretch of the ledger is read
//! when the client has taken the last one, so that a slow client costs one stretch, whatever is written meanwhile.
//! Between stretches it waits, and it waits nowhere else. It is marked [`Endless`]: when the node stops, the connection
//! ends it behind a whole event, or anywhere if the client does not take it. Whether a client is too slow, the
//! connection decides. A member that is [cut off](CutOff) ends it, too.

use std::{convert::Infallible, sync::Arc, time::Duration};

use axum::{body::Body, extract::State};
use base::{access::Scope, runtime::without_blocking_others, sender::SenderRuns};
use bytes::Bytes;
use engine::read::{Record, Stretch};
use hyper::{
    HeaderMap, Response,
    header::{CACHE_CONTROL, CONTENT_TYPE, HeaderName, HeaderValue},
    http::request::Parts,
};
use tokio::time::{Instant, sleep_until};
use types::{Op, Seq, error::Code};

use super::seen;
use crate::api::{
    app::{App, Reply},
    extensions::{Endless, Scoped},
    ops::{
        cut_off::CutOff,
        seen::Seen,
        watch::{PrefixWait, start_of, stretch},
    },
    request::query::{Query, parse_digits},
    response::{
        document::{self, Document, Next, Pieces, is_utf8},
        json,
        problem::Problem,
    },
};

const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

/// A comment comes this often: the contract says every 5 s at least, and clocks differ.
const COMMENT_EVERY: Duration = Duration::from_secs(4);

/// `GET /api/v1/watch`
///
/// # Errors
/// 400 for a position beyond the end, 409 for a lost history, and the barrier's refusals.
pub async fn get(State(app): State<Arc<App>>, Scoped(scope): Scoped, parts: Parts) -> Reply {
    let query = Query::parse(parts.uri.query(), &["from", "prefix", "prefix_b64", "consistency"])?;
    let prefix = query.text_or_b64("prefix")?.unwrap_or_default();
    scope.allow_below(&prefix)?;
    let from = match last_event(&parts.headers)? {
        Some(last) => Some(last),
        None => query.number("from")?.map(Seq),
    };
    let mut seen = seen::check(&app, &scope, &parts.headers).await?;
    let from = start_of(&app, from, query.consistency()?).await?;
    if let Some(seen) = &mut seen {
        seen.advance(&app, &scope, from).await?;
    }
    let prefix: Bytes = prefix.into();
    let (wait, cut_off) = (PrefixWait::new(&app, &prefix), CutOff::new(&app, query.consistency()?));
    let watch = Watch {
        app,
        scope,
        prefix,
        wait,
        cut_off,
        next: from,
        seen,
        events: None,
        comment_at: Instant::now(),
    };
    let mut response = Response::new(Body::from_stream(futures_util::stream::unfold(Some(watch), piece)));
    response.extensions_mut().insert(Endless);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}

/// What `Last-Event-ID` says where this record is the next. Nothing is before the first one.
fn id_before(next: Seq) -> i128 {
    i128::from(next.0) - 1
}

/// Where to go on behind the last event that the client has seen.
fn last_event(headers: &HeaderMap) -> Result<Option<Seq>, Problem> {
    let Some(id) = headers.get(LAST_EVENT_ID).map(|id| id.as_bytes()).filter(|id| !id.is_empty()) else {
        return Ok(None);
    };
    if id == b"-1" {
        return Ok(Some(Seq(0)));
    }
    match parse_digits(id).and_then(|seq| seq.checked_add(1)) {
        Some(next) => Ok(Some(Seq(next))),
        None => {
            Err(Problem::new(Code::Malformed, "Last-Event-ID must be the seq of the last event received"))
        }
    }
}

/// One watcher.
struct Watch {
    app: Arc<App>,
    scope: Scope,
    prefix: Bytes,
    wait: PrefixWait,
    cut_off: CutOff,
    /// The first record that is not read yet.
    next: Seq,
    /// What has been sent, if the client has asked for cursors. `events` has it while there are some.
    seen: Option<Seen>,
    /// The events that have been read and are being sent.
    events: Option<Pieces<Events>>,
    /// When the next comment is due.
    comment_at: Instant,
}

/// The next bytes, and the watcher behind them; none behind the last.
async fn piece(watch: Option<Watch>) -> Option<(Result<Bytes, Infallible>, Option<Watch>)> {
    let mut watch = watch?;
    loop {
        if let Some(piece) = watch.events.as_mut().and_then(Pieces::piece) {
            return Some((Ok(piece.into()), Some(watch)));
        }
        if let Some(sent) = watch.events.take() {
            watch.seen = sent.into_document().seen;
        }
        // Keys are taken away while nothing is written, too.
        if let Err(error) = watch.admit() {
            return watch.end(&error.into()).map(|last| (Ok(last), None));
        }
        if Instant::now() >= watch.comment_at {
            watch.comment_at = Instant::now() + COMMENT_EVERY;
            watch.wait.skip(&mut watch.next);
            return match watch.heartbeat().await {
                Ok(heartbeat) => Some((Ok(heartbeat.into()), Some(watch))),
                Err(error) => watch.end(&error.into()).map(|last| (Ok(last), None)),
            };
        }
        tokio::select! {
            biased;
            // Not an error event, which clients take as final: they call again, are refused, and ask another member.
            why = &mut watch.cut_off => return Some((Ok(format!(": {}\n\n", why.message()).into()), None)),
            () = sleep_until(watch.comment_at) => continue,
            () = watch.wait.until_due(&watch.app, &mut watch.next) => {}
        }
        match watch.read().await {
            // Much may be passed over: others have their turn.
            Ok(Stretch { records, .. }) if records.is_empty() => tokio::task::yield_now().await,
            Ok(Stretch { records, senders, .. }) => {
                watch.events = Some(Pieces::new(Events::of(records, senders, watch.seen.take())))
            }
            Err(problem) => return watch.end(&problem).map(|last| (Ok(last), None)),
        }
    }
}

impl Watch {
    /// Looks whether the key that it began with is still good for it.
    fn admit(&mut self) -> types::error::Result<()> {
        self.app.guard.renew(&mut self.scope);
        self.scope.allow_below(&self.prefix)
    }

    /// Says how far the watch has come. The cursor comes first, so that a client never has a position that its cursor lacks.
    async fn heartbeat(&mut self) -> types::error::Result<String> {
        let comment = format!(": next {0}\nid: {1}\n\n", self.next, id_before(self.next));
        let Some(seen) = &mut self.seen else { return Ok(comment) };
        seen.advance(&self.app, &self.scope, self.next).await?;
        Ok(format!("event: seen\ndata: {{\"seen\":\"{}\"}}\n\n{comment}", seen.encode()))
    }

    /// The last event: why there are no others. None where the client only has to call again, as after a restart.
    fn end(&self, why: &Problem) -> Option<Bytes> {
        if matches!(self.scope, Scope::Unverified(_)) {
            return None;
        }
        base::warn!(next = self.next.0, why = why.detail(), "closing watch: failed to read records");
        Some(format!("event: error\ndata: {}\n\n", why.document()).into())
    }

    /// Reads the next stretch.
    async fn read(&mut self) -> Result<Stretch, Problem> {
        self.admit()?;
        let stretch = stretch(&self.app, &self.scope, self.next, &self.prefix).await?;
        self.next = stretch.next;
        Ok(stretch)
    }
}

/// Events while they are being written.
struct Events {
    records: std::vec::IntoIter<Record>,
    senders: SenderRuns,
    /// The one that has had its value and not its end.
    open: Option<Record>,
    seen: Option<Seen>,
}

impl Events {
    fn of(records: Vec<Record>, senders: SenderRuns, seen: Option<Seen>) -> Self {
        Self { records: records.into_iter(), senders, open: None, seen }
    }
}

impl Document for Events {
    fn write(&mut self, out: &mut Vec<u8>) -> Next {
        if let Some(Record { seq, op, timestamp_ms, .. }) = self.open.take() {
            let op = op.name();
            let rest = format!(",\"op\":\"{op}\",\"seq\":{seq},\"timestamp_ms\":{timestamp_ms}");
            out.extend_from_slice(rest.as_bytes());
            self.senders.of(seq).write_field(out);
            if let Some(seen) = &self.seen {
                for text in [",\"seen\":\"", &seen.encode(), "\""] {
                    out.extend_from_slice(text.as_bytes());
                }
            }
            out.extend_from_slice(b"}\n\n");
        }
        let Some(record) = self.records.next() else { return Next::End };
        out.extend_from_slice(
            format!("id: {}\nevent: {}\ndata: {{", record.seq, record.op.name()).as_bytes(),
        );
        json::write_key(out, &record.key);
        if let Some(seen) = &mut self.seen {
            seen.pass(&record);
        }
        let Record { op, value, .. } = self.open.insert(record);
        if *op == Op::Delete {
            out.extend_from_slice(b",\"value\":null");
            return Next::More;
        }
        let is_text = without_blocking_others(value.len(), || is_utf8(value));
        document::value(out, value.clone(), is_text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_whole_and_in_order() {
        let record = |seq, op, key: &'static [u8], value: &'static [u8]| Record {
            seq: Seq(seq),
            op,
            timestamp_ms: 5,
            key: Bytes::from_static(key),
            value: Bytes::from_static(value),
        };
        let records = vec![
            record(7, Op::Put, b"k", b"line\nline\r\n\n"),
            record(9, Op::Delete, b"\xff", b""),
            record(10, Op::Put, b"l", b"\xfe"),
        ];
        let mut pieces = Pieces::new(Events::of(records, SenderRuns::default(), None));
        let text: Vec<u8> = std::iter::from_fn(|| pieces.piece()).flatten().collect();
        let expected = [
            "id: 7\nevent: put\ndata: {\"key\":\"k\",\"value\":\"line\\nline\\r\\n\\n\",\"op\":\"put\",\"seq\":7,\"timestamp_ms\":5}\n\n",
            "id: 9\nevent: delete\ndata: {\"key_b64\":\"/w==\",\"value\":null,\"op\":\"delete\",\"seq\":9,\"timestamp_ms\":5}\n\n",
            "id: 10\nevent: put\ndata: {\"key\":\"l\",\"value_b64\":\"/g==\",\"op\":\"put\",\"seq\":10,\"timestamp_ms\":5}\n\n",
        ];
        assert_eq!(String::from_utf8(text).unwrap(), expected.concat());
    }

    #[test]
    fn the_last_event_is_a_seq() {
        let last = |id: &str| {
            last_event(&HeaderMap::from_iter([(LAST_EVENT_ID, HeaderValue::from_str(id).unwrap())]))
        };
        assert_eq!(last("41").unwrap(), Some(Seq(42)));
        assert_eq!(last("").unwrap(), None);
        for next in [0, 1, u64::MAX] {
            assert_eq!(last(&id_before(Seq(next)).to_string()).unwrap(), Some(Seq(next)));
        }
        for bad in ["-2", "x", "18446744073709551615", "18446744073709551616"] {
            assert_eq!(last(bad).unwrap_err().status(), hyper::StatusCode::BAD_REQUEST, "{bad}");
        }
    }
}
