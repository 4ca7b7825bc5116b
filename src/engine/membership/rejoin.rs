//! `--rejoin` on the directory of another node id: the cluster accepts the replacement before anything is deleted.
//!
//! ```text
//! lock, and check the directory ─► find the cluster ─► it continues this ledger ─► its leader swaps the members ─► empty the directory
//! ```
//!
//! Every step may be repeated after a crash. The replacement inherits the role of a read replica: from the cluster, or from a
//! file in the directory if the cluster has removed the old member before.

use std::{path::PathBuf, time::Duration};

use base::{
    data_dir::{
        SmallFile,
        files::READ_REPLICA_FILE,
        identity::{epoch_of, keep_incarnation},
        lock, refuse_unfinished_recovery,
    },
    env::Env,
    planted::is_planted,
    threads::behind_others,
};
use replication::raft::Consensus;
use tokio::time::sleep;
use types::error::{Code, Error, Result};

use super::{
    Membership,
    asker::Asker,
    bootstrap::Decision,
    control::{ChangeRequest, Predecessor},
    discovery::Discovery,
};
use crate::node::{ExistingLedger, StartNote, abandon};

/// After the role could not be written.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

impl Membership {
    /// Has the cluster replace the member that this directory was, and then empties the directory.
    pub(super) async fn replace(&mut self, old: &ExistingLedger, note: &StartNote) -> Result<()> {
        let (data_dir, identity) = (self.config.node.data_dir.clone(), &old.identity);
        let refuse = |why: String| {
            let why = format!("--rejoin has not emptied {}: {why}", data_dir.display());
            Err(Error::new(Code::InvalidConfig, why))
        };
        if identity.embedded {
            return refuse("it holds an embedded ledger. Start the node on an empty directory".into());
        }
        if !self.config.cluster.finds_others() {
            return refuse(
                "no cluster is configured. Pass the Raft addresses of its members with --peers".into(),
            );
        }
        // The old member may still run here.
        let locked = lock(&*self.env.io, &data_dir)?;
        refuse_unfinished_recovery(&*self.env.io, &data_dir)?;
        let survey = self.survey();
        let (cluster_id, members) =
            match survey.decide(&self.me(None), self.options(), &self.control, note).await {
                Decision::Join { cluster_id, members } => (cluster_id, members),
                Decision::Wait(why) | Decision::Refuse(why) => return refuse(why),
                Decision::BootstrapAlone | Decision::BootstrapWith(_) => {
                    return refuse("no cluster was found".into());
                }
            };
        let is_same_cluster = cluster_id == identity.cluster_id;
        if old.has_log && !is_same_cluster && epoch_of(&cluster_id) <= identity.epoch() {
            return refuse(format!(
                "it holds the ledger of cluster {}, and the cluster {cluster_id} at the peers does not continue that ledger. \
                 Check --peers and --data-dir, or start the node on an empty directory",
                identity.cluster_id
            ));
        }
        base::info!(old = identity.node_id, new = self.config.node.id, "rejoining with a new node ID");
        let predecessor = Predecessor { node_id: identity.node_id, cluster_id: identity.cluster_id.clone() };
        let replaces = (old.has_log || is_same_cluster).then_some(predecessor);
        let announced = self.discovery.as_ref().filter(|_| members.is_empty()).map(Discovery::seen);
        let asker = Asker { announced, ..self.asker(members.into_iter().collect()) };
        asker.ask(self.request_to_join(replaces)?, note).await?;
        // From here on the cluster knows the new id by this directory's incarnation.
        keep_incarnation(&self.env, &data_dir, identity)?;
        self.replaced = is_same_cluster.then_some(identity.node_id);
        drop(locked);
        abandon(&self.env, &data_dir)
    }

    /// What this node asks of a cluster that it joins.
    pub(super) fn request_to_join(&self, replaces: Option<Predecessor>) -> Result<ChangeRequest> {
        let stays_learner =
            SmallFile::new(&*self.env.io, &self.config.node.data_dir, READ_REPLICA_FILE).exists()?;
        Ok(ChangeRequest::Add { node: self.control.report(), stays_learner, by_operator: false, replaces })
    }
}

/// Keeps [`READ_REPLICA_FILE`] true to this member's role, until consensus stops or its task is ended.
pub(super) async fn remember_role(env: Env, data_dir: PathBuf, consensus: Consensus) {
    let (me, mut changes, mut stored) = (consensus.id(), consensus.role_changes(), None);
    loop {
        let role = consensus.member(me).map(|member| {
            let is_replica = member.stays_learner && !consensus.positions().voters.contains(&me);
            is_replica && !is_planted(consensus.sabotage().ignore_replica_role)
        });
        if let Some(is_replica) = role.filter(|_| role != stored) {
            let (io, data_dir) = (env.io.clone(), data_dir.clone());
            let store = move || {
                let file = SmallFile::new(&*io, &data_dir, READ_REPLICA_FILE);
                if is_replica { file.replace(b"") } else { file.remove() }
            };
            if let Err(error) = behind_others(store).await.flatten() {
                base::debug!(%error, "cannot store this member's role; retrying");
                sleep(RETRY_PAUSE).await;
                continue;
            }
            stored = role;
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}
