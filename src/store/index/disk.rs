//! Rows in fjall's tables.
//!
//! ```text
//!  a run ─► table files, written and synced beside the others ─► one new list of tables names them ─► all visible
//!
//!  level 0   runs as they come   ─ 8 of them merged ─► level 1 ─ one run more for ─┐
//!  level 2   runs, newest first  ◄─────────────────────────────────────────────────┘ ─ 8 merged ─► level 3 …
//!  level 4, 6                                                                                          and so on
//! ```
//!
//! Takes runs, never single rows: nothing passes fjall's journal or its memtables, so there is nothing to sync but the
//! run itself, and a crash leaves either the list with the run or the one without it. This module does not own what a
//! run may be; it trusts the order that it has been promised.
//!
//! Runs are merged by tiers: a row is written once when it comes, and once more each time that there is eight times
//! as much, whatever keys there are. fjall's own levels would write a row of random key anew for every few that
//! come, the more of them the more there are: 48 million keys cost four times as much each as the first million
//! did. So fjall merges nothing by itself here, and is told what to merge. An index that it has merged itself is gone on
//! with: its levels are runs like others.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use base::{
    env::{
        Io,
        real::{RealIo, descriptors_max},
    },
    threads::budget,
};
use bytes::Bytes;
use fjall::{
    AbstractTree, Database, Keyspace, KeyspaceCreateOptions, LsmError, SeqNo, UserKey, UserValue,
    compaction::filter::{CompactionFilter, CompactionFilterResult, Context, Factory, ItemAccessor, Verdict},
    config::{
        BlockSizePolicy, BloomConstructionPolicy, CompressionPolicy, FilterPolicy, FilterPolicyEntry,
        PartitioningPolicy, RestartIntervalPolicy,
    },
};
use lsm_tree::compaction::{CompactionStrategy, MoveDown, PullDown};
use parking_lot::{Condvar, Mutex};

use super::{
    check_files::{Depth, check_files},
    error::{IndexError, Result},
    home::Home,
    range::KeyRange,
    row::{Newest, POSITION_KEY, Position, Row},
    rows::{CheckedRun, Rows, Scan},
};

/// Runs of a tier that are merged into one of the next. A lookup asks the filter of each run, and a row is written
/// once for each tier.
const TIER_RUNS: usize = 8;

/// Runs of the first tier that may wait to be merged: each is one more for a lookup to ask, and the list of tables has
/// a byte for their number. Merges stand behind all other work, so a long load gathers some.
const RUNS_MAX: usize = 64;

/// What a merge leaves free on the disk: until it is done, its runs are there twice.
const FREE_BYTES_MIN: u64 = 1 << 30;

/// How often a waiting run looks whether there is room.
const LOOK_EVERY: Duration = Duration::from_millis(5);

/// Levels that fjall's trees have.
const LEVELS: usize = 7;

/// Block size of the tables. Half and twice of it measured alike.
const BLOCK_BYTES: u32 = 4 << 10;

/// Every how many rows a block holds a whole key rather than what it does not share with the last whole one.
const RESTART_INTERVAL: u8 = 16;

/// One miss in a hundred asks a table in vain. Each bit more is an eighth of a byte a key, in cache and on
/// disk.
const FILTER_BITS_PER_KEY: f32 = 10.0;

/// Files that are kept open, where the process may have many.
const OPEN_FILES_MAX: u64 = 256;

/// Of all files that the process may have open, one in so many is kept for the index.
const OPEN_FILES_PART: u64 = 8;

/// Rows that are written between two looks at whether others wait, or the index is being closed.
const ROWS_BETWEEN_LOOKS: u32 = 1 << 10;

/// Whether runs are still taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Intake {
    Open,
    /// A run broke off. What it wrote so far lies beside the tables until the next start removes it.
    Broken,
    Closed,
}

/// The tables, open.
pub(super) struct OnDisk {
    home: Home,
    /// The keyspace's files belong to it.
    _database: Database,
    rows: Keyspace,
    intake: Mutex<Intake>,
    /// Notified when runs were merged, and when the index closes.
    changed: Condvar,
    /// Held by who merges.
    merging: Mutex<()>,
    free_bytes_min: u64,
    closed: Arc<AtomicBool>,
}

/// What is to be done next with the runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// All runs of the first level become one of the second, which has no others.
    Merge(u8, u8),
    /// The one run of the first level becomes the newest of the second.
    Move(u8, u8),
}

