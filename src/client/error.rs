//! What a call can come back with instead of an answer.
//!
//! Two families in one type: the server answered with a problem document (then there is a status), or
//! no usable answer came at all (then there is none, and the slug is one of the constants here).

use std::{fmt, time::Duration};

use bytes::Bytes;
use serde_json::Value;
use types::error::Code;

use super::HistoryLost;

/// Slug: no connection could be made. The request was not sent.
pub const UNREACHABLE: &str = "unreachable";
/// Slug: no whole answer within the client's own timeout. A write may or may not have happened.
pub const TIMED_OUT: &str = "client-timeout";
/// Slug: the connection broke before the whole answer was there. A write may or may not have happened.
pub const BROKEN: &str = "connection-broken";
/// Slug: the answer is not what the contract says.
pub const BAD_ANSWER: &str = "bad-answer";
/// Slug: the call cannot be expressed; nothing was sent.
pub const BAD_CALL: &str = "bad-call";

/// Slug: a write may or may not have happened. Also given when an answer was lost and the retry was refused.
pub const OUTCOME_UNKNOWN: &str = "outcome-unknown";

/// Slug: a producer's spool is at its limit, or its disk is full. The event was not taken.
pub const SPOOL_FULL: &str = "spool-full";
/// Slug: a producer cannot read or write its spool.
pub const SPOOL_FAILED: &str = "spool-failed";
/// Slug: a file in a spool is damaged. Its intact events are sent, and `refused/` has a copy.
pub const SPOOL_DAMAGED: &str = "spool-damaged";
/// Slug: events stay in a spool for another producer.
pub const SPOOL_LEFT: &str = "spool-left";
/// Slug: the ledger will never take a producer's batch. It is in the spool's `refused/`, or in [`ClientError::events`].
pub const BATCH_REFUSED: &str = "batch-refused";
/// Slug: the ledger lacks batches that it had acknowledged to a producer, as after a restore.
pub const BATCHES_LOST: &str = "batches-lost";
/// Slug: a producer had to send a batch that the ledger may have stored already.
pub const MAY_BE_DOUBLED: &str = "may-be-doubled";

pub(super) const MAYBE_WRITTEN: &str = "the write may have happened";

/// A failed call. [`fmt::Display`] gives one sentence for a person; scripts match [`ClientError::slug`].
#[derive(Clone, PartialEq, Eq)]
pub struct ClientError {
    status: Option<u16>,
    slug: String,
    detail: String,
    retry_after: Option<Duration>,
    history_lost: Option<Box<HistoryLost>>,
    events: Box<[Bytes]>,
}

impl ClientError {
    /// An error without an answer; `slug` is one of this module's constants.
    #[doc(hidden)]
    pub fn local(slug: &'static str, detail: impl Into<String>) -> Self {
        Self {
            status: None,
            slug: slug.to_owned(),
            detail: detail.into(),
            retry_after: None,
            history_lost: None,
            events: Box::default(),
        }
    }

    /// Reads an error answer. Anything is accepted: a proxy between us and the server may not speak
    /// problem+json, and its words are still worth showing.
    #[must_use]
    pub fn from_answer(status: u16, retry_after_header: Option<&str>, body: &[u8]) -> Self {
        let problem = serde_json::from_slice::<Value>(body).unwrap_or(Value::Null);
        let text = |name: &str| problem.get(name).and_then(Value::as_str).filter(|s| !s.is_empty());
        let slug = text("type").map_or_else(|| format!("http-{status}"), |t| last_segment(t).to_owned());
        let detail = text("detail").or_else(|| text("title")).map_or_else(|| excerpt(body), str::to_owned);
        let detail = if detail.is_empty() { format!("the server answered {status}") } else { detail };
        let precise = problem.get("retry_after_ms").and_then(Value::as_u64).map(Duration::from_millis);
        let coarse = || retry_after_header.and_then(|s| s.trim().parse().ok()).map(Duration::from_secs);
        let history_lost = HistoryLost::of_problem(&problem).map(Box::new);
        Self {
            status: Some(status),
            slug,
            detail,
            retry_after: precise.or_else(coarse),
            history_lost,
            events: Box::default(),
        }
    }

    /// The HTTP status, when the server answered.
    #[must_use]
    pub const fn status(&self) -> Option<u16> {
        self.status
    }

    /// The stable name of what went wrong: the problem document's `type`, or one of this module's constants.
    #[must_use]
    pub fn slug(&self) -> &str {
        &self.slug
    }

    /// The [`Code`] that a call in the server's own process would give, such as [`Code::Erased`]. `None` without an answer, and
    /// for a problem of HTTP alone.
    #[must_use]
    pub fn code(&self) -> Option<Code> {
        Code::ALL.iter().copied().find(|code| self.status.is_some() && code.slug() == self.slug)
    }

    /// The sentence for a person.
    #[must_use]
    pub fn detail(&self) -> &str {
        &self.detail
    }

    /// How long the server asks to wait before the next try.
    #[must_use]
    pub const fn retry_after(&self) -> Option<Duration> {
        self.retry_after
    }

    /// Why a consumer, a watch or a search cannot go on without skipping, and where it could. No retry changes that.
    #[must_use]
    pub fn history_lost(&self) -> Option<&HistoryLost> {
        self.history_lost.as_deref()
    }

    /// The events of a batch that was refused, if its producer has no directory to keep them in.
    #[must_use]
    pub fn events(&self) -> &[Bytes] {
        &self.events
    }

    pub(crate) fn with_events(self, events: Vec<Bytes>) -> Self {
        Self { events: events.into(), ..self }
    }

