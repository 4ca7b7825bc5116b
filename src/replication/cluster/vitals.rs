//! How the members are, as each says of itself: asked once a second, remembered for whoever looks.
//!
//! ```text
//!  keep_asking ── Question::Vitals ──► segments ─► what the node says of itself
//!      └─► Others ─► status pages, metrics
//! ```
//!
//! Takes answers, gives the newest of each member and how old it is; the time in them goes to `raft::clocks`. It
//! decides nothing: who leads and who is counted on is Raft's to know. JSON, so that versions may add fields.

use std::{collections::BTreeMap, mem, sync::Arc, time::Duration};

use base::{config::profile::Tuning, env::Network, planted::is_planted};
use bytes::Bytes;
use futures_util::future::join_all;
use parking_lot::Mutex;
use proof::note::Note;
use serde::{Deserialize, Serialize};
use store::tree::Cosigned;
use tokio::time::{Instant, sleep};
use types::{
    NodeId, TimestampMs,
    error::{Code, Error, Result},
};

use super::{message::Question, peer::Peer};
use crate::raft::{Consensus, Member, Positions};

/// Between two questions to a member, and how long each may take.
const PAUSE: Duration = Duration::from_secs(1);

/// Of a member that has been silent for so long nobody says that it is well.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// The most bytes of an answer that are read.
const ANSWER_BYTES_MAX: usize = 64 << 10;

/// How far a member has come that is so far behind that it fetches segments.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CatchingUp {
    /// Segments that are in place.
    pub segments: u64,
    /// How many the leader has listed so far.
    pub of: u64,
    /// Bytes fetched since the catch-up began.
    pub bytes: u64,
}

impl std::fmt::Display for CatchingUp {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { segments, of, bytes } = self;
        write!(f, "fetching segments: {segments} of {of} done, {} MiB received", bytes >> 20)
    }
}

/// Something that does not work, as one word and as a sentence.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Trouble {
    /// A stable name.
    pub what: String,
    /// For people.
    pub why: String,
}

/// What a member says of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Vitals {
    /// Why it cannot do its work; nothing when it can.
    pub trouble: Option<String>,
    /// One past the last log entry that it has applied.
    pub applied: u64,
    /// How far that is behind the cluster.
    pub lag_ms: Option<u64>,
    /// Progress, while the member fetches segments.
    pub catching_up: Option<CatchingUp>,
    /// What its own clock shows.
    pub clock_ms: Option<TimestampMs>,
    /// Why it takes no writes; nothing while it does.
    pub no_writes: Option<Trouble>,
    /// Why it cannot archive; nothing while it can, or is not to.
    pub no_archive: Option<Trouble>,
    /// Where it archives, and what it has seen there; nothing from a member of 0.1.6.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archive: Option<ArchiveReport>,
    /// How long ago it last proved that it can write to its archive; nothing after a failure.
    pub archive_written_ms_ago: Option<u64>,
    /// Whether it leads and cannot archive, so that the other voters should try a write.
    pub seeks_archive_writer: bool,
    /// Always true. A member of 0.1.6 sends no promotion to a leader that does not say so.
    pub promotes_by_id: bool,
    /// What is free on the disk of its log; nothing from a system that does not tell.
    pub disk_free_bytes: Option<u64>,
    /// While it leads: the newest checkpoints that witnesses have cosigned.
    pub cosigned: Vec<String>,
    /// Whether it asks clients for credentials; nothing while it starts.
    pub authentication: Option<bool>,
    /// One past the last record that it has applied; 0 while it starts.
    pub records: u64,
    /// The member's second port for clients; nothing without one, and while it starts.
    pub grpc_port: Option<u16>,
    /// While it leads: how far ledger time is ahead of its clock.
    pub ledger_offset_ms: Option<i64>,
    /// The version of its program.
    pub version: Option<String>,
    /// Its profile and settings; nothing while it starts.
    pub tuning: Option<Tuning>,
    /// The [segment size](super::raise) that it would have the ledger raised to, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub segment_bytes_offer: Option<u64>,
    /// The same for the table of idempotency keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub idempotency_keys_offer: Option<u64>,
    /// How far it is with retention; nothing where that is not in use.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retention: Option<RetentionReport>,
}

