//! Decides which requests are traced, and queues them for export.

use std::{
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use hyper::HeaderMap;
use parking_lot::Mutex;
use tokio::time::Instant;
use types::Seq;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Context, Interval};
use crate::{
    env::{Clock, Env},
    steps::Steps,
};

/// Traces that may wait for the next export; more are dropped.
pub const QUEUED_MAX: usize = 256;

/// A request and how it ended, without key or value.
#[derive(Clone, Copy, Debug)]
pub struct Answered {
    pub method: &'static str,
    /// The path's template, such as `/{key}`.
    pub route: &'static str,
    pub status: u16,
    pub began: Instant,
}

/// A sampled request, as the node that answered it saw it.
#[derive(Clone, Debug)]
pub struct Trace {
    pub context: Context,
    pub request: Answered,
    pub interval: Interval,
    /// What the request waited for.
    pub steps: Vec<(&'static str, Interval)>,
    /// The records that the request appended.
    pub written: Option<Range<Seq>>,
}

/// The sampler and the queue of one process.
#[derive(Debug)]
pub struct Tracer {
    clock: Arc<dyn Clock>,
    sample_one_in: u64,
    seed: u64,
    drawn: AtomicU64,
    queue: Mutex<Vec<Trace>>,
    /// Traces that the collector has accepted.
    pub exported: AtomicU64,
    /// Traces that found a queue full, or that the collector did not accept.
    pub dropped: AtomicU64,
}

impl Tracer {
    /// Samples one in so many requests that have no `traceparent`; none of them for 0.
    #[must_use]
    pub fn new(env: &Env, sample_one_in: u64) -> Self {
        let (drawn, queue, exported, dropped) = Default::default();
        Self {
            clock: env.clock.clone(),
            sample_one_in,
            seed: env.rng.next_u64(),
            drawn,
            queue,
            exported,
            dropped,
        }
    }

    /// A random number other than zero, without a system call.
    pub fn next_id(&self) -> u64 {
        xxh3_64_with_seed(&self.drawn.fetch_add(1, Relaxed).to_le_bytes(), self.seed).max(1)
    }

    /// The request's trace, if it is to be recorded. A caller's decision holds, either way.
    pub fn sample(&self, headers: &HeaderMap) -> Option<Context> {
        match headers.get("traceparent").and_then(|header| Context::parse(header.as_bytes())) {
            Some(context) => context.is_sampled.then_some(context),
            None => self.next_id().is_multiple_of(self.sample_one_in).then(|| {
                let trace_id = u128::from(self.next_id()) << 64 | u128::from(self.next_id());
                Context { trace_id, parent_id: None, is_sampled: true }
            }),
        }
    }

    /// Queues a request that has just been answered.
    pub fn record(&self, context: Context, request: Answered, steps: &Steps) {
        let (now, end_ns) = (Instant::now(), self.clock.now_ns());
        let wall = |at: Instant| end_ns.saturating_sub(now.saturating_duration_since(at).as_nanos() as u64);
        let between = |start, end| Interval { start_ns: wall(start), end_ns: wall(end) };
        let mut queue = self.queue.lock();
        if queue.len() == QUEUED_MAX {
            self.dropped.fetch_add(1, Relaxed);
            return;
        }
        queue.push(Trace {
            context,
            request,
            interval: between(request.began, now),
            steps: steps
                .taken
                .iter()
                .map(|step| (step.name, between(step.began, step.began + step.took)))
                .collect(),
            written: steps.written.clone(),
        });
    }

    /// Empties the queue.
    pub fn take(&self) -> Vec<Trace> {
        std::mem::take(&mut self.queue.lock())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::real::real_env;

    fn sampled(sample_one_in: u64, flags: Option<&str>) -> usize {
        let tracer = Tracer { seed: 1, ..Tracer::new(&real_env(), sample_one_in) };
        let mut headers = HeaderMap::new();
        if let Some(flags) = flags {
            headers.insert("traceparent", format!("00-{:032}-{:016}-{flags}", 1, 2).parse().unwrap());
        }
        (0..1_000).filter_map(|_| tracer.sample(&headers)).count()
    }

    #[test]
    fn sampling_follows_the_caller_and_otherwise_the_setting() {
        assert_eq!([sampled(0, Some("01")), sampled(1, Some("00"))], [1_000, 0]);
        assert_eq!([sampled(0, None), sampled(1, None), sampled(1, Some("invalid"))], [0, 1_000, 1_000]);
        assert!((60..140).contains(&sampled(10, None)));
    }

    #[test]
    fn a_full_queue_drops_traces_and_counts_them() {
        let tracer = Tracer::new(&real_env(), 1);
        let request = Answered { method: "GET", route: "/{key}", status: 200, began: Instant::now() };
        for _ in 0..QUEUED_MAX + 3 {
            tracer.record(tracer.sample(&HeaderMap::new()).unwrap(), request, &Steps::new());
        }
        assert_eq!((tracer.take().len(), tracer.dropped.load(Relaxed)), (QUEUED_MAX, 3));
    }
}
