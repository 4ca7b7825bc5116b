//! The nodes of a scene, and the server of the one that the senders send to.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use scribe_ledger::{
    api::InProcess,
    config::{NodeArgs, Settings},
    env::Env,
    raft::Sabotage,
    sim::{SimIo, sim_env},
};
use support::{sim::Cluster, way::Behind};

use super::{
    requests::secret_of,
    scene::{SEGMENT_BYTES, SMALL_DISK_BYTES, Scene, Trouble},
};
use crate::{
    archive::{
        nodes::disks::{ARCHIVE, Disks},
        store::{carrying::Distant, simulated_directory},
    },
    simulation::tenants::ledger::server_of,
};

pub const TENANTS: [&str; 3] = ["a", "b", "c"];
pub const VISITOR: &str = "visitor";

pub struct Site {
    pub cluster: Cluster,
    /// The member that is sent to.
    pub at: usize,
    pub server: Arc<InProcess>,
    bucket: Arc<Distant>,
}

fn settings(scene: &Scene) -> Settings {
    let is_tiered = scene.trouble == Trouble::FullDisk;
    let names =
        TENANTS[..scene.tenants].iter().chain((scene.trouble == Trouble::Visitors).then_some(&VISITOR));
    let keys = Vec::from_iter(names.map(|name| format!("{name}:read-write:{}", secret_of(name))));
    let common = [
        ("NODE_DATA_DIR", "/ledger".to_owned()),
        ("SECURITY_AUTH_ENABLED", true.to_string()),
        ("SECURITY_AUTH_API_KEYS", keys.join(",")),
        ("PIPELINE_INGEST_BYTES_MAX", scene.budget_bytes.to_string()),
        ("LIMITS_MAX_BATCH_REQUEST_BYTES", scene.budget_bytes.to_string()),
        ("WAL_COMPRESSION", "off".into()),
        ("WAL_DISK_FREE_BYTES_MIN", 0.to_string()),
    ];
    let variables = common.map(|(name, value)| (format!("SCRIBE_{name}"), value));
    let mut settings = Settings::load(&NodeArgs::default(), variables.into_iter()).unwrap();
    let (wal, storage) = (&mut settings.config.wal, &mut settings.config.storage);
    wal.file_bytes = 4 << 20;
    // A real disk shows progress within a group. The simulated one does not, and would count as stalled after five seconds.
    wal.group_bytes_max = wal.group_bytes_max.min(2 * scene.disk_bytes_per_sec as usize);
    storage.tiering.enable_auto_archival = is_tiered;
    if is_tiered {
        // The node looks there for the room that its archive has.
        storage.archive_dir = ARCHIVE.into();
        (wal.file_bytes, wal.group_bytes_max, wal.keep_bytes) = (128 << 10, 32 << 10, 0);
        (wal.disk_free_bytes_min, storage.unsealed_bytes_max) = (512 << 10, 4 * SEGMENT_BYTES);
        (storage.segment_size, storage.tiering.local_bytes_max) = (SEGMENT_BYTES, SMALL_DISK_BYTES / 2);
        (storage.tiering.age_threshold_secs, storage.tiering.archival_check_interval_secs) = (0, 4);
    }
    settings
}

impl Site {
    pub async fn start(scene: &Scene, seed: u64, sabotage: Sabotage) -> Self {
        let (Settings { config, .. }, is_tiered) = (settings(scene), scene.trouble == Trouble::FullDisk);
        let near = Distant::new(simulated_directory(&SimIo::new(seed)), u64::MAX);
        let bucket = Arc::new(Distant { round_trip: scene.bucket_round_trip, ..near });
        let cluster = Cluster::new(seed, scene.members).with(|machine| {
            (machine.config, machine.sabotage) = (config.clone(), sabotage);
            machine.config.node.id = machine.id;
            if is_tiered {
                machine.io = Arc::new(Behind::new(Disks::new(machine.disk.clone(), SimIo::new(seed))));
                machine.bucket = Some(bucket.clone());
                machine.disk.set_capacity(Some(SMALL_DISK_BYTES));
            }
        });
        let cluster = cluster.start().await;
        cluster.wait_settled().await;
        for machine in &cluster.machines {
            machine.log_bytes_per_sec.store(scene.disk_bytes_per_sec, Relaxed);
            machine.log_sync_ms.store(scene.sync.as_millis() as u64, Relaxed);
        }
        let at = if scene.members == 1 { 0 } else { cluster.follower() };
        let machine = &cluster.machines[at];
        let env = Env { clock: machine.clock.clone(), ..sim_env(&machine.disk, seed) };
        let server = Arc::new(server_of(&cluster[at], &machine.config, env));
        Self { cluster, at, server, bucket }
    }

    /// Switches the scene's outage on or off.
    pub fn set_outage(&self, scene: &Scene, is_on: bool) {
        if scene.trouble != Trouble::FullDisk {
            return self.cluster.machines.iter().for_each(|machine| machine.log_hangs.store(is_on, Relaxed));
        }
        self.bucket.answers_left.store(if is_on { 0 } else { u64::MAX }, Relaxed);
        // The stubs of such small segments would soon fill the disk by themselves.
        let segments = self.cluster[0].proofs().segments();
        let stubs = segments.iter().filter(|segment| segment.stub().is_some());
        let stub_bytes: u64 = stubs.map(|stub| stub.local_bytes()).sum();
        self.cluster.machines[0].disk.set_capacity(Some(SMALL_DISK_BYTES + stub_bytes));
    }
}
