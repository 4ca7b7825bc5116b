//! The writes that age a ledger, in equal rounds, and where each of them is.
//!
//! A round puts new keys and overwrites those of the round before, puts a queue's next keys and deletes those of the
//! round before, and appends the events of one hour.

use std::error::Error;

use client::{BatchBody, Client, Frames};
use input::events::StreamName;
use serde_json::json;

use crate::engine::workload::{
    events::{Shape, event},
    random::Random,
};

pub const STREAM: &str = "aged";
pub const LIVE: &str = "live/";
pub const QUEUE: &str = "queue/";

pub const HOUR_MS: u64 = 3_600_000;

/// The own time at which the first round's hour begins, 2020-01-01.
const START_MS: u64 = 1_577_836_800_000;

/// An event without its line.
const EVENT_FRAME_BYTES: usize = r#"{"at":1577836800000,"line":""}"#.len();

/// What has been written.
pub struct History {
    /// New keys in a round.
    pub width: u64,
    pub rounds: Vec<Round>,
}

/// Positions of a round's first new key and first event.
#[derive(Clone, Copy)]
pub struct Round {
    pub keys: u64,
    pub events: u64,
}

/// Scattered, so that the range of a segment's keys excludes no key.
pub fn live_key(number: u64) -> String {
    format!("{LIVE}{:016x}", Random::new(1, number).next())
}

pub fn queue_key(number: u64) -> String {
    format!("{QUEUE}{number:016x}")
}

/// Version 0 or 1 of a key's value.
pub fn value(number: u64, version: u64) -> Vec<u8> {
    let mut value = Vec::new();
    event(Shape::Text, version, number, &mut value);
    value
}

impl History {
    pub const fn new(width: u64) -> Self {
        Self { width, rounds: Vec::new() }
    }

    pub const fn records_per_round(&self) -> u64 {
        6 * self.width
    }

    pub const fn events_per_round(&self) -> u64 {
        2 * self.width
    }

    /// The own time at which the hour of the last round ends.
    pub const fn end_ms(&self) -> u64 {
        START_MS + self.rounds.len() as u64 * HOUR_MS
    }

    /// The events of the next round. None is at an end of its hour.
    fn next_events(&self) -> impl Iterator<Item = String> + use<> {
        let (start_ms, count) = (self.end_ms(), self.events_per_round());
        let first = self.rounds.len() as u64 * count;
        (0..count).map(move |nth| {
            let at = start_ms + (nth + 1) * HOUR_MS / (count + 1);
            // As long as a key's value: the bounds are for the number of segments that this size gives.
            let line = value(first + nth, 0);
            let line = String::from_utf8_lossy(&line[..line.len().saturating_sub(EVENT_FRAME_BYTES)]);
            json!({ "at": at, "line": line }).to_string()
        })
    }

    /// Writes rounds until there are so many.
    pub async fn extend_to(&mut self, client: &Client, rounds: u64) -> Result<(), Box<dyn Error>> {
        let stream: StreamName = STREAM.parse()?;
        if self.rounds.is_empty() {
            client
                .set_stream_settings(STREAM, &serde_json::from_value(json!({ "time_field": "at" }))?)
                .await?;
        }
        for round in self.rounds.len() as u64..rounds {
            let numbers = round * self.width..(round + 1) * self.width;
            let mut frames = Frames::new();
            for number in numbers.clone() {
                frames.put(live_key(number).as_bytes(), &value(number, 0))?;
            }
            for number in numbers {
                frames.put(queue_key(number).as_bytes(), b"waiting")?;
                if let Some(earlier) = number.checked_sub(self.width) {
                    frames.put(live_key(earlier).as_bytes(), &value(earlier, 1))?;
                    frames.delete(queue_key(earlier).as_bytes())?;
                }
            }
            let keys = client.batch(BatchBody::Frames(frames.into_bytes()), None).await?;
            let events = client.append_events(&stream, self.next_events(), None).await?;
            self.rounds.push(Round { keys: keys.first_seq.0, events: events.first_seq.0 });
        }
        Ok(())
    }
}
