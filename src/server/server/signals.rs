//! The signals that the process catches; each of them would end it otherwise.

use base::runtime::Tasks;
use tokio::signal::unix::{Signal, SignalKind, signal};
use types::error::{Error, Result};

/// The signals that mean something.
pub(super) struct Signals {
    pub shutdown: Shutdown,
    /// From closed terminals, logrotate and `systemctl reload`.
    pub hangup: Signal,
}

impl Signals {
    pub fn catch(tasks: &Tasks) -> Result<Self> {
        let catch = |kind| signal(kind).map_err(|e| Error::io("installing signal handlers", &e));
        // A file that reaches the size limit has to be a failed write, not a killed process. The handler outlives the stream.
        catch(SignalKind::from_raw(libc::SIGXFSZ)).map(drop)?;
        let shutdown = Shutdown {
            terminate: catch(SignalKind::terminate())?,
            interrupt: catch(SignalKind::interrupt())?,
        };
        let hangup = catch(SignalKind::hangup())?;
        for kind in [SignalKind::user_defined1(), SignalKind::user_defined2()] {
            tasks.let_run("signals", outlive(catch(kind)?));
        }
        Ok(Self { shutdown, hangup })
    }
}

/// The signals that stop the process.
pub(super) struct Shutdown {
    terminate: Signal,
    interrupt: Signal,
}

impl Shutdown {
    pub async fn requested(&mut self) {
        tokio::select! {
            biased;
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }
}

/// Takes a signal that would end the process, for as long as that lasts.
async fn outlive(mut signal: Signal) {
    while signal.recv().await.is_some() {
        base::info!("ignoring log rotation signal; logs go to standard error");
    }
}
