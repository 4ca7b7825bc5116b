//! Where a bucket is, who asks, and how long it may take.

use std::time::Duration;

use base::config::{S3Config, Secret, url_secrets};

use super::Provider;
use crate::archive::store::{Result, StoreError, Trouble};

/// How an S3-compatible store is reached.
#[derive(Clone, Debug)]
pub struct S3Options {
    /// The bucket, which exists.
    pub bucket: String,
    /// What all object names begin with, without slashes at its ends; empty = the bucket is the ledger's alone.
    pub prefix: String,
    /// Its region. Stores that have none take any; never empty.
    pub region: String,
    /// URL of a store that is not AWS, `http://` or `https://`; empty = AWS, by TLS.
    pub endpoint: String,
    /// Whether the bucket stands in the path instead of the host, as most stores that are not AWS want it.
    pub path_style: bool,
    /// Who asks.
    pub credentials: Credentials,
    /// Asked in turn while `credentials` is empty.
    pub providers: Vec<Provider>,
    /// How long making a connection may take.
    pub connect_timeout: Duration,
    /// How long one try may take, besides the time that its bytes need at [`BYTES_PER_SEC_MIN`].
    pub attempt_timeout: Duration,
    /// How often a request is sent before it has failed, the first time included.
    pub attempts: u32,
    /// Whether a request that is not answered has failed after one time-out, and a short one where it sends nothing: of
    /// whoever asks again by himself, and tells others meanwhile that the store is away.
    pub tells_silence: bool,
    /// How long a read is repeated while the store is away. None where the caller asks again by itself.
    pub patience: Option<Duration>,
}

/// How long a store that is well may take to begin its answer.
const ANSWER_TIME: Duration = Duration::from_secs(5);

/// Slower transfers than this end as time-outs.
pub const BYTES_PER_SEC_MIN: u64 = 128 << 10;

/// The longest time that so many bytes may need.
pub(super) const fn transfer_time(bytes: u64) -> Duration {
    Duration::from_secs(bytes / BYTES_PER_SEC_MIN)
}

pub(super) const NO_CREDENTIALS: &str = "no credentials found for the object store. Set storage.s3.access_key_id and storage.s3.secret_access_key, \
     AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE, or use an IAM role. An EC2 instance role needs \
     storage.s3.instance_metadata = true";

/// An access key.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    /// Its public half.
    pub access_key_id: String,
    /// Its other half.
    pub secret_access_key: Secret,
    /// What goes with a key that is valid for a while; empty = none.
    pub session_token: Secret,
}

impl Credentials {
    /// The credentials that were given, or else those of the environment: `AWS_ACCESS_KEY_ID`,
    /// `AWS_SECRET_ACCESS_KEY` and `AWS_SESSION_TOKEN`. Empty if there are none.
    ///
    /// # Errors
    /// [`Trouble::Denied`] when half of a key is missing.
    pub fn or_environment(self, environment: impl Fn(&str) -> Option<String>) -> Result<Self> {
        let half = |what| Err(StoreError::new(Trouble::Denied, what));
        match (self.access_key_id.is_empty(), self.secret_access_key.is_empty()) {
            (false, false) => return Ok(self),
            (true, true) => {}
            _ => {
                return half(
                    "storage.s3.access_key_id and storage.s3.secret_access_key must be set together: set both or neither",
                );
            }
        }
        let read = |name| environment(name).filter(|value| !value.is_empty());
        match (read("AWS_ACCESS_KEY_ID"), read("AWS_SECRET_ACCESS_KEY")) {
            (Some(access_key_id), Some(secret)) => Ok(Self {
                access_key_id,
                secret_access_key: Secret::new(secret),
                session_token: Secret::new(read("AWS_SESSION_TOKEN").unwrap_or_default()),
            }),
            (None, None) => Ok(self),
            _ => half("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY must be set together"),
        }
    }
}

impl S3Options {
    /// A bucket of AWS, or of whatever `endpoint` is, with time-outs for a store on the other side of the world.
    #[must_use]
    pub fn new(bucket: impl Into<String>, region: impl Into<String>, credentials: Credentials) -> Self {
        Self {
            bucket: bucket.into(),
            prefix: String::new(),
            region: region.into(),
            endpoint: String::new(),
            path_style: false,
            credentials,
            providers: Vec::new(),
            connect_timeout: Duration::from_secs(3),
            attempt_timeout: Duration::from_secs(15),
            attempts: 3,
            tells_silence: false,
            patience: None,
        }
    }