/// Decides it by how many runs each level has; nothing where enough is merged.
fn next_step(runs: [usize; LEVELS]) -> Option<Step> {
    // What was merged, by this program or by fjall itself, joins the tier below. The lowest first: nothing may pass
    // what is older.
    if let Some(level) = [5, 3, 1].into_iter().find(|&level| runs[usize::from(level)] > 0) {
        // Moved together, runs would lose their order.
        let is_one = runs[usize::from(level)] == 1;
        return Some(if is_one { Step::Move(level, level + 1) } else { Step::Merge(level, level) });
    }
    let full = [0, 2, 4, 6].into_iter().find(|&level| runs[usize::from(level)] >= TIER_RUNS)?;
    Some(Step::Merge(full, (full + 1).min(6)))
}

/// Lets a merge rest, and ends it when the index closes: fjall asks it about every row.
struct EndsWith(Arc<AtomicBool>);

struct Look {
    closed: Arc<AtomicBool>,
    rows: u32,
}

impl Factory for EndsWith {
    fn name(&self) -> &str {
        "ends when the index closes"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        Box::new(Look { closed: self.0.clone(), rows: 0 })
    }
}

impl CompactionFilter for Look {
    fn filter_item(&mut self, _: ItemAccessor<'_>, _: &Context) -> CompactionFilterResult {
        self.rows += 1;
        if self.rows.is_multiple_of(ROWS_BETWEEN_LOOKS) {
            budget::pause();
            if self.closed.load(Relaxed) {
                return Err(LsmError::Io(std::io::ErrorKind::Interrupted.into()));
            }
        }
        Ok(Verdict::Keep)
    }
}

/// The layout of new tables. fjall keeps it with them: a change here is one for new indexes only.
fn layout() -> KeyspaceCreateOptions {
    KeyspaceCreateOptions::default()
        .manual_journal_persist(true)
        .data_block_size_policy(BlockSizePolicy::all(BLOCK_BYTES))
        .data_block_restart_interval_policy(RestartIntervalPolicy::all(RESTART_INTERVAL))
        // lz4 took 4% off tables of random keys, and 8% off the speed of scans.
        .data_block_compression_policy(CompressionPolicy::disabled())
        .filter_policy(FilterPolicy::all(FilterPolicyEntry::Bloom(BloomConstructionPolicy::BitsPerKey(
            FILTER_BITS_PER_KEY,
        ))))
        // In pieces: whole filters are of several MiB, and a small cache would read one for each lookup.
        .filter_block_partitioning_policy(PartitioningPolicy::all(true))
        .index_block_partitioning_policy(PartitioningPolicy::all(true))
}

impl OnDisk {
    /// Opens the tables, or begins them.
    pub(super) fn open(home: Home, cache_bytes: u64) -> Result<Self> {
        home.enter()?;
        check_files(home.path(), &home.tables(), Depth::Believed)?;
        let open_files_max = (descriptors_max() / OPEN_FILES_PART).min(OPEN_FILES_MAX);
        let closed = Arc::<AtomicBool>::default();
        let ends = closed.clone();
        let open = || {
            let database = Database::builder(home.tables())
                .cache_size(cache_bytes)
                .manual_journal_persist(true)
                .max_cached_files(Some(open_files_max as usize))
                // There are no single rows to flush, and what is merged is decided here.
                .worker_threads_unchecked(0)
                .with_compaction_filter_factories(Arc::new(move |_| Some(Arc::new(EndsWith(ends.clone())))))
                .open()?;
            let rows = database.keyspace("rows", layout)?;
            Ok((database, rows))
        };
        let (database, rows) = open().map_err(|error| IndexError::fjall(home.path(), "opening", &error))?;
        Ok(Self {
            home,
            _database: database,
            rows,
            intake: Mutex::new(Intake::Open),
            changed: Condvar::new(),
            merging: Mutex::default(),
            free_bytes_min: FREE_BYTES_MIN,
            closed,
        })
    }

    /// The position of the last run.
    pub(super) fn position(&self) -> Result<Option<Position>> {
        match self.fjall("reading the position", self.rows.get(POSITION_KEY))? {
            Some(value) => {
                Position::decode(&value).map(Some).map_err(|why| IndexError::damaged(self.home.path(), why))
            }
            None if self.fjall("reading the position", self.rows.is_empty())? => Ok(None),
            None => Err(IndexError::damaged(self.home.path(), "the index has rows but no position")),
        }
    }

