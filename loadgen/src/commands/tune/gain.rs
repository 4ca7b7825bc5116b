//! Whether one setup is better than another, from rounds in which both were measured in turn. Pure.
//!
//! Each round gives a ratio, which cancels the machine's slow drift. The noise is the 95 % confidence interval of the
//! mean logarithm of these ratios, by Student's t.

/// Rounds below which nothing is said about noise.
pub const ROUNDS_MIN: usize = 3;
/// A smaller gain is not worth a setting, however certain it is.
pub const GAIN_MIN: f64 = 0.03;
/// The 97.5th percentile of Student's t for 2 to 9 degrees of freedom. The last one errs on the safe side for more.
const T: [f64; 8] = [4.303, 3.182, 2.776, 2.571, 2.447, 2.365, 2.306, 2.262];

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

/// The median, the least and the greatest; `None` of no values.
pub fn spread(values: impl Iterator<Item = f64>) -> Option<[f64; 3]> {
    let mut sorted: Vec<f64> = values.collect();
    sorted.sort_by(f64::total_cmp);
    let (least, greatest) = (*sorted.first()?, *sorted.last()?);
    Some([sorted[(sorted.len() - 1) / 2].midpoint(sorted[sorted.len() / 2]), least, greatest])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::workload::random::Random;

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
    fn noise_is_seldom_taken_for_a_gain() {
        let rng = &mut Random::new(1, 0);
        let mut ratio = || (1.0 + rng.unit()) / (1.0 + rng.unit());
        let fooled = (0..1_000).filter(|_| Gain::of(&[(); 5].map(|()| ratio())).unwrap().is_real()).count();
        assert!(fooled < 50, "{fooled}");
    }

    #[test]
    fn a_spread_has_the_median_first() {
        assert_eq!(spread([9.0, 1.0, 2.0].into_iter()), Some([2.0, 1.0, 9.0]));
        assert_eq!(spread([9.0, 1.0, 2.0, 4.0].into_iter()), Some([3.0, 1.0, 9.0]));
        assert_eq!(spread(std::iter::empty()), None);
    }
}
