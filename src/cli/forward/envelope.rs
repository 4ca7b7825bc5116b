//! Wraps events and gaps in envelopes, one request at a time.

use std::{io::Write, ops::Range};

use base::{
    sender::SenderRuns,
    wire::{escape::write_json, json::write_string},
};
use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use clap::ValueEnum;
use input::events::json::is_json;
use types::{Record, time::LastIso};

use super::gaps::Gap;
use crate::print::stream_of;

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
}

/// What a page has to send: its gaps, then its events. Envelopes are counted in this order.
pub(super) struct Envelopes {
    pub layout: Layout,
    pub cluster_id: String,
    pub gaps: Vec<Gap>,
    pub events: Vec<Record>,
    pub senders: SenderRuns,
}

impl Envelopes {
    pub const fn count(&self) -> usize {
        self.gaps.len() + self.events.len()
    }

    /// The event in an envelope; none for a gap.
    pub fn event(&self, at: usize) -> Option<&Record> {
        self.events.get(at.checked_sub(self.gaps.len())?)
    }

    /// The request that begins with the envelope `first` and has at most `count_max`: its body, and the number of its envelopes.
    pub fn request(&self, first: usize, count_max: usize) -> (Bytes, usize) {
        let (mut body, mut count) = (Body::new(self, REQUEST_BYTES_MAX), 0);
        for at in (first..self.count()).take(count_max.clamp(1, REQUEST_EVENTS_MAX)) {
            let start = body.text.len();
            match self.event(at) {
                // An event that cannot fit is not copied.
                Some(event) if count > 0 && start + event.value.len() > REQUEST_BYTES_MAX => break,
                Some(event) => {
                    body.begin_event(event, "");
                    write_content(&mut body.text, &event.value);
                }
                None => body.begin_gap(&self.gaps[at]),
            }
            body.text.extend_from_slice(self.layout.end());
            // A larger event goes alone.
            if count > 0 && body.text.len() > REQUEST_BYTES_MAX {
                body.text.truncate(start);
                break;
            }
            count += 1;
        }
        (body.finish(), count)
    }

    /// The request that says that an event was refused with this status. Its id is its own, or a receiver that drops repeats would
    /// drop the event if that arrives after all.
    pub fn refusal(&self, event: &Record, status: u16) -> Bytes {
        let mut body = Body::new(self, 0);
        body.begin_event(event, &format!("-refused-{status}"));
        let _ = write!(body.text, r#","refused":{status}"#);
        body.text.extend_from_slice(self.layout.end());
        body.finish()
    }
}

/// A request's body while it is written. Writing to a vector cannot fail, and no character of a stream's name needs an escape.
struct Body<'a> {
    page: &'a Envelopes,
    text: Vec<u8>,
    time: LastIso,
}

impl<'a> Body<'a> {
    fn new(page: &'a Envelopes, capacity: usize) -> Self {
        let mut text = Vec::with_capacity(capacity);
        text.extend((page.layout == Layout::Json).then_some(b'['));
        Self { page, text, time: LastIso::default() }
    }

    fn begin_id(&mut self) {
        self.text.extend_from_slice(br#"{"id":""#);
        write_json(&mut self.text, &self.page.cluster_id);
    }

    fn begin_gap(&mut self, Gap { stream, range: Range { start: from, end: to } }: &Gap) {
        if self.page.layout == Layout::Splunk {
            let _ = write!(self.text, r#"{{"source":"{stream}","event":"#);
        }
        self.begin_id();
        let _ = write!(
            self.text,
            r#"-gap-{stream}-{from}-{to}","stream":"{stream}","gap":"expired","from":{from},"to":{to}"#
        );
    }

    /// Writes all members but the content.
    fn begin_event(&mut self, event: &Record, id_suffix: &str) {
        let (stream, ms, mut digits) =
            (stream_of(event).unwrap_or_default(), event.timestamp_ms, itoa::Buffer::new());
        if self.page.layout == Layout::Splunk {
            let _ = write!(
                self.text,
                r#"{{"time":{}.{:03},"source":"{stream}","event":"#,
                ms / 1_000,
                ms % 1_000
            );
        }
        self.begin_id();
        let (seq, time) = (digits.format(event.seq.0), self.time.text(ms));
        for part in [
            "-",
            seq,
            id_suffix,
            r#"","stream":""#,
            stream,
            r#"","seq":"#,
            seq,
            r#","arrived":""#,
            time,
            "\"",
        ] {
            self.text.extend_from_slice(part.as_bytes());
        }
        self.page.senders.of(event.seq).write_field(&mut self.text);
    }

    fn finish(mut self) -> Bytes {
        if let (Layout::Json, Some(comma)) = (self.page.layout, self.text.last_mut()) {
            *comma = b']';
        }
        self.text.into()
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
    use base::sender::Sender;
    use proof::stream_name::StreamName;
    use proptest::prelude::*;
    use serde_json::{Value, json};
    use types::{Op, Seq};

    use super::*;

    /// Envelopes for events of the stream `app`, from position 32 on.
    pub fn envelopes(layout: Layout, gaps: &[Gap], values: &[Vec<u8>]) -> Envelopes {
        let stream: StreamName = "app".parse().unwrap();
        let events = Vec::from_iter((32..).map(Seq).zip(values).map(|(seq, value)| Record {
            seq,
            op: Op::Put,
            timestamp_ms: 1_772_366_400_023,
            key: stream.key(seq).into(),
            value: value.clone().into(),
        }));
        let senders = events.iter().map(|event| (event.seq, Sender::named(b"web#1"))).collect();
        Envelopes { layout, cluster_id: "c".into(), gaps: gaps.to_vec(), events, senders }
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
        let head = head.replace("c-32", "c-32-refused-413");
        assert_eq!(page.refusal(page.event(1).unwrap(), 413), format!("{head}\"refused\":413}}}}\n"));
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
