//! The bytes of a connection, with or without TLS. Each layer tells [`Activity`] what it sees.
//!
//! ```text
//!  fast path, hyper ─► TimedIo ─────────────► (TLS) ─► Socket ─► client
//!                      requests come,                  writes are stuck
//!                      responses are written
//! ```
//! TLS has messages of its own. They end below `TimedIo`, so the goodbye of a client never looks like its next request.

use std::{
    io,
    pin::Pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;

use crate::admission::activity::Activity;

/// A socket that notes when bytes cannot be sent.
#[derive(Debug)]
pub(super) struct Socket {
    stream: TcpStream,
    activity: Arc<Activity>,
}

impl Socket {
    pub(crate) fn new(stream: TcpStream, activity: Arc<Activity>) -> Self {
        Self { stream, activity }
    }

    /// The first byte, which stays in the socket. `None` if the client has closed the connection.
    pub(super) async fn first_byte(&self) -> io::Result<Option<u8>> {
        let mut byte = [0];
        Ok((self.stream.peek(&mut byte).await? > 0).then_some(byte[0]))
    }

    fn note<T>(&self, written: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        match &written {
            Poll::Pending => self.activity.write_is_stuck(),
            Poll::Ready(_) => self.activity.write_resumed(),
        }
        written
    }
}

impl AsyncRead for Socket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.note(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.note(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

/// A connection, with or without TLS.
pub(super) type Stream = Either<Socket, Box<TlsStream<Socket>>>;

/// A stream that notes when requests arrive, and when responses are written.
#[derive(Debug)]
pub(super) struct TimedIo {
    stream: Stream,
    activity: Arc<Activity>,
    has_read: bool,
    /// Bytes that were read already, and are read again.
    put_back: Bytes,
}

impl TimedIo {
    pub(crate) fn new(stream: Stream, activity: Arc<Activity>) -> Self {
        Self { stream, activity, has_read: false, put_back: Bytes::new() }
    }

    /// The next reads return these bytes.
    pub(super) fn put_back(&mut self, bytes: Bytes) {
        self.put_back = if self.put_back.is_empty() { bytes } else { [&*bytes, &*self.put_back].concat().into() };
    }

    /// Ready if the client has closed the connection without sending more. Consumes nothing.
    pub(super) fn poll_closed(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut byte = [0];
        let mut next = ReadBuf::new(&mut byte);
        if self.put_back.is_empty() {
            ready!(Pin::new(&mut *self).poll_read(cx, &mut next))?;
            self.put_back = Bytes::copy_from_slice(next.filled());
        }
        if self.put_back.is_empty() { Poll::Ready(Ok(())) } else { Poll::Pending }
    }
}

impl AsyncRead for TimedIo {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if !self.put_back.is_empty() {
            let bytes = self.put_back.len().min(buf.remaining());
            buf.put_slice(&self.put_back.split_to(bytes));
            return Poll::Ready(Ok(()));
        }
        let before = buf.filled().len();
        match ready!(Pin::new(&mut self.stream).poll_read(cx, buf)) {
            // With TLS, many clients close the connection without a goodbye. Each request says how long it is, so
            // an attacker cannot cut one short unnoticed.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {}
            read => read?,
        }
        let came = &buf.filled()[before..];
        if came.is_empty() {
            return Poll::Ready(Ok(()));
        }
        if !self.has_read {
            self.has_read = true;
            // HTTP/2 starts with `PRI * HTTP/2.0`. No method of HTTP/1.1 starts with these letters.
            self.activity.is_h2.store(came.starts_with(b"PRI"), Relaxed);
        }
        self.activity.bytes_came();
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for TimedIo {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        // Otherwise, h2 makes a write for each response with 256 bytes or more. This way, it copies small ones
        // together.
        self.stream.is_write_vectored() && !self.activity.is_h2.load(Relaxed)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(cx);
        if matches!(flushed, Poll::Ready(Ok(()))) {
            self.activity.sending.written();
        }
        flushed
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
