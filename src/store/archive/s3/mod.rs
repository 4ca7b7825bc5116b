//! A bucket of an S3-compatible object store.
//!
//! ```text
//! Store's calls ─► a command's retries ─► our deadline ─► the SDK's attempts and time-outs ─► HTTP(S)
//!                  of reads               over all of it, until the last byte of an answer has come
//! ```
//!
//! Takes the calls of [`Store`], and sends signed requests (`client`). Reads are in `read`, writes and their conditions in
//! `write`, names in `list`, what an error means in `judge`, and retries in `retry`. The SDK sends and checks no checksums
//! of its own, which some servers refuse: what the ledger stores carries its own, and `Content-MD5` goes with every write.

use std::{
    fmt,
    future::Future,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use aws_sdk_s3::{
    Client,
    config::http::HttpResponse,
    error::{ProvideErrorMetadata, SdkError},
};
use aws_smithy_http_client::tls::TlsContext;
use base::config::S3Config;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use self::{
    client::{client, timeouts},
    judge::judge,
    retry::patiently,
    silence::Silence,
    write::{Encryption, Unknown},
};
pub use self::{
    options::{BYTES_PER_SEC_MIN, Credentials, S3Options},
    providers::Provider,
};
use super::{
    name::Name,
    store::{
        Body, Condition, Object, Page, Put, Result, SMALL_BYTES_MAX, Store, StoreError, Swap, Trouble,
        Version,
    },
    throttle::Throttle,
};

mod body;
mod client;
mod confirm;
mod delete;
mod judge;
mod list;
mod options;
mod providers;
mod read;
mod retry;
mod silence;
mod trust;
mod versions;
mod write;

/// A store in a bucket.
pub struct S3Store {
    client: Mutex<Client>,
    /// Where a new access key comes from.
    reloaded: Mutex<Option<watch::Receiver<S3Config>>>,
    options: S3Options,
    tls: TlsContext,
    place: String,
    unknown: Unknown,
    silence: Mutex<Silence>,
    /// How long an answer may take to begin. It grows with each that does not come in time, up to `attempt_timeout`: a slow
    /// store is used as well as it goes.
    answer_time: Mutex<Duration>,
    /// Whether an answer has named a version or a delete marker.
    has_versions: AtomicBool,
    /// Whether a lock has refused a write.
    is_write_once: AtomicBool,
    encryption: Encryption,
    throttle: Throttle,
}

impl S3Store {
    /// The store that the options describe. Sends nothing: the probe does.
    ///
    /// # Errors
    /// [`Trouble::Denied`] for options or an `AWS_CA_BUNDLE` that cannot work.
    pub fn new(options: S3Options) -> Result<Self> {
        options.check()?;
        let slash = if options.prefix.is_empty() { "" } else { "/" };
        let place = format!("s3://{}{slash}{}", options.bucket, options.prefix);
        let tls = trust::from_environment()?;
        let client = client(&options, &tls, &place);
        let answer_time = Mutex::new(options.answer_time());
        Ok(Self {
            client: Mutex::new(client),
            reloaded: Mutex::default(),
            options,
            tls,
            place,
            unknown: Unknown::default(),
            silence: Mutex::default(),
            answer_time,
            has_versions: AtomicBool::new(false),
            is_write_once: AtomicBool::new(false),
            encryption: Encryption::default(),
            throttle: Throttle::default(),
        })
    }

    /// The SDK's client, made anew where a reload has changed the access key.
    fn client(&self) -> Client {
        let mut current = self.client.lock();
        if let Some(reloaded) = &mut *self.reloaded.lock()
            && reloaded.has_changed().unwrap_or(false)
        {
            let S3Config { access_key_id, secret_access_key, .. } = reloaded.borrow_and_update().clone();
            let given = Credentials { access_key_id, secret_access_key, ..Credentials::default() };
            // A reload that would leave neither a key nor a provider is refused.
            if let Ok(credentials) = given.or_environment(|name| std::env::var(name).ok()) {
                *current = client(&S3Options { credentials, ..self.options.clone() }, &self.tls, &self.place);
            }
        }
        current.clone()
    }

    fn key(&self, name: &str) -> String {
        if self.options.prefix.is_empty() {
            name.to_owned()
        } else {
            format!("{}/{name}", self.options.prefix)
        }
    }

    /// The time-outs of a request without a body.
    fn timed_to_answer(&self) -> aws_sdk_s3::config::Builder {
        aws_sdk_s3::Config::builder().timeout_config(timeouts(&self.options, *self.answer_time.lock()))
    }

    /// The time-outs of a request that sends this many bytes.
    fn timed_to_send(&self, bytes: u64) -> aws_sdk_s3::config::Builder {
        aws_sdk_s3::Config::builder()
            .timeout_config(timeouts(&self.options, self.options.attempt_time(bytes)))
    }

    /// Our own deadline around all of a call: the SDK's end where an answer's body begins.
    async fn in_time<T>(&self, doing: &str, bytes: u64, call: impl Future<Output = Result<T>>) -> Result<T> {
        let most = self.options.operation_time(bytes) + Duration::from_secs(1);
        timeout(most, call).await.unwrap_or_else(|_| {
            let what =
                format!("{doing} in {} timed out after {} s: try again later", self.place, most.as_secs());
            Err(StoreError::new(Trouble::Away, what))
        })
    }

    /// The answer to a request that sends nothing, which tells whether the store is there: an upload may take long because
    /// of the way there.
    async fn ask<T, E>(
        &self,
        doing: &str,
        request: impl Future<Output = Result<T, SdkError<E, HttpResponse>>>,
    ) -> Result<T>
    where
        E: ProvideErrorMetadata + std::error::Error + Send + Sync + 'static,
    {
        let (began, answer_time) = (Instant::now(), *self.answer_time.lock());
        let answer = request.await;
        let has_response = answer.as_ref().err().is_none_or(|error| error.raw_response().is_some());
        let answer = answer.map_err(|error| judge(doing, &self.place, &error));
        match &answer {
            Err(error) if began.elapsed() >= answer_time && error.trouble() == Trouble::Away => {
                *self.answer_time.lock() = (answer_time * 2).min(self.options.attempt_timeout);
                self.silence.lock().note_timeout(began, error.to_string());
            }
            _ => self.silence.lock().note_in_time(has_response),
        }
        answer
    }

    fn version(&self, name: &Name, e_tag: Option<&str>) -> Result<Version> {
        let version = e_tag.filter(|tag| !tag.is_empty()).map(|tag| Version(tag.to_owned()));
        version.ok_or_else(|| {
            let what = format!(
                "{} returned no ETag for {name}: the archive needs ETags to detect concurrent changes",
                self.place
            );
            StoreError::new(Trouble::Denied, what)
        })
    }
}

impl fmt::Debug for S3Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("S3Store").field("options", &self.options).finish_non_exhaustive()
    }
}

