//! Converts the file of one segment.
//!
//! ```text
//! lock ─► segment-n.seg.part: written, synced, read back and checked ─► renamed ─► readers go there ─► directory synced
//! ```
//!
//! A crash leaves the old file or the new one. The thread only fills and reads the partial file. So when an attempt is dropped,
//! that file and the lock go at once, and nobody waits for a thread of the lowest priority.

use std::{
    io::{self, Write},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use base::{
    env::{Appender, OpenMode},
    runtime::{HEAVY_BYTES, without_blocking_others},
    threads::{Priority, at_priority, cpu_time},
};
use replication::transfer::install::{Incoming, check_space};
use store::{
    sealed::{ListedSegment, Sealed},
    segment::{self, Segment},
};
use types::error::{Code, Error, Result};

use super::Conversion;

/// Removes the partial file and ends the thread's work, however the attempt ends.
struct Attempt<'a> {
    sealed: &'a Sealed,
    incoming: Incoming,
    is_cancelled: Arc<AtomicBool>,
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        self.is_cancelled.store(true, Relaxed);
        // Otherwise the next rewrite of the segment or the next start removes it.
        let _ = segment::remove(&**self.sealed.io(), &self.incoming.path);
    }
}

struct Output(Appender);

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.append(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

impl Conversion {
    /// Converts `source`, which is the file of `listed`. The caller holds that file's lock.
    pub(super) async fn convert_file(
        self: &Arc<Self>,
        listed: &ListedSegment,
        source: Segment,
    ) -> Result<()> {
        let (sealed, id) = (self.state.sealed(), listed.summary().id());
        // After a crash, the catalog may not know yet.
        if source.has_tables() && source.stored_bytes() != listed.stored_bytes() {
            return sealed.replace(id);
        }
        let (events, cuts_records) = (source.event_bytes()?, self.follow_level());
        if events.in_tables == events.all && !cuts_records {
            sealed.skip_conversion(listed, events, cuts_records);
            return Ok(());
        }
        check_space(&**sealed.io(), sealed.dir(), id, source.stored_bytes(), self.options.free_bytes_min)?;
        let incoming =
            without_blocking_others(HEAVY_BYTES, || Incoming::create(sealed.io(), sealed.dir(), id))?;
        let attempt = Attempt { sealed, incoming, is_cancelled: Arc::default() };
        let out = match sealed.io().open(&attempt.incoming.path, OpenMode::Direct) {
            Ok(direct) => Appender::past_cache(direct, attempt.incoming.file.clone()),
            Err(_) => Appender::new(attempt.incoming.file.clone()),
        };
        let (totals, incoming, is_cancelled) =
            (self.totals.clone(), attempt.incoming.clone(), attempt.is_cancelled.clone());
        let (packing, is_eager) = (self.options.packing, self.options.is_eager());
        let work = move || {
            let (began, mut out) = (cpu_time(), Output(out));
            let conversion =
                segment::Conversion { packing, cuts_records, is_eager, is_cancelled: &is_cancelled };
            let written = write_checked(&source, conversion, &mut out, &incoming);
            totals.add(cpu_time().saturating_sub(began), out.0.len());
            written
        };
        if at_priority(Priority::Spare, work).await?? {
            without_blocking_others(HEAVY_BYTES, || {
                sealed.install_converted(listed, &attempt.incoming.path, cuts_records)
            })?;
            base::debug!(segment = %id, "segment converted to tables");
        } else {
            sealed.skip_conversion(listed, events, cuts_records);
        }
        Ok(())
    }
}

/// False where the file is to stay as it is.
fn write_checked(
    source: &Segment,
    conversion: segment::Conversion<'_>,
    out: &mut Output,
    incoming: &Incoming,
) -> Result<bool> {
    if !source.convert(conversion, out)? {
        return Ok(false);
    }
    out.flush().map_err(|error| Error::io(format!("writing {}", incoming.path.display()), &error))?;
    // A member that is fetching the file tells the two apart by their sizes.
    if out.0.len() == source.stored_bytes() {
        return Ok(false);
    }
    match incoming.open().and_then(|converted| converted.check_converted(source, conversion)) {
        // Blocks were copied unchecked, so the damage may be the source's.
        Err(error) if error.code() == Code::Corrupt => source.check_blocks().and(Err(Error::new(
            Code::Internal,
            format!("the converted file failed its check and was discarded; the segment is intact: {error}"),
        ))),
        checked => checked.map(|()| true),
    }
}
