//! The last step of a start: the pipeline takes writes, and the long-lived tasks run.

use std::{sync::Arc, time::Duration};

use base::{
    config::{Config, profile::Tuning},
    data_dir::Lock,
    env::Env,
    feature_level::floor_of,
    planted::is_planted,
};
use proof::key::Signer;
use replication::{
    cluster::{
        attest::attest_what_is_sealed, cosign::collect_signatures, enrol::enrol_own_key,
        level::raise_feature_level, raise::raise_sizes,
    },
    pipeline::{
        BatchLimits, Pipeline, PipelineDeps,
        ingest::founding::Founding,
        seal::{packing_of, search_filters::BuildFilters},
    },
    raft::{Consensus, Positions, finish_changes, replace_who_is_gone},
};
use store::state::State;
use tokio::{sync::watch, time::timeout};
use types::error::Result;

use super::{Joined, Start, Storage};
use crate::{
    archiver::{Archiver, former::FormerPlaces, room::Room},
    conversion::{self, Conversion},
    node::{
        Identity, Node, NodeInfo,
        digests::Rounds,
        last_backup::LastBackup,
        lease_expiry::expire_leases,
        ledger_time,
        scrubs::Scrubs,
        sizes,
        stalls::watch_storage,
        witnessed::{self, Witnessed},
        writes,
    },
    read::{KeyProofs, LiveKeys, Proofs, Reader},
    witness::have_cosigned,
};

/// How long a member that starts waits for the clocks of a majority before it gives entries their time.
const CLOCKS_PATIENCE: Duration = Duration::from_secs(1);

/// How long the start of a new ledger waits for the first answer of its archive.
const ARCHIVE_PATIENCE: Duration = Duration::from_secs(1);