    /// The bucket of a configuration; an access key that is not in it is the environment's, or a provider's.
    ///
    /// # Errors
    /// [`Trouble::Denied`] for half a key, or neither a key nor a provider.
    pub fn of(config: S3Config, environment: impl Fn(&str) -> Option<String>) -> Result<Self> {
        let S3Config {
            bucket,
            prefix,
            region,
            endpoint,
            access_key_id,
            secret_access_key,
            path_style,
            instance_metadata,
            ..
        } = config;
        let credentials = Credentials { access_key_id, secret_access_key, session_token: Secret::default() };
        let credentials = credentials.or_environment(&environment)?;
        let providers = Provider::configured(instance_metadata, environment);
        if credentials.access_key_id.is_empty() && providers.is_empty() {
            return Err(StoreError::new(Trouble::Denied, NO_CREDENTIALS));
        }
        // S3 has no use for a password in the URL, and the SDK repeats the endpoint in its errors and logs.
        let endpoint = url_secrets::without_user(&endpoint).into_owned();
        Ok(Self { providers, prefix, endpoint, path_style, ..Self::new(bucket, region, credentials) })
    }

    /// The same, where somebody waits: a read is repeated for this time, and then ends, besides the time that its bytes need.
    #[must_use]
    pub fn within(self, time: Duration) -> Self {
        let attempt_timeout = time.min(self.attempt_timeout);
        let connect_timeout = self.connect_timeout.min(attempt_timeout);
        // The SDK needs a second attempt to correct its signature for a wrong clock.
        Self { attempts: 2, attempt_timeout, connect_timeout, patience: Some(time), ..self }
    }

    /// The variable that names a proxy on the way there, where `NO_PROXY` does not name the store's host.
    pub fn proxy(&self, environment: impl Fn(&str) -> Option<String>) -> Option<&'static str> {
        let names = match self.endpoint.starts_with("http://") {
            true => ["HTTP_PROXY", "http_proxy", "ALL_PROXY", "all_proxy"],
            false => ["HTTPS_PROXY", "https_proxy", "ALL_PROXY", "all_proxy"],
        };
        names.into_iter().find(|name| environment(name).is_some_and(|proxy| !proxy.is_empty()))
    }

    /// Refuses what cannot work, before anything is sent.
    ///
    /// # Errors
    /// [`Trouble::Denied`] with what to set.
    pub fn check(&self) -> Result<()> {
        let refuse = |what: String| Err(StoreError::new(Trouble::Denied, what));
        if self.bucket.is_empty() || self.bucket.contains('/') {
            return refuse(format!("storage.s3.bucket must be a plain bucket name, got {:?}", self.bucket));
        }
        if DIRECTORY_BUCKETS.iter().any(|end| self.bucket.ends_with(end)) {
            return refuse(format!(
                "storage.s3.bucket {:?} is a directory bucket (S3 Express One Zone), which is unsupported because its \
                 listings are unsorted and it uses only one zone. Use a general purpose bucket",
                self.bucket
            ));
        }
        if self.region.is_empty() {
            return refuse(
                "storage.s3.region is empty: use \"us-east-1\" if the store has no regions".into(),
            );
        }
        let host = ["http://", "https://"].iter().find_map(|scheme| self.endpoint.strip_prefix(scheme));
        let shown = url_secrets::hide(&self.endpoint);
        if !self.endpoint.is_empty() && (host.is_none_or(str::is_empty) || shown != self.endpoint) {
            return refuse(format!(
                "storage.s3.endpoint must be a URL such as \"https://s3.example.com\", got {shown:?}"
            ));
        }
        if self.prefix.split('/').any(str::is_empty) && !self.prefix.is_empty() {
            return refuse(format!(
                "invalid bucket prefix {:?}: leading, trailing and repeated slashes are not allowed",
                self.prefix
            ));
        }
        Ok(())
    }

    /// How long one try to move this many bytes may take.
    #[must_use]
    pub fn attempt_time(&self, bytes: u64) -> Duration {
        self.attempt_timeout + transfer_time(bytes)
    }

    /// How long the answer to a request that sends nothing may take to begin, at first.
    #[must_use]
    pub fn answer_time(&self) -> Duration {
        // The store doubles a short time that proves too short, so a command needs the patience for that.
        let is_short =
            self.tells_silence || self.patience.is_some_and(|time| time >= 2 * self.attempt_timeout);
        if is_short { self.attempt_timeout.min(ANSWER_TIME) } else { self.attempt_timeout }
    }

    /// How long all tries together may, with the waits between them.
    #[must_use]
    pub fn operation_time(&self, bytes: u64) -> Duration {
        self.tries_time(self.attempt_time(bytes))
    }

    /// The time of all attempts together, where `one` may take so long.
    pub(super) fn tries_time(&self, one: Duration) -> Duration {
        one * self.attempts.max(1) + WAITS_MAX
    }
}

