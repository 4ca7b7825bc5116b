//! When a request is sent again, after what pause, and on which connection. None of that is left to the SDK's defaults.
//!
//! The SDK makes a few attempts at each request. After those, a node's stages try again by themselves. A command would have to
//! begin anew, so the store repeats its reads for the whole of `--timeout`.

use std::{future::Future, time::Duration};

use aws_sdk_s3::config::{
    ConfigBag, Intercept, RuntimeComponents,
    interceptors::BeforeDeserializationInterceptorContextRef,
    retry::{ReconnectMode, RetryConfig, RetryPartition, TokenBucket},
};
use aws_smithy_runtime_api::{box_error::BoxError, client::connection::CaptureSmithyConnection};
use base::backoff::Backoff;
use tokio::time::{Instant, sleep, timeout};

use super::options::{S3Options, WAIT_MAX, transfer_time};
use crate::archive::store::{Result, StoreError, Trouble};

/// The longest pause after a request's first attempt. The SDK doubles it for each further one, and waits a random part of it.
const WAIT_FIRST: Duration = Duration::from_secs(1);

/// The first pause of a read that is repeated here.
const PAUSE_MIN: Duration = Duration::from_millis(50);

/// Between two reads.
pub(super) const BACKOFF: Backoff = Backoff::new(PAUSE_MIN, Duration::from_secs(2));

/// How long the read that begins at the deadline may take, besides the time of its bytes.
const LAST_READ_TIME: Duration = Duration::from_secs(1);

/// The SDK's attempts at one request.
pub(super) fn config(options: &S3Options) -> RetryConfig {
    RetryConfig::standard()
        .with_max_attempts(options.attempts.max(1))
        .with_initial_backoff(if options.patience.is_some() { PAUSE_MIN } else { WAIT_FIRST })
        .with_max_backoff(WAIT_MAX)
        .with_reconnect_mode(ReconnectMode::ReconnectOnTransientError)
}

/// Ends the SDK's retries after 50 to 100 vain ones, so that an outage does not multiply the load. Each success earns a token
/// back. What goes wrong with one store uses up no other's tokens.
pub(super) fn quota(place: &str) -> RetryPartition {
    let tokens =
        TokenBucket::builder().capacity(500).timeout_retry_cost(10).retry_cost(5).throttling_retry_cost(5);
    RetryPartition::custom(place.to_owned()).token_bucket(tokens.build()).build()
}

/// Gives up each connection that answers with a 5xx: behind a load balancer, it may be tied to a server that has failed.
///
/// The SDK's own rule keeps it after `SlowDown`, after `x-amz-retry-after`, and after all but four statuses.
#[derive(Debug)]
pub(super) struct Reconnect;

impl Intercept for Reconnect {
    fn name(&self) -> &'static str {
        "Reconnect"
    }

    fn read_before_deserialization(
        &self,
        context: &BeforeDeserializationInterceptorContextRef<'_>,
        _: &RuntimeComponents,
        config: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        if context.response().status().is_server_error()
            && let Some(connection) =
                config.load::<CaptureSmithyConnection>().and_then(CaptureSmithyConnection::get)
        {
            connection.poison();
        }
        Ok(())
    }
}

/// Repeats a read of at most so many bytes while the store is away, until the caller's [patience](S3Options::patience) is over.
pub(super) async fn patiently<T, F: Future<Output = Result<T>>>(
    options: &S3Options,
    bytes: u64,
    read: impl Fn() -> F,
) -> Result<T> {
    let (mut began, mut backoff) = (Instant::now(), BACKOFF);
    let mut result = Box::pin(read()).await;
    let Some(patience) = options.patience else { return result };
    let mut left = patience;
    loop {
        let error = match result {
            Err(error) if error.trouble() == Trouble::Away => error,
            done => return done,
        };
        // The rest was the time of its bytes: a download that breaks off late is repeated, too.
        left = left.saturating_sub(began.elapsed().min(options.attempt_timeout));
        if left.is_zero() {
            return Err(gave_up(&error, patience));
        }
        let pause = backoff.fail().min(left);
        sleep(pause).await;
        (left, began) = (left - pause, Instant::now());
        let time = left.max(LAST_READ_TIME).saturating_add(transfer_time(bytes));
        result = timeout(time, Box::pin(read())).await.map_err(|_| gave_up(&error, patience))?;
    }
}

fn gave_up(last: &StoreError, patience: Duration) -> StoreError {
    let what = format!("{last}. Gave up after {} s (--timeout)", patience.as_secs_f64());
    StoreError::new(Trouble::Away, what).caused_by(last.store_cause())
}

#[cfg(test)]
mod tests {
    use std::{
        cell::Cell,
        sync::{
            Arc,
            atomic::{AtomicU64, Ordering::Relaxed},
        },
    };

