//! What the leader answers to a batch that another member has sent, as bytes.
//!
//! ```text
//! 0 | outcome, as it writes itself
//! 1                                                                               not led: in no log
//! 2 | code u8 | retry_ms u64 (max = none) | message                               refused, or unknown
//! 3                                                                               to an offer: it is accepted
//! ```
//!
//! Little-endian.

use std::time::Duration;

use store::state::outcome::Outcome;
use types::error::{Code, Error, Result};

/// The leader's answer to a forwarded entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The entry is on a quorum's disks and applied.
    Outcome(Outcome),
    /// The member asked does not lead; the batch is not in its log.
    NotLed,
    /// The leader would not have it, or cannot know what became of it: by the code.
    Refused(Error),
    /// The member asked would take batches if it led.
    HasRoom,
}

const OUTCOME: u8 = 0;
const NOT_LED: u8 = 1;
const REFUSED: u8 = 2;
const HAS_ROOM: u8 = 3;

/// "None" for delays.
const NONE: u64 = u64::MAX;

/// The codes that travel, by number. They may be added to, never changed.
const CODES: [Code; 8] = [
    Code::OutcomeUnknown,
    Code::Overloaded,
    Code::DiskFull,
    Code::Unavailable,
    Code::NoQuorum,
    Code::TooLarge,
    Code::Corrupt,
    Code::Internal,
];

impl Reply {
    /// Encodes the reply.
    ///
    /// # Errors
    /// [`Code::Internal`] for more than 2^32 skipped operations, which no batch has.
    pub fn encode(&self) -> Result<bytes::Bytes> {
        let mut out = Vec::new();
        match self {
            Self::Outcome(outcome) => {
                out.push(OUTCOME);
                outcome.put(&mut out);
            }
            Self::NotLed => out.push(NOT_LED),
            Self::HasRoom => out.push(HAS_ROOM),
            Self::Refused(error) => {
                // A code that does not travel is a fault of the leader's.
                let internal = CODES.len() - 1;
                let code = CODES.iter().position(|code| *code == error.code()).unwrap_or(internal);
                let retry_ms = error.retry_delay().map_or(NONE, |delay| delay.as_millis() as u64);
                out.extend_from_slice(&[REFUSED, code as u8]);
                out.extend_from_slice(&retry_ms.to_le_bytes());
                out.extend_from_slice(error.message().as_bytes());
            }
        }
        Ok(out.into())
    }

    /// Reads what [`Reply::encode`] wrote.
    ///
    /// # Errors
    /// [`Code::Malformed`] for anything else.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let mut rest = bytes;
        read(&mut rest).filter(|_| rest.is_empty()).ok_or_else(|| {
            Error::new(
                Code::Malformed,
                "invalid response to a forwarded batch: the leader may run a different version",
            )
        })
    }
}

fn byte(rest: &mut &[u8]) -> Option<u8> {
    let (byte, tail) = rest.split_first()?;
    *rest = tail;
    Some(*byte)
}

fn read(rest: &mut &[u8]) -> Option<Reply> {
    let kind = byte(rest)?;
    match kind {
        OUTCOME => Outcome::take(rest).map(Reply::Outcome),
        NOT_LED => Some(Reply::NotLed),
        HAS_ROOM => Some(Reply::HasRoom),
        REFUSED => {
            let code = byte(rest)?;
            let (retry_ms, message) = rest.split_first_chunk()?;
            let retry_ms = u64::from_le_bytes(*retry_ms);
            *rest = message;
            let message = std::str::from_utf8(std::mem::take(rest)).ok()?;
            let error = Error::new(*CODES.get(usize::from(code))?, message);
            let retry = (retry_ms != NONE).then(|| Duration::from_millis(retry_ms));
            Some(Reply::Refused(retry.into_iter().fold(error, Error::retry_after)))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use store::state::outcome::{Answer, Skipped, Why};
    use types::Seq;

    use super::*;

    fn any_newest() -> impl Strategy<Value = Option<Seq>> {
        prop::option::of((0..u64::MAX).prop_map(Seq))
    }

    fn any_why() -> impl Strategy<Value = Why> {
        prop_oneof![
            any_newest().prop_map(|newest| Why::PreconditionFailed { newest }),
            (any::<u64>(), any::<u64>()).prop_map(|(first, count)| {
                Why::Replayed(Answer::Written { first_seq: Seq(first), count })
            }),
            any_newest().prop_map(|newest| Why::Replayed(Answer::PreconditionFailed { newest })),
            Just(Why::IdempotencyMismatch),
            Just(Why::IdempotencyFull),
            Just(Why::Forgotten),
            Just(Why::StaleNumber),
            prop::option::of(prop_oneof![
                Just(types::WriterStatus::Next),
                Just(types::WriterStatus::Unknown),
                (1..u64::MAX).prop_map(types::WriterStatus::Unseen)
            ])
            .prop_map(Why::Writers),
            any::<u64>().prop_map(|count| Why::Expanded { count }),
        ]
    }

    fn any_reply() -> impl Strategy<Value = Reply> {
        let skipped = (any::<u32>(), any::<u32>(), any_why()).prop_map(|(first_op, op_count, why)| Skipped {
            first_op,
            op_count,
            why,
        });
        let outcome = (any::<u64>(), prop::collection::vec(skipped, 0..6))
            .prop_map(|(first, skipped)| Reply::Outcome(Outcome { first_seq: Seq(first), skipped }));
        let refused = (0..CODES.len(), prop::option::of(0u64..1 << 40), ".{0,30}").prop_map(
            |(code, retry_ms, message)| {
                let error = Error::new(CODES[code], message);
                let retry = retry_ms.map(Duration::from_millis);
                Reply::Refused(retry.into_iter().fold(error, Error::retry_after))
            },
        );
        prop_oneof![outcome, Just(Reply::NotLed), Just(Reply::HasRoom), refused]
    }

    proptest! {
        #[test]
        fn replies_read_back(reply in any_reply(), cut in 0usize..40) {
            let bytes = reply.encode().unwrap();
            prop_assert_eq!(Reply::decode(&bytes).unwrap(), reply.clone());
            if !matches!(reply, Reply::Refused(_)) {
                let shorter = bytes.len().saturating_sub(1 + cut);
                prop_assert!(Reply::decode(&bytes[..shorter]).is_err());
            }
        }

        #[test]
        fn other_bytes_are_refused_without_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
            let _ = Reply::decode(&bytes);
        }
    }
}
