//! A long load in ten parts of as many records each. Pure.

use std::collections::BTreeMap;

use super::growth::OTHERS;
use crate::measure::measured::Tenth;

/// What a node had done and cost at one time. All but the memory is counted from the node's start.
#[derive(Clone, Debug)]
pub struct Sample {
    /// In seconds, on the clock of the load.
    pub at: f64,
    pub applied: u64,
    pub archived: u64,
    /// By the names of threads.
    pub cpu_secs: BTreeMap<String, f64>,
    pub rss_bytes: u64,
    pub peak_rss_bytes: u64,
    pub disk_bytes: u64,
    pub written_bytes: u64,
}

const PARTS: u32 = 10;
/// Threads that cost less than this share of all are not told apart.
const SHARE_MIN: f64 = 0.01;

/// Cuts a load that went on from `began` to `ended`. What happened between two samples is taken to have happened
/// evenly. Nothing comes of a load that wrote nothing.
pub fn tenths(mut samples: Vec<Sample>, began: f64, ended: f64) -> Vec<Tenth> {
    for sample in &mut samples {
        // The node was looked at a moment before the first record and after the last.
        sample.at = sample.at.max(began).min(ended.max(began));
    }
    // A sample that was being taken when the load ended has the last one's time, but older figures.
    while samples.len() > 2 && samples[samples.len() - 2].at >= ended {
        samples.remove(samples.len() - 2);
    }
    let (Some(first), Some(last)) = (samples.first(), samples.last()) else { return Vec::new() };
    let (from, records) = (first.applied as f64, last.applied.saturating_sub(first.applied) as f64);
    if records == 0.0 {
        return Vec::new();
    }
    let names = names(&first.cpu_secs, &last.cpu_secs);
    let when = |applied: f64| along(&samples, |sample| sample.applied as f64, |sample| sample.at, applied);
    let at = |time: f64, of: &dyn Fn(&Sample) -> f64| along(&samples, |sample| sample.at, of, time);
    let part = |n: u32| {
        let applied = from + records * f64::from(n) / f64::from(PARTS);
        let (begin, end) = (when(applied - records / f64::from(PARTS)), when(applied));
        let of_each =
            |of: &dyn Fn(&Sample) -> f64| (at(end, of) - at(begin, of)) / (records / f64::from(PARTS));
        let archived = at(end, &|sample| sample.archived as f64).min(applied);
        let seconds = (end - begin).max(1e-9);
        Tenth {
            records: applied.round() as u64,
            seconds,
            records_per_sec: records / f64::from(PARTS) / seconds,
            cpu_us: names
                .iter()
                .map(|(name, members)| {
                    let secs =
                        |sample: &Sample| members.iter().filter_map(|name| sample.cpu_secs.get(name)).sum();
                    (name.clone(), of_each(&secs) * 1e6)
                })
                .collect(),
            rss_bytes: at(end, &|sample| sample.rss_bytes as f64) as u64,
            peak_rss_bytes: at(end, &|sample| sample.peak_rss_bytes as f64) as u64,
            archive_behind_records: (applied - archived).round() as u64,
            archive_behind_secs: end - when(archived),
            disk_bytes: at(end, &|sample| sample.disk_bytes as f64) as u64,
            written_bytes_per_record: of_each(&|sample| sample.written_bytes as f64),
        }
    };
    (1..=PARTS).map(part).collect()
}

/// Under which names threads are shown, and whose time each is: those that cost most first, and last, as one, those that
/// cost next to nothing.
fn names(first: &BTreeMap<String, f64>, last: &BTreeMap<String, f64>) -> Vec<(String, Vec<String>)> {
    let cost = |name: &String| last.get(name).unwrap_or(&0.0) - first.get(name).unwrap_or(&0.0);
    let all: f64 = last.keys().map(cost).sum();
    let mut names: Vec<String> = last.keys().cloned().collect();
    names.sort_by(|a, b| cost(b).total_cmp(&cost(a)));
    let (shown, others): (Vec<_>, Vec<_>) =
        names.into_iter().partition(|name| name != OTHERS && cost(name) >= all * SHARE_MIN);
    shown.into_iter().map(|name| (name.clone(), vec![name])).chain([(OTHERS.to_owned(), others)]).collect()
}

