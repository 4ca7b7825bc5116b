//! Notices that a member no longer gets new records, so that its watches and tails end instead of staying silent.

use std::{
    future::pending,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use engine::read::Consistency;
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep, timeout};
use types::error::{Code, Error};

use crate::api::app::App;

/// How often a stream asks whether its member is current. A barrier that another stream has passed in that time will do.
const CHECK_EVERY: Duration = Duration::from_secs(3);
/// For how long barriers may fail: longer than an election. A stream ends after two checks and this time at the latest.
const PATIENCE: Duration = Duration::from_secs(7);
const RETRY: Duration = Duration::from_millis(200);

/// Resolves once this member has lost its leader or cannot apply; never for a stream of stale reads.
pub(crate) struct CutOff(BoxFuture<'static, Error>);

impl CutOff {
    pub fn new(app: &Arc<App>, consistency: Consistency) -> Self {
        Self(Box::pin(wait(Arc::clone(app), consistency)))
    }
}

impl Future for CutOff {
    type Output = Error;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Error> {
        self.0.as_mut().poll(cx)
    }
}

async fn wait(app: Arc<App>, consistency: Consistency) -> Error {
    let Some(live) = app.backend.live().ok().filter(|_| consistency != Consistency::Stale) else {
        return pending().await;
    };
    loop {
        sleep(CHECK_EVERY).await;
        if live.current_at.lock().is_some_and(|at| at.elapsed() < CHECK_EVERY) {
            continue;
        }
        let passed = async {
            while app.backend.barrier(consistency).await.is_err() {
                sleep(RETRY).await;
            }
        };
        if timeout(PATIENCE, passed).await.is_err() {
            let why = "this member has lost its leader or cannot apply new records: resume on another member";
            return Error::new(Code::Unavailable, why);
        }
        *live.current_at.lock() = Some(Instant::now());
    }
}
