//! Every resource that the clients of a node share, and the part of it that one key gets.
//!
//! [`Resource::part`] is the table, [`Holder`] says whose a request is, and [`Quota`] keeps the count. The size of a resource
//! is its owner's business.

use std::{
    collections::{BTreeMap, VecDeque},
    hash::{BuildHasher, RandomState},
    sync::{Arc, LazyLock},
};

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// Something of which a node has a limited amount.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    /// Bytes of a share of the memory budget, other than the next three.
    Memory,
    /// Bytes of the shares that searches, downloads and backups work in.
    ReadMemory,
    /// Bytes of the share `exports`, which whole answers hold until their clients have read them.
    AnswerMemory,
    /// Bytes of the shares `records` and `large_values`, of which one request may need all, in several pieces.
    RecordMemory,
    /// Bytes of open HTTP/2 streams.
    StreamMemory,
    /// Bytes of writes that are admitted and not yet answered.
    WriteBytes,
    /// What writes hold while they wait to be admitted.
    WaitingRoom,
    /// The first place in the line before the waiting room. Each key has a line of its own.
    Entrances,
    /// Turns in which one such write may grow beyond the waiting room.
    Overdrafts,
    /// Rows of the tables of idempotency keys, leases and leased keys. All members must count alike, so the replicated state
    /// does it (`state::shares`): a key takes another row while it has fewer than are free.
    TableRows,
    /// Open connections. They bound the watches of HTTP; other watches and tails also take [`Resource::StreamMemory`] or
    /// [`Resource::Memory`].
    Connections,
    /// Connections of HTTP/1.1 with large buffers.
    WideConnections,
    /// Threads of reads.
    ReadThreads,
    /// Pages of many records, and proofs of streams, that are read at a time.
    LongPages,
    /// Downloads of searches that hold many hits at a time.
    LargeBatches,
    /// Large JSON bodies that are decoded at a time.
    HeavyBodies,
    /// Searches that plan or scan.
    RunningSearches,
    /// Lanes, in which long searches read ahead.
    SearchLanes,
    /// Searches that run or wait to run.
    AdmittedSearches,
    /// Events that wait for the audit log.
    AuditQueue,
    /// Refusals that the audit log tells apart. Each key has a table of its own for the streams that it reads.
    AuditNames,
    /// Downloads from the archive.
    Downloads,
    /// Bytes of downloaded blocks that reads hold.
    PinnedBlocks,
}

/// How a resource is divided, in percent of its size.
#[derive(Clone, Copy, Debug)]
pub struct Part {
    /// What one key may hold.
    pub each: usize,
    /// What a key's only claim may hold. A larger claim counts as this much, so it is served and the others keep the rest.
    pub alone: usize,
    /// What all keys may hold together. Above 100, the excess is a reserve that no single holder reaches.
    pub all: usize,
}

impl Resource {
    /// The table.
    #[must_use]
    #[expect(clippy::match_same_arms, reason = "a row for each resource")]
    pub const fn part(self) -> Part {
        let (each, alone, all) = match self {
            Self::Memory => (50, 75, 100),
            Self::ReadMemory => (50, 75, 100),
            Self::AnswerMemory => (50, 75, 125),
            Self::RecordMemory => (100, 100, 145),
            Self::StreamMemory => (50, 50, 100),
            Self::WriteBytes => (75, 90, 100),
            Self::WaitingRoom => (75, 75, 100),
            Self::Entrances => (100, 100, 1_000_000),
            Self::Overdrafts => (100, 100, 200),
            Self::TableRows => (50, 50, 100),
            Self::Connections => (50, 50, 100),
            Self::WideConnections => (50, 50, 100),
            Self::ReadThreads => (75, 75, 100),
            Self::LongPages => (50, 50, 100),
            Self::LargeBatches => (50, 50, 100),
            Self::HeavyBodies => (100, 100, 200),
            Self::RunningSearches => (50, 50, 125),
            Self::SearchLanes => (50, 50, 100),
            Self::AdmittedSearches => (25, 25, 125),
            Self::AuditQueue => (25, 25, 100),
            Self::AuditNames => (25, 25, 100),
            Self::Downloads => (50, 50, 100),
            Self::PinnedBlocks => (50, 75, 100),
        };
        Part { each, alone, all }
    }

