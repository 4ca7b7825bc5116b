//! Other systems under the load that ours is put under, so that their rates can be compared.
//!
//! Each module speaks one system's protocol as far as that needs it. Connections, pace, clock and counts are those
//! of [`run`](crate::engine::run), so that the client costs the same whoever is asked; [`command`] says what
//! `scribe-loadgen peer` means.

pub mod command;
pub mod etcd;
mod nats;
mod postgres;
mod redis;

use std::{io, time::Duration};

use base::tls::{HTTP1, Stream};
use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::engine::{
    http::{Broken, READ_BYTES, Target},
    workload::Records,
};

/// Where the records are in systems that have names for such places: a table, a stream.
const PLACE: &str = "scribe_loadgen";
/// No answer is longer: the largest value, with room.
const ANSWER_BYTES_MAX: usize = 96 << 20;
/// Nor is a line in front of one.
const LINE_BYTES_MAX: usize = 64 << 10;

/// A system that is not ours.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Peer {
    Redis,
    Postgres { user: String, database: String },
    Nats,
    Etcd,
}

/// What is asked of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ask {
    /// Write one record.
    Put { write: u64 },
    /// Write many in the way that suits the system best.
    Bulk { first: u64, count: u64 },
    /// Read the newest value of a key.
    Get { key: u64 },
    /// How many records there are.
    Count,
}

/// Its answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    pub said: Said,
    /// How long the answer was.
    pub bytes: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Said {
    /// Everything is written, or the key was found.
    Done,
    /// There is no such key.
    Absent,
    /// So many records are there.
    Count(u64),
    /// An error, in the system's own words.
    Refused(String),
}

/// How one connection speaks: bytes in order, and one request in flight.
pub trait Speech {
    /// Appends the request.
    fn ask(&mut self, records: &Records, ask: Ask, out: &mut Vec<u8>);
    /// Takes what has come, and gives the answer once it is whole. What the system wants to hear at once is appended
    /// to `out`.
    fn hear(&mut self, unread: &mut BytesMut, out: &mut Vec<u8>) -> Result<Option<Reply>, Broken>;
}

impl Peer {
    /// Makes a new connection ready for requests, and the place for the records if there is none.
    ///
    /// # Errors
    /// When the connection breaks, or the system does not want us; the message has its words.
    pub async fn greet(&self, stream: &mut Stream) -> io::Result<Box<dyn Speech>> {
        Ok(match self {
            Self::Redis => Box::new(redis::Redis),
            Self::Postgres { user, database } => {
                Box::new(postgres::Postgres::greet(stream, user, database).await?)
            }
            Self::Nats => Box::new(nats::Nats::greet(stream).await?),
            Self::Etcd => return Err(io::Error::other("etcd requires HTTP/2")),
        })
    }

    /// How many records there are.
    ///
    /// # Errors
    /// When that cannot be learned within `timeout`.
    pub async fn count(&self, target: &Target, records: &Records, timeout: Duration) -> Result<u64, String> {
        let counting = async {
            if *self == Self::Etcd {
                return etcd::count(target, records).await;
            }
            let mut stream = target.open(HTTP1).await?;
            let mut speech = self.greet(&mut stream).await?;
            let mut question = Vec::new();
            speech.ask(records, Ask::Count, &mut question);
            converse(&mut stream, question, &mut *speech).await
        };
        let counted = tokio::time::timeout(timeout, counting).await;
        match counted.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(Said::Count(count)) => Ok(count),
            Ok(said) => Err(format!("{} did not report its record count: {said:?}", target.authority)),
            Err(error) => Err(format!("{}: {error}", target.authority)),
        }
    }
}

