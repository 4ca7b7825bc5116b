//! `scribe verify --key-map`: a second pass over verified segments, in order, with the map in a temporary directory.

use std::{
    env,
    path::Path,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use base::env::real::real_env;
use store::segment::Segment;
use types::error::{Error, Result};
use verify::{
    Report,
    heads::{Fault, HeadCheck, Tally},
};

use super::{VerifyArgs, failure};
use crate::{Failure, bar};

/// Refuses to put the map into the directory that is verified.
pub(super) fn check_place(verified: &Path) -> Result<(), Failure> {
    match (env::temp_dir().canonicalize(), verified.canonicalize()) {
        (Ok(temporary), Ok(verified)) if temporary.starts_with(&verified) => Err(Failure::Usage(format!(
            "--key-map writes temporary files, but {} is inside the directory being verified: set TMPDIR to another directory",
            temporary.display()
        ))),
        _ => Ok(()),
    }
}

/// Checks every head in the segments of `report`, which `segment` opens by number.
pub(super) fn check(
    args: &VerifyArgs,
    report: &Report,
    segment: impl Fn(u64) -> Result<Segment>,
) -> Result<Tally, Failure> {
    let dir = tempfile::Builder::new().prefix("scribe-key-map-").tempdir();
    let dir = dir.map_err(|error| no_verdict(&Error::io("creating a temporary directory", &error)))?;
    let mut check =
        HeadCheck::begin(&real_env(), dir.path(), &args.accept_head).map_err(|error| no_verdict(&error))?;
    let done = AtomicU64::new(0);
    let tick = || done.store(done.load(Relaxed) + 1, Relaxed);
    bar::watched(Some(report.records.0), "records mapped", &done, || {
        (0..report.segments).try_for_each(|number| {
            check.push_segment(&segment(number).map_err(failure)?, tick).map_err(|fault| match fault {
                Fault::FalseHead(why) => Failure::Failed(why),
                Fault::Local(error) => no_verdict(&error),
            })
        })
    })?;
    Ok(check.tally().clone())
}

fn no_verdict(error: &Error) -> Failure {
    Failure::Undecided(format!(
        "cannot tell whether the key map's heads are correct: {error}; the map is built in TMPDIR"
    ))
}
