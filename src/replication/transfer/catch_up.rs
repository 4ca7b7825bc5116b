//! When segments are fetched, and what comes after: a member that is too far behind for the log catches up.
//!
//! Takes the word of leaders whose log begins behind this member's end, gives the wish to be started again once
//! segments are in place. Whatever breaks off the fetching, what is in place stays, and is worth a restart: the next
//! attempt, of the same leader or another, goes on from there.

use std::time::Duration;

use base::{
    backoff::LogThrottle,
    runtime::{Task, Tasks},
};
use tokio::{sync::watch, time::sleep};
use types::error::{Code, Error};

use super::fetch::Fetcher;
use crate::raft::{Ahead, TooFarAhead};

/// How long it rests after an attempt that brought nothing. A leader goes on saying that it is ahead.
const REST: Duration = Duration::from_secs(1);

/// After this an attempt that goes on to fail is told again.
const SAID_AGAIN_AFTER: Duration = Duration::from_secs(300);

/// The task.
#[derive(Debug)]
pub struct CatchUp {
    task: Task,
    wish: watch::Receiver<Option<String>>,
}

impl CatchUp {
    /// Begins to listen on the current runtime.
    #[must_use]
    pub fn start(fetcher: Fetcher, too_far_ahead: TooFarAhead, tasks: &Tasks) -> Self {
        let (tell, wish) = watch::channel(None);
        Self { task: tasks.spawn("catch-up", run(fetcher, too_far_ahead, tell)), wish }
    }

    /// Waits until the node is to be started again, and says why.
    pub async fn wants_restart(&self) -> String {
        let mut wish = self.wish.clone();
        match wish.wait_for(Option::is_some).await.ok().and_then(|why| why.clone()) {
            Some(why) => why,
            // The task has been stopped.
            None => std::future::pending().await,
        }
    }

    /// Stops the task, also in the middle of a segment.
    pub async fn stop(self) {
        self.task.stop().await;
    }
}

async fn run(fetcher: Fetcher, mut ahead: TooFarAhead, wish: watch::Sender<Option<String>>) {
    let mut said = LogThrottle::new(usize::MAX, SAID_AGAIN_AFTER);
    while ahead.changed().await.is_ok() {
        let Some(leader) = ahead.borrow_and_update().clone() else { continue };
        let Ahead { leader: id, boundary, .. } = &leader;
        if said.is_new(&format!("begins behind {id}")) {
            let entry = boundary.index.0;
            base::info!(leader = id, entry, "too far behind the leader's log: fetching segments");
        }
        let mut installed = 0;
        let fetched = tokio::select! {
            biased;
            () = another_leads(&mut ahead, &leader) => Err(Error::new(Code::Unavailable, "the leader has changed")),
            fetched = fetcher.fetch_all(&leader, &mut installed) => fetched,
        };
        if let Err(error) = fetched
            && said.is_new(error.message())
        {
            base::warn!(%error, installed, leader = id, "fetching segments failed; retrying");
        }
        if installed > 0 {
            wish.send_replace(Some(format!(
                "restarting to load the segments fetched for catch-up ({installed} in total, leader {id})"
            )));
            return;
        }
        sleep(REST).await;
        // What was said meanwhile may be over.
        ahead.mark_unchanged();
    }
}

/// Waits until another member says that it is ahead.
async fn another_leads(ahead: &mut TooFarAhead, than: &Ahead) {
    let another =
        ahead.wait_for(|now| now.as_ref().is_some_and(|now| now.leader != than.leader)).await.is_ok();
    if !another {
        std::future::pending().await
    }
}
