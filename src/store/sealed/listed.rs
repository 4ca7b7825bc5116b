//! A segment in the list of all: its row in the [catalog](super::catalog), which is always in memory, and its footer, which is
//! read at first use and kept while there is room.

use std::{
    collections::VecDeque,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
};

use arc_swap::ArcSwapOption;
use base::env::Io;
use parking_lot::Mutex;
use proof::stream_name::seq_in_key;
use types::{
    RESERVED_KEY_PREFIX, Seq,
    error::{Code, Error, Result},
};

use crate::segment::{
    BlockCache, Caching, EventBytes, KeyHash, OpenFiles, Segment, SegmentSummary, StoredKeys, StubObject,
    Withheld, file_name,
};

/// The first key behind the ledger's own.
const RESERVED_KEYS_END: &[u8] = b"\0scribe\x01";

/// What spares a reader the opening of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flags {
    /// Whether it is of version 2.
    pub has_streams: bool,
    /// Whether it has a block of leases.
    pub has_leases: bool,
    /// Whether it was sealed with idempotency outcomes.
    pub has_idempotency: bool,
    /// Whether its stub or edition has dropped them.
    pub has_dropped_idempotency: bool,
    /// Whether its key table may have other keys than the ledger's own.
    pub has_client_keys: bool,
    /// Whether it is what was left of a damaged segment.
    pub is_salvaged: bool,
}

/// What is known of a segment without reading it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Row {
    /// Without boundary and frontier.
    pub summary: SegmentSummary,
    pub stored_bytes: u64,
    pub local_bytes: u64,
    pub keyless: u32,
    pub flags: Flags,
    pub stub: Option<StubObject>,
    pub edition: u32,
    /// None until the conversion is done with its file, which may not have been worth any tables.
    pub converted: Option<Converted>,
}

/// What the conversion has made of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Converted {
    pub bytes: EventBytes,
    /// Whether it was allowed to cut OpenTelemetry records.
    pub cuts_records: bool,
}

impl Row {
    /// Whether a conversion that `cuts_records`, or one that does not, has yet to look at its file.
    pub(super) fn awaits_conversion(&self, cuts_records: bool) -> bool {
        let is_done = self.converted.is_some_and(|converted| converted.cuts_records || !cuts_records);
        self.keyless > 0 && !is_done && self.stub.is_none() && !self.flags.is_salvaged
    }

    pub(super) fn of(segment: &Segment) -> Self {
        let summary = segment.summary();
        let has_key_from = |start: &[u8]| {
            let first = StoredKeys::from(segment, start, Caching::Bypass)
                .and_then(|mut keys| keys.next().transpose());
            // A table that cannot be read rules nothing out.
            first.map_or(true, |first| first.is_some_and(|first| !first.key.starts_with(RESERVED_KEY_PREFIX)))
        };
        // Beside events, the only keys often are those of the audit log and the key map.
        let has_client_keys = summary.keys > 0
            && (!segment.has_streams() || has_key_from(b"") || has_key_from(RESERVED_KEYS_END));
        Self {
            summary: SegmentSummary { frontier_before: Vec::new(), boundary: Vec::new(), ..summary.clone() },
            stored_bytes: segment.stored_bytes(),
            local_bytes: segment.local_bytes(),
            keyless: segment.keyless_events(),
            flags: Flags {
                has_streams: segment.has_streams(),
                has_leases: segment.has_leases(),
                has_idempotency: segment.has_idempotency(),
                has_dropped_idempotency: segment.has_dropped_idempotency(),
                has_client_keys,
                is_salvaged: segment.is_salvaged(),
            },
            stub: segment.stub().copied(),
            edition: segment.edition(),
            converted: None,
        }
    }
}

/// A key that is looked for in many segments.
#[derive(Clone, Copy, Debug)]
pub struct Lookup {
    hash: KeyHash,
    is_reserved: bool,
    /// The position that the key names.
    pub(super) named: Option<Seq>,
}

impl Lookup {
    /// Hashes the key.
    #[must_use]
    pub fn of(key: &[u8]) -> Self {
        Self {
            hash: KeyHash::of(key),
            is_reserved: key.starts_with(RESERVED_KEY_PREFIX),
            named: seq_in_key(key),
        }
    }
}

/// One of the sealed segments.
#[derive(Debug)]
pub struct ListedSegment {
    pub(super) row: Row,
    open: ArcSwapOption<Segment>,
    opener: Arc<Opener>,
}

impl ListedSegment {
    /// What the segment is and holds, but for `boundary` and `frontier_before`: only the [opened](Self::open) one has those.
    #[must_use]
    pub const fn summary(&self) -> &SegmentSummary {
        &self.row.summary
    }

