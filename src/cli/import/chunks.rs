//! The input files, one after the other, in the chunks in which they are sent.
//!
//! A resumed import must find the chunks of the run before. The boundaries in regular files follow from their content.
//! Those in a pipe depend on timing, so the journal records them and [`Cutting::cuts`] replays them.

use std::{
    collections::VecDeque,
    fs::File,
    io::{self, BufRead, Read},
    os::fd::AsFd,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
        mpsc::{self, Receiver, RecvTimeoutError, SyncSender},
    },
    thread,
    time::Duration,
};

use base::wire::push_frame;
use bytes::Bytes;
use store::state::batch::Draft;
use tokio::time::Instant;
use types::{
    Op,
    error::{Error, Result},
};

use super::{
    args::{ImportArgs, is_pipe, member_name},
    backfill::Warnings,
    csv::malformed,
    decoder::{Decoder, Findings},
    doubt::Doubt,
};

/// A chunk ends with the piece of the file that makes it this large. A value may be larger still.
const CHUNK_BYTES: usize = 4 << 20;

/// How much of the file is read at a time.
const PIECE_BYTES: usize = 256 << 10;

/// The longest that a record from a pipe waits for its chunk to fill.
const LINGER: Duration = Duration::from_millis(200);

/// One record as the file has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Operation {
    pub(super) op: Op,
    pub(super) key: Vec<u8>,
    pub(super) value: Vec<u8>,
}

/// Records that are sent together.
#[derive(Debug)]
pub(super) struct Chunk {
    pub(super) draft: Draft,
    /// As a batch.
    pub(super) frames: Bytes,
    /// How many.
    pub(super) records: u64,
    pub(super) first: Operation,
    pub(super) last: Operation,
}

impl Chunk {
    fn of(draft: Draft) -> Result<Option<Self>> {
        let owned =
            |(op, key, value): (Op, &[u8], &[u8])| Operation { op, key: key.to_vec(), value: value.to_vec() };
        let (Some(first), Some(last)) = (draft.operations().next(), draft.operations().last()) else {
            return Ok(None);
        };
        let mut frames = Vec::with_capacity(draft.bytes());
        for (op, key, value) in draft.operations() {
            push_frame(&mut frames, op, key, value).map_err(|_| malformed("a record is too long"))?;
        }
        let (first, last) = (owned(first), owned(last));
        Ok(Some(Self { frames: frames.into(), records: draft.len() as u64, first, last, draft }))
    }
}

/// Where chunks end, apart from their size.
#[derive(Debug, Default)]
pub(super) struct Cutting {
    /// The record counts at which an earlier run ended its chunks, ascending.
    pub(super) cuts: VecDeque<u64>,
    /// Whether a chunk also ends after [`LINGER`].
    pub(super) is_timed: bool,
    /// Set to end the input after the complete records that have arrived.
    pub(super) stop: Arc<AtomicBool>,
}

/// The file being read. It has a thread of its own, because a read from a pipe cannot time out.
struct Source {
    pieces: Receiver<io::Result<Piece>>,
    /// `None` between the members of a tar archive.
    decoder: Option<Decoder>,
}

enum Piece {
    /// The file's text begins, or that of the member with this name.
    Start(Option<String>),
    Text(Vec<u8>),
    EndOfFile,
}

/// The chunks of all files.
pub(super) struct Chunks {
    args: ImportArgs,
    files: VecDeque<PathBuf>,
    /// The path of `source`, and the member being read.
    path: PathBuf,
    member: Option<String>,
    source: Option<Source>,
    cutting: Cutting,
    is_resumed: bool,
    pending: Draft,
    /// Records in the chunks so far.
    records: u64,
    /// `None` if they are not shown.
    warnings: Option<Warnings>,
}

impl Chunks {
    /// `-` is standard input.
    pub(super) fn new(args: &ImportArgs, files: Vec<PathBuf>, cutting: Cutting) -> Self {
        let (path, pending) = (PathBuf::new(), Draft::new());
        let (args, files, warnings) = (args.clone(), files.into(), Some(Warnings::default()));
        let is_resumed = !cutting.cuts.is_empty();
        Self {
            args,
            files,
            path,
            member: None,
            source: None,
            cutting,
            is_resumed,
            pending,
            records: 0,
            warnings,
        }
    }

