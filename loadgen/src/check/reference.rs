//! Carries bounds over from the reference machine to this one. Pure.

use serde::Deserialize;

use super::{
    bare::{Bare, Uses},
    bounds::{BoundKind, What},
    judge::Finding,
    targets::Target,
};

/// Bare work that differs by more than this factor before and after a target says nothing about the time between.
const SWING_MAX: f64 = 1.5;
/// Up to this slowdown a machine is as fast as the reference, whose own readings differ as much.
const AS_FAST: f64 = 1.1;

/// The machine on which a file's bounds on speed were set.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Reference {
    /// For people.
    pub machine: String,
    pub bare: Bare,
}

/// The bare work around one run of a target.
#[derive(Clone, Copy, Debug)]
pub struct Around {
    pub reference: Bare,
    pub before: Bare,
    pub after: Bare,
}

impl Around {
    /// The slowdown by the slower reading, and how many times the faster one it is.
    pub fn slowdown_and_swing(&self, target: &Target, what: What) -> (f64, f64) {
        let uses = if what == What::CpuUsPerRecord {
            Uses { hashes: true, ..Uses::default() }
        } else {
            target.uses()
        };
        let [before, after] = [self.before, self.after].map(|bare| bare.slowdown(&self.reference, uses));
        (before.max(after), before.max(after) / before.min(after))
    }

    /// A finding as it counts on this machine.
    pub fn apply(&self, target: &Target, finding: &mut Finding) {
        let (slowdown, swing) = self.slowdown_and_swing(target, finding.what);
        match finding.kind {
            BoundKind::Count => {}
            BoundKind::Speed => {
                // A faster machine is offered no more than the stated rate.
                let slowdown = if target.rate.is_some() { slowdown.max(1.0) } else { slowdown };
                finding.bound *=
                    if finding.what == What::RecordsPerSec { slowdown.recip() } else { slowdown };
                finding.is_judged = swing <= SWING_MAX;
            }
            BoundKind::Promise => finding.is_judged = finding.reached() || slowdown <= AS_FAST,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::bare::tests::REFERENCE;

    /// The bound, whether it is judged, and whether it fails the check, for a bound of 90 on the reference machine.
    fn judged(kind: BoundKind, what: What, measured: f64, slowdowns: [f64; 2]) -> (f64, bool, bool) {
        let target = toml::from_str("name = \"a\"\nwhat = \"b\"\nkind = \"get\"").unwrap();
        let [before, after] = slowdowns.map(|times| Bare {
            hash_us: REFERENCE.hash_us * times,
            zstd_us: REFERENCE.zstd_us * times,
            round_trip_us: REFERENCE.round_trip_us * times,
            ..REFERENCE
        });
        let mut finding = Finding { kind, ..Finding::new(what, measured, 90.0, None) };
        Around { reference: REFERENCE, before, after }.apply(&target, &mut finding);
        (finding.bound.round(), finding.is_judged, finding.fails())
    }

    #[test]
    fn a_slow_machine_is_told_from_a_slow_build() {
        use BoundKind::{Count, Promise, Speed};
        use What::{CpuUsPerRecord, KeptBytesPerRecord, RecordsPerSec};
        for (kind, what, measured, slowdowns, expected) in [
            (Speed, RecordsPerSec, 40.0, [3.0, 3.0], (30.0, true, false)),
            (Speed, RecordsPerSec, 40.0, [1.0, 1.0], (90.0, true, true)),
            (Speed, RecordsPerSec, 100.0, [0.5, 0.5], (180.0, true, true)),
            (Speed, CpuUsPerRecord, 200.0, [3.0, 2.5], (270.0, true, false)),
            (Speed, RecordsPerSec, 10.0, [1.0, 2.0], (45.0, false, false)),
            (Count, KeptBytesPerRecord, 100.0, [1.0, 3.0], (90.0, true, true)),
            (Promise, RecordsPerSec, 40.0, [1.0, 1.05], (90.0, true, true)),
            (Promise, RecordsPerSec, 40.0, [2.0, 2.0], (90.0, false, false)),
            (Promise, RecordsPerSec, 100.0, [2.0, 2.0], (90.0, true, false)),
        ] {
            assert_eq!(judged(kind, what, measured, slowdowns), expected, "{kind:?} {what:?} {slowdowns:?}");
        }
    }
}
