//! The forms of own times, and which settings count.

use proptest::prelude::*;
use types::time::parse_time_ns;

use super::{event, pushed};
use crate::query::{Clock, SettingsTable, TimeField};

fn read(text: &str, zone: Option<&str>) -> Option<i128> {
    TimeField::parse("t").unwrap().in_zone(zone).unwrap().time_ns(format!(r#"{{"t":"{text}"}}"#).as_bytes())
}

#[test]
fn times_are_read_as_programs_write_them() {
    for text in [
        "2024-07-29T14:57:14.000+0000",
        "2024-07-29 16:57:14+02",
        "2024-07-29 14:57:14 UTC",
        "2024-07-29 09:27:14 -0530 X",
        "20240729145714",
    ] {
        assert_eq!(read(text, None), Some(1_722_265_034_000_000_000), "{text}");
    }
    for (local, utc) in [
        ("2024-07-29 16:57:14,250", "2024-07-29T14:57:14.25Z"),
        ("2024-10-27 02:30:00", "2024-10-27T00:30:00Z"),
        ("2024-03-31 02:30:00", "2024-03-31T01:30:00Z"),
    ] {
        assert_eq!(
            (read(local, Some("Europe/Berlin")), read(local, None)),
            (parse_time_ns(utc), None),
            "{local}"
        );
    }
    assert!(TimeField::parse("t").unwrap().in_zone(Some("Berlin")).is_err());
}

#[test]
fn a_name_wins_and_then_the_longest_prefix() {
    let table: SettingsTable =
        serde_json::from_str(r#"{"*":{},"a*":{},"audit*":{},"audit":{"time_field":"t"}}"#).unwrap();
    assert_eq!(
        ["b", "ab", "audit", "audits"].map(|stream| table.of(stream).unwrap().0.as_str()),
        ["*", "a*", "audit", "audit*"]
    );
    let mut clock = Clock::new(table.into());
    assert_eq!(clock.time_ns(&event(&pushed(r#"{"t":"1970-01-01T00:00:01Z"}"#)), 5), Ok(1_000_000_000));
    assert_eq!(clock.time_ns(&event(br#"{"t":"1970-01-01T00:00:01.000000001Z"}"#), 5), Ok(1_000_000_001));
    assert_eq!(clock.time_ns(&event(br#"{"t":"0001-01-01T00:00:00Z"}"#), 5), Err(Some(5)));
}

proptest! {
    #[test]
    fn rfc_3339_is_read_as_chrono_reads_it(
        text in r"[0-2][0-9]{3}-[01][0-9]-[0-3][0-9]T[0-2][0-9]:[0-5][0-9]:[0-6][0-9](\.[0-9]{1,11})?(Z|[+-][01][0-9]:[0-5]0)",
    ) {
        let time = chrono::DateTime::parse_from_rfc3339(&text).ok();
        let ns = time.map(|time| i128::from(time.timestamp()) * 1_000_000_000 + i128::from(time.timestamp_subsec_nanos()));
        prop_assert_eq!(read(&text, None), ns);
    }
}
