//! The API keys in a running node's ledger: loads them, keeps lookups fresh, and creates, rotates and revokes them.
//!
//! Apply keeps the table up to date ([`LedgerKeys`]). After a start it is not used before the node has caught up with a
//! leader once: keys may have been revoked while the node was down. Keys of the configuration need none of this.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use base::{
    access::{
        KeyRecord, LedgerKey, LedgerKeys, Need,
        expiry::next_expiry_ms,
        key::{self, KeyId},
    },
    env::Rng,
};
use bytes::Bytes;
use futures_util::future::join_all;
use replication::cluster::vitals;
use store::state::{
    State,
    batch::{Condition, Draft},
};
use tokio::{
    sync::Mutex,
    time::{Instant, sleep, sleep_until, timeout},
};
use types::{
    ACCESS_KEY_PREFIX, NodeId, Op, Seq,
    error::{Code, Error, Result},
};

use super::NodeInfo;
use crate::read::{Consistency, Page, Scan, retry_after_repair};

/// Every member holds all keys in memory.
const KEYS_MAX: usize = 10_000;
/// Between two read indexes for unknown keys, however many are tried.
const REFRESH_PAUSE: Duration = Duration::from_millis(100);
/// How long a change may take to be committed.
const WRITE_PATIENCE: Duration = Duration::from_secs(10);
/// How long members have to confirm that they have applied a revocation.
const CONFIRM_PATIENCE: Duration = Duration::from_secs(3);
const CONFIRM_PAUSE: Duration = Duration::from_millis(20);

/// What a new key is to be.
#[derive(Clone, Debug)]
pub struct KeySpec {
    /// Whom it is for.
    pub name: String,
    /// What it is good for.
    pub grants: String,
    /// For how long; none is for ever.
    pub lifetime_secs: Option<u64>,
    /// Who asks for it.
    pub by: String,
}

/// A key that was just drawn. No `Debug`: only its owner may see `secret`.
pub struct NewKey {
    /// Its public part.
    pub id: KeyId,
    /// The key itself.
    pub secret: String,
    /// What the ledger keeps of it.
    pub record: KeyRecord,
}

#[derive(Debug)]
struct Refresh {
    began: Instant,
    ended: Instant,
    result: Result<()>,
}

/// See the head of this file.
#[derive(Debug)]
pub struct KeyStore {
    node: NodeInfo,
    rng: Arc<dyn Rng>,
    is_loaded: AtomicBool,
    last_refresh: Mutex<Option<Refresh>>,
}

impl KeyStore {
    /// The keys of this node; nothing is read before somebody needs them.
    #[must_use]
    pub fn new(node: NodeInfo, rng: Arc<dyn Rng>) -> Self {
        // Keys on the local disk are loaded while a request waits; the archive may take any time.
        node.lacks_keys.store(node.sealed_sizes().cold_segments > 0, SeqCst);
        Self { node, rng, is_loaded: AtomicBool::new(false), last_refresh: Mutex::default() }
    }

    /// The node whose keys these are.
    pub const fn node(&self) -> &NodeInfo {
        &self.node
    }

    /// The table, once it is loaded.
    pub fn table(&self) -> Option<&LedgerKeys> {
        self.is_loaded.load(SeqCst).then(|| self.node.state.ledger_keys())
    }

    /// The table with every change that was committed before this call.
    ///
    /// # Errors
    /// [`Code::NoQuorum`]; those of a read, while the table is loaded.
    pub async fn current(&self) -> Result<&LedgerKeys> {
        // The keys that clients show are in the ledger that the archive holds, and senders drop what gets a 401.
        self.node.ingest.check_first_record().await?;
        self.node.consensus.read_barrier(Consistency::Linearizable).await?;
        let mut after = None;
        while !self.is_loaded.load(SeqCst) {
            let prefix = Bytes::from_static(ACCESS_KEY_PREFIX);
            let scan = Scan { prefix, after, limit: 1_000, bytes_max: usize::MAX, ..Scan::default() };
            let page = self.read(move |state| load_page(state, &scan)).await;
            let page = page.inspect_err(|_| self.node.lacks_keys.store(self.table().is_none(), SeqCst))?;
            for record in &page.records {
                self.node.state.ledger_keys().feed(record.seq, &record.key, &record.value);
            }
            after = page.next;
            self.is_loaded.fetch_or(after.is_none(), SeqCst);
        }
        self.node.lacks_keys.store(false, SeqCst);
        Ok(self.node.state.ledger_keys())
    }

