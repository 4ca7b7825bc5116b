//! Which settings are measured next, and which of them have won. It starts no node: the caller measures.
//!
//! Settings race against the baseline in interleaved rounds, and those that show no gain drop out. Of many settings one
//! wins by luck now and then, so the winners are measured again, together and in new rounds.

use super::{
    settings::Setting,
    trial::{Figures, Goal},
};
use crate::measure::statistics::{GAIN_MIN, Gain, ROUNDS_MIN};

/// The share of the time after which the race ends and the confirmation begins.
const RACE_SHARE: f64 = 0.7;
/// The race also ends in time for the shortest confirmation, with one trial to spare.
const CONFIRMATION_TRIALS: usize = 2 * ROUNDS_MIN + 1;
/// A candidate that is so many times better is worth a confirmation even if the race has not proved it.
const PROMISING: f64 = 1.1;

/// What measures for a search.
pub trait Bench {
    /// One trial with these settings over the baseline.
    fn measure(&mut self, settings: &[Setting]) -> Result<Figures, String>;
    /// Whether one more trial ends within this share of the time.
    fn has_time(&self, share: f64) -> bool;
    /// About how many more trials do.
    fn trials_left(&self, share: f64) -> usize;
}

/// Settings, and what was measured of them.
#[derive(Debug)]
pub struct Candidate {
    pub settings: Vec<Setting>,
    /// Its figures and the baseline's, in each round.
    pub rounds: Vec<(Figures, Figures)>,
    /// Why a trial failed.
    pub failure: Option<String>,
    /// The time was too short for all, and others did better in the first round.
    pub is_dropped: bool,
}

impl Candidate {
    pub const fn new(settings: Vec<Setting>) -> Self {
        Self { settings, rounds: Vec::new(), failure: None, is_dropped: false }
    }

    /// `None` after too few rounds, or a failure.
    pub fn gain(&self, goal: Goal) -> Option<Gain> {
        let ratios: Vec<f64> = self.rounds.iter().map(|(own, baseline)| goal.ratio(own, baseline)).collect();
        Gain::of(&ratios).filter(|_| self.failure.is_none())
    }

    /// The geometric mean of its rounds; 0 without any, or after a failure.
    fn ratio(&self, goal: Goal) -> f64 {
        if self.rounds.is_empty() || self.failure.is_some() {
            return 0.0;
        }
        let logs = self.rounds.iter().map(|(own, baseline)| goal.ratio(own, baseline).ln());
        (logs.sum::<f64>() / self.rounds.len() as f64).exp()
    }

    fn is_racing(&self, goal: Goal) -> bool {
        self.failure.is_none() && !self.is_dropped && self.gain(goal).is_none_or(|gain| gain.mean >= GAIN_MIN)
    }
}

/// What a search has found.
#[derive(Debug)]
pub struct Found {
    pub tried: Vec<Candidate>,
    /// The winners together, measured anew.
    pub together: Option<Candidate>,
}

impl Found {
    /// The candidate that has gained most, and its gain, however few its rounds were.
    pub fn best(&self, goal: Goal) -> Option<(&Candidate, f64)> {
        let gains =
            self.tried.iter().chain(&self.together).map(|candidate| (candidate, candidate.ratio(goal) - 1.0));
        gains.max_by(|(_, a), (_, b)| a.total_cmp(b)).filter(|(_, gain)| *gain >= GAIN_MIN)
    }
}

/// Races the settings for at most so many rounds, and confirms the winners.
///
/// # Errors
/// A trial of the baseline failed.
pub fn search<B: Bench>(
    goal: Goal,
    settings: Vec<Vec<Setting>>,
    rounds: usize,
    bench: &mut B,
) -> Result<Found, String> {
    let mut tried: Vec<Candidate> = settings.into_iter().map(Candidate::new).collect();
    for number in 0..rounds {
        let reserves = number == 0 || tried.iter().any(|candidate| candidate.ratio(goal) >= PROMISING);
        let has_time = |bench: &B| {
            bench.has_time(RACE_SHARE) && (!reserves || bench.trials_left(1.0) >= CONFIRMATION_TRIALS)
        };
        let racing = tried.iter_mut().filter(|candidate| candidate.is_racing(goal)).collect();
        round(racing, number, has_time, bench)?;
        if number == 0 {
            // Each further round also measures the baseline.
            keep_best(
                goal,
                &mut tried,
                (bench.trials_left(RACE_SHARE) / (ROUNDS_MIN - 1)).saturating_sub(1).max(1),
            );
        }
    }
    let winners = winners(goal, &tried);
    let mut together = (!winners.is_empty()).then(|| Candidate::new(winners));
    for number in 0..rounds {
        round(
            together.iter_mut().filter(|all| all.failure.is_none()).collect(),
            number,
            |bench| bench.has_time(1.0),
            bench,
        )?;
    }
    Ok(Found { tried, together })
}

/// Leaves so many candidates in the race, by their first round.
fn keep_best(goal: Goal, tried: &mut [Candidate], count: usize) {
    let mut racing: Vec<&mut Candidate> =
        tried.iter_mut().filter(|candidate| candidate.is_racing(goal)).collect();
    racing.sort_by(|a, b| b.ratio(goal).total_cmp(&a.ratio(goal)));
    racing.into_iter().skip(count).for_each(|candidate| candidate.is_dropped = true);
}

