//! The requests to erase, as far as this member has read their records. Pure: no I/O.
//!
//! Each version names the previous one about a request, and the requests that were open. So the history can be read from its
//! end and in any order, and a record that is lost leaves only a gap.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
};

use proof::retention::{Change, Request, Retention, Version};
use tokio::time::Instant;
use types::{
    Seq, TimestampMs,
    error::{Code, Error},
};

/// One request.
#[derive(Clone, Debug, Default)]
pub(super) struct Erasure {
    /// None while its record is not read.
    pub request: Option<Arc<Request>>,
    pub time_ms: TimestampMs,
    /// The position of the version that carried it out.
    pub erased_at: Option<u64>,
    pub is_cancelled: bool,
}

/// What is known of all requests.
#[derive(Clone, Debug, Default)]
pub(super) struct Erasures {
    pub requests: BTreeMap<u64, Erasure>,
    /// The position of the newest cancellation.
    pub last_cancel: Option<u64>,
    /// For each erased position, the first version that erased it, and the request.
    erased: BTreeMap<Seq, (u64, u64)>,
    /// The requests by the versions that carried them out.
    by_erasure: BTreeMap<u64, u64>,
    read: BTreeSet<u64>,
    /// The versions that are named and not read, each with its last failure.
    unread: BTreeMap<u64, Option<Failure>>,
}

#[derive(Clone, Debug)]
struct Failure {
    at: Instant,
    error: Error,
    /// Whether the version before it is named, so that it hides no other.
    is_bridged: bool,
}

impl Erasures {
    /// Whether the versions that `state` names are read, or noted as unread.
    pub fn knows_links_of(&self, state: &Retention) -> bool {
        state.last_erasure.is_none_or(|seq| self.read.contains(&seq) || self.unread.contains_key(&seq))
    }

    pub fn note_links_of(&mut self, state: &Retention) {
        for id in state.requests.keys() {
            self.requests.entry(*id).or_default();
            self.note_link(*id);
        }
        state.last_erasure.into_iter().for_each(|seq| self.note_link(seq));
    }

    fn note_link(&mut self, seq: u64) {
        if !self.read.contains(&seq) {
            self.unread.entry(seq).or_default();
        }
    }

    /// `earlier` are versions that lead on, among them the one just before; none if that cannot be told.
    pub fn note_failure(&mut self, seq: u64, error: Error, earlier: Option<Vec<u64>>, now: Instant) {
        let failure = Failure { at: now, error, is_bridged: earlier.is_some() };
        self.unread.entry(seq).and_modify(|last| *last = Some(failure));
        earlier.into_iter().flatten().for_each(|seq| self.note_link(seq));
    }

    pub fn note_version(&mut self, seq: u64, time_ms: TimestampMs, Version { before, change }: Version) {
        self.unread.remove(&seq);
        self.read.insert(seq);
        self.note_links_of(&before);
        let id = match change {
            Change::Request(_) => seq,
            Change::Cancel(id) | Change::Erase(id) => id,
            _ => return,
        };
        let erasure = self.requests.entry(id).or_default();
        match change {
            Change::Request(request) => {
                (erasure.request, erasure.time_ms) = (Some(Arc::new(request)), time_ms)
            }
            Change::Erase(_) => erasure.erased_at = Some(seq),
            _ => (erasure.is_cancelled, self.last_cancel) = (true, self.last_cancel.max(Some(seq))),
        }
        if let Some((request, erased_at)) = erasure.request.as_ref().zip(erasure.erased_at) {
            self.by_erasure.insert(erased_at, id);
            for position in &request.seqs {
                let first = self.erased.entry(Seq(*position)).or_insert((erased_at, id));
                *first = (erased_at, id).min(*first);
            }
        }
    }

    /// Whether a version matters for what is still to be done. All others are history.
    fn is_current(&self, seq: u64, state: &Retention) -> bool {
        let done = state.done.map(|done| done.removal);
        Some(seq) > done
            || state.requests.contains_key(&seq)
            || self.requests.get(&seq).is_some_and(|erasure| erasure.erased_at > done)
    }

