//! Making a directory of sealed segments a node's, in the next epoch of their ledger: how a restore ends, and a recovery.
//!
//! ```text
//! segments ─► signing.key ─► one more segment: the link ─► wal/: goes on behind it ─► identity.json
//! ```
//!
//! What comes of it is another cluster: new id, new epoch, new origin, one member. All that makes it so lies in the last
//! segment, which is written here: its record links the old log ([`Link`]), its boundary has the new membership and the key
//! that it signs with, so that the link can be signed before anything is written behind it, and its place in the log is
//! behind the old one, in a term of its own. So a start finds nothing special: segments, a log that goes on behind the
//! newest, an identity.
//!
//! Whatever step it breaks off at, it can be begun again: it needs nothing but the segments up to `last`, and its caller
//! keeps nodes from starting on the directory until it has ended.

use std::path::Path;

use base::{
    access::REVOKE_ALL_KEY,
    config::LedgerConfig,
    data_dir::{
        files::{SEGMENTS_DIR, WAL_DIR},
        identity::{self, DIRECTORY_FORMAT, Identity},
        signing_key,
    },
    env::{Env, Io},
};
use proof::{
    growth::Growth,
    key::{Signer, VerifierKey},
    leaf::Leaf,
};
use replication::raft::reseed;
use store::{
    segment::{
        BlockCache, FinishInfo, RecordRef, Segment, SegmentHead, SegmentWriter, file_name, is_unfinished,
        parse_name, remove,
    },
    state::{
        archived::Archived,
        boundary::Boundary,
        forwarded::Forwarded,
        link::Link,
        settings::Settings,
        signers::{Enrolment, enrol, inherited},
    },
    tree::SealedCheckpoint,
    wal::{Wal, WalOptions},
};
use tokio::sync::oneshot;
use types::{
    LogId, LogIndex, NodeId, Op, SegmentId, Seq, TimestampMs,
    error::{Code, Error, Result},
};

use super::{claim::remove_files, options::origin_of};

/// A directory that has become a node's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restored {
    /// Whose the directory is now.
    pub identity: Identity,
    /// What binds it to the ledger before.
    pub link: Link,
    /// What it signs with, for whoever verifies the new log.
    pub key: VerifierKey,
    /// The time of the link. No later record has an earlier one.
    pub start_ms: TimestampMs,
}

/// Who a node is that begins an epoch: nobody before it was of that cluster.
pub(super) fn next_identity(cluster: &str, epoch: u32, node_id: NodeId, incarnation: u64) -> Identity {
    Identity {
        format: DIRECTORY_FORMAT,
        node_id,
        cluster_id: format!("{cluster}-{epoch}"),
        incarnation,
        joined: false,
        embedded: false,
    }
}

/// Removes what an earlier try has put behind segment `last`, and what was left half written.
///
/// # Errors
/// [`Code::Io`].
pub(super) fn remove_behind(io: &dyn Io, segments: &Path, last: SegmentId) -> Result<()> {
    let failed = |what: &str, e| Error::io(format!("{what} {}", segments.display()), &e);
    io.create_dir_all(segments).map_err(|e| failed("creating", e))?;
    for name in io.list(segments).map_err(|e| failed("listing", e))? {
        if parse_name(&name).is_some_and(|id| id > last) || is_unfinished(&name) {
            remove(io, &segments.join(name))?;
        }
    }
    io.sync_dir(segments).map_err(|e| failed("syncing", e))
}

/// The time at which the epoch behind segment `last` begins: now, the ledger's own time, or the time at which all idempotency outcomes
/// have expired that its segments have dropped. An honest ledger has been at that time before, so only a clock that is behind is
/// corrected here. Nobody has signed the footers that it comes from.
pub(super) fn start_ms(
    env: &Env,
    data_dir: &Path,
    last: SegmentId,
    boundary: &Boundary,
) -> Result<TimestampMs> {
    let window_ms = boundary.settings.unwrap_or(Settings::BUILT_IN).idempotency_window_ms;
    let now_ms = env.clock.now_ms().max(boundary.last_time_ms);
    let dropped_ms = last_dropped_ms(env, data_dir, last, now_ms.saturating_sub(window_ms))?;
    Ok(dropped_ms.map_or(now_ms, |end_ms| end_ms.saturating_add(window_ms).saturating_add(1)))
}

/// The end of the newest segment up to `last` that has dropped its idempotency outcomes, unless that is before `since_ms`.
fn last_dropped_ms(
    env: &Env,
    data_dir: &Path,
    last: SegmentId,
    since_ms: TimestampMs,
) -> Result<Option<TimestampMs>> {
    for id in (0..=last.0).rev().map(SegmentId) {
        let segment =
            Segment::open_ends_in(&*env.io, &data_dir.join(SEGMENTS_DIR), id, BlockCache::scratch())?;
        let end_ms = Boundary::decode(&segment.summary().boundary)?.last_time_ms;
        if end_ms < since_ms {
            break;
        }
        if segment.has_dropped_idempotency() {
            return Ok(Some(end_ms));
        }
    }
    Ok(None)
}

/// What is made of a directory whose segments are all in place, and nothing is behind them.
pub(super) struct NextEpoch<'a> {
    pub(super) env: &'a Env,
    pub(super) data_dir: &'a Path,
    /// The newest segment.
    pub(super) last: &'a Segment,
    /// The state that it ends with.
    pub(super) boundary: Boundary,
    /// Who the node will be.
    pub(super) identity: Identity,
    /// What its first record says.
    pub(super) link: Link,
    /// Whether a second record revokes the API keys of the ledger before.
    pub(super) revokes_access: bool,
    /// What the new cluster begins with: nothing is archived, since its archive may be another one.
    pub(super) archived: Archived,
}

