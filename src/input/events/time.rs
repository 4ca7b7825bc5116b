//! Which times tell a request from another with equal events.

const NANOS_PER_MILLI: u64 = 1_000_000;

/// A millisecond that has passed through a float is a few hundred nanoseconds off, and some senders count up in nanoseconds to keep
/// the order of lines.
const NOISE_NANOS: u64 = 1_000;

/// The year 2000. Seconds, milliseconds or microseconds that are sent as nanoseconds lie in 1970, and only look precise.
const EARLIEST_NANOS: u64 = 946_684_800 * 1_000 * NANOS_PER_MILLI;

/// The times of one event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EventTimes {
    /// For each time field of the format, a number that differs where the times do. None if the event lacks the field.
    pub(super) fields: [Option<u128>; 2],
    pub(super) is_precise: bool,
}

/// What the times of a request's events have shown so far.
///
/// One precise time proves nothing: syslog-ng reads its clock once for all lines of one read, and sends each line by itself.
#[derive(Debug, Default)]
pub struct RequestTimes {
    first: [Option<u128>; 2],
    has_different: bool,
    has_precise: bool,
}

impl RequestTimes {
    /// Takes in the next event. A field is compared only with itself, since the two times of one OTLP record differ anyway.
    pub fn add(&mut self, event: EventTimes) {
        self.has_precise |= event.is_precise;
        for (first, time) in self.first.iter_mut().zip(event.fields) {
            self.has_different |= time.is_some_and(|time| *first.get_or_insert(time) != time);
        }
    }

    /// Whether two events have different times, and one time is precise. Only a retry repeats such a request.
    #[must_use]
    pub const fn are_unique(&self) -> bool {
        self.has_different && self.has_precise
    }
}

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
        fn events_of_one_clock_reading_never_identify_a_request(
            reading: [u128; 2],
            has_fields in prop::collection::vec(any::<[bool; 2]>(), 1..9),
            field in 0..2_usize,
        ) {
            let mut request = RequestTimes::default();
            for has in has_fields.into_iter().chain([[true; 2]]) {
                request.add(EventTimes { fields: [0, 1].map(|at| has[at].then_some(reading[at])), is_precise: true });
                prop_assert!(!request.are_unique());
            }
            let mut fields = reading.map(Some);
            fields[field] = Some(reading[field] ^ 1);
            request.add(EventTimes { fields, is_precise: false });
            prop_assert!(request.are_unique());
        }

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
