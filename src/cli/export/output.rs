//! Where an export goes: encodes records, compresses them, and writes them to a pipe, a file or numbered files.

use std::{
    collections::VecDeque,
    fs::{self, DirBuilder},
    io, mem,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use base::sender::SenderRuns;
use client::TypedRows;
use types::{Op, Record};

use super::{
    content::Content,
    format::{Compression, FileFormat, Layout},
    job::Job,
    lines::Lines,
    parse::split_lines,
    part::{Part, Place},
    row_groups::Encoder,
    source::Batch,
    tabulate::{RecordColumns, TypedColumns, check_sender},
};
use crate::Failure;

/// Text is compressed and written once this much has gathered.
const BUFFER_BYTES: usize = 1 << 20;

/// From this size on, lines that need no compression are written without gathering them.
const DIRECT_BYTES_MIN: usize = 32 << 10;

/// Rows that need no compression are written once this much has gathered, while the processor's cache has them.
const ROWS_BYTES: usize = 60 << 10;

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
    content: Content,
    files: Files<'a>,
}

/// The bytes of an export, on their way to its target.
struct Files<'a> {
    target: Target<'a>,
    format: FileFormat,
    /// What each text file begins with.
    header: Vec<u8>,
    /// The encoder of the current file, if that is Parquet and its columns are known.
    encoder: Option<Encoder>,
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
    pub(super) fn new(target: Target<'a>, format: FileFormat, mut content: Content) -> Self {
        let records = if let Target::File(part) = &target { part.saved().records } else { 0 };
        let mut files = Files {
            target,
            format,
            header: content.header(),
            encoder: if let Content::Records(columns) = &content {
                Some(Encoder::new(columns.schema()))
            } else {
                None
            },
            buffer: Vec::new(),
            compressing: VecDeque::new(),
            compressors: base::threads::processors().min(COMPRESSORS_MAX),
            line: Vec::new(),
            file_bytes: 0,
            records,
        };
        match (files.cursor(), &mut content) {
            (None, _) => files.begin_file(),
            (Some(place), Content::RowLines(lines)) => lines.doubts.differences = place.differences,
            (Some(_), _) => {}
        }
        Self { content, files }
    }

    pub(super) const fn records(&self) -> u64 {
        self.files.records
    }

    /// Where a run of the same command resumes.
    pub(super) fn cursor(&self) -> Option<Place> {
        self.files.cursor()
    }

    /// The finished files of a split export.
    pub(super) fn parts(&self) -> &[PathBuf] {
        if let Target::Split(_, split) = &self.files.target { &split.finished } else { &[] }
    }

    /// Adds records, behind which the export continues at `cursor`.
    pub(super) fn add(&mut self, batch: &Batch, cursor: Option<Place>) -> Result<(), Failure> {
        let Self { content, files } = self;
        // Parquet cannot be resumed: the footer of the file is only in memory.
        let mut cursor = cursor.filter(|_| files.format.layout != Layout::Parquet);
        match (batch, content) {
            (Batch::Records(records, senders), Content::Lines(lines)) => {
                files.add_records(lines, records, senders)?
            }
            (Batch::Records(records, senders), Content::Records(columns)) => {
                for record in records {
                    files.count_row(RecordColumns::row_bytes(record))?;
                    if let Some(encoder) = &mut files.encoder {
                        let own_us = columns.own_us(record);
                        columns.add(record, senders.of(record.seq), own_us, &mut encoder.group)?;
                        encoder.write_if_full(&mut files.buffer)?;
                    }
                }
            }
            (Batch::Rows(rows), Content::RowLines(lines)) => {
                lines.begin_page(rows)?;
                let (page, is_direct) = (&rows.json()[..], files.format.compression == Compression::None);
                rows.each(|row| {
                    if is_direct && files.buffer.len() >= ROWS_BYTES {
                        files.flush(None)?;
                    }
                    files.add_rendered(|out| {
                        lines.add(page, row, out);
                        Ok(())
                    })
                })?;
                cursor = cursor.map(|place| Place { differences: lines.doubts.differences, ..place });
                if is_direct && !page.is_empty() {
                    return Ok(files.flush(cursor.map(|cursor| (files.records, cursor)))?);
                }
            }
            (Batch::Rows(rows), Content::Typed(columns)) => {
                let pages = columns.take(Some(rows))?;
                files.add_typed(columns, &pages)?;
            }
            (Batch::Lines(lines), _) if matches!(files.target, Target::Split(..)) => {
                split_lines(lines).try_for_each(|line| files.add_line(line))?;
            }
            (Batch::Lines(lines), _) => {
                files.records += memchr::memchr_iter(b'\n', lines).count() as u64;
                if files.format.compression == Compression::None && lines.len() >= DIRECT_BYTES_MIN {
                    files.flush(None)?;
                    return Ok(files.target.write(lines, cursor.map(|cursor| (files.records, cursor)))?);
                }
                files.buffer.extend_from_slice(lines);
            }
            _ => {
                return Err(Failure::Undecided("the export has read what its format cannot hold".to_owned()));
            }
        }
        if files.buffer.len() >= BUFFER_BYTES {
            files.flush(cursor.map(|cursor| (files.records, cursor)))?;
        }
        Ok(())
    }

    /// Ends the export. One without records takes the place of a longer file only if `check_empty` passes.
    pub(super) fn finish(
        &mut self,
        check_empty: impl FnOnce() -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let Self { content, files } = self;
        if let Content::Typed(columns) = content {
            let pages = columns.take(None)?;
            files.add_typed(columns, &pages)?;
        }
        files.write_rest()?;
        if files.records == 0 && matches!(&files.target, Target::File(part) if part.is_shorter()) {
            check_empty()?;
        }
        files.name_file()?;
        content.warn();
        Ok(())
    }

    /// Ends a failed export, leaving nothing that looks complete.
    pub(super) fn abandon(mut self, failure: Failure) -> Failure {
        if let Target::File(part) = &mut self.files.target {
            // If this fails too, an earlier step counts.
            let _ = part.wait_until_saved();
        }
        for path in self.parts() {
            let _ = fs::remove_file(path);
        }
        match &self.files.target {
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

impl Files<'_> {
    fn cursor(&self) -> Option<Place> {
        if let Target::File(part) = &self.target { part.saved().place() } else { None }
    }

    fn add_records(
        &mut self,
        lines: &mut Lines,
        records: &[Record],
        senders: &SenderRuns,
    ) -> Result<(), Failure> {
        for record in records {
            let sender = senders.of(record.seq);
            if self.format.has_senders {
                check_sender(record, sender)?;
            }
            if self.format.layout != Layout::Values || record.op != Op::Delete {
                self.add_rendered(|out| lines.add(record, sender, out))?;
            }
        }
        Ok(())
    }

    /// Adds the pages that [`TypedColumns::take`] has given.
    fn add_typed(&mut self, columns: &mut TypedColumns, pages: &[TypedRows]) -> Result<(), Failure> {
        if self.encoder.is_none() {
            self.encoder = columns.schema().map(Encoder::new);
        }
        for page in pages {
            page.each(|row| -> Result<(), Failure> {
                self.count_row(row.bytes)?;
                if let Some(encoder) = &mut self.encoder {
                    columns.add(page, row, &mut encoder.group)?;
                    encoder.write_if_full(&mut self.buffer)?;
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    #[inline]
    fn add_rendered(
        &mut self,
        render: impl FnOnce(&mut Vec<u8>) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        // Only a split export has to know the size of a line before it chooses the file.
        if !matches!(self.target, Target::Split(..)) {
            self.records += 1;
            return render(&mut self.buffer);
        }
        let mut line = mem::take(&mut self.line);
        line.clear();
        render(&mut line)?;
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
        self.buffer.extend_from_slice(&self.header);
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
        if let Some(encoder) = &mut self.encoder {
            self.buffer.extend(encoder.finish()?);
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
}
