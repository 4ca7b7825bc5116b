//! Each kind of read, at random places of a [`History`], timed and checked against what was written.

use std::{
    error::Error,
    time::{Duration, Instant},
};

use base::wire::time::Iso;
use client::{By, Client, CountQuery, ReadOptions, ScanQuery, View};
use types::Seq;

use super::history::{HOUR_MS, History, LIVE, QUEUE, STREAM, live_key, queue_key, value};
use crate::engine::workload::random::Random;

const PAGE_KEYS: usize = 10;

#[derive(Clone, Copy)]
pub enum Read {
    Get,
    Absent,
    At,
    History,
    List,
    ListBehindDeleted,
    Record,
    ByTime,
    SearchLastHour,
    CountLastHour,
    Proof,
}

impl Read {
    pub const ALL: [Self; 11] = [
        Self::Get,
        Self::Absent,
        Self::At,
        Self::History,
        Self::List,
        Self::ListBehindDeleted,
        Self::Record,
        Self::ByTime,
        Self::SearchLastHour,
        Self::CountLastHour,
        Self::Proof,
    ];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::Absent => "absent key",
            Self::At => "get at a position",
            Self::History => "history",
            Self::List => "list",
            Self::ListBehindDeleted => "list behind deleted keys",
            Self::Record => "record by position",
            Self::ByTime => "read by time",
            Self::SearchLastHour => "search of the last hour",
            Self::CountLastHour => "count of the last hour",
            Self::Proof => "inclusion proof",
        }
    }

    /// How long the read with this number takes.
    ///
    /// # Errors
    /// It fails, or its answer is wrong.
    pub async fn time(
        self,
        client: &Client,
        history: &History,
        number: u64,
    ) -> Result<Duration, Box<dyn Error>> {
        // The keys of the last round are not overwritten yet, and its part of the queue is not deleted.
        let overwritten = (history.rounds.len() as u64 - 1) * history.width;
        let number = Random::new(2 + self as u64, number).below(overwritten);
        let (round, key) = (history.rounds[(number / history.width) as usize], live_key(number));
        let (seq, now) = (round.keys + number % history.width, ReadOptions::default());
        let page = |prefix: &str| ScanQuery {
            prefix: prefix.into(),
            limit: Some(PAGE_KEYS),
            ..ScanQuery::default()
        };
        let mut began = Instant::now();
        let is_right = match self {
            Self::Get => client.get(key.as_bytes(), &now).await?.bytes == value(number, 1),
            Self::Absent => match client.get(format!("{key}-").as_bytes(), &now).await {
                Err(error) if !error.is_not_found() => return Err(error.into()),
                answer => answer.is_err(),
            },
            Self::At => {
                let then = ReadOptions { at: Some(Seq(round.events)), ..now };
                client.get(key.as_bytes(), &then).await?.bytes == value(number, 0)
            }
            Self::History => {
                let versions = client.history(key.as_bytes(), None, None).await?;
                versions.len() == 2 && versions[1].seq == Seq(seq)
            }
            Self::List => {
                let items =
                    client.scan(&ScanQuery { start: Some(key.clone().into()), ..page(LIVE) }).await?.items;
                items.first().is_some_and(|item| item.key == key)
            }
            Self::ListBehindDeleted => {
                let mut query = page(QUEUE);
                // A page may be empty before the end.
                loop {
                    let page = client.scan(&query).await?;
                    if !page.items.is_empty() || page.next_cursor.is_none() {
                        break page.items.first().is_some_and(|item| item.key == queue_key(overwritten));
                    }
                    query.cursor = page.next_cursor;
                }
            }
            Self::Record => client.get_json(&format!("/api/v1/records/{seq}")).await?["key"] == key,
            Self::ByTime => {
                let event = client.get_json(&format!("/api/v1/records/{}", round.events)).await?;
                let ms = event["timestamp_ms"].as_u64().ok_or("a record has no time")?;
                began = Instant::now();
                let path = format!("/api/v1/records?stream={STREAM}&since={}&limit={PAGE_KEYS}", Iso(ms));
                let page = client.get_json(&path).await?;
                let first = &page["records"][0];
                first["timestamp_ms"] == ms && first["seq"].as_u64().is_some_and(|seq| seq <= round.events)
            }
            Self::SearchLastHour => {
                let (since, until) = (Iso(history.end_ms() - HOUR_MS), Iso(history.end_ms()));
                let range = format!("by=time&since={since}&until={until}&limit={PAGE_KEYS}");
                let page = client.get_json(&format!("/api/v1/records?stream={STREAM}&{range}")).await?;
                history.rounds.last().is_some_and(|last| page["records"][0]["seq"] == last.events)
            }
            Self::CountLastHour => {
                let mut query = CountQuery::new(format!("sum(count_over_time({{stream=`{STREAM}`}} [1h]))"));
                (query.by, query.view) = (By::Time, View::Stored);
                let counts = client.count(&query, Some(history.end_ms())).await?;
                let count = counts.series.first().and_then(|series| series.samples.first());
                count.is_some_and(|(_, count)| *count as u64 == history.events_per_round())
            }
            Self::Proof => {
                client.get_json(&format!("/api/v1/proofs/inclusion/{seq}")).await?["leaf_index"] == seq
            }
        };
        let time = began.elapsed();
        if is_right { Ok(time) } else { Err(format!("wrong response for key {key}, record {seq}").into()) }
    }
}
