//! What was sent, answered and stored, as the model needs it.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use parking_lot::Mutex;
use scribe_ledger::{
    node::Node,
    read::retry_after_repair,
    types::{Seq, WriterStatus},
};

use super::{
    Case,
    model::{self, Answer, Attempt, Between, Content, Moment, Outcome, Request, Stored, WINDOW_MS},
};

pub const UNEXPLAINED: &str = "no order of the attempts explains";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Waiting,
    Answered(Answer),
    Unknown,
    /// It is in no log, or a restore has lost it.
    Void,
}

pub struct Sent {
    pub request: Request,
    pub fate: Fate,
    /// Ends with [`Moment::MAX`] while it may still be applied.
    moments: Range<Moment>,
    may_be_ordinary: bool,
}

#[derive(Default)]
pub struct Journal {
    moment: Moment,
    pub sent: Vec<Sent>,
    /// The requests by the value of their first record.
    pub values: BTreeMap<Vec<u8>, Request>,
    /// When records were written. They tell the ledger's time, whatever the clocks do.
    pub written: BTreeMap<Seq, Range<Moment>>,
    /// Since when every member understands numbered writes.
    pub upgraded: Option<Moment>,
    /// When other writers filled the table.
    pub floods: Vec<Range<Moment>>,
    /// What was read from the ledger so far: the time of each record, and the requests among them.
    times_ms: Vec<u64>,
    stored: Vec<Stored>,
}

impl Journal {
    pub fn now(&mut self) -> Moment {
        self.moment += 1;
        self.moment
    }

    /// Notes a new attempt, and gives its place.
    pub fn begin(&mut self, request: Request, may_be_ordinary: bool) -> usize {
        let moments = self.now()..Moment::MAX;
        self.sent.push(Sent { request, fate: Fate::Waiting, moments, may_be_ordinary });
        self.sent.len() - 1
    }

    pub fn end(&mut self, at: usize, fate: Fate) {
        let (now, sent) = (self.now(), &mut self.sent[at]);
        sent.fate = fate;
        if fate != Fate::Unknown {
            sent.moments.end = now;
        }
        if let Fate::Answered(Answer::Taken(Outcome::Records(seq), _)) = fate {
            self.written.insert(seq, sent.moments.clone());
        }
    }

    /// How many attempts of a writer may still be applied.
    pub fn open(&self, writer: usize) -> usize {
        self.sent
            .iter()
            .filter(|sent| sent.request.writer == writer && sent.moments.end == Moment::MAX)
            .count()
    }

    /// Notes that no attempt will be applied any more.
    pub fn end_all(&mut self) {
        let now = self.now();
        self.sent.iter_mut().for_each(|sent| sent.moments.end = sent.moments.end.min(now));
    }

    /// Takes back what a restore to this size has lost. Whether an acknowledged request is among it.
    pub fn restore(&mut self, size: Seq) -> bool {
        self.end_all();
        let lost = self.written.split_off(&size);
        let kept_before = self.written.values().map(|moments| moments.start).max().unwrap_or(0);
        let lost_after = lost.values().map(|moments| moments.end).min().unwrap_or(Moment::MAX);
        for sent in
            self.sent.iter_mut().filter(|sent| sent.fate != Fate::Void && sent.moments.end > kept_before)
        {
            sent.fate = if sent.moments.start > lost_after { Fate::Void } else { Fate::Unknown };
        }
        self.times_ms.truncate(size.0 as usize);
        self.stored.retain(|stored| stored.seq < size);
        !lost.is_empty()
    }

    /// Reads the records that are new since the last time.
    pub async fn read(journal: &Mutex<Self>, node: &Node) {
        let (reader, repairs, from) = (node.reader(), node.repairs(), journal.lock().times_ms.len() as u64);
        for seq in (from..node.info().applied().0).map(Seq) {
            let record = match retry_after_repair(Some(&repairs), || async { reader.record(seq) }).await {
                Err(error) if error.is_removed() => None,
                record => Some(record.unwrap().expect("the record is applied")),
            };
            let journal = &mut *journal.lock();
            assert!(record.is_some() || !journal.written.contains_key(&seq), "record {seq} is removed");
            let time_ms = record.as_ref().map_or(0, |record| record.timestamp_ms);
            journal.times_ms.push(time_ms);
            if let Some(&request) = record.and_then(|record| journal.values.get(&record.value[..])) {
                journal.stored.push(Stored { request, seq, time_ms });
            }
        }
    }