    /// Whether a key that holds some takes more only while it holds less than is free. Without this rule, two keys with their
    /// parts leave a third one nothing. The rule applies once all holders together have more than one part.
    const fn keeps_room(self) -> bool {
        matches!(self, Self::ReadMemory | Self::AnswerMemory | Self::RecordMemory | Self::RunningSearches)
    }

    /// What a holder may have of this resource, if it has `size`.
    #[must_use]
    pub fn part_of(self, size: usize, holder: Holder) -> usize {
        if holder.is_limited() { percent_of(size, self.part().each) } else { size }
    }
}

/// At least 1 of anything that is there.
fn percent_of(size: usize, percent: usize) -> usize {
    (size / 100).saturating_mul(percent).saturating_add(size % 100 * percent / 100).max(size.min(1))
}

/// Whose part a request takes from; see [`Scope::holder`](crate::access::Scope::holder).
///
/// A key is known by its name. So a rotated key shares a part with its successor, and the tokens of a subject share one.
/// The order of holders differs from run to run, and must decide nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Holder(u64);

impl Holder {
    /// The node itself, admins, and the clients of a node that has a single key or none. Together they may have the whole size.
    pub const UNLIMITED: Self = Self(0);
    /// All clients without valid credentials, as if they had one key.
    pub const STRANGERS: Self = Self(1);

    /// The keys with this name.
    #[must_use]
    pub fn named(name: &str) -> Self {
        // Keyed by chance, so that nobody can choose a name that shares another's part.
        static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        Self(HASHER.hash_one(name).max(2))
    }

    /// Whether this holder gets only a part.
    #[must_use]
    pub const fn is_limited(self) -> bool {
        self.0 != Self::UNLIMITED.0
    }
}

/// A resource, and who holds how much of it. Cheap to clone.
///
/// Each holder has a queue of its own, and the holders take turns. So a claim waits behind those of its holder. It waits behind
/// another holder's only if its own holder has much of the room that the other one lacks.
#[derive(Clone, Debug)]
pub struct Quota(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    size: usize,
    each: usize,
    alone: usize,
    all: usize,
    keeps_room: bool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    used: usize,
    /// Only holders that hold something or wait.
    accounts: BTreeMap<Holder, Account>,
    /// The holders that wait, the next one first.
    turns: VecDeque<Holder>,
    tickets: u64,
}

#[derive(Debug, Default)]
struct Account {
    held: usize,
    /// By their tickets.
    waiting: BTreeMap<u64, (usize, oneshot::Sender<()>)>,
}

impl Quota {
    /// An unused resource of `size` bytes or turns.
    #[must_use]
    pub fn new(resource: Resource, size: usize) -> Self {
        let Part { each, alone, all } = resource.part();
        let [each, alone, all] = [each, alone, all].map(|percent| percent_of(size, percent));
        let keeps_room = resource.keeps_room();
        Self(Arc::new(Shared { size, each, alone, all, keeps_room, state: Mutex::default() }))
    }

    /// The size that it was made with.
    #[must_use]
    pub fn size(&self) -> usize {
        self.0.size
    }

    /// What all holders may have together.
    #[must_use]
    pub fn total(&self) -> usize {
        self.0.all
    }

    /// What all holders have now.
    #[must_use]
    pub fn used(&self) -> usize {
        self.0.state.lock().used
    }

    /// What one holder has now.
    #[must_use]
    pub fn held_by(&self, holder: Holder) -> usize {
        self.0.state.lock().accounts.get(&holder).map_or(0, |account| account.held)
    }

    /// What a claim of `amount` counts as.
    #[must_use]
    pub fn counted(&self, holder: Holder, amount: usize) -> usize {
        amount.min(if holder.is_limited() { self.0.alone } else { self.0.size })
    }

    /// An empty claim.
    #[must_use]
    pub fn claim(&self, holder: Holder) -> Claim {
        Claim { quota: self.clone(), holder, amount: 0 }
    }

    /// Takes `amount`, if that needs no waiting.
    #[must_use]
    pub fn try_take(&self, holder: Holder, amount: usize) -> Option<Claim> {
        let mut claim = self.claim(holder);
        claim.try_grow_to(amount).then_some(claim)
    }

