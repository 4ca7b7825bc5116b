//! The key map as the format defines it, for tests: nothing is merged, stored or searched cleverly.

use std::ops::Range;

use super::{Head, PAGE_BYTES, PAGE_ROWS, PageProof, Row, RunProof, cover, overlap};
use crate::{Hash, hash::leaf_hash, inclusion::inclusion_proof, memory::MemoryTree, tree::root};

/// The map of some key hashes.
pub struct Model {
    size: u64,
    runs: Vec<(Range<u64>, Vec<u8>, MemoryTree)>,
}

impl Model {
    pub fn of(key_hashes: &[Hash]) -> Self {
        let size = key_hashes.len() as u64;
        let runs = cover(size).map(|run| {
            let mut rows: Vec<Row> = run.clone().map(|at| Row::new(&key_hashes[at as usize], at)).collect();
            rows.sort_unstable();
            let bytes: Vec<u8> = rows.into_iter().flat_map(Row::to_bytes).collect();
            let pages = bytes.chunks(PAGE_BYTES).map(leaf_hash).collect();
            (run, bytes, pages)
        });
        Self { size, runs: runs.collect() }
    }

    pub fn head(&self) -> Head {
        Head::of_roots(self.size, self.runs.iter().map(|(.., pages)| root(pages, pages.size()).unwrap()))
    }

    pub fn prove(&self, key_hash: &Hash, range: &Range<u64>) -> Vec<RunProof> {
        let prove = |(run, bytes, tree): &(Range<u64>, Vec<u8>, MemoryTree)| {
            let rank =
                |at| bytes.as_chunks().0.partition_point(|row| *row < Row::new(key_hash, at).to_bytes());
            let first = rank(range.start).saturating_sub(1) / PAGE_ROWS;
            let pages = bytes.chunks(PAGE_BYTES).zip(0..).take(rank(range.end) / PAGE_ROWS + 1).skip(first);
            let pages = pages.filter(|_| !overlap(run, range).is_empty()).map(|(rows, index)| PageProof {
                index,
                rows: rows.to_vec(),
                siblings: inclusion_proof(tree, index, tree.size()).unwrap(),
            });
            RunProof { root: root(tree, tree.size()).unwrap(), pages: pages.collect() }
        };
        self.runs.iter().map(prove).collect()
    }
}
