//! Binary operators between the results of two metric queries.

use std::collections::BTreeMap;

use types::error::Result;

use super::{
    MetricQuery, Series, Steps,
    metric::{Join, Operator, Source},
    refusal,
    samples::{self, Budget, Vector, group_key, push_label, sort_and_merge},
};

impl MetricQuery {
    /// The result of the query, from those of its [parts](Self::parts). Call this where blocking is allowed.
    ///
    /// # Errors
    /// As [`Counter::finish`](super::Counter::finish), and if a series belongs to several of the other side.
    pub fn combine(
        &self,
        parts: &mut impl Iterator<Item = Vec<Series>>,
        steps: Steps,
        memory_max: usize,
    ) -> Result<Vec<Series>> {
        let Source::Join(join) = &self.source else { return Ok(parts.next().unwrap_or_default()) };
        let sides =
            [join.left.combine(parts, steps, memory_max)?, join.right.combine(parts, steps, memory_max)?];
        let (times, mut budget, mut keys) = (steps.times()?, Budget::new(memory_max), Vec::new());
        budget.spend(sides.iter().flatten().map(Series::memory_bytes).sum())?;
        let [left, right] = sides.map(|side| by_step(side, &times, &mut keys));
        let mut groups: Vec<_> = keys.iter().map(|key| group_key(key, &join.on)).collect();
        let group_of = sort_and_merge(&mut groups);
        let (number_of, keys) = match join.operator {
            Operator::Values(_) => (group_of.clone(), groups),
            _ => (sort_and_merge(&mut keys), keys),
        };
        samples::evaluate(&self.operations, &times, keys, budget, |step, vector| {
            *vector = join.apply(&left[step], &right[step], &group_of)?;
            vector.iter_mut().for_each(|(series, _)| *series = number_of[*series]);
            Ok(Some(left[step].len() + right[step].len()))
        })
    }
}

/// The vector of each step. Adds the keys of its series to `keys`.
fn by_step(side: Vec<Series>, times: &[i64], keys: &mut Vec<Vec<u8>>) -> Vec<Vector> {
    let mut vectors = vec![Vector::new(); times.len()];
    for Series { labels, samples } in side {
        for (time, value) in samples {
            vectors[times.partition_point(|other| *other < time)].push((keys.len(), value));
        }
        let key = keys.push_mut(Vec::new());
        labels.iter().for_each(|(name, value)| push_label(key, name.as_bytes(), value.as_bytes()));
    }
    vectors
}

impl Join {
    fn apply(&self, left: &Vector, right: &Vector, group_of: &[usize]) -> Result<Vector> {
        let [on_left, on_right] = [left, right]
            .map(|side| BTreeMap::from_iter(side.iter().map(|(series, value)| (group_of[*series], *value))));
        let partner = |(series, _): &(usize, f64)| on_right.get(&group_of[*series]);
        let samples = left.iter().copied();
        Ok(match self.operator {
            Operator::And => samples.filter(|sample| partner(sample).is_some()).collect(),
            Operator::Unless => samples.filter(|sample| partner(sample).is_none()).collect(),
            Operator::Or => samples
                .chain(right.iter().copied().filter(|(series, _)| !on_left.contains_key(&group_of[*series])))
                .collect(),
            Operator::Values(_) if on_left.len() < left.len() || on_right.len() < right.len() => {
                return Err(refusal(
                    "several series on one side of an operator have the same matching labels: group both sides by the \
                     same labels",
                ));
            }
            Operator::Values(arithmetic) => samples
                .filter_map(|sample| Some((sample.0, arithmetic.apply(sample.1, *partner(&sample)?)?)))
                .collect(),
        })
    }
}
