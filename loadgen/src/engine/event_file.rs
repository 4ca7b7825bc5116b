//! Finds the events of a file as `scribe import --stream` does. Requests carry a line an event, so the line breaks of
//! indented JSON become spaces.

use std::{
    collections::BTreeSet,
    fs::File,
    io::{self, BufRead, Cursor, Read},
    mem,
    path::Path,
    sync::{
        OnceLock,
        mpsc::{Receiver, sync_channel},
    },
    thread,
};

use base::wire::text::Declared;
use input::events::split::{Emit, Splitter};
use types::error::{Code, Error};

const PIECE_BYTES: usize = 256 << 10;

/// `--encoding`, which holds for the whole process.
pub static ENCODING: OnceLock<Declared> = OnceLock::new();

pub fn encoding() -> Declared {
    ENCODING.get().copied().flatten()
}

/// Gives `take` each event until it returns false. Returns the splitter's warnings.
pub fn for_each(path: &Path, take: &mut dyn FnMut(&[u8]) -> bool) -> io::Result<BTreeSet<String>> {
    let (mut warnings, mut is_stopped) = (BTreeSet::new(), false);
    let mut emit = |event: &[u8], _| {
        is_stopped =
            if memchr::memchr(b'\n', event).is_none() { !take(event) } else { !take(&one_line(event)) };
        if is_stopped { Err(Error::new(Code::TooLarge, "enough events")) } else { Ok(()) }
    };
    let outcome = input::files::for_each_member(File::open(path)?, &mut |member, text| {
        let mut splitter =
            Splitter::new(input::files::layout(member.map_or(path, Path::new))).in_encoding(encoding());
        let outcome = split(text, &mut splitter, &mut emit);
        warnings.extend(splitter.take_warnings());
        outcome
    });
    if is_stopped { Ok(warnings) } else { outcome.map(|()| warnings) }
}

fn split(text: &mut dyn BufRead, splitter: &mut Splitter, emit: &mut Emit<'_>) -> io::Result<()> {
    loop {
        let piece = text.fill_buf()?;
        let count = piece.len();
        if count == 0 {
            return splitter.end(emit).map_err(io::Error::other);
        }
        splitter.push(piece, emit).map_err(io::Error::other)?;
        text.consume(count);
    }
}

fn one_line(event: &[u8]) -> Vec<u8> {
    event.iter().map(|byte| if matches!(byte, b'\n' | b'\r') { b' ' } else { *byte }).collect()
}

/// A line for each event of a file that is too large for memory. A thread reads ahead.
pub struct Lines {
    pieces: Receiver<io::Result<Vec<u8>>>,
    piece: Cursor<Vec<u8>>,
}

impl Lines {
    pub fn open(path: &Path) -> Self {
        let (sender, pieces) = sync_channel(4);
        let path = path.to_owned();
        thread::spawn(move || {
            let mut piece = Vec::new();
            let outcome = for_each(&path, &mut |event| {
                piece.extend_from_slice(event);
                piece.push(b'\n');
                piece.len() < PIECE_BYTES || sender.send(Ok(mem::take(&mut piece))).is_ok()
            });
            // The reader may have gone.
            let _ = sender.send(outcome.map(|_| piece));
        });
        Self { pieces, piece: Cursor::default() }
    }
}

impl Read for Lines {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.piece.fill_buf()?.is_empty()
            && let Ok(piece) = self.pieces.recv()
        {
            self.piece = Cursor::new(piece?);
        }
        self.piece.read(out)
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, io::Write};

    use flate2::{Compression, write::GzEncoder};

    use super::*;

    fn gzip(bytes: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(bytes).unwrap();
        encoder.finish().unwrap()
    }

    #[test]
    fn events_are_unwrapped_split_and_given_as_lines() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let lines = |bytes: &[u8]| {
            fs::write(&file, bytes).unwrap();
            io::read_to_string(Lines::open(file.path()))
        };
        let packed = gzip(&gzip(&b"{\"Records\":[{\"a\":\n1},{}]}".repeat(30_000)));
        assert!(lines(&packed).unwrap() == "{\"a\": 1}\n{}\n".repeat(30_000));
        let mut count = 0;
        let mut take_three = |_: &[u8]| {
            count += 1;
            count < 3
        };
        for_each(file.path(), &mut take_three).unwrap();
        assert_eq!(count, 3);
        assert!(lines(&packed[..packed.len() - 1]).unwrap_err().to_string().contains("truncated"));
        assert!(lines(b"ElfFile\0\n").unwrap_err().to_string().contains("evtx"));
    }
}
