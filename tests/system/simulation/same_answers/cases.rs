//! Answers that once changed with a seal, an eviction, a setting or the size of a page.

use std::time::Duration;

use scribe_ledger::{raft::Sabotage, sim};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    events::{FIRST_SECOND, NS_PER_SECOND, rfc_3339},
    site::{ACME, Hidden, ROOT, Site, entries},
};

const FIRST_NS: u64 = FIRST_SECOND * NS_PER_SECOND;
const APP: &str = r#"{stream="acme-app"}"#;

fn on_site(case: impl AsyncFnOnce(Site) -> Site) {
    sim::runtime(0).block_on(async { case(Site::start(0, Sabotage::default()).await).await.stop().await });
}

fn range(query: &str, start_ns: u64, end_ns: u64) -> Vec<(&'static str, String)> {
    vec![("query", query.into()), ("start", start_ns.to_string()), ("end", end_ns.to_string())]
}

#[test]
fn a_day_that_lacks_events_with_unreadable_times_says_so_in_every_state() {
    on_site(async |site| {
        site.set("*", &json!({"time_field": "at"})).await;
        site.send("other", [r#"{"at":"secret"}"#.to_owned()]).await;
        site.send("acme-app", (0..30).map(|n| format!(r#"{{"at":"day {n}","n":{n}}}"#))).await;
        site.send("acme-clean", [format!(r#"{{"at":{FIRST_SECOND}}}"#)]).await;
        let example = async |site: &Site, key, log: &str, start_ns| {
            let mut warnings = Vec::new();
            for query in [log, &format!("sum(count_over_time({log} [1s]))")] {
                let params = range(query, start_ns, start_ns + 60 * NS_PER_SECOND);
                warnings.push(site.loki(key, "query_range", &params).await["warnings"].take());
            }
            assert_eq!(warnings[0], warnings[1], "{log}");
            warnings[0][0].as_str().map(|warning| warning.split('"').nth(1).unwrap().to_owned())
        };
        let check = async |site: &Site| {
            for (key, log, expected) in [
                (ROOT, APP, Some("day 0")),
                (ROOT, r#"{stream="acme-app"} |= "day 7""#, Some("day 7")),
                (ROOT, r#"{stream="acme-app"} |= "night""#, None),
                (ROOT, r#"{stream="acme-clean"}"#, None),
                (ROOT, r#"{stream=~".+"}"#, Some("secret")),
                (ACME, r#"{stream=~".+"}"#, Some("day 0")),
            ] {
                assert_eq!(example(site, key, log, FIRST_NS).await.as_deref(), expected, "{log}");
            }
            assert_eq!(example(site, ROOT, APP, (site.now_ms() + 5_000) * 1_000_000).await, None);
        };
        check(&site).await;
        site.seal().await;
        check(&site).await;
        site.go_cold().await;
        check(&site).await;
        // The answer needs none of the cold events.
        let site = site.restart(Hidden::Archive).await;
        assert_eq!(example(&site, ROOT, APP, FIRST_NS - 1_000 * NS_PER_SECOND).await, None);
        site
    });
}

#[test]
fn lists_have_the_labels_of_cold_segments_or_a_warning() {
    on_site(async |site| {
        let pod = |n| (json!({"pod": format!("{}-{n}", "p".repeat(300))}), FIRST_NS, "line".to_owned());
        site.push("acme-app", (0..500).map(pod)).await;
        sleep(Duration::from_secs(1)).await;
        let later = [("start", (site.now_ms() * 1_000_000).to_string())];
        site.push("acme-app", (500..600).map(pod)).await;
        let pods = async |site: &Site, key, params: &[(&str, String)]| {
            let answer = site.loki(key, "label/pod/values", params).await;
            (answer["data"].as_array().unwrap().len(), answer["warnings"].is_array())
        };
        let check = async |site: &Site| {
            for key in [ROOT, ACME] {
                assert_eq!(pods(site, key, &[]).await, (600, false));
                assert_eq!(pods(site, key, &later).await, (100, false));
            }
        };
        check(&site).await;
        site.seal().await;
        check(&site).await;
        site.go_cold().await;
        check(&site).await;
        let site = site.restart(Hidden::Archive).await;
        let (count, has_warning) = pods(&site, ROOT, &[]).await;
        assert!((1..600).contains(&count) && has_warning, "{count}");
        assert_eq!(site.try_get(ACME, "/api/loki/api/v1/labels", &[]).await.status, 503);
        site
    });
}

#[test]
fn a_list_of_series_keeps_the_plain_events_of_another_segment() {
    on_site(async |site| {
        site.send("acme-app", ["plain".to_owned()]).await;
        site.seal().await;
        site.push("acme-app", [(json!({"app": "api"}), FIRST_NS, "line".to_owned())]).await;
        site.seal().await;
        site.go_cold().await;
        let site = site.restart(Hidden::Archive).await;
        let series = site.loki(ROOT, "series", &[("match[]", APP.into())]).await;
        let pushed = json!({"stream": "acme-app", "app": "api", "service_name": "api"});
        assert_eq!(series["data"], json!([{"stream": "acme-app"}, pushed]));
        site
    });
}

/// All entries, oldest first, as `logcli --limit 0` gets them: each batch begins at the time of the last entry, and drops what
/// has that time and the same line.
async fn page_like_logcli(site: &Site, is_forward: bool, batch: usize) -> Vec<(u64, String)> {
    let (mut start_ns, mut end_ns, mut all) = (FIRST_NS, FIRST_NS + 100 * NS_PER_SECOND + 7, Vec::new());
    loop {
        let mut params = range(APP, start_ns, end_ns);
        let direction = if is_forward { "forward" } else { "backward" };
        params.extend([("limit", batch.to_string()), ("direction", direction.into())]);
        let mut page = entries(&site.loki(ROOT, "query_range", &params).await);
        if !is_forward {
            page.reverse();
        }
        page.retain(|entry| all.last() != Some(entry));
        match page.last() {
            Some((last_ns, _)) if is_forward => start_ns = *last_ns,
            Some((last_ns, _)) => end_ns = last_ns + 1,
            None => break,
        }
        all.extend(page);
    }
    if !is_forward {
        all.reverse();
    }
    all
}

#[test]
fn paging_by_time_gives_each_of_many_equal_lines() {
    on_site(async |site| {
        site.set("acme-app", &json!({"time_field": "time"})).await;
        let second_ns = |n: u64| FIRST_NS + n % 2 * NS_PER_SECOND;
        site.push("acme-app", (0..3_000).map(|n| (json!({"app": "api"}), second_ns(n), "same".to_owned())))
            .await;
        let times =
            [0, 1].into_iter().flat_map(|second| (0..1_500).map(move |rank| second_ns(second) + rank));
        let expected = Vec::from_iter(times.map(|ns| (ns, "same".to_owned())));
        for (is_forward, batch) in [(true, 1_000), (false, 1_000), (true, 400), (false, 400)] {
            assert!(page_like_logcli(&site, is_forward, batch).await == expected, "{is_forward} {batch}");
        }
        site
    });
}

#[test]
fn a_response_never_comes_before_its_request() {
    on_site(async |site| {
        site.set("acme-app", &json!({"time_field": "at"})).await;
        // Three events share each time, so some have a position of 999 and 1000 among them. The first ones are a nanosecond apart.
        let at = |n: u64| rfc_3339(FIRST_NS + if n < 300 { n / 3 } else { n / 3 * 1_000 });
        let lines = Vec::from_iter((0..2_400).map(|n| format!(r#"{{"at":"{}","n":{n}}}"#, at(n))));
        site.send("acme-app", lines.clone()).await;
        site.seal().await;
        for is_forward in [true, false] {
            let found = page_like_logcli(&site, is_forward, 131).await;
            assert!(found.iter().map(|(_, line)| line).eq(&lines), "{is_forward}");
        }
        site
    });
}

#[test]
fn a_cursor_is_refused_once_its_time_field_has_changed() {
    on_site(async |site| {
        site.set("acme-app", &json!({"time_field": "a"})).await;
        let event = |n: u64| format!(r#"{{"a":{},"b":{}}}"#, FIRST_SECOND + 100 + n, FIRST_SECOND + n);
        site.send("acme-app", (0..9).map(event)).await;
        let page = async |query: &str, cursor: Option<&str>| {
            let mut params = vec![("query", query.to_owned()), ("by", "time".into()), ("limit", "3".into())];
            params.extend(cursor.map(|cursor| ("cursor", cursor.to_owned())));
            site.try_get(ROOT, "/api/v1/records", &params).await
        };
        let queries = [APP, r#"{stream=~"acme-.+"}"#];
        let mut cursors = Vec::new();
        for query in queries {
            cursors.push(page(query, None).await.value("/cursor").unwrap());
        }
        site.set("acme-app", &json!({"time_field": "a", "columns": ["b"]})).await;
        site.set("other", &json!({"time_field": "b"})).await;
        site.set("acme-o*", &json!({"columns": ["b"]})).await;
        for (query, cursor) in queries.iter().zip(&cursors) {
            // Version 0.1.2 gives cursors without the last part.
            for cursor in [cursor, cursor.rsplit_once('-').unwrap().0] {
                assert_eq!(page(query, Some(cursor)).await.value("/records/0/value"), Some(event(3)));
            }
        }
        site.set("acme-app", &json!({"time_field": "b"})).await;
        for (query, cursor) in queries.iter().zip(&cursors) {
            let refusal = page(query, Some(cursor)).await;
            assert!(refusal.status == 400 && refusal.body.contains("restart the search"), "{refusal}");
        }
        site
    });
}

#[test]
fn a_page_by_time_reads_a_part_of_the_unsealed_events() {
    on_site(async |site| {
        let padding = "p".repeat(1_000);
        let event = |n: u64| {
            format!(r#"{{"up":{},"down":{},"p":"{padding}"}}"#, FIRST_SECOND + n, FIRST_SECOND + 6_000 - n)
        };
        let newest = async |count: u64| {
            let mut params = range(APP, FIRST_NS, FIRST_NS + 7_000 * NS_PER_SECOND);
            params.push(("limit", "1".into()));
            let answer: Value = site.loki(ROOT, "query_range", &params).await;
            let read = answer["data"]["stats"]["summary"]["totalLinesProcessed"].as_u64().unwrap();
            assert!(read < count / 2, "{read} of {count} events were read");
            entries(&answer).remove(0).1
        };
        site.set("acme-app", &json!({"time_field": "up"})).await;
        for first in (0..4_000).step_by(500) {
            site.send("acme-app", (first..first + 500).map(event)).await;
        }
        assert!(newest(4_000).await == event(3_999));
        site.send("acme-app", [event(4_000)]).await;
        assert!(newest(4_001).await == event(4_000));
        site.set("acme-app", &json!({"time_field": "down"})).await;
        assert!(newest(4_001).await == event(0));
        site
    });
}

/// The counts of some periods, unsealed and then sealed, where each stream has a hundred events a second apart.
async fn counts_of_periods(sabotage: Sabotage) -> Vec<Value> {
    let (site, mut counts) = (Site::start(0, sabotage).await, Vec::new());
    for (stream, first) in [("acme-app", 100), ("acme-old", 0)] {
        site.set(stream, &json!({"time_field": "at"})).await;
        site.send(stream, (first..first + 100).map(|n| format!(r#"{{"at":{}}}"#, FIRST_SECOND + n))).await;
    }
    for _ in ["unsealed", "sealed"] {
        for (end, secs) in [(300, 400), (300, 150), (150, 400), (300, 201)] {
            let query = format!(r#"sum(count_over_time({{stream=~"acme-.+"}} |= "at" [{secs}s]))"#);
            let params = [("query", query), ("time", (FIRST_NS + end * NS_PER_SECOND).to_string())];
            counts.push(site.loki(ROOT, "query", &params).await["data"]["result"][0]["value"][1].take());
        }
        if counts.len() == 4 {
            site.seal().await;
        }
    }
    site.stop().await;
    counts
}

#[test]
fn a_zone_is_counted_at_one_time_only_if_the_period_has_all_of_it() {
    let expected = ["200", "49", "151", "100"].repeat(2);
    assert_eq!(sim::runtime(0).block_on(counts_of_periods(Sabotage::default())), expected);
    let sabotage = Sabotage { trust_cut_zones: true, ..Sabotage::default() };
    assert_ne!(sim::runtime(0).block_on(counts_of_periods(sabotage)), expected);
}
