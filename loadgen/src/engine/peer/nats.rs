//! NATS JetStream: its text protocol, a message for each record.
//!
//! A stream keeps every message; its subject is the record's key. A write is answered when the stream has stored the
//! message, many are published without waiting and their acknowledgements counted. A read is a direct get of the
//! newest message with a subject.

use std::{
    io::{self, Write},
    sync::atomic::{AtomicU64, Ordering},
    time::{SystemTime, UNIX_EPOCH},
};

use base::tls::Stream;
use bytes::{Buf, BytesMut};
use memchr::{memchr, memmem};
use serde_json::{Value as Json, json};

use super::{ANSWER_BYTES_MAX, Ask, LINE_BYTES_MAX, PLACE, Reply, Said, Speech, converse, in_short};
use crate::engine::{http::Broken, workload::Records};

/// Tells this program's connections apart.
static NUMBER: AtomicU64 = AtomicU64::new(0);

pub struct Nats {
    /// Where answers to this connection go.
    inbox: String,
    awaited: Awaited,
    /// Of the answer that is coming in.
    bytes: usize,
    error: Option<String>,
}

/// What has to come before a request is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Awaited {
    /// So many acknowledgements.
    Acks(u64),
    /// The newest message with a subject.
    Message,
    /// An answer of the API, about the stream.
    Stream,
}

/// A message with two names in front: where it goes, and where its answer shall go.
fn publish(subject: &[&str], inbox: &str, payload: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(b"PUB ");
    subject.iter().for_each(|part| out.extend_from_slice(part.as_bytes()));
    // Writing to memory cannot fail; so below.
    let _ = write!(out, " {inbox} {}\r\n", payload.len());
    out.extend_from_slice(payload);
    out.extend_from_slice(b"\r\n");
}

fn record(records: &Records, write: u64, inbox: &str, out: &mut Vec<u8>) {
    out.extend_from_slice(b"PUB ");
    out.extend_from_slice(PLACE.as_bytes());
    out.push(b'.');
    records.keys.append(records.keys.of_write(write), out);
    let _ = write!(out, " {inbox} {}\r\n", records.values.bytes_of(write));
    records.values.append(write, out);
    out.extend_from_slice(b"\r\n");
}

impl Nats {
    /// With an inbox that nobody else has.
    pub fn new() -> Self {
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let nanos = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
        let inbox = format!("_INBOX.{nanos:x}-{:x}-{number:x}", std::process::id());
        Self { inbox, awaited: Awaited::Stream, bytes: 0, error: None }
    }

    /// Subscribes to answers, and makes the stream.
    pub async fn greet(stream: &mut Stream) -> io::Result<Self> {
        let mut this = Self::new();
        let mut out = Vec::new();
        let options = json!({
            "verbose": false, "pedantic": false, "headers": true, "no_responders": true,
            "name": "scribe-loadgen", "lang": "rust", "version": env!("CARGO_PKG_VERSION"), "protocol": 1,
        });
        let _ = write!(out, "CONNECT {options}\r\nSUB {} 1\r\n", this.inbox);
        let config = json!({
            "name": PLACE, "subjects": [format!("{PLACE}.*")], "storage": "file", "num_replicas": 1,
            "retention": "limits", "discard": "old", "allow_direct": true,
        });
        publish(&["$JS.API.STREAM.CREATE.", PLACE], &this.inbox, config.to_string().as_bytes(), &mut out);
        converse(stream, out, &mut this).await?;
        Ok(this)
    }

