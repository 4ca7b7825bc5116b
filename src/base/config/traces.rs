//! `[tracing]`: where OpenTelemetry traces go, and how many.

use hyper::{
    HeaderMap, Uri,
    header::{HeaderName, HeaderValue},
};
use percent_encoding::percent_decode_str;
use types::error::Result;

use super::{Secrets, layers::invalid};

/// `[tracing]`
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct TracingConfig {
    /// URL of a collector for OTLP over HTTP; empty = no traces. Default empty.
    pub endpoint: String,
    /// One in so many requests without a `traceparent` is traced; 0 = none. Default 1,000.
    pub sample_one_in: u64,
    /// Headers for the collector, each `NAME=VALUE`. Default none.
    pub headers: Secrets,
}

impl Default for TracingConfig {
    fn default() -> Self {
        Self { endpoint: String::new(), sample_one_in: 1_000, headers: Secrets::default() }
    }
}

impl TracingConfig {
    /// Whether traces are recorded.
    #[must_use]
    pub const fn is_on(&self) -> bool {
        !self.endpoint.is_empty()
    }

    /// Where traces are posted, if anywhere.
    ///
    /// # Errors
    /// `InvalidConfig` with what is accepted.
    pub fn url(&self) -> Result<Option<String>> {
        if !self.is_on() {
            return Ok(None);
        }
        let base = self.endpoint.trim().trim_end_matches('/').trim_end_matches("/v1/traces");
        let is_url = base.parse::<Uri>().is_ok_and(|uri| {
            matches!(uri.scheme_str(), Some("http" | "https"))
                && uri.host().is_some_and(|host| !host.is_empty())
        });
        if !is_url || base.contains(['@', '?', '#']) {
            return Err(invalid(
                "tracing.endpoint: expected the URL of a collector for OTLP over HTTP, such as http://127.0.0.1:4318; \
                 put credentials in tracing.headers".to_owned(),
            ));
        }
        Ok(Some(format!("{base}/v1/traces")))
    }

    /// The headers for the collector. Values are percent-decoded, as in `OTEL_EXPORTER_OTLP_HEADERS`.
    ///
    /// # Errors
    /// `InvalidConfig`, which does not show the header.
    pub fn header_map(&self) -> Result<HeaderMap> {
        let mut headers = HeaderMap::new();
        for (number, item) in (1..).zip(self.headers.expose()) {
            let added = item.split_once('=').and_then(|(name, value)| {
                let mut value =
                    HeaderValue::try_from(percent_decode_str(value.trim()).collect::<Vec<u8>>()).ok()?;
                value.set_sensitive(true);
                headers.try_append(HeaderName::try_from(name.trim()).ok()?, value).ok()
            });
            added.ok_or_else(|| invalid(format!("tracing.headers, entry {number}: expected NAME=VALUE")))?;
        }
        Ok(headers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_endpoint_is_a_url_with_or_without_the_path_of_traces() {
        let url = |endpoint: &str| TracingConfig { endpoint: endpoint.into(), ..Default::default() }.url();
        for good in ["http://h:1/otlp", "http://h:1/otlp/", "http://h:1/otlp/v1/traces"] {
            assert_eq!(url(good).unwrap().unwrap(), "http://h:1/otlp/v1/traces");
        }
        for bad in ["h:4318", "grpc://h", "http://", "http://me:hunter2@h", "http://h/?key=hunter2"] {
            assert!(!url(bad).unwrap_err().message().contains("hunter2"));
        }
    }

    #[test]
    fn a_wrong_header_is_refused_without_being_shown() {
        let read = |item: &str| {
            TracingConfig { headers: vec![item.to_owned()].into(), ..Default::default() }.header_map()
        };
        assert_eq!(read("Authorization=Basic YQ==").unwrap()["authorization"], "Basic YQ==");
        assert!(!read("Authorization: Basic YQ==").unwrap_err().message().contains("YQ"));
    }
}
