//! The figures of saved runs, and whether one side's are worse than the other's. Pure.

use serde_json::Value as Json;

use self::Better::{Higher, Lower, Neither};
use crate::{
    measure::{
        measured::NOT_CONNECTED,
        statistics::{is_above, spread},
    },
    report::units,
};

/// Which way a figure is better. `--worse-max` does not judge one that has no such way, or that one request can move.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Better {
    Higher,
    Lower,
    Neither,
}

/// The figures of a run: name, place in its document, and how a value is shown.
type Shown = fn(f64) -> String;
const MICROS: Shown = |us| units::seconds(us / 1e6);
const BYTES: Shown = |bytes| units::bytes(bytes as u64);
const COUNT: Shown = |count| units::count(count as u64);
const FIGURES: &[(&str, &str, Shown, Better)] = &[
    ("capacity, events/s", "/capacity_events_per_sec", units::rate, Higher),
    ("records/s", "/records_per_sec", units::rate, Higher),
    ("lasting records/s", "/lasting_records_per_sec", units::rate, Higher),
    ("requests/s", "/requests_per_sec", units::rate, Neither),
    ("write p50", "/write_latency_us/p50", MICROS, Lower),
    ("write p99", "/write_latency_us/p99", MICROS, Lower),
    ("write max", "/write_latency_us/max", MICROS, Neither),
    ("quiet senders' p50", "/quiet_senders/write_latency_us/p50", MICROS, Lower),
    ("quiet senders' p99", "/quiet_senders/write_latency_us/p99", MICROS, Lower),
    ("read p50", "/read_latency_us/p50", MICROS, Lower),
    ("read p99", "/read_latency_us/p99", MICROS, Lower),
    ("read max", "/read_latency_us/max", MICROS, Neither),
    ("search p50", "/searches/latency_us/p50", MICROS, Lower),
    ("search p99", "/searches/latency_us/p99", MICROS, Lower),
    ("failed searches", "/searches/failed", COUNT, Lower),
    ("p50", "/latency_us/p50", MICROS, Lower),
    ("p99", "/latency_us/p99", MICROS, Lower),
    ("knee, requests/s", "/knee/offered_per_sec", units::rate, Higher),
    ("p99 at the knee", "/knee/p99_us", MICROS, Neither),
    ("generator's cores", "/client_cpu_cores", units::three_digits, Neither),
    ("syncs", "/server/syncs", COUNT, Neither),
    ("log bytes a record", "/server/log_bytes_per_record", units::rate, Neither),
    ("bytes kept a record", "/server/bytes_per_record/kept", units::rate, Lower),
    ("bytes written a record", "/server/bytes_per_record/written", units::rate, Lower),
    ("CPU a record", "/server/cpu_us_per_record", MICROS, Lower),
];

/// A figure with its values in the runs of both sides.
pub struct Row {
    pub name: String,
    pub values: [Vec<f64>; 2],
    shown: Shown,
    better: Better,
}

/// The targets of a check, by name.
pub fn targets(document: &Json) -> impl Iterator<Item = (&str, &Json)> {
    document["targets"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|target| Some((target["name"].as_str()?, target)))
}

