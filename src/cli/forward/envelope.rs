//! Wraps events and gaps in envelopes, and cuts request bodies from them.

use std::{io::Write, ops::Range};

use base::{sender::Sender, wire::json::write_string};
use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use clap::ValueEnum;
use input::events::json::is_json;
use proof::{time::LastIso, types::Record};

use super::gaps::Gap;
use crate::cli::print::stream_of;

const REQUEST_EVENTS_MAX: usize = 1_000;
const REQUEST_BYTES_MAX: usize = 512 << 10;

/// The values of `--as`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Layout {
    /// One envelope per line
    Ndjson,
    /// An array of envelopes
    Json,
    /// Splunk's HTTP Event Collector
    Splunk,
}

impl Layout {
    pub const fn media_type(self) -> &'static str {
        match self {
            Self::Ndjson => base::wire::NDJSON,
            Self::Json | Self::Splunk => "application/json",
        }
    }

    /// What follows an envelope's last member.
    const fn end(self) -> &'static [u8] {
        match self {
            Self::Ndjson => b"}\n",
            Self::Json => b"},",
            Self::Splunk => b"}}\n",
        }
    }

    fn body(self, envelopes: Bytes) -> Bytes {
        match self {
            Self::Json => [b"[", &envelopes[..envelopes.len() - 1], b"]"].concat().into(),
            Self::Ndjson | Self::Splunk => envelopes,
        }
    }
}

/// One envelope among the text of a page.
pub(super) struct Item {
    text: Range<usize>,
    /// Where an event's content begins.
    content: usize,
    /// The event's position; none for a gap.
    pub seq: Option<u64>,
}

/// The envelopes of a page, in the order in which they are sent.
pub(super) struct Envelopes {
    layout: Layout,
    text: Bytes,
    pub items: Vec<Item>,
    /// Those of the first items.
    pub gaps: Vec<Gap>,
}

