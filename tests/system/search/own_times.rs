//! Searches by the events' own times against a plain model: with old and new filters, and in the archive.

use serde_json::json;
use support::{
    process::{Node, Spec},
    wait::wait_until,
};

use crate::search::{
    command_line::{Site, append},
    loki::{data, entries, path},
    records::count_names,
};

const EPOCH: u64 = 1_700_000_000;
const EVENTS: u64 = 1_200;
const ALL: (&str, &str) = ("query", "{stream=`old`}");

/// The second of the event at a position. Later segments have earlier times, ten events share one, and the last has none.
fn second(seq: u64) -> u64 {
    EPOCH + (3 - seq / 300) * 1_000 + seq * 7 % 30
}

fn by_records(node: &Node, order: &str) -> Vec<u64> {
    let (mut found, mut cursor) = (Vec::new(), String::new());
    loop {
        let page = node
            .get(&format!("/api/v1/records?stream=old&by=time&limit=173&order={order}{cursor}"))
            .is(200)
            .json();
        found
            .extend(page["records"].as_array().unwrap().iter().map(|record| record["seq"].as_u64().unwrap()));
        let Some(next) = page["cursor"].as_str() else { return found };
        cursor = format!("&cursor={next}");
    }
}

/// How many events were read for the newest five before the second 1,005.
fn check(node: &Node) -> u64 {
    let mut expected: Vec<_> = (0..EVENTS).collect();
    expected.sort_by_key(|seq| second(*seq));
    expected.push(EVENTS);
    assert_eq!(by_records(node, "asc"), expected);
    expected.reverse();
    assert_eq!(by_records(node, "desc"), expected);
    // A cursor from a member that is further on.
    node.get(&format!("/api/v1/records?stream=old&by=time&cursor=1-1-{}", 2 * EVENTS)).is(503);

    let end = (EPOCH + 1_005).to_string();
    let count = data(
        node.get(&path("query", &[("query", "sum(count_over_time({stream=`old`}[3s]))"), ("time", &end)])),
    );
    assert_eq!(count["result"][0]["value"][1], "30");
    let newest = data(node.get(&path("query_range", &[ALL, ("start", "1"), ("end", &end), ("limit", "5")])));
    // Ten events share the second, and each has a nanosecond of it.
    let times = (0..10).rev().map(|rank| (EPOCH + 1_004) * 1_000_000_000 + rank);
    assert!(entries(&newest["result"]).iter().map(|(time, _)| *time).eq(times.take(5)), "{newest}");
    newest["stats"]["summary"]["totalLinesProcessed"].as_u64().unwrap()
}

