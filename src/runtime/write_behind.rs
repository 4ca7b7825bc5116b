//! Lets a second thread write what the first produces, so that neither the disk nor the processor waits for the other.

use std::{
    io::{self, Write},
    mem,
    panic::resume_unwind,
    thread,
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

#[cfg(test)]
mod tests {
    use super::*;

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