    /// The attempts of each writer.
    fn attempts(&self) -> BTreeMap<usize, Vec<Attempt>> {
        let times = self.written.iter().map(|(seq, moments)| (moments, self.times_ms[seq.0 as usize]));
        let by_end = BTreeMap::from_iter(times.clone().map(|(moments, time_ms)| (moments.end, time_ms)));
        let by_begin = BTreeMap::from_iter(times.map(|(moments, time_ms)| (moments.start, time_ms)));
        let time_of = |moments: &Range<Moment>| -> Between {
            let (before, after) =
                (by_end.range(..moments.start).next_back(), by_begin.range(moments.end..).next());
            (before.map_or(0, |it| *it.1), after.map_or(u64::MAX, |it| *it.1))
        };
        let mut attempts = BTreeMap::<_, Vec<_>>::new();
        for Sent { request, fate, moments, may_be_ordinary } in &self.sent {
            let answer = match fate {
                Fate::Answered(answer) => Some(*answer),
                Fate::Waiting | Fate::Unknown => None,
                Fate::Void => continue,
            };
            let time_ms = time_of(moments);
            let may_last = |flood| time_ms.0 <= time_of(flood).1.saturating_add(WINDOW_MS);
            attempts.entry(request.writer).or_default().push(Attempt {
                request: *request,
                begin: moments.start,
                end: moments.end,
                answer,
                time_ms,
                may_be_ordinary: *may_be_ordinary,
                may_be_numbered: self.upgraded.is_some_and(|since| since < moments.end),
                may_be_full: self.floods.iter().any(|flood| flood.start < moments.end && may_last(flood)),
            });
        }
        attempts
    }

    fn stored_of(&self, writer: usize) -> Vec<Stored> {
        self.stored.iter().filter(|stored| stored.request.writer == writer).copied().collect()
    }

    /// Asserts that the model explains every answer and every record that was read.
    pub fn check(&self) {
        let attempts = self.attempts();
        for writer in BTreeSet::from_iter(self.sent.iter().map(|sent| sent.request.writer)) {
            let (attempts, stored) =
                (attempts.get(&writer).map_or(&[][..], Vec::as_slice), self.stored_of(writer));
            if let Err(what) = model::explain(attempts, &stored) {
                let lines = attempts.iter().map(|it| format!("{it:?}\n"));
                let lines = String::from_iter(lines.chain(stored.iter().map(|it| format!("{it:?}\n"))));
                panic!("{UNEXPLAINED} {what}\n{lines}");
            }
        }
    }

    /// The cases that the answers show, once for each time.
    pub fn cases(&self) -> Vec<Case> {
        let mut cases = Vec::new();
        for attempts in self.attempts().values() {
            for (at, Attempt { request, answer, time_ms, may_be_ordinary, .. }) in attempts.iter().enumerate()
            {
                let earlier = &attempts[..at];
                let is_taken = |it: &&Attempt| matches!(it.answer, Some(Answer::Taken(..)));
                let first = earlier.iter().filter(is_taken).rfind(|it| it.request == *request);
                let is_closed =
                    earlier.iter().filter(is_taken).any(|it| it.request.content == Content::Closing);
                let is_late =
                    first.is_some_and(|first| first.time_ms.1.saturating_add(WINDOW_MS) < time_ms.0);
                cases.push(match answer {
                    None => Case::NoAnswer,
                    Some(Answer::Taken(..)) if first.is_some() => Case::TakenAgainAfterExpiry,
                    Some(Answer::Taken(_, Some(WriterStatus::Unseen(_)))) => Case::Unseen,
                    Some(Answer::Taken(_, Some(WriterStatus::Next))) => Case::Next,
                    Some(Answer::Taken(..)) => continue,
                    Some(Answer::Replayed(_, None)) if !may_be_ordinary => Case::ReplayAcrossRaise,
                    Some(Answer::Replayed(..)) if first.is_none() => Case::ReplayOfLostAnswer,
                    Some(Answer::Replayed(..)) if is_late => Case::ReplayAfterWindow,
                    Some(Answer::Replayed(..)) => Case::Replay,
                    Some(Answer::Mismatch) => Case::Mismatch,
                    Some(Answer::Stale) if is_closed => Case::StaleAfterClosing,
                    Some(Answer::Stale) => Case::Stale,
                    Some(Answer::Full) => Case::Full,
                });
            }
        }
        cases
    }
}