    /// [`KeyStore::current`] for clients that are not authenticated yet: they share one call at a time, ten a second.
    ///
    /// # Errors
    /// As there.
    pub async fn refresh(&self) -> Result<()> {
        let asked = Instant::now();
        let mut last = self.last_refresh.lock().await;
        if let Some(Refresh { began, ended, result }) = &*last {
            if *began > asked || result.is_err() && *ended > asked {
                return result.clone();
            }
            sleep_until(*began + REFRESH_PAUSE).await;
        }
        let began = Instant::now();
        let result = self.current().await.map(drop);
        *last = Some(Refresh { began, ended: Instant::now(), result: result.clone() });
        result
    }

    /// Draws a key, with a random id unless one is given. Nothing is stored.
    ///
    /// # Errors
    /// [`Code::Malformed`] for a name or grants that are none.
    pub fn draw(&self, spec: KeySpec, id: Option<KeyId>) -> Result<NewKey> {
        let KeySpec { name, grants, lifetime_secs, by } = spec;
        let random = || self.rng.next_u64().to_le_bytes()[0];
        let id = id.unwrap_or_else(|| KeyId::generate(random));
        let secret = key::generate_with_id(id, random);
        let expires_ms = lifetime_secs.map(|secs| self.time_in(secs));
        let record =
            KeyRecord { name, grants, sha256: key::hash_hex(&secret), expires_ms, lifetime_secs, by };
        record
            .identity(id)
            .map_err(|why| Error::new(Code::Malformed, format!("cannot create the key: {why}")))?;
        Ok(NewKey { id, secret, record })
    }

    /// Stores a new key.
    ///
    /// # Errors
    /// [`Code::Conflict`] while a member asks for no credentials, or there are too many keys; those of a write.
    pub async fn create(&self, key: &NewKey) -> Result<Seq> {
        if self.current().await?.list().len() >= KEYS_MAX {
            let why = format!("the ledger has {KEYS_MAX} keys, expired ones included: revoke some first");
            return Err(Error::new(Code::Conflict, why));
        }
        self.check_all_members_authenticate().await?;
        self.put(key.id, &key.record, Condition::Absent).await
    }

    /// Stores the successor of a key, and lets the old one expire within `overlap_secs`; gives the successor's position.
    ///
    /// # Errors
    /// As [`KeyStore::create`]; [`Code::Conflict`] if the old key was changed meanwhile.
    pub async fn rotate(&self, old: &LedgerKey, new: &NewKey, overlap_secs: u64) -> Result<Seq> {
        let seq = self.create(new).await?;
        let expires_ms = Some(self.time_in(overlap_secs).min(old.record.expires_ms.unwrap_or(u64::MAX)));
        let record = KeyRecord { expires_ms, by: new.record.by.clone(), ..old.record.clone() };
        // Without the condition this would bring back a key that somebody has just revoked.
        match self.put(old.id, &record, Condition::At(old.seq.0)).await {
            Err(error) if error.code() == Code::PreconditionFailed => {
                self.revoke(new.id).await?;
                let why = format!("key {} was rotated or revoked by a concurrent request", old.id);
                Err(Error::new(Code::Conflict, why))
            }
            shortened => shortened.map(|_| seq),
        }
    }

    /// Revokes a key, unless that was done before; gives the position of its tombstone.
    ///
    /// # Errors
    /// [`Code::NotFound`] if there never was such a key; those of a write.
    pub async fn revoke(&self, id: KeyId) -> Result<Seq> {
        self.current().await?;
        match self.read(move |state| state.newest(&id.ledger_key())).await? {
            None => Err(Self::not_found(id)),
            Some(record) if record.op == Op::Delete => Ok(record.seq),
            Some(_) => {
                let mut draft = Draft::new();
                draft.delete_reserved(&id.ledger_key())?;
                self.submit(draft).await
            }
        }
    }

    /// The error for an id that no key has.
    pub fn not_found(id: impl std::fmt::Display) -> Error {
        let why = format!(
            "the ledger has no key with the id {id}: scribe access list shows the ids. To revoke a key that is set in \
             the configuration, remove it there"
        );
        Error::new(Code::NotFound, why)
    }

    /// Waits until every member has applied the record at `seq`; gives those that did not confirm it in time.
    pub async fn unconfirmed_members(&self, seq: Seq) -> Vec<NodeId> {
        let members = self.node.positions().members;
        let waits = members.iter().map(|(id, member)| async move {
            let applied = async {
                if *id == self.node.identity.node_id {
                    return self.node.state.applied_beyond(seq).await;
                }
                while vitals::ask(&*self.node.network, *id, member)
                    .await
                    .is_none_or(|told| told.records <= seq.0)
                {
                    sleep(CONFIRM_PAUSE).await;
                }
            };
            timeout(CONFIRM_PATIENCE, applied).await.is_err().then_some(*id)
        });
        join_all(waits).await.into_iter().flatten().collect()
    }