/// Sends a request and waits for its answer; an error in it is one of this call.
async fn converse(stream: &mut Stream, mut out: Vec<u8>, speech: &mut dyn Speech) -> io::Result<Said> {
    let mut unread = BytesMut::with_capacity(READ_BYTES);
    loop {
        stream.write_all(&out).await?;
        out.clear();
        let reply = speech.hear(&mut unread, &mut out).map_err(|broken| io::Error::other(broken.kind()))?;
        match reply.map(|reply| reply.said) {
            Some(Said::Refused(why)) => return Err(io::Error::other(why)),
            Some(said) => return Ok(said),
            None if !out.is_empty() => {}
            None if stream.read_buf(&mut unread).await? == 0 => {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            None => {}
        }
    }
}

/// Cuts what a server says to what a person wants to read.
fn in_short(text: &[u8]) -> String {
    const CHARS_MAX: usize = 300;
    String::from_utf8_lossy(text).trim().chars().take(CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::engine::workload::{
        keys::{Keys, Order},
        values::{Sizes, Values},
    };

    fn records() -> Records {
        let sizes = Sizes { min: 5, max: 5 };
        Records { keys: Keys::new(16, None, Order::Uniform, 1).unwrap(), values: Values::new(1, sizes, true) }
    }

    fn all() -> [Box<dyn Speech>; 3] {
        [Box::new(redis::Redis), Box::new(postgres::Postgres::default()), Box::new(nats::Nats::new())]
    }

    /// What the systems answer, each as it was seen on the wire: to two writes at once, to a read that finds a value
    /// of five bytes, to one that finds nothing, to a question for the number of records, and an error.
    const ANSWERS: [[&[u8]; 5]; 3] = [
        [
            b"+OK\r\n",
            b"$5\r\nhello\r\n",
            b"$-1\r\n",
            b":12\r\n",
            b"-MISCONF Errors writing to the AOF file\r\n",
        ],
        [
            b"G\0\0\0\x0b\x01\0\x02\0\x01\0\x01C\0\0\0\x0bCOPY 2\0Z\0\0\0\x05I",
            b"2\0\0\0\x04D\0\0\0\x0f\0\x01\0\0\0\x05helloC\0\0\0\x0dSELECT 1\0Z\0\0\0\x05I",
            b"2\0\0\0\x04C\0\0\0\x0dSELECT 0\0Z\0\0\0\x05I",
            b"T\0\0\0\x1e\0\x01count\0\0\0\0\0\0\0\0\0\0\x14\0\x08\xff\xff\xff\xff\0\0\
              D\0\0\0\x0c\0\x01\0\0\0\x0212C\0\0\0\x0dSELECT 1\0Z\0\0\0\x05I",
            b"E\0\0\0\x2eSERROR\0VERROR\0C53100\0Mno space on device\0\0Z\0\0\0\x05I",
        ],
        [
            b"MSG _INBOX.a 1 35\r\n{\"stream\":\"scribe_loadgen\",\"seq\":1}\r\n\
              PING\r\nMSG _INBOX.a 1 35\r\n{\"stream\":\"scribe_loadgen\",\"seq\":2}\r\n",
            b"HMSG _INBOX.a 1 30 35\r\nNATS/1.0\r\nNats-Sequence: 1\r\n\r\nhello\r\n",
            b"HMSG _INBOX.a 1 34 34\r\nNATS/1.0 404 Message Not Found\r\n\r\n\r\n",
            b"MSG _INBOX.a 1 25\r\n{\"state\":{\"messages\":12}}\r\n",
            b"HMSG _INBOX.a 1 16 16\r\nNATS/1.0 503\r\n\r\n\r\n",
        ],
    ];

    const STARTS: &[&[u8]] = &[b"", b"\r\n", b"$", b"*", b"D", b"Z", b"MSG a ", b"HMSG a 1 ", b"E\0\0\0"];

    proptest! {
        #[test]
        fn answers_may_arrive_in_any_pieces(system in 0usize..3, piece in 1usize..40) {
            let asked = [Ask::Bulk { first: 0, count: 2 }, Ask::Get { key: 1 }, Ask::Get { key: 2 }, Ask::Count, Ask::Put { write: 2 }];
            let speech = &mut all()[system];
            for (number, (ask, answer)) in asked.into_iter().zip(ANSWERS[system]).enumerate() {
                let (mut out, mut unread, mut replies) = (Vec::new(), BytesMut::new(), Vec::new());
                speech.ask(&records(), ask, &mut out);
                out.clear();
                for part in answer.chunks(piece) {
                    unread.extend_from_slice(part);
                    replies.extend(speech.hear(&mut unread, &mut out).unwrap());
                }
                prop_assert!(unread.is_empty());
                prop_assert_eq!(replies.len(), 1, "{:?} of {}", ask, system);
                prop_assert_eq!(replies[0].bytes, answer.len());
                let said = &replies[0].said;
                match number {
                    0 | 1 => prop_assert_eq!(said, &Said::Done),
                    2 => prop_assert_eq!(said, &Said::Absent),
                    3 => prop_assert_eq!(said, &Said::Count(12)),
                    _ => prop_assert!(matches!(said, Said::Refused(why) if !why.is_empty())),
                }
                let is_pinged = system == 2 && number == 0;
                prop_assert_eq!(&out[..], if is_pinged { &b"PONG\r\n"[..] } else { b"" });
            }
        }

        #[test]
        fn whatever_comes_is_an_answer_or_an_error(
            start in prop::sample::select(STARTS),
            bytes in prop::collection::vec(any::<u8>(), 0..60),
        ) {
            for speech in &mut all() {
                speech.ask(&records(), Ask::Bulk { first: 0, count: 2 }, &mut Vec::new());
                let mut unread = BytesMut::from(&[start, &bytes, b"\r\n"].concat()[..]);
                while let Ok(Some(_)) = speech.hear(&mut unread, &mut Vec::new()) {}
            }
        }
    }
}
