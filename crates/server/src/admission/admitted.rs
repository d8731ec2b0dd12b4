//! A request from its admission to its answer: what it takes up meanwhile, and where it runs.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use axum::response::{IntoResponse, Response};
use tokio_util::task::AbortOnDropHandle;

use super::{connection::Connection, record::Record, streaming, unread_replies};
use crate::{
    app::App,
    auth::Counted,
    backend::BoxFuture,
    caller::{Answers, Turn},
    reply::{self, Failure, GoesOn},
    resources::{
        capacity::{Sharer, Taken},
        threads::ended_early,
    },
};

/// How a request has come.
#[derive(Clone, Debug)]
pub(crate) enum Via {
    Http1,
    /// The client has not waited for the answers between its requests.
    Pipelined(Turn),
    /// A caller can cancel one request and keep the connection.
    Http2,
    /// Inside of the request that has these answers.
    Carrier(Answers),
}

/// What a request takes up while it is served.
#[derive(Debug)]
pub(crate) struct Running {
    connection: Arc<Connection>,
    /// Who sends it.
    pub(crate) sharer: Sharer,
    /// Its part of the maximum number of requests.
    pub(crate) room: Option<Taken>,
    pub(crate) via: Via,
    /// Counts under the quota of the caller, if there is one.
    pub(crate) quota: Option<Counted>,
}

impl Running {
    pub(crate) fn new(connection: &Arc<Connection>, via: Via) -> Self {
        connection.activity.request_begins();
        Self { connection: Arc::clone(connection), sharer: connection.at, room: None, via, quota: None }
    }

    /// Takes its part of the maximum number of requests.
    pub(crate) fn take_room(&mut self) -> Result<(), Failure> {
        let app = &self.connection.app;
        self.room = app.requests.take(self.sharer, 1);
        if self.room.is_some() {
            return Ok(());
        }
        app.metrics.requests_refused.inc();
        Err(reply::overloaded("too many requests are being served; retry later"))
    }

    /// Sends the reply, with receipts for everything that it gives to the caller.
    fn send(&mut self, response: Response, answers: &Answers) -> Response {
        if let Via::Carrier(outer) = &self.via {
            answers.take().into_iter().for_each(|receipt| outer.add(receipt));
            return response;
        }
        if response.extensions().get::<GoesOn>().is_some() {
            let mut going_on = Self::new(&self.connection, self.via.clone());
            (going_on.sharer, going_on.room, going_on.quota) = (self.sharer, self.room.take(), self.quota.take());
            return streaming::keep(response, going_on);
        }
        let to = (self.sharer, matches!(self.via, Via::Http2));
        unread_replies::send(response, &self.connection.app, &self.connection.activity, answers.take(), to)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.connection.activity.request_ended();
    }
}

/// The answer to a request, when it is ready.
pub(crate) struct Admitted {
    answer: BoxFuture<'static, Response>,
    /// `None` if `answer` is more than a handler.
    handled: Option<Handled>,
}

struct Handled {
    record: Record,
    running: Running,
    answers: Answers,
}

impl Admitted {
    /// A handler makes the answer, on this thread.
    pub(crate) fn here(
        answer: BoxFuture<'static, Response>,
        running: Running,
        record: Record,
        answers: Answers,
    ) -> Self {
        Self { answer, handled: Some(Handled { record, running, answers }) }
    }

    /// The same request, on the threads for long calls.
    pub(crate) fn on_long_calls(self, app: &App) -> Self {
        let task = AbortOnDropHandle::new(app.threads.long_calls().spawn(self.answer));
        let answer = async { task.await.unwrap_or_else(|error| ended_early(&error).into_response()) };
        Self { answer: Box::pin(answer), ..self }
    }

    /// More happens before or after it is served.
    pub(crate) fn later(answer: impl Future<Output = Response> + Send + 'static) -> Self {
        Self { answer: Box::pin(answer), handled: None }
    }

    pub(crate) fn refused(failure: Failure, running: Running) -> Self {
        Self::later(async move {
            let _running = running;
            failure.into_response()
        })
    }

    /// Whether its command stands in line for the log, and its answer follows from that alone. Commands that come after this
    /// are applied after it.
    pub(crate) fn is_in_line(&self) -> bool {
        self.handled.as_ref().is_some_and(|handled| handled.answers.is_in_line())
    }
}

impl Future for Admitted {
    type Output = Response;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Response> {
        let mut response = ready!(self.answer.as_mut().poll(cx));
        let Some(Handled { record, running, answers }) = &mut self.handled else { return Poll::Ready(response) };
        record.answered(&mut response);
        let response = running.send(response, answers);
        self.handled = None;
        Poll::Ready(response)
    }
}
