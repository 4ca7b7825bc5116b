//! The two tests that tell a difference from noise. Pure.
//!
//! [`Gain`] is for rounds in which two setups were measured in turn, and needs only three. Each round gives a ratio, which cancels
//! the machine's slow drift. The noise is the 95 % confidence interval of the mean logarithm of these ratios, by Student's t. One
//! disturbed round can hide a gain from it, which costs no more than advice.
//!
//! [`is_above`] is for saved runs, where a hidden loss would pass a CI job. It is the Mann-Whitney test, which goes by ranks, so
//! a disturbed run counts once however slow it was. It needs ten runs a side.

/// Rounds below which nothing is said about noise.
pub const ROUNDS_MIN: usize = 3;
/// A smaller gain is not worth a setting, however certain it is.
pub const GAIN_MIN: f64 = 0.03;
/// The 97.5th percentile of Student's t for 2 to 9 degrees of freedom. The last one errs on the safe side for more.
const T: [f64; 8] = [4.303, 3.182, 2.776, 2.571, 2.447, 2.365, 2.306, 2.262];

/// Runs on each side below which [`is_above`] could not outweigh a disturbed one.
pub const RANKED_RUNS_MIN: usize = 10;
/// The 97.5th percentile of the normal distribution.
const Z: f64 = 1.96;

/// How much better, as a share: 0.25 is a rate of 1.25 times the baseline's, or a cost of 1 / 1.25 times.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Gain {
    pub mean: f64,
    pub low: f64,
    pub high: f64,
}

impl Gain {
    /// From each round's ratio, in which more than 1 is better. `None` for too few rounds.
    pub fn of(ratios: &[f64]) -> Option<Self> {
        let t = T[ratios.len().checked_sub(ROUNDS_MIN)?.min(T.len() - 1)];
        let (logs, count) = (ratios.iter().map(|ratio| ratio.ln()), ratios.len() as f64);
        let mean = logs.clone().sum::<f64>() / count;
        let variance = logs.map(|log| (log - mean).powi(2)).sum::<f64>() / (count - 1.0);
        let noise = t * (variance / count).sqrt();
        Some(Self { mean: mean.exp_m1(), low: (mean - noise).exp_m1(), high: (mean + noise).exp_m1() })
    }

    /// Whether the gain is worth having, and is no noise.
    pub fn is_real(self) -> bool {
        self.mean >= GAIN_MIN && self.low > 0.0
    }

    /// The same as the change of a cost: a gain of 25 % is 20 % less.
    pub fn of_cost(self) -> Self {
        let [mean, low, high] = [self.mean, self.high, self.low].map(|gain| (1.0 + gain).recip() - 1.0);
        Self { mean, low, high }
    }

    pub fn text(self) -> String {
        let [mean, low, high] = [self.mean, self.low, self.high].map(|share| share * 100.0);
        format!("{mean:+.0}% ({low:+.0} to {high:+.0})")
    }
}

/// Whether `high` lies above `low` so consistently that chance does that once in forty times at most. `None` for too few values.
pub fn is_above(high: &[f64], low: &[f64]) -> Option<bool> {
    if high.len().min(low.len()) < RANKED_RUNS_MIN {
        return None;
    }
    let mut all = [high, low].concat();
    all.sort_by(f64::total_cmp);
    // Equal values share their ranks. Ranks count from the middle, so that chance makes them add up to zero.
    let rank = |value: &f64| {
        let (below, up_to) =
            (all.partition_point(|other| other < value), all.partition_point(|other| other <= value));
        ((below + up_to) as f64 - all.len() as f64) / 2.0
    };
    let (count, pairs) = (all.len() as f64, high.len() as f64 * low.len() as f64);
    let variance = pairs * all.iter().map(|value| rank(value).powi(2)).sum::<f64>() / (count * (count - 1.0));
    Some(high.iter().map(rank).sum::<f64>() - 0.5 > Z * variance.sqrt())
}

