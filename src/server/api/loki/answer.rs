//! An answer is built whole before its first byte is sent, so that it can still be refused. This module holds its memory.

use axum::response::Response;
use base::{
    access::Scope,
    memory::{Reservation, Share},
    wire::json::write_string,
};
use engine::read::search::Caller;
use types::error::Result;

use super::params::malformed;
use crate::api::{
    app::App,
    response::document::{self, Next},
};

/// What a part takes beside its bytes: its place in a list, and the allocator's rounding.
const PART_BYTES: usize = 64;
/// Less than this is encoded in place, without a wait for the threads of searches.
const INLINE_BYTES_MAX: usize = 16 << 10;

/// A piece of JSON.
pub type Part = Box<[u8]>;

/// The memory of one answer. It may grow to half of its share, or to one part of any size.
pub struct Room {
    reservation: Reservation,
    bytes: usize,
    bytes_max: usize,
    /// What to do about an answer that is too large.
    advice: &'static str,
}

impl Room {
    pub fn new(app: &App, scope: &Scope, advice: &'static str) -> Self {
        let reservation = app.memory().reservation(scope.holder(), Share::Exports);
        Self { bytes: 0, bytes_max: app.memory().size(Share::Exports) / 2, reservation, advice }
    }

    /// Reserves memory for one more part.
    ///
    /// # Errors
    /// `Malformed` if the answer becomes too large, `Overloaded` if others use the memory.
    pub fn take(&mut self, bytes: usize) -> Result<()> {
        let is_first = self.bytes == 0;
        self.bytes += bytes + PART_BYTES;
        if self.bytes > self.bytes_max && !is_first {
            return Err(malformed(format!(
                "the response is larger than {} MiB: {}",
                self.bytes_max >> 20,
                self.advice
            )));
        }
        if self.reservation.try_cover(self.bytes) { Ok(()) } else { Err(self.reservation.refuse()) }
    }

    /// 200 with `{"status":"success","data":…}`, whose data are `head`, `parts` and `tail`.
    pub fn reply(self, head: &str, parts: Vec<Part>, tail: &str) -> Response {
        let head = Part::from(format!(r#"{{"status":"success","data":{head}"#).into_bytes());
        let tail = Part::from(format!("{tail}}}").into_bytes());
        let bytes_guess = head.len() + self.bytes + tail.len();
        let mut parts = std::iter::once(head).chain(parts).chain([tail]);
        let write = move |out: &mut Vec<u8>| {
            let _until_sent = &self;
            let Some(part) = parts.next() else { return Next::End };
            out.extend_from_slice(&part);
            Next::More
        };
        document::reply(write, bytes_guess)
    }
}

/// Runs the encoding of about `bytes` where it holds up no other request.
pub async fn encode<T: Send + 'static>(
    caller: &Caller,
    bytes: usize,
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    if bytes <= INLINE_BYTES_MAX { work() } else { caller.run(work).await? }
}

/// Appends labels as an object.
pub fn write_labels<'a>(out: &mut Vec<u8>, labels: impl IntoIterator<Item = &'a (String, String)>) {
    out.push(b'{');
    for (index, (name, value)) in labels.into_iter().enumerate() {
        write_comma(out, index);
        write_string(out, name);
        out.push(b':');
        write_string(out, value);
    }
    out.push(b'}');
}

/// Appends what goes before an item of a list.
pub fn write_comma(out: &mut Vec<u8>, index: usize) {
    if index > 0 {
        out.push(b',');
    }
}
