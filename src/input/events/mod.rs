//! Splits the bodies of senders, and files, into events. No I/O.
//!
//! One event is one record, and its value is the sender's bytes. [`StreamName`] makes its key.

pub mod bulk;
pub mod cloud_event;
pub mod container;
pub mod json;
pub mod loki;
pub mod otlp;
mod protobuf;
pub mod split;
pub mod time;

pub use base::sender::{Sender, SenderRuns};
pub use proof::stream_name::{NAME_BYTES_MAX, SEQ_DIGITS, StreamName, seq_digits, seq_in_key};
