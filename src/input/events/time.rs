//! Which times tell an event from an equal one.

const NANOS_PER_MILLI: u64 = 1_000_000;

/// A millisecond that has passed through a float is a few hundred nanoseconds off, and some senders count up in nanoseconds to keep
/// the order of lines.
const NOISE_NANOS: u64 = 1_000;

/// The year 2000. Seconds, milliseconds or microseconds that are sent as nanoseconds lie in 1970, and only look precise.
const EARLIEST_NANOS: u64 = 946_684_800 * 1_000 * NANOS_PER_MILLI;

/// Whether a time in nanoseconds since 1970 comes from a clock that is finer than milliseconds.
pub(super) const fn is_precise(nanos: u64) -> bool {
    nanos >= EARLIEST_NANOS && is_between_millis(nanos)
}

/// As [`is_precise`], for the fraction of a second in a year from 2000 on.
pub(super) const fn is_between_millis(nanos: u64) -> bool {
    let within = nanos % NANOS_PER_MILLI;
    within > NOISE_NANOS && within < NANOS_PER_MILLI - NOISE_NANOS
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn no_millisecond_is_precise_however_a_float_has_rounded_it(millis in 950_000_000_000..4_000_000_000_000_u64) {
            for nanos in [millis as f64 * 1e6, millis as f64 / 1e3 * 1e9] {
                prop_assert!(!is_precise(nanos as u64));
            }
            prop_assert!(![millis / 1_000, millis, millis * 1_000].into_iter().any(is_precise), "in a wrong unit");
            let around = |off: i64| is_precise(((millis + 1) * NANOS_PER_MILLI).saturating_add_signed(off));
            prop_assert_eq!([-1_001, -1_000, 0, 1_000, 1_001].map(around), [true, false, false, false, true]);
        }
    }
}