/// The `y` that belongs to an `x` on the line through all samples, whose `x` do not fall; beyond its ends, that of the
/// end.
fn along(samples: &[Sample], x_of: impl Fn(&Sample) -> f64, y_of: impl Fn(&Sample) -> f64, x: f64) -> f64 {
    let next = samples.partition_point(|sample| x_of(sample) < x);
    match (next.checked_sub(1).and_then(|before| samples.get(before)), samples.get(next)) {
        (Some(before), Some(after)) => {
            let share = (x - x_of(before)) / (x_of(after) - x_of(before));
            y_of(before) + share * (y_of(after) - y_of(before))
        }
        (Some(end), None) | (None, Some(end)) => y_of(end),
        (None, None) => 0.0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A node that takes 100 records a second for ten seconds, then 50 for twenty, and archives 40 all the time.
    fn sample(at: f64) -> Sample {
        let applied = if at <= 10.0 { 100.0 * at } else { 1_000.0 + 50.0 * (at - 10.0) }.clamp(0.0, 2_000.0);
        Sample {
            at: 1_000.0 + at,
            applied: applied as u64,
            archived: (40.0 * at.clamp(0.0, 30.0)) as u64,
            cpu_secs: [("seal", 0.001), ("prove", 0.003), ("log", 0.000_01), (OTHERS, 0.0)]
                .map(|(name, secs)| (name.to_owned(), secs * applied))
                .into(),
            rss_bytes: 5 << 20,
            peak_rss_bytes: 6 << 20,
            disk_bytes: applied as u64 * 300,
            written_bytes: applied as u64 * 400,
        }
    }

    #[test]
    fn the_last_sample_counts_at_the_end() {
        let samples = vec![sample(0.0), Sample { at: 1_030.1, ..sample(29.0) }, sample(31.0)];
        assert_eq!(tenths(samples, 1_000.0, 1_030.0)[9].archive_behind_records, 800);
    }

    fn near(measured: f64, expected: f64) {
        assert!(
            (measured - expected).abs() <= expected.abs() * 0.01 + 1e-6,
            "{measured}, expected {expected}"
        );
    }

    #[test]
    fn a_load_is_cut_where_its_records_are_and_not_its_time() {
        // The first look is taken before the load, the last one after it.
        let samples = [-0.5, 0.2, 3.0, 7.0, 10.0, 13.0, 29.0, 30.5].map(sample);
        let tenths = tenths(samples.to_vec(), 1_000.0, 1_030.0);
        assert_eq!(tenths.len(), 10);
        for (tenth, rate) in tenths.iter().zip([[100.0; 5], [50.0; 5]].concat()) {
            near(tenth.records_per_sec, rate);
            near(tenth.seconds, 200.0 / rate);
            near(tenth.all_cpu_us(), 4_010.0);
            near(tenth.disk_bytes_per_record(), 300.0);
            near(tenth.written_bytes_per_record, 400.0);
            let names: Vec<&str> = tenth.cpu_us.iter().map(|(name, _)| name.as_str()).collect();
            assert_eq!(names, ["prove", "seal", OTHERS]);
        }
        assert_eq!((tenths[0].records, tenths[9].records), (200, 2_000));
        // After 10 s, 400 of 1,000 are archived: as many as there were after 4 s.
        assert_eq!(tenths[4].archive_behind_records, 600);
        near(tenths[4].archive_behind_secs, 6.0);
        near(tenths[9].archive_behind_secs, 30.0 - 14.0);
    }

    #[test]
    fn a_load_between_two_looks_is_even() {
        let tenths = tenths(vec![sample(0.0), sample(10.0)], 1_000.0, 1_010.0);
        assert!(tenths.iter().all(|tenth| (tenth.records_per_sec - 100.0).abs() < 1e-6), "{tenths:?}");
    }

    #[test]
    fn nothing_comes_of_nothing() {
        assert!(tenths(Vec::new(), 0.0, 1.0).is_empty());
        assert!(tenths(vec![sample(0.0), sample(0.0)], 1_000.0, 1_010.0).is_empty());
    }
}
