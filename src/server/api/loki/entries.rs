//! Events as Loki's entries, `["ns","line"]`, in streams of equal labels.

use std::collections::BTreeMap;

use base::{memory::Share, wire::json::write_string};
use engine::read::search::{Caller, Filter, Hit, Request};
use search::query::{LogQuery, Matcher, Origin};
use types::{error::Result, time::Iso};

use super::answer::{Part, Room, encode, write_comma, write_labels};
use crate::api::response::json::write_number;

/// The member of an answer that tells the client to expect a third item in each entry.
pub const CATEGORIZED: &str = r#""encodingFlags":["categorize-labels"],"#;

/// One turn on a thread encodes labels up to this much work, about 20 ms.
const TURN_WORK: u64 = 20_000_000;

/// The filter whose hits have all that their entries show.
pub fn entry_filter(request: &Request<LogQuery>, is_categorized: bool) -> Filter {
    let filter = request.filter().with_exact_times();
    if is_categorized { filter.with_senders() } else { filter }
}

/// Encodes one event at a time.
pub struct Encoder {
    matcher: Matcher,
    is_categorized: bool,
    /// Whether labels cost no more than their lines do.
    is_cheap: bool,
    /// Whether entries have own times, and so tell their arrival.
    pub tells_arrival: bool,
}

impl Encoder {
    pub fn new(query: &LogQuery, is_categorized: bool) -> Self {
        Self { matcher: query.matcher(), is_categorized, is_cheap: !query.has_stages(), tells_arrival: false }
    }