    /// Whether the table is loaded and has an admin's key that has not expired.
    pub fn has_admin(&self) -> bool {
        let now_ms = self.node.clock.now_ms();
        let keys = self.table().map(LedgerKeys::list).unwrap_or_default();
        keys.iter()
            .any(|key| key.identity.grants.fulfil(Need::Administer) && !key.identity.has_expired(|| now_ms))
    }

    /// When the next key expires that its holder still needs; see [`next_expiry_ms`].
    pub fn next_expiry_ms(&self) -> Option<u64> {
        let keys = self.table()?.list();
        next_expiry_ms(keys.iter().map(|key| &key.record), self.node.clock.now_ms())
    }

    /// Stores the key of [`KeyId::FIRST_ADMIN`], unless there is an admin; whether it did. `save` is called first, so
    /// that no crash leaves an admin whose key nobody has.
    ///
    /// # Errors
    /// As [`KeyStore::create`], and those of `save`.
    pub async fn create_first_admin(&self, key: &NewKey, save: impl FnOnce() -> Result<()>) -> Result<bool> {
        self.current().await?;
        // Read before looking for admins: a key that another leader writes in between then fails the condition.
        let id = key.id;
        let before = self.read(move |state| state.newest(&id.ledger_key())).await?;
        if self.has_admin() {
            return Ok(false);
        }
        self.check_all_members_authenticate().await?;
        save()?;
        let live = before.filter(|record| record.op == Op::Put);
        self.put(id, &key.record, live.map_or(Condition::Absent, |record| Condition::At(record.seq.0)))
            .await?;
        Ok(true)
    }

    async fn check_all_members_authenticate(&self) -> Result<()> {
        let members = self.node.positions().members;
        let answers = members.iter().map(|(id, member)| async move {
            let told = match *id == self.node.identity.node_id {
                true => None,
                false => vitals::ask(&*self.node.network, *id, member).await,
            };
            let authenticates =
                told.and_then(|told| told.authentication).or_else(|| self.node.authenticates(*id));
            (authenticates == Some(false)).then_some(*id)
        });
        let open: Vec<NodeId> = join_all(answers).await.into_iter().flatten().collect();
        if open.is_empty() {
            return Ok(());
        }
        let why = format!(
            "members {open:?} do not require credentials, so a key would protect nothing: set security.auth.enabled on \
             every member first"
        );
        Err(Error::new(Code::Conflict, why))
    }

    fn time_in(&self, secs: u64) -> u64 {
        self.node.clock.now_ms().saturating_add(secs.saturating_mul(1_000))
    }

    async fn put(&self, id: KeyId, record: &KeyRecord, condition: Condition) -> Result<Seq> {
        let value =
            serde_json::to_vec(record).map_err(|error| Error::new(Code::Internal, error.to_string()))?;
        let mut draft = Draft::new();
        draft.put_reserved(&id.ledger_key(), &value)?;
        draft.set_condition(condition);
        self.submit(draft).await
    }

    async fn submit(&self, draft: Draft) -> Result<Seq> {
        let written = timeout(WRITE_PATIENCE, self.node.ingest.permit(draft.bytes())?.submit(draft)).await;
        let late = "timed out waiting for the change to commit; it may still take effect: check with scribe access list";
        Ok(written.map_err(|_| Error::new(Code::OutcomeUnknown, late))??.first_seq)
    }

    async fn read<T: Send + 'static>(
        &self,
        read: impl Fn(&State) -> Result<T> + Clone + Send + Sync + 'static,
    ) -> Result<T> {
        retry_after_repair(Some(&self.node.repairs), || {
            let (state, read) = (Arc::clone(&self.node.state), read.clone());
            #[expect(
                clippy::disallowed_methods,
                reason = "a first scan sorts keys; only servers have a key store"
            )]
            let reading = tokio::task::spawn_blocking(move || read(&state));
            async { reading.await.unwrap_or_else(|error| Err(Error::new(Code::Internal, error.to_string()))) }
        })
        .await
    }
}

/// Reads a page of keys. Those that had to come from the archive stay on the node for its next start.
fn load_page(state: &State, scan: &Scan) -> Result<Page> {
    let page = state.scan(scan)?;
    if let Err(error) = state.sealed().keep_cold_access_records(&page.records) {
        base::warn!(%error, "failed to keep a local copy of the ledger's API keys; the next start needs the archive to load them");
    }
    Ok(page)
}

impl NodeInfo {
    /// Fails while the node asks clients for credentials and cannot read the ledger's API keys.
    pub(super) fn check_keys(&self) -> Result<()> {
        if self.serves_clients && self.authentication.load(SeqCst) && self.lacks_keys.load(SeqCst) {
            let why = "the ledger's API keys are not loaded: check the archive and the node's log";
            return Err(Error::new(Code::Unavailable, why));
        }
        Ok(())
    }
}