    /// Waits for `amount`, without a deadline. Dropping the future leaves the queue.
    pub async fn take(&self, holder: Holder, amount: usize) -> Claim {
        if let Some(claim) = self.try_take(holder, amount) {
            return claim;
        }
        let (amount, (tell, told)) = (self.counted(holder, amount), oneshot::channel());
        let mut place = Place { quota: self, holder, amount, ticket: self.0.enqueue(holder, amount, tell) };
        // The sender is dropped unused only with the place.
        let _ = told.await;
        Claim { quota: self.clone(), holder, amount: std::mem::take(&mut place.amount) }
    }
}

impl Shared {
    /// Whether a claim that has `own` of the `held` of its holder may have `more`.
    fn fits(&self, used: usize, holder: Holder, (held, own): (usize, usize), more: usize) -> bool {
        let part = if holder.is_limited() { self.each } else { self.size };
        more <= self.all - used && (held == own || held + more <= part)
    }

    /// As [`Shared::fits`], under the rule of [`Resource::keeps_room`].
    fn allows(&self, used: usize, holder: Holder, (held, own): (usize, usize), more: usize) -> bool {
        let is_bound = self.keeps_room && holder.is_limited() && held > own && used + more > self.each;
        self.fits(used, holder, (held, own), more) && (!is_bound || held < self.all - used)
    }

    /// Whether a holder that has `held` must leave the room that frees up to one of the first `turns`. Else a stream of small
    /// claims would keep a large one out for ever.
    fn must_yield(&self, state: &State, turns: usize, holder: Holder, held: usize) -> bool {
        let lacks_only_room = |other: &Holder| {
            let Some(Account { held, waiting }) = state.accounts.get(other) else { return false };
            let fits = |used, amount| self.fits(used, *other, (*held, 0), amount);
            waiting.values().next().is_some_and(|(amount, _)| fits(0, *amount) && !fits(state.used, *amount))
        };
        // A key's largest claim leaves a quarter to the others; an unlimited holder's may leave nothing.
        let is_in_the_way =
            |other: &&Holder| **other != holder && (!other.is_limited() || held > self.size / 8);
        held > 0 && state.turns.iter().take(turns).filter(is_in_the_way).any(lacks_only_room)
    }

    fn enqueue(&self, holder: Holder, amount: usize, tell: oneshot::Sender<()>) -> u64 {
        let state = &mut *self.state.lock();
        state.tickets += 1;
        let waiting = &mut state.accounts.entry(holder).or_default().waiting;
        if waiting.is_empty() {
            state.turns.push_back(holder);
        }
        waiting.insert(state.tickets, (amount, tell));
        self.serve(state);
        state.tickets
    }

    fn give_back(&self, state: &mut State, holder: Holder, amount: usize) {
        let Some(account) = state.accounts.get_mut(&holder) else { return };
        account.held -= amount;
        state.used -= amount;
        if account.held == 0 && account.waiting.is_empty() {
            state.accounts.remove(&holder);
        }
        self.serve(state);
    }

    /// Grants what fits. A holder that is served goes to the end of the line, and one that is passed over keeps its place.
    fn serve(&self, state: &mut State) {
        let mut at = 0;
        while state.used < self.all
            && let Some(&holder) = state.turns.get(at)
            && let Some(Account { held, waiting }) = state.accounts.get(&holder)
            && let Some((amount, _)) = waiting.values().next()
        {
            if !self.allows(state.used, holder, (*held, 0), *amount)
                || self.must_yield(state, at, holder, *held)
            {
                at += 1;
                continue;
            }
            let Some(account) = state.accounts.get_mut(&holder) else { return };
            let Some((_, (amount, tell))) = account.waiting.pop_first() else { return };
            account.held += amount;
            state.used += amount;
            // A waiter that has gone gives the amount back with its place.
            let _ = tell.send(());
            state.turns.remove(at);
            if !account.waiting.is_empty() {
                state.turns.push_back(holder);
            }
        }
    }
}

