//! Why an event has no time of its own, and how a warning says so.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::query) enum Flaw {
    Missing,
    NoneInLine,
    /// The time of a push in January 1970.
    NotNanoseconds,
    /// Neither the time nor the settings have a zone.
    NoZone,
    /// An abbreviation such as `CST`, which the zone of the settings does not explain.
    Abbreviation {
        is_zone_set: bool,
    },
    UnknownZone,
    DateOrder,
    NoYear,
    NoSuchTime,
    ImplausibleNumber,
    OutOfRange,
    UnknownForm,
}

impl Flaw {
    /// Whether the text is a time, which only lacks something.
    pub const fn is_of_time(self) -> bool {
        matches!(
            self,
            Self::NoZone | Self::Abbreviation { .. } | Self::UnknownZone | Self::DateOrder | Self::NoYear
        )
    }

    /// What an event with this value in its field does wrong.
    pub fn describe(self, value: &str) -> String {
        let cause = match self {
            Self::Missing => return "lacks the field".to_owned(),
            Self::NoneInLine => return "has no date with a time of day in its text".to_owned(),
            Self::NotNanoseconds => {
                "Loki's push takes nanoseconds, and the sender probably sends seconds or milliseconds"
            }
            Self::NoZone => "a time without a zone needs time_zone, or --time-zone",
            Self::Abbreviation { is_zone_set: false } => {
                "the time zone abbreviation is ambiguous or unknown: specify the zone with time_zone or --time-zone"
            }
            Self::Abbreviation { is_zone_set: true } => {
                "the time zone abbreviation is ambiguous or unknown, and the configured zone does not use it on that day"
            }
            Self::UnknownZone => "the time zone is unknown",
            Self::DateOrder => {
                "either the day or the month could come first: choose a field that begins with the year"
            }
            Self::NoYear => "the year is missing",
            Self::NoSuchTime => "no such date or time of day exists",
            Self::ImplausibleNumber => "the number is not a Unix time between 1980 and 2099",
            Self::OutOfRange => "only times after 1970 and before 2262 can be used",
            Self::UnknownForm => {
                "the time format is not recognized (expected one such as 2026-03-01T09:00:00Z)"
            }
        };
        format!("has {value:?}; {cause}")
    }
}
