//! A date as it was written, and the day that it means under a stream's date order.

use std::str::FromStr;

use chrono::NaiveDate;
use serde::{Deserialize, Serialize};
use types::error::Error;

use crate::query::refusal;

/// Every day of a year exists in this one.
const LEAP_YEAR: u32 = 2000;

/// Which part comes first in a date such as `3/5/2026` or `26/03/05`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum DateOrder {
    /// `5/3/2026` is 5 March.
    DayFirst,
    /// `3/5/2026` is 5 March.
    MonthFirst,
    /// `26/03/05` is 5 March 2026.
    YearFirst,
}

impl DateOrder {
    const ALL: [Self; 3] = [Self::DayFirst, Self::MonthFirst, Self::YearFirst];

    /// The value of the setting.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::DayFirst => "day-first",
            Self::MonthFirst => "month-first",
            Self::YearFirst => "year-first",
        }
    }
}

impl FromStr for DateOrder {
    type Err = Error;

    fn from_str(name: &str) -> Result<Self, Error> {
        let found = Self::ALL.into_iter().find(|order| order.name() == name);
        found.ok_or_else(|| refusal("the date order must be day-first, month-first or year-first"))
    }
}

/// The date orders that fit some dates. `25/03/2026` leaves only one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DateOrders {
    /// A bit for each order that does not fit.
    excluded: u8,
}

impl DateOrders {
    /// All orders fit a date that needs none.
    pub(super) fn of(date: Date) -> Self {
        let useless = match date {
            Date::Known(_) | Date::DayAndMonth { has_dots: true, year: Some(_), .. } => {
                return Self::default();
            }
            Date::DayAndMonth { .. } => Some(DateOrder::YearFirst),
            Date::ShortYear { has_month_name, .. } => has_month_name.then_some(DateOrder::MonthFirst),
        };
        let unfit =
            DateOrder::ALL.into_iter().filter(|order| Some(*order) == useless || !date.exists_in(*order));
        Self { excluded: unfit.map(|order| 1 << order as u8).sum() }
    }

    /// Those that fit the other dates, too. Dates that contradict the earlier ones change nothing.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        let both = Self { excluded: self.excluded | other.excluded };
        if both.iter().next().is_some() { both } else { self }
    }

    /// The likeliest first.
    pub(super) fn iter(self) -> impl Iterator<Item = DateOrder> {
        let all = [DateOrder::MonthFirst, DateOrder::DayFirst, DateOrder::YearFirst];
        all.into_iter().filter(move |order| self.excluded & 1 << *order as u8 == 0)
    }
}

/// A day, which need not exist.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Day {
    pub year: Option<u32>,
    pub month: u32,
    pub day: u32,
}

impl Day {
    pub const fn in_year(self, year: i32) -> Option<NaiveDate> {
        NaiveDate::from_ymd_opt(year, self.month, self.day)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Date {
    Known(Day),
    /// A day and a month as numbers, in either order.
    DayAndMonth {
        parts: [u32; 2],
        year: Option<u32>,
        has_dots: bool,
    },
    /// Three parts of which the first or the last is a year of two digits.
    ShortYear {
        parts: [u32; 3],
        has_month_name: bool,
    },
}

impl Default for Date {
    fn default() -> Self {
        Self::Known(Day::default())
    }
}

impl Date {
    pub const fn known(year: Option<u32>, month: u32, day: u32) -> Self {
        Self::Known(Day { year, month, day })
    }

    /// None if the date is ambiguous.
    pub fn day(self, order: Option<DateOrder>) -> Option<Day> {
        let (year, month, day) = match self {
            Self::Known(day) => return Some(day),
            Self::DayAndMonth { parts: [first, second], year, has_dots } => match order {
                Some(DateOrder::DayFirst) => (year, second, first),
                Some(DateOrder::MonthFirst) => (year, first, second),
                Some(DateOrder::YearFirst) if year.is_none() => (year, first, second),
                // Where full dates have dots, the day comes first.
                _ if has_dots && year.is_some() || first > 12 || first == second => (year, second, first),
                _ if second > 12 => (year, first, second),
                _ => return None,
            },
            Self::ShortYear { parts: [first, second, third], has_month_name } => {
                let (year, month, day) = match order? {
                    DateOrder::YearFirst => (first, second, third),
                    DateOrder::MonthFirst if !has_month_name => (third, first, second),
                    _ => (third, second, first),
                };
                (Some(year + if year < 70 { 2000 } else { 1900 }), month, day)
            }
        };
        Some(Day { year, month, day })
    }

    /// Whether any order makes it a day of the calendar.
    pub fn may_exist(self) -> bool {
        DateOrder::ALL.into_iter().any(|order| self.exists_in(order))
    }

    fn exists_in(self, order: DateOrder) -> bool {
        self.day(Some(order)).is_some_and(|day| day.in_year(day.year.unwrap_or(LEAP_YEAR) as i32).is_some())
    }

    pub const fn has_year(self) -> bool {
        !matches!(self, Self::Known(Day { year: None, .. }) | Self::DayAndMonth { year: None, .. })
    }

    /// Whether it has a year of four digits.
    pub const fn is_full(self) -> bool {
        self.has_year() && !self.is_short()
    }

    /// Whether it has only short numbers, as addresses and versions do.
    pub const fn is_short(self) -> bool {
        matches!(self, Self::DayAndMonth { year: None, .. } | Self::ShortYear { .. })
    }
}