    /// The newest version to read: a current one, or any `with_history`. Of those that have failed, only ones `tried_before`.
    pub fn next_unread(
        &self,
        state: &Retention,
        with_history: bool,
        tried_before: Option<Instant>,
    ) -> Option<u64> {
        let wanted =
            self.unread.iter().rev().filter(|(seq, _)| with_history || self.is_current(**seq, state));
        let tried = wanted.map(|(seq, failure)| (failure.as_ref().map(|failure| failure.at), *seq));
        tried
            .filter(|(at, _)| at.is_none() || *at < tried_before)
            .min_by_key(|(at, _)| *at)
            .map(|(_, seq)| seq)
    }

    pub fn is_whole(&self) -> bool {
        self.unread.is_empty()
    }

    fn failures(&self) -> impl Iterator<Item = (u64, &Error)> {
        self.unread.iter().filter_map(|(seq, failure)| Some((*seq, &failure.as_ref()?.error)))
    }

    fn describe((seq, error): (u64, &Error)) -> Error {
        Error::new(
            error.code(),
            format!("the retention record at position {seq} cannot be read: {}", error.message()),
        )
    }

    /// Why the history has a gap.
    pub fn gap(&self) -> Option<Error> {
        self.failures().next().map(Self::describe)
    }

    /// Why it is not known what an unfinished removal demands. An open request demands nothing yet.
    pub fn gap_in_pending(&self, state: &Retention) -> Option<Error> {
        let is_idle = |seq: &u64| {
            state.requests.contains_key(seq)
                || self.requests.get(seq).is_some_and(|erasure| erasure.is_cancelled)
        };
        let is_harmless = |seq: &u64, failure: &Failure| {
            failure.is_bridged && (Some(*seq) > state.last_removal || is_idle(seq))
        };
        let is_pending = state.last_removal > state.done.map(|done| done.removal);
        let (&seq, _) = self.unread.iter().find(|(seq, failure)| {
            is_pending
                && self.is_current(**seq, state)
                && !failure.as_ref().is_some_and(|failure| is_harmless(seq, failure))
        })?;
        // A pass that has given up leaves versions untried.
        self.failures().find(|(failed, _)| *failed == seq).map(Self::describe).or_else(|| {
            Some(Error::new(
                Code::Unavailable,
                format!("the retention record at position {seq} has not been read yet"),
            ))
        })
    }

    /// The positions that are erased as of `state`, each with its request.
    pub fn erased_in(&self, positions: Range<Seq>, state: &Retention) -> impl Iterator<Item = (Seq, u64)> {
        let erased = self.erased.range(positions).filter(|(_, (erased_at, _))| Some(*erased_at) <= state.seq);
        erased.map(|(seq, (_, id))| (*seq, *id))
    }

    /// The requests that were carried out by the versions at these positions.
    pub fn carried_out_within(&self, versions: Range<u64>) -> impl Iterator<Item = u64> {
        self.by_erasure.range(versions.start..versions.end.max(versions.start)).map(|(_, id)| *id)
    }

    /// The request with this id, if it is known to have been carried out as of `state`.
    pub fn carried_out(&self, id: u64, state: &Retention) -> Option<&Request> {
        let erasure = self.requests.get(&id)?;
        erasure.request.as_deref().filter(|_| erasure.erased_at.is_some_and(|seq| Some(seq) <= state.seq))
    }