fn figures(document: &Json) -> Vec<(String, f64, Shown, Better)> {
    // The latency of a search for the capacity is that at each side's own rate.
    let is_capacity = document["capacity_events_per_sec"].is_number();
    let own = FIGURES.iter().filter_map(|&(name, pointer, shown, better)| {
        let better = if is_capacity && better == Lower { Neither } else { better };
        Some((name.to_owned(), document.pointer(pointer)?.as_f64()?, shown, better))
    });
    let of_servers = |name: &'static str| {
        document["servers"].as_array().into_iter().flatten().filter_map(move |server| server[name].as_f64())
    };
    let failed = document["errors"].as_object().map(|errors| {
        errors
            .iter()
            .filter(|(kind, _)| !kind.starts_with(NOT_CONNECTED))
            .filter_map(|(_, count)| count.as_f64())
            .fold(0.0, |a, b| a + b)
    });
    let summed = [
        (
            "server's cores",
            of_servers("cpu_cores").reduce(|a, b| a + b),
            units::three_digits as Shown,
            Neither,
        ),
        ("server's peak memory", of_servers("run_peak_rss_bytes").reduce(f64::max), BYTES, Neither),
        ("failed requests", failed, COUNT, Lower),
    ];
    let summed = summed
        .into_iter()
        .filter_map(|(name, value, shown, better)| Some((name.to_owned(), value?, shown, better)));
    let of_targets = targets(document).flat_map(|(name, target)| {
        target.as_object().into_iter().flatten().filter_map(move |(figure, finding)| {
            let is_rate = ["per_sec", "per_sync", "_rate"].iter().any(|part| figure.contains(part));
            let better = if is_rate { Higher } else { Lower };
            Some((
                format!("{name} {figure}"),
                finding.get("measured")?.as_f64()?,
                units::rate as Shown,
                better,
            ))
        })
    });
    own.chain(summed).chain(of_targets).collect()
}

pub fn has_figures(run: &Json) -> bool {
    !figures(run).is_empty()
}

/// Each figure of any run.
pub fn side_by_side(sides: [&[Json]; 2]) -> Vec<Row> {
    let mut rows: Vec<Row> = Vec::new();
    for (side, runs) in sides.into_iter().enumerate() {
        for (name, value, shown, better) in runs.iter().flat_map(figures) {
            let at = rows.iter().position(|row| row.name == name).unwrap_or_else(|| {
                rows.push(Row { name, values: Default::default(), shown, better });
                rows.len() - 1
            });
            rows[at].values[side].push(value);
        }
    }
    rows
}

impl Row {
    /// The median, the least and the greatest value of each side.
    pub fn spreads(&self) -> [Option<[f64; 3]>; 2] {
        [0, 1].map(|side| spread(self.values[side].iter().copied()))
    }

    /// From A's median to B's, as a share of A's.
    pub fn change(&self) -> Option<f64> {
        let [a, b] = self.spreads();
        Some(b?[0] / a?[0] - 1.0).filter(|change| change.is_finite())
    }

    /// Whether noise explains the difference; unknown for two single runs. Sides whose ranges overlap still differ if there are
    /// enough runs to rank, and the ranks show a difference of half of `percent` at least.
    pub fn is_within_spread(&self, percent: f64) -> Option<bool> {
        let [Some([a_median, a_least, a_most]), Some([b_median, b_least, b_most])] = self.spreads() else {
            return None;
        };
        let [a, b] = &self.values;
        let shifted = |share: f64| Vec::from_iter(a.iter().map(|value| value * (1.0 + share)));
        let is_apart = match b_median > a_median {
            true => is_above(b, &shifted(percent / 200.0)),
            false => is_above(&shifted(-percent / 200.0), b),
        };
        (a.len() > 1 || b.len() > 1)
            .then_some(a_least <= b_most && b_least <= a_most && is_apart != Some(true))
    }

    /// Says how B is worse by more than so many percent, if it is. A figure that B lacks is worse.
    pub fn worse_than(&self, percent: f64) -> Option<String> {
        let ([Some([a, ..]), b], name) = (self.spreads(), &self.name) else { return None };
        let Some([b, ..]) = b else {
            return (self.better != Neither).then(|| format!("{name} was not measured any more"));
        };
        let is_worse = match self.better {
            Higher => b < a * (1.0 - percent / 100.0),
            Lower => b > a * (1.0 + percent / 100.0),
            Neither => false,
        };
        is_worse.then(|| {
            format!("{name} went from {} to {}, more than {percent}% worse", (self.shown)(a), (self.shown)(b))
        })
    }

