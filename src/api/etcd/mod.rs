//! etcd's v3 API on the ledger's records: `revision = seq + 2`, because an empty etcd is at 1 and 0 means "now".
//!
//! Nothing is stored for it. What would need more than one conditional record (leases, locks, transactions of several
//! writes, deletes of ranges) is refused as `Unimplemented`. `grpc/methods.rs` lists the handlers.

pub(super) mod auth;
pub(super) mod cluster;
pub(super) mod errors;
mod events;
pub(super) mod gateway;
mod keys;
pub(super) mod paths;
pub(super) mod range;
pub(super) mod txn;
pub(super) mod watch;

use super::{App, Backend, grpc::Result};
use crate::{
    read::{Lineage, Reader, Record},
    types::Seq,
    wire::grpc::etcd as pb,
};

/// The version that clients are told. They choose features by it, such as progress requests.
const VERSION: &str = "3.6.11";

/// The revision of a ledger that has the records before `position`.
fn revision_at(position: Seq) -> i64 {
    position.0.cast_signed() + 1
}

/// The revision that a record has made.
fn revision_of(seq: Seq) -> i64 {
    revision_at(seq.plus(1))
}

/// The position that a request's revision stands for in a ledger that ends at `end`.
fn position_of(revision: i64, end: Seq) -> Result<Seq> {
    match revision {
        ..=0 => Ok(end),
        _ if revision > revision_at(end) => Err(errors::future_revision()),
        _ => Ok(Seq(revision.cast_unsigned() - 1)),
    }
}

fn header(app: &App, position: Seq) -> Option<pb::ResponseHeader> {
    let ids = app.node.raft_ids();
    let cluster_id =
        ids.cluster_id.get(..16).and_then(|hex| u64::from_str_radix(hex, 16).ok()).unwrap_or_default();
    Some(pb::ResponseHeader {
        cluster_id,
        member_id: ids.node_id,
        revision: revision_at(position),
        raft_term: ids.term,
    })
}

fn current_header(app: &App) -> Option<pb::ResponseHeader> {
    header(app, app.backend.next_seq())
}

/// A put as etcd shows it. May read the disk.
fn key_value(reader: &Reader, put: Record) -> crate::error::Result<pb::KeyValue> {
    let Lineage { created, version } = reader.lineage(&put)?;
    // A few bytes that wait for a slow client must not keep their whole block or batch in memory.
    let [key, value] =
        [put.key, put.value].map(|bytes| if bytes.len() < 1 << 20 { bytes.to_vec().into() } else { bytes });
    Ok(pb::KeyValue {
        key,
        create_revision: revision_of(created),
        mod_revision: revision_of(put.seq),
        version: version.cast_signed(),
        value,
        lease: 0,
    })
}
