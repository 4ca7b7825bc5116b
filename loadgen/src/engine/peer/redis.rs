//! Redis, and what speaks its protocol, such as Valkey: `SET`, `MSET`, `GET`, `DBSIZE` in RESP.
//!
//! `MSET` is its fastest way to take many: one command, one write to its log, one sync.

use std::io::Write;

use bytes::{Buf, BytesMut};
use memchr::memchr;

use super::{ANSWER_BYTES_MAX, Ask, LINE_BYTES_MAX, Reply, Said, Speech, in_short};
use crate::engine::{http::Broken, workload::Records};

pub struct Redis;

fn command(name: &str, arguments: u64, out: &mut Vec<u8>) {
    // Writing to memory cannot fail; so below.
    let _ = write!(out, "*{}\r\n${}\r\n{name}\r\n", arguments + 1, name.len());
}

fn key(records: &Records, number: u64, out: &mut Vec<u8>) {
    let _ = write!(out, "${}\r\n", records.keys.key_bytes());
    records.keys.append(number, out);
    out.extend_from_slice(b"\r\n");
}

fn record(records: &Records, write: u64, out: &mut Vec<u8>) {
    key(records, records.keys.of_write(write), out);
    let _ = write!(out, "${}\r\n", records.values.bytes_of(write));
    records.values.append(write, out);
    out.extend_from_slice(b"\r\n");
}

impl Speech for Redis {
    fn ask(&mut self, records: &Records, ask: Ask, out: &mut Vec<u8>) {
        match ask {
            Ask::Put { write } => {
                command("SET", 2, out);
                record(records, write, out);
            }
            Ask::Bulk { first, count } => {
                command("MSET", 2 * count, out);
                (first..first + count).for_each(|write| record(records, write, out));
            }
            Ask::Get { key: number } => {
                command("GET", 1, out);
                key(records, number, out);
            }
            Ask::Count => command("DBSIZE", 0, out),
        }
    }

    fn hear(&mut self, unread: &mut BytesMut, _: &mut Vec<u8>) -> Result<Option<Reply>, Broken> {
        let Some(end) = memchr(b'\n', unread) else {
            return if unread.len() > LINE_BYTES_MAX {
                Err(Broken::BadAnswer("unterminated line"))
            } else {
                Ok(None)
            };
        };
        let line = unread[..end].trim_ascii_end();
        let mut bytes = end + 1;
        let number = || std::str::from_utf8(line.get(1..)?).ok()?.parse::<i64>().ok();
        let said = match (line.first(), number()) {
            (Some(b'+'), _) => Said::Done,
            (Some(b'-'), _) => Said::Refused(in_short(&line[1..])),
            (Some(b':'), Some(count)) if count >= 0 => Said::Count(count as u64),
            (Some(b'$'), Some(-1)) => Said::Absent,
            (Some(b'$'), Some(length)) if (0..=ANSWER_BYTES_MAX as i64).contains(&length) => {
                bytes += length as usize + 2;
                if unread.len() < bytes {
                    return Ok(None);
                }
                Said::Done
            }
            _ => return Err(Broken::BadAnswer("invalid Redis reply")),
        };
        unread.advance(bytes);
        Ok(Some(Reply { said, bytes }))
    }
}