    /// Runs `work` on some of `hits` where it holds up no other request, with the memory for the fields of the largest.
    pub async fn turn<T: Send + 'static>(
        mut self,
        caller: &Caller,
        mut hits: Vec<Hit>,
        work: impl FnOnce(&mut Self, &mut Vec<Hit>) -> Result<T> + Send + 'static,
    ) -> Result<(Self, Vec<Hit>, T)> {
        let sizes = || hits.iter().map(|hit| hit.record.value.len());
        let (largest, bytes) = (sizes().max().unwrap_or(0), sizes().sum());
        let scratch = caller.reserve(Share::Fields, self.matcher.scratch_bytes(largest)).await?;
        encode(caller, if self.is_cheap || hits.is_empty() { bytes } else { usize::MAX }, move || {
            let result = work(&mut self, &mut hits);
            self.matcher.end_step();
            drop(scratch);
            Ok((self, hits, result?))
        })
        .await
    }

    /// Replaces `labels` by those of the event's stream, and `entry` by its entry.
    fn encode(&mut self, hit: &Hit, labels: &mut Vec<u8>, entry: &mut Vec<u8>) -> Result<()> {
        let event = hit.event();
        let all = self.matcher.labels_by_origin(&event)?;
        let of = |wanted| all.iter().filter(move |(origin, _)| *origin == wanted).map(|(_, label)| label);
        labels.clear();
        if self.is_categorized {
            write_labels(labels, of(Origin::Selector));
        } else {
            write_labels(labels, all.iter().map(|(_, label)| label));
        }
        entry.clear();
        entry.extend_from_slice(b"[\"");
        write_number(entry, hit.time_ns.unsigned_abs());
        entry.extend_from_slice(b"\",");
        write_string(entry, &String::from_utf8_lossy(self.matcher.line(&event)));
        if self.is_categorized {
            let mut own = vec![("seq".to_owned(), event.seq.to_string())];
            own.extend(
                (!event.sender.is_empty())
                    .then(|| ("sender".to_owned(), String::from_utf8_lossy(event.sender).into_owned())),
            );
            own.extend(
                self.tells_arrival.then(|| ("arrived".to_owned(), Iso(hit.record.timestamp_ms).to_string())),
            );
            // A sender cannot give its own time of arrival.
            own.extend(
                of(Origin::Metadata)
                    .cloned()
                    .map(|(name, value)| (if name == "arrived" { name + "_extracted" } else { name }, value)),
            );
            entry.extend_from_slice(br#",{"structuredMetadata":"#);
            write_labels(entry, &own);
            let mut parsed = of(Origin::Parsed).peekable();
            if parsed.peek().is_some() {
                entry.extend_from_slice(br#","parsed":"#);
                write_labels(entry, parsed);
            }
            entry.push(b'}');
        }
        entry.push(b']');
        Ok(())
    }

    /// A message of a tail with the first of `hits`, up to about `bytes_max`, and how many those are. Only neighbours share
    /// a stream: clients print in the order of the message, and resume at the last line that they have printed.
    pub fn message(&mut self, hits: &[Hit], bytes_max: usize) -> Result<(Vec<u8>, usize)> {
        let flags = if self.is_categorized { CATEGORIZED } else { "" };
        let mut out = format!(r#"{{{flags}"streams":["#).into_bytes();
        let (mut labels, mut last_labels, mut entry) = (Vec::new(), Vec::new(), Vec::new());
        let (mut count, work_max) = (0, self.matcher.work() + TURN_WORK);
        for hit in hits {
            self.encode(hit, &mut labels, &mut entry)?;
            if labels == last_labels {
                out.push(b',');
            } else {
                out.extend_from_slice(if count == 0 { b"" } else { b"]}," });
                write_stream_head(&mut out, &labels);
                std::mem::swap(&mut labels, &mut last_labels);
            }
            out.extend_from_slice(&entry);
            count += 1;
            if out.len() >= bytes_max || self.matcher.work() >= work_max {
                break;
            }
        }
        out.extend_from_slice(if count == 0 { b"]}" } else { b"]}]}" });
        Ok((out, count))
    }
}

fn write_stream_head(out: &mut Vec<u8>, labels: &[u8]) {
    out.extend_from_slice(br#"{"stream":"#);
    out.extend_from_slice(labels);
    out.extend_from_slice(br#","values":["#);
}

/// The result of a log query while it grows.
pub struct Streams {
    encoder: Encoder,
    /// The entries of each set of labels, with their commas.
    entries: BTreeMap<Part, Vec<Part>>,
    room: Room,
}

impl Streams {
    pub const fn new(encoder: Encoder, room: Room) -> Self {
        Self { encoder, entries: BTreeMap::new(), room }
    }

    /// # Errors
    /// As [`Room::take`] and [`Matcher::labels`].
    pub async fn add(mut self, caller: &Caller, mut hits: Vec<Hit>) -> Result<Self> {
        while !hits.is_empty() {
            let Self { encoder, mut entries, mut room } = self;
            let some = move |encoder: &mut Encoder, hits: &mut Vec<Hit>| {
                let (mut labels, mut entry, mut count) = (Vec::new(), Vec::new(), 0);
                let work_max = encoder.matcher.work() + TURN_WORK;
                while count < hits.len() && encoder.matcher.work() < work_max {
                    encoder.encode(&hits[count], &mut labels, &mut entry)?;
                    if let Some(entries) = entries.get_mut(&labels[..]) {
                        room.take(1 + entry.len())?;
                        entries.push([b",", &entry[..]].concat().into());
                    } else {
                        room.take(labels.len() + entry.len())?;
                        entries.insert(labels[..].into(), vec![entry[..].into()]);
                    }
                    count += 1;
                }
                hits.drain(..count);
                Ok((entries, room))
            };
            let (encoder, rest, (entries, room)) = encoder.turn(caller, hits, some).await?;
            (self, hits) = (Self { encoder, entries, room }, rest);
        }
        Ok(self)
    }

    /// The items of `result`.
    pub fn finish(self) -> (Vec<Part>, Room) {
        let mut parts = Vec::new();
        for (index, (labels, entries)) in self.entries.into_iter().enumerate() {
            let mut head = Vec::with_capacity(labels.len() + 32);
            write_comma(&mut head, index);
            write_stream_head(&mut head, &labels);
            parts.push(head.into());
            parts.extend(entries);
            parts.push(b"]}"[..].into());
        }
        (parts, self.room)
    }
}