    pub fn cells(&self, percent: f64) -> Vec<String> {
        let [a, b] = [0, 1].map(|side| match self.spreads()[side].map(|spread| spread.map(self.shown)) {
            None => "-".to_owned(),
            Some([median, ..]) if self.values[side].len() == 1 => median,
            Some([median, least, most]) => format!("{median} ({least} to {most})"),
        });
        let change =
            self.change().map(|share| format!("{:+}%", (share * 100.0).round() as i64)).unwrap_or_default();
        let within = (self.is_within_spread(percent) == Some(true) && self.change().is_some())
            .then(|| "within the spread".to_owned());
        [self.name.replace(char::is_control, " "), a, b, change].into_iter().chain(within).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::measure::statistics::tests::percent_of;

    fn row(figure: &str, a: &[f64], b: &[f64]) -> Row {
        let run = |value: &f64| match figure {
            "rate" => json!({"records_per_sec": value}),
            "p99" => json!({"write_latency_us": {"p99": value}}),
            _ => json!({"errors": {"503 overloaded": value}}),
        };
        side_by_side([&Vec::from_iter(a.iter().map(run)), &Vec::from_iter(b.iter().map(run))]).remove(0)
    }

    #[test]
    fn a_figure_is_worse_in_its_own_direction_or_when_it_is_gone() {
        let is_worse = |figure, b: &[f64]| row(figure, &[100.0], b).worse_than(20.0).is_some();
        assert_eq!([50.0, 90.0, 200.0].map(|b| is_worse("rate", &[b])), [true, false, false]);
        assert_eq!([50.0, 110.0, 200.0].map(|b| is_worse("p99", &[b])), [false, false, true]);
        assert!(is_worse("p99", &[]) && row("failed", &[0.0], &[3.0]).worse_than(20.0).is_some());
    }

    #[test]
    fn a_difference_is_within_the_spread_where_the_ranges_overlap() {
        let within = |b: &[f64]| row("rate", &[90.0, 100.0, 130.0], b).is_within_spread(0.0);
        assert_eq!([within(&[60.0, 70.0, 95.0]), within(&[50.0, 60.0])], [Some(true), Some(false)]);
        assert_eq!(row("rate", &[1.0], &[1.0]).is_within_spread(0.0), None);
    }

    /// With one disturbed run of the good node, a loss of 68 % once passed `--worse-max 30`.
    #[test]
    fn ten_runs_find_half_the_speed_beside_a_disturbed_run_and_seldom_fail_an_equal_node() {
        // Runs a side, the candidate's speed, the noise, disturbed runs of the good node, and the percentage of failed jobs.
        for (runs, speed, noise, disturbed, failed) in [
            (10, 0.5, 0.1, 1, 99.9..101.0),
            (10, 0.5, 0.1, 2, 98.0..101.0),
            (10, 0.5, 0.2, 1, 97.0..101.0),
            (10, 1.0, 0.1, 1, 0.0..0.01),
            (10, 1.0, 0.3, 0, 0.0..0.5),
            (10, 1.0, 1.0, 0, 0.0..2.0),
            (5, 1.0, 0.3, 0, 0.0..1.0),
            // What fewer runs can miss.
            (5, 0.5, 0.1, 1, 0.0..0.01),
        ] {
            for figure in ["rate", "p99"] {
                let percent = percent_of(runs, noise, [(1.0, disturbed), (speed, 0)], |sides| {
                    let of = |rate: f64| if figure == "rate" { rate } else { rate.recip() };
                    let values = sides.map(|rates| rates.into_iter().map(of).collect::<Vec<_>>());
                    let row = Row { values, ..row(figure, &[1.0], &[]) };
                    row.worse_than(30.0).is_some() && row.is_within_spread(30.0) == Some(false)
                });
                assert!(
                    failed.contains(&percent),
                    "{figure}, {runs} runs, {speed}, {noise}, {disturbed}: {percent}%"
                );
            }
        }
    }

    #[test]
    fn memory_is_the_highest_of_any_server_during_the_run() {
        let server = |bytes| json!({"peak_rss_bytes": 900, "run_peak_rss_bytes": bytes});
        let run = [json!({"servers": [server(1), server(7)]})];
        assert_eq!(side_by_side([&run, &run])[0].values, [[7.0], [7.0]]);
    }
}
