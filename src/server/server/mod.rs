//! The server process: its runtime, its signals, the clients' port, and the supervisor that runs a node behind them.

mod access;
mod audit;
pub(crate) mod host;
mod http;
mod provider_keys;
mod reload;
mod service_manager;
mod signals;
mod supervisor;
mod traces;

use std::sync::Arc;

use base::{
    config::{Config, NodeArgs, Settings},
    env::{
        Env,
        real::{descriptors_max, raise_descriptors_max, reserved_descriptors},
    },
    logging::{LogFilter, LogWriter},
    memory::{Budget, Limit},
    runtime::standby::{self, Watchdog},
    threads::{fit_processors_into, processors},
    tls::NodeTls,
};
use tokio::runtime::Runtime;
use types::error::{Error, Result};

use self::{
    host::{Host, Process},
    http::HttpPort,
    reload::Reloader,
    signals::Signals,
    supervisor::Supervisor,
};
use crate::{
    api::{Guard, Limits},
    metrics::Metrics,
};

/// Serves until a signal stops the process or the node cannot go on.
///
/// # Errors
/// Why the node did not start, or had to stop.
pub fn run(
    env: &Env,
    args: &NodeArgs,
    settings: &Settings,
    log: &LogWriter,
    log_filter: LogFilter,
) -> Result<()> {
    raise_descriptors_max();
    let (runtime, _watchdog) = start_runtime(env, settings)?;
    let result = runtime.block_on(async {
        let Signals { mut shutdown, hangup } = Signals::catch(&env.tasks)?;
        let mut host = Host::new(Box::pin(async move { shutdown.requested().await }), true);
        let process = Process { args: args.clone(), log_filter, lost_log_lines: log.lost(), hangup };
        serve(env, settings, &mut host, Some(process)).await
    });
    // Nothing that was answered is still under way; what else runs may be dropped.
    runtime.shutdown_background();
    result
}

/// The runtime of one node.
pub(crate) fn start_runtime(env: &Env, settings: &Settings) -> Result<(Runtime, Watchdog)> {
    let limit = settings.config.node.memory_limit;
    fit_processors_into(limit);
    standby::start(worker_threads(&settings.config), Limit(limit).is_small(), &env.tasks)
        .map_err(|e| Error::io("starting the async runtime", &e))
}

/// Half the cores, unless the configuration says otherwise: the log's writer needs one beside them, and a
/// record that passes from thread to thread pays for every wake-up (measured on two cores: one worker
/// answers a lone client a fifth faster than two, and loses nothing under load).
fn worker_threads(config: &Config) -> usize {
    match config.node.worker_threads {
        0 => (processors() / 2).max(1),
        threads => threads,
    }
}

/// Runs a node until its host shuts it down, or the node cannot go on.
pub(crate) async fn serve(
    env: &Env,
    settings: &Settings,
    host: &mut Host,
    process: Option<Process>,
) -> Result<()> {
    let config = &settings.config;
    if let Some(fitted) = settings.fitted_defaults() {
        base::info!("{fitted}");
    }
    if host.serves_http {
        log_connection_limit(config.limits.max_connections as u64);
    }
    let tls = NodeTls::new(config)?;
    env.tasks.let_run("tls-files", tls.clone().follow_files());
    let guard = Guard::new(config, env.clock.clone())?;
    if let Some(warning) = guard.warning().filter(|_| host.serves_http) {
        base::warn!("{warning}");
    }
    let limits = Limits::from(config.limits.clone());
    let (bucket_changes, bucket) = tokio::sync::watch::channel(config.storage.s3.clone());
    let (config_changes, reloaded) = tokio::sync::watch::channel(Arc::new(config.clone()));
    let exporter = traces::Exporter::new(env, config)?;
    let tracer = exporter.as_ref().map(|exporter| exporter.tracer.clone());
    let metrics = Arc::new(
        Metrics::new()
            .with_memory(Budget::within(config.memory_limit()))
            .with_tracer(tracer)
            .with_lost_log_lines(
                process.as_ref().map(|process| process.lost_log_lines.clone()).unwrap_or_default(),
            ),
    );
    let owns_process = process.is_some();
    let reloader = Reloader {
        process,
        settings: settings.clone(),
        guard: guard.clone(),
        tls: tls.clone(),
        limits: limits.clone(),
        bucket: bucket_changes,
        node: config_changes,
        metrics: metrics.clone(),
    };
    let (reloads, requests) = tokio::sync::mpsc::channel(1);
    let mut http = HttpPort::new(config, &env.tasks, tls, metrics, guard, limits, reloads);
    if host.serves_http {
        env.tasks.let_run("reload", reloader.run(requests));
        http.bind().await?;
    }
    Supervisor { env, config, http, host, owns_process, bucket, reloaded, exporter }.run().await
}

/// Every connection is a descriptor, and some are kept from clients.
fn log_connection_limit(wanted: u64) {
    let all = descriptors_max();
    let for_clients = all.saturating_sub(reserved_descriptors(all));
    if for_clients < wanted {
        base::info!(
            "limits.max_connections is {wanted}, but the open file limit of {all} leaves at most {for_clients} for client connections: \
             to allow more, raise it with ulimit -n or LimitNOFILE="
        );
    }
}
