//! A request from its admission to its response: what it takes up meanwhile, and where it runs.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use axum::response::{IntoResponse, Response};
use tokio_util::task::AbortOnDropHandle;
use willow_node::Unavailable;

use super::{connection::Connection, lineage, record::Record, streaming, unread_replies};
use crate::{
    app::App,
    auth::QuotaGuard,
    backend::BoxFuture,
    caller::{Receipts, Turn},
    convert::refusal,
    reply::{self, Failure, Streaming},
    resources::{
        capacity::{Reservation, Tenant},
        threads::ended_early,
    },
};

/// How a request has come.
#[derive(Clone, Debug)]
pub(crate) enum Via {
    Http1,
    /// The client has not waited for the responses between its requests.
    Pipelined(Turn),
    /// A caller can cancel one request and keep the connection.
    Http2,
    /// Inside of the request that has these receipts.
    Batch(Receipts),
}

/// What a request takes up while it is served.
#[derive(Debug)]
pub(crate) struct Running {
    connection: Arc<Connection>,
    /// Who sends it.
    pub(crate) tenant: Tenant,
    /// Its slot in the maximum number of requests.
    pub(crate) slot: Option<Reservation>,
    pub(super) via: Via,
    /// Counts under the quota of the caller, if there is one.
    pub(crate) quota: Option<QuotaGuard>,
    /// Whether the request and its response may name a cluster: see [`lineage`].
    pub(super) has_lineage: bool,
}

impl Running {
    pub(crate) fn new(connection: &Arc<Connection>, via: Via) -> Self {
        connection.activity.request_started();
        let (connection, tenant) = (Arc::clone(connection), connection.at);
        Self { connection, tenant, slot: None, via, quota: None, has_lineage: false }
    }

    /// Reserves a slot in the maximum number of requests.
    pub(super) fn reserve_slot(&mut self) -> Result<(), Failure> {
        let app = &self.connection.app;
        self.slot = app.requests.take(self.tenant, 1);
        if self.slot.is_some() {
            return Ok(());
        }
        app.metrics.requests_refused.inc();
        Err(reply::overloaded("too many requests are being served; retry later"))
    }

    /// Sends the reply, with receipts for everything that it gives to the caller.
    fn send(&mut self, mut response: Response, receipts: &Receipts) -> Response {
        if let Via::Batch(outer) = &self.via {
            receipts.take().into_iter().for_each(|receipt| outer.add(receipt));
            return response;
        }
        if self.has_lineage {
            lineage::announce(&self.connection.app.backend, &mut response);
        }
        if response.extensions().get::<Streaming>().is_some() {
            let mut streaming = Self::new(&self.connection, self.via.clone());
            (streaming.tenant, streaming.slot, streaming.quota) = (self.tenant, self.slot.take(), self.quota.take());
            return streaming::keep(response, streaming);
        }
        let to = (self.tenant, matches!(self.via, Via::Http2));
        unread_replies::send(response, &self.connection.app, &self.connection.activity, receipts.take(), to)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.connection.activity.request_ended();
    }
}

/// The response to a request, when it is ready.
pub(crate) struct Admitted {
    response_future: BoxFuture<'static, Response>,
    /// `None` if `response_future` is more than a handler.
    handled: Option<Handled>,
}

struct Handled {
    record: Record,
    running: Running,
    receipts: Receipts,
}

impl Admitted {
    /// A handler makes the response, on this thread.
    pub(crate) fn here(
        response_future: BoxFuture<'static, Response>,
        running: Running,
        record: Record,
        receipts: Receipts,
    ) -> Self {
        Self { response_future, handled: Some(Handled { record, running, receipts }) }
    }

    /// The same request, on the threads for long calls.
    pub(super) fn on_long_calls(self, app: &App) -> Self {
        let task = AbortOnDropHandle::new(app.threads.long_calls().spawn(self.response_future));
        let response_future = async { task.await.unwrap_or_else(|error| ended_early(&error).into_response()) };
        Self { response_future: Box::pin(response_future), ..self }
    }

    /// More happens before or after it is served.
    pub(crate) fn later(response_future: impl Future<Output = Response> + Send + 'static) -> Self {
        Self { response_future: Box::pin(response_future), handled: None }
    }

    pub(crate) fn refused(failure: Failure, running: Running) -> Self {
        Self::later(async move {
            let _running = running;
            failure.into_response()
        })
    }

    /// Whether its command is queued for the log, and its response follows from that alone. Commands that come after
    /// this are applied after it.
    pub(crate) fn is_sequenced(&self) -> bool {
        self.handled.as_ref().is_some_and(|handled| handled.receipts.is_sequenced())
    }
}

impl Future for Admitted {
    type Output = Response;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Response> {
        let mut response = ready!(self.response_future.as_mut().poll(cx));
        let Some(Handled { record, running, receipts }) = &mut self.handled else { return Poll::Ready(response) };
        // A group with one voter still commits behind a fence. It must not grant anything to a request that was waiting.
        if let Some(fenced @ Unavailable::Fenced(_)) = running.connection.app.backend.outage()
            && !receipts.take().is_empty()
        {
            response = Failure::from(refusal::unavailable(&fenced)).into_response();
        }
        if let Some(is_retryable) = receipts.written().filter(|_| !response.status().is_success())
            && let Some(problem) = response.extensions().get().and_then(|it| refusal::after_write(it, is_retryable))
        {
            response = Failure::from(problem).into_response();
        }
        // This answer does not say what was granted, and no retry can ask for it. Without its receipt, a grant is revoked.
        if receipts.written() == Some(false) && response.status().is_server_error() {
            drop(receipts.take());
        }
        record.responded(&mut response);
        let response = running.send(response, receipts);
        self.handled = None;
        Poll::Ready(response)
    }
}
