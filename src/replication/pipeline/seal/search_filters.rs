//! Stores the search filters that the seal has built, and builds those of old, fetched and repaired segments, newest first.
//!
//! Nobody waits for this stage, and none of its failures stops the node: a segment without a filter is scanned.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use base::{runtime::Tasks, threads::Priority};
use store::{sealed::search::Build, state::State, wal::Driver};
use tokio::time::Instant;
use types::{
    SegmentId,
    error::{Code, Error, Result},
};

use crate::pipeline::worker::{self, Next, Notifier, Running, Worker};

/// How often the directory is compared with what it should hold, and failed builds are tried again.
const REVIEW_EVERY: Duration = Duration::from_secs(30);

/// The stage.
pub struct BuildFilters {
    state: Arc<State>,
    free_bytes_min: u64,
    building: Option<(SegmentId, Build)>,
    review_at: Instant,
    /// Whether the settings have been read since the last review.
    has_settings: bool,
    /// The failures that have been logged: of a segment, or of the full disk.
    logged: BTreeSet<Option<SegmentId>>,
}

impl BuildFilters {
    /// Starts the stage. Its files leave `free_bytes_min` of the disk free.
    #[must_use]
    pub fn spawn(state: Arc<State>, free_bytes_min: u64, driver: Driver, tasks: &Tasks) -> Running {
        let notifier = Notifier::default();
        let on_due = notifier.clone();
        state.sealed().search_filters().on_due(move || on_due.notify());
        notifier.notify();
        let stage = Self {
            state,
            free_bytes_min,
            building: None,
            review_at: Instant::now(),
            has_settings: false,
            logged: BTreeSet::new(),
        };
        worker::spawn(stage, notifier, driver, Arc::new(|_| false), tasks)
    }

    fn note_failure(&mut self, id: SegmentId, error: &Error) {
        if self.logged.insert((error.code() != Code::DiskFull).then_some(id)) {
            base::warn!(segment = %id, %error, "a search filter cannot be built now; searches scan the segment");
            let _ = self.state.sealed().start_repair(error);
        }
    }
}

impl Worker for BuildFilters {
    const NAME: &'static str = "search-filters";
    const LINGER: Duration = Duration::ZERO;
    const FINISHES: bool = false;
    const PRIORITY: Option<Priority> = Some(Priority::Lowest);

    fn work(&mut self) -> Result<Next> {
        let (filters, now) = (self.state.sealed().search_filters(), Instant::now());
        let (id, next) = if let Some((id, build)) = self.building.take() {
            (id, build.step(filters))
        } else if let Some((id, check)) = filters.next_due() {
            let Some(segment) = self.state.sealed().segment(id) else { return Ok(Next::Now) };
            // Settings may have come with a start or with fetched segments. Without them, a filter skips less.
            if filters.can_have(id) && (segment.stub().is_none() || !self.has_settings) {
                self.has_settings = true;
                let _ = self.state.stream_settings();
            }
            (id, Build::start(filters, segment, check, self.free_bytes_min))
        } else if now >= self.review_at {
            (self.review_at, self.has_settings) = (now + REVIEW_EVERY, false);
            filters.review(self.state.sealed());
            base::memory::release_if_idle();
            return Ok(Next::Now);
        } else {
            return Ok(Next::In(self.review_at - now));
        };
        match next {
            Ok(build) => self.building = build.map(|build| (id, build)),
            Err(error) => self.note_failure(id, &error),
        }
        Ok(Next::Now)
    }
}
