//! Exports traces: one loop completes them with the members' timings, another posts them to the collector.
//!
//! The loops are apart because members forget timings within seconds, however slow the collector is.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use base::{
    config::Config,
    env::{Clock, Env},
    runtime::{HEAVY_BYTES, Task, Tasks, without_blocking_others},
    trace::{
        Tracer,
        otlp::{Export, rejected_spans},
    },
};
use bytes::Bytes;
use client::{
    endpoint::{Endpoint, retry_after},
    split_url,
};
use engine::node::NodeInfo;
use futures_util::future::join;
use hyper::{
    HeaderMap, Method,
    header::{CONTENT_TYPE, HeaderValue},
};
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, sleep, sleep_until, timeout},
};
use types::error::{Code, Error, Result};

/// How long followers and `prove` get to finish an answered write before they are asked; also the time between two exports.
const SETTLE: Duration = Duration::from_millis(500);

/// Exports that may wait for the collector.
const EXPORTS_MAX: usize = 16;

const POST_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(3)];
const ANSWER_BYTES_MAX: usize = 64 << 10;

/// How long a stopping node tries to export its last traces.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The way from a [`Tracer`] to the collector.
#[derive(Clone)]
pub(super) struct Exporter {
    pub tracer: Arc<Tracer>,
    endpoint: Arc<Endpoint>,
    path: String,
    headers: HeaderMap,
    clock: Arc<dyn Clock>,
}

/// An [`Exporter`] at work for one start of the node.
pub(super) struct Exporting {
    stop: oneshot::Sender<()>,
    flushed: oneshot::Receiver<()>,
    task: Task,
}

impl Exporter {
    /// None where traces are off.
    pub fn new(env: &Env, config: &Config) -> Result<Option<Self>> {
        let Some(url) = config.tracing.url()? else { return Ok(None) };
        let (server, path) = split_url(&url);
        let endpoint = Endpoint::new(&(server + &path), POST_TIMEOUT)
            .map_err(|error| Error::new(Code::InvalidConfig, format!("tracing.endpoint: {error}")))?;
        let mut headers = config.tracing.header_map()?;
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        let tracer = Arc::new(Tracer::new(env, config.tracing.sample_one_in));
        Ok(Some(Self { tracer, endpoint: Arc::new(endpoint), path, headers, clock: env.clock.clone() }))
    }

    pub fn start(self, node: NodeInfo, tasks: &Tasks) -> Exporting {
        let (stop, stopped) = oneshot::channel();
        let (done, flushed) = oneshot::channel();
        let task = tasks.spawn("traces", async move {
            let (queue, queued) = mpsc::channel(EXPORTS_MAX);
            join(self.gather(node, queue, stopped), self.send(queued)).await;
            let _ = done.send(());
        });
        Exporting { stop, flushed, task }
    }

    async fn gather(&self, node: NodeInfo, queue: mpsc::Sender<Export>, mut stopped: oneshot::Receiver<()>) {
        let mut is_stopping = false;
        loop {
            let traces = self.tracer.take();
            if is_stopping && traces.is_empty() {
                return;
            }
            is_stopping = is_stopping || timeout(SETTLE, &mut stopped).await.is_ok();
            if traces.is_empty() {
                continue;
            }
            let records: Vec<_> =
                traces.iter().filter_map(|trace| Some(trace.written.as_ref()?.start)).collect();
            let export = Export {
                cluster_id: node.identity.cluster_id.clone(),
                node_id: node.identity.node_id,
                timings: node.timings(&records).await,
                traces,
            };
            if let Err(full) = queue.try_send(export) {
                self.tracer.dropped.fetch_add(full.into_inner().traces.len() as u64, Relaxed);
            }
        }
    }

    async fn send(&self, mut queued: mpsc::Receiver<Export>) {
        let (mut works, mut not_before) = (true, Instant::now());
        while let Some(export) = queued.recv().await {
            let body = without_blocking_others(HEAVY_BYTES, || export.encode(&|| self.tracer.next_id()));
            let traces = export.traces.len() as u64;
            let response = self.post(body.into(), &mut not_before).await;
            let (dropped, posted) = match response.map(|body| rejected_spans(&body)) {
                Ok(None) => (0, Ok(())),
                // The collector does not say which spans, so each may belong to another trace. OTLP forbids a retry.
                Ok(Some((spans, why))) => {
                    (spans.min(traces), Err(format!("the collector rejected {spans} spans: {why}")))
                }
                Err(why) => (traces, Err(why)),
            };
            match &posted {
                Err(why) if works => {
                    base::warn!(why, "dropping traces: check the collector at tracing.endpoint")
                }
                Ok(()) if !works => base::info!("trace export recovered"),
                _ => {}
            }
            works = posted.is_ok();
            self.tracer.exported.fetch_add(traces - dropped, Relaxed);
            self.tracer.dropped.fetch_add(dropped, Relaxed);
        }
    }

    /// Retries the failures that OTLP calls retryable. `not_before` carries a `Retry-After` over to the next export.
    async fn post(&self, body: Bytes, not_before: &mut Instant) -> std::result::Result<Bytes, String> {
        let mut pauses = RETRY_PAUSES.into_iter();
        loop {
            sleep_until(*not_before).await;
            let post = self.endpoint.call(Method::POST, self.headers.clone(), body.clone(), ANSWER_BYTES_MAX);
            let why = match post.await.map(|(parts, body)| (parts.status.as_u16(), parts.headers, body)) {
                Ok((200..300, _, body)) => return Ok(body),
                Ok((status @ (429 | 502..=504), headers, _)) => {
                    *not_before =
                        Instant::now() + retry_after(&headers, self.clock.now_ms()).unwrap_or_default();
                    format!("the collector is busy: status {status}")
                }
                Ok((status, ..)) => {
                    return Err(format!("the collector returned {status} for POST {}", self.path));
                }
                Err(error) => error.to_string(),
            };
            sleep(pauses.next().ok_or(why)?).await;
        }
    }
}

impl Exporting {
    /// Exports what is queued, and lets go of the node.
    pub async fn finish(self) {
        drop(self.stop);
        let _ = timeout(FLUSH_TIMEOUT, self.flushed).await;
        self.task.stop().await;
    }
}
