//! Credentials from the SDK's providers, where no access key is given, and their renewal.
//!
//! The SDK's default chain is not used, because it ends at the instance metadata service on every machine. Its cache is not
//! used either: that renews only seconds before expiry, so a short outage of STS would be one of the archive.
//!
//! A load is a task of its own. It may take longer than the request that began it can wait, and a later request has its result.

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, SystemTime},
};

use aws_config::{
    ecs::EcsCredentialsProvider, imds::credentials::ImdsCredentialsProvider,
    profile::ProfileFileCredentialsProvider, provider_config::ProviderConfig,
    web_identity_token::WebIdentityTokenCredentialsProvider,
};
use aws_credential_types::{
    Credentials,
    credential_fn::provide_credentials_fn,
    provider::{self, ProvideCredentials, SharedCredentialsProvider, error::CredentialsError, future},
};
use aws_sdk_s3::config::Region;
use aws_smithy_http_client::{proxy::ProxyConfig, tls::TlsContext};
use parking_lot::Mutex;
use tokio::{
    sync::watch,
    time::{Instant, timeout, timeout_at},
};
use tracing::{Dispatch, instrument::WithSubscriber};

use super::{
    S3Options,
    client::{behavior_version, connections},
    judge::chain,
};

/// Credentials are renewed this long before they expire, or after half of a short lifetime.
const RENEW_BEFORE: Duration = Duration::from_secs(300);
/// Credentials without an expiry come from a file, which another program may rewrite.
const REREAD_AFTER: Duration = Duration::from_secs(5);
/// A load that takes longer is given up, and the next request begins another.
const LOAD_TIMEOUT: Duration = Duration::from_secs(30);
/// How long after a renewal has begun requests wait for it, while the previous credentials are still valid.
const RENEWAL_PATIENCE: Duration = Duration::from_secs(1);

/// A source of credentials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Provider {
    /// The shared `config` and `credentials` files.
    Profile,
    /// A token file that STS exchanges: IAM roles for service accounts.
    WebIdentity,
    /// EKS Pod Identity and ECS task roles.
    Container,
    /// The role of an EC2 instance.
    InstanceMetadata,
}

impl Provider {
    /// The providers that are set up, in the order in which the SDK asks them.
    pub(super) fn configured(
        instance_metadata: bool,
        environment: impl Fn(&str) -> Option<String>,
    ) -> Vec<Self> {
        let any_set = |names: &[&str]| {
            names.iter().any(|name| environment(name).is_some_and(|value| !value.is_empty()))
        };
        let has_files = environment("HOME").is_some_and(|home| Path::new(&home).join(".aws").is_dir());
        let all = [
            (
                Self::Profile,
                has_files || any_set(&["AWS_PROFILE", "AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"]),
            ),
            (Self::WebIdentity, any_set(&["AWS_WEB_IDENTITY_TOKEN_FILE"])),
            (
                Self::Container,
                any_set(&["AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"]),
            ),
            (Self::InstanceMetadata, instance_metadata),
        ];
        all.into_iter().filter_map(|(provider, is_set_up)| is_set_up.then_some(provider)).collect()
    }
}

/// The credentials of the first provider that has any.
#[derive(Debug)]
pub(super) struct Renewing {
    sources: Arc<Sources>,
    /// Shorter than a request's timeout, so that the error blames the provider instead of the store.
    patience: Duration,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    /// With the time of the next renewal.
    cached: Option<(Credentials, SystemTime)>,
    /// Why the last load failed, if it did.
    failure: Option<String>,
    /// The newest load and when it began. Its channel closes when it has ended.
    load: Option<(watch::Receiver<()>, Instant)>,
}

impl State {
    fn valid(&self) -> Option<Credentials> {
        let (credentials, _) = self.cached.as_ref()?;
        credentials.expiry().is_none_or(|expiry| now() < expiry).then(|| credentials.clone())
    }

    fn note(&mut self, loaded: Result<Credentials, String>) {
        self.failure = loaded.as_ref().err().cloned();
        let credentials = loaded.map(Some).unwrap_or_else(|why| {
            self.valid().inspect(|_| {
                base::warn!(%why, "renewing the archive's credentials failed; the previous ones stay in use");
            })
        });
        self.cached =
            credentials.map(|credentials| (credentials.clone(), renew_at(credentials.expiry(), now())));
    }
}

impl Renewing {
    pub fn new(options: &S3Options, tls: &TlsContext) -> Self {
        let sources = Sources {
            providers: options.providers.clone(),
            region: Region::new(options.region.clone()),
            tls: tls.clone(),
        };
        Self { sources: Arc::new(sources), patience: options.answer_time() * 4 / 5, state: Arc::default() }
    }