impl Envelopes {
    /// The gaps come first.
    pub fn new<'a>(
        layout: Layout,
        cluster_id: &str,
        gaps: Vec<Gap>,
        events: impl Iterator<Item = (&'a Record, Sender<'a>)> + Clone,
    ) -> Self {
        let mut id = b"{\"id\":\"".to_vec();
        base::wire::escape::write_json(&mut id, cluster_id);
        let bytes = events.clone().map(|(record, _)| record.key.len() + record.value.len() + 200).sum();
        let (mut text, mut items, mut time) = (Vec::with_capacity(bytes), Vec::new(), LastIso::default());
        // Writing to a vector cannot fail, and no character of a stream's name needs an escape.
        for Gap { stream, range: Range { start: from, end: to } } in &gaps {
            let start = text.len();
            if layout == Layout::Splunk {
                let _ = write!(text, r#"{{"source":"{stream}","event":"#);
            }
            text.extend_from_slice(&id);
            let _ = write!(
                text,
                r#"-gap-{stream}-{from}-{to}","stream":"{stream}","gap":"expired","from":{from},"to":{to}"#
            );
            text.extend_from_slice(layout.end());
            items.push(Item { text: start..text.len(), content: start, seq: None });
        }
        let mut digits = itoa::Buffer::new();
        for (record, sender) in events {
            let (start, stream, ms) =
                (text.len(), stream_of(record).unwrap_or_default(), record.timestamp_ms);
            if layout == Layout::Splunk {
                let _ =
                    write!(text, r#"{{"time":{}.{:03},"source":"{stream}","event":"#, ms / 1_000, ms % 1_000);
            }
            text.extend_from_slice(&id);
            let seq = digits.format(record.seq.0);
            for part in [
                "-",
                seq,
                r#"","stream":""#,
                stream,
                r#"","seq":"#,
                seq,
                r#","arrived":""#,
                time.text(ms),
                "\"",
            ] {
                text.extend_from_slice(part.as_bytes());
            }
            sender.write_field(&mut text);
            let content = text.len();
            write_content(&mut text, &record.value);
            text.extend_from_slice(layout.end());
            items.push(Item { text: start..text.len(), content, seq: Some(record.seq.0) });
        }
        Self { layout, text: text.into(), items, gaps }
    }

    /// The request that begins with the envelope `first` and has at most `count_max`: its body, and the number of its envelopes.
    pub fn request(&self, first: usize, count_max: usize) -> (Bytes, usize) {
        let (items, start) = (&self.items[first..], self.items[first].text.start);
        // One byte stays free for an array's bracket. A larger event goes alone.
        let fitting = items.partition_point(|item| item.text.end - start < REQUEST_BYTES_MAX);
        let count = fitting.min(count_max).clamp(1, REQUEST_EVENTS_MAX);
        (self.layout.body(self.text.slice(start..items[count - 1].text.end)), count)
    }

    /// The request that says that an event was refused with this status; none for a gap, which has no content to leave out.
    pub fn refusal(&self, at: usize, status: u16) -> Option<Bytes> {
        let Item { text, content, seq } = &self.items[at];
        let (head, refused) = (&self.text[text.start..*content], format!(r#","refused":{status}"#));
        seq.map(|_| self.layout.body([head, refused.as_bytes(), self.layout.end()].concat().into()))
    }
}

/// Appends the member with an event's bytes. Only valid JSON is spliced in, or a sender could forge envelopes.
fn write_content(out: &mut Vec<u8>, value: &[u8]) {
    if value.trim_ascii_start().starts_with(b"{") && is_json(value) {
        out.extend_from_slice(br#","event":"#);
        let (start, object) = (out.len(), value.trim_ascii());
        out.extend_from_slice(object);
        // Valid JSON has line breaks only between its tokens.
        memchr::memchr2_iter(b'\n', b'\r', object).for_each(|at| out[start + at] = b' ');
    } else if let Ok(line) = str::from_utf8(value) {
        out.extend_from_slice(br#","line":"#);
        write_string(out, line);
    } else {
        out.extend_from_slice(br#","line_b64":"#);
        write_string(out, &BASE64_STANDARD.encode(value));
    }
}

#[cfg(test)]
pub(super) mod tests {
    use proof::{
        stream_name::StreamName,
        types::{Op, Seq},
    };
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;

    /// Envelopes for events of the stream `app`, from position 32 on.
    pub fn envelopes(layout: Layout, gaps: &[Gap], values: &[Vec<u8>]) -> Envelopes {
        let stream: StreamName = "app".parse().unwrap();
        let records = Vec::from_iter((32..).map(Seq).zip(values).map(|(seq, value)| Record {
            seq,
            op: Op::Put,
            timestamp_ms: 1_772_366_400_023,
            key: stream.key(seq).into(),
            value: value.clone().into(),
        }));
        Envelopes::new(
            layout,
            "c",
            gaps.to_vec(),
            records.iter().map(|record| (record, Sender::named(b"web#1"))),
        )
    }

    /// The envelopes that a receiver finds in a body.
    pub fn opened(layout: Layout, body: &[u8]) -> Vec<Value> {
        let lines = || {
            body.split_inclusive(|byte| *byte == b'\n')
                .map(|line| serde_json::from_slice::<Value>(line).unwrap())
        };
        match layout {
            Layout::Ndjson => lines().collect(),
            Layout::Json => serde_json::from_slice(body).unwrap(),
            Layout::Splunk => lines().map(|line| line["event"].clone()).collect(),
        }
    }

    #[test]
    fn envelopes_have_the_published_form() {
        let gap = Gap { stream: "app".parse().unwrap(), range: 3..9 };
        let page = envelopes(Layout::Splunk, &[gap], &[b"{\"id\":\r\n1e400}\n".to_vec()]);
        let gap = r#"{"source":"app","event":{"id":"c-gap-app-3-9","stream":"app","gap":"expired","from":3,"to":9}}"#;
        let head = concat!(
            r#"{"time":1772366400.023,"source":"app","event":{"id":"c-32","stream":"app","seq":32,"#,
            r#""arrived":"2026-03-01T12:00:00.023Z","sender":"web#1","#
        );
        assert_eq!(page.request(0, 9).0, format!("{gap}\n{head}\"event\":{{\"id\":  1e400}}}}}}\n"));
        assert_eq!(page.refusal(1, 413).unwrap(), format!("{head}\"refused\":413}}}}\n"));
        assert_eq!(page.refusal(0, 400), None);
    }

    #[test]
    fn a_request_is_bounded_and_a_large_event_goes_alone() {
        let sizes = [vec![1; 1_001], vec![REQUEST_BYTES_MAX], vec![200 << 10; 3]].concat();
        let page = envelopes(Layout::Json, &[], &Vec::from_iter(sizes.iter().map(|size| vec![b'a'; *size])));
        assert_eq!(
            [0, 1_000, 1_001, 1_002, 1_004].map(|first| page.request(first, usize::MAX).1),
            [1_000, 1, 1, 2, 1]
        );
    }

    fn values() -> impl Strategy<Value = Vec<u8>> {
        let tokens = [
            "{",
            "}",
            "{\"a\":1}",
            "{\"a\":",
            "\"id\":\"forged\"",
            ",",
            "[",
            "]",
            "\n",
            "\r",
            "\x0c",
            " ",
            "\"",
            "\\",
            "\"\\ud800\"",
            "01",
            "é",
        ];
        let almost_json = prop::collection::vec(prop::sample::select(tokens.to_vec()), 0..7);
        prop_oneof![3 => almost_json.prop_map(|parts| parts.concat().into_bytes()), 1 => any::<Vec<u8>>()]
    }

    proptest! {
        #[test]
        fn any_event_arrives_unchanged_in_exactly_one_envelope(values in prop::collection::vec(values(), 1..6)) {
            for layout in [Layout::Ndjson, Layout::Json, Layout::Splunk] {
                let received = opened(layout, &envelopes(layout, &[], &values).request(0, usize::MAX).0);
                prop_assert_eq!(received.len(), values.len());
                for ((seq, value), envelope) in (32..).zip(&values).zip(received) {
                    let (name, content) = match (serde_json::from_slice(value), str::from_utf8(value)) {
                        (Ok(object @ Value::Object(_)), _) => ("event", object),
                        (_, Ok(line)) => ("line", json!(line)),
                        _ => ("line_b64", json!(BASE64_STANDARD.encode(value))),
                    };
                    prop_assert_eq!((&envelope["id"], &envelope[name]), (&json!(format!("c-{seq}")), &content));
                    prop_assert_eq!(envelope.as_object().unwrap().len(), 6);
                }
            }
        }
    }
}
