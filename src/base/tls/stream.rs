//! A TCP connection with or without TLS. Unlike a socket, it has to be flushed.

use std::{
    io::{self, IoSlice},
    os::fd::AsFd,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use rustls::{ClientConfig, CommonState, ServerConfig, pki_types::ServerName};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

/// The first byte that a TLS client sends. Neither HTTP nor the members' protocol begins with it.
pub const HANDSHAKE_RECORD: u8 = 0x16;

/// Bytes taken from the socket at once while much is arriving.
const READ_AHEAD_BYTES: usize = 128 << 10;
/// Plaintext bytes in a record from a client or a member: one cache line below the maximum.
///
/// rustls copies the plaintext behind the record's header. With records of 16 KiB from a page-aligned buffer, every copy lands
/// five bytes further into its page than its source, where `rep movsb` is over 20 times slower on Zen 3.
const RECORD_PAYLOAD_BYTES: usize = (16 << 10) - 64;
/// The same with the header, as rustls' `max_fragment_size` counts.
pub(super) const RECORD_BYTES: usize = RECORD_PAYLOAD_BYTES + 5;
/// Bytes encrypted for one system call where connections are few; rustls' own limit is 64 KiB.
const LARGE_WRITE_BYTES: usize = 16 * RECORD_PAYLOAD_BYTES;
/// How long a refused client may take to read the alert that says why.
const ALERT_LINGER: Duration = Duration::from_millis(500);

/// A connection, in clear text or by TLS.
#[derive(Debug)]
pub enum Stream {
    /// Clear text.
    Plain(TcpStream),
    /// After the handshake.
    Tls(Box<TlsStream<ReadAhead>>),
}

impl Stream {
    /// Runs the client's handshake.
    ///
    /// # Errors
    /// The socket's, or rustls' inside `InvalidData`.
    pub async fn connect(
        socket: TcpStream,
        config: Arc<ClientConfig>,
        name: ServerName<'static>,
    ) -> io::Result<Self> {
        let stream = Box::pin(TlsConnector::from(config).connect(name, ReadAhead::new(socket))).await?;
        Ok(Self::Tls(Box::new(stream.into())).with_large_writes())
    }

    /// Runs the server's handshake.
    ///
    /// # Errors
    /// As [`Stream::connect`].
    pub async fn accept(socket: TcpStream, config: Arc<ServerConfig>) -> io::Result<Self> {
        let handshake = Box::pin(TlsAcceptor::from(config).accept(ReadAhead::new(socket)).into_fallible());
        let (error, refused) = match handshake.await {
            Ok(stream) => return Ok(Self::Tls(Box::new(stream.into()))),
            Err(failed) => failed,
        };
        Self::Plain(refused.socket).close(ALERT_LINGER).await;
        Err(error)
    }

    pub(super) fn with_large_writes(mut self) -> Self {
        if let Self::Tls(stream) = &mut self {
            match &mut **stream {
                TlsStream::Client(stream) => stream.get_mut().1.set_buffer_limit(Some(LARGE_WRITE_BYTES)),
                TlsStream::Server(stream) => stream.get_mut().1.set_buffer_limit(Some(LARGE_WRITE_BYTES)),
            }
        }
        self
    }

    /// What the handshake has agreed on; `None` in clear text.
    #[must_use]
    pub fn session(&self) -> Option<&CommonState> {
        match self {
            Self::Plain(_) => None,
            Self::Tls(stream) => Some(stream.get_ref().1),
        }
    }

    /// Whether the peer has sent bytes that nobody has read.
    #[must_use]
    pub fn has_unread(&self) -> bool {
        match self {
            Self::Plain(socket) => Self::socket_has_unread(socket),
            Self::Tls(stream) => {
                let (below, session) = stream.get_ref();
                !session.wants_read() || below.has_buffered() || Self::socket_has_unread(&below.socket)
            }
        }
    }

    /// Whether the peer has closed its sending half, as far as the runtime has heard. Reads nothing.
    #[must_use]
    pub fn has_peer_closed(&self) -> bool {
        let socket = match self {
            Self::Plain(socket) => socket,
            Self::Tls(stream) => &stream.get_ref().0.socket,
        };
        let ready = pin!(socket.ready(tokio::io::Interest::READABLE));
        let ready = ready.poll(&mut Context::from_waker(std::task::Waker::noop()));
        matches!(ready, Poll::Ready(Ok(ready)) if ready.is_read_closed())
    }

    /// Asks the system itself, because the runtime may not have heard yet.
    pub fn socket_has_unread(socket: &TcpStream) -> bool {
        let same = socket.as_fd().try_clone_to_owned().map(std::net::TcpStream::from);
        same.and_then(|same| same.peek(&mut [0])).is_ok_and(|len| len > 0)
    }

    /// Sends `close_notify` and FIN, then discards what still arrives, for at most `linger`. Closing a socket with unread
    /// bytes would reset it, and the peer could lose what was sent last.
    pub async fn close(mut self, linger: Duration) {
        let _ = timeout(linger, async {
            self.shutdown().await?;
            tokio::io::copy(&mut self, &mut tokio::io::sink()).await
        })
        .await;
    }
}

/// Decrypts records until `buf` is full or the next one needs a system call.
fn read_records(
    stream: &mut TlsStream<ReadAhead>,
    cx: &mut Context<'_>,
    buf: &mut ReadBuf<'_>,
) -> Poll<io::Result<()>> {
    let at_first = buf.remaining();
    loop {
        let room = buf.remaining();
        match Pin::new(&mut *stream).poll_read(cx, buf) {
            Poll::Ready(Ok(()))
                if (1..room).contains(&buf.remaining()) && stream.get_ref().0.has_buffered() => {}
            Poll::Pending if room < at_first => return Poll::Ready(Ok(())),
            // Many peers close without `close_notify`. HTTP and the members' frames notice a truncation by their lengths.
            Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
                return Poll::Ready(Ok(()));
            }
            other => return other,
        }
    }
}

