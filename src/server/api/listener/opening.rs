//! The beginning of a client connection: its first bytes tell TLS from clear text and HTTP/2 from HTTP/1.1.
//!
//! A connection that has not sent a byte costs a small task and no buffers.

use std::{io, net::IpAddr, time::Duration};

use base::tls::{HANDSHAKE_RECORD, HTTP2, NodeTls, Stream};
use bytes::{Bytes, BytesMut};
use tokio::{
    io::AsyncReadExt,
    net::TcpStream,
    sync::watch,
    time::{Instant, sleep, timeout},
};

use super::{
    channel::Channel,
    conn::{LAST_REQUEST_WITHIN, SEES_THE_END_WITHIN, Stop},
    listeners::Accepted,
};
use crate::api::{extensions::Port, timing::watchdog::IDLE_TIMEOUTS};

/// What tells HTTP/2 from any HTTP/1 method: the beginning of RFC 9113's preface.
const HTTP2_PREFACE: &[u8] = b"PRI ";

/// How long a handshake may still take once the node stops.
const LAST_HANDSHAKE_WITHIN: Duration = Duration::from_secs(2);

/// A connection that is ready for HTTP.
pub(crate) struct Opened {
    pub stream: Stream,
    /// Bytes that were read from the stream to tell the protocol.
    pub unread: Bytes,
    pub is_http2: bool,
    pub peer: IpAddr,
    pub channel: Channel,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Http1,
    Http2,
    Tls,
}

/// Waits for the client to begin. `None` if it went away, was too slow or was refused, or if the node stops.
pub(crate) async fn open(
    Accepted { socket, peer, port }: Accepted,
    tls: &NodeTls,
    read_timeout: Duration,
    stop: &mut watch::Receiver<Stop>,
) -> Option<Opened> {
    let protocol = loop {
        tokio::select! {
            biased;
            protocol = timeout(read_timeout * IDLE_TIMEOUTS, protocol_of(&socket, read_timeout)) => {
                break protocol.ok()?.ok()?;
            }
            () = after_stop(stop, LAST_REQUEST_WITHIN) => {}
        }
        if !Stream::socket_has_unread(&socket) || *stop.borrow() == Stop::Cut {
            Stream::Plain(socket).close(SEES_THE_END_WITHIN).await;
            return None;
        }
    };
    let is_monitor = port == Port::Monitor;
    if protocol == Protocol::Tls && !is_monitor && tls.server().is_some() {
        return Box::pin(open_tls(socket, peer.ip(), tls, read_timeout, stop)).await;
    }
    Some(Opened {
        stream: Stream::Plain(socket),
        unread: Bytes::new(),
        is_http2: protocol == Protocol::Http2,
        peer: peer.ip(),
        channel: if is_monitor { Channel::Monitor } else { Channel::Plain },
    })
}

async fn open_tls(
    socket: TcpStream,
    peer: IpAddr,
    tls: &NodeTls,
    read_timeout: Duration,
    stop: &mut watch::Receiver<Stop>,
) -> Option<Opened> {
    let server = tls.server()?;
    let handshake = tokio::select! {
        handshake = timeout(read_timeout, Stream::accept(socket, server.config.clone())) => handshake.ok()?,
        () = after_stop(stop, LAST_HANDSHAKE_WITHIN) => return None,
    };
    let mut stream = handshake.inspect_err(|error| tls.handshake_failed(peer, error)).ok()?;
    let channel = Channel::tls(tls, server, &stream, stop);
    let mut unread = BytesMut::new();
    let agreed_on_http2 = stream.session()?.alpn_protocol().map(|protocol| protocol == HTTP2);
    if agreed_on_http2.is_none() {
        tokio::select! {
            biased;
            read = timeout(read_timeout * IDLE_TIMEOUTS, read_preface(&mut stream, &mut unread)) => read.ok()?.ok()?,
            // The loop of HTTP/1.1 knows how to end an idle connection.
            () = after_stop(stop, LAST_REQUEST_WITHIN) => {}
        }
    }
    let is_http2 = agreed_on_http2.unwrap_or_else(|| unread.starts_with(HTTP2_PREFACE));
    Some(Opened { stream, unread: unread.freeze(), is_http2, peer, channel })
}

pub(super) async fn after_stop(stop: &mut watch::Receiver<Stop>, grace: Duration) {
    // Without a sender there is no server left to serve for.
    let _ = stop.wait_for(|stop| *stop != Stop::Run).await;
    sleep(grace).await;
}

/// Whether more bytes are needed to tell HTTP/2 from HTTP/1.1.
fn is_undecided(first: &[u8]) -> bool {
    first.len() < HTTP2_PREFACE.len() && HTTP2_PREFACE.starts_with(first)
}

async fn read_preface(stream: &mut Stream, first: &mut BytesMut) -> io::Result<()> {
    while is_undecided(first) && stream.read_buf(first).await? > 0 {}
    Ok(())
}

/// Looks at the first bytes and leaves them where they are.
pub(crate) async fn protocol_of(socket: &TcpStream, patience: Duration) -> io::Result<Protocol> {
    let mut first = [0; HTTP2_PREFACE.len()];
    let mut deadline = None;
    loop {
        let len = socket.peek(&mut first).await?;
        match &first[..len] {
            [] => return Err(io::ErrorKind::UnexpectedEof.into()),
            [HANDSHAKE_RECORD, ..] => return Ok(Protocol::Tls),
            HTTP2_PREFACE => return Ok(Protocol::Http2),
            first if !is_undecided(first) => return Ok(Protocol::Http1),
            _ => {}
        }
        // A part of the preface: `peek` gives it again at once, so wait a little for the rest.
        if Instant::now() > *deadline.get_or_insert_with(|| Instant::now() + patience) {
            return Err(io::ErrorKind::TimedOut.into());
        }
        sleep(Duration::from_millis(5)).await;
    }
}
