//! Writers that number their requests, repeat them, close or vanish; and hung members that deliver old copies at any time.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use scribe_ledger::{
    error::{Code, Result},
    pipeline::message::Written,
    sim::SimRng,
    state::{
        batch::{Condition, Draft, EventDraft},
        settings::LEVEL_WRITERS,
        shares::Owner,
    },
};
use support::{sim::Cluster, wait::PATIENCE};
use tokio::{
    task::JoinSet,
    time::{Instant, timeout},
};

use super::{
    journal::{Fate, Journal},
    model::{Answer, Content, Outcome, Request},
};

/// How many writers are at work.
const ACTIVE: usize = 5;

/// How long a writer waits before it tries another member. The first attempt goes on.
const RETRY_AFTER: Duration = Duration::from_millis(600);

/// Bounds the model's search.
const OPEN_ATTEMPTS_MAX: usize = 5;

pub fn key(writer: usize, number: u64, is_kept: bool) -> String {
    format!("scribe-writer/{writer:032x}/{number}{}", if is_kept { "/keep" } else { "" })
}

fn value(Request { writer, number, content, .. }: Request) -> Vec<u8> {
    format!(r#"{{"at":"2020-03-01T09:00:00Z","mark":"{writer}-{number}-{content:?}"}}"#).into()
}

fn draft(request: Request) -> Result<Draft> {
    let mut draft = Draft::new();
    match request.content {
        Content::Put => draft.put(b"key", &value(request))?,
        Content::Events => {
            let mut events = EventDraft::new(&"log-kept".parse().unwrap());
            events.push(&value(request))?;
            events.push(br#"{"at":"2020-03-01T09:00:01Z","mark":"second"}"#)?;
            draft = events.finish();
        }
        Content::FailingCondition => {
            draft.put(b"absent", &value(request))?;
            draft.set_condition(Condition::Present);
        }
        Content::Closing => draft = Draft::without_records()?,
    }
    draft.set_idempotency_key(key(request.writer, request.number, request.is_kept));
    Ok(draft)
}

fn fate_of(result: Result<Written>) -> Fate {
    let (outcome, status, is_replayed) = match result {
        Ok(Written { count: 0, writer, replayed, .. }) => (Outcome::NoRecords, writer, replayed),
        Ok(Written { first_seq, writer, replayed, .. }) => (Outcome::Records(first_seq), writer, replayed),
        Err(error) => match error.code() {
            Code::PreconditionFailed => (Outcome::ConditionFailed, error.writer(), error.is_replayed()),
            Code::IdempotencyMismatch => return Fate::Answered(Answer::Mismatch),
            Code::StaleNumber => return Fate::Answered(Answer::Stale),
            Code::IdempotencyFull => return Fate::Answered(Answer::Full),
            Code::NoQuorum | Code::Overloaded | Code::Unavailable => return Fate::Void,
            _ => return Fate::Unknown,
        },
    };
    Fate::Answered(if is_replayed {
        Answer::Replayed(outcome, status)
    } else {
        Answer::Taken(outcome, status)
    })
}

pub struct Writers {
    rng: SimRng,
    pub journal: Arc<Mutex<Journal>>,
    /// The requests of every writer so far.
    requests: Vec<Vec<Request>>,
    /// The newest attempt of each writer at work: its place in the journal, and its time.
    active: [Option<(usize, Instant)>; ACTIVE],
    attempts: JoinSet<()>,
}

impl Writers {
    pub fn new(rng: SimRng) -> Self {
        Self {
            rng,
            journal: Arc::default(),
            requests: Vec::new(),
            active: [None; ACTIVE],
            attempts: JoinSet::new(),
        }
    }

    fn any(&self, count: usize) -> usize {
        self.rng.below(count as u64) as usize
    }

    fn any_content(&self) -> Content {
        [Content::Put, Content::Put, Content::Events, Content::Events, Content::FailingCondition][self.any(5)]
    }

    /// Begins at most one attempt, at any member.
    pub fn step(&mut self, cluster: &Cluster) {
        if self.rng.one_in(3) && !self.requests.is_empty() {
            self.send(cluster, self.old_copy());
            return;
        }
        let slot = self.any(ACTIVE);
        let last = self.active[slot].map(|(at, since)| {
            let sent = &self.journal.lock().sent[at];
            (sent.request, sent.fate, since)
        });
        let request = match last {
            Some((_, Fate::Waiting, since)) if since.elapsed() < RETRY_AFTER => return,
            // Its call was cancelled or its process killed, so it never closes.
            Some(_) if self.rng.one_in(12) => self.first_request(),
            Some((request, Fate::Waiting | Fate::Unknown | Fate::Void | Fate::Answered(Answer::Full), _)) => {
                request
            }
            Some((last, ..)) if last.content != Content::Closing => self.request_after(last),
            _ => self.first_request(),
        };
        let Some(at) = self.send(cluster, request) else { return };
        self.active[slot] = Some((at, Instant::now()));
        if request.writer == self.requests.len() {
            self.requests.push(Vec::new());
        }
        if self.requests[request.writer].last() != Some(&request) {
            self.requests[request.writer].push(request);
        }
    }

    fn first_request(&self) -> Request {
        Request {
            writer: self.requests.len(),
            number: 1,
            is_kept: !self.rng.one_in(3),
            content: self.any_content(),
        }
    }

    fn request_after(&self, last: Request) -> Request {
        let number = last.number + 1 + if self.rng.one_in(15) { self.rng.below(4) } else { 0 };
        match last.is_kept && self.rng.one_in(10) {
            true => Request { number, is_kept: false, content: Content::Closing, ..last },
            false => Request { number, content: self.any_content(), ..last },
        }
    }

    /// Mostly one of a writer's last two requests, and sometimes with other content.
    fn old_copy(&self) -> Request {
        let from_end = |count: usize, near: usize| count - 1 - self.any(count.min(near));
        let requests = &self.requests[from_end(self.requests.len(), [8, usize::MAX][self.any(2)])];
        let request = requests[from_end(requests.len(), [1, 2, 2, usize::MAX][self.any(4)])];
        if self.rng.one_in(6) { Request { content: self.any_content(), ..request } } else { request }
    }

    /// Gives the attempt's place in the journal.
    fn send(&mut self, cluster: &Cluster, request: Request) -> Option<usize> {
        let node = cluster.nodes[self.any(cluster.nodes.len())].as_ref()?;
        let (permit, mut journal) = (node.ingest().permit(0).ok()?, self.journal.lock());
        if journal.open(request.writer) >= OPEN_ATTEMPTS_MAX {
            return None;
        }
        let is_raised = cluster.running().any(|node| node.info().feature_level() >= Some(LEVEL_WRITERS));
        journal.values.insert(value(request), request);
        let (at, mut draft) = (journal.begin(request, !is_raised), draft(request).unwrap());
        // A writer outlives its API key.
        draft.set_owner([None, Some("one"), Some("other")][self.any(3)].map(Owner::named));
        let journal = self.journal.clone();
        self.attempts.spawn(async move {
            let fate = fate_of(permit.submit(draft).await);
            journal.lock().end(at, fate);
        });
        Some(at)
    }

    /// Waits until every attempt has an answer or an error.
    pub async fn wait(&mut self) {
        timeout(PATIENCE, std::mem::take(&mut self.attempts).join_all()).await.expect("every attempt ends");
    }
}
