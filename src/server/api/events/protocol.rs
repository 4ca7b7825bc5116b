//! Which protocol a sender speaks, by the suffix that it adds to the stream's URL.

use hyper::HeaderMap;
use input::events::loki::Encoding;

use crate::api::request::headers::media_type;

/// What the paths that name a stream begin with.
pub const PATH_PREFIX: &str = "/api/v1/events/";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Plain,
    OtlpJson,
    OtlpProtobuf,
    Elasticsearch,
    Splunk,
    SplunkRaw,
    Loki(Encoding),
}

impl Protocol {
    pub const fn is_otlp(self) -> bool {
        matches!(self, Self::OtlpJson | Self::OtlpProtobuf)
    }

    /// The label in metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plain => "http",
            Self::OtlpJson | Self::OtlpProtobuf => "otlp",
            Self::Elasticsearch => "elasticsearch",
            Self::Splunk | Self::SplunkRaw => "splunk",
            Self::Loki(_) => "loki",
        }
    }
}

/// The parts of a path after [`PATH_PREFIX`]. A [fixed](super::fixed) path is all suffix.
pub struct Target<'a> {
    pub is_fixed: bool,
    pub stream: &'a str,
    /// Without slashes at its ends.
    pub suffix: &'a str,
}

impl<'a> Target<'a> {
    pub fn of(path: &'a str) -> Self {
        let Some(path) = path.strip_prefix(PATH_PREFIX) else {
            return Self { is_fixed: true, stream: "", suffix: path.trim_matches('/') };
        };
        // A sender that resolves its own path against a URL without a final slash drops the stream, as pino-loki does.
        if matches!(path, "loki/api/v1/push" | "v1/logs" | "services/collector" | "services/collector/event")
        {
            return Self { is_fixed: true, stream: "", suffix: path };
        }
        let (stream, suffix) = path.split_once('/').unwrap_or((path, ""));
        Self { is_fixed: false, stream, suffix: suffix.trim_matches('/') }
    }

    /// None where no events are taken.
    pub fn protocol(&self, headers: &HeaderMap) -> Option<Protocol> {
        Some(match (self.suffix, self.suffix.strip_prefix("services/collector")) {
            ("", _) => Protocol::Plain,
            ("v1/logs", _) if media_type(headers).contains("proto") => Protocol::OtlpProtobuf,
            ("v1/logs", _) => Protocol::OtlpJson,
            ("loki/api/v1/push", _) if media_type(headers).ends_with("json") => {
                Protocol::Loki(Encoding::Json)
            }
            ("loki/api/v1/push", _) => Protocol::Loki(Encoding::Protobuf),
            (_, Some("" | "/event" | "/event/1.0")) => Protocol::Splunk,
            (_, Some("/raw" | "/raw/1.0")) => Protocol::SplunkRaw,
            (suffix, _) if suffix.rsplit('/').next() == Some("_bulk") => Protocol::Elasticsearch,
            _ => return None,
        })
    }
}