/// What a member says of its archive. [`archives`](super::archives) compares the reports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ArchiveReport {
    /// A path or an `s3://` URL; nothing if the member archives nothing.
    pub place: Option<String>,
    /// Whether the place is the default one, in the member's data directory.
    pub is_default: bool,
    /// The id in the store's marker; nothing until the member has probed the store.
    pub store: Option<String>,
    /// The segments that the member has seen there.
    pub segments: u64,
    /// Their records.
    pub records: u64,
    /// Whether the member finds that the other voters share another archive.
    pub differs: bool,
    /// While the ledger is new: why this archive keeps it from getting its first record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub objection: Option<Trouble>,
}

/// How far a member is with retention. Positions are those of versions that removed records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RetentionReport {
    /// The id of its archive; empty without one, and nothing until the archive has answered.
    pub archive: Option<String>,
    /// The removal for which it has rotated its log.
    pub rotated: Option<u64>,
    /// The entry that has to be sealed for the log's earlier files to go.
    pub needs_sealed: Option<u64>,
    /// None of its files holds what was removed up to this version.
    pub cleared: Option<u64>,
    /// None of its segments but the `unfinished` ones holds what was removed up to this version.
    pub reached: Option<u64>,
    /// Ascending ranges of segments, each with its first number and the one behind its last.
    pub unfinished: Vec<[u64; 2]>,
    /// Why it is not further.
    pub waits_for: Option<String>,
    /// Whether that is an error, and not only work that is left.
    pub is_failing: bool,
    /// Since when it fails to rid an archive of removed records, in ledger time. That can begin after `done`.
    pub leftovers_since_ms: Option<u64>,
    /// While it leads: why records that are due stay.
    pub blocked: Option<String>,
}

impl Vitals {
    /// The answer to [`Question::Vitals`].
    ///
    /// # Errors
    /// [`Code::Internal`] when memory is short.
    pub(super) fn encode(&self) -> Result<Bytes> {
        let json = serde_json::to_vec(self);
        json.map(Bytes::from).map_err(|error| Error::new(Code::Internal, error.to_string()))
    }

    fn decode(answer: &[u8]) -> Option<Self> {
        (answer.len() <= ANSWER_BYTES_MAX).then(|| serde_json::from_slice(answer).ok()).flatten()
    }
}

/// What was heard of a member.
#[derive(Clone, Debug)]
struct LastReport {
    /// Its last words.
    vitals: Option<Vitals>,
    /// Entries that were known here to be committed when it was asked, and that it had not applied when it answered.
    lag: u64,
    /// When it spoke, or was asked for the first time.
    at: Instant,
}

/// What is known of the other members. Cheap to clone; all clones are the same.
#[derive(Clone, Debug, Default)]
pub struct PeerVitals(Arc<Mutex<BTreeMap<NodeId, LastReport>>>);

impl PeerVitals {
    /// Whether a member can do its work; `None` when nothing is known yet.
    #[must_use]
    pub fn is_healthy(&self, id: NodeId) -> Option<bool> {
        let others = self.0.lock();
        let heard = others.get(&id)?;
        match (heard.at.elapsed() < SILENCE_MAX, &heard.vitals) {
            (true, Some(vitals)) => Some(vitals.trouble.is_none()),
            (true, None) => None,
            (false, _) => Some(false),
        }
    }

    /// What a member last said, unless that was long ago.
    #[must_use]
    pub fn newest(&self, id: NodeId) -> Option<Vitals> {
        let others = self.0.lock();
        others.get(&id).filter(|heard| heard.at.elapsed() < SILENCE_MAX)?.vitals.clone()
    }

    /// The members that answer and can write to their archives, each with the time of its last test write.
    #[must_use]
    pub fn archive_written(&self) -> Vec<(NodeId, Instant)> {
        let reached = |(id, heard): (&NodeId, &LastReport)| {
            let ago = Duration::from_millis(heard.vitals.as_ref()?.archive_written_ms_ago?);
            Some((*id, heard.at.checked_sub(ago)?))
        };
        self.0
            .lock()
            .iter()
            .filter(|(_, heard)| heard.at.elapsed() < SILENCE_MAX)
            .filter_map(reached)
            .collect()
    }

    /// What each member last said of its archive, however long ago: the archive outlasts the member's process.
    #[must_use]
    pub fn archives(&self) -> BTreeMap<NodeId, ArchiveReport> {
        let report =
            |(id, heard): (&NodeId, &LastReport)| Some((*id, heard.vitals.as_ref()?.archive.clone()?));
        self.0.lock().iter().filter_map(report).collect()
    }

