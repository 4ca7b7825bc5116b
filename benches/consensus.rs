//! What consensus costs: three members in this process, each with its own log on the disk of `TMPDIR`, and TLS over loopback.
//!
//! Why: `http_api` has one node, and the load generator has HTTP in its figures. Here a write is only replication and syncs, and a
//! read is only its barrier. The members share one machine, so the figures compare commits and do not size a cluster.
//! Run with `cargo bench --bench consensus`.

use std::{path::Path, thread, time::Duration};

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use futures_util::future::try_join_all;
use scribe_ledger::{
    Member, Result,
    config::Config,
    member::{Batch, Consistency, Role},
};
use tokio::runtime::Builder;

const VALUE: [u8; 100] = [b'v'; 100];
const WRITERS: u64 = 64;
const BATCH_RECORDS: u64 = 1_000;

async fn start(home: &Path) -> Result<Vec<Member>> {
    let mut members: Vec<Member> = Vec::new();
    for id in 1..=3 {
        let mut config = Config::default();
        (config.node.id, config.node.bootstrap) = (id, id == 1);
        config.node.data_dir = home.join(id.to_string());
        config.network.raft_tcp_port = 0;
        config.cluster.peers = Vec::from_iter(members.first().map(|first| first.raft_addr().to_owned()));
        let member = Member::start(config).await?;
        member.ready().await?;
        members.push(member);
    }
    Ok(members)
}

fn batch() -> Batch {
    let mut batch = Batch::new();
    for n in 0..BATCH_RECORDS {
        batch.put(format!("batch/{n}"), VALUE).expect("the key is valid");
    }
    batch
}

fn consensus(criterion: &mut Criterion) {
    let home = tempfile::tempdir().expect("a temporary directory");
    let runtime = Builder::new_current_thread().build().expect("a runtime");
    let members = runtime.block_on(start(home.path())).expect("the cluster starts");
    // With learners, the leader alone would be a quorum.
    while members.iter().any(|member| member.role() == Role::Learner) {
        thread::park_timeout(Duration::from_millis(20));
    }
    for (name, role) in [("leader", Role::Leader), ("follower", Role::Follower)] {
        let member = members.iter().find(|member| member.role() == role).expect("the cluster has a leader");
        let mut group = criterion.benchmark_group(format!("consensus/{name}"));
        group.sample_size(20).throughput(Throughput::Elements(1));
        group.bench_function("put", |bencher| {
            bencher.iter(|| runtime.block_on(member.put("key", VALUE)).expect("the write succeeds"));
        });
        for (name, consistency) in [
            ("linearizable", Consistency::Linearizable),
            ("lease", Consistency::Lease),
            ("stale", Consistency::Stale),
        ] {
            group.bench_function(format!("get/{name}"), |bencher| {
                bencher.iter(|| runtime.block_on(member.get("key", consistency)).expect("the read succeeds"));
            });
        }
        group.throughput(Throughput::Elements(WRITERS)).bench_function("put/64-writers", |bencher| {
            let puts = || try_join_all((0..WRITERS).map(|writer| member.put(format!("key/{writer}"), VALUE)));
            bencher.iter(|| runtime.block_on(puts()).expect("the writes succeed"));
        });
        group.throughput(Throughput::Elements(BATCH_RECORDS)).bench_function("batch/1000", |bencher| {
            bencher.iter(|| runtime.block_on(member.apply_batch(batch(), None)).expect("the batch succeeds"));
        });
        group.finish();
    }
    runtime.block_on(try_join_all(members.iter().map(Member::shutdown))).expect("the members shut down");
}

criterion_group!(benches, consensus);
criterion_main!(benches);
