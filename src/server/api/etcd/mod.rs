//! etcd's v3 API on the ledger's records: `revision = seq + 2`, because an empty etcd is at 1 and 0 means "now".
//!
//! All records of a transaction have the revision of its last one. `router/methods.rs` lists the handlers.

pub(crate) mod auth;
mod check;
pub(crate) mod cluster;
mod commit;
mod compare;
pub(crate) mod election;
pub(crate) mod errors;
mod events;
pub(crate) mod gateway;
mod keys;
pub(crate) mod lease;
pub(crate) mod lock;
mod pages;
pub(crate) mod paths;
mod plan;
pub(crate) mod range;
pub(crate) mod txn;
pub(crate) mod txn_size;
pub(crate) mod watch;

use std::ops::Range;

use base::{
    audit::{AuditEvent, Event},
    memory::Meter,
    wire::grpc::etcd as pb,
};
use engine::read::{Lineage, Record, ScopedReader};
use types::Seq;

use crate::api::{
    app::App,
    grpc::{Call, Result},
    ops::blocking::blocking,
};

/// The version that clients are told. They choose features by it, such as progress requests.
const VERSION: &str = "3.6.11";

/// The revision of a ledger that has the records before `position`.
fn revision_at(position: Seq) -> i64 {
    position.0.cast_signed() + 1
}

/// The revision that a record has made.
fn revision_of(reader: &ScopedReader, seq: Seq) -> types::error::Result<i64> {
    Ok(revision_at(reader.note(seq)?.txn().end))
}

/// Runs a read that may wait for the disk.
async fn read<T: Send + 'static>(
    call: &Call,
    read: impl Fn(&ScopedReader, Meter<'_>) -> types::error::Result<T> + Clone + Send + 'static,
) -> Result<T> {
    let reader = call.app.backend.live()?.reader(&call.scope);
    Ok(blocking(&call.app, call.scope.holder(), move |meter| read(&reader, meter)).await?)
}

/// The nearest positions at or around `position` that split no transaction. It must not be beyond the ledger's end.
async fn boundaries(call: &Call, position: Seq) -> Result<Range<Seq>> {
    let note = if call.app.backend.is_sealed(position) {
        read(call, move |reader, _| reader.note(position)).await?
    } else {
        call.app.backend.live()?.reader(&call.scope).note(position)?
    };
    Ok(if note.before == 0 { position..position } else { note.txn() })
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

/// Audits a missing grant within a stream, where the guard does not see it.
fn audit_refusal(call: &Call) {
    let event = Event::new(AuditEvent::AuthzFailure, "POST").by(call.scope.name());
    let event = Event { address: call.client_address(), ..event };
    call.app.guard.audit().refusal(event.on(call.parts.uri.path()).failed());
}

/// A put as etcd shows it. May read the disk.
fn key_value(reader: &ScopedReader, put: Record) -> types::error::Result<pb::KeyValue> {
    let Lineage { created, version } = reader.lineage(&put)?;
    let note = reader.note(put.seq)?;
    // A few bytes that wait for a slow client must not keep their whole block or batch in memory.
    let [key, value] =
        [put.key, put.value].map(|bytes| if bytes.len() < 1 << 20 { bytes.to_vec().into() } else { bytes });
    Ok(pb::KeyValue {
        key,
        create_revision: revision_of(reader, created)?,
        mod_revision: revision_at(note.txn().end),
        version: version.cast_signed(),
        value,
        lease: note.lease,
    })
}
