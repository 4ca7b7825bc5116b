//! Who may do what: keys, the grants that they carry, and the needs of calls that these are held against.
//!
//! ```text
//! "ops:read-write@builds/+delete:KEY" ─► table ─► identity = name + grants
//!                                                     │
//! a call's need, and each key that it touches ─► scope ┴─► yes, 401 or 403
//! ```
//!
//! Keys that are records of the ledger (`ledger_keys`) and bearer tokens (`token`, `oidc`) give identities, too. No I/O: reading
//! credentials from a request is `api/guard/`'s, storing keys `node/key_store.rs`'s.

pub mod certificate_name;
pub mod expiry;
mod grant;
mod identity;
mod jwk;
pub mod key;
mod ledger_keys;
mod oidc;
mod scope;
mod streams_read;
mod subjects;
mod table;
mod token;
mod usage;

pub(crate) use self::subjects::Subjects;
pub use self::{
    grant::{Act, Grants, Need},
    identity::{Identity, Source},
    ledger_keys::{KeyRecord, LedgerKey, LedgerKeys, REVOKE_ALL_KEY},
    oidc::{OidcRules, Provider, Refusal},
    scope::{Public, Scope},
    streams_read::{Purpose, StreamsRead},
    table::Table,
    token::{TokenRules, TokenVerifier},
    usage::{Counts, PendingWrite, ReadKind, Records, Usage},
};