/// A place in a holder's queue, which owns the amount from when it is granted until a claim has it.
struct Place<'a> {
    quota: &'a Quota,
    holder: Holder,
    amount: usize,
    ticket: u64,
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        if self.amount == 0 {
            return;
        }
        let state = &mut *self.quota.0.state.lock();
        let Some(account) = state.accounts.get_mut(&self.holder) else { return };
        let was_waiting = account.waiting.remove(&self.ticket).is_some();
        if was_waiting && account.waiting.is_empty() {
            state.turns.retain(|holder| *holder != self.holder);
        }
        self.quota.0.give_back(state, self.holder, if was_waiting { 0 } else { self.amount });
    }
}

/// Some of a [`Quota`], until it is dropped.
#[derive(Debug)]
pub struct Claim {
    quota: Quota,
    holder: Holder,
    amount: usize,
}

impl Claim {
    /// What it counts as.
    #[must_use]
    pub const fn amount(&self) -> usize {
        self.amount
    }

    /// Whose it is.
    #[must_use]
    pub const fn holder(&self) -> Holder {
        self.holder
    }

    /// Whether it is of this quota.
    #[must_use]
    pub fn is_of(&self, quota: &Quota) -> bool {
        Arc::ptr_eq(&self.quota.0, &quota.0)
    }

    /// Grows to `amount` in all, if that needs no waiting. An empty claim does not pass those of its holder that wait.
    #[must_use]
    pub fn try_grow_to(&mut self, amount: usize) -> bool {
        let more = self.quota.counted(self.holder, amount).saturating_sub(self.amount);
        if more == 0 {
            return true;
        }
        let state = &mut *self.quota.0.state.lock();
        let account = state.accounts.get(&self.holder);
        let (held, has_queue) = account.map_or((0, false), |own| (own.held, !own.waiting.is_empty()));
        // A further claim counts with its own size, or a holder with little could take a waiter's room again and again.
        let weight = if held > 0 { held + more } else { 0 };
        if (self.amount == 0
            && (has_queue || self.quota.0.must_yield(state, usize::MAX, self.holder, weight)))
            || !self.quota.0.allows(state.used, self.holder, (held, self.amount), more)
        {
            return false;
        }
        state.accounts.entry(self.holder).or_default().held += more;
        state.used += more;
        self.amount += more;
        true
    }

    /// Gives back what it has above `amount`.
    pub fn shrink_to(&mut self, amount: usize) {
        if amount < self.amount {
            self.quota.0.give_back(&mut self.quota.0.state.lock(), self.holder, self.amount - amount);
            self.amount = amount;
        }
    }