/// How names of directory buckets end, and of access points to them. No other bucket may be called so.
const DIRECTORY_BUCKETS: [&str; 2] = ["--x-s3", "--xa-s3"];

/// Waits between tries grow to this, each.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(5);

const WAITS_MAX: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_callers_patience_bounds_the_timeouts() {
        let secs = Duration::from_secs;
        let usual = S3Options::new("b", "r", given("id", "key"));
        let within = |time| usual.clone().within(time);
        for (time, first_answer, attempt) in [(600, 5, 15), (30, 5, 15), (19, 15, 15), (2, 2, 2)] {
            let options = within(secs(time));
            assert_eq!((options.answer_time(), options.attempt_timeout), (secs(first_answer), secs(attempt)));
            assert!(options.connect_timeout <= secs(time));
        }
    }

    fn given(id: &str, secret: &str) -> Credentials {
        Credentials {
            access_key_id: id.into(),
            secret_access_key: Secret::new(secret.into()),
            session_token: Secret::default(),
        }
    }

    #[test]
    fn credentials_are_those_given_or_those_of_the_environment() {
        let environment = |name: &str| Some(format!("env {name}"));
        let own = given("id", "secret").or_environment(environment).unwrap();
        assert_eq!((&own.access_key_id[..], own.secret_access_key.expose()), ("id", "secret"));
        let theirs = given("", "").or_environment(environment).unwrap();
        assert_eq!(theirs.access_key_id, "env AWS_ACCESS_KEY_ID");
        assert_eq!(theirs.session_token.expose(), "env AWS_SESSION_TOKEN");
        let only_id = |name: &str| (name == "AWS_ACCESS_KEY_ID").then(|| "id".to_owned());
        for (credentials, says) in [
            (
                given("id", "").or_environment(environment),
                "storage.s3.secret_access_key must be set together",
            ),
            (given("", "").or_environment(only_id), "AWS_SECRET_ACCESS_KEY must be set together"),
        ] {
            let error = credentials.unwrap_err();
            assert_eq!(error.trouble(), Trouble::Denied);
            assert!(error.to_string().contains(says), "{error}");
        }
        assert!(!format!("{own:?}").contains("secret\""), "a secret is shown");
    }

    #[test]
    fn a_proxy_is_named_by_the_scheme_of_the_endpoint() {
        let aws = S3Options::new("bucket", "us-east-1", given("id", "secret"));
        let here = S3Options { endpoint: "http://127.0.0.1:9000".into(), ..aws.clone() };
        let only = |named: &'static str| move |name: &str| (name == named).then(|| "http://proxy".to_owned());
        assert_eq!(
            (aws.proxy(only("HTTPS_PROXY")), here.proxy(only("HTTPS_PROXY"))),
            (Some("HTTPS_PROXY"), None)
        );
        assert_eq!(
            (aws.proxy(only("http_proxy")), here.proxy(only("http_proxy"))),
            (None, Some("http_proxy"))
        );
        assert_eq!(
            (aws.proxy(only("ALL_PROXY")), aws.proxy(|_| Some(String::new()))),
            (Some("ALL_PROXY"), None)
        );
    }

    #[test]
    fn what_cannot_work_is_refused_by_its_key() {
        let good = S3Options::new("bucket", "us-east-1", given("id", "secret"));
        good.check().unwrap();
        type Change = fn(&mut S3Options);
        let wrong: [(Change, &str); 7] = [
            (|options| options.bucket.clear(), "storage.s3.bucket"),
            (|options| options.bucket = "s3://b".into(), "storage.s3.bucket"),
            (|options| options.bucket = "ledger--use1-az4--x-s3".into(), "Use a general purpose bucket"),
            (|options| options.region.clear(), "storage.s3.region"),
            (|options| options.endpoint = "localhost:9000".into(), "storage.s3.endpoint"),
            (|options| options.endpoint = "http://".into(), "storage.s3.endpoint"),
            (|options| options.prefix = "a/".into(), "prefix"),
        ];
        for (change, says) in wrong {
            let mut options = good.clone();
            change(&mut options);
            let error = options.check().unwrap_err();
            assert!(error.to_string().contains(says), "{error}");
        }
        assert!(good.operation_time(64 << 20) > good.attempt_time(64 << 20) * 3);
    }
}
