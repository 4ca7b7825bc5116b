//! What the forwarder has done, for `--monitor-addr`, `--once` and its last message.

use std::sync::{Mutex, MutexGuard, PoisonError};

use base::config::host_names::HostNames;
use bytes::Bytes;
use http_body_util::Full;
use hyper::{Request, Response};
use tokio::{sync::Notify, time::Instant};
use types::plural::counted;

use crate::listener::{TEXT, reply};

#[derive(Clone, Copy, Debug)]
pub(super) struct Counts {
    pub events: u64,
    pub refused: u64,
    pub gaps: u64,
    /// Everything that had arrived by then is forwarded. At first, the start of the process.
    pub caught_up_at: Instant,
    progressed_at: Instant,
}

#[derive(Debug)]
pub(super) struct Metrics {
    counts: Mutex<Counts>,
    /// Notified when the receiver reports errors in a 2xx even for an envelope without content.
    pub rejects_all: Notify,
}

impl Metrics {
    pub fn new() -> Self {
        let now = Instant::now();
        let counts = Counts { events: 0, refused: 0, gaps: 0, caught_up_at: now, progressed_at: now };
        Self { counts: Mutex::new(counts), rejects_all: Notify::new() }
    }

    pub fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn note_progress(&self) {
        self.counts().progressed_at = Instant::now();
    }

    pub fn progressed_at(&self) -> Instant {
        self.counts().progressed_at
    }

    pub fn summary(&self) -> String {
        let Counts { events, refused, gaps, .. } = *self.counts();
        let mut text = format!("forwarded {}", counted(events, "event"));
        if refused > 0 {
            text += &format!("; the receiver refused {}", counted(refused, "event"));
        }
        if gaps > 0 {
            text += &format!("; reported {}", counted(gaps, "gap"));
        }
        text
    }

    /// With `names`, a request under any other name is refused.
    pub fn answer<B>(&self, request: &Request<B>, names: Option<&HostNames>) -> Response<Full<Bytes>> {
        if names.is_some_and(|names| names.unknown(request.uri(), request.headers()).next().is_some()) {
            return reply(
                403,
                TEXT,
                "unknown host name: use localhost, an IP address or the name in --monitor-addr\n",
            );
        }
        if request.uri().path() != "/metrics" {
            return reply(404, TEXT, "not found: the forwarder serves /metrics\n");
        }
        let Counts { events, refused, gaps, caught_up_at, .. } = *self.counts();
        let lag = format!("{:.3}", caught_up_at.elapsed().as_secs_f64());
        let metrics = [
            (
                "lag_seconds",
                "gauge",
                lag,
                "Time since the forwarder last reached the end of the ledger, or since its start.",
            ),
            ("events_total", "counter", events.to_string(), "Events that the receiver has accepted."),
            (
                "refused_total",
                "counter",
                refused.to_string(),
                "Events that the receiver has refused, and got only an envelope of.",
            ),
            (
                "gaps_total",
                "counter",
                gaps.to_string(),
                "Ranges of events that expired before they were forwarded.",
            ),
        ];
        let lines = metrics.map(|(name, kind, value, help)| {
            let name = format!("scribe_forward_{name}");
            format!("# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}\n")
        });
        reply(200, "text/plain; version=0.0.4; charset=utf-8", lines.concat())
    }
}
