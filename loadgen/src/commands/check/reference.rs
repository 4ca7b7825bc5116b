//! Carries bounds over from the reference machine to this one. Pure.

use serde::Deserialize;

use super::{
    bare::{Bare, Uses},
    bounds::{BoundKind, What},
    judge::Finding,
    targets::Target,
};

/// However unsteady the machine was earlier, that excuses no more than this factor.
const SPREAD_MAX: f64 = 1.25;
/// Up to this slowdown a machine is as fast as the reference, whose own readings differ as much.
pub const AS_FAST: f64 = 1.1;

/// The machine on which a file's bounds on speed were set.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Reference {
    /// For people.
    pub machine: String,
    pub bare: Bare,
}

/// All readings of this machine's bare work so far; never empty.
#[derive(Clone, Debug)]
pub struct Calibration {
    pub reference: Reference,
    pub readings: Vec<Bare>,
}

impl Calibration {
    pub fn latest(&self) -> Bare {
        self.readings[self.readings.len() - 1]
    }

    /// The median slowdown of the readings, and by what factor they vary without the fastest and the slowest tenth.
    pub fn slowdown_and_spread(&self, uses: Uses) -> (f64, f64) {
        let mut all =
            Vec::from_iter(self.readings.iter().map(|bare| bare.slowdown(&self.reference.bare, uses)));
        all.sort_by(f64::total_cmp);
        let tenth = all.len() / 10;
        (all[all.len() / 2], (all[all.len() - 1 - tenth] / all[tenth]).min(SPREAD_MAX))
    }

    /// A finding as it counts on this machine. Its run lay between the latest reading and the one `after`.
    pub fn apply(&self, target: &Target, after: &Bare, finding: &mut Finding) {
        let uses = if finding.what == What::CpuUsPerRecord {
            Uses { hashes: true, ..Uses::default() }
        } else {
            target.uses()
        };
        let (slowdown, spread) = self.slowdown_and_spread(uses);
        let [before, after] = [&self.latest(), after].map(|bare| bare.slowdown(&self.reference.bare, uses));
        let mut parts = self.readings.iter().map(|bare| bare.slowest_part(&self.reference.bare, uses));
        finding.scaled_by =
            parts.find(|(_, own)| own.total_cmp(&slowdown).is_eq()).map_or("", |(name, _)| name);
        finding.slowdown = (finding.kind != BoundKind::Count).then_some(slowdown);
        if finding.what.is_timed() {
            finding.spread = spread.max(before.max(after) / slowdown);
        }
        if finding.kind == BoundKind::Speed {
            // A faster machine is offered no more than the stated rate.
            let slowdown = if target.rate.is_some() { slowdown.max(1.0) } else { slowdown };
            finding.bound = finding.what.slowed(finding.bound, slowdown);
        }
        let is_too_slow = finding.kind == BoundKind::Promise && !finding.reached() && slowdown > AS_FAST;
        finding.is_judged = !is_too_slow && !finding.is_within_spread();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::check::bare::tests::REFERENCE;

    /// The bound, whether it is judged, and whether it fails the check, for a bound of 90 on the reference machine.
    fn judged(kind: BoundKind, what: What, measured: f64, slowdowns: [f64; 4]) -> (f64, bool, bool) {
        let target = toml::from_str("name = \"a\"\nwhat = \"b\"\nkind = \"get\"").unwrap();
        let [readings @ .., after] = slowdowns.map(|times| Bare {
            hash_us: REFERENCE.hash_us * times,
            zstd_us: REFERENCE.zstd_us * times,
            round_trip_us: REFERENCE.round_trip_us * times,
            ..REFERENCE
        });
        let mut finding = Finding { kind, ..Finding::new(what, measured, 90.0, None) };
        let reference = Reference { machine: String::new(), bare: REFERENCE };
        Calibration { reference, readings: readings.into() }.apply(&target, &after, &mut finding);
        (finding.bound.round(), finding.is_judged, finding.fails())
    }

    #[test]
    fn a_scaled_bound_knows_what_scaled_it() {
        let target = toml::from_str("name = \"a\"\nwhat = \"b\"\nkind = \"put\"").unwrap();
        let slow = Bare { sync_us: REFERENCE.sync_us * 40.0, ..REFERENCE };
        let mut finding = Finding::new(What::RecordsPerSec, 410.0, 9_000.0, None);
        let reference = Reference { machine: String::new(), bare: REFERENCE };
        Calibration { reference, readings: vec![slow] }.apply(&target, &slow, &mut finding);
        assert_eq!((finding.bound.round(), finding.scaled_by), (300.0, "syncs"));
    }

    #[test]
    fn a_slow_machine_is_told_from_a_slow_build() {
        use BoundKind::{Count, Promise, Speed};
        use What::{CpuUsPerRecord, KeptBytesPerRecord, RecordsPerSec};
        for (kind, what, measured, slowdowns, expected) in [
            (Speed, RecordsPerSec, 40.0, [3.0; 4], (30.0, true, false)),
            (Speed, RecordsPerSec, 40.0, [1.0; 4], (90.0, true, true)),
            (Speed, RecordsPerSec, 100.0, [0.5; 4], (180.0, true, true)),
            (Speed, CpuUsPerRecord, 200.0, [3.0, 3.0, 3.0, 2.5], (270.0, true, false)),
            (Speed, RecordsPerSec, 50.0, [1.0, 1.0, 1.0, 2.0], (90.0, false, false)),
            (Speed, RecordsPerSec, 10.0, [1.0, 1.0, 1.0, 2.0], (90.0, true, true)),
            // One fast reading tightens no bound, and one slow reading of the past hides no regression.
            (Speed, CpuUsPerRecord, 85.0, [1.0, 1.0, 0.8, 0.8], (90.0, true, false)),
            (Speed, CpuUsPerRecord, 94.0, [1.0, 1.06, 1.0, 1.0], (90.0, false, false)),
            (Speed, CpuUsPerRecord, 150.0, [1.0, 3.0, 1.0, 1.0], (90.0, true, true)),
            (Count, KeptBytesPerRecord, 100.0, [1.0, 1.0, 1.0, 3.0], (90.0, true, true)),
            (Promise, RecordsPerSec, 40.0, [1.0, 1.0, 1.0, 1.05], (90.0, true, true)),
            (Promise, RecordsPerSec, 40.0, [2.0; 4], (90.0, false, false)),
            (Promise, RecordsPerSec, 100.0, [2.0; 4], (90.0, true, false)),
        ] {
            assert_eq!(judged(kind, what, measured, slowdowns), expected, "{kind:?} {what:?} {slowdowns:?}");
        }
    }
}