    /// What became of a call that several servers have failed to answer; there is at least one.
    pub(crate) fn of_all(failures: &[Self]) -> Self {
        // An answer says more than silence; and a write that may have happened is told of.
        let weight = |error: &&Self| (error.is_outcome_unknown(), error.status.is_some());
        let told = failures.iter().max_by_key(weight).cloned();
        let told = told.unwrap_or_else(|| Self::local(UNREACHABLE, "no server URL was specified"));
        let others: Vec<&str> =
            failures.iter().filter(|error| **error != told).map(|error| error.detail.as_str()).collect();
        if others.is_empty() { told } else { told.with_advice(&format!("also, {}", others.join("; "))) }
    }

    /// This failure of a retried write, given that an earlier attempt may have been written.
    #[doc(hidden)]
    pub fn after_lost_answer(mut self) -> Self {
        // The ledger decides these two after it has looked up the idempotency key, so they hold for all attempts.
        if self.is_outcome_unknown() || matches!(self.status, Some(412 | 422)) {
            return self;
        }
        self.detail =
            format!("{MAYBE_WRITTEN}: the response was lost, and the retry failed: {}", self.detail);
        self.slug = if self.status.is_some() { OUTCOME_UNKNOWN } else { BROKEN }.to_owned();
        self
    }

    /// The same error in other words.
    #[doc(hidden)]
    pub fn with_detail(self, detail: String) -> Self {
        Self { detail, ..self }
    }

    /// Appends advice to the error.
    #[doc(hidden)]
    pub fn with_advice(mut self, advice: &str) -> Self {
        self.detail = match self.detail.ends_with('?') {
            true => format!("{} ({advice})", self.detail),
            false => format!("{}; {advice}", self.detail),
        };
        self
    }

    /// The same error for a server that is no node, such as a witness or a collector: without the hint to start one.
    pub(super) fn without_node_hint(mut self) -> Self {
        if let Some(hint) = self.detail.find(": is scribe-node running") {
            self.detail.truncate(hint);
        }
        self
    }

    /// The key or position has no record. A proxy's 404, or a route that the server lacks, says nothing of that.
    #[must_use]
    pub fn is_not_found(&self) -> bool {
        self.code() == Some(Code::NotFound)
    }

    /// The same request may succeed later. A write is only safe to send again with an `Idempotency-Key`
    /// when [`ClientError::is_outcome_unknown`] holds too.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        match self.status {
            Some(status) => matches!(status, 408 | 429 | 502 | 503 | 504),
            None => matches!(self.slug.as_str(), UNREACHABLE | TIMED_OUT | BROKEN),
        }
    }

    /// A write that failed like this may nevertheless be in the ledger.
    #[must_use]
    pub fn is_outcome_unknown(&self) -> bool {
        match self.status {
            Some(status) => matches!(status, 500 | 502 | 504) || self.slug == OUTCOME_UNKNOWN,
            None => matches!(self.slug.as_str(), TIMED_OUT | BROKEN | BAD_ANSWER),
        }
    }
}

/// `type` is a bare slug here; elsewhere it may be a URI that ends in one.
fn last_segment(text: &str) -> &str {
    text.trim_end_matches('/').rsplit(['/', ':', '#']).next().unwrap_or(text)
}

fn excerpt(body: &[u8]) -> String {
    const CHARS_MAX: usize = 400;
    let text = String::from_utf8_lossy(&body[..body.len().min(4 * CHARS_MAX)]);
    let mut short: String = text.trim().chars().filter(|c| !c.is_control()).take(CHARS_MAX).collect();
    if short.len() < text.trim().len() {
        short.push('…');
    }
    short
}

impl fmt::Display for ClientError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.status {
            Some(status) => write!(f, "{} ({status} {})", self.detail, self.slug),
            None => f.write_str(&self.detail),
        }
    }
}

impl fmt::Debug for ClientError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.slug, self.detail)
    }
}

impl std::error::Error for ClientError {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_document_is_read_in_full() {
        let body = br#"{"type":"overloaded","title":"Overloaded","status":503,"detail":"the seal stage is behind","retry_after_ms":250}"#;
        let error = ClientError::from_answer(503, Some("1"), body);
        assert_eq!(error.status(), Some(503));
        assert_eq!((error.slug(), error.code()), ("overloaded", Some(Code::Overloaded)));
        assert_eq!(error.retry_after(), Some(Duration::from_millis(250)), "the precise one wins");
        assert_eq!(error.to_string(), "the seal stage is behind (503 overloaded)");
        assert!(error.is_retryable() && !error.is_outcome_unknown());
    }

    #[test]
    fn an_answer_that_is_no_problem_document_is_still_shown() {
        let error = ClientError::from_answer(502, Some("3"), b"<h1>Bad gateway</h1>\r\n");
        assert_eq!((error.slug(), error.code()), ("http-502", None));
        assert_eq!(error.detail(), "<h1>Bad gateway</h1>");
        assert_eq!(error.retry_after(), Some(Duration::from_secs(3)));
        assert!(error.is_outcome_unknown());
        assert_eq!(ClientError::from_answer(404, None, b"").detail(), "the server answered 404");
        assert_eq!(ClientError::from_answer(400, None, br#"{"type":7}"#).detail(), r#"{"type":7}"#);
    }

    #[test]
    fn a_type_that_is_a_uri_gives_its_last_segment() {
        let error = ClientError::from_answer(404, None, br#"{"type":"urn:scribe:not-found","title":"x"}"#);
        assert_eq!((error.slug(), error.detail()), ("not-found", "x"));
        assert!(error.is_not_found());
    }

    #[test]
    fn only_the_ledger_can_say_that_a_key_is_absent() {
        for body in ["", "<h1>Not Found</h1>", r#"{"type":"no-such-route"}"#, r#"{"message":"no route"}"#] {
            assert!(!ClientError::from_answer(404, None, body.as_bytes()).is_not_found(), "{body}");
        }
    }
}
