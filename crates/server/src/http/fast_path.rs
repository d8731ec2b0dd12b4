//! The fast path for ordinary calls. Every connection starts here.
//!
//! ```text
//!  read what is there ─► plain request for a known call? ──yes──► admit ─► … ─► write all responses at once ─► read …
//!                                   │ no
//!                                   └──► hyper gets the connection, with the bytes that were not used;
//!                                        only for this request, if just its body is too large or too slow
//! ```
//! A client may send requests before it has the responses to earlier ones. They get the responses that they would get
//! one after the other: the next one starts early only if the command before it already is queued for the log, and
//! cannot wait. Then both share a write to the disk.

mod head;
#[cfg(test)]
mod like_hyper;
mod plain;

use std::{
    future::poll_fn,
    io,
    pin::{Pin, pin},
    task::{Context, Poll, ready},
    time::Duration,
};

use axum::body::HttpBody as _;
use bytes::{Buf as _, Bytes, BytesMut};
use futures_util::future::MaybeDone;
use http_body_util::BodyExt as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_util::sync::CancellationToken;

use super::{poll_on_wake::PollOnWake, stream::TimedIo};
use crate::{
    admission::{
        admit::Admit,
        admitted::{Admitted, Via},
        routed::Routed,
    },
    caller::Turn,
    extract::RawBody,
    routes::table::Endpoint,
};
use plain::Reading;

/// The most requests of a connection that are served at the same time.
const AT_ONCE: usize = 64;
/// The command of a larger request may be too large for [`willow_node::Node::keeps_order`].
const OVERLAP_BYTES: usize = 3 * 1024;
/// The buffer size of one read.
const READ_BYTES: usize = 8 * 1024;
/// If so many bytes of responses are collected, they are written.
const WRITE_BYTES: usize = 32 * 1024;
/// Many clients write the head and the body separately. If the rest takes longer than this, hyper waits for it.
const REST_TIMEOUT: Duration = Duration::from_millis(50);

/// Why a connection leaves the fast path.
#[derive(Debug)]
pub(super) enum Exit {
    Closed,
    /// Hyper has to continue, with these bytes.
    ForHyper(Bytes),
    /// Hyper has to serve one request of this length, which begins with these bytes.
    Detour(Bytes, usize),
}

/// What the unread bytes start with.
#[expect(clippy::large_enum_variant, reason = "it is matched at once; most are calls")]
enum Next {
    Nothing,
    /// A request of so many bytes.
    Request(Routed, usize),
    Part {
        has_head: bool,
    },
    Other,
}

/// A connection on the fast path.
struct FastPath<'a> {
    io: &'a mut TimedIo,
    admit: &'a Admit,
    /// What has arrived, and belongs to no request yet.
    unread: Bytes,
    /// The buffer for the next read.
    input: BytesMut,
    /// The requests that have started, and whose responses are not written.
    calls: Vec<(MaybeDone<Admitted>, Turn)>,
    output: Vec<u8>,
}

/// Serves requests for as long as they are plain. If `closing` is cancelled, the connection ends after the running ones.
pub(super) async fn serve(io: &mut TimedIo, admit: &Admit, closing: &CancellationToken) -> io::Result<Exit> {
    let (unread, input, calls, output) = Default::default();
    let mut path = FastPath { io, admit, unread, input, calls, output };
    let mut closed = pin!(PollOnWake::new(closing.cancelled()));
    loop {
        let goes_on = match path.next() {
            Next::Request(routed, bytes) => {
                let mut first = Some((routed, bytes));
                let start = |cx: &mut Context<'_>| {
                    path.start(first.take(), cx);
                    Poll::Ready(())
                };
                poll_fn(start).await;
                path.answer(closing).await?
            }
            Next::Nothing => {
                let read = |cx: &mut Context<'_>| match path.poll_read(cx) {
                    Poll::Pending => closed.as_mut().poll(cx).map(|()| Ok(false)),
                    read @ Poll::Ready(_) => read,
                };
                poll_fn(read).await?
            }
            Next::Part { has_head } if path.read_rest(has_head).await? => true,
            Next::Part { .. } | Next::Other => return Ok(exit(path.unread)),
        };
        if !goes_on {
            path.calls.clear();
            path.io.shutdown().await?;
            return Ok(Exit::Closed);
        }
    }
}

fn exit(unread: Bytes) -> Exit {
    let Ok((request, body)) = plain::head(&unread) else { return Exit::ForHyper(unread) };
    let endpoint = Routed::new(request.map(|()| RawBody::Whole(Bytes::new()))).endpoint;
    if endpoint.is_some_and(Endpoint::may_use_fast_path) {
        Exit::Detour(unread, body.end)
    } else {
        Exit::ForHyper(unread)
    }
}

fn may_overlap(routed: &Routed, bytes: usize) -> bool {
    bytes <= OVERLAP_BYTES && routed.endpoint.is_some_and(Endpoint::may_overlap)
}

fn is_sequenced(call: &MaybeDone<Admitted>) -> bool {
    matches!(call, MaybeDone::Future(call) if call.is_sequenced())
}

