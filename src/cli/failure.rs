//! Why a command did not do what it was asked, and what its exit code and its words are then.
//!
//! Takes what the client, the disk or a check says, gives one of a few codes for scripts ([`EXIT_CODES`]) and one
//! sentence for people, or a problem document where JSON is asked for.

use std::io;

use client::{
    ClientError, HistoryLost, LossReason,
    error::{BAD_ANSWER, BAD_CALL, OUTCOME_UNKNOWN},
};
use proof::evidence::Rejection;
use serde_json::{Value as Json, json};
use types::error::Code;

/// What scripts go by.
pub(super) const EXIT_CODES: &str = "\
Exit codes:
  0  success
  1  negative result: not found, condition failed, unhealthy, or verification failed
  2  usage error: invalid arguments or a malformed request
  3  inconclusive or incomplete, or the ledger has lost what the command had read
  4  timeout, or no server available
  5  refused: invalid credentials, missing permission, or limit exceeded

With --format json, errors are printed to standard error as problem documents (RFC 9457).";

/// Why a command has failed; decides the exit code.
#[derive(Debug)]
pub(super) enum Failure {
    /// Nothing was sent; exit code 2.
    Usage(String),
    /// As [`Failure::Usage`], with lines that follow the message, such as commands to paste.
    Advised(String, Vec<String>),
    /// Exit code 1.
    Failed(String),
    /// A verification that found nothing wrong and could not look at all there is, or work that is not complete and can
    /// be gone on with; exit code 3.
    Undecided(String),
    /// As [`Failure::Undecided`], of something that has been printed with all that was found.
    Doubted(String),
    /// What a server has answered, or that none has; the exit code says which.
    Call(ClientError),
    /// The reader of standard output has closed it; exit code 0.
    BrokenPipe,
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        // The server's words are about cursors, which no command takes.
        if let Some(detail) = error.history_lost().map(describe_loss) {
            return Self::Call(error.with_detail(detail));
        }
        match error.slug() {
            BAD_CALL => Self::Usage(error.to_string()),
            _ => Self::Call(error),
        }
    }
}

fn describe_loss(HistoryLost { reason, parts_at, .. }: &HistoryLost) -> String {
    let what = match reason {
        LossReason::OtherLedger => {
            "the server has another ledger than the one that this command has read (check --server)"
        }
        _ => "the ledger was restored or rolled back, and has lost records that this command has read",
    };
    format!("{what}: the histories part at position {parts_at}")
}

impl From<Rejection> for Failure {
    fn from(rejection: Rejection) -> Self {
        match rejection {
            Rejection::Wrong(why) => Self::Failed(why),
            Rejection::Usage(why) => Self::Usage(why),
            undecided => Self::Undecided(undecided.to_string()),
        }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Self::BrokenPipe,
            _ => Self::Undecided(format!("writing the output failed: {error}")),
        }
    }
}

impl Failure {
    /// What the process ends with.
    pub(super) fn exit_code(&self) -> u8 {
        match self {
            Self::BrokenPipe => 0,
            Self::Failed(_) => 1,
            Self::Usage(_) | Self::Advised(..) => 2,
            Self::Undecided(_) | Self::Doubted(_) => 3,
            Self::Call(error) => code_of(error),
        }
    }

    /// One sentence; none where nobody is to be told.
    pub(super) fn message(&self) -> Option<String> {
        match self {
            Self::BrokenPipe => None,
            Self::Usage(what) | Self::Failed(what) | Self::Undecided(what) | Self::Doubted(what) => {
                Some(what.clone())
            }
            Self::Advised(what, lines) => Some(format!("{what}\n{}", lines.join("\n"))),
            // The server's text names HTTP headers, which users of this program do not set.
            Self::Call(error) if error.status() == Some(401) => {
                Some(format!("{error}; pass a valid API key with --api-key-file FILE or SCRIBE_API_KEY"))
            }
            Self::Call(error) if error.code() == Some(Code::NoSuchRoute) => Some(format!(
                "{error}; check the URL, or if the server is older than this scribe, upgrade it"
            )),
            Self::Call(error) if error.status() == Some(404) && error.code().is_none() => {
                Some(format!("{error}; this response is not from a ledger: check the URL, and any proxy"))
            }
            Self::Call(error) => Some(error.to_string()),
        }
    }

    /// The message for a terminal, which must not take a server's words or a file's name as commands.
    pub(super) fn printable(&self) -> Option<String> {
        let safe = |text: &String| proof::terminal::printable(text.as_bytes(), usize::MAX);
        match self {
            Self::Advised(what, lines) => {
                Some(Vec::from_iter([what].into_iter().chain(lines).map(safe)).join("\n"))
            }
            _ => self.message().as_ref().map(safe),
        }
    }

    /// The failure as the result of a verification, if it is one that has not been printed.
    pub(super) fn rejection(&self) -> Option<Rejection> {
        match self {
            Self::Failed(why) => Some(Rejection::Wrong(why.clone())),
            Self::Undecided(why) => Some(Rejection::Undecided(why.clone())),
            _ => None,
        }
    }

    /// Appends `what` to the message.
    pub(super) fn and(self, what: &str) -> Self {
        let longer = |why: String| format!("{why}; {what}");
        match self {
            Self::Usage(why) => Self::Usage(longer(why)),
            Self::Advised(why, lines) => Self::Advised(longer(why), lines),
            Self::Failed(why) => Self::Failed(longer(why)),
            Self::Undecided(why) => Self::Undecided(longer(why)),
            Self::Doubted(why) => Self::Doubted(longer(why)),
            Self::Call(error) => Self::Call(error.with_advice(what)),
            Self::BrokenPipe => Self::BrokenPipe,
        }
    }

