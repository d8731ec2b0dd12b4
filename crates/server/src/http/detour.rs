//! Lends a connection to hyper for one request with a large or slow body. Afterwards, it returns to the fast path.
//!
//! Hyper cannot give a connection back between two requests. So it sees only the bytes of this request, and is dropped when it has read
//! them all, and has flushed its output after dropping the body of the response.

use std::{
    future::poll_fn,
    io,
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
};

use futures_util::{FutureExt as _, TryFutureExt as _};
use http_body_util::BodyExt as _;
use hyper::{
    server::conn::http1::Builder,
    service::{Service as _, service_fn},
};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf, Take};
use tokio_util::sync::CancellationToken;

use super::stream::TimedIo;
use crate::admission::admit::Admit;

/// Serves the request in the next `bytes`. Returns whether the connection is still open.
pub(super) async fn serve(
    io: &mut TimedIo,
    bytes: usize,
    admit: &Admit,
    closing: &CancellationToken,
) -> hyper::Result<bool> {
    let progress = Arc::new(Progress::default());
    let service = service_fn(|request| {
        let guard = ResponseGuard(Arc::clone(&progress));
        // Unlike other adapters, this one keeps the length of the body.
        let keep_guard = move |error| {
            let _kept = &guard;
            error
        };
        admit.call(request).map_ok(|response| response.map(|body| body.map_err(keep_guard)))
    });
    let io = TokioIo::new(OneRequest { io: io.take(bytes as u64), progress: &progress });
    let mut builder = Builder::new();
    builder.header_read_timeout(None).max_buf_size(admit.config.max_header_bytes);
    let mut connection = pin!(builder.serve_connection(io, service));
    let mut closed = pin!(closing.cancelled().fuse());
    poll_fn(|cx| {
        // Hyper goes first, so that the request has begun before a shutdown.
        let mut polled = connection.as_mut().poll(cx);
        if polled.is_pending() && closed.as_mut().poll(cx).is_ready() {
            connection.as_mut().graceful_shutdown();
            polled = connection.as_mut().poll(cx);
        }
        match polled {
            Poll::Pending if progress.is_read.load(Relaxed) && progress.is_flushed.load(Relaxed) => {
                Poll::Ready(Ok(true))
            }
            polled => polled.map_ok(|()| false),
        }
    })
    .await
}

#[derive(Default)]
struct Progress {
    is_read: AtomicBool,
    is_answered: AtomicBool,
    is_flushed: AtomicBool,
}

/// Lives as long as the body of the response.
struct ResponseGuard(Arc<Progress>);

impl Drop for ResponseGuard {
    fn drop(&mut self) {
        self.0.is_answered.store(true, Relaxed);
    }
}

/// A connection on which nothing seems to follow the first request.
struct OneRequest<'a> {
    io: Take<&'a mut TimedIo>,
    progress: &'a Progress,
}

impl AsyncRead for OneRequest<'_> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.io.limit() == 0 {
            return self.io.get_mut().poll_closed(cx);
        }
        let read = Pin::new(&mut self.io).poll_read(cx, buf);
        self.progress.is_read.store(self.io.limit() == 0, Relaxed);
        read
    }
}

impl AsyncWrite for OneRequest<'_> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(self.io.get_mut()).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(self.io.get_mut()).poll_flush(cx))?;
        self.progress.is_flushed.store(self.progress.is_answered.load(Relaxed), Relaxed);
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(self.io.get_mut()).poll_shutdown(cx)
    }
}
