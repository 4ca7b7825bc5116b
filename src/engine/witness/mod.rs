//! Witnesses (C2SP tlog-witness): somebody else who sees a log grow, and signs that it has one history.
//!
//! ```text
//!  prove ─► checkpoint ─► rounds ─► asked: POST /add-checkpoint ─────────────► keeper: its newest checkpoint of the log,
//!               ▲            once a second, and each witness by itself              on disk, and goes on from there
//!               └─ one more line, and Cosigned ◄── cosignature ───────────────── cosigner
//!           the log's side, on the leader                                        `scribe witness`
//! ```
//!
//! Both sides are here, since they speak one protocol. A verifier needs neither: it counts the lines of a note
//! ([`Quorum`](proof::cosignature::Quorum)). No write and no checkpoint waits for a witness.

mod asked;
mod keeper;
mod key_file;
mod pinned;
mod rounds;

pub use self::{
    asked::{Standing, Witnesses},
    keeper::{Answer, Keeper},
    pinned::PinnedLedger,
    rounds::have_cosigned,
};
