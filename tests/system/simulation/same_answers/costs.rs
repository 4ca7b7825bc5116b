//! What a search reads does not grow with the ledger's history, nor with the streams of other customers.

use std::time::Duration;

use scribe_ledger::{raft::Sabotage, sim};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    events::NS_PER_SECOND,
    site::{ACME, Hidden, ROOT, Site, entries},
};

const HOUR_SECS: u64 = 3_600;
const STREAMS: usize = 2_000;
const ONE: &str = r#"{stream="acme-0"}"#;
const ALL: &str = r#"{stream=~"acme-.+"}"#;

/// A ledger with a segment for each hour. All events have arrived within the last of these hours, as in an import.
struct Hours {
    site: Site,
    end_secs: u64,
}

impl Hours {
    async fn start() -> Self {
        let site = Site::start(0, Sabotage::default()).await;
        Self { end_secs: site.now_ms() / 1_000 + HOUR_SECS - 60, site }
    }

    async fn set_time_field(&self) {
        self.site.set("acme-*", &json!({"time_field": "at"})).await;
    }

    /// Seals an event for each of so many streams, in the hour that ended so many hours ago.
    async fn add(&self, hours_ago: u64, streams: usize) {
        let event = json!({"at": self.end_secs - hours_ago * HOUR_SECS - 90, "text": "t".repeat(1_000)});
        for stream in 0..streams {
            self.site.send(&format!("acme-{stream}"), [event.to_string()]).await;
        }
        self.site.seal().await;
    }

    async fn restart(self) -> Self {
        Self { site: self.site.restart(Hidden::Nothing).await, ..self }
    }

    async fn ask(&self, key: &str, query: &str, hours_ago: u64) -> Value {
        let end_secs = self.end_secs - hours_ago * HOUR_SECS;
        let [start, end] =
            [end_secs - HOUR_SECS + 60, end_secs].map(|secs| (secs * NS_PER_SECOND).to_string());
        let params = [("query", query.into()), ("start", start), ("end", end), ("step", "60".into())];
        self.site.loki(key, "query_range", &params).await
    }

    async fn search(&self, key: &str, selector: &str, hours_ago: u64) -> usize {
        entries(&self.ask(key, selector, hours_ago).await).len()
    }

    async fn count(&self, key: &str, selector: &str, hours_ago: u64) -> usize {
        let answer = self.ask(key, &format!("sum(count_over_time({selector} [1m]))"), hours_ago).await;
        let bars = answer["data"]["result"][0]["values"].as_array().unwrap();
        bars.iter().map(|bar| bar[1].as_str().unwrap().parse::<usize>().unwrap()).sum()
    }

    /// The reads of the disk and the archive for a search and a count: of the last hour and of an earlier one, for one stream
    /// and for all.
    async fn reads(&self) -> Vec<u64> {
        let mut reads = Vec::new();
        for (key, selector, hours_ago, events) in
            [(ACME, ONE, 0, 1), (ROOT, ALL, 0, STREAMS), (ROOT, ONE, 20, 1), (ACME, ALL, 20, 3)]
        {
            let before = self.site.reads();
            assert_eq!(self.search(key, selector, hours_ago).await, events.min(100));
            let between = self.site.reads();
            assert_eq!(self.count(key, selector, hours_ago).await, events);
            reads.extend([between - before, self.site.reads() - between]);
        }
        reads
    }

    async fn downloaded_bytes(&self) -> u64 {
        let metrics = self.site.try_get(ROOT, "/metrics/prometheus", &[]).await.body;
        let line =
            metrics.lines().find_map(|line| line.strip_prefix("scribe_archive_downloaded_bytes_total "));
        line.unwrap().parse().unwrap()
    }
}

/// [`Hours::reads`] after a start, with local segments and with cold ones.
async fn reads_behind(segments: u64) -> Vec<u64> {
    let mut hours = Hours::start().await;
    hours.set_time_field().await;
    for hours_ago in (1..segments).rev() {
        hours.add(hours_ago, 3).await;
    }
    hours.add(0, STREAMS).await;
    hours = hours.restart().await;
    let local = hours.reads().await;
    hours.site.go_cold().await;
    hours = hours.restart().await;
    let cold = hours.reads().await;
    hours.site.stop().await;
    [local, cold].concat()
}

#[test]
fn an_hour_behind_ten_times_the_history_takes_at_most_twice_the_reads() {
    let [young, old] = [30, 300].map(|segments| sim::runtime(0).block_on(reads_behind(segments)));
    eprintln!("reads behind 30 segments: {young:?}\nreads behind 300 segments: {old:?}");
    assert!(young.iter().zip(&old).all(|(young, old)| *old <= 2 * young), "{young:?} and {old:?}");
}

#[test]
fn after_a_late_time_field_an_hour_downloads_at_most_a_tenth_of_the_cold_objects() {
    sim::runtime(0).block_on(async {
        let mut hours = Hours::start().await;
        for hours_ago in (0..30).rev() {
            hours.add(hours_ago, 3).await;
        }
        hours.site.go_cold().await;
        hours.set_time_field().await;
        sleep(Duration::from_secs(20)).await;
        hours = hours.restart().await;
        hours.site.take_downloaded();
        assert_eq!((hours.search(ROOT, ALL, 0).await, hours.count(ACME, ONE, 0).await), (3, 1));
        let objects = hours.site.take_downloaded();
        eprintln!("{objects} of 30 cold objects were read");
        assert!((1..=3).contains(&objects), "{objects}");
        hours.site.stop().await;
    });
}

#[test]
fn a_customers_histogram_downloads_at_most_twice_as_much_as_its_events() {
    sim::runtime(0).block_on(async {
        let mut hours = Hours::start().await;
        hours.set_time_field().await;
        hours.add(0, STREAMS).await;
        hours.site.go_cold().await;
        // A zone has columns for the first, and no room for the second.
        for selector in [ONE, r#"{stream="acme-999"}"#] {
            hours = hours.restart().await;
            assert_eq!(hours.search(ACME, selector, 0).await, 1);
            let of_events = hours.downloaded_bytes().await;
            hours = hours.restart().await;
            assert_eq!(hours.count(ACME, selector, 0).await, 1);
            let of_histogram = hours.downloaded_bytes().await;
            eprintln!("{selector}: {of_events} bytes for the events, {of_histogram} for the histogram");
            assert!((1..=2 * of_events).contains(&of_histogram), "{of_histogram} and {of_events}");
        }
        hours.site.stop().await;
    });
}
