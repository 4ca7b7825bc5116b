//! Downloads a segment's file from another member, several parts at a time. The caller verifies what arrives.

use std::{collections::VecDeque, path::Path, time::Duration};

use base::{env::File, runtime::without_blocking_others};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};
use types::{
    SegmentId,
    error::{Code, Error, Result},
};

use crate::cluster::{
    message::{Listed, Question, decode_list, decode_part},
    peer::{ANSWER_TIMEOUT, Peer},
};

/// The most bytes of one part.
pub(super) const PART_BYTES: u32 = 1 << 20;

/// Parts shrink until each takes at most this long: questions about health wait behind them on the same connection.
const PART_TIME: Duration = Duration::from_millis(150);
const FIRST_PART_BYTES: u32 = 64 << 10;
const PART_BYTES_MIN: u32 = 16 << 10;

/// Parts of a segment that are under way at once.
const PARTS_AT_ONCE: usize = 4;

/// Bytes after which what was written is synced.
const SYNC_BYTES: usize = 4 << 20;

/// How long one answer may take at the first try, and how often it is asked for.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);
const TRIES: u32 = 5;
const TRY_AGAIN_AFTER: Duration = Duration::from_millis(200);

/// Size and digest of segment `id` at a member.
///
/// # Errors
/// [`Code::NotFound`] when the member has not sealed the segment; [`Code::Unavailable`].
pub(super) async fn look_up(member: Peer<'_>, id: SegmentId) -> Result<Listed> {
    let list = decode_list(&member.ask(&Question::List(id), ANSWER_TIMEOUT).await?)?;
    list.first()
        .copied()
        .ok_or_else(|| Error::new(Code::NotFound, "the member has not sealed the segment yet"))
}

/// Writes a member's stub of segment `id` into `file`, up to `bytes_max`. A member that has the segment's file refuses, so
/// the first part is asked for only once.
///
/// # Errors
/// As [`Download::write_to`].
pub(super) async fn download_stub(
    member: Peer<'_>,
    id: SegmentId,
    file: &dyn File,
    bytes_max: u64,
) -> Result<()> {
    let mut offset = 0;
    while offset <= bytes_max {
        let question = Question::Stub(id, offset);
        let part = match offset {
            0 => question.bytes_of(&member.ask(&question, ANSWER_TIME_MAX * TRIES).await?)?,
            _ => ask_for_bytes(member, question).await?,
        };
        if part.is_empty() {
            break;
        }
        without_blocking_others(part.len(), || file.write_at(&part, offset))
            .map_err(|error| Error::io(format!("writing the stub of segment {id}"), &error))?;
        offset += part.len() as u64;
    }
    Ok(())
}

/// Asks a question that is answered with bytes.
pub(super) async fn ask_for_bytes(member: Peer<'_>, question: Question) -> Result<Bytes> {
    question.bytes_of(&ask_with_retries(member, question.clone()).await?)
}

/// One segment to download.
pub(super) struct Download<'a> {
    pub from: Peer<'a>,
    pub id: SegmentId,
    pub file_bytes: u64,
    pub part_bytes: u32,
    pub bytes_per_sec: u64,
    /// Called with the size of each part that was written.
    pub on_part: &'a (dyn Fn(u64) + Sync),
}

impl<'a> Download<'a> {
    /// A download at full speed, for a reader or a start that waits for it.
    pub fn urgent(from: Peer<'a>, id: SegmentId, file_bytes: u64) -> Self {
        Self { from, id, file_bytes, part_bytes: PART_BYTES, bytes_per_sec: u64::MAX, on_part: &|_| () }
    }

    /// Writes the whole file. The member opens it anew for each part, and may have converted it since it was listed. That always
    /// changes its size, and the download then begins again.
    ///
    /// # Errors
    /// [`Code::Unavailable`] when the member does not answer, [`Code::Malformed`] for a wrong answer, and those of the file.
    pub async fn write_to(mut self, file: &dyn File, path: &Path) -> Result<()> {
        let written = self.write_parts(file, path).await;
        if !self.follow_conversion().await {
            return written;
        }
        file.set_len(0).map_err(|error| Error::io(format!("writing {}", path.display()), &error))?;
        self.write_parts(file, path).await
    }

    /// Takes the size that the member's file has now, and says whether that has changed.
    pub async fn follow_conversion(&mut self) -> bool {
        let Ok(Listed { file_bytes, .. }) = look_up(self.from, self.id).await else { return false };
        // The room for the file was checked by the first size.
        file_bytes <= self.file_bytes.saturating_mul(2)
            && std::mem::replace(&mut self.file_bytes, file_bytes) != file_bytes
    }