    /// The version that a member runs; `None` while it does not answer, since it may come back as another.
    #[must_use]
    pub fn version(&self, id: NodeId) -> Option<String> {
        self.newest(id)?.version
    }

    /// How long ago a member last answered; `None` when it has not since this node started.
    #[must_use]
    pub fn last_contact(&self, id: NodeId) -> Option<Duration> {
        self.0.lock().get(&id).filter(|heard| heard.vitals.is_some()).map(|heard| heard.at.elapsed())
    }

    /// Whether a member asked clients for credentials when it last spoke, however long ago.
    #[must_use]
    pub fn authenticates(&self, id: NodeId) -> Option<bool> {
        self.0.lock().get(&id)?.vitals.as_ref()?.authentication
    }

    /// How many entries a member had applied when it last spoke, however long ago.
    #[must_use]
    pub fn last_applied(&self, id: NodeId) -> Option<u64> {
        Some(self.0.lock().get(&id)?.vitals.as_ref()?.applied)
    }

    /// The second port that a member named when it last spoke, however long ago.
    #[must_use]
    pub fn grpc_port(&self, id: NodeId) -> Option<u16> {
        self.0.lock().get(&id)?.vitals.as_ref()?.grpc_port
    }

    /// How many entries a member lacked when it was last heard of, unless that was long ago: of those that this member
    /// knew to be committed then, because it has heard of others since.
    #[must_use]
    pub fn lag(&self, id: NodeId) -> Option<u64> {
        let others = self.0.lock();
        let heard = others.get(&id).filter(|heard| heard.at.elapsed() < SILENCE_MAX)?;
        heard.vitals.is_some().then_some(heard.lag)
    }

    /// Notes an answer, or that there was none, to a question that was asked when so many entries were `committed`.
    fn note(&self, id: NodeId, committed: u64, answer: Option<Vitals>) {
        let mut others = self.0.lock();
        let heard =
            others.entry(id).or_insert_with(|| LastReport { vitals: None, lag: 0, at: Instant::now() });
        if let Some(mut vitals) = answer {
            // A leader whose replication is stalled keeps its answer short.
            if vitals.archive.is_none() && vitals.no_writes.is_some() {
                vitals.archive = heard.vitals.take().and_then(|before| before.archive);
            }
            let lag = committed.saturating_sub(vitals.applied);
            *heard = LastReport { vitals: Some(vitals), lag, at: Instant::now() };
        }
    }

    /// Forgets whoever is no member any more.
    fn keep(&self, members: &BTreeMap<NodeId, Member>) {
        self.0.lock().retain(|id, _| members.contains_key(id));
    }
}

/// Asks all other members, again and again, until its task is ended.
pub async fn keep_asking(
    me: NodeId,
    consensus: Consensus,
    network: Arc<dyn Network>,
    others: PeerVitals,
    cosigned: Cosigned,
) {
    let mut has_warned = false;
    loop {
        let Positions { members, voters, committed, .. } = consensus.positions();
        let (clocks, round_trips) = (consensus.clocks(), consensus.round_trips());
        clocks.follow(me, &voters, |id| members.contains_key(&id));
        let trusts_others = !is_planted(consensus.sabotage().trust_own_clock);
        let asked = members.iter().filter(|(id, _)| **id != me).map(|(id, member)| {
            let (network, others, cosigned) = (&network, &others, &cosigned);
            async move {
                let asked = Instant::now();
                let mut answer = ask(&**network, *id, member).await;
                if answer.is_some() {
                    round_trips.note(*id, asked.elapsed());
                }
                if let Some(clock_ms) = answer.as_ref().and_then(|vitals| vitals.clock_ms)
                    && trusts_others
                {
                    clocks.note(*id, clock_ms, asked.elapsed());
                }
                for note in answer.iter_mut().flat_map(|vitals| mem::take(&mut vitals.cosigned)) {
                    // Verifiers check it; what is no checkpoint helps none of them.
                    let _ = Note::parse(note.as_bytes()).map(|note| cosigned.add(&note));
                }
                others.note(*id, committed, answer);
            }
        });
        join_all(asked).await;
        round_trips.follow(&voters, |id| members.contains_key(&id));
        let advice = consensus.distance_advice();
        if !mem::replace(&mut has_warned, advice.is_some())
            && let Some(advice) = advice
        {
            base::warn!("elections and writes may fail: {advice}");
        }
        clocks.log_changes();
        others.keep(&members);
        sleep(PAUSE).await;
    }
}