impl Store for S3Store {
    fn follow_credentials(&self, reloaded: watch::Receiver<S3Config>) {
        *self.reloaded.lock() = Some(reloaded);
    }

    fn place(&self) -> &str {
        &self.place
    }

    fn has_refused(&self, condition: Condition) -> bool {
        self.unknown.has(condition)
    }

    fn is_write_once(&self) -> bool {
        self.is_write_once.load(Relaxed)
    }

    fn throttle(&self) -> Option<&Throttle> {
        Some(&self.throttle)
    }

    fn silence(&self) -> Option<String> {
        self.silence.lock().why().map(str::to_owned)
    }

    fn put_once<'a>(&'a self, name: &'a Name, body: Body) -> BoxFuture<'a, Result<Put>> {
        // Writing, and reading back to compare.
        let (bytes, looks_first) = (2 * body.len(), self.looks_before_put(body.len()));
        Box::pin(async move {
            self.in_time(&format!("writing {name}"), bytes, self.put(name, body, looks_first)).await
        })
    }

    fn put_absent<'a>(&'a self, name: &'a Name, body: Body) -> BoxFuture<'a, Result<Put>> {
        let bytes = 2 * body.len();
        Box::pin(
            async move { self.in_time(&format!("writing {name}"), bytes, self.put(name, body, false)).await },
        )
    }

    fn looks_before_put(&self, bytes: u64) -> bool {
        bytes > write::LOOK_FIRST_BYTES
    }

    fn put_again<'a>(&'a self, name: &'a Name, body: Body) -> BoxFuture<'a, Result<()>> {
        let bytes = body.len();
        Box::pin(
            async move { self.in_time(&format!("writing {name}"), bytes, self.overwrite(name, body)).await },
        )
    }

    fn get<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<Object>> {
        Box::pin(async move {
            let read = || self.confirmed(name, || self.fetch(name, None, SMALL_BYTES_MAX));
            let object = patiently(&self.options, SMALL_BYTES_MAX as u64, read).await?;
            self.version(name, Some(&object.version.0))?;
            Ok(object)
        })
    }

    fn get_range<'a>(&'a self, name: &'a Name, offset: u64, bytes: u32) -> BoxFuture<'a, Result<Bytes>> {
        Box::pin(async move {
            let Some(last) = offset.checked_add(u64::from(bytes)).and_then(|end| end.checked_sub(1)) else {
                return Err(StoreError::new(
                    Trouble::Broken,
                    format!("{name} has no data after offset {offset}"),
                ));
            };
            if bytes == 0 {
                return Ok(Bytes::new());
            }
            let read = || self.confirmed_range(name, last, || self.range(name, offset, bytes));
            patiently(&self.options, bytes.into(), read).await
        })
    }

    fn head<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<u64>> {
        Box::pin(patiently(&self.options, 0, move || self.confirmed(name, move || self.size(name))))
    }

    fn list<'a>(&'a self, dir: &'a str, after: Option<&'a str>) -> BoxFuture<'a, Result<Page>> {
        Box::pin(patiently(&self.options, 0, move || self.in_time("listing", 0, self.page(dir, after))))
    }

    fn list_with_deleted<'a>(&'a self, dir: &'a str, start: &'a str) -> BoxFuture<'a, Result<Vec<Name>>> {
        Box::pin(async move {
            let start = format!("{dir}/{start}");
            patiently(&self.options, 0, || self.in_time("listing versions", 0, self.names_with_bytes(&start)))
                .await
        })
    }

    fn destroy<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.in_time("deleting", 0, self.delete_versions(name)))
    }

    fn compare_and_set<'a>(
        &'a self,
        name: &'a Name,
        expected: Option<&'a Version>,
        bytes: Bytes,
    ) -> BoxFuture<'a, Result<Swap>> {
        Box::pin(async move {
            let size = 2 * bytes.len() as u64;
            self.in_time(&format!("replacing {name}"), size, self.swap(name, expected, bytes)).await
        })
    }
}
