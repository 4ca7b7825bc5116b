//! Lets only as many large downloads run at once as the link to the store carries.
//!
//! Each request has a timeout for its own bytes. Requests that share a narrow link would all miss theirs, and all be sent again. So
//! downloads start singly, and others join only while all bytes in flight would arrive within `WINDOW` at the measured rate.

use std::{pin::pin, time::Duration};

use parking_lot::Mutex;
use tokio::{sync::Notify, time::Instant};

/// A third of the shortest timeout of a request.
const WINDOW: Duration = Duration::from_secs(5);

/// After such a pause the rate is measured again.
const RATE_LASTS: Duration = Duration::from_secs(60);

/// The downloads of one store.
#[derive(Debug, Default)]
pub struct Throttle {
    link: Mutex<Link>,
    /// Held by the download that starts next, so that small ones do not overtake a large one for ever.
    turn: tokio::sync::Mutex<()>,
    finished: Notify,
}

#[derive(Debug, Default)]
struct Link {
    in_flight_bytes: u64,
    /// What arrives within [`WINDOW`], and when that was measured.
    window: Option<(u64, Instant)>,
    delivered_bytes: u64,
}

impl Link {
    fn window_bytes(&self) -> u64 {
        self.window.filter(|(_, at)| at.elapsed() < RATE_LASTS).map_or(0, |(bytes, _)| bytes)
    }

    /// The link has delivered so many bytes while one download ran.
    fn measure(&mut self, bytes: u64, time: Duration) {
        let measured = (bytes as f64 * WINDOW.div_duration_f64(time.max(Duration::from_millis(1)))) as u64;
        // A quick download may have been too small to fill the link.
        let window_bytes = if time < WINDOW { measured.max(self.window_bytes()) } else { measured };
        self.window = Some((window_bytes, Instant::now()));
    }
}

/// A download in flight.
struct Slot<'a> {
    throttle: &'a Throttle,
    bytes: u64,
    delivered_before: u64,
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        self.throttle.link.lock().in_flight_bytes -= self.bytes;
        self.throttle.finished.notify_waiters();
    }
}

impl Throttle {
    /// Runs a download of so many bytes when the link has room for it.
    ///
    /// # Errors
    /// The download's.
    pub async fn run<T, E>(&self, bytes: u64, download: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        let (slot, began) = (self.slot(bytes).await, Instant::now());
        let result = download.await;
        let mut link = self.link.lock();
        if result.is_ok() {
            link.delivered_bytes += bytes;
            let delivered = link.delivered_bytes - slot.delivered_before;
            link.measure(delivered, began.elapsed());
        } else if began.elapsed() >= WINDOW {
            link.window = None;
        }
        result
    }

    async fn slot(&self, bytes: u64) -> Slot<'_> {
        let _turn = self.turn.lock().await;
        loop {
            let mut finished = pin!(self.finished.notified());
            finished.as_mut().enable();
            {
                let mut link = self.link.lock();
                if link.in_flight_bytes == 0 || link.in_flight_bytes + bytes <= link.window_bytes() {
                    link.in_flight_bytes += bytes;
                    return Slot { throttle: self, bytes, delivered_before: link.delivered_bytes };
                }
            }
            finished.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::{StreamExt, stream};
    use proptest::prelude::*;
    use tokio::time::{sleep, timeout};

    use super::*;

    const STEP: Duration = Duration::from_millis(10);

    /// Downloads objects twelve at a time over one shared link, with a bucket's timeouts. Gives the timeouts and the time.
    fn download(
        sizes: &[u64],
        bytes_per_sec: u64,
        round_trip: Duration,
        is_throttled: bool,
    ) -> (usize, Duration) {
        base::sim::runtime(1).block_on(async {
            let (throttle, flows, began) = (Throttle::default(), Cell::new(0), Instant::now());
            let transfer = async |bytes: u64| {
                sleep(round_trip).await;
                flows.set(flows.get() + 1);
                let receive = async {
                    let mut left = bytes;
                    while left > 0 {
                        sleep(STEP).await;
                        left = left.saturating_sub(bytes_per_sec / 100 / flows.get());
                    }
                };
                let received = timeout(Duration::from_secs(15 + (bytes >> 17)), receive).await;
                flows.set(flows.get() - 1);
                received
            };
            let each = async |bytes: &u64| match is_throttled {
                true => throttle.run(*bytes, transfer(*bytes)).await,
                false => transfer(*bytes).await,
            };
            let results: Vec<_> = stream::iter(sizes).map(each).buffered(12).collect().await;
            (results.iter().filter(|result| result.is_err()).count(), began.elapsed())
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]
        #[test]
        fn no_download_times_out_on_a_link_that_carries_one(
            sizes in prop::collection::vec(prop_oneof![1..100_000_u64, 1..8_u64 << 20], 1..16),
            bytes_per_sec in 150_000..3_000_000_u64,
        ) {
            prop_assert_eq!(download(&sizes, bytes_per_sec, STEP, true).0, 0);
        }
    }

    /// Four evictions timed each other out behind 250 KB/s.
    #[test]
    fn a_narrow_link_wastes_nothing_and_a_distant_one_stays_busy() {
        let narrow = |is_throttled| download(&[6 << 20; 4], 250_000, STEP, is_throttled).0;
        assert_eq!((narrow(false), narrow(true)), (4, 0));
        let distant = |is_throttled| download(&[1 << 20; 96], 1 << 30, STEP * 10, is_throttled).1;
        assert!(distant(true) < distant(false) * 5 / 4);
    }
}