    /// Syncs now and then, because one large sync would hold up the log.
    async fn write_parts(&self, file: &dyn File, path: &Path) -> Result<()> {
        let Self { from, id, file_bytes, part_bytes, bytes_per_sec, on_part } = *self;
        let pace = Pace::new(bytes_per_sec);
        let (mut next, mut step, mut asked, mut unsynced) =
            (0, part_bytes.min(FIRST_PART_BYTES), VecDeque::new(), 0);
        loop {
            while asked.len() < PARTS_AT_ONCE && next < file_bytes {
                let bytes = (file_bytes - next).min(step.into()) as u32;
                asked.push_back((
                    next,
                    bytes,
                    from.ask(&Question::Part { id, offset: next, bytes }, ANSWER_TIME_MAX),
                ));
                next += u64::from(bytes);
            }
            // Only the oldest is awaited, so its timeout counts from the answer before it.
            let Some((offset, bytes, answer)) = asked.pop_front() else { return Ok(()) };
            let began = Instant::now();
            let answer = match answer.await {
                Ok(answer) => answer,
                Err(_) => ask_with_retries(from, Question::Part { id, offset, bytes }).await?,
            };
            step = next_step(step, began.elapsed()).min(part_bytes);
            let part = decode_part(&answer, bytes)?;
            unsynced += part.len();
            let is_due = unsynced >= SYNC_BYTES;
            let write = || {
                file.write_at(&part, offset)?;
                if is_due { file.sync() } else { Ok(()) }
            };
            without_blocking_others(if is_due { unsynced } else { part.len() }, write)
                .map_err(|e| Error::io(format!("writing {}", path.display()), &e))?;
            if is_due {
                unsynced = 0;
            }
            on_part(part.len() as u64);
            pace.wait(part.len() as u64).await;
        }
    }
}

/// The size of the next parts, after one was awaited for so long.
fn next_step(step: u32, waited: Duration) -> u32 {
    match waited {
        _ if waited > PART_TIME => (step / 2).max(PART_BYTES_MIN),
        _ if waited < PART_TIME / 4 => step.saturating_mul(2),
        _ => step,
    }
}

/// Keeps to so many bytes a second, over the time since it was made.
struct Pace {
    bytes_per_sec: u64,
    /// When the bytes so far should have taken until.
    due: Mutex<Instant>,
}

impl Pace {
    /// From now on.
    fn new(bytes_per_sec: u64) -> Self {
        Self { bytes_per_sec, due: Mutex::new(Instant::now()) }
    }

    /// Waits until so many more bytes are due.
    async fn wait(&self, bytes: u64) {
        let takes = Duration::from_secs_f64(bytes as f64 / self.bytes_per_sec as f64);
        let due = {
            let mut due = self.due.lock();
            // Time that was lost is not made up for: that would be a burst.
            *due = (*due).max(Instant::now()) + takes;
            *due
        };
        sleep_until(due).await;
    }
}

/// Asks until the member answers, [`TRIES`] times at most. Each try has longer, in case the link is narrow.
pub(super) async fn ask_with_retries(member: Peer<'_>, question: Question) -> Result<Bytes> {
    for tries in 1..TRIES {
        if let Ok(answer) = member.ask(&question, ANSWER_TIME_MAX * tries).await {
            return Ok(answer);
        }
        sleep(TRY_AGAIN_AFTER).await;
    }
    member.ask(&question, ANSWER_TIME_MAX * TRIES).await.map_err(|error| {
        let Peer { id, address, .. } = member;
        Error::new(
            Code::Unavailable,
            format!("cannot fetch segments from member {id} at {address:?}: {}", error.message()),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn parts_come_no_faster_than_they_may_and_lost_time_is_not_made_up_for() {
        let (begun, pace) = (Instant::now(), Pace::new(1_000));
        pace.wait(500).await;
        pace.wait(250).await;
        assert_eq!(begun.elapsed(), Duration::from_millis(750));
        sleep(Duration::from_secs(10)).await;
        pace.wait(1_000).await;
        pace.wait(1_000).await;
        assert_eq!(begun.elapsed(), Duration::from_millis(12_750));
        Pace::new(u64::MAX).wait(1 << 30).await;
        assert!(begun.elapsed() < Duration::from_millis(12_752), "timers tick in milliseconds");
    }
}