impl NextEpoch<'_> {
    /// Writes key, link, log and identity. `ledger` is the configuration that the node will run with.
    ///
    /// # Errors
    /// [`Code::Corrupt`] for a last segment without a state to go on from; [`Code::InvalidConfig`] for an origin that
    /// cannot name a key; [`Code::Io`], [`Code::DiskFull`].
    pub(super) async fn begin(mut self, wal: WalOptions, ledger: &LedgerConfig) -> Result<Restored> {
        let Identity { node_id, incarnation, .. } = self.identity;
        let at = self.last.summary().last_log;
        let at = LogId { term: at.term.saturating_add(1), index: LogIndex(at.index.0.saturating_add(1)) };
        let (membership, vote) = reseed(node_id, incarnation, at)?;
        self.boundary.membership = membership;
        self.boundary.archived = self.archived;
        self.boundary.forwarded = Forwarded::default();
        self.boundary.attested_end = self.boundary.attested_end.min(self.last.summary().id().0 + 1);
        let old_keys = Vec::from_iter(self.boundary.signers.drain(..).map(|signer| signer.key));
        self.boundary.signers = inherited(&old_keys);
        let signer = signing_key::open(self.env, self.data_dir, &origin_of(ledger, &self.identity))?;
        let key = signer.verifier_key().clone();
        let enrolment = Enrolment { member: node_id, incarnation, key: key.clone() };
        // As whoever proposes it does: one that is too long would not be read again.
        enrolment.encode()?;
        enrol(&mut self.boundary.signers, enrolment);
        self.write_link(at, &signer)?;
        self.begin_log(wal, at, vote).await?;
        let synced = self.env.io.sync_dir(self.data_dir);
        synced.map_err(|e| Error::io(format!("syncing {}", self.data_dir.display()), &e))?;
        identity::write(self.env, self.data_dir, &self.identity)?;
        // From here on it is a node's.
        Ok(Restored { identity: self.identity, link: self.link, key, start_ms: self.boundary.last_time_ms })
    }

    /// Writes and signs the segment of the link: its record, and the state that a node begins from.
    fn write_link(&mut self, at: LogId, signer: &Signer) -> Result<()> {
        let corrupt =
            |what: &str| Error::new(Code::Corrupt, format!("cannot continue from the last segment: {what}"));
        let Self { env, data_dir, last, boundary, link, revokes_access, .. } = self;
        let settings = boundary.settings.ok_or_else(|| corrupt("it has no settings"))?;
        let summary = last.summary();
        let frontier = last.frontier_after()?;
        if frontier.root() != link.root {
            return Err(corrupt("its leaves do not match its root"));
        }
        let timestamp_ms = start_ms(env, data_dir, summary.id(), boundary)?;
        boundary.last_time_ms = timestamp_ms;
        // Kept writers outlast that time. Those that a dropped block may have had are unknown from here on, on all members.
        if let Some(since_ms) = &mut boundary.writers.since_ms
            && let Some(end_ms) = last_dropped_ms(env, data_dir, summary.id(), *since_ms)?
        {
            *since_ms = end_ms.saturating_add(1);
        }
        let mut records = vec![(Link::key(link.epoch), link.encode()?)];
        if *revokes_access {
            records.push((REVOKE_ALL_KEY.to_vec(), b"{}".to_vec()));
        }
        let first_seq = Seq(link.size);
        let (mut subtrees, mut high_subtrees) = (Vec::new(), Vec::new());
        let mut tree = Growth::from_frontier(&frontier);
        let id = SegmentId(summary.id().0 + 1);
        let head = SegmentHead {
            id,
            first_seq,
            feature_level: settings.feature_level,
            segment_bytes: settings.segment_bytes,
        };
        let path = data_dir.join(SEGMENTS_DIR).join(file_name(id));
        let mut writer = SegmentWriter::create(env.io.clone(), &path, head)?;
        for (seq, (key, value)) in (first_seq.0..).map(Seq).zip(&records) {
            let leaf = Leaf::of(Op::Put, seq, timestamp_ms, key, value).hash();
            tree.append(leaf, |level, root| match level {
                1 => subtrees.push(root.0),
                2 => high_subtrees.push(root.0),
                _ => {}
            });
            writer.push(
                &RecordRef { seq, op: Op::Put, timestamp_ms, key, value, value_commitment: None },
                &leaf.0,
            )?;
        }
        writer.finish(FinishInfo {
            first_log: at,
            last_log: at,
            frontier_before: &frontier.encode(),
            root_after: tree.root().0,
            subtrees: &subtrees,
            high_subtrees: &high_subtrees,
            idempotency: &[],
            boundary: &boundary.encode()?,
        })?;
        SealedCheckpoint::new(&*env.io, data_dir).sign(signer, Seq(tree.size()), tree.root())
    }

    /// Begins a log behind the link, with a vote of its term.
    async fn begin_log(&self, options: WalOptions, at: LogId, vote: bytes::Bytes) -> Result<()> {
        let (io, dir) = (&self.env.io, self.data_dir.join(WAL_DIR));
        let failed = |e| Error::io(format!("creating a log in {}", dir.display()), &e);
        io.create_dir_all(&dir).map_err(failed)?;
        remove_files(&**io, &dir).map_err(failed)?;
        let wal = Wal::open(self.env, &dir, options)?;
        let (done, durable) = oneshot::channel();
        wal.save_vote(vote, Box::new(drop)).map_err(failed)?;
        wal.restart_behind(at, Box::new(move |result| drop(done.send(result)))).map_err(failed)?;
        let durable =
            durable.await.unwrap_or_else(|_| Err(std::io::Error::other("the log writer has stopped")));
        durable.map_err(failed)?;
        wal.close().map_err(failed)
    }
}
