//! What a stranger runs to check a ledger without believing whoever keeps it.
//!
//! ```text
//! directory   listing ─► chain ─► each segment (threads) ─► Report: records, segments, root
//!             names      ends     Segment::verify, roots, links
//!
//! archive     entries ─► each object (threads) ─► Report                a Keeper may put what is verified in place
//!             chain      fetch, Segment::verify, roots, links
//!
//! log         Followed ─► Visit: signature ─► consistency, from tiles ─► every new entry ─► Followed
//!             state file                     /tile/…                    /tile/entries/…
//!
//! server      Remembered ─► Visit: signature ─► consistency ─► samples ─► Remembered
//!             state file     /checkpoint       /proofs/…      /proofs/…, /records/…
//!
//! expired     counts by digests ─► kept leaves and gaps ─► the gaps are those events      where a log or a server refuses leaves
//!
//! digests     each verified segment ─► streams' chains ─► each digest again      within the first two
//!
//! heads       proven leaves or records ─► key map ─► each head again      with --key-map, after any of the first three
//! ```
//!
//! Takes files through the seam of `env`, or a server's answers as bytes, and gives a verdict that names the first
//! thing that is wrong. This module changes nothing in a directory that it checks, takes no lock and runs no stage. Of
//! the project it uses `proof` (hashes, proofs, signatures), `segment` (the file format), `archive` (objects and their
//! names), `key_map` (runs of key hashes), `env` (the disk), `data_dir`, and nothing that a server runs:
//! `tests/architecture.rs` sees to it.

mod answers;
mod archive;
mod chain;
#[doc(hidden)]
pub mod digests;
mod directory;
#[doc(hidden)]
pub mod expired;
#[doc(hidden)]
pub mod heads;
mod in_turn;
mod links;
mod listing;
mod monitor;
mod note;
mod remembered;
#[doc(hidden)]
pub mod removals;
mod roots;
mod state_file;
mod visit;

pub use answers::{ConsistencyAnswer, InclusionAnswer, RecordAnswer};
#[doc(hidden)]
pub use archive::Walked;
pub use archive::{Archived, Keeper, LookOnly};
pub use base::data_dir::files::RESTORING_FILE;
pub use chain::Chain;
pub use directory::{LeftBehind, Plan, Progress, Report};
#[doc(hidden)]
pub use listing::COPY_VERSION_FILE;
pub use listing::{COPY_LOCK_FILE, Listing, WalFiles};
pub use monitor::{Followed, Tiles, Wanting};
pub use note::{CheckedNote, Note};
pub use proof::evidence::{self, CHECKPOINT_FILE, keys};
pub use remembered::{Evidence, Remembered, file_stem, keep_evidence};
pub use visit::{CosignedCheckpoint, Distrust, Visit};