    /// Whether a request has erased a position as of `state`, or a gap hides whether it has.
    pub fn may_have_erased(&self, id: u64, seq: Seq, state: &Retention) -> bool {
        let unknown = Erasure::default();
        let Erasure { request, erased_at, is_cancelled, .. } = self.requests.get(&id).unwrap_or(&unknown);
        let may_be_hidden = self.unread.range(id..).next().is_some();
        let may_name_it = request.as_ref().map_or(may_be_hidden, |request| request.seqs.contains(&seq.0));
        let may_be_done = match erased_at {
            Some(erased_at) => Some(*erased_at) <= state.seq,
            None => may_be_hidden && !is_cancelled && !state.requests.contains_key(&id),
        };
        may_name_it && may_be_done
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::time::Duration;

    use proof::retention::{Done, Origin};

    use super::*;

    pub fn request(position: u64, stream: &str) -> Change {
        let (seqs, streams) = ([position].into(), [stream.to_owned()].into());
        Change::Request(Request { seqs, streams, origin: Origin::default() })
    }

    /// Applies the changes at the positions 100, 101 and so on, a second apart, and reads them but for the `lost` ones.
    pub fn play(changes: &[Change], lost: &[u64], with_history: bool) -> (Retention, Erasures) {
        let (mut state, mut versions) = (Retention::default(), BTreeMap::new());
        for (seq, change) in (100..).zip(changes) {
            let version = Version { before: state, change: change.clone() };
            state = version.apply(seq, seq * 1_000);
            versions.insert(seq, version);
        }
        let (mut erasures, now) = (Erasures::default(), Instant::now());
        erasures.note_links_of(&state);
        while let Some(seq) = erasures.next_unread(&state, with_history, None) {
            match lost.contains(&seq) {
                true => erasures.note_failure(
                    seq,
                    Error::new(Code::Corrupt, "lost"),
                    Some(Vec::from_iter((seq > 100).then_some(seq - 1))),
                    now,
                ),
                false => erasures.note_version(seq, seq * 1_000, versions[&seq].clone()),
            }
        }
        (state, erasures)
    }

    /// 100 is done, 101 is open, 102 is pending and 106 is cancelled.
    fn changes() -> Vec<Change> {
        let done = Change::Done(Done { removal: 103, epoch: 1 });
        let [a, b, c, d] = [1, 2, 3, 4].map(|position| request(position, "s"));
        vec![a, b, c, Change::Erase(100), done, Change::Erase(102), d, Change::Cancel(106)]
    }

    fn erased((state, erasures): &(Retention, Erasures)) -> Vec<(u64, u64)> {
        erasures.erased_in(Seq(0)..Seq(9), state).map(|(seq, id)| (seq.0, id)).collect()
    }

    #[test]
    fn finished_requests_are_read_only_as_history() {
        let current = play(&changes(), &[], false);
        assert_eq!((erased(&current), current.1.is_whole()), (vec![(3, 102)], false));
        assert_eq!(Vec::from_iter(current.1.read.iter().copied()), [101, 102, 105, 106, 107]);
        let all = play(&changes(), &[], true);
        assert_eq!(
            (erased(&all), all.1.is_whole(), all.1.last_cancel),
            (vec![(1, 100), (3, 102)], true, Some(107))
        );
    }

    #[test]
    fn only_a_gap_in_a_pending_erasure_matters() {
        for (lost, matters) in
            [(100, false), (101, false), (102, true), (103, false), (105, true), (106, false)]
        {
            let (state, erasures) = play(&changes(), &[lost], true);
            assert!(erasures.gap().unwrap().message().contains(&format!("position {lost}")));
            assert_eq!(erasures.gap_in_pending(&state).is_some(), matters, "{lost}");
            let later = Instant::now() + Duration::from_secs(1);
            assert_eq!(erasures.next_unread(&state, true, Some(later)), Some(lost));
        }
    }

    #[test]
    fn a_lost_request_does_not_hide_the_erasure_before_it() {
        assert_eq!(erased(&play(&changes(), &[106], false)), [(3, 102)]);
        let (state, mut erasures) = play(&changes(), &[106], false);
        erasures.note_failure(106, Error::new(Code::Corrupt, "lost"), None, Instant::now());
        assert!(erasures.gap_in_pending(&state).is_some());
    }

    #[test]
    fn a_gap_excuses_only_what_it_may_hide() {
        for (lost, id, position, may) in [
            (&[][..], 100, 1, true),
            (&[], 100, 2, false),
            (&[], 99, 1, false),
            (&[100], 100, 7, true),
            (&[103], 100, 1, true),
            (&[103], 100, 2, false),
            (&[101], 101, 2, false),
            (&[106], 106, 4, false),
            (&[100], 104, 1, false),
        ] {
            let (state, erasures) = play(&changes(), lost, true);
            assert_eq!(erasures.may_have_erased(id, Seq(position), &state), may, "{lost:?} {id} {position}");
        }
    }

    #[test]
    fn an_earlier_state_demands_no_later_erasure() {
        let ((earlier, _), (_, erasures)) = (play(&changes()[..5], &[], true), play(&changes(), &[], true));
        assert!(
            !erasures.may_have_erased(102, Seq(3), &earlier) && erasures.carried_out(102, &earlier).is_none()
        );
        assert_eq!(erased(&(earlier, erasures)), [(1, 100)]);
    }
}
