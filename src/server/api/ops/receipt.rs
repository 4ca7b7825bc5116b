//! Receipts on writes: `Scribe-Receipt: true` makes an answer wait for the checkpoint that covers what was written,
//! `Scribe-Receipt: witnesses=2` for one that two witnesses have cosigned.
//!
//! The write stands whatever happens here: it was durable before, and an answer that has no receipt says so and why.

use std::{sync::Arc, time::Duration};

use base::{quota::Holder, steps::waiting};
use replication::pipeline::message::Written;

use super::blocking::blocking;
use crate::api::app::App;

/// How long a write waits for its checkpoint.
const PATIENCE: Duration = Duration::from_secs(5);

/// What an answer that was asked for receipts says of them.
#[derive(Debug)]
pub(crate) enum Receipts {
    /// The receipts of the first and of the last record.
    Given([String; 2]),
    /// There are none, and why.
    None(String),
}

impl Receipts {
    /// Waits for the receipts of what was written, cosigned by so many witnesses.
    pub async fn of(app: &App, holder: Holder, written: Written, witnesses: usize) -> Self {
        let (first, last) = (written.first_seq, written.first_seq.plus(written.count.saturating_sub(1)));
        let none = |why: &str| {
            Self::None(format!(
                "the write succeeded, but has no receipt: {why}. Get the proof later from \
                 /api/v1/proofs/inclusion/{last} and /checkpoint"
            ))
        };
        let proofs = match app.backend.proofs() {
            Ok(proofs) => proofs.clone(),
            Err(error) => return none(error.message()),
        };
        let covering = async {
            match witnesses {
                0 => proofs.covering(last.plus(1), PATIENCE).await,
                _ => {
                    let cosigned = proofs.cosigned().covering(last.plus(1), witnesses, PATIENCE).await;
                    cosigned.map(|cosigned| Arc::new(cosigned.signed.clone()))
                }
            }
        };
        let Some(checkpoint) = waiting("checkpoint", covering).await else {
            return none(&match witnesses {
                0 => format!("timed out after {PATIENCE:?} waiting for a checkpoint"),
                _ => format!(
                    "timed out after {PATIENCE:?} waiting for witness cosignatures ({witnesses} required)"
                ),
            });
        };
        let read = blocking(app, holder, move |meter| {
            let receipt = |seq| proofs.receipt(seq, &checkpoint, meter).map(|receipt| receipt.to_string());
            Ok([receipt(first)?, receipt(last)?])
        });
        read.await.map_or_else(|error| none(error.message()), Self::Given)
    }

    /// Appends `,"receipt":…`: the record's own.
    pub fn write_one(&self, out: &mut Vec<u8>) {
        self.write(out, |[first, _]| first.as_str().into());
    }

    /// Appends `,"receipt":…`: an array of the first and the last record's.
    pub fn write_both(&self, out: &mut Vec<u8>) {
        self.write(out, |both| both.as_slice().into());
    }

    fn write(&self, out: &mut Vec<u8>, json: impl FnOnce(&[String; 2]) -> serde_json::Value) {
        let (receipt, error) = match self {
            Self::Given(receipts) => (json(receipts), None),
            Self::None(why) => (serde_json::Value::Null, Some(why.as_str())),
        };
        out.extend_from_slice(format!(",\"receipt\":{receipt}").as_bytes());
        if let Some(why) = error {
            out.extend_from_slice(format!(",\"receipt_error\":{}", serde_json::Value::from(why)).as_bytes());
        }
    }
}