    async fn credentials(&self) -> provider::Result {
        let (mut load, give_up) = {
            let mut state = self.state.lock();
            if let Some((credentials, _)) = state.cached.as_ref().filter(|(_, renew_at)| now() < *renew_at) {
                return Ok(credentials.clone());
            }
            let running = state.load.take().filter(|(load, _)| load.has_changed().is_ok());
            let (load, began) = state.load.insert(running.unwrap_or_else(|| self.begin_load())).clone();
            (
                load,
                if state.valid().is_some() {
                    began + RENEWAL_PATIENCE
                } else {
                    Instant::now() + self.patience
                },
            )
        };
        let has_ended = timeout_at(give_up, load.changed()).await.is_ok();
        let state = self.state.lock();
        // What has just been loaded is used even if this machine's clock calls it expired.
        let loaded = state.cached.as_ref().filter(|_| has_ended).map(|(credentials, _)| credentials.clone());
        loaded.or_else(|| state.valid()).ok_or_else(|| {
            let silent = || format!("no answer yet from {:?}", self.sources.providers);
            CredentialsError::provider_error(state.failure.clone().unwrap_or_else(silent))
        })
    }

    fn begin_load(&self) -> (watch::Receiver<()>, Instant) {
        let (running, load) = watch::channel(());
        let (sources, state) = (self.sources.clone(), self.state.clone());
        tokio::spawn(async move {
            // The SDK would log several lines for each load.
            let loaded = timeout(LOAD_TIMEOUT, sources.load().with_subscriber(Dispatch::none())).await;
            state
                .lock()
                .note(loaded.unwrap_or_else(|_| Err(format!("no answer from {:?}", sources.providers))));
            drop(running);
        });
        (load, Instant::now())
    }
}

/// The providers, and the ways to them.
#[derive(Debug)]
struct Sources {
    providers: Vec<Provider>,
    region: Region,
    tls: TlsContext,
}

impl Sources {
    async fn load(&self) -> Result<Credentials, String> {
        let mut reasons = Vec::new();
        for provider in &self.providers {
            let error = match self.build(*provider).provide_credentials().await {
                Ok(credentials) => return Ok(credentials),
                Err(error) => error,
            };
            let cause = std::error::Error::source(&error).map_or_else(|| "no credentials".to_owned(), chain);
            reasons.push(format!("{provider:?}: {cause}"));
            // A provider that fails must not give way to another identity.
            if !matches!(error, CredentialsError::CredentialsNotLoaded(_)) {
                break;
            }
        }
        Err(reasons.join("; "))
    }

    /// Built for each load, since a provider reads the profile files only once. Its connections are new, too: the clients of STS
    /// and of the container endpoint ignore our behaviour version, and would keep one that only answers 500.
    fn build(&self, provider: Provider) -> SharedCredentialsProvider {
        let is_local = matches!(provider, Provider::Container | Provider::InstanceMetadata);
        // The container and metadata endpoints are on this machine and answer in clear text: no proxy may see that.
        let proxy = if is_local { ProxyConfig::disabled() } else { ProxyConfig::from_env() };
        let config = ProviderConfig::without_region()
            .with_region(Some(self.region.clone()))
            .with_behavior_version(Some(behavior_version()))
            .with_http_client(connections(proxy, self.tls.clone()));
        match provider {
            // A profile's `credential_source` is under the same rules as the provider that it names.
            Provider::Profile => SharedCredentialsProvider::new(
                ProfileFileCredentialsProvider::builder()
                    .configure(&config)
                    .with_custom_provider("Ec2InstanceMetadata", self.build(Provider::InstanceMetadata))
                    .with_custom_provider("EcsContainer", self.build(Provider::Container))
                    .build(),
            ),
            Provider::WebIdentity => SharedCredentialsProvider::new(
                WebIdentityTokenCredentialsProvider::builder().configure(&config).build(),
            ),
            Provider::Container => {
                SharedCredentialsProvider::new(EcsCredentialsProvider::builder().configure(&config).build())
            }
            Provider::InstanceMetadata if self.providers.contains(&provider) => {
                SharedCredentialsProvider::new(ImdsCredentialsProvider::builder().configure(&config).build())
            }
            Provider::InstanceMetadata => SharedCredentialsProvider::new(provide_credentials_fn(|| async {
                Err(CredentialsError::invalid_configuration(
                    "Ec2InstanceMetadata needs storage.s3.instance_metadata = true",
                ))
            })),
        }
    }
}

impl ProvideCredentials for Renewing {
    fn provide_credentials<'a>(&'a self) -> future::ProvideCredentials<'a>
    where
        Self: 'a,
    {
        future::ProvideCredentials::new(self.credentials())
    }
}

#[allow(clippy::disallowed_methods, reason = "the SDK signs by this clock, and simulations have no bucket")]
fn now() -> SystemTime {
    SystemTime::now()
}

fn renew_at(expiry: Option<SystemTime>, now: SystemTime) -> SystemTime {
    match expiry {
        Some(expiry) => expiry - RENEW_BEFORE.min(expiry.duration_since(now).unwrap_or_default() / 2),
        None => now + REREAD_AFTER,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_renewed_before_they_expire() {
        let at = |secs| SystemTime::UNIX_EPOCH + Duration::from_secs(secs);
        for (expiry, renewal) in [(Some(3_700), 3_400), (Some(160), 130), (Some(50), 50), (None, 105)] {
            assert_eq!(renew_at(expiry.map(at), at(100)), at(renewal));
        }
    }

    #[test]
    fn no_variable_switches_the_metadata_service_on() {
        assert!(!Provider::configured(false, |_| Some("true".into())).contains(&Provider::InstanceMetadata));
        assert_eq!(Provider::configured(true, |_| None), [Provider::InstanceMetadata]);
    }
}
