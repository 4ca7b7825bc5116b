//! A full member of a cluster inside a program: the node of `scribe-node`, with async calls in place of a socket.
//!
//! [`Member`] is the way in.

mod guest;
mod locked_dir;
mod records;

use std::{fmt, net::SocketAddr, sync::Arc, time::Duration};

use base::config::{Config, Settings};
use bytes::Bytes;
pub use engine::{
    ledger::{Appended, Batch, Keys},
    read::{Consistency, Record},
};
use futures_util::{FutureExt, future::BoxFuture};
use replication::pipeline::message::Written;
use store::state::batch::Draft;
use tokio::{runtime::Handle, task::JoinSet, time::sleep};
use types::{
    NodeId, Seq,
    error::{Code, Error, Result},
};

pub use self::records::Records;
use self::{guest::Guest, records::PageRead};
use crate::{
    api::{App, direct, direct::EventList},
    metrics::Operation,
    server::host::Phase,
};

/// Between two checks whether the member is ready.
const READY_POLL: Duration = Duration::from_millis(20);

/// How a member starts. Make it from a [`Config`], or from the [`Settings`] of a file.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The settings of `scribe-node`. The level and format of the log are ignored: the program's `tracing` subscriber decides.
    /// A warning names each ignored setting, by `tracing`, or on standard error without a subscriber.
    pub config: Config,
    /// Whether the member binds the ports for HTTP, gRPC and monitoring that `config.network` names. Default false.
    pub serves_http: bool,
}

impl From<Config> for Options {
    fn from(config: Config) -> Self {
        Self { config, serves_http: false }
    }
}

impl From<Settings> for Options {
    fn from(settings: Settings) -> Self {
        settings.config.into()
    }
}

/// What a member is in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Role {
    /// It replays its log, or waits for other members.
    Starting,
    /// It leads, and a quorum answers it.
    Leader,
    /// It votes, and forwards writes to the leader.
    Follower,
    /// It gets the log and forwards writes, but does not vote.
    Learner,
    /// It has shut down or failed.
    Stopped,
}

/// A member of a cluster in this process. It replicates, signs and archives like `scribe-node`, forms a cluster with such
/// processes, and has the same data directory. Share it between tasks in an `Arc`.
///
/// The member runs on threads of its own, and blocks no worker of the caller's runtime. It installs no signal handler, logger
/// or allocator, and raises no limit of the process. What would end `scribe-node` ends only the member, whose calls then
/// return that error.
///
/// Calls need no API key. Dropping a call's future does not take a write back: its outcome is then unknown.
/// Dropping the member shuts it down in the background; [`Member::shutdown`] waits for that.
///
/// ```
/// # mod scribe_ledger { pub use {types::Result, base::config, scribe_ledger_server::member::{self, Member}}; }
/// use scribe_ledger::{Member, config::Config, member::Consistency};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> scribe_ledger::Result<()> {
/// # let directory = tempfile::tempdir().unwrap();
/// let mut config = Config::default();
/// config.node.data_dir = directory.path().into();
/// # config.network.raft_tcp_port = 0;
/// let member = Member::start(config).await?;
/// member.ready().await?;
/// member.put("colour", "green").await?;
/// assert_eq!(member.get("colour", Consistency::Linearizable).await?.unwrap(), "green");
/// member.shutdown().await
/// # }
/// ```
pub struct Member {
    config: Box<Config>,
    raft_addr: String,
    http_addr: Option<SocketAddr>,
    guest: Guest,
}

impl Member {
    /// Locks the data directory and binds the ports. The member then bootstraps, joins or recovers in the background, since it
    /// may have to wait for members that start later: see [`Member::ready`]. The profile, the memory limit and relative paths
    /// are resolved during this call, as in `scribe-node`: see [`Config`].
    ///
    /// # Errors
    /// [`Code::InvalidConfig`] for a wrong setting; [`Code::Io`] when the directory or a port is in use.
    pub async fn start(options: impl Into<Options>) -> Result<Self> {
        let (guest, resolved) = Guest::spawn(options.into())?;
        let config = resolved.await;
        let mut state = guest.state.clone();
        let addresses = (state.wait_for(|state| !state.raft_addr.is_empty()).await)
            .map(|state| (state.raft_addr.clone(), state.http_addr));
        let (Ok(config), Ok((raft_addr, http_addr))) = (config, addresses) else {
            return Err(guest.ended().await.err().unwrap_or_else(shut_down));
        };
        Ok(Self { config, raft_addr, http_addr, guest })
    }

