//! What one request has waited for, step by step, as far as its own task sees it.
//!
//! Whoever answers a request wraps that in [`noting`]; whoever may make it wait wraps that in [`waiting`]. What is there at
//! once costs no look at a clock.

use std::{
    cell::RefCell,
    future::{Future, poll_fn},
    ops::Range,
    pin::pin,
    time::Duration,
};

use tokio::time::Instant;
use types::Seq;

/// What was noted of one request.
#[derive(Debug, Default)]
pub struct Steps {
    /// In the order in which they were first taken.
    pub taken: Vec<Step>,
    /// The records that the request appended.
    pub written: Option<Range<Seq>>,
}

impl Steps {
    /// Nothing noted.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }
}

/// All waits of a request for one thing.
#[derive(Clone, Copy, Debug)]
pub struct Step {
    pub name: &'static str,
    /// When the first wait began.
    pub began: Instant,
    /// The sum of the waits.
    pub took: Duration,
}

tokio::task_local!(static STEPS: RefCell<Steps>);

/// Does the work and says what it has waited for.
pub async fn noting<T>(work: impl Future<Output = T>) -> (T, Steps) {
    let noted = async {
        let done = work.await;
        (done, STEPS.with(RefCell::take))
    };
    STEPS.scope(RefCell::default(), noted).await
}

/// Does the work, which is a step if it has to wait.
pub async fn waiting<T>(step: &'static str, work: impl Future<Output = T>) -> T {
    let (mut work, mut since) = (pin!(work), None);
    let done = poll_fn(|cx| {
        let polled = work.as_mut().poll(cx);
        if polled.is_pending() && since.is_none() {
            since = are_noted().then(Instant::now);
        }
        polled
    });
    let done = done.await;
    if let Some(since) = since {
        add(step, since, Instant::now());
    }
    done
}

/// Adds to a step, if anybody notes.
pub fn add(name: &'static str, began: Instant, ended: Instant) {
    let took = ended.saturating_duration_since(began);
    let _ = STEPS.try_with(|steps| {
        let mut steps = steps.borrow_mut();
        match steps.taken.iter_mut().find(|step| step.name == name) {
            Some(step) => step.took += took,
            None => steps.taken.push(Step { name, began, took }),
        }
    });
}

/// Notes the records that the request has appended.
pub fn wrote(records: Range<Seq>) {
    let _ = STEPS.try_with(|steps| steps.borrow_mut().written = Some(records));
}

/// Whether anybody notes.
#[must_use]
pub fn are_noted() -> bool {
    STEPS.try_with(|_| ()).is_ok()
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_step_is_there_once_with_all_its_time() {
        let ms = Duration::from_millis;
        let work = async {
            waiting("read", sleep(ms(2))).await;
            waiting("write", sleep(ms(5))).await;
            waiting("read", sleep(ms(3))).await;
            waiting("at once", async { 7 }).await
        };
        let (done, steps) = noting(work).await;
        let taken: Vec<_> = steps.taken.iter().map(|step| (step.name, step.took)).collect();
        assert_eq!((done, taken), (7, vec![("read", ms(5)), ("write", ms(5))]));
        waiting("read", sleep(ms(1))).await;
        assert!(!are_noted());
    }
}
