//! The progress line of `scribe` and `scribe-loadgen`.

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};

/// Resolution of the bar.
const STEPS: u64 = 1_000;

/// A progress line on standard error, drawn only on a terminal and erased on drop.
#[derive(Debug)]
pub struct ProgressLine(ProgressBar);

impl Default for ProgressLine {
    fn default() -> Self {
        Self(ProgressBar::new(STEPS).with_finish(ProgressFinish::AndClear))
    }
}

impl ProgressLine {
    /// Shows `text`, after a bar if the finished share of the work (0 to 1) is known.
    pub fn show(&self, share: Option<f64>, text: String) {
        let share = share.filter(|share| share.is_finite());
        let template = if share.is_some() { "{wide_bar} {percent:>3}%  {msg}" } else { "{msg}" };
        if let Ok(style) = ProgressStyle::with_template(template) {
            self.0.set_style(style);
        }
        self.0.set_message(text);
        self.0.set_position((share.unwrap_or(0.0).clamp(0.0, 1.0) * STEPS as f64) as u64);
    }
}
