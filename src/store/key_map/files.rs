//! The map's directory: one file for each merged run, named `START-END.run`.
//!
//! ```text
//! tile … ‖ for each tile: first row (16), root (32), two checksums (16) ‖ start (8) ‖ "SCRKMAP1" ‖ xxh3 (8)
//! ```
//!
//! The last checksum is of all that follows the tiles. A file of another version counts as damaged, and is rebuilt.

use std::{
    io,
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

use base::env::{File, Io, OpenMode};
use proof::key_map::{MERGED_RUNS, Row};
use types::error::{Code, Error, Result};
use xxhash_rust::xxh3::xxh3_64;

use super::{
    run::{Run, Store},
    tile::{self, Summary, TILE_BYTES, TILE_ROWS},
};

const MAGIC: &[u8; 8] = b"SCRKMAP1";
const END_BYTES: usize = 24;

/// A file is synced after so many tiles, 4 MiB, because the log's syncs queue behind a large one.
const SYNC_TILES: usize = 32;

#[derive(Clone, Debug)]
pub struct Files {
    io: Arc<dyn Io>,
    dir: PathBuf,
    free_bytes_min: u64,
}

impl Files {
    pub fn new(io: Arc<dyn Io>, dir: &Path, free_bytes_min: u64) -> Self {
        Self { io, dir: dir.to_owned(), free_bytes_min }
    }

    /// Opens the runs that follow each other from position 0 and are, or are part of, runs of the cover of `size`.
    /// Removes all other files of runs.
    pub fn open_prefix(&self, size: u64) -> Result<Vec<Run>> {
        let failed = |error| Error::io(format!("opening the key map in {}", self.dir.display()), &error);
        self.io.create_dir_all(&self.dir).map_err(failed)?;
        let mut unused = self.io.list(&self.dir).map_err(failed)?;
        unused.retain(|name| name.ends_with(".run") || name.ends_with(".tmp"));
        let (mut runs, mut at) = (Vec::new(), 0);
        // Lengths never grow along the prefix: each tier goes on where its last run ends.
        for length in MERGED_RUNS {
            while at + length + length / 4 <= size
                && let Some(found) = unused.iter().position(|name| *name == name_of(&(at..at + length)))
                && let Some(run) = self.open_run(at..at + length).map_err(failed)?
            {
                unused.swap_remove(found);
                runs.push(run);
                at += length;
            }
        }
        unused.iter().try_for_each(|name| self.io.remove(&self.dir.join(name))).map_err(failed)?;
        Ok(runs)
    }

    /// None if the file is damaged.
    fn open_run(&self, range: Range<u64>) -> io::Result<Option<Run>> {
        let path = self.dir.join(name_of(&range));
        let file = RunFile { file: self.io.open(&path, OpenMode::Read)?, io: self.io.clone(), path };
        let count = tiles_of(&range);
        let footer = file.read((count * TILE_BYTES) as u64, count * Summary::BYTES + END_BYTES);
        let tiles = footer.ok().and_then(|footer| {
            let tiles: Vec<Summary> = footer.as_chunks().0.iter().map(Summary::decode).collect();
            (footer_of(range.start, &tiles) == footer).then_some(tiles)
        });
        if tiles.is_none() {
            base::warn!(file = %file.path.display(), "a file of the key map is damaged; rebuilding it");
        }
        Ok(tiles.map(|tiles| Run::new(range, Store::File(file), tiles)))
    }

    /// Begins the file of a run.
    pub fn create(&self, range: Range<u64>) -> Result<RunWriter> {
        let path = self.dir.join(name_of(&range)).with_extension("tmp");
        let failed = |error| Error::io(format!("creating {}", path.display()), &error);
        let file = self.io.open(&path, OpenMode::Buffered).map_err(failed)?;
        let file = RunFile { io: self.io.clone(), path, file };
        Ok(RunWriter { files: self.clone(), range, file, tiles: Vec::new(), buffer: Vec::new() })
    }

    /// The ledger's own writes need the rest of the disk.
    fn check_room(&self, bytes: u64) -> Result<()> {
        let dir = self.dir.display();
        let free =
            self.io.free_bytes(&self.dir).map_err(|error| Error::io(format!("examining {dir}"), &error))?;
        let needed = self.free_bytes_min.saturating_add(bytes);
        if free < needed {
            let why = format!("the key map needs {} MiB of free space in {dir}", needed.div_ceil(1 << 20));
            return Err(Error::new(Code::DiskFull, why));
        }
        Ok(())
    }
}

fn name_of(range: &Range<u64>) -> String {
    format!("{:015}-{:015}.run", range.start, range.end)
}

const fn tiles_of(range: &Range<u64>) -> usize {
    (range.end - range.start) as usize / TILE_ROWS
}

fn footer_of(start: u64, tiles: &[Summary]) -> Vec<u8> {
    let mut footer = Vec::with_capacity(tiles.len() * Summary::BYTES + END_BYTES);
    tiles.iter().for_each(|tile| tile.encode(&mut footer));
    footer.extend_from_slice(&start.to_be_bytes());
    footer.extend_from_slice(MAGIC);
    footer.extend_from_slice(&xxh3_64(&footer).to_be_bytes());
    footer
}

#[derive(Clone, Debug)]
pub struct RunFile {
    io: Arc<dyn Io>,
    path: PathBuf,
    file: Arc<dyn File>,
}

impl RunFile {
    pub fn read(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        self.file.read_at(&mut bytes, offset)?;
        Ok(bytes)
    }

    pub fn remove(&self) {
        // The next opening of the map removes what is left.
        let _ = self.io.remove(&self.path);
    }
}

/// Writes a run under a temporary name, which is removed unless the run is finished.
#[derive(Debug)]
pub struct RunWriter {
    files: Files,
    range: Range<u64>,
    file: RunFile,
    tiles: Vec<Summary>,
    buffer: Vec<u8>,
}

impl RunWriter {
    pub const fn rows_written(&self) -> u64 {
        (self.tiles.len() * TILE_ROWS) as u64
    }

    /// Appends the rows of one whole tile.
    pub fn push(&mut self, rows: &[Row]) -> Result<()> {
        let written = self.tiles.len();
        if written.is_multiple_of(SYNC_TILES) {
            self.files.check_room(((tiles_of(&self.range) - written) * TILE_BYTES) as u64)?;
            if written > 0 {
                self.file.file.sync().map_err(|error| self.failed(&error))?;
            }
        }
        self.buffer.clear();
        self.tiles.push(tile::encode(rows, &mut self.buffer));
        self.file
            .file
            .write_at(&self.buffer, (written * TILE_BYTES) as u64)
            .map_err(|error| self.failed(&error))
    }

    pub fn finish(mut self) -> Result<Run> {
        let (Files { io, dir, .. }, file) = (&self.files, &self.file.file);
        let path = dir.join(name_of(&self.range));
        file.write_at(&footer_of(self.range.start, &self.tiles), (self.tiles.len() * TILE_BYTES) as u64)
            .and_then(|()| file.sync())
            .and_then(|()| io.rename(&self.file.path, &path))
            .and_then(|()| io.sync_dir(dir))
            .map_err(|error| self.failed(&error))?;
        let store = Store::File(RunFile { path, ..self.file.clone() });
        Ok(Run::new(self.range.clone(), store, std::mem::take(&mut self.tiles)))
    }

    fn failed(&self, error: &io::Error) -> Error {
        Error::io(format!("writing {}", self.file.path.display()), error)
    }
}

impl Drop for RunWriter {
    fn drop(&mut self) {
        self.file.remove();
    }
}
