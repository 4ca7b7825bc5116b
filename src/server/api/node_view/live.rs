//! The running node as the server shows it: positions, health and numbers, in the API's words.
//!
//! Takes what [`NodeInfo`] gathers; owns no number itself. The numbers of its metrics are in `numbers`.

mod archive;
mod numbers;
mod search_filters;

use std::{collections::BTreeMap, time::Duration};

use engine::{node::NodeInfo, witness::Standing};
use replication::{pipeline::apply::map::Progress, raft::Member};
use store::sealed::LostRecords;
use types::{NodeId, Seq, error::Result, time::LedgerTime};

use super::{
    ClockStatus, IndexStatus, KeyMapStatus, LogPositions, MemberView, NodeView, RaftIds, RecordPositions,
    SecurityStatus, StageStatus, Status, TreeStatus, WitnessStatus, WritesStatus,
};
use crate::metrics::MetricsSnapshot;

impl NodeView for NodeInfo {
    fn status(&self) -> Status {
        let positions = self.positions();
        let (size, root) = self.tree_head();
        let mapping = self.key_proofs().mapping().ok();
        let stages = self.stages().into_iter().map(|stage| {
            let oldest_ms = ms(stage.oldest);
            let status =
                StageStatus { depth: stage.depth, bytes: stage.bytes, oldest_ms, passed: stage.passed };
            (stage.name, status)
        });
        let tuning = self.tuning();
        Status {
            node_id: self.identity.node_id,
            cluster_id: Some(self.identity.cluster_id.clone()),
            role: match positions.role {
                "follower" if positions.pending_voters.contains(&self.identity.node_id) => "learner",
                role => role,
            },
            leader_id: positions.leader_id.filter(|_| self.is_led()),
            term: positions.term,
            log: LogPositions {
                proposed: positions.proposed.checked_sub(1),
                committed: positions.committed.checked_sub(1),
                applied: positions.applied.checked_sub(1),
            },
            records: RecordPositions {
                applied: self.applied().0,
                proven: size.0,
                sealed: self.sealed().0,
                archived: self.archived().0,
                mapped: mapping.map(|mapping| mapping.mapped().0),
                lost: self.lost_records().count,
            },
            tree: TreeStatus { size: size.0, root: root.to_string() },
            writes: WritesStatus { shedding: self.is_shedding(), ..self.writes().into() },
            idempotency: self.table_use().into(),
            stages: stages.collect::<BTreeMap<_, _>>(),
            archive: archive::status(self),
            integrity: super::integrity::status(self),
            clock: ClockStatus {
                ahead_of_majority_ms: self.consensus().clocks().ahead_of_majority_ms(),
                ledger_ahead_ms: ms(self.ledger_ahead_of_clock()),
                ledger_offset_ms: self.ledger_offset_ms(),
                warning: self.clock_trouble(),
            },
            index: IndexStatus { error: self.index_trouble() },
            conversion: Some(self.conversion.progress().into()),
            key_map: mapping.map(|mapping| key_map_status(&mapping.progress().borrow())),
            witnesses: self.witnesses().into_iter().map(witness_status).collect(),
            security: SecurityStatus::default(),
            members: NodeView::members(self),
            version: env!("CARGO_PKG_VERSION"),
            feature_level: self.feature_level(),
            profile: tuning.profile,
            settings: Some(tuning.settings),
            uptime_ms: ms(self.uptime()),
        }
    }

    fn raft_ids(&self) -> RaftIds {
        RaftIds {
            cluster_id: self.identity.cluster_id.clone(),
            node_id: self.identity.node_id,
            term: self.positions().term,
        }
    }

    fn ledger_time(&self) -> Option<LedgerTime> {
        Some(Self::ledger_time(self))
    }

    fn lost_records(&self) -> LostRecords {
        Self::lost_records(self)
    }

    fn healthy(&self) -> Result<()> {
        self.healthy()
    }

    fn in_service(&self) -> Result<()> {
        self.in_service()
    }

    fn metrics(&self) -> MetricsSnapshot {
        numbers::of(self)
    }

    fn members(&self) -> Vec<MemberView> {
        let positions = self.positions();
        let member = |(id, member): (&NodeId, &Member)| MemberView {
            node_id: *id,
            role: match *id {
                id if positions.leader_id == Some(id) => "leader",
                id if positions.is_committed_voter(id) => "follower",
                _ => "learner",
            },
            promotion_pending: positions.pending_voters.contains(id),
            http_addr: member.http_addr.clone(),
            raft_addr: member.raft_addr.clone(),
            healthy: match *id == self.identity.node_id {
                true => Some(NodeInfo::healthy(self).is_ok()),
                false => self.others().is_healthy(*id),
            },
            last_contact_ms: match *id == self.identity.node_id {
                true => Some(0),
                false => self.others().last_contact(*id).map(ms),
            },
            lag: match *id == self.identity.node_id {
                true => Some(positions.committed.saturating_sub(positions.applied)),
                // A leader knows what the others have; everybody what they lacked when they spoke last.
                false => {
                    let has = positions.replicated.get(id);
                    has.map(|has| positions.proposed.saturating_sub(*has)).or_else(|| self.others().lag(*id))
                }
            },
            lag_ms: self.lag_of(*id, &positions).map(ms),
            catching_up: self.others().newest(*id).and_then(|vitals| vitals.catching_up),
            clock_ahead_ms: match *id == self.identity.node_id {
                true => Some(0),
                false => self.consensus().clocks().ahead_of_own_ms(*id),
            },
            authentication: self.authenticates(*id),
            version: match *id == self.identity.node_id {
                true => Some(env!("CARGO_PKG_VERSION").into()),
                false => self.others().version(*id),
            },
            feature_level_max: self.feature_level_max(*id),
            tuning: match *id == self.identity.node_id {
                true => Some(self.tuning()),
                false => self.others().newest(*id).and_then(|vitals| vitals.tuning),
            },
            grpc_port: self.grpc_port(*id),
            disk_free_bytes: match *id == self.identity.node_id {
                true => self.disk().map(|disk| disk.free),
                false => self.others().newest(*id).and_then(|vitals| vitals.disk_free_bytes),
            },
        };
        positions.members.iter().map(member).collect()
    }

    fn leader(&self) -> Option<MemberView> {
        let leader = self.members().into_iter().find(|member| member.role == "leader")?;
        // A leader that no quorum answers is not named: the others may have elected another.
        self.is_led().then_some(leader)
    }

    fn note_backup(&self, end: Seq) -> Result<()> {
        self.note_backup(end)
    }
}

fn ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn key_map_status(progress: &Progress) -> KeyMapStatus {
    KeyMapStatus { head: progress.checked.as_ref().map(|checked| checked.seq.0), error: progress.trouble() }
}

fn witness_status(standing: Standing) -> WitnessStatus {
    let Standing { name, url, state, error, cosigned, cosigned_at_secs, .. } = standing;
    let cosigned_at_ms = cosigned_at_secs.map(|secs| secs.saturating_mul(1_000));
    WitnessStatus { name, url, state, error, cosigned: cosigned.map(|size| size.0), cosigned_at_ms }
}
