//! What is known of a ledger that is restored: by its archive, or by a copy of its segments.
//!
//! Takes either before it is verified, gives what the new cluster is told of the old one: whose ledger it is, which
//! epoch it had come to, how it ends. An archive says that itself. A copy says it by the newest link among its records,
//! or, where the ledger was never restored, by the names of the keys that sign for it, which are the cluster's unless
//! its operator has chosen another name.

use proof::{Hash, key::VerifierKey};
use store::{
    archive::{Epoch, LedgerId},
    state::{boundary::Boundary, idempotency_window::IdempotencyWindow},
};
use types::{
    SegmentId,
    error::{Code, Error, Result},
};
use verify::{Archived, Plan};

/// The ledger that is restored: its id, its epoch and its last segment.
#[derive(Clone, Debug)]
pub struct Origin {
    /// What it is, in one line.
    pub(super) from: String,
    /// The ledger, by the id of the cluster that founded it.
    pub(super) ledger: LedgerId,
    /// The epoch that it had come to.
    pub(super) epoch: Epoch,
    /// The one that the restore begins.
    pub(super) next_epoch: Epoch,
    /// The cluster whose epoch it was, where it is known.
    pub(super) cluster: Option<LedgerId>,
    /// Its last segment.
    pub(super) last: SegmentId,
    /// The digest of the last segment.
    pub(super) digest: [u8; 32],
    /// The log that signed the last segment, if later segments are left out. That log may be of an earlier epoch.
    pub(super) signed_as: Option<String>,
    /// Which stubs need no idempotency outcomes.
    pub(super) window: IdempotencyWindow,
    /// Replaces the footer's list of signers, which nobody has signed.
    pub(super) trusted_signers: Option<Vec<VerifierKey>>,
    /// Whether the new cluster claims its archive even if that has more records by then: late uploads of the old cluster.
    pub(super) takes_over: bool,
}

impl Origin {
    /// An archive.
    ///
    /// # Errors
    /// [`Code::Malformed`] for one without records.
    pub fn of_archive(archived: &Archived) -> Result<Self> {
        let (Some(last), Some(next_epoch)) = (archived.entries().last(), archived.next_epoch()) else {
            return Err(nothing("the archive"));
        };
        let marker = archived.marker().encode().trim_end().replace('\n', ", ");
        Ok(Self {
            from: format!("{marker} epoch {}", archived.epoch().0),
            ledger: last.ledger,
            epoch: last.epoch,
            next_epoch,
            cluster: archived.cluster(),
            last: last.object.segment,
            digest: last.digest,
            signed_as: None,
            trusted_signers: None,
            takes_over: true,
            window: IdempotencyWindow::at(archived.boundary()).unwrap_or_default(),
        })
    }

    /// Notes that later segments are left out, and which log signed the last one. An interrupted restore of the whole archive is
    /// then not resumed, since its directory may hold unsigned records.
    #[must_use]
    pub fn truncated(self, signed_as: Option<String>) -> Self {
        let from = format!("{} up to segment {}", self.from, self.last);
        // The window was that of a segment which is left out.
        Self { from, signed_as, window: IdempotencyWindow::default(), ..self }
    }

    /// The ledger, by the id of the cluster that founded it.
    #[must_use]
    pub const fn ledger(&self) -> LedgerId {
        self.ledger
    }

    /// Notes that the node's archive has records which this source lacks, as it may if the source is a copy of that archive.
    #[must_use]
    pub fn behind_archive(self) -> Self {
        Self { takes_over: false, ..self }
    }

    /// Begins an epoch behind the last one of the node's archive, which the source may not know of.
    #[must_use]
    pub fn after(self, last: Option<Epoch>) -> Self {
        let next = last.map_or(self.next_epoch, |last| Epoch(last.0.saturating_add(1)));
        Self { next_epoch: self.next_epoch.max(next), ..self }
    }

    /// Lets the new epoch inherit these signing keys alone, if there are any.
    #[must_use]
    pub fn with_signers(self, trusted: &[VerifierKey]) -> Self {
        Self { trusted_signers: (!trusted.is_empty()).then(|| trusted.to_vec()), ..self }
    }

    /// A copy of a ledger's segments, which all have to be there. `cluster` is whose it is, where somebody knows.
    /// Otherwise the names of the `trusted` keys tell, or else those of the keys that the copy lists.
    ///
    /// # Errors
    /// [`Code::Malformed`] for one without records; [`Code::InvalidConfig`] for one that is none, or where nobody says
    /// whose ledger it is; [`Code::Corrupt`], [`Code::Io`].
    pub fn of_copy(copy: &Plan, cluster: Option<LedgerId>, trusted: &[VerifierKey]) -> Result<Self> {
        let listing = copy.listing();
        let dir = listing.segments_dir.display();
        if listing.wal.is_some() {
            let what = format!(
                "{dir} is in a node's data directory: start a node on that directory. If its log is lost, copy it with \
                 `scribe backup --data-dir`, and restore the copy"
            );
            return Err(Error::new(Code::InvalidConfig, what));
        }
        if !listing.cold.is_empty() {
            let what =
                format!("{dir} lacks records that are only in the archive: restore from the archive instead");
            return Err(Error::new(Code::InvalidConfig, what));
        }
        let last = copy.segments().checked_sub(1).ok_or_else(|| nothing("the copy"))?;
        let digest = copy.segment(last)?.summary().digest;
        let link = copy.newest_link()?;
        let epoch = Epoch(link.as_ref().map_or(Epoch::FIRST.0, |link| link.epoch));
        let cluster = cluster.or_else(|| signing_cluster(copy.boundary(), trusted, epoch));
        let ledger = match &link {
            Some(link) => LedgerId::parse(&link.ledger),
            None => cluster,
        };
        let (Some(ledger), Some(next)) = (ledger, epoch.0.checked_add(1)) else {
            let what = format!(
                "cannot determine which ledger {dir} belongs to: pass --cluster-id, which is in identity.json of its \
                 nodes and in their /api/v1/status"
            );
            return Err(Error::new(Code::InvalidConfig, what));
        };
        let from = format!("copy of ledger {ledger} up to segment {last} {}", Hash(digest));
        Ok(Self {
            from,
            ledger,
            epoch,
            next_epoch: Epoch(next),
            cluster,
            last: SegmentId(last),
            digest,
            signed_as: None,
            trusted_signers: None,
            takes_over: false,
            window: IdempotencyWindow::default(),
        })
    }
}

fn nothing(what: &str) -> Error {
    Error::new(Code::Malformed, format!("{what} holds no segments: there is nothing to restore"))
}

/// The cluster whose members sign in this epoch, where its log has the name that a node gives it by default.
fn signing_cluster(boundary: &[u8], trusted: &[VerifierKey], epoch: Epoch) -> Option<LedgerId> {
    let boundary = Boundary::decode(boundary).ok()?;
    boundary.signers.iter().map(|signer| &signer.key).chain(trusted).rev().find_map(|key| {
        let (cluster, of) = key.name().strip_prefix("scribe/")?.split_once('/')?;
        LedgerId::parse(cluster).filter(|_| of == epoch.0.to_string())
    })
}