impl Start<'_> {
    pub(super) async fn assemble(
        &self,
        lock: Lock,
        storage: Storage,
        mut joined: Joined,
        archiver: Archiver,
    ) -> Result<Node> {
        let Self { env, config, .. } = *self;
        let pipeline = self.start_pipeline(&storage, &mut joined).await;
        let Storage { background, signer, mark, wal, state, tree, gauges, .. } = storage;
        let (checkpoints, cosigned) = (background.checkpoint.subscribe(), self.witnesses.cosigned.clone());
        let archive = archiver.progress.clone();
        pipeline
            .ingest()
            .guard_first_record(Founding::new(joined.archives.clone(), config.consensus.leader_patience));
        if !state.has_client_records() {
            // An archive that takes longer finds the node running and not ready.
            let _ = timeout(ARCHIVE_PATIENCE, archive.owner_looked_for()).await;
        }
        let proofs = Proofs::new(
            state.clone(),
            tree.clone(),
            checkpoints,
            signer.clone(),
            joined.archives.clone(),
            cosigned,
            background.notifier.clone(),
        );
        let info = NodeInfo {
            conversion: self.conversion(state.clone(), joined.consensus.clone()),
            digests_fail: Arc::default(),
            retention: crate::retention::Shared::new(&config.ledger),
            scrubs: Scrubs::open(env, config, archiver.reread.is_some()),
            witnessed: Witnessed::new(self.config.ledger.digest_secs),
            identity: self.identity.clone(),
            tuning: Arc::new(Tuning::of(config).into()),
            consensus: joined.consensus.clone(),
            state: state.clone(),
            wal,
            gauges,
            live_keys: LiveKeys::of(state.clone(), env.tasks.clone()),
            tree,
            key_proofs: KeyProofs::new(state.clone(), self.config.ledger.key_proofs.then(Arc::default)),
            others: joined.archives.peers.clone(),
            fetching: joined.fetching,
            network: env.network.clone(),
            disputes: joined.disputes,
            repairs: joined.repairs,
            remote_blocks: joined.remote_blocks,
            archive,
            archives: joined.archives,
            segment_age: config.storage.segment_age(),
            ingest: pipeline.ingest(),
            mark,
            witnesses: self.witnesses.clone(),
            lost_records: state.sealed().lost_records(),
            clock: env.clock.clone(),
            entry_clock: pipeline.clock(),
            last_backup: Arc::new(LastBackup::open(env, config.node.data_dir.clone())),
            started: self.began,
            authentication: Arc::new(config.security.auth.enabled.into()),
            serves_clients: self.options.serves_clients,
            lacks_keys: Arc::default(),
            grpc_port: config.network.grpc_port_advertised(),
            feature_level_max: self.options.feature_level,
            offers: Arc::new(sizes::offers(config)),
        };
        joined.serving.get_or_init(|| info.clone());
        let free_bytes_min = Room::new(env.io.clone(), config).short_below_bytes();
        let search_filters =
            BuildFilters::spawn(state.clone(), free_bytes_min, self.options.wal.driver, &env.tasks);
        if let Some(reloads) = self.options.reloads.clone() {
            let follow = follow_reloads(reloads, pipeline.batch_limits(), info.clone());
            joined.tasks.push(env.tasks.spawn("reloads", follow));
        }
        let mut node = Node {
            info,
            pipeline,
            background,
            key_map: None,
            search_filters,
            catch_up: joined.catch_up,
            tasks: joined.tasks,
            watch: env.tasks.clone(),
            archiving: archiver.executor.clone(),
            _vitals: joined.vitals,
            _cosigner: joined.cosigner,
            leases: joined.leases,
            reader: Reader::new(joined.consensus, state),
            proofs,
            shutdown_timeout: config.limits.shutdown_timeout,
            _lock: lock,
        };
        Box::pin(node.retainer().withhold_at_start()).await;
        self.start_tasks(&mut node, archiver, signer);
        node.start_key_map(config, self.options.wal.driver);
        Ok(node)
    }

    fn conversion(&self, state: Arc<State>, consensus: Consensus) -> Arc<Conversion> {
        let options = conversion::Options {
            packing: packing_of(self.config.storage.compression),
            archives: self.config.storage.tiering.enable_auto_archival,
            tiering: self.tiering().map(|tiering| (tiering.local_bytes_max, tiering.age_min)),
            free_bytes_min: Room::new(self.env.io.clone(), self.config).short_below_bytes(),
            sabotage: self.options.sabotage,
        };
        Conversion::new(state, consensus, self.env.clock.clone(), options)
    }

    async fn start_pipeline(&self, storage: &Storage, joined: &mut Joined) -> Pipeline {
        let Env { network, tasks, rng, .. } = self.env;
        let consensus = &joined.consensus;
        let deps = PipelineDeps {
            archives: joined.archives.clone(),
            wal: storage.wal.clone(),
            consensus: consensus.clone(),
            state: storage.state.clone(),
            boundaries: storage.background.boundaries.clone(),
            network: network.clone(),
            tasks: tasks.clone(),
            disk_is_full: storage.background.disk_is_full.clone(),
            life: rng.next_u64(),
            floor: match is_planted(self.options.sabotage.write_below_floor) {
                true => 0,
                false => floor_of(self.options.feature_level),
            },
            processors: self.options.processors,
            own_entries: storage.own_entries.clone(),
        };
        joined.tasks.extend([
            tasks.spawn("finish-changes", finish_changes(consensus.clone())),
            tasks.spawn("replace-the-gone", replace_who_is_gone(consensus.clone(), network.clone())),
        ]);
        // A new ledger had no voters yet when the members were first asked for their clocks.
        let Positions { voters, members, .. } = consensus.positions();
        consensus.clocks().follow(consensus.id(), &voters, |id| members.contains_key(&id));
        // A follower waits too, because it may be elected before the members are asked again.
        if voters.len() > 1 {
            consensus.clocks().compared(CLOCKS_PATIENCE).await;
        }
        ledger_time::warn_of_long_gap(consensus.clocks(), storage.state.last_time_ms());
        Pipeline::start(self.config, deps, &storage.gauges)
    }

    fn start_tasks(&self, node: &mut Node, archiver: Archiver, signer: Option<Signer>) {
        let retainer = node.retainer();
        let Node { info, tasks, watch, background, proofs, leases, reader, .. } = node;
        let consensus = || info.consensus.clone();
        let state = || info.state.clone();
        let network = || info.network.clone();
        let level = self.options.feature_level;
        let raise = raise_feature_level(consensus(), state(), network(), self.own_settings());
        tasks.push(watch.spawn("feature-level", raise));
        if !info.offers.is_empty() {
            tasks.push(
                watch.spawn(
                    "sizes",
                    raise_sizes(consensus(), state(), network(), level, (*info.offers).clone()),
                ),
            );
        }
        let attest = attest_what_is_sealed(consensus(), state(), network(), info.disputes.clone());
        tasks.push(watch.spawn("attest", attest));
        tasks.push(watch.spawn("expire-leases", expire_leases(leases.clone(), info.ingest.clone())));
        if let Some(signer) = &signer {
            let Identity { node_id, incarnation, .. } = self.identity;
            let key = signer.verifier_key().clone();
            let enrol = enrol_own_key(consensus(), state(), network(), node_id, incarnation, key);
            tasks.push(watch.spawn("enrol-key", enrol));
            let shown = background.checkpoint.clone();
            if !self.witnesses.is_empty() {
                let (witnesses, renews) = (self.witnesses.clone(), self.config.ledger.key_proofs);
                let ask = have_cosigned(
                    witnesses,
                    consensus(),
                    proofs.clone(),
                    info.repairs.clone(),
                    shown.clone(),
                    renews,
                );
                tasks.push(watch.spawn("witnesses", ask));
                tasks.push(watch.spawn("witnessed", witnessed::follow(info.clone())));
            }
            let rounds = Rounds::new(
                info.clone(),
                reader.clone(),
                proofs.clone(),
                retainer,
                self.config.ledger.digest_secs,
            );
            tasks.push(watch.spawn("digests", rounds.run()));
            let collect = collect_signatures(consensus(), state(), network(), shown, info.disputes.clone());
            tasks.push(watch.spawn("cosign", collect));
        }
        tasks.extend(archiver.stage.map(|stage| watch.spawn("archive", stage.run())));
        let stalls = watch_storage(info.clone(), self.disk.clone(), self.config.storage.unsealed_bytes_max);
        tasks.push(watch.spawn("stalls", stalls));
        tasks.push(watch.spawn("writes", writes::log_changes(info.clone())));
        // An embedded ledger has no searches.
        if !self.identity.embedded {
            tasks.push(watch.spawn("conversion", info.conversion.clone().run()));
        }
        let former = FormerPlaces::new(self.env, self.config, &self.identity, state());
        node.start_scrubs(archiver.reread);
        let room = Room::new(self.env.io.clone(), self.config);
        node.start_retention(archiver.editions, former, room, signer);
    }
}

/// Gives each reloaded configuration to the write path, and then to the status.
async fn follow_reloads(
    mut reloads: watch::Receiver<Arc<Config>>,
    batch_limits: BatchLimits,
    info: NodeInfo,
) {
    while reloads.changed().await.is_ok() {
        let config = reloads.borrow_and_update().clone();
        batch_limits.set(config.clone());
        info.wal.set_group_bytes_max(config.wal.group_bytes_max);
        *info.tuning.lock() = Tuning::of(&config);
    }
}
