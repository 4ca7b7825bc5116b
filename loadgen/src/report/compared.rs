//! Runs of one workload under different circumstances, side by side: a table, and plots in which one run follows the
//! other.

use super::{
    SHOWN,
    charts::{Chart, thin},
    grid::Grid,
    percentiles,
    plot::Plot,
    scale::Axis,
    sections::figure,
    units,
};
use crate::measure::measured::{Measured, Tick};

const LEFT: f64 = 52.0;
const HEIGHT: f64 = 250.0;
/// Points of one run.
const POINTS_MAX: usize = 130;

/// A run and what it is called.
type Named<'a> = (&'static str, &'a Measured);

pub struct Compared<'a> {
    pub title: String,
    /// The workload's runs, in the order in which they were made.
    pub runs: Vec<Named<'a>>,
    /// Those of the load that some of them ran beside.
    pub load: Vec<Named<'a>>,
}

impl Compared<'_> {
    /// A line for each kind of operation of each run.
    pub fn table(&self) -> Grid {
        let names = SHOWN.map(|(.., name)| name);
        let head = ["run", "records/s"].into_iter().chain(names).chain(["max"]);
        let mut rows = Vec::new();
        for (name, run) in self.runs.iter().chain(&self.load) {
            for (kind, operations) in run.kinds() {
                let Some(percentiles) = percentiles(&operations.latency_us) else { continue };
                let first = [format!("{name}: {kind}"), units::rate(run.per_sec(operations.records))];
                rows.push(first.into_iter().chain(percentiles.map(units::micros)).collect());
            }
        }
        Grid { title: self.title.clone(), head: head.map(str::to_owned).collect(), rows }
    }

    /// The table and the plots.
    pub fn html(&self, out: &mut String) {
        out.push_str("<section>\n");
        self.table().html(out);
        out.push_str("</section>\n<section class=\"charts\">\n");
        for chart in self.charts() {
            figure(out, &chart);
        }
        out.push_str("</section>\n");
    }

    fn charts(&self) -> Vec<Chart> {
        let rate = |tick: &Tick| tick.records as f64 / tick.length.as_secs_f64().max(1e-9);
        let p99_ms = |tick: &Tick| tick.p99_us as f64 / 1e3;
        vec![
            one_after_the_other("Rate, records/s", &self.runs, &rate),
            one_after_the_other("p99, ms", &self.runs, &p99_ms),
            one_after_the_other("Rate of the load, records/s", &self.load, &rate),
        ]
    }
}

/// All runs on one axis of time, each with its name where it begins.
fn one_after_the_other(title: &str, runs: &[Named<'_>], of: &dyn Fn(&Tick) -> f64) -> Chart {
    let mut begin = 0.0;
    let mut stretches = Vec::new();
    let mut begins = Vec::new();
    for (name, run) in runs {
        begins.push((begin, *name));
        for tick in thin(&run.timeline, POINTS_MAX) {
            let at = |time: std::time::Duration| begin + time.as_secs_f64();
            stretches.push((at(tick.at.saturating_sub(tick.length)), at(tick.at), of(&tick), *name));
        }
        begin = stretches.last().map_or(begin, |(_, to, ..)| *to);
    }
    let top = stretches.iter().map(|(_, _, value, _)| *value).fold(0.0, f64::max);
    // Room for the names.
    let mut plot = Plot::new(title, LEFT, HEIGHT, Axis::clock(begin), Axis::counts(top * 1.1));
    plot.steps("c1", stretches.iter().map(|(from, to, value, _)| (*from, *to, *value)));
    for (at, name) in begins {
        plot.tick("base", at, (0.0, f64::MAX), name);
    }
    for (from, to, value, name) in stretches {
        plot.stretch(from, to, &format!("{name}: {}", units::rate(value)));
    }
    Chart { title: title.to_owned(), note: String::new(), legend: Vec::new(), svg: plot.finish() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::tests::measured;

    #[test]
    fn runs_stand_beside_each_other() {
        let run = measured();
        let silent = Measured { writes: None, reads: None, timeline: Vec::new(), ..measured() };
        let runs = vec![("before", &run), ("after <it>", &run), ("never", &silent)];
        let compared = Compared { title: "Writes".to_owned(), runs, load: vec![("the load", &run)] };
        let text = compared.table().text("");
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines.len(), 2 + 2 * 3, "{text}");
        assert!(lines[2].starts_with("  before: writes") && lines[2].contains("2,000"), "{text}");
        let charts = compared.charts();
        assert_eq!(charts.len(), 3);
        assert_eq!(charts[0].svg.matches("class=\"hit\"").count(), 4);
        assert!(charts[1].svg.contains("after &lt;it&gt;: 4.00"), "{}", charts[1].svg);
    }
}
