//! Numbered writes. The ledger keeps one row for a writer, which each number replaces, so a client that reuses a few writers
//! never fills the table of retries.

use std::{fmt, process};

use base::{
    env::{Rng, real::OsRng},
    wire::IDEMPOTENCY_KEY,
};
use bytes::Bytes;
use hyper::{HeaderMap, Method, header::HeaderValue};
use parking_lot::Mutex;

use super::{Answer, Client, ClientError};

/// One request of one writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Turn {
    pub writer: u128,
    pub number: u64,
}

impl Turn {
    /// The first request of a new writer.
    pub fn first() -> Self {
        Self { writer: (u128::from(OsRng.next_u64()) << 64) | u128::from(OsRng.next_u64()), number: 1 }
    }

    pub const fn next(self) -> Self {
        Self { number: self.number.saturating_add(1), ..self }
    }

    /// Names a request. With `keeps`, the ledger remembers the writer for seven days.
    pub fn mark(self, headers: &mut HeaderMap, keeps: bool) {
        let key =
            format!("scribe-writer/{:032x}/{}{}", self.writer, self.number, if keeps { "/keep" } else { "" });
        headers.extend(HeaderValue::try_from(key).ok().map(|key| (IDEMPOTENCY_KEY, key)));
    }
}

/// The writers that have no request in flight.
#[derive(Default)]
pub(super) struct Writers {
    /// Each with the process that it belongs to: a forked child must not repeat its parent's numbers.
    idle: Mutex<Vec<(u32, Turn)>>,
}

impl Writers {
    pub fn take(&self, process: u32) -> Turn {
        let idle = self.idle.lock().pop();
        idle.filter(|(owner, _)| *owner == process).map_or_else(Turn::first, |(_, turn)| turn)
    }
}

/// A writer's id is a secret: whoever knows it can use up its numbers.
impl fmt::Debug for Writers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Writers").finish_non_exhaustive()
    }
}

impl Client {
    /// Sends a write under the next number of an idle writer. A call that is cancelled takes its writer with it.
    pub(super) async fn send_numbered(
        &self,
        method: Method,
        path: &str,
        mut headers: HeaderMap,
        body: Bytes,
    ) -> Result<Answer, ClientError> {
        let process = process::id();
        let turn = self.writers.take(process);
        turn.mark(&mut headers, false);
        let mut failures = Vec::new();
        let answer = match &self.failover {
            None => self.send_alone(method, path, headers, body).await,
            Some(servers) => servers.send(method, path, headers, body, &mut failures).await,
        };
        let may_be_stored_later = answer
            .as_ref()
            .is_err_and(|last| failures.iter().chain([last]).any(ClientError::is_outcome_unknown));
        if !may_be_stored_later {
            self.writers.idle.lock().push((process, turn.next()));
        }
        answer
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forked_child_draws_its_own_writers() {
        let (writers, turn) = (Writers::default(), Turn::first().next());
        writers.idle.lock().extend([(7, turn), (7, turn)]);
        assert_eq!(writers.take(7), turn);
        let of_child = writers.take(8);
        assert!(of_child.writer != turn.writer && of_child.number == 1);
    }
}
