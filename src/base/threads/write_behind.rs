//! Lets a second thread write what the first produces, so that neither the disk nor the processor waits for the other.

use std::{
    io::{self, Write},
    mem,
    panic::resume_unwind,
    thread::{self, JoinHandle},
};

use crossbeam_channel::{Sender, bounded};

use super::{Priority, budget, give_way_to_others};

/// Handed over at once.
const PIECE_BYTES: usize = 256 << 10;
/// Pieces that may wait: one large write's worth.
const PIECES_MAX: usize = 16;

/// Runs `produce`, and returns once all that it wrote is in `out`. Only a thread that stands behind others gets a second
/// one; any other caller, and so a simulation, writes by itself.
///
/// # Errors
/// Those of `out` on the second thread; `produce` has then seen a broken pipe at most.
pub fn write_behind<T>(
    out: &mut (impl Write + Send),
    produce: impl FnOnce(&mut dyn Write) -> T,
) -> io::Result<T> {
    if !budget::is_behind_others() {
        return Ok(produce(out));
    }
    thread::scope(|scope| {
        let (sender, pieces) = bounded::<Vec<u8>>(PIECES_MAX);
        let writing = thread::Builder::new().name("write-behind".into()).spawn_scoped(scope, move || {
            give_way_to_others(Priority::Equal);
            pieces.into_iter().try_for_each(|piece| out.write_all(&piece))
        })?;
        let mut pipe = Pipe { sender, piece: Vec::new() };
        let produced = produce(&mut pipe);
        let flushed = pipe.flush();
        drop(pipe);
        writing.join().unwrap_or_else(|panic| resume_unwind(panic)).and(flushed).map(|()| produced)
    })
}

struct Pipe {
    sender: Sender<Vec<u8>>,
    piece: Vec<u8>,
}

impl Write for Pipe {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.piece.len() == PIECE_BYTES {
            self.flush()?;
        }
        let taken = bytes.len().min(PIECE_BYTES - self.piece.len());
        self.piece.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        let piece = mem::replace(&mut self.piece, Vec::with_capacity(PIECE_BYTES));
        self.sender.send(piece).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

type Job<W> = Box<dyn FnOnce(&mut W) -> io::Result<()> + Send>;

/// The way to a second thread, and the thread.
type Writing<W> = (Sender<Job<W>>, JoinHandle<io::Result<W>>);

/// Jobs that may wait: of a megabyte each, what is produced during one large write.
const JOBS_MAX: usize = 8;

/// As [`write_behind`], for a writer that is owned, and does more than [`Write`]. Jobs run in order until one fails.
#[derive(Debug)]
pub struct Behind<W> {
    /// The writer, while no second thread has it.
    here: Option<W>,
    thread: Option<Writing<W>>,
}

impl<W: Send + 'static> Behind<W> {
    /// Takes the writer.
    pub const fn new(out: W) -> Self {
        Self { here: Some(out), thread: None }
    }

    /// Runs `job` now or later.
    ///
    /// # Errors
    /// Those of this job or an earlier one.
    pub fn run(&mut self, job: impl FnOnce(&mut W) -> io::Result<()> + Send + 'static) -> io::Result<()> {
        if let Some(mut out) = self.here.take_if(|_| budget::is_behind_others()) {
            let (sender, jobs) = bounded::<Job<W>>(JOBS_MAX);
            let writing = thread::Builder::new().name("write-behind".into()).spawn(move || {
                give_way_to_others(Priority::Equal);
                jobs.into_iter().try_for_each(|job| job(&mut out)).map(|()| out)
            })?;
            self.thread = Some((sender, writing));
        }
        match (&mut self.here, &self.thread) {
            (Some(out), _) => job(out),
            (_, Some((sender, _))) if sender.send(Box::new(job)).is_ok() => Ok(()),
            _ => self.finish().map(drop),
        }
    }

    /// Waits for all jobs, and gives the writer back.
    ///
    /// # Errors
    /// Those of the first job that failed; a broken pipe once that was told, or the writer was given.
    pub fn finish(&mut self) -> io::Result<W> {
        let Some((sender, writing)) = self.thread.take() else {
            return self.here.take().ok_or_else(|| io::ErrorKind::BrokenPipe.into());
        };
        drop(sender);
        writing.join().unwrap_or_else(|panic| resume_unwind(panic))
    }
}

impl<W> Drop for Behind<W> {
    /// Nothing is written after this: the next attempt may take the file's name.
    fn drop(&mut self) {
        if let Some((sender, writing)) = self.thread.take() {
            drop(sender);
            let _ = writing.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jobs_run_in_order_and_the_first_failure_is_never_missed() {
        let test = || {
            give_way_to_others(Priority::Equal);
            for fails_at in [None, Some(0), Some(50), Some(99)] {
                let mut behind = Behind::new(Vec::new());
                let handed = (0..100).try_for_each(|n| {
                    behind.run(move |out| match fails_at == Some(n) {
                        true => Err(io::ErrorKind::StorageFull.into()),
                        false => out.write_all(&[n]),
                    })
                });
                let written = handed.and_then(|()| behind.finish()).map_err(|error| error.kind());
                assert_eq!(
                    written,
                    fails_at.map_or(Ok((0..100).collect()), |_| Err(io::ErrorKind::StorageFull))
                );
                assert!(behind.run(|_| Ok(())).is_err());
            }
        };
        thread::spawn(test).join().unwrap();
    }

    #[test]
    fn all_bytes_arrive_in_order_or_the_writers_own_error_is_given() {
        let test = || {
            give_way_to_others(Priority::Equal);
            let bytes: Vec<u8> = (0..2_000_001u32).flat_map(u32::to_le_bytes).collect();
            let produce = |out: &mut dyn Write| bytes.chunks(17_001).try_for_each(|part| out.write_all(part));
            let mut out = Vec::new();
            write_behind(&mut out, produce).unwrap().unwrap();
            assert!(out == bytes);
            for room in [0, PIECE_BYTES + 1, bytes.len() - 1] {
                let full = write_behind(&mut &mut out[..room], produce).unwrap_err();
                assert_eq!(full.kind(), io::ErrorKind::WriteZero, "room for {room} bytes");
            }
        };
        thread::spawn(test).join().unwrap();
    }
}