    /// Moves up to `amount` into a claim of its own.
    #[must_use]
    pub fn split(&mut self, amount: usize) -> Self {
        let amount = amount.min(self.amount);
        self.amount -= amount;
        Self { quota: self.quota.clone(), holder: self.holder, amount }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn holders() -> [Holder; 3] {
        ["a", "b", "c"].map(Holder::named)
    }

    fn is_unused(quota: &Quota) -> bool {
        let state = quota.0.state.lock();
        state.used == 0 && state.accounts.is_empty() && state.turns.is_empty()
    }

    #[test]
    fn a_key_gets_its_part_and_an_unlimited_holder_the_whole() {
        let (quota, [a, b, _]) = (Quota::new(Resource::Memory, 100), holders());
        let held = [quota.try_take(a, 30).unwrap(), quota.try_take(a, 20).unwrap()];
        assert!(quota.try_take(a, 1).is_none() && quota.try_take(b, 50).is_some());
        drop(held);
        let all = [60, 40].map(|amount| quota.try_take(Holder::UNLIMITED, amount).unwrap());
        assert!(quota.try_take(a, 1).is_none());
        drop(all);
        assert!(is_unused(&quota));
    }

    #[test]
    fn a_claim_above_the_part_is_served_alone_and_leaves_room() {
        let (quota, [a, b, _]) = (Quota::new(Resource::Memory, 100), holders());
        let (mut large, small) = (quota.try_take(a, 10).unwrap(), quota.try_take(a, 1));
        assert!(!large.try_grow_to(1_000));
        drop(small);
        assert!(large.try_grow_to(1_000) && large.amount() == 75);
        assert!(quota.try_take(a, 1).is_none() && quota.try_take(b, 1_000).is_none());
        assert!(quota.try_take(b, 25).is_some());
    }

    #[test]
    fn no_single_holder_reaches_a_reserve() {
        let (quota, [a, b, _]) = (Quota::new(Resource::RecordMemory, 100), holders());
        for holder in [a, Holder::UNLIMITED] {
            let _all = quota.try_take(holder, usize::MAX).unwrap();
            assert!(quota.try_take(holder, 1).is_none() && quota.try_take(b, 45).is_some());
        }
    }

    #[test]
    fn a_large_waiter_holds_up_its_own_key_only() {
        let (quota, [a, b, _]) = (Quota::new(Resource::Memory, 100), holders());
        let (held, mut large) = (quota.try_take(a, 10), Box::pin(quota.take(a, 70)));
        assert!((&mut large).now_or_never().is_none());
        assert!(quota.try_take(a, 1).is_none() && quota.take(b, 50).now_or_never().is_some());
        drop(held);
        assert_eq!(large.now_or_never().unwrap().amount(), 70);
        assert!(is_unused(&quota));
    }

    #[test]
    fn small_claims_that_overlap_do_not_keep_a_large_one_out() {
        let (quota, [a, b, c]) = (Quota::new(Resource::Memory, 100), holders());
        let (held, mut large) = (quota.try_take(a, 30), Box::pin(quota.take(b, 75)));
        assert!((&mut large).now_or_never().is_none());
        assert!(quota.try_take(a, 1).is_none() && quota.take(a, 1).now_or_never().is_none());
        assert!(quota.try_take(c, 5).zip(quota.try_take(c, 5)).is_some());
        drop(held);
        assert_eq!(large.now_or_never().unwrap().amount(), 75);
        assert!(is_unused(&quota));
    }

    #[test]
    fn claims_that_never_wait_leave_a_waiter_its_room() {
        let (quota, [a, b, c]) = (Quota::new(Resource::ReadMemory, 100), holders());
        let (held, _little) = (quota.try_take(a, 50), quota.try_take(c, 5));
        let mut waiter = Box::pin(quota.take(b, 50));
        assert!((&mut waiter).now_or_never().is_none());
        assert!(quota.try_take(b, 1).is_none() && quota.try_take(c, 30).is_none());
        drop(held);
        assert!(waiter.now_or_never().is_some());
    }

    /// Two keys took half each, and every other key was refused.
    #[test]
    fn keys_that_take_all_they_get_leave_room_for_the_next() {
        use Resource::{AnswerMemory, ReadMemory, RecordMemory, RunningSearches};
        for resource in [ReadMemory, AnswerMemory, RecordMemory, RunningSearches] {
            let quota = Quota::new(resource, 100);
            let held =
                holders().map(|holder| Vec::from_iter(std::iter::from_fn(|| quota.try_take(holder, 1))));
            assert_eq!(held[0].len(), resource.part().each, "{resource:?}");
            assert!(held[2].len() >= 10 && quota.try_take(Holder::UNLIMITED, 10).is_some(), "{resource:?}");
        }
    }

    #[test]
    fn keys_take_turns_however_many_claims_they_queue() {
        let (quota, [a, b, c]) = (Quota::new(Resource::LongPages, 1), holders());
        let mut held = quota.try_take(a, 1);
        let mut waiting = Vec::from([a, a, a, b, b, c].map(|holder| Box::pin(quota.take(holder, 1))));
        assert!(waiting.iter_mut().all(|claim| claim.now_or_never().is_none()));
        for next in [a, b, c, a, b, a] {
            drop(held.take());
            waiting.retain_mut(|claim| claim.now_or_never().map(|claim| held = Some(claim)).is_none());
            assert_eq!(held.as_ref().map(Claim::holder), Some(next));
        }
    }

    #[test]
    fn a_waiter_that_leaves_takes_nothing_along() {
        let (quota, [a, ..]) = (Quota::new(Resource::Memory, 100), holders());
        let held = quota.try_take(a, 40);
        let [mut first, mut second] = [20, 10].map(|amount| Box::pin(quota.take(a, amount)));
        assert!((&mut first).now_or_never().is_none() && (&mut second).now_or_never().is_none());
        drop(first);
        assert_eq!(quota.used(), 50, "the second is granted, and never looks");
        drop((second, held));
        assert!(is_unused(&quota));
    }
}