    fn fjall<T>(&self, doing: &str, result: fjall::Result<T>) -> Result<T> {
        result.map_err(|error| IndexError::fjall(self.home.path(), doing, &error))
    }

    fn decode(&self, value: &[u8]) -> Result<Newest> {
        Newest::decode(value).ok_or_else(|| IndexError::damaged(self.home.path(), "a row has no position"))
    }

    fn check_open(&self, intake: Intake) -> Result<()> {
        match intake {
            Intake::Open => Ok(()),
            Intake::Broken => {
                Err(IndexError::refused(self.home.path(), "an earlier write to the index was interrupted"))
            }
            Intake::Closed => Err(IndexError::refused(self.home.path(), "the index is closed")),
        }
    }

    fn runs(&self) -> [usize; LEVELS] {
        let tables = self.rows.tree.current_version();
        std::array::from_fn(|level| tables.level(level).map_or(0, |level| level.run_count()))
    }

    /// Whether the disk has room for what a step writes.
    fn has_room_for(&self, step: Step) -> bool {
        let Step::Merge(from, _) = step else { return true };
        let bytes = self.rows.tree.current_version().level(from.into()).map_or(0, |level| level.size());
        // Where the system does not say, the merge will.
        RealIo::new().free_bytes(self.home.path()).map_or(true, |free| free >= bytes + self.free_bytes_min)
    }

    fn step(&self, step: Step) -> Result<()> {
        let strategy: Arc<dyn CompactionStrategy> = match step {
            Step::Merge(from, to) => Arc::new(PullDown(from, to)),
            Step::Move(from, to) => Arc::new(MoveDown(from, to)),
        };
        // Of a key the newest row alone is ever asked for, and scans that have begun keep their own tables: so no older
        // row and no older list of tables is kept.
        let merged = self.rows.tree.compact(strategy, SeqNo::MAX);
        self.fjall("merging", merged.map_err(fjall::Error::Storage)).or_else(|error| {
            if matches!(error, IndexError::Damaged { .. }) {
                // A full check may name the damaged file.
                check_files(self.home.path(), &self.home.tables(), Depth::Whole)?;
            }
            Err(error)
        })
    }

    fn write(&self, run: &mut CheckedRun<'_>, position: Position) -> Result<()> {
        let mut tables = self.fjall("beginning a run", self.rows.start_ingestion())?;
        for (number, row) in (0u32..).zip(run) {
            if number.is_multiple_of(ROWS_BETWEEN_LOOKS) {
                budget::pause();
            }
            let row = row?;
            let written =
                tables.write(UserKey::from(&row.key[..]), UserValue::from(row.newest.encode().as_ref()));
            self.fjall("writing a run", written)?;
        }
        let written = tables.write(UserKey::from(&POSITION_KEY[..]), UserValue::from(&position.encode()[..]));
        self.fjall("writing a run", written)?;
        // From here on either the run and its position are there after a crash, or neither.
        self.fjall("finishing a run", tables.finish())
    }
}

impl Rows for OnDisk {
    fn wait_for_room(&self) -> Result<()> {
        loop {
            let mut intake = self.intake.lock();
            self.check_open(*intake)?;
            if self.runs()[0] < RUNS_MAX {
                return Ok(());
            }
            if self.merging.is_locked() {
                self.changed.wait_for(&mut intake, LOOK_EVERY);
                continue;
            }
            // Nobody merges for this index.
            drop(intake);
            if !self.merge()? && self.runs()[0] >= RUNS_MAX && !self.closed.load(Relaxed) {
                return Err(IndexError::NoRoom { path: self.home.path().to_owned() });
            }
        }
    }

    fn merge(&self) -> Result<bool> {
        let _one_at_a_time = self.merging.lock();
        let step =
            next_step(self.runs()).filter(|&step| !self.closed.load(Relaxed) && self.has_room_for(step));
        let Some(step) = step else { return Ok(false) };
        let merged = self.step(step);
        self.changed.notify_all();
        // A merge that was cut short by the end of the index has left everything as it was.
        if self.closed.load(Relaxed) { Ok(false) } else { merged.map(|()| true) }
    }

    fn ingest(&self, run: &mut CheckedRun<'_>, position: Position) -> Result<()> {
        self.write(run, position).inspect_err(|_| {
            let mut intake = self.intake.lock();
            if *intake == Intake::Open {
                *intake = Intake::Broken;
            }
        })
    }

