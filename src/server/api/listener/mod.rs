//! Sockets and connections: accepts clients, runs HTTP/1.1 and HTTP/2 with or without TLS, and ends slow ones.

mod channel;
mod conn;
mod departure;
pub(crate) mod handover;
mod http2;
pub mod listeners;
mod opening;
mod response_body;
pub mod serve;
mod timed_out;
mod websocket;
