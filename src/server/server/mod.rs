//! The server process: its runtime, its signals, the clients' port, and the supervisor that runs a node behind them.

mod access;
mod audit;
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
        real::{descriptors_max, reserved_descriptors},
    },
    logging::{LogFilter, LogWriter},
    memory::{Budget, Limit},
    runtime::standby,
    threads::{fit_processors_into, processors},
    tls::NodeTls,
};
use proof::error::{Error, Result};

use self::{http::HttpPort, reload::Reloader, signals::Signals, supervisor::Supervisor};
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
    let config = &settings.config;
    fit_processors_into(settings.extra.memory_limit);
    let (runtime, _watchdog) =
        standby::start(worker_threads(config), Limit(settings.extra.memory_limit).is_small(), &env.tasks)
            .map_err(|e| Error::io("starting the async runtime", &e))?;
    let result = runtime.block_on(serve(env, args, settings, log, log_filter));
    // Nothing that was answered is still under way; what else runs may be dropped.
    runtime.shutdown_background();
    result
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

async fn serve(
    env: &Env,
    args: &NodeArgs,
    settings: &Settings,
    log: &LogWriter,
    log_filter: LogFilter,
) -> Result<()> {
    let config = &settings.config;
    if let Some(fitted) = settings.fitted_defaults() {
        base::info!("{fitted}");
    }
    log_connection_limit(config.limits.max_connections as u64);
    let Signals { shutdown, hangup } = Signals::catch(&env.tasks)?;
    let tls = NodeTls::new(config)?;
    env.tasks.let_run("tls-files", tls.clone().follow_files());
    let guard = Guard::with_extra(config, &settings.extra, env.clock.clone())?;
    if let Some(warning) = guard.warning() {
        base::warn!("{warning}");
    }
    let limits = Limits::from(config.limits.clone());
    let (bucket_changes, bucket) = tokio::sync::watch::channel(config.storage.s3.clone());
    let exporter = traces::Exporter::new(env, config)?;
    let tracer = exporter.as_ref().map(|exporter| exporter.tracer.clone());
    let metrics = Arc::new(
        Metrics::new()
            .with_memory(Budget::within(settings.extra.limit()))
            .with_tracer(tracer)
            .with_lost_log_lines(log.lost()),
    );
    let reloader = Reloader {
        args: args.clone(),
        settings: settings.clone(),
        guard: guard.clone(),
        tls: tls.clone(),
        limits: limits.clone(),
        log_filter,
        bucket: bucket_changes,
        metrics: metrics.clone(),
    };
    let (reloads, requests) = tokio::sync::mpsc::channel(1);
    env.tasks.let_run("reload", reloader.run(hangup, requests));
    let http = HttpPort::bind(config, &env.tasks, tls, metrics, guard, limits, reloads).await?;
    Supervisor { env, config, extra: &settings.extra, http, shutdown, bucket, exporter }.run().await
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
