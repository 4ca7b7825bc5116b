//! Compares the members' archives: which one they share, who differs, and whether any holds another ledger.
//!
//! The log says how far some leader has archived, but not where to. So a member counts only what it has seen in its own archive
//! (`engine::archiver::extent`), and tells the others in its [vitals](super::vitals).

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc};

use base::planted::is_planted;
use store::{
    archive::{
        Progress,
        progress::{Extent, Owner},
    },
    state::State,
};
use types::NodeId;

use super::vitals::{ArchiveReport, PeerVitals, Trouble};
use crate::raft::{Consensus, Positions};

/// The kinds of [`ArchiveReport::objection`].
const PENDING: &str = "pending";
const UNANSWERED: &str = "unanswered";
const OTHER_LEDGER: &str = "other-ledger";

/// The archives of all members, as this member knows them. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Archives {
    /// Who the members are.
    pub consensus: Consensus,
    /// What the others say.
    pub peers: PeerVitals,
    /// What the log says.
    pub state: Arc<State>,
    /// This member's archive.
    pub own: Arc<Progress>,
    /// Whether that is the default one, in the data directory.
    pub is_default: bool,
}

/// The archive that a member reports, and what can be restored from there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holding {
    /// A path or an `s3://` URL; none if this member archives nothing.
    pub place: Option<String>,
    /// The other member whose archive that is; none for this member's own.
    pub member: Option<NodeId>,
    /// How far it holds the ledger.
    pub extent: Extent,
}

/// The voters that do not use the archive which the others share.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Differing {
    /// Their ids.
    pub members: Vec<NodeId>,
    /// What each uses instead, and what to do; none without such a member.
    pub why: Option<String>,
}

/// Why a new ledger may not get its first record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Objection {
    /// The archive of some member holds another ledger.
    OtherLedger(String),
    /// The archive of some member fails, and has never answered.
    Unanswered(String),
    /// This member's archive is being asked for the first time.
    Pending(String),
    /// Another member has not said yet what its archive holds.
    Unreported(String),
}

impl Archives {
    /// What this member tells the others.
    #[must_use]
    pub fn report(&self) -> ArchiveReport {
        let comparison = self.compare();
        ArchiveReport { differs: comparison.differs(comparison.me), ..comparison.own().clone() }
    }

    /// The archive to report, with what it holds of the ledger that the log calls archived.
    #[must_use]
    pub fn holding(&self) -> Holding {
        let archived = self.state.archived();
        let of_log = Extent { segments: archived.end, records: archived.end_seq };
        let comparison = self.compare();
        // A ledger whose archiving is switched off shows how far that had come.
        if comparison.is_off() || is_planted(self.consensus.sabotage().claim_leaders_archive) {
            return Holding { place: self.own.place().map(String::from), member: None, extent: of_log };
        }
        let holding = comparison.holding();
        Holding { extent: holding.extent.min(of_log), ..holding }
    }

    /// The voters that differ from the others.
    #[must_use]
    pub fn differing(&self) -> Differing {
        self.compare().differing()
    }

    /// The voters that should lead only while nobody else can. A member's own word counts too: two members that have heard
    /// different reports would otherwise pass the lead to and fro.
    #[must_use]
    pub fn last_resorts(&self) -> Vec<NodeId> {
        let comparison = self.compare();
        let reports = comparison.reports.iter();
        reports.filter(|(id, report)| report.differs || comparison.differs(**id)).map(|(id, _)| *id).collect()
    }

    /// The most that another member has seen in this member's archive.
    #[must_use]
    pub fn seen_by_others(&self) -> Extent {
        let comparison = self.compare();
        let sharers = comparison.sharers().filter_map(|id| comparison.reports.get(&id));
        sharers.map(extent).max().unwrap_or_default()
    }

