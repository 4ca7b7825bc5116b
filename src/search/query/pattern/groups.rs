//! The named groups of `| regexp` in any line. The engines that find them cannot be stopped, so their worst case is paid beforehand.

use parking_lot::Mutex;
use regex_automata::{
    nfa::thompson::{
        self,
        backtrack::{self, BoundedBacktracker},
        pikevm::{self, PikeVM},
    },
    util::captures::Captures,
};
use regex_syntax::hir::Hir;

use crate::query::work::{Excess, Work};

const COMPILED_BYTES_MAX: usize = 256 << 10;

/// The most states times groups. While a match runs, each takes 32 bytes.
const SLOTS_MAX: usize = 32 << 10;

/// Bounds the backtracker's stack, too. Longer lines go to the slower engine.
const VISITED_BYTES_MAX: usize = 16 << 10;

/// The most work of finding the groups, for each byte of a line.
pub(super) fn byte_work(nfa: &thompson::NFA) -> usize {
    nfa.states().len() * (6 + nfa.group_info().all_group_len() / 4)
}

#[derive(Debug)]
pub(super) struct Groups {
    for_short: BoundedBacktracker,
    for_long: PikeVM,
    /// Those that no thread is using.
    caches: Mutex<Vec<(backtrack::Cache, pikevm::Cache, Captures)>>,
}

impl Groups {
    /// None if the pattern is too large.
    pub fn new(tree: &Hir) -> Option<Self> {
        let config = thompson::Config::new().nfa_size_limit(Some(COMPILED_BYTES_MAX));
        let nfa = thompson::Compiler::new().configure(config).build_from_hir(tree).ok()?;
        (nfa.states().len() * nfa.group_info().all_group_len() <= SLOTS_MAX).then_some(())?;
        let config = BoundedBacktracker::config().visited_capacity(VISITED_BYTES_MAX);
        let for_short = BoundedBacktracker::builder().configure(config).build_from_nfa(nfa.clone()).ok()?;
        Some(Self { for_short, for_long: PikeVM::new_from_nfa(nfa).ok()?, caches: Mutex::default() })
    }

    pub fn compiled_bytes(&self) -> usize {
        self.for_long.get_nfa().memory_usage()
    }

    /// The named groups, with their numbers.
    pub fn names(&self) -> impl Iterator<Item = (usize, &str)> {
        self.for_long.get_nfa().group_info().all_names().filter_map(|(_, number, name)| Some((number, name?)))
    }

    /// Gives the name and text of each group of the first match to `visit`.
    pub fn visit(
        &self,
        text: &str,
        work: &mut Work,
        mut visit: impl FnMut(&str, &[u8]),
    ) -> Result<(), Excess> {
        let Self { for_short, for_long, caches } = self;
        work.spend((text.len() + 1) * byte_work(for_long.get_nfa()))?;
        let idle = caches.lock().pop();
        let mut own = idle.unwrap_or_else(|| {
            (for_short.create_cache(), for_long.create_cache(), for_long.create_captures())
        });
        let (short, long, found) = &mut own;
        if for_short.try_captures(short, text, found).is_err() {
            for_long.captures(long, text, found);
        }
        for (number, name) in self.names() {
            visit(name, found.get_group(number).map_or(&[], |span| &text.as_bytes()[span.range()]));
        }
        caches.lock().push(own);
        Ok(())
    }

    pub fn end_step(&self) {
        *self.caches.lock() = Vec::new();
    }
}