    /// What it has beside records.
    #[must_use]
    pub const fn flags(&self) -> Flags {
        self.row.flags
    }

    /// See [`Segment::edition`].
    #[must_use]
    pub const fn edition(&self) -> u32 {
        self.row.edition
    }

    /// Whether the segment has a [`Withheld`] value. Its filter's labels and columns then say too much.
    #[must_use]
    pub fn withholds_any(&self) -> bool {
        self.opener.withheld.has_any(self.summary().head.first_seq..self.summary().end_seq)
    }

    /// Whether all of its events have expired; `true` is certain. With keys of clients, the row cannot tell.
    #[must_use]
    pub fn has_wholly_expired(&self) -> bool {
        // Only events can be removed then, and an erased one counts half as much as an expired one.
        let Row { flags, edition, keyless, .. } = &self.row;
        !flags.has_client_keys && *edition > 0 && u64::from(*edition) == 2 * u64::from(*keyless)
    }

    /// What the segment's search filter is known by: each edition has its own.
    #[must_use]
    pub fn filter_digest(&self) -> [u8; 32] {
        match self.edition() {
            0 => self.summary().digest,
            edition => *blake3::keyed_hash(&self.summary().digest, &edition.to_le_bytes()).as_bytes(),
        }
    }

    /// Checks that a file with this segment's digest is the listed edition.
    pub(super) fn check_edition(&self, segment: &Segment) -> Result<()> {
        if (segment.edition(), segment.summary().root_after) == (self.edition(), self.summary().root_after) {
            return Ok(());
        }
        let what = format!(
            "{} is not the expected edition ({}) of its segment; retention writes a new edition each time it removes \
             records. If you replaced the file, remove segments/catalog and restart",
            segment.path().display(),
            self.edition()
        );
        Err(Error::new(Code::Corrupt, what).of_damage(Some(self.summary().id())))
    }

    /// Whether more than nine in ten of its records are keyless events.
    #[must_use]
    pub fn is_mostly_events(&self) -> bool {
        u64::from(self.row.keyless) * 10 > self.summary().records() * 9
    }

    /// See [`Segment::original_digest`]. Opens only a salvaged segment.
    ///
    /// # Errors
    /// As [`ListedSegment::open`].
    pub fn original_digest(self: &Arc<Self>) -> Result<[u8; 32]> {
        if self.flags().is_salvaged { self.open()?.original_digest() } else { Ok(self.summary().digest) }
    }

    /// Whether a manifest that has this digest means this segment: an archive keeps the original of a salvaged one.
    #[must_use]
    pub fn is_known_as(self: &Arc<Self>, digest: &[u8; 32]) -> bool {
        self.summary().digest == *digest || self.original_digest().is_ok_and(|original| original == *digest)
    }

    /// Refuses a salvaged segment where no restore has put it: this member would know other keys than the rest.
    ///
    /// # Errors
    /// [`Code::Corrupt`].
    pub fn check_whole(&self, dir: &Path) -> Result<()> {
        if !self.flags().is_salvaged {
            return Ok(());
        }
        let what = format!(
            "{} lacks records: it was written by `scribe backup --skip-damaged`, and only `scribe restore` can use it. \
             Move it out of this directory, and copy the segment from a backup made before the damage",
            dir.join(file_name(self.summary().id())).display()
        );
        Err(Error::new(Code::Corrupt, what))
    }

    /// See [`Segment::stub`].
    #[must_use]
    pub const fn stub(&self) -> Option<&StubObject> {
        self.row.stub.as_ref()
    }

    /// See [`Segment::stored_bytes`]. A file that an operator has replaced may have another size.
    #[must_use]
    pub const fn stored_bytes(&self) -> u64 {
        self.row.stored_bytes
    }

    /// See [`Segment::local_bytes`].
    #[must_use]
    pub const fn local_bytes(&self) -> u64 {
        self.row.local_bytes
    }

    /// The segment, to read.
    ///
    /// # Errors
    /// [`Code::Io`] or [`Code::Corrupt`], as damage of this segment.
    pub fn open(self: &Arc<Self>) -> Result<Arc<Segment>> {
        if let Some(segment) = self.open.load_full() {
            return Ok(segment);
        }
        let Opener { io, dir, cache, .. } = &*self.opener;
        let id = self.summary().id();
        let segment = Segment::open_ends_in(&**io, dir, id, Arc::clone(cache));
        let segment = segment.map_err(|error| error.of_damage(Some(id)))?;
        if segment.summary().digest != self.summary().digest {
            let what = format!(
                "{} is not the segment that was sealed here; restore this segment from another member or the archive",
                segment.path().display()
            );
            return Err(Error::new(Code::Corrupt, what).of_damage(Some(id)));
        }
        self.check_edition(&segment)?;
        Ok(self.keep_open(segment))
    }