/// Asks one member now; nothing if it does not answer within a second.
pub async fn ask(network: &dyn Network, id: NodeId, member: &Member) -> Option<Vitals> {
    let member = Peer { network, id, address: &member.raft_addr };
    Vitals::decode(&member.ask(&Question::Vitals, PAUSE).await.ok()?)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn vitals_read_back_and_other_bytes_do_not_panic(
            trouble in prop::option::of(".{0,40}"), applied: u64,
            catching_up in prop::option::of((any::<u64>(), any::<u64>(), any::<u64>())), clock_ms: Option<u64>,
            no_writes in prop::option::of((".{0,9}", ".{0,40}")), disk_free_bytes: Option<u64>,
            bytes in prop::collection::vec(any::<u8>(), 0..60),
        ) {
            let catching_up = catching_up.map(|(segments, of, bytes)| CatchingUp { segments, of, bytes });
            let no_writes = no_writes.map(|(what, why)| Trouble { what, why });
            let no_archive = no_writes.clone();
            let cosigned = trouble.clone().into_iter().collect();
            let vitals = Vitals {
                trouble, applied, lag_ms: clock_ms, catching_up, clock_ms, no_writes, no_archive, disk_free_bytes, cosigned,
                archive_written_ms_ago: clock_ms, seeks_archive_writer: true, promotes_by_id: true,
                authentication: Some(true), records: applied, grpc_port: Some(2379), ledger_offset_ms: Some(-1),
                version: Some("0.1.1".into()), tuning: Some(Tuning::default()), segment_bytes_offer: disk_free_bytes, idempotency_keys_offer: clock_ms,
                archive: Some(ArchiveReport { records: applied, ..ArchiveReport::default() }),
                retention: Some(RetentionReport { cleared: Some(applied), ..RetentionReport::default() }),
            };
            prop_assert_eq!(Vitals::decode(&vitals.encode().unwrap()), Some(vitals));
            let _ = Vitals::decode(&bytes);
        }
    }

    #[test]
    fn a_newer_member_may_say_more_and_an_older_one_less() {
        let read = |json: &str| Vitals::decode(json.as_bytes()).unwrap();
        assert_eq!(read(r#"{"applied":7,"mood":"fine"}"#), Vitals { applied: 7, ..Vitals::default() });
        assert_eq!(Vitals::decode(&vec![b' '; ANSWER_BYTES_MAX + 1]), None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_version_is_known_while_the_member_answers() {
        let others = PeerVitals::default();
        others.note(2, 0, Vitals::decode(br#"{"version":"0.1.7"}"#));
        others.note(4, 0, None);
        let versions = || [2, 4].map(|id| others.version(id));
        assert_eq!(versions(), [Some("0.1.7".into()), None]);
        sleep(SILENCE_MAX).await;
        assert_eq!(versions(), [None, None]);
    }

    #[tokio::test(start_paused = true)]
    async fn silence_is_no_good_sign() {
        let others = PeerVitals::default();
        assert_eq!(others.is_healthy(2), None, "never asked");
        others.note(2, 9, None);
        assert_eq!(others.is_healthy(2), None, "asked just now");
        others.note(3, 9, Some(Vitals { applied: 5, ..Vitals::default() }));
        others.note(4, 0, Some(Vitals { trouble: Some("no leader is known".into()), ..Vitals::default() }));
        assert_eq!((others.is_healthy(3), others.is_healthy(4)), (Some(true), Some(false)));
        assert_eq!(others.newest(3).map(|vitals| vitals.applied), Some(5));
        assert_eq!(
            (others.lag(2), others.lag(3), others.lag(4), others.lag(7)),
            (None, Some(4), Some(0), None)
        );
        // It has seen more than this member had when it asked.
        others.note(3, 9, Some(Vitals { applied: 11, ..Vitals::default() }));
        assert_eq!(others.lag(3), Some(0));
        sleep(SILENCE_MAX).await;
        others.note(3, 20, None);
        assert_eq!((others.is_healthy(2), others.is_healthy(3)), (Some(false), Some(false)));
        assert_eq!((others.newest(3), others.lag(3)), (None, None));
        assert_eq!((others.last_contact(2), others.last_contact(3)), (None, Some(SILENCE_MAX)));
        others.keep(&BTreeMap::from([(3, Member::default())]));
        assert_eq!((others.is_healthy(2), others.is_healthy(3)), (None, Some(false)));
    }
}
