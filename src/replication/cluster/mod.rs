//! What members say to each other beside Raft, and the connections that carry all of it.
//!
//! ```text
//!  raft, forwarding, membership, transfer                   the same, on another member
//!            │ call(peer, address, lane, request)                     ▲ handler(peer, request)
//!            ▼                                                        │
//!   ┌─ transport ─────────────┐  one TCP connection a lane   ┌─ transport ─────────────┐
//!   │ line ─► outbox ─► frames├──────────────────────────────► frames ─► answer        │
//!   │ replies, by request id  ◄──────────────────────────────┤ outbox ◄─ replies       │
//!   └─────────────────────────┘  hello, proof, go: first     └─────────────────────────┘
//!
//!  vitals: how are you? ────────────────┐
//!  attest: what have you sealed? ───────┼─► peer ─► message ─► answer
//!  cosign, enrol: sign this, know my key┘                        └─► cosigner
//! ```
//!
//! Requests and replies are opaque bytes to [`transport`]. Who belongs to the cluster is
//! `engine::membership`'s to decide and Raft's to know: [`transport`] asks a hook.

pub mod answer;
pub mod archives;
pub mod attest;
pub mod cosign;
pub mod cosigner;
pub mod enrol;
pub mod leases;
pub mod level;
pub mod message;
pub mod peer;
pub mod raise;
pub mod timings;
pub mod transport;
pub mod vitals;