    /// Waits until the member is healthy and has caught up with a leader. That takes a quorum, so set a timeout.
    ///
    /// # Errors
    /// Why the member has ended, such as [`Code::InvalidConfig`] for the directory of another cluster.
    pub async fn ready(&self) -> Result<()> {
        let check = |app: Arc<App>| async move {
            let is_ready =
                app.node.healthy().is_ok() && app.backend.barrier(Consistency::Linearizable).await.is_ok();
            drop(app);
            if !is_ready {
                sleep(READY_POLL).await;
            }
            Ok(is_ready)
        };
        while !self.read(check).await? {}
        Ok(())
    }

    /// Gives a key a value, and returns the record's position once a quorum has it on disk. A follower forwards the write.
    ///
    /// # Errors
    /// After [`Code::OutcomeUnknown`] the write may or may not be stored. After any other error it is not, and
    /// [`Error::advice`] says whether to try again, as after [`Code::NoQuorum`] or [`Code::Overloaded`]. A repeated put may
    /// store a second version; [`Member::apply_batch`] can write exactly once.
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<Seq> {
        let mut draft = Draft::new();
        draft.put(key.as_ref(), value.as_ref())?;
        Ok(self.write(|app| direct::write(app, Operation::Put, draft, None)).await?.first_seq)
    }

    /// Appends a tombstone. The key's older versions stay readable.
    ///
    /// # Errors
    /// As [`Member::put`].
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<Seq> {
        let mut draft = Draft::new();
        draft.delete(key.as_ref())?;
        Ok(self.write(|app| direct::write(app, Operation::Delete, draft, None)).await?.first_seq)
    }

    /// Appends all records of a batch at consecutive positions, or none.
    ///
    /// A repetition with the same idempotency key, on any member, writes nothing and returns the first answer. So a batch with
    /// a key can be repeated after [`Code::OutcomeUnknown`], within `limits.idempotency_window_secs`.
    ///
    /// # Errors
    /// As [`Member::put`]; [`Code::IdempotencyMismatch`] when the key was used for other records.
    pub async fn apply_batch(&self, batch: Batch, idempotency_key: Option<&str>) -> Result<Appended> {
        let (draft, key) = (batch.into_draft(), idempotency_key.map(str::to_owned));
        self.write(|app| direct::write(app, Operation::Batch, draft, key)).await
    }

    /// Appends events to a stream, all or none. Each becomes a record with the key `{stream}/{seq:016x}`, so that a
    /// [scan](Member::scan) of the prefix `{stream}/` reads them in order.
    ///
    /// # Errors
    /// As [`Member::apply_batch`]; [`Code::InvalidKey`] for a name that no stream can have; [`Code::TooLarge`] before any
    /// event is copied.
    pub async fn append_events(
        &self,
        stream: &str,
        events: impl IntoIterator<Item: AsRef<[u8]>>,
        idempotency_key: Option<&str>,
    ) -> Result<Appended> {
        let stream = stream.parse()?;
        let bytes_max = self.while_open(|app, _| direct::events_bytes_max(app))??;
        let events = EventList::copy(&stream, events, bytes_max)?;
        let key = idempotency_key.map(str::to_owned);
        self.write(|app| direct::append_events(app, stream, events, key)).await
    }

    /// The value of a key; `None` when it was never written or is deleted.
    ///
    /// # Errors
    /// [`Code::NoQuorum`] when no leader vouches for this consistency; [`Code::Unavailable`] while the member starts;
    /// [`Code::Erased`] or [`Code::Expired`] for a value that retention has removed.
    pub async fn get(&self, key: impl AsRef<[u8]>, consistency: Consistency) -> Result<Option<Bytes>> {
        let key = Bytes::copy_from_slice(key.as_ref());
        self.read(|app| direct::get(app, key, consistency)).await
    }

