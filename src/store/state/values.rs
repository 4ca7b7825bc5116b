//! Reads that need no values. Key tables stay on a node when its records leave, so these reads never wait for the archive.

use std::ops::ControlFlow;

use base::memory::Meter;
use bytes::Bytes;
use types::{Op, Seq, error::Result};

use super::{State, record::Record};
use crate::sealed::Sealed;

/// Whether a read needs more of a record than its key, position and operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Values {
    /// Records are whole.
    Read,
    /// Sealed records come without value and time.
    Skip,
}

pub(super) fn without_value(key: &[u8], seq: Seq, op: Op) -> Record {
    Record { seq, op, timestamp_ms: 0, key: Bytes::copy_from_slice(key), value: Bytes::new() }
}

/// The newest sealed version of a key below `position`, tombstones included.
pub(super) fn sealed_below(
    sealed: &Sealed,
    key: &[u8],
    position: Seq,
    values: Values,
    meter: Meter<'_>,
) -> Result<Option<Record>> {
    if values == Values::Read {
        return sealed.version_below(key, position, meter);
    }
    let Some((seq, op)) = sealed.newest(key)? else { return Ok(None) };
    if seq < position {
        return Ok(Some(without_value(key, seq, op)));
    }
    let mut found = None;
    sealed.visit_versions(key, position, |_, version| {
        found = Some(without_value(key, version.seq, version.op));
        Ok(ControlFlow::Break(()))
    })?;
    Ok(found)
}

impl State {
    /// As [`State::as_of`], with or without the value. A large one is charged to `meter`.
    ///
    /// # Errors
    /// As [`State::newest`].
    pub fn as_of_with(
        &self,
        key: &[u8],
        at: Seq,
        values: Values,
        meter: Meter<'_>,
    ) -> Result<Option<Record>> {
        let position = at.plus(1).min(self.applied());
        match self.view.load().version_in_memory(key, position) {
            None => sealed_below(&self.sealed, key, position, values, meter),
            found => Ok(found),
        }
    }
}