    /// Appends how to go on, if the ledger has lost what the command had read.
    pub(super) fn if_history_lost(self, advice: impl FnOnce(&HistoryLost) -> String) -> Self {
        match self.history_lost().map(advice) {
            Some(advice) => self.and(&advice),
            None => self,
        }
    }

    /// [`Failure::if_history_lost`] for a command that has an end.
    pub(super) fn or_start_over(self) -> Self {
        self.if_history_lost(|_| "discard any output, and run the command again".to_owned())
    }

    pub(super) fn history_lost(&self) -> Option<&HistoryLost> {
        if let Self::Call(error) = self { error.history_lost() } else { None }
    }

    /// The failure as a problem document: the server's, where there is one.
    pub(super) fn problem(&self) -> Option<Json> {
        let exit_code = self.exit_code();
        let mut problem = match self {
            Self::Call(error) => {
                let mut problem = json!({ "type": error.slug(), "detail": error.detail() });
                if let Some(status) = error.status() {
                    problem["status"] = status.into();
                }
                if let Some(after) = error.retry_after() {
                    problem["retry_after_ms"] = u64::try_from(after.as_millis()).unwrap_or(u64::MAX).into();
                }
                if let Some(lost) = error.history_lost() {
                    problem["reason"] = lost.reason.to_string().into();
                    problem["parts_at"] = lost.parts_at.0.into();
                }
                problem
            }
            _ => json!({ "type": kind_of(exit_code), "detail": self.message()? }),
        };
        problem["title"] = title_of(exit_code).into();
        problem["exit_code"] = exit_code.into();
        Some(problem)
    }
}

fn kind_of(exit_code: u8) -> &'static str {
    match exit_code {
        1 => "failed",
        2 => "wrong-use",
        _ => "not-complete",
    }
}

fn title_of(exit_code: u8) -> &'static str {
    match exit_code {
        1 => "Negative result",
        2 => "Usage error",
        3 => "Inconclusive or incomplete",
        4 => "Timeout, or no server available",
        _ => "Refused",
    }
}

fn code_of(error: &ClientError) -> u8 {
    match error.status() {
        None if error.slug() == BAD_ANSWER => 3,
        None => 4,
        Some(_) if error.slug() == OUTCOME_UNKNOWN || error.code() == Some(Code::HistoryLost) => 3,
        // A missing route, at a node or at a proxy, says nothing about the ledger.
        Some(404) if !error.is_not_found() => 2,
        Some(400 | 405 | 406 | 411 | 414 | 415 | 416) => 2,
        Some(401 | 403 | 407 | 413 | 429) => 5,
        Some(408 | 502..=504) => 4,
        Some(500..) => 3,
        Some(_) => 1,
    }
}

#[cfg(test)]
mod tests {
    use client::error::{TIMED_OUT, UNREACHABLE};

    use super::*;

    #[test]
    fn every_answer_has_its_exit_code() {
        let answered = |status, slug: &str| {
            let body = format!("{{\"type\":\"{slug}\",\"detail\":\"why\"}}");
            Failure::from(ClientError::from_answer(status, None, body.as_bytes())).exit_code()
        };
        for (status, slug, code) in [
            (404, "not-found", 1),
            (409, "conflict", 1),
            (412, "precondition-failed", 1),
            (422, "idempotency-mismatch", 1),
            (404, "no-such-route", 2),
            (404, "http-404", 2),
            (400, "malformed", 2),
            (415, "unsupported-media-type", 2),
            (504, "outcome-unknown", 3),
            (409, "history-lost", 3),
            (500, "internal", 3),
            (503, "no-quorum", 4),
            (502, "http-502", 4),
            (504, "http-504", 4),
            (401, "unauthorized", 5),
            (403, "forbidden", 5),
            (413, "too-large", 5),
            (429, "rate-limited", 5),
        ] {
            assert_eq!(answered(status, slug), code, "{status} {slug}");
        }
        let local = |slug| Failure::from(ClientError::local(slug, "why")).exit_code();
        assert_eq!([UNREACHABLE, TIMED_OUT, BAD_ANSWER, BAD_CALL].map(local), [4, 4, 3, 2]);
        (0..=5).for_each(|code| assert!(EXIT_CODES.contains(&format!("\n  {code}  "))));
    }

    #[test]
    fn a_401_names_the_flag_for_the_api_key() {
        let failure = Failure::from(ClientError::from_answer(401, None, b"{}"));
        assert!(failure.message().unwrap().contains("--api-key-file"));
    }

    #[test]
    fn a_problem_is_the_servers_own() {
        let body = br#"{"type":"overloaded","title":"Overloaded","status":503,"detail":"behind","retry_after_ms":250}"#;
        let problem = Failure::from(ClientError::from_answer(503, None, body)).problem().unwrap();
        assert_eq!((&problem["type"], &problem["status"]), (&json!("overloaded"), &json!(503)));
        assert_eq!((&problem["retry_after_ms"], &problem["exit_code"]), (&json!(250), &json!(4)));
        let problem = Failure::Usage("no key".into()).problem().unwrap();
        assert_eq!((&problem["type"], &problem["detail"]), (&json!("wrong-use"), &json!("no key")));
        assert_eq!(Failure::BrokenPipe.problem(), None);
    }
}
