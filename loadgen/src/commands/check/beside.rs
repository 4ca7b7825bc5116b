//! What becomes of a workload when somebody loads the same node in bulk: it is run before, beside and right after the
//! load, and the load also alone, so that each can be compared with what it was.
//!
//! ```text
//! workload   before ─────────────── beside ── after
//! load                 load_alone ── load
//! ```

use std::thread;

use super::{engine, targets::Target};
use crate::measure::measured::Measured;

/// The runs that come after the first.
pub struct Beside {
    pub load_alone: Measured,
    pub load: Measured,
    /// The workload while the load went on.
    pub beside: Measured,
    /// The workload from the moment on at which the load had ended.
    pub after: Measured,
}

/// One of them, and what it is called.
pub struct Run<'a> {
    /// In JSON.
    pub key: &'static str,
    pub title: &'static str,
    pub is_load: bool,
    pub measured: &'a Measured,
}

/// What the first run of the workload is called beside these.
pub const BEFORE: &str = "before the load";

impl Beside {
    /// Runs the load, and the workload with it and after it.
    ///
    /// # Errors
    /// When one of the runs could not be made.
    pub fn run(target: &Target, load: &str, url: &str, quick: bool) -> Result<Self, String> {
        // Each has a seed of its own, so that both write new keys.
        let load_alone = engine::run(&target.load(load, url, quick, 2))?;
        let (load, beside) = thread::scope(|scope| {
            let load = scope.spawn(|| engine::run_silently(&target.load(load, url, quick, 3)));
            let beside = engine::run(&target.again(false).arguments(url, quick));
            (load.join().unwrap_or_else(|_| Err("the load's thread panicked".to_owned())), beside)
        });
        let (load, beside) = (load?, beside?);
        let after = engine::run(&target.again(true).arguments(url, quick))?;
        Ok(Self { load_alone, load, beside, after })
    }

    /// All of them, those of the workload first.
    pub fn runs(&self) -> [Run<'_>; 4] {
        let run = |key, title, is_load, measured| Run { key, title, is_load, measured };
        [
            run("beside", "beside the load", false, &self.beside),
            run("after", "after the load", false, &self.after),
            run("load_alone", "the load alone", true, &self.load_alone),
            run("load", "the load beside it", true, &self.load),
        ]
    }

    /// The same for changing them.
    pub fn runs_mut(&mut self) -> [&mut Measured; 4] {
        [&mut self.beside, &mut self.after, &mut self.load_alone, &mut self.load]
    }
}