impl AsyncRead for Stream {
    #[inline]
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_read(cx, buf),
            Self::Tls(stream) => read_records(stream, cx, buf),
        }
    }
}

/// `send` is cheaper than `writev`, which passes through the file layer: worth a copy of a short answer.
fn send_vectored(
    socket: &mut TcpStream,
    cx: &mut Context<'_>,
    bufs: &[IoSlice<'_>],
) -> Poll<io::Result<usize>> {
    const JOINED_BYTES_MAX: usize = 768;
    let socket = Pin::new(socket);
    match bufs {
        [only] => socket.poll_write(cx, only),
        [head, body] if head.len() + body.len() <= JOINED_BYTES_MAX => {
            let joined = &mut [0; JOINED_BYTES_MAX][..head.len() + body.len()];
            joined[..head.len()].copy_from_slice(head);
            joined[head.len()..].copy_from_slice(body);
            socket.poll_write(cx, joined)
        }
        _ => socket.poll_write_vectored(cx, bufs),
    }
}

impl AsyncWrite for Stream {
    #[inline]
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_write(cx, buf),
            Self::Tls(stream) => Pin::new(stream).poll_write(cx, buf),
        }
    }

    #[inline]
    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(socket) => send_vectored(socket, cx, bufs),
            Self::Tls(stream) => Pin::new(stream).poll_write_vectored(cx, bufs),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    #[inline]
    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(_) => Poll::Ready(Ok(())),
            Self::Tls(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(socket) => Pin::new(socket).poll_shutdown(cx),
            Self::Tls(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}

/// The socket below rustls, which asks for as little as 4 KiB at a time.
///
/// Small messages are read straight through. After a read that fills the caller's buffer, the socket is read in large
/// pieces until it runs dry; an idle connection holds no buffer.
#[derive(Debug)]
pub struct ReadAhead {
    socket: TcpStream,
    buffer: Vec<u8>,
    consumed: usize,
}

impl ReadAhead {
    const fn new(socket: TcpStream) -> Self {
        Self { socket, buffer: Vec::new(), consumed: 0 }
    }

    const fn has_buffered(&self) -> bool {
        self.consumed < self.buffer.len()
    }
}

impl AsyncRead for ReadAhead {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.buffer.capacity() == 0 {
            ready!(Pin::new(&mut this.socket).poll_read(cx, buf))?;
            if buf.remaining() == 0 {
                this.buffer.reserve_exact(READ_AHEAD_BYTES);
            }
            return Poll::Ready(Ok(()));
        }
        if !this.has_buffered() {
            this.buffer.clear();
            this.consumed = 0;
            if pin!(this.socket.read_buf(&mut this.buffer)).poll(cx)?.is_pending() {
                this.buffer = Vec::new();
                return Poll::Pending;
            }
        }
        let len = buf.remaining().min(this.buffer.len() - this.consumed);
        buf.put_slice(&this.buffer[this.consumed..][..len]);
        this.consumed += len;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ReadAhead {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        send_vectored(&mut self.socket, cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
