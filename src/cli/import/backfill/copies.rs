//! Finds inputs that would be stored whole although they look like an edited or shortened copy of another file.

use hashbrown::{HashMap, HashSet};

use super::{
    known::Known,
    plan::{Step, name},
    scan::Input,
    warnings::Warnings,
};
use crate::Failure;

/// An input that would repeat this many events of another file is refused.
pub(super) const COPY_EVENTS_MIN: u64 = 1_000;
/// The lengths of the prefixes that are remembered of every file. A shorter match may be a banner, and gets a warning.
pub(super) const SAMPLE_EVENTS: [u64; 2] = [50, COPY_EVENTS_MIN];

pub(super) fn check(
    inputs: &[Input],
    steps: &[Step],
    known: &Known,
    warnings: &mut Warnings,
) -> Result<(), Failure> {
    let present: HashSet<u64> = (inputs.iter().zip(steps))
        .filter_map(|(input, step)| match step {
            Step::Send { file, .. } => *file,
            _ => known.marks.get(&input.source.all).map(|(mark, _)| mark.file),
        })
        .collect();
    let (mut samples, mut newest_at_path) = (HashMap::new(), HashMap::new());
    for end in known.ends.values().flatten() {
        let stored = end.source.samples.iter().filter(|sample| sample.events <= end.stored.events);
        samples.extend(stored.map(|sample| (*sample, &end.source)));
        let newest = newest_at_path.entry((&end.source.path, &end.source.member)).or_insert(end.file);
        *newest = end.file.max(*newest);
    }
    for (input, step) in inputs.iter().zip(steps) {
        let Step::Send { file: None, .. } = step else { continue };
        let source = &input.source;
        let shared =
            source.samples.iter().rev().find_map(|sample| Some((sample.events, *samples.get(sample)?)));
        match shared {
            Some((events @ COPY_EVENTS_MIN.., other)) => {
                return Err(Failure::Usage(format!(
                    "{}: its first {events} events are the same as in {}, so one file is an edited or shortened copy of \
                     the other. Exclude the copy, or import it alone with --again to store all of it. Nothing was \
                     written",
                    input.name(),
                    name(other)
                )));
            }
            Some((events, other)) => warnings.add(
                &input.name(),
                &format!(
                    "its first {events} events or more are also in {:?}, and are stored again",
                    name(other)
                ),
            ),
            None if newest_at_path
                .get(&(&source.path, &source.member))
                .is_some_and(|old| !present.contains(old)) =>
            {
                let warning =
                    "this path was imported before with different content, so the entire file is imported";
                warnings.add(&input.name(), warning);
            }
            None => {}
        }
        samples.extend(source.samples.iter().map(|sample| (*sample, source)));
    }
    Ok(())
}