    /// What keeps a new ledger from getting its first record, the gravest first.
    #[must_use]
    pub fn objection(&self) -> Option<Objection> {
        let own = match self.own.owner() {
            Owner::Other(why) => return Some(Objection::OtherLedger(why)),
            Owner::Unanswered(why) => Some(Objection::Unanswered(why)),
            Owner::Pending => Some(Objection::Pending(self.waits_for_answer())),
            Owner::Nobody | Owner::This => None,
        };
        match (own, self.compare().objection_of_others()) {
            (_, Some(other @ Objection::OtherLedger(_))) => Some(other),
            (own, of_others) => own.or(of_others).or_else(|| self.unheard()),
        }
    }

    fn waits_for_answer(&self) -> String {
        waits_for_answer(self.own.place().unwrap_or_default())
    }

    /// Every member gets a few seconds to report. After that a majority suffices, without which nothing is written anyway.
    fn unheard(&self) -> Option<Objection> {
        let (Positions { voters, .. }, me) = (self.consensus.positions(), self.consensus.id());
        let is_unheard = |id: &&NodeId| **id != me && self.peers.last_contact(**id).is_none();
        let unheard = Vec::from_iter(voters.iter().filter(is_unheard));
        let lacks_majority = unheard.len() * 2 >= voters.len();
        let awaited =
            unheard.into_iter().find(|id| lacks_majority || self.peers.is_healthy(**id).is_none())?;
        Some(Objection::Unreported(format!("this new ledger has not heard from member {awaited} yet")))
    }

    fn compare(&self) -> Comparison {
        let (me, Extent { segments, records }) = (self.consensus.id(), self.own.extent());
        let trouble = |what: &str, why: String| Some(Trouble { what: what.into(), why });
        let objection = match self.own.owner() {
            // The default directory is lost with the volume, so it is no other member's concern.
            _ if self.is_default || self.state.has_client_records() => None,
            Owner::Pending => trouble(PENDING, self.waits_for_answer()),
            Owner::Unanswered(why) => trouble(UNANSWERED, why),
            Owner::Other(why) => trouble(OTHER_LEDGER, why),
            Owner::Nobody | Owner::This => None,
        };
        let own = ArchiveReport {
            place: self.own.place().map(String::from),
            is_default: self.is_default,
            store: self.own.store().map(|store| format!("{:032x}", u128::from_be_bytes(store.0))),
            segments,
            records,
            differs: false,
            objection,
        };
        let mut reports = self.peers.archives();
        reports.insert(me, own);
        Comparison { me, voters: self.consensus.positions().voters, reports }
    }
}

/// Why a new ledger does not serve before its archive at `place` has answered.
#[must_use]
pub fn waits_for_answer(place: &str) -> String {
    format!(
        "this new ledger serves nothing until its archive {place} has answered, because the archive may hold an earlier ledger"
    )
}

/// The kinds of places, the one that outlasts most last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Default,
    Directory,
    Bucket,
}

const fn extent(report: &ArchiveReport) -> Extent {
    Extent { segments: report.segments, records: report.records }
}

fn kind(report: &ArchiveReport) -> Option<Kind> {
    Some(match report.place.as_ref()? {
        place if place.starts_with("s3://") => Kind::Bucket,
        _ if report.is_default => Kind::Default,
        _ => Kind::Directory,
    })
}

/// What tells archives apart: the name of a bucket, and the store's id. A directory may have another path on each host.
type Identity<'a> = (Option<&'a str>, Option<&'a str>);

/// The reports at one moment, this member's among them. Pure: no I/O.
#[derive(Debug)]
struct Comparison {
    me: NodeId,
    voters: Vec<NodeId>,
    reports: BTreeMap<NodeId, ArchiveReport>,
}

impl Comparison {
    fn own(&self) -> &ArchiveReport {
        &self.reports[&self.me]
    }

    /// Whether it is known that no member archives.
    fn is_off(&self) -> bool {
        self.voters.iter().all(|id| self.reports.contains_key(id))
            && self.reports.values().all(|report| report.place.is_none())
    }