    fn newest(&self, key: &[u8]) -> Result<Option<Newest>> {
        if key.is_empty() || key.len() >= POSITION_KEY.len() {
            return Ok(None);
        }
        self.fjall("looking up a key", self.rows.get(key))?.map(|value| self.decode(&value)).transpose()
    }

    fn scan(&self, range: &KeyRange) -> Scan {
        let path = self.home.path().to_owned();
        let rows = self.rows.range::<&[u8], _>(range.bounds(&POSITION_KEY));
        Box::new(rows.map(move |row| {
            let (key, value) =
                row.into_inner().map_err(|error| IndexError::fjall(&path, "scanning", &error))?;
            let newest =
                Newest::decode(&value).ok_or_else(|| IndexError::damaged(&path, "a row has no position"))?;
            Ok(Row { key: Bytes::copy_from_slice(&key), newest })
        }))
    }

    fn len_estimate(&self) -> u64 {
        self.rows.approximate_len() as u64
    }

    fn disk_bytes(&self) -> u64 {
        self.rows.disk_space()
    }

    fn is_merging(&self) -> bool {
        self.merging.is_locked()
    }

    fn close(&self) {
        self.closed.store(true, Relaxed);
        *self.intake.lock() = Intake::Closed;
        self.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use types::{SegmentId, Seq};

    use super::*;
    use crate::index::{Index, IndexOptions};

    #[test]
    fn without_disk_space_a_run_waits_and_the_index_answers() {
        let dir = tempfile::tempdir().unwrap();
        let open = |free_bytes_min: u64| {
            let mut rows = OnDisk::open(Home::new(&dir.path().join("index")), 1 << 20).unwrap();
            rows.free_bytes_min = free_bytes_min;
            let position = rows.position().unwrap();
            Index::of(Box::new(rows), position, IndexOptions { cache_bytes: 1 << 20, hash_seed: 1 })
        };
        let feed = |index: &Index, n: u64| {
            let row = Row { key: "key".into(), newest: Newest { seq: Seq(n), is_tombstone: false } };
            index.ingest(Seq(n), Position { end_seq: Seq(n + 1), segment: SegmentId(n) }, [Ok(row)])
        };
        let (index, runs) = (open(1 << 62), RUNS_MAX as u64);
        for n in 0..runs {
            feed(&index, n).unwrap();
        }
        assert!(matches!(feed(&index, runs), Err(IndexError::NoRoom { .. })));
        assert_eq!(index.newest(b"key").unwrap().unwrap().seq, Seq(runs - 1));
        drop(index);
        feed(&open(0), runs).unwrap();
    }

    #[test]
    fn a_row_is_merged_once_for_each_tier() {
        let (mut runs, mut merges) = ([0; LEVELS], [0; LEVELS]);
        for _ in 0..TIER_RUNS * TIER_RUNS * TIER_RUNS {
            runs[0] += 1;
            while let Some(step) = next_step(runs) {
                let (from, to) = match step {
                    Step::Merge(from, to) => {
                        merges[usize::from(from)] += 1;
                        runs[usize::from(from)] = 1;
                        (from, to)
                    }
                    Step::Move(from, to) => (from, to),
                };
                runs[usize::from(to)] += std::mem::take(&mut runs[usize::from(from)]);
            }
            assert!(runs.iter().all(|&runs| runs < TIER_RUNS), "{runs:?}");
        }
        assert_eq!((runs, merges), ([0, 0, 0, 0, 0, 0, 1], [64, 0, 8, 0, 1, 0, 0]));
    }

    #[test]
    fn levels_that_fjall_has_merged_become_runs_in_their_order() {
        let steps = [
            ([3, 0, 0, 0, 1, 1, 1], Some(Step::Move(5, 6))),
            ([3, 0, 0, 0, 1, 0, 2], None),
            ([9, 1, 0, 1, 1, 0, 1], Some(Step::Move(3, 4))),
            ([9, 1, 0, 0, 2, 0, 1], Some(Step::Move(1, 2))),
            ([9, 0, 1, 0, 2, 0, 1], Some(Step::Merge(0, 1))),
            ([9, 2, 0, 0, 2, 0, 1], Some(Step::Merge(1, 1))),
            ([0, 0, 0, 0, 0, 0, 8], Some(Step::Merge(6, 6))),
        ];
        for (runs, step) in steps {
            assert_eq!(next_step(runs), step, "{runs:?}");
        }
    }
}
