//! The verifier as a stranger uses it: on directories that the real writer made, whole, damaged and mixed up;
//! and on servers that are honest or lie.

mod built;
mod client_vectors;
mod digests;
mod directory;
mod evidence;
mod evidence_export;
mod evidence_manual;
mod evidence_vectors;
mod export;
mod fake_log;
mod holds;
mod key_map;
mod mock_ledger;
mod monitor;
mod pinned;
mod proof_oracles;
mod prove;
mod recomputed_digests;
mod reindex;
mod removals;
mod senders;
mod server;
mod site;
mod tile_log;
