//! The time fields, line fields and columns of streams. Uses HTTP, also in a gRPC client.

use std::collections::BTreeMap;

use hyper::{HeaderMap, Method};
use search::query::SettingsTable;
use serde::Deserialize;

use super::{Client, ClientError, StreamSettings, answers, as_json, error::BAD_CALL};

#[derive(Deserialize)]
struct RawList {
    settings: Vec<RawSettings>,
}

#[derive(Deserialize)]
struct RawSettings {
    pattern: String,
    #[serde(flatten)]
    settings: StreamSettings,
}

impl Client {
    /// The settings of the streams that may be read, by pattern: a stream's name, or a prefix and `*`.
    ///
    /// # Errors
    /// As [`ClientError`] says.
    pub async fn stream_settings(&self) -> Result<BTreeMap<String, StreamSettings>, ClientError> {
        let answer = self.get_slow(&self.read_of("/api/v1/streams").text).await?;
        let list: RawList = answers::parse("a stream settings request", &answer.body)?;
        Ok(list.settings.into_iter().map(|raw| (raw.pattern, raw.settings)).collect())
    }

    /// Replaces the settings of a pattern. Needs `admin`.
    ///
    /// # Errors
    /// 400 for an invalid path or zone; 503 during a rolling upgrade; otherwise as [`ClientError`] says.
    pub async fn set_stream_settings(
        &self,
        pattern: &str,
        settings: &StreamSettings,
    ) -> Result<(), ClientError> {
        let body = serde_json::json!(settings).to_string().into();
        self.send(Method::PUT, &path(pattern)?, as_json(HeaderMap::new()), body).await.map(drop)
    }

    /// Removes the settings of a pattern. Needs `admin`.
    ///
    /// # Errors
    /// 404 if it has none; otherwise as [`ClientError`] says.
    pub async fn remove_stream_settings(&self, pattern: &str) -> Result<(), ClientError> {
        self.delete_json(&path(pattern)?).await.map(drop)
    }
}

fn path(pattern: &str) -> Result<String, ClientError> {
    SettingsTable::check_pattern(pattern).map_err(|error| ClientError::local(BAD_CALL, error.message()))?;
    Ok(format!("/api/v1/streams/{pattern}"))
}
