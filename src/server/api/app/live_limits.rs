//! `[limits]` as the server reads them while a reload may change them.

use std::{sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use base::config::LimitsConfig;

/// The limits in force. Cheap to clone; all clones are the same.
#[derive(Clone, Debug, Default)]
pub struct Limits(Arc<ArcSwap<LimitsConfig>>);

impl From<LimitsConfig> for Limits {
    fn from(config: LimitsConfig) -> Self {
        Self(Arc::new(ArcSwap::from_pointee(config)))
    }
}

impl Limits {
    /// Replaces them, from the next request on.
    pub fn set(&self, config: LimitsConfig) {
        self.0.store(Arc::new(config));
    }

    /// [`LimitsConfig::max_batch_request_bytes`].
    #[must_use]
    pub fn max_batch_request_bytes(&self) -> usize {
        self.0.load().max_batch_request_bytes
    }

    /// [`LimitsConfig::max_connections`].
    #[must_use]
    pub fn max_connections(&self) -> usize {
        self.0.load().max_connections
    }

    /// [`LimitsConfig::read_timeout`].
    #[must_use]
    pub fn read_timeout(&self) -> Duration {
        self.0.load().read_timeout
    }

    /// [`LimitsConfig::write_timeout`].
    #[must_use]
    pub fn write_timeout(&self) -> Duration {
        self.0.load().write_timeout
    }

    /// [`LimitsConfig::shutdown_timeout`].
    #[must_use]
    pub fn shutdown_timeout(&self) -> Duration {
        self.0.load().shutdown_timeout
    }
}
