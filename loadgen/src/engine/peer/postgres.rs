//! PostgreSQL: its frontend protocol, version 3, where the server trusts who comes.
//!
//! Records are rows that are numbered and never changed, found by their key. Single ones are inserted and read by
//! prepared statements, many by a binary `COPY`; each is a transaction of its own.

use std::io;

use base::tls::Stream;
use bytes::{Buf, BytesMut};

use super::{ANSWER_BYTES_MAX, Ask, PLACE, Reply, Said, Speech, converse, in_short};
use crate::engine::{http::Broken, workload::Records};

/// Version 3.0 of the protocol.
const VERSION: u32 = 3 << 16;
/// `PGCOPY`, no flags, no extension.
const COPY_HEAD: &[u8] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";
const COPY_END: [u8; 2] = (-1i16).to_be_bytes();
/// The statements that each connection prepares.
const PUT: &[u8] = b"put\0";
const GET: &[u8] = b"get\0";

#[derive(Default)]
pub struct Postgres {
    /// Of the answer that is coming in.
    bytes: usize,
    rows: u64,
    /// What the first field of its last row is as a number.
    number: Option<u64>,
    asked: Option<Ask>,
    error: Option<String>,
}

/// Appends something with its length before it; the length counts itself where `with_itself`.
fn sized(out: &mut Vec<u8>, with_itself: bool, fill: impl FnOnce(&mut Vec<u8>)) {
    let at = out.len();
    out.extend_from_slice(&[0; 4]);
    fill(out);
    let length = out.len() - at - if with_itself { 0 } else { 4 };
    out[at..at + 4].copy_from_slice(&(length as u32).to_be_bytes());
}

fn message(kind: u8, out: &mut Vec<u8>, fill: impl FnOnce(&mut Vec<u8>)) {
    out.push(kind);
    sized(out, true, fill);
}

fn query(sql: &str, out: &mut Vec<u8>) {
    message(b'Q', out, |out| {
        out.extend_from_slice(sql.as_bytes());
        out.push(0);
    });
}

fn prepare(name: &[u8], sql: &str, out: &mut Vec<u8>) {
    message(b'P', out, |out| {
        out.extend_from_slice(name);
        out.extend_from_slice(sql.as_bytes());
        // The end of the text, and no types: they follow from the table.
        out.extend_from_slice(&[0, 0, 0]);
    });
}

/// Runs a prepared statement with so many parameters, all of them and its results in binary.
fn execute(name: &[u8], parameters: u16, out: &mut Vec<u8>, fill: impl FnOnce(&mut Vec<u8>)) {
    const BINARY: [u8; 4] = [0, 1, 0, 1];
    message(b'B', out, |out| {
        out.push(0);
        out.extend_from_slice(name);
        out.extend_from_slice(&BINARY);
        out.extend_from_slice(&parameters.to_be_bytes());
        fill(out);
        out.extend_from_slice(&BINARY);
    });
    // The unnamed portal, all rows.
    message(b'E', out, |out| out.extend_from_slice(&[0; 5]));
    sync(out);
}

fn sync(out: &mut Vec<u8>) {
    message(b'S', out, |_| {});
}

fn record(records: &Records, write: u64, out: &mut Vec<u8>) {
    sized(out, false, |out| records.keys.append(records.keys.of_write(write), out));
    sized(out, false, |out| records.values.append(write, out));
}

/// A field of an error: the text behind its letter.
fn field(error: &[u8], letter: u8) -> Option<&[u8]> {
    error
        .split(|&byte| byte == 0)
        .find_map(|field| field.split_first().filter(|(first, _)| **first == letter))
        .map(|(_, text)| text)
}

