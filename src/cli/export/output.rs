//! Where an export goes: encodes records, compresses them, and writes them to a pipe, a file or numbered files.

use std::{
    collections::VecDeque,
    fs::{self, DirBuilder},
    io, mem,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use base::sender::Sender;
use types::{Op, Record};

use super::{
    columns::{Columns, row_bytes},
    format::{Compression, FileFormat, Layout},
    job::Job,
    lines::Lines,
    parse::split_lines,
    part::{Part, Place},
    source::Batch,
};
use crate::{Failure, bar, table::Table};

/// Text is compressed and written once this much has gathered.
const BUFFER_BYTES: usize = 1 << 20;

/// From this size on, lines that need no compression are written without gathering them.
const DIRECT_BYTES_MIN: usize = 32 << 10;

/// Most buffers that are compressed at a time.
const COMPRESSORS_MAX: usize = 8;

/// How many records the output has up to some byte, and the cursor behind them; none if it cannot resume there.
type Progress = Option<(u64, Place)>;

pub(super) enum Target<'a> {
    Pipe(&'a mut dyn FnMut(&[u8]) -> io::Result<()>),
    File(Part),
    /// The current one of several files.
    Split(Part, Split),
}

/// The numbered files of `--split`.
pub(super) struct Split {
    stem: PathBuf,
    endings: Vec<PathBuf>,
    bytes_max: u64,
    finished: Vec<PathBuf>,
}

impl Target<'_> {
    /// Files named like `path`, with a number before the endings.
    pub(super) fn split(path: &Path, format: FileFormat, bytes_max: u64) -> Result<Self, Failure> {
        let mut split = Split { stem: path.to_owned(), endings: Vec::new(), bytes_max, finished: Vec::new() };
        for _ in 0..=u8::from(format.compression != Compression::None) {
            split.endings.extend(split.stem.extension().map(PathBuf::from));
            split.stem.set_extension("");
        }
        if let Some(dir) = path.parent() {
            create_private_dir(dir)?;
        }
        Ok(Self::Split(split.open_next()?, split))
    }

    fn write(&mut self, bytes: &[u8], progress: Progress) -> io::Result<()> {
        match self {
            Self::Pipe(write) => write(bytes),
            Self::Split(part, _) => part.write(bytes),
            Self::File(part) => {
                part.write(bytes)?;
                progress.map_or(Ok(()), |(records, cursor)| part.save(records, cursor))
            }
        }
    }
}

impl Split {
    fn current_path(&self) -> PathBuf {
        let mut name = self.stem.clone().into_os_string();
        name.push(format!("-{:05}", self.finished.len()));
        for ending in self.endings.iter().rev() {
            name.push(".");
            name.push(ending);
        }
        name.into()
    }

    fn open_next(&self) -> Result<Part, Failure> {
        let path = self.current_path();
        if path.exists() {
            return Err(Failure::Usage(format!(
                "{} exists: remove the parts of the earlier export or choose another name, so that the two do not mix",
                path.display()
            )));
        }
        open_part(&path, "")
    }
}

pub(super) fn unwritable(path: &Path, error: &io::Error) -> Failure {
    Failure::Undecided(format!("cannot write {}: {error}", path.display()))
}

pub(super) fn open_part(path: &Path, asked: &str) -> Result<Part, Failure> {
    Part::open(path, asked).map_err(|error| unwritable(path, &error))
}

pub(super) fn create_private_dir(dir: &Path) -> Result<(), Failure> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(|error| unwritable(dir, &error))
}

pub(super) struct Output<'a> {
    target: Target<'a>,
    format: FileFormat,
    lines: Lines,
    /// The encoder of the current file, if that is Parquet.
    columns: Option<Columns>,
    /// Encoded, but not yet compressed or written.
    buffer: Vec<u8>,
    /// Buffers that are being compressed, the oldest first.
    compressing: VecDeque<(Job<Vec<u8>>, Progress)>,
    compressors: usize,
    /// Scratch space for one line.
    line: Vec<u8>,
    /// Size of the current file of a split export, before compression.
    file_bytes: u64,
    records: u64,
}

impl<'a> Output<'a> {
    pub(super) fn new(target: Target<'a>, format: FileFormat, table: Option<Table>) -> Self {
        let records = if let Target::File(part) = &target { part.saved().records } else { 0 };
        let mut output = Self {
            target,
            format,
            lines: Lines::new(format, table),
            columns: None,
            buffer: Vec::new(),
            compressing: VecDeque::new(),
            compressors: base::threads::processors().min(COMPRESSORS_MAX),
            line: Vec::new(),
            file_bytes: 0,
            records,
        };
        if output.cursor().is_none() {
            output.begin_file();
        }
        output
    }

    pub(super) const fn records(&self) -> u64 {
        self.records
    }

    /// Where a run of the same command resumes.
    pub(super) fn cursor(&self) -> Option<Place> {
        if let Target::File(part) = &self.target { part.saved().place() } else { None }
    }

    /// The finished files of a split export.
    pub(super) fn parts(&self) -> &[PathBuf] {
        if let Target::Split(_, split) = &self.target { &split.finished } else { &[] }
    }