/// Measures the baseline and each candidate once. The order turns with the round's number, so none is always first.
///
/// # Errors
/// The trial of the baseline failed.
pub fn round<B: Bench>(
    mut candidates: Vec<&mut Candidate>,
    number: usize,
    has_time: impl Fn(&B) -> bool,
    bench: &mut B,
) -> Result<(), String> {
    if candidates.is_empty() {
        return Ok(());
    }
    let places = candidates.len() + 1;
    let (mut baseline, mut measured) = (None, Vec::new());
    for place in (0..places).map(|turn| (turn + number) % places) {
        if !has_time(bench) {
            break;
        }
        match place.checked_sub(1) {
            None => baseline = Some(bench.measure(&[])?),
            Some(at) => measured.push((at, bench.measure(&candidates[at].settings))),
        }
    }
    for (at, figures) in measured {
        match figures {
            Ok(figures) => candidates[at].rounds.extend(baseline.map(|baseline| (figures, baseline))),
            Err(why) => candidates[at].failure = Some(why),
        }
    }
    Ok(())
}

/// The best value of each key that has a real gain; without any, the best candidate if it is promising.
fn winners(goal: Goal, tried: &[Candidate]) -> Vec<Setting> {
    let gains = tried.iter().filter_map(|candidate| Some((candidate.gain(goal)?, candidate)));
    let mut real: Vec<_> = gains.filter(|(gain, _)| gain.is_real()).collect();
    real.sort_by(|(a, _), (b, _)| b.mean.total_cmp(&a.mean));
    let mut winners: Vec<Setting> = Vec::new();
    for setting in real.iter().flat_map(|(_, candidate)| &candidate.settings) {
        if winners.iter().all(|winner| winner.key != setting.key) {
            winners.push(setting.clone());
        }
    }
    let best = tried.iter().max_by(|a, b| a.ratio(goal).total_cmp(&b.ratio(goal)));
    match best.filter(|best| winners.is_empty() && best.ratio(goal) >= PROMISING) {
        Some(best) => best.settings.clone(),
        None => winners,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A machine that gets slower with each trial, and on which a setting's value is its effect in percent.
    struct Drifting {
        trials: u32,
        trials_max: u32,
    }

    impl Bench for Drifting {
        fn measure(&mut self, settings: &[Setting]) -> Result<Figures, String> {
            self.trials += 1;
            let mut rate = 1_000.0 - f64::from(self.trials);
            for setting in settings {
                rate *= setting.value.parse::<f64>().map_err(|_| "the node did not start")? / 100.0;
            }
            Ok([rate; 4])
        }

        fn has_time(&self, share: f64) -> bool {
            f64::from(self.trials + 1) <= f64::from(self.trials_max) * share
        }

        fn trials_left(&self, share: f64) -> usize {
            (f64::from(self.trials_max) * share - f64::from(self.trials)) as usize
        }
    }

    fn found(values: &[(&str, &str)], trials_max: u32) -> Found {
        let settings =
            values.iter().map(|&(key, value)| vec![Setting { key: key.into(), value: value.into() }]);
        let mut bench = Drifting { trials: 0, trials_max };
        let found = search(Goal::Throughput, settings.collect(), 6, &mut bench).unwrap();
        assert!(bench.trials <= trials_max);
        found
    }

    #[test]
    fn the_best_value_of_each_key_is_confirmed_with_the_others() {
        let values = [("a", "120"), ("a", "150"), ("b", "100"), ("c", "60"), ("d", "broken"), ("e", "110")];
        let Found { tried, together } = found(&values, 100);
        let rounds: Vec<usize> = tried.iter().map(|candidate| candidate.rounds.len()).collect();
        assert_eq!(rounds, [6, 6, 3, 3, 0, 6], "what shows no gain drops out");
        let together = together.unwrap();
        assert_eq!(
            together.settings.iter().map(ToString::to_string).collect::<Vec<_>>(),
            ["a = 150", "e = 110"]
        );
        assert!((together.gain(Goal::Throughput).unwrap().mean - 0.65).abs() < 0.01);
    }

    /// On a slow disk, nine candidates took all the time before any had three rounds.
    #[test]
    fn with_little_time_the_best_of_the_first_round_are_confirmed() {
        let mut values = [("a", "100"); 9];
        values[5] = ("b", "200");
        for (values, trials) in [(&values[..], 26), (&values[..], 14), (&values[5..6], 9)] {
            assert!(
                found(values, trials).together.unwrap().gain(Goal::Throughput).unwrap().is_real(),
                "{trials}"
            );
        }
    }

    #[test]
    fn nothing_wins_without_a_gain_or_without_time() {
        assert!(found(&[("a", "100"), ("b", "90")], 100).together.is_none());
        assert!(found(&[("a", "200")], 7).together.and_then(|all| all.gain(Goal::Throughput)).is_none());
    }

    #[test]
    fn when_time_runs_out_the_best_so_far_is_known() {
        let unconfirmed = found(&[("a", "200")], 7);
        let (best, gain) = unconfirmed.best(Goal::Throughput).unwrap();
        assert!(best.settings[0].key == "a" && gain > 0.9, "{gain}");
        assert!(found(&[("a", "100"), ("b", "90")], 100).best(Goal::Throughput).is_none());
    }
}