impl Postgres {
    /// Logs in, and makes the table and the statements.
    pub async fn greet(stream: &mut Stream, user: &str, database: &str) -> io::Result<Self> {
        let mut this = Self::default();
        let mut out = Vec::new();
        sized(&mut out, true, |out| {
            out.extend_from_slice(&VERSION.to_be_bytes());
            for text in ["user", user, "database", database, ""] {
                out.extend_from_slice(text.as_bytes());
                out.push(0);
            }
        });
        converse(stream, std::mem::take(&mut out), &mut this).await?;
        let table = format!(
            "CREATE TABLE IF NOT EXISTS {PLACE} \
             (seq bigint GENERATED ALWAYS AS IDENTITY, key bytea NOT NULL, value bytea NOT NULL); \
             CREATE INDEX IF NOT EXISTS {PLACE}_key ON {PLACE} (key, seq)"
        );
        query(&table, &mut out);
        converse(stream, std::mem::take(&mut out), &mut this).await?;
        prepare(PUT, &format!("INSERT INTO {PLACE} (key, value) VALUES ($1, $2)"), &mut out);
        let newest = format!("SELECT value FROM {PLACE} WHERE key = $1 ORDER BY seq DESC LIMIT 1");
        prepare(GET, &newest, &mut out);
        sync(&mut out);
        converse(stream, out, &mut this).await?;
        Ok(this)
    }

    /// The answer, which is over.
    fn reply(&mut self) -> Reply {
        let Self { bytes, rows, number, asked, error } = std::mem::take(self);
        let said = match (error, asked) {
            (Some(error), _) => Said::Refused(error),
            (None, Some(Ask::Get { .. })) if rows == 0 => Said::Absent,
            (None, Some(Ask::Count)) => number.map_or(Said::Absent, Said::Count),
            (None, _) => Said::Done,
        };
        Reply { said, bytes }
    }
}

impl Speech for Postgres {
    fn ask(&mut self, records: &Records, ask: Ask, out: &mut Vec<u8>) {
        self.asked = Some(ask);
        match ask {
            Ask::Put { write } => execute(PUT, 2, out, |out| record(records, write, out)),
            Ask::Get { key } => {
                execute(GET, 1, out, |out| sized(out, false, |out| records.keys.append(key, out)));
            }
            Ask::Bulk { first, count } => {
                query(&format!("COPY {PLACE} (key, value) FROM STDIN (FORMAT binary)"), out);
                message(b'd', out, |out| {
                    out.extend_from_slice(COPY_HEAD);
                    for write in first..first + count {
                        // Two fields.
                        out.extend_from_slice(&[0, 2]);
                        record(records, write, out);
                    }
                    out.extend_from_slice(&COPY_END);
                });
                message(b'c', out, |_| {});
            }
            Ask::Count => query(&format!("SELECT count(*) FROM {PLACE}"), out),
        }
    }

    fn hear(&mut self, unread: &mut BytesMut, _: &mut Vec<u8>) -> Result<Option<Reply>, Broken> {
        while let Some((head, rest)) = unread.split_first_chunk::<5>() {
            let length = u32::from_be_bytes([head[1], head[2], head[3], head[4]]) as usize;
            let body_bytes = length
                .checked_sub(4)
                .filter(|&bytes| bytes <= ANSWER_BYTES_MAX)
                .ok_or(Broken::BadAnswer("invalid PostgreSQL message"))?;
            let Some(body) = rest.get(..body_bytes) else { return Ok(None) };
            let mut is_over = false;
            match head[0] {
                // Ready for the next query.
                b'Z' => is_over = true,
                b'R' if body != [0; 4] => {
                    self.error = Some(
                        "the server asks for a password: configure trust authentication for this user"
                            .to_owned(),
                    );
                    is_over = true;
                }
                b'E' => {
                    // The connection ends after one of these.
                    is_over = field(body, b'V').is_some_and(|severity| severity != b"ERROR");
                    let text = field(body, b'M').unwrap_or(b"an error without a message");
                    self.error.get_or_insert_with(|| in_short(text));
                }
                b'D' => {
                    self.rows += 1;
                    if self.asked == Some(Ask::Count) {
                        // One field: how many there are, and its length.
                        let text = body.get(6..).and_then(|text| std::str::from_utf8(text).ok());
                        self.number = text.and_then(|text| text.parse().ok());
                    }
                }
                _ => {}
            }
            self.bytes += 5 + body_bytes;
            unread.advance(5 + body_bytes);
            if is_over {
                return Ok(Some(self.reply()));
            }
        }
        Ok(None)
    }
}
