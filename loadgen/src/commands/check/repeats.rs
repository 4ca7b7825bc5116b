//! How often a target is run, and which of its runs count. Pure.
//!
//! A first run that reaches all bounds settles the target. Otherwise the median of three to five runs does, for each bound.

use super::{bounds::BoundKind, judge::Finding};

const RUNS_MIN: usize = 3;
const RUNS_MAX: usize = 5;

/// Whether a bound is not reached although the machine is fast enough for it.
pub fn is_in_doubt(finding: &Finding) -> bool {
    finding.fails() || finding.kind != BoundKind::Promise && !finding.reached()
}

/// For each bound, the run with the median finding. Of two middle ones it is the worse.
pub fn median_runs(runs: &[&[Finding]]) -> Vec<usize> {
    let median = |bound: usize| {
        let mut order = Vec::from_iter(runs.iter().map(|findings| &findings[bound]).enumerate());
        order.sort_by(|(_, a), (_, b)| {
            a.fails().cmp(&b.fails()).then(b.margin(b.bound).total_cmp(&a.margin(a.bound)))
        });
        order[order.len() / 2].0
    };
    (0..runs.first().map_or(0, |findings| findings.len())).map(median).collect()
}

/// Whether no further run is needed.
pub fn is_settled(runs: &[&[Finding]]) -> bool {
    let failures = |bound: usize| runs.iter().filter(|findings| findings[bound].fails()).count();
    let most = (0..runs[0].len()).map(failures).max().unwrap_or(0);
    match runs {
        [only] => !only.iter().any(is_in_doubt),
        _ => runs.len() >= RUNS_MIN && (2 * most < runs.len() || 2 * most > RUNS_MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::check::bounds::What;

    #[test]
    fn one_lucky_or_unlucky_run_decides_nothing_after_a_miss() {
        for (rates, count, median) in [
            ([110, 0, 0, 0, 0], 1, 110),
            ([50, 120, 110, 0, 0], 3, 110),
            ([50, 60, 70, 200, 200], 3, 60),
            ([50, 120, 60, 70, 200], 4, 60),
            ([50, 60, 130, 120, 110], 5, 110),
            ([50, 60, 130, 120, 70], 5, 70),
        ] {
            let findings =
                rates.map(|rate| [Finding::new(What::RecordsPerSec, f64::from(rate), 100.0, None)]);
            let runs = findings.each_ref().map(|findings| &findings[..]);
            assert_eq!((1..=RUNS_MAX).find(|count| is_settled(&runs[..*count])), Some(count), "{rates:?}");
            assert_eq!(rates[median_runs(&runs[..count])[0]], median);
        }
    }
}
