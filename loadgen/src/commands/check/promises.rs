//! The project's promised figures beside what a check has measured: unscaled, each with yes or no. Pure.

use serde_json::{Value as Json, json};

use super::{
    Checked,
    bounds::{BoundKind, What},
    judge::{Finding, Outcome},
};
use crate::report::units;

/// One promised figure of a target.
pub struct Promise<'a> {
    checked: &'a Checked,
    what: What,
    bound: f64,
}

/// Those of all targets. A quick check measures none.
pub fn of(all: &[Checked], is_quick: bool) -> Vec<Promise<'_>> {
    let mut promises = Vec::new();
    for checked in all.iter().filter(|_| !is_quick) {
        promises.extend(checked.target.promises().map(|(what, bound)| Promise { checked, what, bound }));
    }
    promises
}

impl Promise<'_> {
    fn finding(&self) -> Option<&Finding> {
        let findings = self.checked.outcome.findings();
        findings.iter().find(|finding| finding.kind == BoundKind::Promise && finding.what == self.what)
    }

    /// `None` for a target that was skipped.
    pub fn is_kept(&self) -> Option<bool> {
        let is_skipped = matches!(self.checked.outcome, Outcome::Skipped(_));
        (!is_skipped).then(|| self.finding().is_some_and(Finding::reached))
    }

    pub fn answer(&self) -> &'static str {
        self.is_kept().map_or("skipped", |is_kept| if is_kept { "yes" } else { "no" })
    }

    /// What was measured, or why nothing was.
    fn measured(&self) -> String {
        match (&self.checked.outcome, self.finding()) {
            (Outcome::Skipped(why) | Outcome::Broken(why), _) => why.clone(),
            (_, finding) => finding.map(|finding| self.what.shown(finding.measured)).unwrap_or_default(),
        }
    }

    /// The rate that a latency was measured at, and what a miss means for the exit code.
    fn remarks(&self) -> Vec<String> {
        let Some(finding) = self.finding() else { return Vec::new() };
        let rate = self.checked.target.rate.map(|rate| format!("at {} requests/s", units::rate(rate)));
        let miss = (!finding.reached()).then(|| match finding.is_judged {
            true => "fails the check".to_owned(),
            false => format!("not judged: {}", finding.why_not_judged()),
        });
        rate.into_iter().chain(miss).collect()
    }

    /// For a terminal.
    pub fn line(&self) -> String {
        let (name, bound, remarks) = (&self.checked.target.name, self.what.bound(self.bound), self.remarks());
        let line = format!(
            "{:<12}{name:<20}{bound:<16}{:<23} {}",
            self.answer(),
            self.measured(),
            remarks.join("; ")
        );
        format!("{}\n", line.trim_end())
    }

    /// For a page.
    pub fn sentence(&self) -> String {
        let (name, bound) = (&self.checked.target.name, self.what.bound(self.bound));
        let promised = format!("{name}, promised {bound}: {}", self.measured());
        Vec::from_iter(std::iter::once(promised).chain(self.remarks())).join("; ")
    }

    pub fn json(&self) -> Json {
        let (figure, side) = self.what.name_and_side();
        json!({
            "target": self.checked.target.name, "figure": figure, side: self.bound,
            "measured": self.finding().map(|finding| finding.measured), "kept": self.is_kept(),
        })
    }
}

/// The table that a check begins with; empty without promises.
pub fn text(promises: &[Promise<'_>]) -> String {
    if promises.is_empty() {
        return String::new();
    }
    let lines: String = promises.iter().map(Promise::line).collect();
    let columns = format!("{:<12}{:<20}{:<16}measured", "kept", "target", "promised");
    format!("The promised figures, unscaled:\n\n{columns}\n{lines}\n")
}

/// The beginning of a summary, such as `5 of 6 promised figures kept; `. Skipped ones do not count.
pub fn summary(promises: &[Promise<'_>]) -> String {
    let measured = Vec::from_iter(promises.iter().filter_map(Promise::is_kept));
    if measured.is_empty() {
        return String::new();
    }
    let kept = measured.iter().filter(|is_kept| **is_kept).count();
    format!("{kept} of {} kept; ", types::plural::counted(measured.len(), "promised figure"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(outcome: Outcome) -> Checked {
        let text = "name = 'put'\nwhat = 'x'\nkind = 'put'\npromise = { records_per_sec_min = 10_000 }";
        Checked::new(toml::from_str(text).unwrap(), outcome)
    }

    /// With slow syncs, 410 writes a second were only shown as "reached" and "not judged".
    #[test]
    fn a_promise_is_answered_by_its_own_figure_however_slow_the_machine_is() {
        let judged = |measured, is_judged| {
            let scaled = Finding::new(What::RecordsPerSec, measured, 400.0, None);
            let promise = Finding { kind: BoundKind::Promise, bound: 10_000.0, is_judged, ..scaled.clone() };
            checked(Outcome::Judged(vec![scaled, promise]))
        };
        let all = [
            judged(410.0, false),
            judged(410.0, true),
            judged(12_000.0, true),
            checked(Outcome::Broken("3 requests failed".to_owned())),
            checked(Outcome::Skipped("needs --spawn 3".to_owned())),
        ];
        let promises = of(&all, false);
        assert_eq!(
            Vec::from_iter(promises.iter().map(Promise::answer)),
            ["no", "no", "yes", "no", "skipped"]
        );
        assert_eq!(
            promises[0].sentence(),
            "put, promised ≥ 10,000: 410 records/s; not judged: this machine is slower than the reference"
        );
        assert!(promises[1].line().ends_with("fails the check\n"));
        assert_eq!(summary(&promises), "1 of 4 promised figures kept; ");
        assert_eq!((text(&of(&all, true)), promises[4].json()["kept"].clone()), (String::new(), Json::Null));
    }
}
