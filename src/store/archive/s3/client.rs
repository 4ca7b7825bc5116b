//! The SDK's client as the archive wants it: which way it goes, and how long it waits. How often it tries is in `retry`.
//!
//! Takes options, gives a client with their region, and their access key or providers. Connections are
//! those of the SDK's own client: by TLS (rustls with ring, the CAs of `trust`) unless the endpoint is `http://`, and
//! through the proxy that `HTTPS_PROXY`, `HTTP_PROXY` or `ALL_PROXY` names, but for the hosts of `NO_PROXY`.

use std::time::Duration;

use aws_sdk_s3::{
    Client,
    config::{
        BehaviorVersion, Credentials as SdkCredentials, IdentityCache, Region, RequestChecksumCalculation,
        ResponseChecksumValidation, SharedCredentialsProvider, SharedHttpClient,
        StalledStreamProtectionConfig, timeout::TimeoutConfig,
    },
};
use aws_smithy_http_client::{
    Builder, ConnectorBuilder,
    proxy::ProxyConfig,
    tls::{Provider, TlsContext, rustls_provider::CryptoMode},
};

use super::{
    options::{Credentials, S3Options},
    providers::Renewing,
    retry::{self, Reconnect},
};

/// How long an unused connection is kept.
const IDLE_TIME_MAX: Duration = Duration::from_secs(90);

/// The SDK's defaults as of one date, so that an update of the SDK changes none of them.
///
/// Later versions ignore our backoff unless the store throttles. They also leave expired credentials of the metadata service to
/// the SDK's cache, which `providers` does not use.
#[expect(deprecated, reason = "each version is deprecated as soon as there is a newer one")]
pub(super) fn behavior_version() -> BehaviorVersion {
    BehaviorVersion::v2026_01_12()
}

pub(super) fn client(options: &S3Options, tls: &TlsContext, place: &str) -> Client {
    let Credentials { access_key_id, secret_access_key, session_token } = &options.credentials;
    let token = (!session_token.is_empty()).then(|| session_token.expose().to_owned());
    let region = Region::new(options.region.clone());
    let credentials = if access_key_id.is_empty() {
        SharedCredentialsProvider::new(Renewing::new(options, tls))
    } else {
        let key =
            SdkCredentials::new(access_key_id, secret_access_key.expose(), token, None, "scribe-ledger");
        SharedCredentialsProvider::new(key)
    };
    let mut config = aws_sdk_s3::Config::builder()
        .behavior_version(behavior_version())
        .http_client(connections(ProxyConfig::from_env(), tls.clone()))
        .credentials_provider(credentials)
        .identity_cache(IdentityCache::no_cache())
        .region(region)
        .force_path_style(options.path_style)
        .retry_config(retry::config(options))
        .retry_partition(retry::quota(place))
        .interceptor(Reconnect)
        .disable_clock_skew_correction(false)
        .timeout_config(timeouts(options, options.answer_time()))
        // Ours is the deadline, which also ends what is slow and does not stand still.
        .stalled_stream_protection(StalledStreamProtectionConfig::disabled())
        .request_checksum_calculation(RequestChecksumCalculation::WhenRequired)
        .response_checksum_validation(ResponseChecksumValidation::WhenRequired);
    if !options.endpoint.is_empty() {
        config = config.endpoint_url(&options.endpoint);
    }
    Client::from_conf(config.build())
}

/// The time-outs of a request of which `one` try may take so long. They end where an answer's body begins.
pub(super) fn timeouts(options: &S3Options, one: Duration) -> TimeoutConfig {
    // Within the time of one, others are made of what fails at once.
    let all = if options.tells_silence || options.patience.is_some() { one } else { options.tries_time(one) };
    TimeoutConfig::builder()
        .connect_timeout(options.connect_timeout)
        .read_timeout(one)
        .operation_attempt_timeout(one)
        .operation_timeout(all)
        .build()
}

pub(super) fn connections(proxy: ProxyConfig, tls: TlsContext) -> SharedHttpClient {
    Builder::new().build_with_connector_fn(move |settings, components| {
        let mut connector = ConnectorBuilder::default()
            .tls_provider(Provider::Rustls(CryptoMode::Ring))
            .tls_context(tls.clone())
            .proxy_config(proxy.clone())
            .enable_tcp_nodelay(true)
            .pool_idle_timeout(IDLE_TIME_MAX);
        connector.set_connector_settings(settings.cloned());
        if let Some(components) = components {
            connector.set_sleep_impl(components.sleep_impl());
        }
        connector.build()
    })
}
