//! How many bytes may be in flight: as many as a link or a disk was measured to carry in a target time.
//!
//! Several senders may share one link, and whoever finds it idle measures all of its rate. So a window grows only half of the
//! way, as a factor, towards what was measured, and a measurement is forgotten after the target time.

use std::{ops::RangeInclusive, time::Duration};

use tokio::time::Instant;

/// A window is at most so many times what was carried. The next bytes may compress far worse than those.
const GROWTH_MAX: f64 = 4.0;
/// An answer within this part of the target time is quick.
const QUICK_PARTS: u32 = 16;

/// The bytes in flight, and their limit.
#[derive(Clone, Debug)]
pub struct Window {
    target: Duration,
    /// The part of each answer's time that does not depend on the bytes.
    fixed: Duration,
    limits: RangeInclusive<u64>,
    bytes: u64,
    in_flight: u64,
    /// All bytes that were answered.
    delivered: u64,
    /// When `bytes` was last set.
    measured: Option<Instant>,
}

/// Something that was sent and is not answered.
#[derive(Clone, Copy, Debug)]
pub struct Flight {
    bytes: u64,
    sent: Instant,
    delivered_before: u64,
}

impl Flight {
    /// Its size, and how long it has taken until `now`.
    #[must_use]
    pub fn measured(&self, now: Instant) -> (u64, Duration) {
        (self.bytes, now - self.sent)
    }
}

impl Window {
    /// A window of `bytes` at first, which stays within `limits`.
    #[must_use]
    pub const fn new(target: Duration, bytes: u64, limits: RangeInclusive<u64>) -> Self {
        Self { target, fixed: Duration::ZERO, limits, bytes, in_flight: 0, delivered: 0, measured: None }
    }

    /// The next measurement aims at this time, of which `fixed` passes however little is sent.
    pub const fn set_target(&mut self, target: Duration, fixed: Duration) {
        (self.target, self.fixed) = (target, fixed);
    }

    /// The limit now.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Bytes that were sent and are not answered.
    #[must_use]
    pub const fn in_flight(&self) -> u64 {
        self.in_flight
    }

    /// Whether so many more bytes may be sent. With nothing in flight, any number may.
    #[must_use]
    pub const fn fits(&self, bytes: u64) -> bool {
        self.in_flight == 0 || self.in_flight + bytes <= self.bytes
    }

    /// Counts bytes that are sent now.
    pub fn send(&mut self, bytes: u64, now: Instant) -> Flight {
        self.in_flight += bytes;
        Flight { bytes, sent: now, delivered_before: self.delivered }
    }

    /// Counts an answer, and returns the bytes a second that were carried while it was awaited.
    pub fn answered(&mut self, flight: Flight, now: Instant) -> f64 {
        self.in_flight -= flight.bytes;
        self.delivered += flight.bytes;
        let took = (now - flight.sent).max(Duration::from_micros(1));
        let delivered = (self.delivered - flight.delivered_before) as f64;
        let for_bytes = took.saturating_sub(self.fixed).max(Duration::from_micros(1));
        let factor = self.target.saturating_sub(self.fixed).div_duration_f64(for_bytes);
        let bytes = (delivered * factor.min(factor.sqrt()).min(GROWTH_MAX)) as u64;
        let is_old = now - *self.measured.get_or_insert(now) > self.target;
        // After a quick answer, a low rate may only mean that there was little to send.
        if for_bytes > self.target / QUICK_PARTS || is_old || bytes >= self.bytes {
            self.bytes = bytes.clamp(*self.limits.start(), *self.limits.end());
            self.measured = Some(now);
        }
        delivered / took.as_secs_f64()
    }

    /// Makes the limit at least `bytes`, until the next answer.
    pub fn widen_to(&mut self, bytes: u64) {
        self.bytes = self.bytes.max(bytes).min(*self.limits.end());
    }

    /// Forgets what is in flight, whose answers nobody waits for any more.
    pub const fn abandon(&mut self) {
        self.in_flight = 0;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    const PIECE: u64 = 1_000;

    /// The window after a minute of full load on a link of this rate and latency.
    fn settled(window: &mut Window, bytes_per_sec: u64, latency: Duration) -> u64 {
        let (mut now, mut flights) = (Instant::now(), VecDeque::new());
        let (end, mut link_free) = (now + Duration::from_secs(60), now);
        window.abandon();
        while now < end {
            while window.fits(PIECE) {
                link_free = link_free.max(now) + Duration::from_micros(PIECE * 1_000_000 / bytes_per_sec);
                flights.push_back((window.send(PIECE, now), link_free + latency));
            }
            let (flight, answered) = flights.pop_front().unwrap();
            now = answered;
            window.answered(flight, now);
        }
        window.bytes()
    }

    #[test]
    fn the_window_follows_the_rate_up_and_down_whatever_the_latency() {
        let mut window = Window::new(Duration::from_secs(4), 2_000, 1_000..=1_000_000);
        for (rate, latency_ms) in [(50_000, 0), (10_000, 0), (100_000, 2_000), (5_000, 100)] {
            let bytes = settled(&mut window, rate, Duration::from_millis(latency_ms));
            assert!((rate * 36 / 10..=rate * 44 / 10).contains(&bytes), "{bytes} at {rate} a second");
        }
        assert_eq!(settled(&mut window, 1_000_000, Duration::ZERO), 1_000_000);
    }

    /// A link became narrow under light load, and a burst then put 13 s of it in flight.
    #[test]
    fn an_old_measurement_is_forgotten_and_a_slow_answer_counts_at_once() {
        let (mut window, mut now) = (Window::new(Duration::from_secs(4), 0, 0..=u64::MAX), Instant::now());
        let mut send = |bytes, took_ms| {
            let flight = window.send(bytes, now);
            now += Duration::from_millis(took_ms);
            window.answered(flight, now);
            window.bytes()
        };
        assert_eq!(send(1_000_000, 10), 4_000_000);
        assert_eq!([(); 21].map(|()| send(10_000, 200))[19..], [4_000_000, 40_000]);
        assert_eq!([send(1_000_000, 10), send(10_000, 1_000)], [4_000_000, 20_000]);
    }

    #[test]
    fn little_to_send_does_not_shrink_the_window() {
        let (mut window, now) = (Window::new(Duration::from_secs(4), 500_000, 0..=u64::MAX), Instant::now());
        let flight = window.send(10, now);
        window.answered(flight, now + Duration::from_millis(100));
        assert_eq!((window.bytes(), window.in_flight()), (500_000, 0));
    }
}
