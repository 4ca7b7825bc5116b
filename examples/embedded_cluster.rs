//! Three members of a cluster in one program: write through a follower, stop the leader, and read on.
//!
//! `cargo run --example embedded_cluster`
//!
//! A real service starts one member in each of its processes, and `scribe-node` can be any of the others.

use std::{
    io::{self, Write},
    path::Path,
    time::Duration,
};

use scribe_ledger::{
    Member,
    config::Config,
    error::Advice,
    member::{Appended, Consistency, Keys, Role},
};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

#[tokio::main]
async fn main() -> Result<()> {
    run(&mut io::stdout()).await
}

/// What `main` does, so that a test can read what it says.
pub async fn run(out: &mut impl Write) -> Result<()> {
    let home = tempfile::tempdir()?;

    // The first member bootstraps the cluster, and the others join it.
    let mut members = vec![Member::start(config(home.path(), 1, None)).await?];
    for id in [2, 3] {
        members.push(Member::start(config(home.path(), id, Some(members[0].raft_addr()))).await?);
    }
    for member in &members {
        member.ready().await?;
        // A member that has joined is a learner until the leader has promoted it.
        while member.role() == Role::Learner {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    // Any member takes writes. When `put` returns, two of the three have the record on disk.
    let seq = members[2].put("plan", "pro").await?;
    writeln!(out, "member 3 has written position {seq}")?;
    append(&members[2], "login", "request-1").await?;

    // The two others go on without the leader.
    let leader = members.iter().position(|member| member.role() == Role::Leader).unwrap_or(0);
    members.remove(leader).shutdown().await?;
    append(&members[0], "logout", "request-2").await?;

    members[1].ready().await?;
    let plan = members[1].get("plan", Consistency::Linearizable).await?.unwrap_or_default();
    writeln!(out, "without the first leader, plan is {}", String::from_utf8_lossy(&plan))?;
    let mut events = members[1].scan(Keys::with_prefix("audit/"), Consistency::Linearizable);
    while let Some(event) = events.next().await? {
        writeln!(out, "event {}: {}", event.seq, String::from_utf8_lossy(&event.value))?;
    }

    for member in &members {
        member.shutdown().await?;
    }
    Ok(())
}

fn config(home: &Path, id: u64, peer: Option<&str>) -> Config {
    let mut config = Config::default();
    config.node.id = id;
    config.node.data_dir = home.join(format!("member{id}"));
    // Any free port will do here. A real member has a fixed one, which the others list among their peers.
    config.network.raft_tcp_port = 0;
    match peer {
        Some(peer) => config.cluster.peers = vec![peer.to_owned()],
        None => config.node.bootstrap = true,
    }
    config
}

/// Appends an event exactly once. The idempotency key makes a retry safe, even when the first outcome is unknown.
async fn append(member: &Member, action: &str, idempotency_key: &str) -> Result<Appended> {
    let event = format!(r#"{{"action":"{action}"}}"#);
    let mut attempts = 0;
    loop {
        attempts += 1;
        match member.append_events("audit", [&event], Some(idempotency_key)).await {
            Err(error) if error.advice() == Advice::Retry && attempts < 30 => {
                tokio::time::sleep(error.retry_delay().unwrap_or(Duration::from_millis(100))).await;
            }
            outcome => return Ok(outcome?),
        }
    }
}
