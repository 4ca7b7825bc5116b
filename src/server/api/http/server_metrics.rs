//! Adds to a node's metrics what only its server knows: TLS, API keys, reloads and events.

use std::sync::atomic::Ordering::Relaxed;

use base::tls::NodeTls;

use crate::{
    api::app::App,
    metrics::{MetricsSnapshot, Stat},
};

/// What the node says of itself, and what only its server knows.
pub(super) fn measured(app: &App) -> MetricsSnapshot {
    let mut node = app.node.metrics();
    node.stats.extend(tls_stats(&app.tls));
    node.stats.extend(app.metrics.events.stats());
    node.stats.push(Stat {
        group: "security",
        name: "open_to_strangers",
        help: "1 if the node is reachable from other machines without authentication, otherwise 0.",
        label: None,
        value: f64::from(u8::from(app.guard.warning().is_some())),
    });
    node.stats.push(Stat {
        group: "config",
        name: "reload_failed",
        help: "1 if the last reload failed, a file of credentials cannot be used, or the identity provider's keys cannot be fetched, otherwise 0.",
        label: None,
        value: f64::from(u8::from(app.metrics.has_reload_failed.load(Relaxed))),
    });
    let next_expiry_ms = app.guard.key_store().ok().and_then(|keys| keys.next_expiry_ms());
    node.stats.extend(next_expiry_ms.map(|at_ms| Stat {
        group: "security",
        name: "api_key_expiry_timestamp_seconds",
        help: "Earliest expiry of an API key that has no replacement, in seconds since the Unix epoch.",
        label: None,
        value: (at_ms / 1_000) as f64,
    }));
    node
}

/// The metrics of the client port's TLS; none without it.
fn tls_stats(tls: &NodeTls) -> Vec<Stat> {
    let Some(server) = tls.server() else { return Vec::new() };
    let expiries = server.expiries.iter().map(|expiry| Stat {
        group: "tls",
        name: "expiry_timestamp_seconds",
        help: "Earliest certificate expiry or revocation list update due in the file, in seconds since the Unix epoch.",
        label: Some(("file", expiry.file.to_owned())),
        value: expiry.at_secs as f64,
    });
    let lifetimes = server.expiries.iter().filter_map(|expiry| {
        Some(Stat {
            group: "tls",
            name: "lifetime_seconds",
            help: "Total validity period of the file's earliest-expiring certificate, in seconds.",
            label: Some(("file", expiry.file.to_owned())),
            value: expiry.lifetime_secs? as f64,
        })
    });
    let failed = Stat {
        group: "tls",
        name: "handshakes_failed_total",
        help: "TLS handshakes on the client port that the node or the client rejected.",
        label: None,
        value: tls.failed_handshakes() as f64,
    };
    let unusable = Stat {
        group: "tls",
        name: "reload_failed",
        help: "1 if reloading the changed TLS files failed and the previous ones are still in use, otherwise 0.",
        label: None,
        value: f64::from(u8::from(tls.are_files_unusable())),
    };
    expiries.chain(lifetimes).chain([failed, unusable]).collect()
}