    use aws_sdk_s3::{
        config::http::{HttpRequest, HttpResponse},
        primitives::SdkBody,
    };
    use aws_smithy_runtime_api::client::http::{
        HttpConnector, HttpConnectorFuture, SharedHttpConnector, http_client_fn,
    };
    use base::config::Secret;
    use proptest::prelude::*;

    use super::*;
    use crate::archive::s3::{Credentials, S3Store};

    const SECOND: Duration = Duration::from_secs(1);

    /// Reads from a store that fails for the time of an `outage`, each time after `delay`. Gives the time and the reads, too.
    fn read(
        options: &S3Options,
        trouble: Trouble,
        outage: Duration,
        delay: Duration,
    ) -> (Result<()>, Duration, u64) {
        base::sim::runtime(1).block_on(async {
            let (began, reads) = (Instant::now(), Cell::new(0));
            let read = || async {
                reads.set(reads.get() + 1);
                if began.elapsed() >= outage {
                    return Ok(());
                }
                sleep(delay).await;
                Err(StoreError::new(trouble, "the store's reason"))
            };
            let result = patiently(options, 0, read).await;
            (result, began.elapsed(), reads.get())
        })
    }

    fn usual() -> S3Options {
        let key = Credentials {
            access_key_id: "id".into(),
            secret_access_key: Secret::new("key".into()),
            ..Credentials::default()
        };
        S3Options::new("bucket", "us-east-1", key)
    }

    /// Stands in for the network: counts the requests, and answers each with 500.
    #[derive(Debug)]
    struct Failing(Arc<AtomicU64>);

    impl HttpConnector for Failing {
        fn call(&self, _: HttpRequest) -> HttpConnectorFuture {
            self.0.fetch_add(1, Relaxed);
            HttpConnectorFuture::ready(Ok(HttpResponse::new(500_u16.try_into().unwrap(), SdkBody::empty())))
        }
    }

    /// An update of the SDK once cut these pauses to a twentieth.
    #[tokio::test(start_paused = true)]
    async fn the_sdk_pauses_and_gives_up_as_it_is_told() {
        let (client, requests) = (S3Store::new(usual()).unwrap().client(), Arc::<AtomicU64>::default());
        let connector = SharedHttpConnector::new(Failing(requests.clone()));
        let network = http_client_fn(move |_, _| connector.clone());
        let requests_of = async |calls| {
            for _ in 0..calls {
                let request = client.head_object().bucket("bucket").key("key").customize();
                let network = aws_sdk_s3::Config::builder().http_client(network.clone());
                request.config_override(network).send().await.unwrap_err();
            }
            requests.swap(0, Relaxed)
        };
        let began = Instant::now();
        assert_eq!(requests_of(24_u32).await, 24 * 3);
        // Each call has random pauses of up to 1 and 2 s.
        assert!((10..=72).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
        requests_of(30).await;
        assert_eq!(requests_of(1).await, 1, "the quota is used up");
    }

    proptest! {
        #[test]
        fn a_command_outlasts_each_outage_within_its_timeout_and_waits_no_longer(
            timeout_ms in 1..200_000_u64,
            outage_ms in 0..300_000_u64,
            delay_ms in prop_oneof![Just(0), 0..15_000_u64],
        ) {
            let [time, outage, delay] = [timeout_ms, outage_ms, delay_ms].map(Duration::from_millis);
            let options = usual().within(time);
            let delay = delay.min(options.attempt_timeout);
            let (result, took, reads) = read(&options, Trouble::Away, outage, delay);
            prop_assert!(took <= time + 2 * SECOND && reads <= 8 + time.as_secs() / 2, "{reads} reads in {took:?}");
            if let Err(error) = result {
                prop_assert!(outage + delay >= time && took >= time, "gave up after {took:?}");
                prop_assert!(error.to_string().starts_with("the store's reason. Gave up after"));
            }
        }
    }

    #[test]
    fn neither_a_refusal_nor_a_read_of_a_node_is_repeated() {
        let reads = |options, trouble| read(&options, trouble, SECOND, Duration::ZERO).2;
        for trouble in [Trouble::Denied, Trouble::NotFound, Trouble::Broken, Trouble::Full] {
            assert_eq!(reads(usual().within(30 * SECOND), trouble), 1);
        }
        assert_eq!(reads(usual(), Trouble::Away), 1);
    }

    #[test]
    fn a_download_that_breaks_off_after_the_timeout_is_repeated() {
        for time in [30 * SECOND, Duration::MAX] {
            assert_eq!(read(&usual().within(time), Trouble::Away, SECOND, 60 * SECOND).0, Ok(()));
        }
    }
}
