//! Why an event has no time of its own, and how a warning says so.

use proof::terminal::shell_word;

use super::DateOrders;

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
    /// The time names a zone by an ambiguous abbreviation, so UTC is no guess at all.
    pub(super) has_abbreviation: bool,
    pub(super) orders: DateOrders,
}

impl NeededSettings {
    /// The options of `scribe streams set`, each behind a space. They work as they are, but see [`NeededSettings::caveats`].
    #[must_use]
    pub fn options(self) -> String {
        let order = self.orders.iter().next().filter(|_| self.date_order);
        let zone = if self.has_abbreviation { "ZONE" } else { "UTC" };
        let parts = [
            self.infer_year.then(|| " --infer-year".to_owned()),
            self.time_zone.then(|| format!(" --time-zone {zone}")),
            order.map(|order| format!(" --date-order {}", order.name())),
        ];
        parts.into_iter().flatten().collect()
    }

    /// What the options presume, each part behind a semicolon.
    #[must_use]
    pub fn caveats(self) -> String {
        let others = Vec::from_iter(self.orders.iter().skip(1).map(|order| order.name())).join(" or ");
        let zone = if self.has_abbreviation {
            "; the zone's abbreviation is ambiguous, so replace ZONE with a name such as America/Chicago"
        } else {
            "; replace UTC if the times are local, for example with Europe/Berlin"
        };
        let parts = [
            (self.time_zone, zone),
            (self.date_order && !others.is_empty(), &format!("; the dates could also be {others}")),
            (
                self.infer_year,
                "; the inferred year is wrong for events that were over a year old when they arrived",
            ),
        ];
        parts.into_iter().filter(|(is_needed, _)| *is_needed).map(|(_, text)| text).collect()
    }

    /// What this time and another need.
    pub(in crate::query) fn and(self, other: Self) -> Self {
        Self {
            time_zone: self.time_zone || other.time_zone,
            date_order: self.date_order || other.date_order,
            infer_year: self.infer_year || other.infer_year,
            has_short_year: self.has_short_year || other.has_short_year,
            has_abbreviation: self.has_abbreviation || other.has_abbreviation,
            orders: self.orders.and(other.orders),
        }
    }

    /// For a stream with dates that fit these orders. Even where all are unambiguous so far, next month's will not be.
    pub(in crate::query) fn among(self, orders: DateOrders) -> Self {
        self.and(Self { date_order: orders != DateOrders::default(), orders, ..Self::default() })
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

    /// The settings with which the time would be read, if any would do.
    pub fn needed_settings(self) -> Option<NeededSettings> {
        match self {
            Self::Needs(needed) => Some(needed),
            Self::Abbreviation { is_zone_set: false } => {
                Some(NeededSettings { time_zone: true, has_abbreviation: true, ..NeededSettings::default() })
            }
            _ => None,
        }
    }

    /// What an event of a stream with this value in its field does wrong. The field is the stream's, unless the query names it.
    pub fn describe(self, value: &str, stream: &str, field_of_query: Option<&str>) -> String {
        let command = |field: &str, needed: NeededSettings| {
            format!(
                "run scribe streams set {}{field}{}{}",
                shell_word(stream),
                needed.options(),
                needed.caveats()
            )
        };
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
                &match field_of_query {
                    Some(field) => {
                        let field = format!(" --time-field {}", shell_word(field));
                        format!("{cause}: instead of a time field in the query, {}", command(&field, needed))
                    }
                    None => format!("{cause}: {}", command("", needed)),
                }
            }
            Self::Needs(_) if field_of_query.is_some() => {
                "a time without a zone needs time_zone, or --time-zone"
            }
            Self::Needs(needed) => &format!("a time without a zone needs time_zone: {}", command("", needed)),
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