impl FastPath<'_> {
    fn next(&self) -> Next {
        if self.unread.is_empty() {
            return Next::Nothing;
        }
        match plain::read(&self.unread) {
            Reading::Plain(request, bytes) => match Routed::new(request.map(RawBody::Whole)) {
                routed if routed.endpoint.is_some_and(Endpoint::may_use_fast_path) => Next::Request(routed, bytes),
                _ => Next::Other,
            },
            Reading::PartOfHead => Next::Part { has_head: false },
            Reading::PartOfBody => Next::Part { has_head: true },
            Reading::Other => Next::Other,
        }
    }

    /// Reads what has arrived. False if the client has closed the connection.
    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<bool>> {
        if self.input.capacity() < READ_BYTES / 4 {
            self.input.reserve(READ_BYTES);
        }
        let bytes = ready!(pin!(self.io.read_buf(&mut self.input)).poll(cx))?;
        let new = self.input.split().freeze();
        self.unread = if self.unread.is_empty() { new } else { [&*self.unread, &*new].concat().into() };
        Poll::Ready(Ok(bytes > 0))
    }

    /// Reads until the first request is complete. False if this takes too long, or the client has closed the connection.
    async fn read_rest(&mut self, has_head: bool) -> io::Result<bool> {
        let activity = &self.admit.activity;
        if has_head {
            // The time for the head has ended.
            activity.request_started();
        } else {
            // These bytes may have come with the request before.
            activity.bytes_came();
        }
        let rest = async {
            while poll_fn(|cx| self.poll_read(cx)).await? {
                if !matches!(plain::read(&self.unread), Reading::PartOfHead | Reading::PartOfBody) {
                    return Ok(true);
                }
            }
            Ok(false)
        };
        let is_complete = tokio::time::timeout(REST_TIMEOUT, rest).await.unwrap_or(Ok(false));
        if has_head {
            activity.request_ended();
        }
        is_complete
    }

    /// Starts a request, and those behind it that need not wait for its response.
    fn start(&mut self, mut next: Option<(Routed, usize)>, cx: &mut Context<'_>) {
        while let Some((routed, bytes)) = next.take() {
            self.unread.advance(bytes);
            self.admit.app.metrics.fast_path_requests.inc();
            if self.calls.is_empty() && (self.unread.is_empty() || !may_overlap(&routed, bytes)) {
                self.calls.push((MaybeDone::Future(self.admit.start(routed, Via::Http1)), Turn::default()));
                return;
            }
            let turn = if self.calls.is_empty() { Turn::default() } else { Turn::pending() };
            let mut call = MaybeDone::Future(self.admit.start(routed, Via::Pipelined(turn.clone())));
            let _begun = Pin::new(&mut call).poll(cx);
            let may_go_on = is_sequenced(&call) && self.calls.len() + 1 < AT_ONCE;
            self.calls.push((call, turn));
            if may_go_on
                && let Next::Request(routed, bytes) = self.next()
                && may_overlap(&routed, bytes)
            {
                next = Some((routed, bytes));
            }
        }
    }

    /// Responds to all requests that have started. False if the connection ends now.
    async fn answer(&mut self, closing: &CancellationToken) -> io::Result<bool> {
        while !self.calls.is_empty() {
            let Some(ready) = poll_fn(|cx| self.poll_answers(cx)).await? else { return Ok(false) };
            let is_last = ready == self.calls.len() && closing.is_cancelled();
            self.write(ready, is_last).await?;
            if is_last {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// How many responses can be written. `None` if the client is gone.
    ///
    /// Only the last request can wait for long. So the others wait for each other, but not for this one.
    fn poll_answers(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Option<usize>>> {
        let (mut ready, mut is_first) = (0, true);
        for (call, turn) in &mut self.calls {
            if is_first {
                turn.give();
            }
            // The others wait for their turn.
            if is_first || is_sequenced(call) {
                is_first &= Pin::new(call).poll(cx).is_ready();
            }
            ready += usize::from(is_first);
        }
        if ready > 0 && ready + 1 >= self.calls.len() {
            return Poll::Ready(Ok(Some(ready)));
        }
        // As in hyper, the end of a connection counts only when nothing stands behind the request.
        if self.calls.len() == 1 && self.unread.is_empty() && !ready!(self.poll_read(cx))? {
            return Poll::Ready(Ok(None));
        }
        Poll::Pending
    }

    /// Writes the first responses. If this `is_last`, the last of them says so.
    async fn write(&mut self, ready: usize, is_last: bool) -> io::Result<()> {
        for at in 0..ready {
            let mut response = Pin::new(&mut self.calls[at].0).take_output().ok_or(io::ErrorKind::NotFound)?;
            let bytes = response.body().size_hint().exact().ok_or(io::ErrorKind::Unsupported)?;
            head::write(&response, bytes, is_last && at + 1 == ready, &mut self.output);
            while !response.body().is_end_stream()
                && let Some(frame) = response.body_mut().frame().await
            {
                let frame = frame.map_err(io::Error::other)?;
                self.output.extend_from_slice(frame.data_ref().map_or(&[], |data| data));
                if self.output.len() >= WRITE_BYTES {
                    self.io.write_all(&self.output).await?;
                    self.output.clear();
                }
            }
        }
        self.calls.drain(..ready);
        self.io.write_all(&self.output).await?;
        self.output.clear();
        self.output.shrink_to(READ_BYTES);
        // Only now, the callers have what they were given.
        self.io.flush().await
    }
}
