//! Runs a pattern as a DFA that is built while it reads, and counts the work.
//!
//! The `regex` crate cannot be stopped within a match, which can take minutes: where each byte leads to a new state of the DFA,
//! it costs as much as the pattern is large. So the DFA is stepped here, and every new transition is paid for.

use regex_automata::{
    Input, MatchKind,
    hybrid::{
        LazyStateID,
        dfa::{Cache, DFA},
    },
    nfa::thompson::{self, WhichCaptures},
    util::prefilter::Prefilter,
};
use regex_syntax::hir::Hir;

use crate::query::work::{Excess, Work};

const COMPILED_BYTES_MAX: usize = 1 << 20;
/// What a search keeps of the states while it waits.
const KEPT_STATES_BYTES_MAX: usize = 16 << 10;

/// The work of a known transition, of a new one, and of each byte of the set of NFA states that a new one is made from.
const BYTE_WORK: usize = 2;
const TRANSITION_WORK: usize = 100;
const STATE_BYTE_WORK: usize = 12;

#[derive(Debug)]
pub(super) struct Automaton {
    dfa: DFA,
    /// Finds where the first match can begin.
    start: Option<Prefilter>,
}

/// The states that were built so far.
#[derive(Debug)]
pub(super) struct States {
    cache: Cache,
    /// The size of the largest state, without its transitions.
    state_bytes_max: usize,
}

impl Automaton {
    /// None if the pattern is too large.
    pub fn new(tree: &Hir, states_bytes: usize) -> Option<Self> {
        let config = thompson::Config::new()
            .nfa_size_limit(Some(COMPILED_BYTES_MAX))
            .which_captures(WhichCaptures::None);
        let nfa = thompson::Compiler::new().configure(config).build_from_hir(tree).ok()?;
        let is_anchored = nfa.is_always_start_anchored();
        let config = DFA::config()
            .match_kind(MatchKind::All)
            .cache_capacity(states_bytes + nfa.memory_usage())
            .skip_cache_capacity_check(true);
        let start = (!is_anchored).then(|| Prefilter::from_hir_prefix(MatchKind::LeftmostFirst, tree));
        let dfa = DFA::builder().configure(config).build_from_nfa(nfa).ok()?;
        Some(Self { dfa, start: start.flatten().filter(Prefilter::is_fast) })
    }

    pub fn compiled_bytes(&self) -> usize {
        self.dfa.get_nfa().memory_usage() + self.start.as_ref().map_or(0, Prefilter::memory_usage)
    }

    /// The most memory of states that a waiting search may keep. An empty cache is about as large as the NFA.
    pub fn kept_bytes_max(&self) -> usize {
        self.dfa.get_nfa().memory_usage() + KEPT_STATES_BYTES_MAX
    }

    pub fn states(&self) -> States {
        States { cache: self.dfa.create_cache(), state_bytes_max: 0 }
    }

    /// The first place at which a match can begin, if there is one.
    pub fn first_start(&self, text: &[u8]) -> Option<usize> {
        let Some(prefilter) = &self.start else { return Some(0) };
        prefilter.find(text, (0..text.len()).into()).map(|found| found.start)
    }

    pub fn is_match(&self, states: &mut States, text: &str, work: &mut Work) -> Result<bool, Excess> {
        let (dfa, bytes) = (&self.dfa, text.as_bytes());
        let Some(start) = self.first_start(bytes) else { return Ok(false) };
        let input = Input::new(bytes).range(start..);
        let mut state = self.measured(states, |cache| dfa.start_state_forward(cache, &input).ok())?;
        for (at, &byte) in bytes.iter().enumerate().skip(start) {
            let known = (!state.is_tagged()).then(|| dfa.next_state_untagged(&states.cache, state, byte));
            state = match known.filter(|next| !next.is_unknown()) {
                Some(next) => next,
                None => {
                    let next = self.measured(states, |cache| dfa.next_state(cache, state, byte).ok())?;
                    work.spend(TRANSITION_WORK + STATE_BYTE_WORK * states.state_bytes_max)?;
                    next
                }
            };
            // A match shows one byte late. An empty one, as of `\B`, does not count within a character.
            if state.is_tagged() && (state.is_dead() || state.is_match() && text.is_char_boundary(at)) {
                return work.spend(BYTE_WORK * (at - start)).map(|()| state.is_match());
            }
        }
        let end = self.measured(states, |cache| dfa.next_eoi_state(cache, state).ok())?;
        work.spend(BYTE_WORK * (bytes.len() - start)).map(|()| end.is_match())
    }

    /// Takes a step that may add a state, and notes the size of that state. The DFA is configured never to give up.
    fn measured(
        &self,
        states: &mut States,
        step: impl FnOnce(&mut Cache) -> Option<LazyStateID>,
    ) -> Result<LazyStateID, Excess> {
        let row_bytes = size_of::<LazyStateID>() << self.dfa.byte_classes().stride2();
        let before = states.cache.memory_usage() + row_bytes;
        let next = step(&mut states.cache).ok_or(Excess::Work)?;
        states.state_bytes_max = states.state_bytes_max.max(states.memory_bytes().saturating_sub(before));
        Ok(next)
    }
}

impl States {
    pub fn memory_bytes(&self) -> usize {
        self.cache.memory_usage()
    }
}
