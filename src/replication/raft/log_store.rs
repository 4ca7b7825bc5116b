//! The log as Raft wants it, over the log as we write it.
//!
//! Takes openraft's calls, gives them to the WAL's one ordered queue in the order they came, so that a vote and an
//! append can never change places.

use std::{
    fmt::Debug,
    io,
    ops::{Bound, RangeBounds},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use base::{planted::is_planted, threads::load, trace::Timeline};
use openraft::{
    EntryPayload, LogState, OptionalSend, RaftLogReader,
    storage::{IOFlushed, RaftLogStorage},
};
use store::wal::{self, Wal, WalState};
use tokio::sync::oneshot;
use types::{NodeId, error::Error};

use super::{
    Entry, LogId, Sabotage, TypeConfig, Vote, codec,
    types::{plain_bytes, stored_bytes},
};

/// Plain bytes of entries handed out at once: what one append message carries.
const READ_BYTES_MAX: usize = 4 << 20;

/// Stored bytes that are read at once: only an entry itself says how large it is unpacked.
const READ_STEP_BYTES: usize = 256 << 10;

/// Bytes of the proposals that were appended.
#[derive(Debug, Default)]
pub(super) struct EntryBytes {
    pub plain: AtomicU64,
    pub stored: AtomicU64,
}

/// The log of one member. Clones share it.
#[derive(Clone)]
pub struct LogStore {
    wal: Wal,
    me: NodeId,
    /// Whether this member is the only voter of the newest membership in the log. Cleared while a
    /// membership that says otherwise is appended, which is before it can take effect anywhere.
    sole_voter: Arc<AtomicBool>,
    entry_bytes: Arc<EntryBytes>,
    sabotage: Sabotage,
    timeline: Timeline,
    /// Whether a start applies what the log knows to be committed.
    replays: bool,
}

impl LogStore {
    /// The log of member `me` in `wal`.
    pub fn new(wal: Wal, me: NodeId, sabotage: Sabotage) -> Self {
        Self {
            wal,
            me,
            sole_voter: Arc::default(),
            entry_bytes: Arc::default(),
            sabotage,
            timeline: Timeline::default(),
            replays: true,
        }
    }

    /// The same, for a member that must apply nothing.
    #[must_use]
    pub fn without_replay(self) -> Self {
        Self { replays: false, ..self }
    }

    /// The same, noting its work for traces.
    #[must_use]
    pub fn with_timeline(self, timeline: Timeline) -> Self {
        Self { timeline, ..self }
    }

    /// See the field.
    pub fn sole_voter(&self) -> Arc<AtomicBool> {
        self.sole_voter.clone()
    }

    pub(super) fn entry_bytes(&self) -> Arc<EntryBytes> {
        self.entry_bytes.clone()
    }

    /// Notes a membership that the log holds.
    pub fn note_voters(&self, mut voters: impl Iterator<Item = NodeId>) {
        let alone = voters.next() == Some(self.me) && voters.next().is_none();
        self.sole_voter.store(alone, Ordering::Release);
    }

    /// The entries the log holds from `start` up to, not including, `end`. The entry with which their plain bytes reach
    /// `bytes_max` is the last.
    ///
    /// # Errors
    /// What the WAL reports, and entries that do not decode.
    pub fn entries(&self, start: u64, end: u64, bytes_max: usize) -> io::Result<Vec<Entry>> {
        let (mut next, mut entries, mut bytes) = (start.max(self.wal.state().first.0), Vec::new(), 0);
        // A caller without a limit gets what the log held at one moment.
        let step = if bytes_max == usize::MAX { bytes_max } else { READ_STEP_BYTES };
        while next < end {
            let read = self.wal.read(next..end, step)?;
            if read.is_empty() {
                break;
            }
            for entry in read {
                let entry = codec::decode_entry(entry).map_err(invalid_data)?;
                (next, bytes) = (entry.log_id.index + 1, bytes + plain_bytes(&entry));
                entries.push(entry);
                if bytes >= bytes_max as u64 {
                    return Ok(entries);
                }
            }
            if step == bytes_max {
                break;
            }
        }
        Ok(entries)
    }

    async fn durably(&self, submit: impl FnOnce(wal::Completion) -> io::Result<()>) -> io::Result<()> {
        let (done, durable) = oneshot::channel();
        submit(Box::new(move |result| drop(done.send(result))))?;
        durable.await.unwrap_or_else(|_| Err(io::Error::other("the write-ahead log stopped")))
    }
}

fn invalid_data(error: Error) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(&index) => index,
        Bound::Excluded(&index) => index + 1,
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(&index) => index + 1,
        Bound::Excluded(&index) => index,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<R>(&mut self, range: R) -> io::Result<Vec<Entry>>
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = bounds(&range);
        self.entries(start, end, usize::MAX)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.entries(start, end, READ_BYTES_MAX)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        self.wal.state().vote.map(|bytes| codec::decode_vote(&bytes).map_err(invalid_data)).transpose()
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let state = self.wal.state();
        let last_purged_log_id = state.purged.map(codec::to_raft_id);
        let last_log_id = state.last.map(codec::to_raft_id).or(last_purged_log_id);
        Ok(LogState { last_purged_log_id, last_log_id })
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        if is_planted(self.sabotage.skip_vote_sync) {
            return Ok(());
        }
        self.durably(|done| self.wal.save_vote(codec::encode_vote(vote), done)).await
    }

    /// Rides along with the next group: losing it only makes a restart wait for the cluster to tell it.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        committed.map_or(Ok(()), |id| self.wal.save_committed(codec::to_wal_id(id)))
    }

    /// A crash may lose entries that were committed and not yet on this disk: they come again from other members.
    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        let WalState { committed, last, .. } = self.wal.state();
        Ok(committed.min(last).filter(|_| self.replays).map(codec::to_raft_id))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut encoded = Vec::new();
        let mut alone = true;
        let mut end = 0;
        for entry in entries {
            end = entry.log_id.index + 1;
            alone &= matches!(&entry.payload, EntryPayload::Normal(proposal) if proposal.alone);
            if let EntryPayload::Normal(_) = &entry.payload {
                let plain = plain_bytes(&entry);
                load::note_entry(plain as usize);
                self.entry_bytes.plain.fetch_add(plain, Ordering::Relaxed);
                self.entry_bytes.stored.fetch_add(stored_bytes(&entry), Ordering::Relaxed);
            }
            if let EntryPayload::Membership(membership) = &entry.payload {
                self.note_voters(membership.voter_ids());
            }
            encoded.push(codec::encode_entry(entry).map_err(invalid_data)?);
        }
        if is_planted(self.sabotage.skip_append_sync) {
            self.wal.append(encoded, Box::new(drop))?;
            callback.io_completed(Ok(()));
            return Ok(());
        }
        let (timer, indexes) = (self.timeline.start(), end.saturating_sub(encoded.len() as u64)..end);
        let done = Box::new(move |result| {
            if let Some(timer) = timer {
                timer.logged(indexes);
            }
            callback.io_completed(result);
        });
        // With others to send it to, the sync here has to go on beside theirs.
        let here = alone && self.sole_voter.load(Ordering::Acquire);
        if here { self.wal.append_here(encoded, done) } else { self.wal.append(encoded, done) }
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        // The membership that is now newest may be another one; Raft's metrics tell in time, and until
        // then reads go the long way.
        self.sole_voter.store(false, Ordering::Release);
        let WalState { last: end, committed, .. } = self.wal.state();
        if last.map(|id| id.index) >= end.map(|id| id.index.0) {
            return Ok(());
        }
        // A leader has all that was ever committed. One that has not was elected by members who had lost what they had
        // answered for, and following it would give this member's clients another history.
        if let Some(committed) =
            committed.min(end).filter(|known| last.map(|id| id.index) < Some(known.index.0))
        {
            return Err(io::Error::other(format!(
                "the leader's log differs from entry {} on, but this member has committed entries up to {}. A member's \
                 directory was rolled back to an older state and lacks acknowledged records. Keep this directory, which \
                 has them. Find the member that was rolled back, and start from the other directories",
                last.map_or(0, |id| id.index + 1),
                committed.index
            )));
        }
        self.durably(|done| self.wal.truncate_after(last.map(codec::to_wal_id), done)).await
    }

    /// Does not wait for the sync, during which openraft would do nothing else. A purge that a crash undoes is repeated, and
    /// a failure poisons the log.
    async fn purge(&mut self, up_to: LogId) -> io::Result<()> {
        self.wal.purge(codec::to_wal_id(up_to), Box::new(drop))
    }
}
