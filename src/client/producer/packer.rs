//! The thread that never waits for the ledger: it prepares the next batch while one is in flight, syncs the spool, adopts what
//! dead producers have left, and reports failures that last.

use std::{collections::BTreeMap, io::Write, path::PathBuf, time::Duration};

use bytes::Bytes;
use lz4_flex::frame::{BlockSize, FrameEncoder, FrameInfo};
use tokio::time::Instant;
use types::plural::counted;

use super::{
    frames::{self, Contents},
    queue::{Batch, Job, Packed},
    shared::Shared,
    spool::{BatchFile, Directory, Found},
};
use crate::error::{ClientError, SPOOL_DAMAGED, SPOOL_FAILED, SPOOL_LEFT};

/// How long a part waits for another producer before it is reported. The program may be about to open that producer.
const LEFT_PATIENCE: Duration = Duration::from_secs(5);

/// The sentences of the last look about parts for other producers. Each has the time of its report, until that is made.
#[derive(Default)]
struct Left(BTreeMap<String, Option<Instant>>);

impl Left {
    fn note(&mut self, sentences: Vec<String>, now: Instant) {
        let before = std::mem::take(&mut self.0);
        for sentence in sentences {
            let due_at = before.get(&sentence).copied().unwrap_or(Some(now + LEFT_PATIENCE));
            self.0.insert(sentence, due_at);
        }
    }

    fn take_due(&mut self, now: Instant) -> Vec<ClientError> {
        let mut reports = Vec::new();
        for (sentence, due_at) in &mut self.0 {
            if due_at.take_if(|at| *at <= now).is_some() {
                reports.push(ClientError::local(SPOOL_LEFT, sentence.as_str()));
            }
        }
        reports
    }
}

pub(super) fn run(shared: &Shared) {
    let mut left = Left::default();
    loop {
        let mut queue = shared.queue.lock();
        let job = queue.next_job(Instant::now());
        if let Job::Wait(until) = job {
            shared.wake.wait_until(&mut queue, until.into_std());
        }
        drop(queue);
        match job {
            Job::Pack(mut batch) => match pack(shared, &mut batch) {
                Ok(packed) => shared.change(|queue| queue.packed = Some(packed)),
                Err(error) => {
                    shared.report_spool(&error);
                    shared.change(|queue| queue.put_back(batch, Instant::now()));
                }
            },
            Job::Sync(files) => sync(shared, &files),
            Job::Look(look) => {
                end_deleted_batch(shared);
                let Found { files, foreign, strays, failures } =
                    shared.directory.as_ref().map(Directory::look).unwrap_or_default();
                left.note(foreign, Instant::now());
                left.take_due(Instant::now()).iter().for_each(|report| shared.report(report));
                for path in strays {
                    let what = format!("{} is no batch, and is left alone", path.display());
                    shared.report(&ClientError::local(SPOOL_LEFT, what));
                }
                failures.iter().for_each(|failure| shared.report_spool(failure));
                shared.change(|queue| {
                    queue.totals.has_unadopted = !failures.is_empty();
                    queue.have_looked(look, files, Instant::now());
                });
            }
            Job::Report(error, lasted) => shared.report(&error.with_advice(&format!(
                "the producer of {} has tried for {} s, and keeps its events and goes on trying",
                shared.stream,
                lasted.as_secs()
            ))),
            Job::Wait(_) => {}
            Job::Stop => break,
        }
    }
    left.take_due(Instant::now() + LEFT_PATIENCE).iter().for_each(|report| shared.report(report));
}

/// Keeps later events out of a file that somebody has deleted. During an outage, the open batch could take them for hours.
fn end_deleted_batch(shared: &Shared) {
    let path =
        shared.queue.lock().open.as_ref().and_then(|open| Some(open.batch.file.as_ref()?.path.clone()));
    if path.is_some_and(|path| !path.exists()) {
        shared.change(|queue| queue.end_open());
    }
}

/// Leaves the spool to other producers, once the sender has ended.
pub(super) fn finish(shared: &Shared) {
    let files = shared.queue.lock().take_unsynced();
    sync(shared, &files);
    shared.directory.iter().for_each(Directory::release);
}

fn sync(shared: &Shared, files: &[PathBuf]) {
    if let Some(Err(error)) = shared.directory.as_ref().map(|directory| directory.sync(files)) {
        shared.report_spool(&error);
    }
    shared.queue.lock().have_synced(Instant::now());
}

fn pack(shared: &Shared, batch: &mut Batch) -> Result<Packed, ClientError> {
    let own_events = batch.size.own_events;
    let (body, events) = match shared.directory.as_ref().zip(batch.file.as_ref()) {
        Some((directory, file)) => {
            read(shared, directory, file, own_events).map(|read| (read.body, read.events))?
        }
        None => (std::mem::take(&mut batch.body), own_events.unwrap_or(0)),
    };
    let compressed = compress(&body)
        .map_err(|error| ClientError::local(SPOOL_FAILED, format!("cannot compress a batch: {error}")))?;
    let was_found = batch.file.as_ref().is_some_and(|file| file.name.numbered.is_some());
    Ok(Packed { size: batch.size, file: batch.file.take(), was_found, events, body: body.into(), compressed })
}

/// The intact events of a file, which is durable afterwards.
fn read(
    shared: &Shared,
    directory: &Directory,
    file: &BatchFile,
    own_events: Option<u64>,
) -> Result<Contents, ClientError> {
    let (contents, what) = match file.read()? {
        None => (Contents::default(), "was deleted, and its events are lost".to_owned()),
        Some(bytes) => {
            let contents = frames::read(&bytes);
            // A batch was whole when it got its number.
            let is_damaged = contents.is_damaged
                || file.name.numbered.is_some() && (contents.torn_at.is_some() || bytes.is_empty())
                || own_events.is_some_and(|events| events != contents.events);
            file.sync(contents.torn_at.filter(|_| !is_damaged))?;
            if !is_damaged {
                return Ok(contents);
            }
            let (copy, intact) =
                (directory.set_aside(file, "damaged", &bytes)?, counted(contents.events, "intact event"));
            (
                contents,
                format!(
                    "is damaged: the producer sends its {intact}, and keeps a copy as {}",
                    copy.display()
                ),
            )
        }
    };
    let report = ClientError::local(SPOOL_DAMAGED, format!("the batch {} {what}", file.path.display()));
    shared.report(&report);
    let mut queue = shared.queue.lock();
    queue.totals.damaged_files += 1;
    if own_events.is_some() {
        queue.fail(report);
    }
    Ok(contents)
}

fn compress(body: &[u8]) -> Result<Bytes, lz4_flex::frame::Error> {
    // The server reserves memory for a block.
    let info = FrameInfo::new().block_size(BlockSize::Max64KB);
    let mut encoder = FrameEncoder::with_frame_info(info, Vec::with_capacity(body.len() / 2));
    encoder.write_all(body)?;
    encoder.finish().map(Bytes::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_is_reported_once_and_only_if_nobody_adopts_it_soon() {
        let (start, mut left, mut reported) = (Instant::now(), Left::default(), Vec::new());
        for second in 0..20 {
            let now = start + Duration::from_secs(second);
            let parts = if second < 2 { vec!["adopted", "left"] } else { vec!["left"] };
            left.note(parts.into_iter().map(str::to_owned).collect(), now);
            reported.extend(left.take_due(now).iter().map(|report| (second, report.detail().to_owned())));
        }
        assert_eq!(reported, [(5, "left".to_owned())]);
    }
}
