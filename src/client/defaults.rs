//! Warns where a query's defaults contradict the settings of its streams, so that its answer differs from that of `scribe search`.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use search::query::{Query, SettingsTable};
use tokio::time::{Instant, timeout};

use super::{Client, Consistency};

const SETTINGS_TTL: Duration = Duration::from_secs(10);

/// A warning is not worth a longer wait.
const TIMEOUT: Duration = Duration::from_secs(2);

const BY_ARRIVAL: &str = "this query goes by arrival, but scribe search uses the time field of its stream. Set by_time to match \
     the search, or clear check_defaults to silence this warning";

const AS_STORED: &str = "this query sees the stored JSON, but scribe search sees only the log line (of a Loki entry, or in the \
     stream's line field). Set view to View::Line to match the search, or clear check_defaults to silence this warning";

/// The settings that the server has last listed.
#[derive(Clone, Debug, Default)]
pub(super) struct SettingsCache(Arc<Mutex<Option<Listed>>>);

#[derive(Clone, Debug)]
struct Listed {
    settings: Arc<SettingsTable>,
    /// None after a 403, because each refusal would be another record in the audit log.
    expiry: Option<Instant>,
}

impl Client {
    /// The warnings for a query that goes `by_arrival`, or sees events `as_stored`.
    pub(super) async fn check_defaults(&self, query: &str, by_arrival: bool, as_stored: bool) -> Vec<String> {
        let Ok(query) = Query::parse(query) else { return Vec::new() };
        let (logs, is_count) = (query.logs(), matches!(query, Query::Metric(_)));
        let mut viewed = logs.clone();
        viewed.retain(|log| as_stored && (log.depends_on_view() || is_count && log.has_stages()));
        if !by_arrival && viewed.is_empty() {
            return Vec::new();
        }
        let settings = self.cached_settings().await;
        let has_times = logs.iter().any(|log| settings.has_times_for(log.selector()));
        let has_lines =
            viewed.iter().any(|log| log.selector().has_labels() || settings.has_lines_for(log.selector()));
        let warnings = [(by_arrival && has_times).then_some(BY_ARRIVAL), has_lines.then_some(AS_STORED)];
        warnings.into_iter().flatten().map(str::to_owned).collect()
    }

    /// A server that cannot list them costs only the warnings.
    async fn cached_settings(&self) -> Arc<SettingsTable> {
        let cache = || self.settings.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut listed = match cache().clone() {
            Some(listed) if listed.expiry.is_none_or(|expiry| Instant::now() < expiry) => {
                return listed.settings;
            }
            old => Listed {
                settings: old.map(|old| old.settings).unwrap_or_default(),
                expiry: Some(Instant::now() + SETTINGS_TTL),
            },
        };
        let stale = Self { consistency: Some(Consistency::Stale), ..self.clone() };
        match timeout(TIMEOUT, stale.stream_settings()).await {
            Ok(Ok(settings)) => listed.settings = Arc::new(SettingsTable(settings)),
            Ok(Err(error)) if error.status() == Some(403) => listed.expiry = None,
            _ => {}
        }
        *cache() = Some(listed.clone());
        listed.settings
    }
}
