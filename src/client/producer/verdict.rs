//! What an answer means for a batch, and how long to wait for one. No I/O.

use std::time::Duration;

use base::wire::SCRIBE_WRITER;
use hyper::{HeaderMap, header::RETRY_AFTER};
use types::error::Code;

use super::names::Numbered;
use crate::{
    answers,
    error::{BAD_ANSWER, ClientError},
};

/// How long the ledger remembers a writer that asks for it.
const KEPT_MS: u64 = 7 * 24 * HOUR_MS;
/// How long a ledger without numbered writes is assumed to remember a key.
const WINDOW_MS: u64 = 5 * 60 * 1000;
const HOUR_MS: u64 = 60 * 60 * 1000;

/// How long a server may take for a small batch, before the next one is asked.
const PATIENCE: Duration = Duration::from_secs(3);
/// The patience doubles up to so many times while all servers exceed it.
const DOUBLINGS_MAX: u32 = 5;
/// A larger batch gets a second for so many bytes.
const BYTES_PER_SECOND: usize = 4 << 20;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Stored(Standing),
    /// The writer has gone on without this batch, as after a spool was copied.
    Overtaken,
    /// No server will ever take the batch.
    Refused(ClientError),
    Retry(ClientError),
}

/// What the ledger knew of the writer when it stored a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    Next,
    Unknown,
    /// It has not seen so many numbers before this one.
    Unseen(u64),
    /// It has taken the number as an ordinary idempotency key, or a proxy has stripped the header.
    Unnumbered,
}

impl Standing {
    pub fn of(headers: &HeaderMap) -> Self {
        match headers.get(SCRIBE_WRITER).and_then(|value| value.to_str().ok()) {
            None => Self::Unnumbered,
            Some("unknown") => Self::Unknown,
            Some(other) => other
                .strip_prefix("unseen=")
                .and_then(|count| count.parse().ok())
                .map_or(Self::Next, Self::Unseen),
        }
    }
}

/// Judges the answer to a batch of so many events.
pub(super) fn judge(status: u16, headers: &HeaderMap, body: &[u8], events: u64) -> Verdict {
    if status == 200 {
        // A proxy's page must not pass for an acknowledgement.
        if !answers::read_batch(body, false).is_ok_and(|written| written.count == events) {
            let why = "the response does not acknowledge the batch's events: is this a scribe-node?";
            return Verdict::Retry(ClientError::local(BAD_ANSWER, why));
        }
        return Verdict::Stored(Standing::of(headers));
    }
    let error = ClientError::from_answer(
        status,
        headers.get(RETRY_AFTER).and_then(|value| value.to_str().ok()),
        body,
    );
    match (status, error.code()) {
        (409, Some(Code::StaleNumber)) | (422, Some(Code::IdempotencyMismatch)) => Verdict::Overtaken,
        // A proxy's limit, or `tls-required`, says nothing about the batch.
        (400, Some(Code::Malformed)) | (413, Some(Code::TooLarge)) => Verdict::Refused(error),
        (415, _) if error.slug() == "unsupported-media-type" => Verdict::Refused(error),
        _ => Verdict::Retry(error),
    }
}

/// A batch under one number.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sending {
    pub numbered: Numbered,
    /// Whether an earlier attempt may have been stored.
    pub is_repeated: bool,
}

impl Sending {
    /// Whether the ledger may have stored an earlier attempt, and forgotten it.
    pub fn may_be_doubled(&self, standing: Standing, now_ms: u64) -> bool {
        let Numbered { turn, sent_ms, known_ms } = self.numbered;
        self.is_repeated
            && match standing {
                Standing::Unknown if self.must_be_known(now_ms) => true,
                Standing::Unknown if known_ms > 0 || turn.number == 1 => !is_remembered(sent_ms, now_ms),
                // The earlier attempt may have come before the ledger began to number writes.
                Standing::Unknown | Standing::Unnumbered => now_ms.saturating_sub(sent_ms) > WINDOW_MS,
                Standing::Next | Standing::Unseen(_) => false,
            }
    }

    /// How many acknowledged batches of the writer the ledger lacks, at most.
    pub fn lost_batches(&self, standing: Standing, now_ms: u64) -> u64 {
        match standing {
            Standing::Unseen(count) => count,
            Standing::Unknown if self.must_be_known(now_ms) => self.numbered.turn.number.saturating_sub(1),
            _ => 0,
        }
    }

    /// The writer's next request. `standing` is `None` if the ledger has refused this one.
    pub fn following(&self, standing: Option<Standing>, now_ms: u64) -> Numbered {
        let known_ms = match standing {
            None | Some(Standing::Unnumbered) => self.numbered.known_ms,
            // A repeated answer does not prolong the writer's row.
            Some(_) if self.is_repeated => self.numbered.sent_ms,
            Some(_) => now_ms,
        };
        Numbered { turn: self.numbered.turn.next(), sent_ms: now_ms, known_ms }
    }

    /// Whether only a loss can explain that the ledger does not know the writer.
    fn must_be_known(&self, now_ms: u64) -> bool {
        self.numbered.known_ms > 0 && is_remembered(self.numbered.known_ms, now_ms)
    }
}

