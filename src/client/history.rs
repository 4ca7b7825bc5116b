//! Notices when a ledger has lost records that a reader has seen, and gives their positions to others.
//!
//! The server answers a read with a cursor for the history behind it, and checks the cursor of the next request. A client
//! [in one history](Client::in_one_history) passes that cursor on, so every reader that uses such a client is checked.

use std::{
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use base::wire::SCRIBE_SEEN;
use hyper::{HeaderMap, header::HeaderValue};
use serde::Deserialize;
use types::Seq;

use super::{Client, failover::Failover};

/// Asks for cursors, and checks nothing.
const NOTHING_SEEN: &str = "none";

/// Why a reader cannot go on from its position. See [`ClientError::history_lost`](super::ClientError::history_lost).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HistoryLost {
    /// What has happened to the ledger.
    pub reason: LossReason,
    /// Where the histories part; after a rollback, possibly an earlier position. Reading on from here skips nothing that is kept.
    pub parts_at: Seq,
    /// In the error of a [`Consumer`](super::Consumer): the cursor that goes on from there.
    pub cursor: String,
}

/// How a history was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum LossReason {
    /// A restore or a rollback has lost records that the reader has seen.
    Restored,
    /// Events have expired that the reader has not seen.
    Expired,
    /// The server has another ledger.
    OtherLedger,
}

impl HistoryLost {
    pub(super) fn of_problem(problem: &serde_json::Value) -> Option<Self> {
        Some(Self {
            reason: LossReason::deserialize(&problem["reason"]).ok()?,
            parts_at: Seq(problem["parts_at"].as_u64()?),
            cursor: problem["cursor"].as_str()?.to_owned(),
        })
    }
}

impl fmt::Display for LossReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Restored => "restored",
            Self::Expired => "expired",
            Self::OtherLedger => "other-ledger",
        })
    }
}

/// The newest cursor that a server has given; shared by all clones of a client.
#[derive(Clone, Debug)]
pub(super) struct Seen(Arc<Mutex<Option<String>>>);

impl Seen {
    fn lock(&self) -> MutexGuard<'_, Option<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Client {
    /// A client whose reads fail with `history-lost` once the ledger has lost what its earlier reads have shown or passed over.
    /// `seen` is [`Client::seen`] of an earlier run.
    #[doc(hidden)]
    #[must_use]
    pub fn in_one_history(&self, seen: Option<String>) -> Self {
        self.sharing(&Seen(Arc::new(Mutex::new(seen))))
    }

    /// The cursor for all that this client has read. A server of 0.1.6 gives none.
    #[doc(hidden)]
    pub fn seen(&self) -> Option<String> {
        self.seen.as_ref()?.lock().clone()
    }

    /// The client for a reader that makes several requests. It continues this client's history, if there is one.
    pub(super) fn for_reader(&self) -> Self {
        if self.seen.is_some() { self.clone() } else { self.in_one_history(None) }
    }

    fn sharing(&self, seen: &Seen) -> Self {
        let mut client = Self { seen: Some(seen.clone()), ..self.clone() };
        if let Some(Failover { servers, .. }) = &mut client.failover {
            *servers = servers.iter().map(|server| server.sharing(seen)).collect();
        }
        client
    }

    /// What a request says of its history, if this client has one.
    pub(super) fn seen_to_send(&self) -> Option<String> {
        Some(self.seen.as_ref()?.lock().as_deref().unwrap_or(NOTHING_SEEN).to_owned())
    }

    /// Adds the cursor to a request's headers.
    pub(super) fn show_seen(&self, headers: &mut HeaderMap) {
        if let Some(Ok(cursor)) = self.seen_to_send().map(HeaderValue::try_from) {
            headers.insert(SCRIBE_SEEN, cursor);
        }
    }

    /// Remembers the cursor among an answer's headers.
    pub(super) fn note_seen_in(&self, headers: &HeaderMap) {
        self.note_seen(headers.get(SCRIBE_SEEN).and_then(|cursor| cursor.to_str().ok()).map(str::to_owned));
    }

    /// Keeps the older cursor where an answer has none.
    pub(super) fn note_seen(&self, cursor: Option<String>) {
        if let (Some(seen), Some(cursor)) = (&self.seen, cursor.filter(|cursor| !cursor.is_empty())) {
            *seen.lock() = Some(cursor);
        }
    }
}
