//! A server's histogram of one stage, and its quantiles.

/// A stage's histogram over the run.
#[derive(Clone, Debug, PartialEq)]
pub struct StageTimes {
    pub name: String,
    pub count: u64,
    pub sum_seconds: f64,
    /// Upper bounds in seconds, ascending, the last infinite, each with how many were at most that long.
    pub cumulative: Vec<(f64, u64)>,
}

/// Where in a histogram something lies: above `low` seconds, at most at `high`, which may be infinite.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Bucket {
    pub low: f64,
    pub high: f64,
    /// How far into it, of its items.
    pub share: f64,
}

impl StageTimes {
    /// A stage that nothing has passed.
    #[must_use]
    pub fn empty(name: &str) -> Self {
        Self { name: name.to_owned(), count: 0, sum_seconds: 0.0, cumulative: Vec::new() }
    }

    /// What happened between two readings of one histogram. A server that has started anew in between
    /// counts from zero again: then it is what happened since that start.
    #[must_use]
    pub fn between(before: Option<&Self>, after: Self) -> Self {
        let Some(before) = before.filter(|before| before.count <= after.count) else { return after };
        let earlier = |bound: f64| before.cumulative.iter().find(|(b, _)| *b == bound).map_or(0, |(_, n)| *n);
        // The counters of one reading are not taken at one instant, so that differences may fall.
        let mut least = 0;
        let cumulative = after
            .cumulative
            .iter()
            .map(|&(bound, count)| {
                least = count.saturating_sub(earlier(bound)).max(least);
                (bound, least)
            })
            .collect();
        Self {
            name: after.name,
            count: after.count - before.count,
            sum_seconds: (after.sum_seconds - before.sum_seconds).max(0.0),
            cumulative,
        }
    }

    /// The bucket that this share of the items ends in; `None` when there were none.
    #[must_use]
    pub fn quantile_bucket(&self, quantile: f64) -> Option<Bucket> {
        let total = self.cumulative.last().map(|(_, count)| *count).filter(|count| *count > 0)?;
        let wanted = quantile.clamp(0.0, 1.0) * total as f64;
        let (mut low, mut below) = (0.0, 0);
        for &(bound, count) in &self.cumulative {
            if count > below && count as f64 >= wanted {
                let share = (wanted - below as f64) / (count - below) as f64;
                return Some(Bucket { low, high: bound, share: share.clamp(0.0, 1.0) });
            }
            (low, below) = (if bound.is_finite() { bound } else { low }, count);
        }
        None
    }

    /// The time that this share of the items did not exceed, estimated: items are taken to lie evenly
    /// within their bucket, and those beyond the last finite bound at it. `None` when there were none.
    #[must_use]
    pub fn quantile_seconds(&self, quantile: f64) -> Option<f64> {
        let Bucket { low, high, share } = self.quantile_bucket(quantile)?;
        Some(if high.is_finite() { low + (high - low) * share } else { low })
    }

    /// The mean; `None` when there were no items.
    #[must_use]
    pub fn mean_seconds(&self) -> Option<f64> {
        (self.count > 0).then(|| self.sum_seconds / self.count as f64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(count: u64, sum_seconds: f64, cumulative: &[(f64, u64)]) -> StageTimes {
        StageTimes { name: "apply".to_owned(), count, sum_seconds, cumulative: cumulative.to_vec() }
    }

    #[test]
    fn quantiles_lie_within_their_bucket() {
        let stage = times(100, 1.0, &[(0.1, 0), (0.2, 50), (0.4, 90), (f64::INFINITY, 100)]);
        let near = |quantile: f64, seconds: f64| {
            let found = stage.quantile_seconds(quantile).unwrap();
            assert!((found - seconds).abs() < 1e-9, "{quantile}: {found}, expected {seconds}");
        };
        near(0.25, 0.15);
        near(0.5, 0.2);
        near(0.7, 0.3);
        near(0.99, 0.4);
        near(1.0, 0.4);
        near(0.0, 0.1);
        assert_eq!(times(0, 0.0, &[(1.0, 0), (f64::INFINITY, 0)]).quantile_seconds(0.5), None);
        assert_eq!(times(0, 0.0, &[]).quantile_seconds(0.5), None);
        assert_eq!(times(3, 9.0, &[(f64::INFINITY, 3)]).quantile_seconds(0.5), Some(0.0));
        assert_eq!(stage.mean_seconds(), Some(0.01));
    }

    #[test]
    fn a_difference_is_what_happened_in_between() {
        let before = times(10, 1.0, &[(0.1, 4), (f64::INFINITY, 10)]);
        let after = times(25, 3.0, &[(0.1, 9), (0.2, 11), (f64::INFINITY, 25)]);
        let between = StageTimes::between(Some(&before), after.clone());
        assert_eq!(between, times(15, 2.0, &[(0.1, 5), (0.2, 11), (f64::INFINITY, 15)]));
        // A restart in between, and a server that was not there before.
        assert_eq!(StageTimes::between(Some(&after), before.clone()), before);
        assert_eq!(StageTimes::between(None, before.clone()), before);
    }

    #[test]
    fn a_difference_never_falls() {
        let before = times(10, 1.0, &[(0.1, 4), (0.2, 9), (f64::INFINITY, 10)]);
        let after = times(12, 2.0, &[(0.1, 9), (0.2, 10), (f64::INFINITY, 12)]);
        let counts: Vec<u64> =
            StageTimes::between(Some(&before), after).cumulative.into_iter().map(|(_, n)| n).collect();
        assert_eq!(counts, [5, 5, 5]);
    }
}