    /// Adds records, behind which the export continues at `cursor`.
    pub(super) fn add(&mut self, batch: &Batch, cursor: Option<Place>) -> Result<(), Failure> {
        // Parquet cannot be resumed: the footer of the file is only in memory.
        let cursor = cursor.filter(|_| self.columns.is_none());
        match batch {
            Batch::Records(records, senders) => {
                records.iter().try_for_each(|record| self.add_record(record, senders.of(record.seq)))?;
            }
            Batch::Rows(rows) => {
                rows.iter()
                    .try_for_each(|row| self.add_rendered(|lines, out| lines.add_cells(&row.cells, out)))?;
            }
            Batch::Lines(lines) if matches!(self.target, Target::Split(..)) => {
                split_lines(lines).try_for_each(|line| self.add_line(line))?;
            }
            Batch::Lines(lines) => {
                self.records += memchr::memchr_iter(b'\n', lines).count() as u64;
                if self.format.compression == Compression::None && lines.len() >= DIRECT_BYTES_MIN {
                    self.flush(None)?;
                    return Ok(self.target.write(lines, cursor.map(|cursor| (self.records, cursor)))?);
                }
                self.buffer.extend_from_slice(lines);
            }
        }
        if self.buffer.len() >= BUFFER_BYTES {
            self.flush(cursor.map(|cursor| (self.records, cursor)))?;
        }
        Ok(())
    }

    fn add_record(&mut self, record: &Record, sender: Sender<'_>) -> Result<(), Failure> {
        if self.format.has_senders && sender == Sender::Lost {
            return Err(Failure::Undecided(format!(
                "the sender of event {} was lost with a damaged segment, and this format cannot show that: omit \
                 --senders, or export NDJSON",
                record.seq
            )));
        }
        match self.format.layout {
            Layout::Values if record.op == Op::Delete => {}
            Layout::Parquet => {
                self.count_row(row_bytes(record))?;
                if let Some(columns) = &mut self.columns {
                    columns.add(record, sender, &mut self.buffer).map_err(io::Error::from)?;
                }
            }
            _ => self.add_rendered(|lines, out| lines.add(record, sender, out))?,
        }
        Ok(())
    }

    fn add_rendered(
        &mut self,
        render: impl FnOnce(&mut Lines, &mut Vec<u8>) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let mut line = mem::take(&mut self.line);
        line.clear();
        render(&mut self.lines, &mut line)?;
        self.add_line(&line)?;
        self.line = line;
        Ok(())
    }

    fn add_line(&mut self, line: &[u8]) -> Result<(), Failure> {
        self.count_row(line.len())?;
        self.buffer.extend_from_slice(line);
        Ok(())
    }

    /// Counts a row, in the next file if the current one has no room for it.
    fn count_row(&mut self, bytes: usize) -> Result<(), Failure> {
        let size = self.file_bytes + bytes as u64;
        if self.records > 0 && matches!(&self.target, Target::Split(_, split) if size > split.bytes_max) {
            self.write_rest()?;
            self.name_file()?;
            if let Target::Split(part, split) = &mut self.target {
                *part = split.open_next()?;
            }
            self.begin_file();
        }
        self.file_bytes += bytes as u64;
        self.records += 1;
        Ok(())
    }

    fn begin_file(&mut self) {
        self.columns = (self.format.layout == Layout::Parquet).then(|| Columns::new(self.format.has_senders));
        self.buffer.extend(self.lines.header());
        self.file_bytes = self.buffer.len() as u64;
    }

    fn flush(&mut self, progress: Progress) -> io::Result<()> {
        let compression = self.format.compression;
        if compression == Compression::None {
            self.target.write(&self.buffer, progress)?;
            self.buffer.clear();
            return Ok(());
        }
        self.write_compressed(self.compressors - 1)?;
        let bytes = mem::replace(&mut self.buffer, Vec::with_capacity(2 * BUFFER_BYTES));
        self.compressing.push_back((Job::start(move || compression.compress(bytes))?, progress));
        Ok(())
    }

    /// Waits for the oldest buffers and writes them, until `left_max` are left.
    fn write_compressed(&mut self, left_max: usize) -> io::Result<()> {
        let count = self.compressing.len().saturating_sub(left_max);
        self.compressing
            .drain(..count)
            .try_for_each(|(job, progress)| self.target.write(&job.wait()?, progress))
    }

    /// Completes the current file, which does not have its name yet.
    fn write_rest(&mut self) -> io::Result<()> {
        if let Some(columns) = self.columns.take() {
            self.buffer.extend(columns.finish()?);
        }
        // A file of no bytes is not valid gzip or zstd.
        if !self.buffer.is_empty() || self.records == 0 {
            self.flush(None)?;
        }
        self.write_compressed(0)
    }

    fn name_file(&mut self) -> io::Result<()> {
        match &mut self.target {
            Target::Pipe(_) => {}
            Target::File(part) => part.finish()?,
            Target::Split(part, split) => {
                part.finish()?;
                split.finished.push(split.current_path());
            }
        }
        Ok(())
    }

    /// Ends the export. One without records takes the place of a longer file only if `check_empty` passes.
    pub(super) fn finish(
        &mut self,
        check_empty: impl FnOnce() -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        self.write_rest()?;
        if self.records == 0 && matches!(&self.target, Target::File(part) if part.is_shorter()) {
            check_empty()?;
        }
        self.name_file()?;
        if let Some(warning) = self.lines.warning() {
            bar::say(&warning);
        }
        Ok(())
    }

    /// Ends a failed export, leaving nothing that looks complete.
    pub(super) fn abandon(mut self, failure: Failure) -> Failure {
        if let Target::File(part) = &mut self.target {
            // If this fails too, an earlier step counts.
            let _ = part.wait_until_saved();
        }
        for path in self.parts() {
            let _ = fs::remove_file(path);
        }
        match &self.target {
            // The partial export may be the only copy of the lost records.
            Target::File(part) if self.cursor().is_some() => match failure.history_lost() {
                Some(_) => failure.and(&format!(
                    "the partial export is kept, and cannot be resumed: move {} away, and run the command again",
                    part.draft().display()
                )),
                None => failure.and("the partial export is kept: run the same command again to resume"),
            },
            _ => failure.or_start_over(),
        }
    }
}
