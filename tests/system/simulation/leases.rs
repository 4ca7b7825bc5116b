//! A lease is renewed at any member while leaders are cut off and lose power.

use std::time::Duration;

use scribe_ledger::{
    sim,
    state::txn::{Action, Txn},
};
use support::sim::{Cluster, for_each_seed};
use tokio::time::{Instant, sleep, timeout};

const TTL: Duration = Duration::from_secs(2);

#[test]
fn a_lease_never_ends_within_its_ttl_of_an_answered_keepalive() {
    for_each_seed(3, |seed| {
        sim::runtime(seed).block_on(async {
            let mut cluster = Cluster::new(seed, 3).losing_one_in(200).with_drawn_settings().start().await;
            cluster.write("first", 1).await;
            let (mut promised, mut renewals) = (Instant::now(), 0);
            for _ in 0..80 {
                match (cluster.rng.below(12), cluster.leader()) {
                    (0 | 1, Some(leader)) => cluster.cut_off(leader),
                    (2, Some(leader)) => {
                        cluster.network.heal();
                        cluster.power_cut(leader).await;
                        cluster.start_missing().await;
                    }
                    (3..7, _) => cluster.network.heal(),
                    _ => {}
                }
                // Some keepalives come in time, some race the expiry, and some are late.
                sleep(Duration::from_millis(cluster.rng.below(2_400))).await;
                let (node, sent) = (&cluster[cluster.rng.below(3) as usize], Instant::now());
                match timeout(TTL / 4, node.leases().time_to_live(7, true)).await {
                    Ok(Ok(Some(time))) if time.left_secs > 0 => {
                        (promised, renewals) = (sent + TTL, renewals + 1)
                    }
                    Ok(Ok(_)) => {
                        assert!(Instant::now() >= promised, "the lease has ended early");
                        let action = Action::Grant(node.leases().new_lease(7, TTL.as_secs()));
                        let draft = Txn { position: 0, guards: Vec::new(), action }.to_draft().unwrap();
                        if node.ingest().permit(0).unwrap().submit(draft).await.is_ok() {
                            promised = sent + TTL;
                        }
                    }
                    _ => {}
                }
            }
            assert!(renewals > 0);
            cluster.network.heal();
            let has_ended = |cluster: &Cluster| {
                cluster.running().all(|node| node.reader().with_leases(|leases| leases.get(7).is_none()))
            };
            cluster.tend_until("the lease ends on all members", has_ended).await;
        });
    });
}