/// Whether the ledger still knows a writer that was last active then, even if the clocks differ.
fn is_remembered(active_ms: u64, now_ms: u64) -> bool {
    now_ms.saturating_sub(active_ms) < KEPT_MS - HOUR_MS
}

/// How long to wait for an answer, after `rounds` in which every server has timed out. On a slow link, the last batch that
/// `took` long shows what the next one needs.
pub(super) fn patience(bytes: usize, rounds: u32, took: Duration) -> Duration {
    let usual = PATIENCE + Duration::from_secs((bytes / BYTES_PER_SECOND) as u64);
    (usual * (1 << rounds.min(DOUBLINGS_MAX))).max(took * 2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::writers::Turn;

    #[test]
    fn only_the_ledger_can_acknowledge_or_refuse() {
        let of = |status, writer: Option<&str>, body: &str| {
            let headers = writer.map(|writer| (SCRIBE_WRITER, writer.parse().unwrap()));
            judge(status, &HeaderMap::from_iter(headers), body.as_bytes(), 2)
        };
        let stored = r#"{"first_seq":4,"last_seq":5,"count":2}"#;
        for (writer, standing) in [
            (None, Standing::Unnumbered),
            (Some("next"), Standing::Next),
            (Some("unknown"), Standing::Unknown),
            (Some("unseen=3"), Standing::Unseen(3)),
        ] {
            assert_eq!(of(200, writer, stored), Verdict::Stored(standing));
        }
        assert_eq!(of(409, None, r#"{"type":"stale-number"}"#), Verdict::Overtaken);
        assert_eq!(of(422, None, r#"{"type":"idempotency-mismatch"}"#), Verdict::Overtaken);
        assert!(matches!(of(413, None, r#"{"type":"too-large"}"#), Verdict::Refused(_)));
        for (status, body) in [
            (200, "<html>"),
            (200, r#"{"first_seq":4,"last_seq":4,"count":1}"#),
            (302, ""),
            (400, r#"{"type":"tls-required"}"#),
            (400, r#"{"type":"about:blank"}"#),
            (401, r#"{"type":"unauthorized"}"#),
            (404, r#"{"type":"no-such-route"}"#),
            (413, "<h1>Request Entity Too Large</h1>"),
            (503, r#"{"type":"idempotency-full"}"#),
        ] {
            assert!(matches!(of(status, None, body), Verdict::Retry(_)), "{status} {body}");
        }
    }

    #[test]
    fn doubles_and_losses_are_told_where_the_ledger_has_forgotten() {
        const SENT_MS: u64 = 100 * KEPT_MS;
        let (recent, late, old) = (WINDOW_MS - 1, WINDOW_MS + 1, KEPT_MS + 1);
        let (never, just, days_ago) = (0, SENT_MS, SENT_MS - KEPT_MS / 2);
        for (standing, number, known_ms, is_repeated, age_ms, expected) in [
            (Standing::Next, 5, just, true, old, (false, 0)),
            (Standing::Unknown, 1, never, true, late, (false, 0)),
            (Standing::Unknown, 1, never, true, old, (true, 0)),
            (Standing::Unknown, 5, just, false, recent, (false, 4)),
            (Standing::Unknown, 5, just, true, recent, (true, 4)),
            (Standing::Unknown, 5, just, false, old, (false, 0)),
            (Standing::Unknown, 5, just, true, old, (true, 0)),
            // A rest and an outage have together outlasted the writer's row.
            (Standing::Unknown, 5, days_ago, true, KEPT_MS / 2, (false, 0)),
            // The ledger has begun to number writes.
            (Standing::Unknown, 5, never, true, recent, (false, 0)),
            (Standing::Unknown, 5, never, true, late, (true, 0)),
            (Standing::Unseen(2), 5, just, true, old, (false, 2)),
            (Standing::Unnumbered, 1, never, true, recent, (false, 0)),
            (Standing::Unnumbered, 1, never, true, late, (true, 0)),
            (Standing::Unnumbered, 1, never, false, old, (false, 0)),
        ] {
            let numbered = Numbered { turn: Turn { writer: 1, number }, sent_ms: SENT_MS, known_ms };
            let (sending, now_ms) = (Sending { numbered, is_repeated }, SENT_MS + age_ms);
            let told = (sending.may_be_doubled(standing, now_ms), sending.lost_batches(standing, now_ms));
            assert_eq!(told, expected, "{standing:?} {sending:?} at {now_ms}");
        }
    }

    #[test]
    fn patience_grows_for_large_batches_and_slow_links() {
        let seconds = |bytes, rounds, took| patience(bytes, rounds, Duration::from_secs(took)).as_secs();
        assert_eq!([seconds(1 << 20, 0, 0), seconds(64 << 20, 0, 0), seconds(1, 0, 10)], [3, 19, 20]);
        assert_eq!([1, 2, 1000].map(|rounds| seconds(1, rounds, 0)), [6, 12, 96]);
    }
}