    /// All versions of a key, tombstones included, newest first. It passes those that were [removed](Records::removed).
    pub fn history(&self, key: impl AsRef<[u8]>, consistency: Consistency) -> Records<'_> {
        let key = Bytes::copy_from_slice(key.as_ref());
        Records::new(self, PageRead::History { key, before: None }, consistency)
    }

    /// The live keys of a range or with a prefix, with their newest records, in byte order.
    pub fn scan(&self, keys: impl Into<Keys>, consistency: Consistency) -> Records<'_> {
        Records::new(self, PageRead::Scan(keys.into().first_page()), consistency)
    }

    /// The member's node id.
    #[must_use]
    pub const fn id(&self) -> NodeId {
        self.config.node.id
    }

    /// The settings in force, with those that the profile and the memory limit have given.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Where other members reach this one: an entry for their `cluster.peers`.
    #[must_use]
    pub fn raft_addr(&self) -> &str {
        &self.raft_addr
    }

    /// Where the member serves HTTP, if it does.
    #[must_use]
    pub const fn http_addr(&self) -> Option<SocketAddr> {
        self.http_addr
    }

    /// The member's role. It may have changed by the time that this returns, so it is no lock.
    #[must_use]
    pub fn role(&self) -> Role {
        let Phase::Open(app, _) = &self.guest.state.borrow().phase else { return Role::Stopped };
        let own = app.node.members().into_iter().find(|member| member.node_id == self.id());
        match own.map(|member| member.role) {
            None => Role::Starting,
            Some("learner") => Role::Learner,
            _ if app.node.leader().is_some_and(|leader| leader.node_id == self.id()) => Role::Leader,
            _ => Role::Follower,
        }
    }

    /// The id of the leader, if this member knows one.
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        let Phase::Open(app, _) = &self.guest.state.borrow().phase else { return None };
        app.node.leader().map(|leader| leader.node_id)
    }

    /// Answers the writes that were accepted, hands leadership over, and closes the files. When this returns, the member's
    /// threads have stopped, and its directory and ports are free. The member stays in its cluster, and can be started again.
    /// Later calls fail with [`Code::Conflict`].
    ///
    /// # Errors
    /// As [`Member::stopped`].
    pub async fn shutdown(&self) -> Result<()> {
        self.guest.request_shutdown();
        self.stopped().await
    }

    /// Waits until the member has ended, by a shutdown or by itself.
    ///
    /// # Errors
    /// What has ended the member: [`Code::Io`] for a failed disk or task, [`Code::Conflict`] when its cluster has removed it.
    /// Acknowledged writes are on disk all the same.
    pub async fn stopped(&self) -> Result<()> {
        self.guest.ended().await
    }

    async fn write<F>(&self, call: impl FnOnce(Arc<App>) -> F) -> Result<Appended>
    where
        F: Future<Output = Result<Written>> + Send + 'static,
    {
        let unknown = || Error::new(Code::OutcomeUnknown, "the member stopped before it could answer");
        let Written { first_seq, count, .. } =
            self.run(|app| call(app).boxed()).await.ok_or_else(unknown)??;
        Ok(Appended { first_seq, last_seq: Seq(first_seq.0 + count - 1) })
    }

    async fn read<T: Send + 'static, F>(&self, call: impl FnOnce(Arc<App>) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let outcome = self.run(|app| call(app).boxed()).await;
        outcome.unwrap_or_else(|| match &self.guest.state.borrow().phase {
            Phase::Closed(error) => Err(error.clone().unwrap_or_else(shut_down)),
            _ => Err(Error::new(Code::Internal, "internal error: a read panicked")),
        })
    }

    /// Runs a call on the member's runtime. `None` means that the call has panicked, or was dropped with the runtime.
    ///
    /// Only the task holds the node, so a future that is never polled again does not keep the directory locked.
    async fn run<T: Send + 'static>(
        &self,
        call: impl FnOnce(Arc<App>) -> BoxFuture<'static, Result<T>>,
    ) -> Option<Result<T>> {
        let mut task = JoinSet::new();
        if let Err(error) = self.while_open(|app, runtime| task.spawn_on(call(app.clone()), runtime)) {
            return Some(Err(error));
        }
        task.join_next().await?.ok()
    }

    /// Looks at the node, unless it has ended. The node cannot end meanwhile, so `look` must not run the program's code.
    fn while_open<T>(&self, look: impl FnOnce(&Arc<App>, &Handle) -> T) -> Result<T> {
        match &self.guest.state.borrow().phase {
            Phase::Open(app, runtime) => Ok(look(app, runtime)),
            Phase::Closed(Some(error)) => Err(error.clone()),
            Phase::Closed(None) | Phase::Binding => Err(shut_down()),
        }
    }
}

/// Not `Unavailable`, which would keep a caller retrying for ever.
fn shut_down() -> Error {
    Error::new(Code::Conflict, "the member has shut down: start a new one on its directory")
}

impl fmt::Debug for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Member")
            .field("id", &self.id())
            .field("raft_addr", &self.raft_addr)
            .finish_non_exhaustive()
    }
}
