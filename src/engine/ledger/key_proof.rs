//! Proofs of a key's newest value, absence or history that can be checked without the ledger.

use std::{collections::BTreeMap, time::Duration};

use base::memory::Meter;
use proof::{
    Hash, ProofError,
    inclusion::verify_inclusion,
    key_map::{KeyProof, KeyQuery},
    leaf::Leaf,
};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use types::{
    Seq,
    error::{Code, Error, Result},
};

use super::{Ledger, Running, wait::wait};

/// How long a call waits for the tree, which is a few milliseconds behind the last write.
const TREE_PATIENCE: Duration = Duration::from_secs(10);
const TREE_POLL: Duration = Duration::from_millis(1);

/// A key proof with the leaves that it needs, each proven in the tree of the ledger's first `size` records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyEvidence {
    /// The proof. Where it starts later than was asked, older records follow with [`KeyQuery::before`] its `from`.
    pub proof: KeyProof,
    /// The size of the tree whose root verifies it: see [`Ledger::root_at`].
    pub size: u64,
    leaves: Vec<ProvenLeaf>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ProvenLeaf {
    /// In hex.
    leaf: String,
    siblings: Vec<Hash>,
}

impl KeyEvidence {
    /// All leaves of the query's key in the proof's range, newest first. `root` is that of the first
    /// [`size`](Self::size) records, and has to come from a source that the verifier trusts.
    ///
    /// # Errors
    /// When the evidence does not answer this query, or does not lead to this root.
    pub fn verify(&self, query: &KeyQuery, root: &Hash) -> Result<Vec<Leaf>, ProofError> {
        let claim = self.proof.check(query)?;
        let mut proven = BTreeMap::new();
        for ProvenLeaf { leaf, siblings } in &self.leaves {
            let bytes =
                hex::decode(leaf).map_err(|_| ProofError::Malformed("invalid leaf: expected hex".into()))?;
            let leaf = Leaf::decode(&bytes)?;
            verify_inclusion(&leaf.hash(), leaf.seq.0, self.size, siblings, root)?;
            proven.insert(leaf.seq.0, leaf);
        }
        claim.records(|seq| proven.get(&seq).copied())
    }
}

impl Ledger {
    /// Proves which records a key has: the newest `limit` of those that the query asks for, at most 1,000.
    ///
    /// It needs [`ledger.key_proofs`](base::config::LedgerConfig::key_proofs). The ledger then appends a head of its key
    /// map after every 256 records or more. Heads take positions; scans and counts leave them out.
    ///
    /// ```
    /// # mod scribe_ledger { pub use {::proof, ::types::Result, base::config, scribe_ledger_engine::*}; }
    /// use scribe_ledger::{
    ///     Ledger,
    ///     config::Config,
    ///     proof::{Hash, key_map::KeyQuery},
    /// };
    ///
    /// # fn main() -> scribe_ledger::Result<()> {
    /// # let dir = tempfile::tempdir().unwrap();
    /// let mut config = Config::default();
    /// config.node.data_dir = dir.path().into();
    /// config.ledger.key_proofs = true;
    /// let ledger = Ledger::open_with(&config)?;
    /// ledger.put("certificate/7", "valid")?;
    /// ledger.put("certificate/7", "revoked")?;
    ///
    /// let query = KeyQuery::newest(Hash::of(b"certificate/7"), ledger.next_seq().0);
    /// let evidence = ledger.prove_key(&query, 1)?;
    /// let root = ledger.root_at(evidence.size)?;
    /// let leaves = evidence.verify(&query, &root)?;
    /// assert!(leaves[0].commits_to(b"certificate/7", Some(b"revoked")));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Code::Conflict`] while key proofs are off; [`Code::Malformed`] for a range beyond the ledger or an invalid limit;
    /// [`Code::Unavailable`] while the map is still being built, so that the call may be repeated; else as [`Ledger::get`].
    pub fn prove_key(&self, query: &KeyQuery, limit: usize) -> Result<KeyEvidence> {
        let Running { node, runtime } = self.running()?;
        if node.key_proofs().mapping().is_err() {
            let why = "key proofs are off: set ledger.key_proofs = true, and open the ledger with Ledger::open_with";
            return Err(Error::new(Code::Conflict, why));
        }
        let _timers = runtime.enter();
        let pending = wait(node.key_proofs().prepare(query.start(), query.to(), limit))?;
        let proof = pending.prove(query.key_hash(), Meter::NONE)?;
        let positions = proof.check(query)?.positions();
        let size = positions.last().map_or(0, |last| last + 1).max(proof.to);
        self.wait_for_tree(size)?;
        let proofs = node.proofs();
        let leaves = positions.into_iter().map(|seq| {
            let inclusion = proofs.inclusion(Seq(seq), Seq(size), Meter::NONE)?;
            Ok(ProvenLeaf { leaf: hex::encode(inclusion.leaf.encode()), siblings: inclusion.siblings })
        });
        Ok(KeyEvidence { proof, size, leaves: leaves.collect::<Result<_>>()? })
    }

    /// The RFC 6962 root of the first `size` records, as a server's checkpoint has it.
    ///
    /// # Errors
    /// [`Code::Malformed`] when the ledger has fewer; else as [`Ledger::get`].
    pub fn root_at(&self, size: u64) -> Result<Hash> {
        let end = self.next_seq().0;
        if size > end {
            return Err(Error::new(Code::Malformed, format!("the ledger has {end} records, not {size}")));
        }
        self.wait_for_tree(size)?;
        Ok(self.running()?.node.proofs().consistency(Seq(size), Seq(size))?.to_root)
    }

    fn wait_for_tree(&self, size: u64) -> Result<()> {
        let Running { node, runtime } = self.running()?;
        let _timers = runtime.enter();
        let (proofs, deadline) = (node.proofs(), Instant::now() + TREE_PATIENCE);
        while proofs.size().0 < size {
            if Instant::now() >= deadline {
                let why = format!("the tree has only {} of {size} records so far: retry", proofs.size());
                return Err(Error::new(Code::Unavailable, why));
            }
            wait(sleep(TREE_POLL));
        }
        Ok(())
    }

    fn running(&self) -> Result<&Running> {
        self.running.as_ref().ok_or_else(|| Error::new(Code::Unavailable, "the ledger is closed"))
    }
}
