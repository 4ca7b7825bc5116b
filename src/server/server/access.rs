//! Joins the guard, which lasts as long as the process, to a running node: its keys, its first admin, its audit records.

use std::{path::PathBuf, sync::Arc, time::Duration};

use base::{
    access::key::KeyId,
    audit::{AuditEvent, Event},
    config::Config,
    data_dir::{SmallFile, files::ADMIN_KEY_FILE},
    env::{Env, Io},
    runtime::Task,
};
use engine::node::{KeySpec, KeyStore, NewKey, Node};
use tokio::{
    sync::oneshot,
    task::{JoinHandle, block_in_place},
    time::sleep,
};
use types::{NodeId, error::Result};

use super::{audit, http::HttpPort};
use crate::api::Guard;

const PAUSE: Duration = Duration::from_secs(1);

/// The guard's hold on a node.
pub(super) struct Attached {
    guard: Guard,
    upkeep: Task,
    stop_audit: oneshot::Sender<()>,
    audit: JoinHandle<Option<()>>,
}

impl Attached {
    /// Starts the tasks. They log, so call it behind the line "ready": scripts take that for the first of a quiet log.
    pub fn start(env: &Env, config: &Config, http: &HttpPort<'_>, node: &Node, store: Arc<KeyStore>) -> Self {
        let guard = &http.guard;
        let upkeep = Upkeep {
            guard: guard.clone(),
            store,
            io: env.io.clone(),
            data_dir: config.node.data_dir.clone(),
            first_admin: None,
            open_members: Vec::new(),
        };
        let (stop_audit, stopped) = oneshot::channel();
        let audit = audit::run(
            guard.audit().clone(),
            node.info(),
            http.tls.clone(),
            node.ingest(),
            env.clock.clone(),
            stopped,
        );
        Self {
            guard: guard.clone(),
            upkeep: env.tasks.spawn("access", upkeep.run()),
            stop_audit,
            audit: tokio::spawn(env.tasks.named("audit", audit)),
        }
    }

    /// Lets go of the node, after its last request and before it stops.
    pub async fn detach(self) {
        self.upkeep.stop().await;
        self.guard.set_key_store(None);
        drop(self.stop_audit);
        // `Tasks` reports a panic.
        let _ = self.audit.await;
    }
}

struct Upkeep {
    guard: Guard,
    store: Arc<KeyStore>,
    io: Arc<dyn Io>,
    data_dir: PathBuf,
    /// Kept between attempts: one whose outcome is unknown may still store it, so the file must not get another.
    first_admin: Option<NewKey>,
    open_members: Vec<NodeId>,
}

impl Upkeep {
    async fn run(mut self) {
        let mut last_failure = None;
        loop {
            if self.guard.asks() {
                self.name_open_members();
                let failure = self.provide_keys().await.err();
                if let Some(error) = failure.as_ref().filter(|error| Some(error.code()) != last_failure) {
                    base::warn!(
                        why = error.message(),
                        "the ledger's API keys are not ready; keys from the configuration still work"
                    );
                }
                last_failure = failure.map(|error| error.code());
            }
            sleep(PAUSE).await;
        }
    }

    fn name_open_members(&mut self) {
        let node = self.store.node();
        let open: Vec<_> = node
            .positions()
            .members
            .into_keys()
            .filter(|id| node.authenticates(*id) == Some(false))
            .collect();
        if !open.is_empty() && open != self.open_members {
            base::warn!(
                members = ?open,
                "some members do not require authentication, which exposes the whole ledger: set security.auth.enabled on them"
            );
        }
        self.open_members = open;
    }

    async fn provide_keys(&mut self) -> Result<()> {
        if self.store.table().is_none() {
            self.store.refresh().await?;
        }
        if !self.guard.policy().needs_first_admin() || self.store.has_admin() {
            // Never stored twice: the next time there is no admin, this key may be the one that was revoked.
            self.first_admin = None;
            return Ok(());
        }
        if !self.store.node().consensus().is_leader() {
            return Ok(());
        }
        let key = match &mut self.first_admin {
            Some(key) => key,
            none => {
                let by = format!("node {}", self.store.node().identity.node_id);
                let spec = KeySpec { name: "admin".into(), grants: "admin".into(), lifetime_secs: None, by };
                none.insert(self.store.draw(spec, Some(KeyId::FIRST_ADMIN))?)
            }
        };
        let (key, file) = (&*key, SmallFile::new(&*self.io, &self.data_dir, ADMIN_KEY_FILE));
        let save = || block_in_place(|| file.replace_secret(format!("{}\n", key.secret).as_bytes()));
        if self.store.create_first_admin(key, save).await? {
            base::warn!(path = %file.path().display(), "generated the initial admin API key; move its file to a safe place");
            self.guard
                .audit()
                .record(Event::new(AuditEvent::KeyChange, "create").on(key.id).saying("the first admin"));
        }
        self.first_admin = None;
        Ok(())
    }
}
