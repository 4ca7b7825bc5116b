//! Why an event has no time of its own, and how a warning says so.

/// The settings that a time lacks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NeededSettings {
    /// The time has no zone.
    pub time_zone: bool,
    /// Its date is ambiguous.
    pub date_order: bool,
    /// It has no year.
    pub infer_year: bool,
    pub(super) has_short_year: bool,
}

impl NeededSettings {
    /// The options of `scribe streams set`, each behind a space, and what to know about them.
    #[must_use]
    pub fn options(self) -> String {
        let parts = [
            (self.infer_year, " --infer-year"),
            (self.time_zone, " --time-zone ZONE"),
            (self.date_order && !self.has_short_year, " --date-order month-first (or day-first)"),
            (
                self.date_order && self.has_short_year,
                " --date-order month-first (or day-first, or year-first)",
            ),
            (
                self.infer_year,
                "; the inferred year is wrong for events that were over a year old when they arrived",
            ),
        ];
        parts.into_iter().filter(|(is_needed, _)| *is_needed).map(|(_, text)| text).collect()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::query) enum Flaw {
    Missing,
    NoneInLine,
    /// The time of a push in January 1970.
    NotNanoseconds,
    Needs(NeededSettings),
    /// An abbreviation such as `CST`, which the zone of the settings does not explain.
    Abbreviation {
        is_zone_set: bool,
    },
    UnknownZone,
    /// The date exists only in another order than that of the settings.
    OtherDateOrder,
    /// A line begins with a time of day alone, or with a date alone.
    NoDate,
    NoClock,
    NoSuchTime,
    ImplausibleNumber,
    OutOfRange,
    UnknownForm,
}

impl Flaw {
    /// Whether the text is a time, which only lacks something.
    pub const fn is_of_time(self) -> bool {
        matches!(self, Self::Needs(_) | Self::Abbreviation { .. } | Self::UnknownZone | Self::OtherDateOrder)
    }

    /// What an event with this value in its field does wrong. The field is a stream's, unless it `is_of_query`.
    pub fn describe(self, value: &str, is_of_query: bool) -> String {
        let cause = match self {
            Self::Missing => return "lacks the field".to_owned(),
            Self::NoneInLine => return "has no date with a time of day in its text".to_owned(),
            Self::NotNanoseconds => {
                "Loki's push takes nanoseconds, and the sender probably sends seconds or milliseconds"
            }
            Self::Needs(needed) if needed.date_order || needed.infer_year => {
                let cause = match needed {
                    NeededSettings { infer_year: true, .. } => "the year is missing",
                    NeededSettings { has_short_year: true, .. } => {
                        "a date with a two-digit year is ambiguous"
                    }
                    _ => "either the day or the month could come first",
                };
                let (remedy, options) = if is_of_query {
                    let options = NeededSettings { time_zone: true, ..needed }.options();
                    ("instead of a time field in the query, run", format!(" --time-field PATH{options}"))
                } else {
                    ("run", needed.options())
                };
                &format!("{cause}: {remedy} scribe streams set STREAM{options}")
            }
            Self::Needs(_) if is_of_query => "a time without a zone needs time_zone, or --time-zone",
            Self::Needs(_) => {
                "a time without a zone needs time_zone: run scribe streams set STREAM --time-zone ZONE"
            }
            Self::Abbreviation { is_zone_set: false } => {
                "the time zone abbreviation is ambiguous or unknown: specify the zone with time_zone or --time-zone"
            }
            Self::Abbreviation { is_zone_set: true } => {
                "the time zone abbreviation is ambiguous or unknown, and the configured zone does not use it on that day"
            }
            Self::UnknownZone => "the time zone is unknown",
            Self::OtherDateOrder => {
                "no such date exists in this order of day and month: check the stream's --date-order"
            }
            Self::NoDate => "the time of day has no date",
            Self::NoClock => "the date has no time of day",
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
