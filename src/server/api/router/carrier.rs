//! The connection that a request has come by, as far as it takes from its key's part.

use base::memory::{Slot, StreamAccount};

use super::newcomers::Newcomer;

/// A request's connection, and its stream in HTTP/2.
#[derive(Clone, Copy)]
pub(crate) struct Carrier<'a> {
    pub slot: &'a Slot,
    pub stream: Option<&'a StreamAccount>,
    /// None for a request without a socket.
    pub newcomer: Option<&'a Newcomer>,
}
