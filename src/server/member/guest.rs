//! A member's own thread. It runs the node on a runtime of its own, so that no sync or replay blocks a worker of the program.

use std::{
    sync::{Arc, mpsc::RecvTimeoutError},
    thread,
    time::Duration,
};

use base::{
    config::{Config, Embedded, Settings},
    env::{
        Env,
        real::{memory_limit, real_env},
    },
};
use tokio::sync::{oneshot, watch};
use types::error::{Code, Error, Result};

use super::{Options, locked_dir::LockedDir};
use crate::server::{
    self,
    host::{Host, State},
};

/// How long the node's threads may take to end after it has stopped. Only a disk that hangs takes longer.
const THREADS_TIMEOUT: Duration = Duration::from_secs(60);

/// The program's end of the thread. The member shuts down when this is dropped.
pub(super) struct Guest {
    pub state: watch::Receiver<State>,
    /// How the member has ended, once its directory is unlocked.
    ended: watch::Receiver<Option<Result<()>>>,
    is_shut_down: watch::Sender<bool>,
}

impl Guest {
    /// Starts the thread, which sends the settings in force unless it refuses them.
    pub fn spawn(options: Options) -> Result<(Self, oneshot::Receiver<Box<Config>>)> {
        let (in_force, resolved) = oneshot::channel();
        let (is_shut_down, mut requested) = watch::channel(false);
        let (end, ended) = watch::channel(None);
        let shutdown = async move { drop(requested.wait_for(|is_shut_down| *is_shut_down).await.map(drop)) };
        let mut host = Host::new(Box::pin(shutdown), options.serves_http);
        let state = host.state.subscribe();
        let work = move || {
            let env = real_env();
            let outcome = env.tasks.clone().guard("member", || run(env, &options, in_force, &mut host));
            let outcome = outcome.unwrap_or_else(|panic| Err(Error::new(Code::Internal, panic.to_string())));
            host.close(outcome.as_ref().err());
            end.send_replace(Some(outcome));
        };
        thread::Builder::new()
            .name("member".into())
            .spawn(work)
            .map_err(|e| Error::io("starting a thread", &e))?;
        Ok((Self { state, ended, is_shut_down }, resolved))
    }

    pub fn request_shutdown(&self) {
        self.is_shut_down.send_replace(true);
    }

    pub async fn ended(&self) -> Result<()> {
        let mut ended = self.ended.clone();
        let outcome = ended.wait_for(Option::is_some).await.ok().and_then(|outcome| outcome.clone());
        outcome
            .unwrap_or_else(|| Err(Error::new(Code::Internal, "the member's thread has ended unexpectedly")))
    }
}

fn run(env: Env, options: &Options, in_force: oneshot::Sender<Box<Config>>, host: &mut Host) -> Result<()> {
    let embedded = Embedded::Member { serves_http: options.serves_http };
    let settings = Settings::of_program(&options.config, embedded, memory_limit())?;
    settings.warn_of_notes();
    // The program may have stopped waiting.
    drop(in_force.send(Box::new(settings.config.clone())));
    let data_dir = &settings.config.node.data_dir;
    let (disk, unlocked) = LockedDir::take(env.io.clone(), data_dir)?;
    let served = serve(&Env { io: Arc::new(disk), ..env }, &settings, host);
    if unlocked.recv_timeout(THREADS_TIMEOUT) == Err(RecvTimeoutError::Timeout) {
        let why = format!(
            "the member's threads have not ended within {THREADS_TIMEOUT:?}, and {} stays locked until they do: check the disk",
            data_dir.display()
        );
        return served.and(Err(Error::new(Code::Io, why)));
    }
    served
}

fn serve(env: &Env, settings: &Settings, host: &mut Host) -> Result<()> {
    let (runtime, watchdog) = server::start_runtime(env, settings)?;
    let served = runtime.block_on(server::serve(env, settings, host, None));
    host.close(served.as_ref().err());
    // `Tasks` has reported a panic.
    drop(host.start_thread.take().map(thread::JoinHandle::join));
    drop(watchdog);
    runtime.shutdown_timeout(THREADS_TIMEOUT);
    served
}
