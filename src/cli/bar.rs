//! A line on a terminal about work that is under way: how far, how fast, how long still.
//!
//! Nothing here fails a command: a line that cannot be written is not written.

use std::{
    io::{self, IsTerminal, Write},
    sync::{
        atomic::{AtomicU64, Ordering},
        mpsc::{self, Receiver, RecvTimeoutError},
    },
    thread,
    time::Duration,
};

use base::progress::ProgressLine;
use tokio::time::Instant;
use verify::Progress;

use super::{print::printable, terminal};

/// Between two looks.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Writes over the line before.
const LINE_START: &str = "\r\x1b[2K";

/// Runs a check of `total` records on as many threads as there are processors, with a line about it on a terminal.
pub(super) fn beside<T>(total: u64, check: impl FnOnce(usize, &Progress) -> T) -> T {
    let progress = Progress::default();
    let threads = base::threads::processors();
    shown(Some(total), "records", || progress.records(), || check(threads, &progress))
}

/// Runs work that counts how much it has done, of so many where that is known.
pub(super) fn watched<T>(total: Option<u64>, what: &str, done: &AtomicU64, work: impl FnOnce() -> T) -> T {
    shown(total, what, || done.load(Ordering::Relaxed), work)
}

fn shown<T>(total: Option<u64>, what: &str, done: impl Fn() -> u64 + Sync, work: impl FnOnce() -> T) -> T {
    thread::scope(|scope| {
        let (ended, is_ended) = mpsc::channel::<()>();
        if io::stderr().is_terminal() {
            let done = &done;
            scope.spawn(move || show(total, what, done, &is_ended));
        }
        let worked = work();
        // The line goes away before anything else is printed.
        drop(ended);
        worked
    })
}

/// Says something while the line may be there.
pub(super) fn say(text: &str) {
    let start = if io::stderr().is_terminal() { LINE_START } else { "" };
    write(&format!(
        "{start}scribe: {}\n",
        terminal::escape(printable(text.as_bytes(), usize::MAX).as_bytes())
    ));
}

/// Writes a command to standard error, without the program's name before it, so that the line can be pasted.
pub(super) fn show_command(command: &str) {
    write(&format!("{}\n", printable(command.as_bytes(), usize::MAX)));
}

/// Shows how much is done until `is_ended` is hung up.
fn show(total: Option<u64>, what: &str, done: impl Fn() -> u64, is_ended: &Receiver<()>) {
    let progress = ProgressLine::default();
    let started = Instant::now();
    while is_ended.recv_timeout(LOOK_EVERY) == Err(RecvTimeoutError::Timeout) {
        let (done, elapsed) = (done(), started.elapsed());
        let line = match total {
            Some(total) => line(done, total, what, elapsed),
            None => format!("{} {what}  {}/s", short(done), short(rate(done, elapsed) as u64)),
        };
        progress.show(total.map(|total| done as f64 / total as f64), line);
    }
}

fn write(text: &str) {
    let mut out = io::stderr().lock();
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}

fn rate(done: u64, elapsed: Duration) -> f64 {
    done as f64 / elapsed.as_secs_f64().max(1e-9)
}

fn line(done: u64, total: u64, what: &str, elapsed: Duration) -> String {
    let rate = rate(done, elapsed);
    let left = match rate {
        rate if rate > 0.0 => clock((total.saturating_sub(done) as f64 / rate) as u64),
        _ => "-:--".to_owned(),
    };
    format!("{} of {} {what}  {}/s  ETA {left}", short(done), short(total), short(rate as u64))
}

fn short(number: u64) -> String {
    match number {
        0..10_000 => number.to_string(),
        10_000..1_000_000 => format!("{:.0}k", number as f64 / 1e3),
        1_000_000..1_000_000_000 => format!("{:.2}M", number as f64 / 1e6),
        _ => format!("{:.2}G", number as f64 / 1e9),
    }
}

fn clock(seconds: u64) -> String {
    let (hours, minutes, seconds) = (seconds / 3_600, seconds / 60 % 60, seconds % 60);
    if hours > 0 { format!("{hours}:{minutes:02}:{seconds:02}") } else { format!("{minutes}:{seconds:02}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_says_how_far_how_fast_and_how_long() {
        let text = line(25_000_000, 100_000_000, "records", Duration::from_secs(10));
        assert_eq!(text, "25.00M of 100.00M records  2.50M/s  ETA 0:30");
        assert!(line(0, 0, "records", Duration::ZERO).starts_with("0 of 0"));
        assert!(line(0, 5, "records", Duration::from_secs(1)).ends_with("ETA -:--"));
        let longest = line(u64::MAX / 4, u64::MAX, "records", Duration::from_secs(1));
        assert!(
            line(123_456_789_012, 999_999_999_999, "records", Duration::from_secs(90)).chars().count() < 80,
            "{longest}"
        );
        assert_eq!(clock(3_725), "1:02:05");
    }
}