    pub(super) fn keep_open(self: &Arc<Self>, segment: Segment) -> Arc<Segment> {
        let segment = Arc::new(self.opener.files.manage(segment.withholding(&self.opener.withheld)));
        if self.open.swap(Some(Arc::clone(&segment))).is_none() {
            self.opener.note_opened(self, segment.footer_bytes());
        }
        segment
    }

    /// The segment, if its footer is in memory.
    #[must_use]
    pub fn opened(&self) -> Option<Arc<Segment>> {
        self.open.load_full()
    }

    /// Whether the key table may have the key; `false` is certain.
    pub(super) fn may_store(self: &Arc<Self>, key: &Lookup) -> Result<bool> {
        if !self.row.flags.has_client_keys && (!key.is_reserved || self.summary().keys == 0) {
            return Ok(false);
        }
        if let Some(segment) = &*self.open.load() {
            return segment.ask_key_table(key.hash);
        }
        self.open()?.ask_key_table(key.hash)
    }

    /// Whether a keyless event may be at this position.
    pub(super) fn may_have_event_at(&self, seq: Seq) -> bool {
        self.row.keyless > 0 && self.summary().head.first_seq <= seq && seq < self.summary().end_seq
    }

    /// Whether the segment may hold a version of the key; `false` is certain.
    ///
    /// # Errors
    /// As [`ListedSegment::open`] and [`Segment::ask_filter`].
    pub fn may_hold(self: &Arc<Self>, key: &Lookup) -> Result<bool> {
        Ok(key.named.is_some_and(|seq| self.may_have_event_at(seq)) || self.may_store(key)?)
    }

    /// The memory that the segment takes outside the cache.
    pub(super) fn resident_bytes(&self) -> u64 {
        let row = size_of::<Self>() + size_of_val(&*self.summary().high_subtrees);
        row as u64 + self.open.load().as_ref().map_or(0, |segment| segment.resident_bytes())
    }
}

/// Opens the segments of one directory, and bounds the memory of their footers.
#[derive(Debug)]
pub(super) struct Opener {
    io: Arc<dyn Io>,
    dir: PathBuf,
    cache: Arc<BlockCache>,
    files: Arc<OpenFiles>,
    bytes_max: u64,
    opened: Mutex<Opened>,
    pub withheld: Arc<Withheld>,
}

/// The open segments with their sizes, the oldest first.
#[derive(Debug, Default)]
struct Opened {
    segments: VecDeque<(Weak<ListedSegment>, u64)>,
    bytes: u64,
}

impl Opener {
    pub(super) fn new(io: Arc<dyn Io>, dir: PathBuf, cache: Arc<BlockCache>, bytes_max: u64) -> Arc<Self> {
        Arc::new(Self {
            files: OpenFiles::new(Arc::clone(&io)),
            io,
            dir,
            cache,
            bytes_max,
            opened: Mutex::default(),
            withheld: Arc::default(),
        })
    }

    /// Lists a segment by its row.
    pub(super) fn list(self: &Arc<Self>, row: Row) -> Arc<ListedSegment> {
        Arc::new(ListedSegment { row, open: ArcSwapOption::empty(), opener: Arc::clone(self) })
    }

    /// Lists a segment that is open.
    pub(super) fn list_open(self: &Arc<Self>, segment: Segment) -> Arc<ListedSegment> {
        let listed = self.list(Row::of(&segment));
        listed.keep_open(segment);
        listed
    }

    /// Closes the segments that were opened longest ago, but none that holds its tables.
    fn note_opened(&self, segment: &Arc<ListedSegment>, bytes: u64) {
        let Opened { segments, bytes: total } = &mut *self.opened.lock();
        *total += bytes;
        for _ in 0..segments.len() {
            let Some((oldest, bytes)) = segments.pop_front_if(|_| *total > self.bytes_max) else { break };
            match oldest.upgrade() {
                Some(listed) if listed.opened().is_some_and(|segment| segment.holds_tables()) => {
                    segments.push_back((oldest, bytes));
                }
                listed => {
                    listed.inspect(|listed| listed.open.store(None));
                    *total -= bytes;
                }
            }
        }
        segments.push_back((Arc::downgrade(segment), bytes));
    }
}
