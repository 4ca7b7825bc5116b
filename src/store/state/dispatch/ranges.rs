//! An interval tree of key ranges: a treap by their starts, in which each node knows the furthest end below it.
//!
//! Adding or removing a range and matching a key take logarithmic time, however the ranges overlap. Keys that follow each
//! other between the same two ranges, as those of a bulk load do, take two comparisons each.

use std::{cmp::Ordering, sync::Arc};

use bytes::Bytes;

use super::Watched;

pub(super) const NODE_BYTES: usize = size_of::<Node>();

/// Where a range ends.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum End {
    Before(Bytes),
    Open,
}

impl End {
    fn is_after(&self, key: &[u8]) -> bool {
        match self {
            Self::Before(end) => key < &end[..],
            Self::Open => true,
        }
    }
}

type Tree = Option<Box<Node>>;

#[derive(Debug)]
struct Node {
    range: Arc<Watched>,
    /// The range of this subtree that ends last.
    furthest: Arc<Watched>,
    /// No lower than those of its children.
    priority: u64,
    left: Tree,
    right: Tree,
}

impl Node {
    /// Finds `furthest` again after the children have changed.
    fn updated(mut self: Box<Self>) -> Box<Self> {
        let below = [&self.left, &self.right].into_iter().flatten().map(|child| &child.furthest);
        let furthest = below.fold(&self.range, |a, b| if b.end > a.end { b } else { a });
        if !Arc::ptr_eq(furthest, &self.furthest) {
            self.furthest = Arc::clone(furthest);
        }
        self
    }
}

fn order(a: &Watched, b: &Watched) -> Ordering {
    (&a.start, a.number).cmp(&(&b.start, b.number))
}

/// Joins two trees, of which `left` has the earlier ranges.
fn join(left: Tree, right: Tree) -> Tree {
    match (left, right) {
        (tree, None) | (None, tree) => tree,
        (Some(mut left), Some(right)) if left.priority >= right.priority => {
            left.right = join(left.right.take(), Some(right));
            Some(left.updated())
        }
        (left, Some(mut right)) => {
            right.left = join(left, right.left.take());
            Some(right.updated())
        }
    }
}

/// The ranges before `at` and those after it, without `at` itself.
fn split(tree: Tree, at: &Watched) -> (Tree, Tree) {
    let Some(mut node) = tree else { return (None, None) };
    match order(&node.range, at) {
        Ordering::Equal => (node.left, node.right),
        Ordering::Less => {
            let (before, after) = split(node.right.take(), at);
            node.right = before;
            (Some(node.updated()), after)
        }
        Ordering::Greater => {
            let (before, after) = split(node.left.take(), at);
            node.left = after;
            (before, Some(node.updated()))
        }
    }
}

/// Moves the ranges that have `key` to `taken`, and returns the others.
fn take(tree: Tree, key: &[u8], taken: &mut Vec<Arc<Watched>>) -> Tree {
    let mut node = tree?;
    if !node.furthest.end.is_after(key) {
        return Some(node);
    }
    node.left = take(node.left.take(), key, taken);
    if &node.range.start[..] <= key {
        node.right = take(node.right.take(), key, taken);
        if node.range.end.is_after(key) {
            taken.push(node.range);
            return join(node.left, node.right);
        }
    }
    Some(node.updated())
}

/// Keys that are in no range.
#[derive(Default)]
struct Gap<'a> {
    start: &'a [u8],
    end: Option<&'a [u8]>,
}

impl<'a> Gap<'a> {
    /// The gap that `key` is in; none if a range has the key.
    fn around(mut tree: &'a Tree, key: &[u8]) -> Option<Self> {
        let mut gap = Self::default();
        while let Some(node) = tree {
            if key < &node.range.start[..] {
                gap.end = Some(&node.range.start);
                tree = &node.left;
                continue;
            }
            for earlier in node.left.iter().map(|left| &left.furthest).chain([&node.range]) {
                let End::Before(end) = &earlier.end else { return None };
                gap.start = gap.start.max(&end[..]);
            }
            tree = &node.right;
        }
        (gap.start <= key).then_some(gap)
    }

    fn has(&self, key: &[u8]) -> bool {
        self.start <= key && self.end.is_none_or(|end| key < end)
    }
}

/// Ranges, which may overlap.
#[derive(Debug)]
pub(super) struct Ranges {
    root: Tree,
    /// The state of SplitMix64, which gives the priorities. Clients do not know it, so they cannot make the tree deep.
    chance: u64,
}

impl Ranges {
    pub(super) const fn new(seed: u64) -> Self {
        Self { root: None, chance: seed }
    }

    fn next_priority(&mut self) -> u64 {
        self.chance = self.chance.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.chance ^ (self.chance >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb)
    }

    pub(super) fn insert(&mut self, range: Arc<Watched>) {
        let (before, after) = split(self.root.take(), &range);
        let (furthest, priority) = (Arc::clone(&range), self.next_priority());
        let node = Box::new(Node { range, furthest, priority, left: None, right: None });
        self.root = join(join(before, Some(node)), after);
    }

    /// Removes a range, if it is here.
    pub(super) fn remove(&mut self, range: &Watched) {
        let (before, after) = split(self.root.take(), range);
        self.root = join(before, after);
    }

    /// Takes out the ranges that have any of `keys`.
    pub(super) fn take_matching<'k>(
        &mut self,
        mut keys: impl Iterator<Item = &'k [u8]>,
    ) -> Vec<Arc<Watched>> {
        let mut taken = Vec::new();
        while self.root.is_some() {
            let mut gap: Option<Gap<'_>> = None;
            let matching = keys.find(|key| {
                if !gap.as_ref().is_some_and(|gap| gap.has(key)) {
                    gap = Gap::around(&self.root, key);
                }
                gap.is_none()
            });
            let Some(key) = matching else { break };
            self.root = take(self.root.take(), key, &mut taken);
        }
        taken
    }
}
