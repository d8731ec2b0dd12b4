//! Counts the bytes of replies that clients have not read yet, for each connection and in total.
//!
//! Small replies are not counted. A large one is passed to the connection in pieces. So its memory counts as used until
//! the client has read nearly all of it.

use std::{
    pin::Pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    task::{Context, Poll, ready},
};

use axum::{
    body::{Body, HttpBody},
    response::Response,
};
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use willow_node::Receipt;

use super::activity::Activity;
use crate::{
    app::App,
    resources::capacity::{Reservation, Tenant},
};

/// Bytes of one piece.
const PIECE_BYTES: usize = 64 * 1024;
/// If a connection has more unread bytes than this, it cannot ask for another page. With HTTP/2, it could ask for many
/// at once.
const CONNECTION_BYTES: usize = 1024 * 1024;

/// Whether another large reply may be made for this caller, on this connection.
pub(super) fn has_capacity(app: &App, activity: &Activity, tenant: Tenant) -> bool {
    activity.unread_bytes.load(Relaxed) < CONNECTION_BYTES && app.replies.has_some_for(tenant)
}

/// Sends a reply. If it is large, it counts until the client has read it. `receipts` stand for everything that it gives
/// to the caller. With HTTP/2, they belong to the last piece, because a caller can cancel a request before that and
/// keep the connection.
pub(crate) fn send(
    response: Response,
    app: &Arc<App>,
    activity: &Arc<Activity>,
    receipts: Vec<Receipt>,
    (tenant, is_http2): (Tenant, bool),
) -> Response {
    let bytes = usize::try_from(response.body().size_hint().exact().unwrap_or(0)).unwrap_or(usize::MAX);
    if bytes <= PIECE_BYTES && (receipts.is_empty() || !is_http2) {
        activity.sending.start(receipts);
        return response;
    }
    let memory = Memory { _of_server: app.replies.take_anyway(tenant, bytes), activity: Arc::clone(activity), bytes };
    memory.activity.unread_bytes.fetch_add(bytes, Relaxed);
    response.map(|inner| Body::new(UnreadBody { inner, rest: Bytes::new(), receipts, memory, is_http2 }))
}

/// The memory of one reply.
struct Memory {
    _of_server: Reservation,
    activity: Arc<Activity>,
    bytes: usize,
}

impl Drop for Memory {
    fn drop(&mut self) {
        self.activity.unread_bytes.fetch_sub(self.bytes, Relaxed);
    }
}

struct UnreadBody {
    inner: Body,
    /// What is left of the last frame of `inner`.
    rest: Bytes,
    /// The caller has nothing until the last piece is sent.
    receipts: Vec<Receipt>,
    memory: Memory,
    /// The last piece may still wait for capacity in the stream. It is sent only when the connection asks for the next
    /// piece.
    is_http2: bool,
}

impl UnreadBody {
    fn has_gone_out(&mut self) {
        let receipts = std::mem::take(&mut self.receipts);
        self.memory.activity.sending.start(receipts);
    }
}

impl HttpBody for UnreadBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.rest.is_empty() {
            match ready!(Pin::new(&mut self.inner).poll_frame(cx)) {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => self.rest = data,
                    Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
                },
                end => {
                    self.has_gone_out();
                    return Poll::Ready(end);
                }
            }
        }
        let bytes = self.rest.len().min(PIECE_BYTES);
        let piece = self.rest.split_to(bytes);
        if self.is_end_stream() && !self.is_http2 {
            self.has_gone_out();
        }
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        let is_to_be_asked_again = self.is_http2 && !self.receipts.is_empty();
        self.rest.is_empty() && self.inner.is_end_stream() && !is_to_be_asked_again
    }

    fn size_hint(&self) -> SizeHint {
        let rest = self.rest.len() as u64;
        let inner = self.inner.size_hint();
        let mut hint = SizeHint::new();
        hint.set_lower(inner.lower() + rest);
        if let Some(upper) = inner.upper() {
            hint.set_upper(upper + rest);
        }
        hint
    }
}
