//! The one judge of runs: whether latency and failures stayed within their bounds. Pure.

use std::time::Duration;

use clap::Args;

use crate::{
    args::text::{percent, time},
    measure::measured::Measured,
    report::{self, units},
};

/// Without `--failed-max`, a run misses only if most of it failed, so a drill with a short failover passes.
const FAILED_PERCENT_MAX: f64 = 50.0;

#[derive(Clone, Copy, Debug, Default, Args)]
pub struct Thresholds {
    /// Exit with 1 if the p99 latency of reads, writes or searches is higher. A sweep looks for the highest rate within it [default: none;
    /// in a sweep 10ms, or 1s for events and bulk].
    #[arg(long, value_name = "TIME", value_parser = time, help_heading = "Threshold options")]
    pub p99_max: Option<Duration>,
    /// Exit with 1 if a larger percentage of the requests fails, or requests only fail for a larger percentage of the time
    /// [default: 50, or 0 in a sweep].
    #[arg(long, value_name = "PERCENT", value_parser = percent, help_heading = "Threshold options")]
    pub failed_max: Option<f64>,
}

impl Thresholds {
    /// Each bound that the run has missed, in words.
    pub fn misses(&self, measured: &Measured) -> Vec<String> {
        let most = self.failed_max.unwrap_or(FAILED_PERCENT_MAX);
        let failed = |share: f64, what: &str, why: Option<String>| {
            let (percent, why) = (units::three_digits(share * 100.0), why.unwrap_or_default());
            (share * 100.0 > most)
                .then(|| format!("{percent}% of {what}, above {most}% (--failed-max); {why}"))
        };
        let why = match measured.misses_its_rate() {
            true => Some(format!("most requests were not sent: {}", report::why_not_sent(measured))),
            false => measured.most_frequent_failure().map(|kind| format!("the most frequent: {kind}")),
        };
        let requests = failed(measured.failed_share(), "the requests failed", why.clone());
        let time = || failed(measured.failed_time_share(), "the time passed without any success", why);
        let searches = measured.searches.as_ref().and_then(|searches| {
            failed(searches.failed_share(), "the searches failed", searches.first_failure.clone())
        });
        let runs = std::iter::once(("", measured))
            .chain(measured.quiet.as_deref().map(|quiet| ("quiet senders' ", quiet)));
        let latencies = runs.flat_map(|(whose, run)| run.kinds().map(move |kind| (whose, kind)));
        let searched = measured
            .searches
            .iter()
            .filter_map(|searches| Some(("", ("searches", searches.answered.as_ref()?))));
        let latencies = latencies.chain(searched).filter_map(|(whose, (name, operations))| {
            let p99_us = operations.latency_us.value_at_quantile(0.99);
            let bound = self.p99_max.filter(|bound| u128::from(p99_us) > bound.as_micros())?;
            let (at_least, p99) =
                (if operations.failed > 0 { "at least " } else { "" }, units::micros(p99_us));
            Some(format!(
                "p99 of {whose}{name} is {at_least}{p99}, above {} (--p99-max)",
                units::seconds(bound.as_secs_f64())
            ))
        });
        // Senders that do not wait for each other would have had such a p99.
        let pause = measured
            .hidden_pause()
            .zip(self.p99_max)
            .filter(|(pause, bound)| *pause > *bound + measured.elapsed / 100);
        let pause = pause.map(|(pause, _)| {
            format!("nothing succeeded for {}, longer than --p99-max", units::seconds(pause.as_secs_f64()))
        });
        requests.or_else(time).into_iter().chain(latencies).chain(pause).chain(searches).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        measure::measured::{Searches, Tick},
        report::tests::{measured, tick},
    };

    #[test]
    fn only_a_run_that_mostly_failed_misses_by_default() {
        let misses = |run: &Measured, failed_max| Thresholds { failed_max, p99_max: None }.misses(run);
        let mut run = measured();
        assert_eq!((misses(&run, None).len(), misses(&run, Some(0.0)).len()), (0, 1));
        run.refused.insert("503 overloaded".to_owned(), 50_000);
        assert!(
            misses(&run, None)[0].starts_with("94.3% of the requests failed"),
            "{:?}",
            misses(&run, None)
        );
        assert!(misses(&run, Some(95.0)).is_empty());
    }

    #[test]
    fn a_dead_server_fails_a_closed_loop_and_a_slow_one_does_not() {
        let run = |failed, silent_from| {
            let second = |n| if n < silent_from { tick(n, 1_000) } else { Tick { failed, ..tick(n, 0) } };
            Measured {
                timeline: (0..10).map(second).collect(),
                elapsed: Duration::from_secs(10),
                precondition_failed: 0,
                ..measured()
            }
        };
        let misses = [run(1, 2), run(1, 8), run(0, 2)].map(|run| Thresholds::default().misses(&run).len());
        assert_eq!(misses, [1, 0, 0]);
        let bounded = Thresholds { p99_max: Some(Duration::from_millis(500)), failed_max: None };
        assert_eq!(bounded.misses(&run(0, 8)), ["nothing succeeded for 2.00 s, longer than --p99-max"]);
    }

    #[test]
    fn the_bound_on_latency_holds_for_each_kind() {
        let misses =
            Thresholds { p99_max: Some(Duration::from_micros(1_500)), failed_max: None }.misses(&measured());
        assert_eq!(misses, ["p99 of reads is 2.08 ms, above 1.50 ms (--p99-max)"]);
        let mut slow = measured().reads.unwrap();
        slow.latency_us.record_n(3_000_000, 1_000).unwrap();
        let searches = Some(Searches { answered: Some(slow), failed: 0, empty: 0, first_failure: None });
        let bounded = Thresholds { p99_max: Some(Duration::from_secs(2)), failed_max: None };
        let misses = bounded.misses(&Measured { searches, ..measured() });
        assert!(misses.len() == 1 && misses[0].starts_with("p99 of searches is 3.0"), "{misses:?}");
    }
}
