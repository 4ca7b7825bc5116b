//! The stream of appends to one member: how much is in flight, and for how long an answer is awaited.
//!
//! ```text
//! openraft's appends ─► cut into pieces ─► in flight, up to the window ─► answers, in order
//! ```
//!
//! Sending an append again never helps a slow member. So a timeout counts from the answer before, and is long: the transport
//! notices dead connections. The window follows the measured rate, so that little is lost when a connection does break.

use std::{collections::VecDeque, time::Duration};

use base::planted::is_planted;
use futures_util::{
    FutureExt, Stream, StreamExt,
    future::BoxFuture,
    stream::{self, BoxStream, Peekable},
};
use openraft::{
    errors::{RPCError, Unreachable},
    raft::{AppendEntriesRequest, AppendResult},
};
use tokio::time::{Instant, timeout_at};

use super::{
    Entry, TypeConfig,
    commit_news::coalesced,
    network::Peer,
    round_trips::NEAR,
    types::{plain_bytes, stored_bytes},
    window::{Flight, Window},
};

type Append = AppendEntriesRequest<TypeConfig>;

/// What became of one append.
pub type Answer = Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>;

/// Appends in flight. A near member gets few: if it is slow, fewer and larger ones help it.
const NEAR_IN_FLIGHT_MAX: usize = 8;
const FAR_IN_FLIGHT_MAX: usize = 128;

/// Bytes in flight, also as they are after unpacking: what fills a long link and a disk's queue.
const IN_FLIGHT_BYTES_MAX: u64 = 32 << 20;

/// The window holds what the link carries in this time, which covers two slow syncs.
const WINDOW_TIME: Duration = Duration::from_secs(8);
const WINDOW_BYTES_MIN: u64 = 512 << 10;
const WINDOW_BYTES_AT_FIRST: u64 = 4 << 20;

/// An append that is larger than this part of the window is cut.
const PIECES_PER_WINDOW: u64 = 8;

/// More is not sent before the member has confirmed the entry before it.
const UNCONFIRMED_BYTES_MAX: u64 = 64 << 10;

/// The oldest append has this long, and the time that its bytes take on a link that is hardly worth waiting for.
const TIMEOUT_MIN: Duration = Duration::from_secs(30);
const BYTES_PER_SEC_MIN: u64 = 16 << 10;

/// The window of a member that nothing was sent to yet.
pub const fn first_window() -> Window {
    Window::new(WINDOW_TIME, WINDOW_BYTES_AT_FIRST, WINDOW_BYTES_MIN..=IN_FLIGHT_BYTES_MAX)
}

/// Sends `input` and gives the answers in order, up to the first that is no full success. A heartbeat has `heartbeat_timeout`.
pub fn answers<'s>(
    peer: &'s mut Peer,
    input: impl Stream<Item = Append> + Send + Unpin + 'static,
    heartbeat_timeout: Duration,
) -> BoxStream<'s, Answer> {
    peer.window.abandon();
    let appends = Appends {
        peer,
        input: coalesced(input, |append| !append.entries.is_empty()).boxed().peekable(),
        heartbeat_timeout,
        rest: None,
        in_flight: VecDeque::new(),
        plain_bytes: 0,
        phase: Phase::First,
    };
    stream::unfold(appends, async |mut appends| Some((appends.next().await?, appends))).boxed()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Nothing was sent.
    First,
    /// The first append was cut, and its rest waits for the answer. openraft may only be probing for the end of the member's
    /// log: then it takes one answer, and would send the rest again.
    Probing,
    Flowing,
    /// openraft has no more appends.
    Draining,
    Ended,
}

struct InFlight {
    /// Its timeout begins when it is first polled.
    answer: BoxFuture<'static, Answer>,
    last: Option<super::LogId>,
    flight: Flight,
    plain_bytes: u64,
}

struct Appends<'s> {
    peer: &'s mut Peer,
    input: Peekable<BoxStream<'static, Append>>,
    heartbeat_timeout: Duration,
    /// Taken from `input`, and not sent.
    rest: Option<Append>,
    in_flight: VecDeque<InFlight>,
    plain_bytes: u64,
    phase: Phase,
}