/// The median, the least and the greatest; `None` of no values.
pub fn spread(values: impl Iterator<Item = f64>) -> Option<[f64; 3]> {
    let mut sorted: Vec<f64> = values.collect();
    sorted.sort_by(f64::total_cmp);
    let (least, greatest) = (*sorted.first()?, *sorted.last()?);
    Some([sorted[(sorted.len() - 1) / 2].midpoint(sorted[sorted.len() / 2]), least, greatest])
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use crate::engine::workload::random::Random;

    /// In what percentage of 2,000 seeded experiments something happens. Each has two sides with the rates of so many runs, which
    /// scatter by the share `noise` around the side's rate. So many first runs of a side are disturbed, to a quarter.
    pub fn percent_of(
        runs: usize,
        noise: f64,
        sides: [(f64, usize); 2],
        happens: impl Fn([Vec<f64>; 2]) -> bool,
    ) -> f64 {
        let rng = &mut Random::new(1, 0);
        let mut simulated = |(rate, disturbed): (f64, usize)| {
            let run = |number| {
                let normal = (0..12).map(|_| rng.unit()).sum::<f64>() - 6.0;
                rate * (noise * normal).exp() * if number < disturbed { 0.25 } else { 1.0 }
            };
            Vec::from_iter((0..runs).map(run))
        };
        (0..2_000).filter(|_| happens(sides.map(&mut simulated))).count() as f64 / 20.0
    }

    #[test]
    fn paired_rounds_seldom_invent_a_gain_and_miss_one_only_in_noise() {
        // Rounds, the true ratio, the noise, disturbed rounds of the baseline, and the percentage of wrong answers.
        for (rounds, ratio, noise, disturbed, wrong) in [
            (3, 1.0, 0.05, 0, 0.0..3.5),
            (3, 1.0, 0.3, 0, 0.0..3.5),
            (10, 1.0, 0.3, 0, 0.0..3.5),
            (3, 1.0, 0.05, 1, 0.0..1.0),
            (3, 1.5, 0.05, 0, 0.0..2.0),
            (10, 1.2, 0.05, 0, 0.0..1.0),
            // What three rounds cannot do.
            (3, 1.2, 0.05, 0, 25.0..45.0),
            (3, 1.5, 0.05, 1, 99.0..101.0),
        ] {
            let percent = percent_of(rounds, noise, [(ratio, 0), (1.0, disturbed)], |[own, baseline]| {
                let ratios = Vec::from_iter(own.iter().zip(baseline).map(|(own, baseline)| own / baseline));
                Gain::of(&ratios).unwrap().is_real() != (ratio > 1.0)
            });
            assert!(
                wrong.contains(&percent),
                "{rounds} rounds, {ratio}, noise {noise}, {disturbed} disturbed: {percent}%"
            );
        }
    }

    #[test]
    fn ranks_seldom_invent_a_difference_and_outweigh_disturbed_runs() {
        // The true ratio, the noise, disturbed runs of the better side, and the highest percentage of wrong answers.
        for (ratio, noise, disturbed, wrong_max) in [
            (1.0, 0.05, 0, 3.5),
            (1.0, 1.0, 0, 3.5),
            (1.0, 0.1, 1, 3.5),
            (2.0, 0.1, 2, 0.1),
            (2.0, 0.2, 1, 0.5),
        ] {
            let percent = percent_of(10, noise, [(ratio, disturbed), (1.0, 0)], |[high, low]| {
                is_above(&high, &low) != Some(ratio > 1.0)
            });
            assert!(percent <= wrong_max, "{ratio}, noise {noise}, {disturbed} disturbed: {percent}%");
        }
    }

    /// Tables of the Mann-Whitney test allow 23 reversed pairs for ten values a side.
    #[test]
    fn ranks_agree_with_the_tables_and_equal_values_decide_nothing() {
        let low = Vec::from_iter((0..10).map(f64::from));
        let with = |third: f64| {
            is_above(&[&[-2.0, -1.0, third][..], &[10.0, 11.0, 12.0, 13.0, 14.0, 15.0, 16.0]].concat(), &low)
        };
        assert_eq!((with(6.5), with(5.5)), (Some(true), Some(false)));
        assert_eq!((is_above(&[0.0; 10], &[0.0; 10]), is_above(&[9.0; 9], &[0.0; 10])), (Some(false), None));
    }

    #[test]
    fn a_gain_has_to_be_both_certain_and_large_enough() {
        let is_real = |ratios: &[f64]| Gain::of(ratios).is_some_and(Gain::is_real);
        assert!(is_real(&[1.2, 1.25, 1.18]));
        assert!(!is_real(&[1.2, 1.25]), "too few rounds");
        assert!(!is_real(&[1.9, 0.9, 1.2]), "noise");
        assert!(!is_real(&[1.01; 20]), "too small");
        assert!(!is_real(&[0.5; 5]), "a loss");
        assert_eq!(Gain::of(&[1.25; 3]).unwrap().text(), "+25% (+25 to +25)");
        assert_eq!(Gain { mean: 0.72, low: 0.25, high: 1.0 }.of_cost().text(), "-42% (-50 to -20)");
    }

    #[test]
    fn a_spread_has_the_median_first() {
        assert_eq!(spread([9.0, 1.0, 2.0].into_iter()), Some([2.0, 1.0, 9.0]));
        assert_eq!(spread([9.0, 1.0, 2.0, 4.0].into_iter()), Some([3.0, 1.0, 9.0]));
        assert_eq!(spread(std::iter::empty()), None);
    }
}