    /// Looks at a message that was sent to the inbox; gives the answer when nothing more is awaited.
    fn take(&mut self, head: &[u8], payload: &[u8]) -> Option<Said> {
        // `NATS/1.0 404 Message Not Found`
        let status = head
            .split(|&byte| byte == b'\r')
            .next()
            .and_then(|line| line.get(9..))
            .filter(|text| !text.is_empty());
        if let Some(status) = status {
            if status.starts_with(b"404") && self.awaited == Awaited::Message {
                return Some(Said::Absent);
            }
            let hint = if status.starts_with(b"503") { " nobody answers: is JetStream on?" } else { "" };
            self.error.get_or_insert_with(|| in_short(status) + hint);
        }
        let said = match &mut self.awaited {
            Awaited::Acks(left) => {
                if memmem::find(payload, b"\"seq\":").is_none() || payload.starts_with(b"{\"error\"") {
                    self.error.get_or_insert_with(|| in_short(payload));
                }
                *left = left.saturating_sub(1);
                if *left > 0 {
                    return None;
                }
                Said::Done
            }
            Awaited::Message => Said::Done,
            Awaited::Stream => {
                let answer: Json = serde_json::from_slice(payload).unwrap_or_default();
                if let Some(error) = answer.get("error") {
                    let text = error.get("description").and_then(Json::as_str).unwrap_or("an error");
                    self.error.get_or_insert_with(|| in_short(text.as_bytes()));
                }
                answer.pointer("/state/messages").and_then(Json::as_u64).map_or(Said::Done, Said::Count)
            }
        };
        Some(self.error.take().map_or(said, Said::Refused))
    }
}

impl Speech for Nats {
    fn ask(&mut self, records: &Records, ask: Ask, out: &mut Vec<u8>) {
        self.awaited = match ask {
            Ask::Put { write } => {
                record(records, write, &self.inbox, out);
                Awaited::Acks(1)
            }
            Ask::Bulk { first, count } => {
                (first..first + count).for_each(|write| record(records, write, &self.inbox, out));
                Awaited::Acks(count)
            }
            Ask::Get { key } => {
                let _ = write!(out, "PUB $JS.API.DIRECT.GET.{PLACE}.{PLACE}.");
                records.keys.append(key, out);
                let _ = write!(out, " {} 0\r\n\r\n", self.inbox);
                Awaited::Message
            }
            Ask::Count => {
                publish(&["$JS.API.STREAM.INFO.", PLACE], &self.inbox, b"", out);
                Awaited::Stream
            }
        };
    }

    fn hear(&mut self, unread: &mut BytesMut, out: &mut Vec<u8>) -> Result<Option<Reply>, Broken> {
        while let Some(end) = memchr(b'\n', unread) {
            let line = unread[..end].trim_ascii_end();
            let mut words = line.split(|&byte| byte == b' ');
            let mut bytes = end + 1;
            let said = match words.next().unwrap_or_default() {
                // `MSG subject sid [reply-to] bytes`, with headers `HMSG subject sid [reply-to] head-bytes bytes`
                kind @ (b"MSG" | b"HMSG") => {
                    let mut number = || std::str::from_utf8(words.next_back()?).ok()?.parse::<usize>().ok();
                    let whole = number();
                    let head = if kind == b"HMSG" { number() } else { Some(0) };
                    let (Some(whole), Some(head)) = (whole, head) else {
                        return Err(Broken::BadAnswer("a message without its length"));
                    };
                    if head > whole || whole > ANSWER_BYTES_MAX {
                        return Err(Broken::BadAnswer("a message longer than any value"));
                    }
                    let Some(message) = unread.get(bytes..bytes + whole + 2) else { return Ok(None) };
                    bytes += whole + 2;
                    self.take(&message[..head], &message[head..whole])
                }
                b"PING" => {
                    out.extend_from_slice(b"PONG\r\n");
                    None
                }
                b"-ERR" => Some(Said::Refused(in_short(&line[4..]))),
                b"INFO" | b"PONG" | b"+OK" => None,
                _ => return Err(Broken::BadAnswer("invalid NATS message")),
            };
            self.bytes += bytes;
            unread.advance(bytes);
            if let Some(said) = said {
                return Ok(Some(Reply { said, bytes: std::mem::take(&mut self.bytes) }));
            }
        }
        if unread.len() > LINE_BYTES_MAX {
            return Err(Broken::BadAnswer("unterminated line"));
        }
        Ok(None)
    }
}