impl Appends<'_> {
    async fn next(&mut self) -> Option<Answer> {
        while self.phase != Phase::Ended {
            while self.may_send()
                && let Some(append) = self.rest.take()
            {
                self.send_piece(append);
            }
            let takes_input = self.may_send() && self.rest.is_none();
            let oldest = self.in_flight.front_mut();
            let is_awaited = oldest.is_some();
            tokio::select! {
                biased;
                Some(answer) = async { Some((&mut oldest?.answer).await) }, if is_awaited => return self.answered(answer),
                append = self.input.next(), if takes_input => match append {
                    Some(append) => self.rest = Some(append),
                    None => self.phase = Phase::Draining,
                },
                else => break,
            }
        }
        None
    }

    fn may_send(&self) -> bool {
        // The round trip is behind a lock, and mostly does not matter.
        let is_few = self.in_flight.len() < NEAR_IN_FLIGHT_MAX
            || self.in_flight.len() < FAR_IN_FLIGHT_MAX && self.peer.round_trip() >= NEAR;
        // Two keep the link busy, however large their entries are.
        let has_room = self.in_flight.len() < 2 || self.peer.window.fits(0) || self.is_planted();
        matches!(self.phase, Phase::First | Phase::Flowing)
            && is_few
            && self.plain_bytes < IN_FLIGHT_BYTES_MAX
            && has_room
    }

    fn is_planted(&self) -> bool {
        is_planted(self.peer.sabotage.fixed_append_timeout)
    }

    /// Sends the first piece of an append, and keeps the rest.
    fn send_piece(&mut self, mut append: Append) {
        self.peer.sends_entries |= !append.entries.is_empty();
        let is_unconfirmed = self.phase == Phase::First
            && append.entries.iter().map(stored_bytes).sum::<u64>() > UNCONFIRMED_BYTES_MAX
            && !self.peer.has_confirmed(&append);
        let count = match is_unconfirmed {
            _ if self.is_planted() => append.entries.len(),
            true => 0,
            false => piece_len(&append.entries, self.peer.window.bytes() / PIECES_PER_WINDOW),
        };
        let entries = append.entries.split_off(count);
        let last = append.entries.last().map(|entry| entry.log_id).or(append.prev_log_id);
        self.rest = (!entries.is_empty()).then_some(Append { prev_log_id: last, entries, ..append });
        let is_probing = self.phase == Phase::First && self.rest.is_some();
        self.phase = if is_probing { Phase::Probing } else { Phase::Flowing };

        let bytes: u64 = append.entries.iter().map(stored_bytes).sum();
        let plain_bytes = append.entries.iter().map(plain_bytes).sum();
        let timeout = match self.peer.sends_entries {
            true => TIMEOUT_MIN + Duration::from_secs(bytes / BYTES_PER_SEC_MIN),
            // A late heartbeat is of no use.
            false => self.heartbeat_timeout,
        };
        let (mut answer, now) = (self.peer.send_append(append, timeout), Instant::now());
        if self.is_planted() {
            let late = |_| Err(Unreachable::from_string("timed out").into());
            answer = timeout_at(now + Duration::from_secs(6), answer)
                .map(move |it| it.unwrap_or_else(late))
                .boxed();
        }
        self.plain_bytes += plain_bytes;
        self.in_flight.push_back(InFlight {
            answer,
            last,
            flight: self.peer.window.send(bytes, now),
            plain_bytes,
        });
    }

    fn answered(&mut self, answer: Answer) -> Option<Answer> {
        let InFlight { last, flight, plain_bytes, .. } = self.in_flight.pop_front()?;
        self.plain_bytes -= plain_bytes;
        if matches!(answer, Ok(Ok(kept)) if kept == last) {
            self.peer.window.answered(flight, Instant::now());
        } else {
            // Behind a conflict, an error or half an append nothing else is of use. Dropping it withdraws what is not sent.
            self.in_flight.clear();
            self.phase = Phase::Ended;
        }
        if self.phase == Phase::Probing {
            let has_ended =
                std::pin::Pin::new(&mut self.input).peek().now_or_never().is_some_and(|next| next.is_none());
            self.phase = if has_ended { Phase::Ended } else { Phase::Flowing };
        }
        Some(answer)
    }
}

/// How many entries from the front have at most `bytes_max`; at least one, if there is one.
fn piece_len(entries: &[Entry], bytes_max: u64) -> usize {
    let mut bytes = 0;
    let fit = entries.iter().take_while(|entry| {
        bytes += stored_bytes(entry);
        bytes <= bytes_max
    });
    fit.count().max(1).min(entries.len())
}
