//! A line on standard error about a run that is under way.
//!
//! On a terminal one line is written over again each second; elsewhere, as in a log of a build, there is a
//! new one every few seconds. Nothing here fails a run: a line that cannot be written is not written.

use std::{
    io::{self, IsTerminal, Write},
    time::Duration,
};

use base::progress::ProgressLine;
use types::plural::counted;

use crate::{
    engine::observe::{Observer, Totals},
    measure::measured::Tick,
    report::units,
};

/// How often there is a line where lines stay.
const LINE_EVERY: Duration = Duration::from_secs(5);

/// Shows how far a run is, how fast, and with which p99.
pub struct Bar<W: Write + Send = io::Stderr> {
    out: W,
    look: Look,
    shown_at: Option<Duration>,
}

enum Look {
    /// One line, written over.
    Terminal(ProgressLine),
    /// A line now and then.
    Lines,
    Nothing,
}

impl Bar {
    /// A bar on standard error; with `quiet`, nothing unless a person is watching.
    pub fn new(quiet: bool) -> Self {
        let look = match (io::stderr().is_terminal(), quiet) {
            (true, _) => Look::Terminal(ProgressLine::default()),
            (false, false) => Look::Lines,
            (false, true) => Look::Nothing,
        };
        Self { out: io::stderr(), look, shown_at: None }
    }
}

impl<W: Write + Send> Observer for Bar<W> {
    fn tick(&mut self, tick: &Tick, totals: &Totals) {
        match &self.look {
            Look::Nothing => {}
            Look::Terminal(line) => line.show(totals.done, words(tick, totals)),
            Look::Lines => {
                let due =
                    self.shown_at.is_none_or(|shown| totals.elapsed.saturating_sub(shown) >= LINE_EVERY);
                if !due {
                    return;
                }
                self.shown_at = Some(totals.elapsed);
                let text = format!("{}\n", words(tick, totals));
                let _ = self.out.write_all(text.as_bytes()).and_then(|()| self.out.flush());
            }
        }
    }

    fn done(&mut self) {
        // Dropping the line erases it.
        self.look = Look::Nothing;
    }
}

/// What is going on, without a bar.
fn words(tick: &Tick, totals: &Totals) -> String {
    let rate = if tick.length.is_zero() { 0.0 } else { tick.records as f64 / tick.length.as_secs_f64() };
    let mut words = format!("{:.0} s", totals.elapsed.as_secs_f64());
    if totals.warming_up {
        words.push_str("  warming up");
    }
    if totals.records > 0 {
        words.push_str(&format!("  {}", counted(units::short(totals.records as f64), "record")));
    }
    words.push_str(&format!("  {} records/s  p99 {}", units::rate(rate), units::micros(tick.p99_us)));
    if totals.failed > 0 {
        words.push_str(&format!("  {} FAILED", units::count(totals.failed)));
    }
    if totals.not_connected > 0 {
        words.push_str(&format!("  {}", counted(units::count(totals.not_connected), "failed connect")));
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::tests::tick;

    fn totals(secs: u64, done: Option<f64>) -> Totals {
        Totals {
            elapsed: Duration::from_secs(secs),
            records: 0,
            failed: 0,
            not_connected: 0,
            done,
            warming_up: false,
        }
    }

    #[test]
    fn a_line_says_how_far_how_fast_and_how_well() {
        let totals_at_half = Totals { records: 3_060_000, ..totals(5, Some(0.5)) };
        assert_eq!(
            words(&tick(0, 612_345), &totals_at_half),
            "5 s  3.06M records  612,345 records/s  p99 4.00 ms"
        );
        let bad = Totals { failed: 3, warming_up: true, ..totals(1, None) };
        assert_eq!(words(&tick(0, 10), &bad), "1 s  warming up  10.0 records/s  p99 4.00 ms  3 FAILED");
        let down = Totals { not_connected: 360, ..totals(1, None) };
        assert_eq!(words(&tick(0, 10), &down), "1 s  10.0 records/s  p99 4.00 ms  360 failed connects");
    }

    #[test]
    fn a_log_gets_few_lines_and_a_pipe_for_json_none() {
        let mut bar = Bar { out: Vec::new(), look: Look::Lines, shown_at: None };
        for secs in 1..=12 {
            bar.tick(&tick(secs, 10), &totals(secs, None));
        }
        bar.done();
        let text = String::from_utf8(bar.out).unwrap();
        let starts: Vec<&str> = text.lines().map(|line| line.split("  ").next().unwrap()).collect();
        assert_eq!(starts, ["1 s", "6 s", "11 s"]);

        let mut bar = Bar { out: Vec::new(), look: Look::Nothing, shown_at: None };
        bar.tick(&tick(1, 10), &totals(1, None));
        bar.done();
        assert!(bar.out.is_empty());
    }
}
