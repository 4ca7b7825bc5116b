//! What a node tells the other members about itself.

use std::sync::{Arc, OnceLock};

use replication::{
    cluster::{
        answer::VitalsSource,
        archives::Archives,
        raise::Size,
        vitals::{Trouble, Vitals},
    },
    transfer::fetch::Progress as FetchProgress,
};
use store::wal::Wal;

use super::{NodeInfo, health};
use crate::node::writes::Reason;

/// What the node says of itself from now on.
pub(in crate::node) fn vitals(
    archives: Archives,
    wal: &Wal,
    progress: FetchProgress,
    serving: Arc<OnceLock<NodeInfo>>,
) -> Arc<VitalsSource> {
    let (consensus, wal) = (archives.consensus.clone(), wal.clone());
    Arc::new(move || {
        let (catching_up, applied) = (progress.get(), consensus.positions().applied);
        let trouble = match catching_up {
            Some(_) => Some("far behind the leader; fetching segments".to_owned()),
            None if serving.get().is_none() => Some("still starting".to_owned()),
            None => health(&consensus, &wal)
                .and_then(|()| consensus.check_lag())
                .err()
                .map(|error| error.message().to_owned()),
        };
        let trouble = trouble.or_else(|| Some(serving.get()?.check_keys().err()?.message().to_owned()));
        let clock_ms = Some(consensus.clocks().own_ms());
        let no_writes = serving.get().and_then(|node| node.writes().err());
        let leads = serving.get().filter(|node| node.consensus.is_leader());
        // The cause may be a wrong MTU, so the answer leaves out its large parts, and fits into one small packet.
        let is_stalled =
            leads.is_some() && no_writes.as_ref().is_some_and(|refused| refused.reason == Reason::NoQuorum);
        let no_writes =
            no_writes.map(|refused| Trouble { what: refused.reason.slug().into(), why: refused.why });
        let archive = serving.get().map(NodeInfo::own_archive_condition);
        let no_archive = archive.and_then(|(what, why)| Some(Trouble { what: what.into(), why: why? }));
        let written_at = serving.get().and_then(|node| node.archive.written_at());
        let disk_free_bytes = wal.disk().map(|disk| disk.free);
        let cosigned =
            leads.filter(|_| !is_stalled).map(|node| node.witnesses.cosigned.all()).unwrap_or_default();
        let cosigned = cosigned.iter().map(|each| each.signed.note.clone()).collect();
        let authentication = serving.get().and_then(|node| node.authenticates(node.identity.node_id));
        let records = serving.get().map_or(0, |node| node.applied().0);
        Vitals {
            trouble,
            applied,
            lag_ms: u64::try_from(consensus.lag().as_millis()).ok(),
            catching_up,
            clock_ms,
            no_writes,
            no_archive,
            archive: (!is_stalled).then(|| archives.report()),
            archive_written_ms_ago: written_at.and_then(|at| at.elapsed().as_millis().try_into().ok()),
            seeks_archive_writer: serving.get().is_some_and(|node| node.archive.seeks_writer()),
            promotes_by_id: true,
            disk_free_bytes,
            cosigned,
            authentication,
            records,
            ledger_offset_ms: leads.map(NodeInfo::ledger_offset_ms),
            grpc_port: serving.get().and_then(|node| node.grpc_port),
            version: Some(env!("CARGO_PKG_VERSION").into()),
            tuning: serving.get().filter(|_| !is_stalled).map(NodeInfo::tuning),
            segment_bytes_offer: serving.get().and_then(|node| node.offers.get(&Size::SegmentBytes).copied()),
            idempotency_keys_offer: serving
                .get()
                .and_then(|node| node.offers.get(&Size::IdempotencyKeys).copied()),
            retention: serving.get().and_then(|node| node.retention.report()),
        }
    })
}
