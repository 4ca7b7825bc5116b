//! The hits of a page by time, ordered by their ranks. Most events come in that order, and then need no search for their place.

use std::collections::BTreeMap;

/// Sorts as the results do.
pub(super) type Rank = (i64, u64);

pub(super) struct Ranked<T> {
    /// Those that came in ascending order.
    run: Vec<(Rank, T)>,
    others: BTreeMap<Rank, T>,
}

impl<T> Default for Ranked<T> {
    fn default() -> Self {
        Self { run: Vec::new(), others: BTreeMap::new() }
    }
}

impl<T> Ranked<T> {
    pub fn len(&self) -> usize {
        self.run.len() + self.others.len()
    }

    /// No two items have the same rank.
    #[inline]
    pub fn insert(&mut self, rank: Rank, item: T) {
        if self.last_of_run() < Some(rank) {
            self.run.push((rank, item));
        } else {
            self.others.insert(rank, item);
        }
    }

    pub fn last(&self) -> Option<Rank> {
        self.last_of_run().max(self.others.last_key_value().map(|(rank, _)| *rank))
    }

    pub fn pop_last(&mut self) -> Option<(Rank, T)> {
        if self.last() == self.last_of_run() { self.run.pop() } else { self.others.pop_last() }
    }

    pub fn into_sorted(self) -> Vec<T> {
        let (mut sorted, mut others) = (Vec::with_capacity(self.len()), self.others.into_iter().peekable());
        for (rank, item) in self.run {
            while let Some((_, earlier)) = others.next_if(|(other, _)| *other < rank) {
                sorted.push(earlier);
            }
            sorted.push(item);
        }
        sorted.extend(others.map(|(_, item)| item));
        sorted
    }

    fn last_of_run(&self) -> Option<Rank> {
        self.run.last().map(|(rank, _)| *rank)
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    proptest! {
        #[test]
        fn it_keeps_what_a_tree_would(steps in vec(prop::option::weighted(0.7, 0..20_i64), 0..60)) {
            let (mut ranked, mut tree) = (Ranked::default(), BTreeMap::new());
            for (seq, step) in (0_u64..).zip(steps) {
                if let Some(time) = step {
                    ranked.insert((time, seq), seq);
                    tree.insert((time, seq), seq);
                } else {
                    prop_assert_eq!(ranked.pop_last(), tree.pop_last());
                }
                prop_assert_eq!((ranked.len(), ranked.last()), (tree.len(), tree.keys().next_back().copied()));
            }
            prop_assert_eq!(ranked.into_sorted(), Vec::from_iter(tree.into_values()));
        }
    }
}
