//! Which removed events a scan of keys leaves out: those that were gone at its position already.
//!
//! A later removal fails the scan, because the keys as of its position can no longer be given whole. So the pages of a list go on
//! while other streams expire.

use base::memory::Meter;
use proof::{
    retention::{RETENTION_KEY, Removed, Retention, Version},
    stream_name::StreamName,
};
use types::{
    Seq,
    error::{Error, Result},
};

use super::{State, values::Values};
use crate::index::Newest;

pub(super) struct RemovedBefore<'a> {
    state: &'a State,
    position: Seq,
    /// The state of retention at `position`; read only if something was removed since.
    then: Option<Retention>,
}

impl<'a> RemovedBefore<'a> {
    pub const fn new(state: &'a State, position: Seq) -> Self {
        Self { state, position, then: None }
    }

    /// Gives back the error of reading a key, unless the key is that of an event which was removed before the position.
    pub fn excuse(
        &mut self,
        key: &[u8],
        newest: Option<Newest>,
        error: Error,
        meter: Meter<'_>,
    ) -> Result<()> {
        // Only an event can be removed while it is its key's newest version.
        let event = newest.filter(|newest| error.is_removed() && newest.seq < self.position);
        match event.zip(StreamName::of_key(key)) {
            Some((Newest { seq, .. }, stream))
                if stream.has_event(key, seq) && self.was_gone(&stream, seq, meter)? =>
            {
                Ok(())
            }
            _ => Err(error),
        }
    }

    fn was_gone(&mut self, stream: &StreamName, seq: Seq, meter: Meter<'_>) -> Result<bool> {
        let sealed = &self.state.sealed;
        if !sealed.has_removal_from(self.position) {
            return Ok(true);
        }
        let removed = sealed.open_at(seq)?.map(|segment| segment.removed(seq)).transpose()?.flatten();
        let (position, then) = (self.position, self.then(meter)?);
        Ok(match removed {
            Some(Removed::Expired) => seq.0 < then.expired.of(stream.as_str()).before,
            // A request that was carried out is open no longer.
            Some(Removed::Erased(mark)) => {
                mark.request < position.0 && !then.requests.contains_key(&mark.request)
            }
            None => false,
        })
    }

    fn then(&mut self, meter: Meter<'_>) -> Result<&Retention> {
        if self.then.is_none()
            && let Some(last) = self.position.0.checked_sub(1)
            && let Some(record) = self.state.as_of_with(RETENTION_KEY, Seq(last), Values::Read, meter)?
        {
            let (seq, time_ms) = (record.seq.0, record.timestamp_ms);
            self.then = Some(Version::decode(seq, time_ms, &record.value)?.apply(seq, time_ms));
        }
        Ok(self.then.get_or_insert_default())
    }
}