#[test]
fn answers_follow_the_setting_wherever_the_events_are() {
    let home = tempfile::tempdir().unwrap();
    let archive = home.path().join("archive");
    let spec = Spec::new(home.path(), 1).with(&[("STORAGE_ARCHIVE_DIR", archive.to_str().unwrap())]);
    let node = spec.start_ready();
    let seal = |node: &Node| drop(node.post("/api/v1/seal", &json!({})).is(200));
    let set = |node: &Node, field: &str| {
        drop(
            node.call("PUT", "/api/v1/streams/old", &[], json!({"time_field": field}).to_string().as_bytes())
                .is(200),
        )
    };
    for first in (0..EVENTS).step_by(300) {
        append(
            &node,
            "old",
            &(first..first + 300)
                .map(|seq| format!("{{\"t\":{},\"n\":{}}}\n", second(seq), EPOCH + seq))
                .collect::<String>(),
        );
        seal(&node);
    }
    append(&node, "old", r#"{"t":"soon"}"#);
    set(&node, "t");
    seal(&node);
    wait_until("the filters are built anew", || check(&node) == 300);
    let lately = node.get(&path("query_range", &[ALL])).is(200).json();
    assert!(
        entries(&lately["data"]["result"]).len() == 1
            && lately["warnings"][0].as_str().unwrap().contains("soon"),
        "{lately}"
    );
    assert_eq!(
        entries(&data(node.get(&path("query_range", &[ALL, ("by", "arrival")])))["result"]).len(),
        100
    );
    append(&node, "new", "a");
    seal(&node);
    node.stop();

    let spec =
        spec.with(&[("STORAGE_TIERING_LOCAL_BYTES_MAX", "1"), ("STORAGE_TIERING_AGE_THRESHOLD_SECS", "0")]);
    let node = spec.start_ready();
    wait_until("the files have left", || count_names(&node.spec.dir, ".seg") == 1);
    // The settings are in a cold segment now.
    let away = home.path().join("away");
    std::fs::rename(&archive, &away).unwrap();
    assert_eq!(node.get("/api/v1/streams/old").is(200).json()["time_field"], "t");
    set(&node, "n");
    node.stop();
    // A write that was under way may have made the folder again. A mount would hide that, too.
    if archive.exists() {
        std::fs::rename(&archive, home.path().join("hidden")).unwrap();
    }
    std::fs::rename(&away, &archive).unwrap();
    let node = spec.start_ready();
    assert!(by_records(&node, "asc").into_iter().eq(0..=EVENTS));
    set(&node, "t");
    check(&node);
}

/// Zones of unknown times used up the small batches, and the search then read many zones where one would do.
#[test]
fn the_newest_events_take_no_more_reading_beside_other_streams() {
    let home = tempfile::tempdir().unwrap();
    let node = Spec::new(home.path(), 1).start_ready();
    let add = |stream: &str, first: u64| {
        append(
            &node,
            stream,
            &(first..first + 100).map(|n| format!("{{\"t\":{}}}\n", EPOCH + n)).collect::<String>(),
        );
        node.post("/api/v1/seal", &json!({})).is(200);
    };
    let set = |stream: &str| {
        node.call("PUT", &format!("/api/v1/streams/{stream}"), &[], br#"{"time_field":"t"}"#).is(200);
    };
    let read = |direction: &str| {
        let end = (EPOCH + 10_000).to_string();
        let asked = [ALL, ("start", "1"), ("end", &end), ("limit", "5"), ("direction", direction)];
        let found = data(node.get(&path("query_range", &asked)));
        assert_eq!(entries(&found["result"]).len(), 5);
        found["stats"]["summary"]["totalLinesProcessed"].as_u64().unwrap()
    };
    set("old");
    (0..12).for_each(|segment| add("old", 100 * segment));
    wait_until("the filters are built", || read("backward") == 100 && read("forward") == 100);
    for other in (0..6).map(|number| format!("other-{number}")) {
        set(&other);
        add(&other, 0);
        assert_eq!([read("backward"), read("forward")], [100, 100], "beside {other}");
    }
}

/// Each page read whole zones, so an export by time read most events two or three times.
#[test]
fn a_page_by_time_reads_few_events_beside_its_own() {
    const LATE_EVENTS: u64 = 6_000;
    let home = tempfile::tempdir().unwrap();
    let node = Spec::new(home.path(), 1).start_ready();
    node.call("PUT", "/api/v1/streams/old", &[], br#"{"time_field":"t"}"#).is(200);
    let second = |seq: u64| EPOCH + seq + seq * 7 % 30;
    let event = |seq: u64| format!("{{\"t\":{},\"pad\":\"{seq:0200}\"}}\n", second(seq));
    append(&node, "old", &(0..LATE_EVENTS).map(event).collect::<String>());
    node.post("/api/v1/seal", &json!({})).is(200);
    let (start, end) = ((EPOCH + 2_000).to_string(), (EPOCH + 4_000).to_string());
    let read = |direction: &str| {
        let asked = [ALL, ("start", &start), ("end", &end), ("limit", "5"), ("direction", direction)];
        data(node.get(&path("query_range", &asked)))["stats"]["summary"]["totalLinesProcessed"]
            .as_u64()
            .unwrap()
    };
    wait_until("the filter is built", || read("backward").max(read("forward")) < LATE_EVENTS / 3);
    let (ascending, mut descending) = (by_records(&node, "asc"), by_records(&node, "desc"));
    let first = *ascending.iter().min().unwrap();
    let mut expected = Vec::from_iter(first..first + LATE_EVENTS);
    expected.sort_by_key(|seq| second(seq - first));
    descending.reverse();
    assert!(ascending == expected && descending == expected);
}

#[test]
fn the_command_line_goes_by_the_setting() {
    let site = Site::start();
    let [late, early] = ["{\"t\":\"2020-03-02 01:00:00\"}\n", "{\"t\":\"2020-03-01 01:00:00\"}\n"];
    append(&site.node, "old", &[late, early].concat());
    let count = ["search", "sum(count_over_time({stream=`old`}[1d]))", "--until", "2020-03-02"];
    site.scribe(&count, 1);
    assert!(
        site.scribe(&[&count[..], &["--time-field", "t", "--time-zone", "+02:00"]].concat(), 0)
            .0
            .ends_with(" 1\n")
    );
    site.says(&["streams", "set", "old", "--time-field", "t"], 0, "needs time_zone");
    let march = ["search", "--stream", "old", "2020", "--since", "2020-02-28", "--until", "2020-03-03"];
    site.says(
        &march,
        1,
        "own times are in this period: run scribe streams set old --time-field t --time-zone UTC;",
    );
    site.scribe(&["streams", "set", "old", "--time-zone", "Europe/Berlin"], 0);
    assert!(site.scribe(&["search", "2020"], 0).0.starts_with("2020-03-01T00:00:00.000Z"));
    assert!(site.scribe(&count, 0).0.ends_with(" 1\n"));
    assert_eq!(site.found(&["2020", "--arrival"]), [late, early].concat());
    assert_eq!(site.scribe(&["export", "--stream", "old", "--values"], 0).0, [late, early].concat());
    assert_eq!(
        site.scribe(&["export", "--stream", "old", "--values", "--by", "time"], 0).0,
        [early, late].concat()
    );
    site.scribe(&["streams", "unset", "old"], 0);
    assert_eq!(site.found(&["2020"]), [late, early].concat());
}