    /// None for a member that archives nothing, has not reported, or has never probed its directory.
    fn identity(&self, id: NodeId) -> Option<Identity<'_>> {
        let report = self.reports.get(&id)?;
        if kind(report)? != Kind::Bucket {
            return Some((None, Some(report.store.as_deref()?)));
        }
        // A bucket that is away is known by its name.
        let namesakes = self.reports.values().filter(|other| other.place == report.place);
        let store = [report].into_iter().chain(namesakes).find_map(|report| report.store.as_deref());
        Some((report.place.as_deref(), store))
    }

    /// The other members that use this member's archive.
    fn sharers(&self) -> impl Iterator<Item = NodeId> {
        let own = self.identity(self.me);
        let shares = move |id: &NodeId| *id != self.me && own.is_some() && self.identity(*id) == own;
        self.reports.keys().copied().filter(shares)
    }

    /// The largest group of voters that share an archive; of equal ones, that with the lowest id. Empty if each has its own.
    fn sharing(&self) -> Vec<NodeId> {
        let mut groups = BTreeMap::<Identity<'_>, Vec<NodeId>>::new();
        for (id, identity) in self.voters.iter().filter_map(|id| Some((*id, self.identity(*id)?))) {
            groups.entry(identity).or_default().push(id);
        }
        let shared = groups.into_values().filter(|group| group.len() > 1);
        shared.max_by_key(|group| (group.len(), Reverse(group.iter().min().copied()))).unwrap_or_default()
    }

    fn differs(&self, id: NodeId) -> bool {
        let sharing = self.sharing();
        let is_known = |report: &ArchiveReport| report.place.is_none() || self.identity(id).is_some();
        !sharing.is_empty()
            && !sharing.contains(&id)
            && self.voters.contains(&id)
            && self.reports.get(&id).is_some_and(is_known)
    }

    fn differing(&self) -> Differing {
        let sharing = self.sharing();
        // A member that has just started may not have heard one of those that share.
        let says_so =
            |id: &NodeId| sharing.is_empty() && self.reports.get(id).is_some_and(|report| report.differs);
        let members =
            Vec::from_iter(self.voters.iter().copied().filter(|id| self.differs(*id) || says_so(id)));
        let place = |id: &NodeId| self.reports.get(id)?.place.as_deref();
        let shared = sharing.first().and_then(place);
        let uses = |id: &NodeId| match place(id) {
            Some(own) if Some(own) == shared => format!("member {id} archives to another store at {own}"),
            Some(own) => format!("member {id} archives to {own}"),
            None => format!("member {id} archives nothing"),
        };
        let why = (!members.is_empty()).then(|| {
            let sharing = Vec::from_iter(sharing.iter().map(NodeId::to_string)).join(", ");
            let others = shared.map_or_else(
                || "the others share an archive".to_owned(),
                |shared| format!("members {sharing} share {shared}"),
            );
            let uses = Vec::from_iter(members.iter().map(uses)).join(" and ");
            format!("{uses}, while {others}: give all members the same storage.s3 or storage.archive_dir")
        });
        Differing { members, why }
    }

    /// Where each member has an archive of its own, only leaders fill theirs. The others then report the fullest one, unless that
    /// would hide that a bucket is empty behind a directory that is not.
    fn holding(&self) -> Holding {
        let own = self.own();
        let stands_alone = own.place.is_some() && self.sharers().next().is_none() && !self.differs(self.me);
        let others = self.reports.iter().filter(|(_, other)| stands_alone && kind(other) >= kind(own));
        let fullest =
            others.filter(|(_, other)| other.segments > own.segments).max_by_key(|(_, other)| other.segments);
        let (member, report) = fullest.map_or((None, own), |(id, other)| (Some(*id), other));
        Holding { place: report.place.clone(), member, extent: extent(report) }
    }

    /// An archive with the name of this member's own counts only if it holds another ledger: one member's answer is everybody's.
    fn objection_of_others(&self) -> Option<Objection> {
        let of_kind = |kind: &str| {
            self.reports.iter().filter(|(id, _)| **id != self.me).find_map(|(id, report)| {
                let counts = kind == OTHER_LEDGER || report.place != self.own().place;
                let objection =
                    report.objection.as_ref().filter(|objection| counts && objection.what == kind)?;
                Some(format!("member {id}: {}", objection.why))
            })
        };
        of_kind(OTHER_LEDGER)
            .map(Objection::OtherLedger)
            .or_else(|| of_kind(UNANSWERED).map(Objection::Unanswered))
            .or_else(|| of_kind(PENDING).map(Objection::Unreported))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A member as `PLACE STORE SEGMENTS`, with `-` for nothing. `/own` is the default directory.
    fn compare(me: NodeId, members: &[&str]) -> Comparison {
        let report = |text: &&str| {
            let words = Vec::from_iter(text.split(' '));
            let word = |at: usize| (words[at] != "-").then(|| words[at].to_owned());
            let segments = words[2].parse().unwrap();
            ArchiveReport {
                place: word(0),
                is_default: words[0] == "/own",
                store: word(1),
                segments,
                ..Default::default()
            }
        };
        Comparison {
            me,
            voters: (1..=members.len() as u64).collect(),
            reports: (1..).zip(members.iter().map(report)).collect(),
        }
    }

    #[test]
    fn a_voter_differs_only_from_an_archive_that_others_share() {
        for (members, differing) in [
            (&["s3://a x 0", "s3://a x 0", "/own y 0"][..], &[3][..]),
            (&["- - 0", "/mnt x 0", "/nfs x 0"], &[1]),
            (&["s3://a - 0", "s3://a - 0", "/own y 0"], &[3]),
            (&["s3://a x 0", "s3://a - 0", "s3://a x 0"], &[]),
            (&["s3://a x 0", "s3://a x 0", "s3://a y 0"], &[3]),
            (&["s3://a x 0", "s3://copy x 0", "s3://copy x 0"], &[1]),
            (&["/own x 0", "/own y 0", "/own z 0"], &[]),
            (&["s3://a x 0", "/own y 0", "- - 0"], &[]),
            (&["/mnt x 0", "/mnt x 0", "/mnt - 0"], &[]),
            (&["s3://b y 0", "s3://a x 0", "s3://a x 0", "s3://b y 0"], &[2, 3]),
        ] {
            for me in 1..=members.len() as u64 {
                assert_eq!(compare(me, members).differing().members, differing, "{members:?}");
            }
        }
        assert_eq!(
            compare(1, &["s3://a x 0", "s3://a x 0", "/own y 0"]).differing().why.unwrap(),
            "member 3 archives to /own, while members 1, 2 share s3://a: give all members the same storage.s3 or \
             storage.archive_dir"
        );
    }

    #[test]
    fn a_member_that_says_it_differs_is_named_while_a_sharer_is_unheard() {
        let mut comparison = compare(1, &["s3://a x 0", "s3://a x 0", "/own y 0"]);
        comparison.reports.remove(&2);
        comparison.reports.get_mut(&3).unwrap().differs = true;
        assert_eq!(comparison.differing().members, [3]);
    }

    #[test]
    fn progress_is_reported_beside_the_place_that_has_it() {
        let shown = |me, members: &[&str]| {
            let Holding { member, extent, .. } = compare(me, members).holding();
            (member, extent.segments)
        };
        let odd = ["s3://a x 2", "s3://a x 2", "/own y 7"];
        assert_eq!((shown(1, &odd), shown(3, &odd)), ((None, 2), (None, 7)));
        assert_eq!(shown(3, &["s3://a x 7", "s3://a x 7", "/own y 0"]), (None, 0));
        let private = ["/own x 0", "/own y 7", "/own z 3"];
        assert_eq!((shown(1, &private), shown(2, &private)), ((Some(2), 7), (None, 7)));
        assert_eq!(shown(1, &["s3://a x 0", "/own y 7", "/own z 0"]), (None, 0));
        assert_eq!(shown(1, &["- - 0", "/own y 7"]), (None, 0));
    }
}