    /// Reads to the end, and gives how many records there are.
    ///
    /// # Errors
    /// The first line that is no record.
    pub(super) fn count(mut self, mut counted: impl FnMut(u64)) -> Result<u64> {
        self.warnings = None;
        while !self.next_draft()?.is_empty() {
            counted(self.records);
        }
        Ok(self.records)
    }

    /// The operations of the next chunk; none at the end of the input.
    fn next_draft(&mut self) -> Result<Draft> {
        let wanted = self.cutting.cuts.pop_front().map(|cut| cut.saturating_sub(self.records) as usize);
        self.fill(wanted)
            .map_err(|error| Error::new(error.code(), format!("{}: {}", self.name(), error.message())))?;
        let mut draft = std::mem::take(&mut self.pending);
        match wanted {
            Some(wanted) if wanted < draft.len() => (draft, self.pending) = split(&draft, wanted)?,
            Some(wanted) if wanted > draft.len() && self.is_stopped() => draft = Draft::new(),
            _ => {}
        }
        self.records += draft.len() as u64;
        Ok(draft)
    }

    fn is_stopped(&self) -> bool {
        self.cutting.stop.load(Ordering::Relaxed)
    }

    /// Reads until `wanted` records are pending or, without that number, until a chunk is due.
    fn fill(&mut self, wanted: Option<usize>) -> Result<()> {
        let (mut due, mut is_last_round) = (Instant::now() + LINGER, self.is_stopped());
        while wanted.map_or(self.pending.bytes() < CHUNK_BYTES, |wanted| self.pending.len() < wanted)
            && self.read_piece(due)?
        {
            if Instant::now() < due {
                continue;
            }
            if is_last_round {
                break;
            }
            if self.cutting.is_timed {
                self.flush()?;
                if wanted.is_none() && !self.pending.is_empty() {
                    break;
                }
            }
            // One more round after a signal collects what is still in the pipe.
            (due, is_last_round) = (Instant::now() + LINGER, self.is_stopped());
        }
        if is_last_round {
            self.flush()?;
            self.source = None;
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<()> {
        let decoder = self.source.as_mut().and_then(|source| source.decoder.as_mut());
        decoder.map_or(Ok(()), |decoder| decoder.flush(&mut self.pending))
    }

    /// Decodes the next piece if it arrives before `due`. Returns false at the end of the input.
    fn read_piece(&mut self, due: Instant) -> Result<bool> {
        let Some(mut source) = self.source.take().or_else(|| self.open_next()) else { return Ok(false) };
        match source.pieces.recv_timeout(due.saturating_duration_since(Instant::now())) {
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return Err(malformed("the reader thread failed")),
            Ok(Err(error)) => return Err(malformed(error.to_string())),
            Ok(Ok(Piece::EndOfFile)) => return Ok(true),
            Ok(Ok(Piece::Start(member))) => {
                source.decoder = Some(Decoder::new(
                    self.args.form(&self.path, member.as_deref(), self.args.rules),
                    self.args.encoding,
                ));
                self.member = member;
            }
            Ok(Ok(Piece::Text(piece))) => {
                if let Some(decoder) = source.decoder.take() {
                    source.decoder = self.decode(decoder, &piece)?;
                }
            }
        }
        self.source = Some(source);
        Ok(true)
    }

    /// Returns the decoder unless the piece is the last of its text.
    fn decode(&mut self, mut decoder: Decoder, piece: &[u8]) -> Result<Option<Decoder>> {
        decoder.push(piece, &mut self.pending)?;
        self.refuse_title(decoder.title())?;
        self.report(decoder.findings())?;
        if !is_last(piece, self.cutting.is_timed) {
            return Ok(Some(decoder));
        }
        // Ctrl-C also ends the writer of a pipe, perhaps in the middle of a line.
        if self.is_stopped() {
            decoder.flush(&mut self.pending)?;
        } else {
            let mut findings = decoder.finish(&mut self.pending)?;
            self.refuse_title(findings.title.take())?;
            self.report(findings)?;
        }
        Ok(None)
    }

    /// A resumed import goes on as it has begun.
    fn refuse_title(&self, title: Option<String>) -> Result<()> {
        title.filter(|_| !self.is_resumed).map_or(Ok(()), |why| Err(malformed(why)))
    }

    fn open_next(&mut self) -> Option<Source> {
        let path = self.files.pop_front().filter(|_| !self.is_stopped())?;
        (self.path, self.member) = (path.clone(), None);
        let (sender, pieces) = mpsc::sync_channel(1);
        let (is_events, is_timed) = (self.args.stream.is_some(), self.cutting.is_timed);
        thread::spawn(move || {
            let end = read_file(&path, is_events, is_timed, &sender).map(|()| Piece::EndOfFile);
            // The receiver is gone if the import has failed already.
            let _ = sender.send(end);
        });
        Some(Source { pieces, decoder: None })
    }

    fn name(&self) -> String {
        member_name(&self.path, self.member.as_deref())
    }

    fn report(&mut self, findings: Findings) -> Result<()> {
        if let Some(doubt) = findings
            .doubt
            .as_ref()
            .filter(|_| !self.is_resumed && self.warnings.is_some() && self.records == 0)
            && is_refused(doubt, &self.path)
        {
            return Err(malformed(doubt.advice()));
        }
        for warning in findings.into_warnings() {
            let name = self.name();
            if let Some(shown) = &mut self.warnings {
                shown.add(&name, &warning);
            }
        }
        Ok(())
    }
}

/// A refusal would end a running program and lose its output, so only what comes from a file is refused.
pub(super) fn is_refused(doubt: &Doubt, path: &Path) -> bool {
    doubt.is_of_file || !is_pipe(path) || path == Path::new("-") && is_stdin_a_file()
}

fn is_stdin_a_file() -> bool {
    let stdin = io::stdin().as_fd().try_clone_to_owned();
    stdin.and_then(|stdin| File::from(stdin).metadata()).is_ok_and(|about| about.is_file())
}

impl Iterator for Chunks {
    type Item = Result<Chunk>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_draft().and_then(Chunk::of).transpose()
    }
}

/// Sends a file's bytes as they arrive if `is_timed`, and otherwise in whole pieces, which are the same in each run.
fn read_file(
    path: &Path,
    is_events: bool,
    is_timed: bool,
    pieces: &SyncSender<io::Result<Piece>>,
) -> io::Result<()> {
    let send = |piece| pieces.send(Ok(piece)).map_err(|_| io::Error::other("the import has ended"));
    let mut read = |member: Option<&str>, text: &mut dyn BufRead| {
        send(Piece::Start(member.map(str::to_owned)))?;
        loop {
            let bytes = if is_timed { text.fill_buf()?.len() } else { PIECE_BYTES };
            let mut piece = Vec::with_capacity(bytes);
            (&mut *text).take(bytes as u64).read_to_end(&mut piece)?;
            let is_last = is_last(&piece, is_timed);
            send(Piece::Text(piece))?;
            if is_last {
                return Ok(());
            }
        }
    };
    let file: Box<dyn Read + Send> =
        if path == Path::new("-") { Box::new(io::stdin()) } else { Box::new(File::open(path)?) };
    if is_events {
        let mut warnings = super::backfill::Warnings::default();
        let warn = &mut |member: &str, warning: &str| warnings.add(member, warning);
        input::files::for_each_chosen(file, &mut input::files::Choice { excluded: &[], warn }, &mut read)
    } else {
        read(None, &mut input::files::decompress(file)?)
    }
}

fn is_last(piece: &[u8], is_timed: bool) -> bool {
    if is_timed { piece.is_empty() } else { piece.len() < PIECE_BYTES }
}

/// The first `count` operations, and the rest.
fn split(draft: &Draft, count: usize) -> Result<(Draft, Draft)> {
    let (mut head, mut tail) = (Draft::new(), Draft::new());
    for (op, key, value) in draft.operations() {
        let part = if head.len() < count { &mut head } else { &mut tail };
        match op {
            Op::Put => part.put(key, value)?,
            Op::Delete => part.delete(key)?,
        }
    }
    Ok((head, tail))
}
