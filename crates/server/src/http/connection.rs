//! One connection, from its first byte to its end.

use std::{pin::pin, sync::Arc, time::Duration};

use axum::Router;
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto::Builder,
};
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;

use super::{
    detour,
    fast_path::{self, Exit},
    poll_on_wake::PollOnWake,
    stream::{Socket, Stream, TimedIo},
    tls::{Secured, Tls},
};
use crate::{
    Config,
    admission::{
        activity::{Activity, Timeouts, Verdict},
        admit::Admit,
        connection::Connection,
    },
    app::App,
    resources::capacity::Tenant,
};

/// With HTTP/2, how often a silent client is asked whether it still exists, and how long it may take to respond.
const PING_INTERVAL: Duration = Duration::from_secs(20);
const PING_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a client may take to close the connection after we have asked for it.
const GOODBYE: Duration = Duration::from_secs(5);

/// Serves a connection until it ends. `at` is where it comes from. If it `is_overflow`, it gets only one response: see
/// [`crate::admission::overflow`].
pub(super) async fn serve(
    stream: TcpStream,
    (at, is_overflow): (Tenant, bool),
    app: Arc<App>,
    pages: Router,
    tls: Option<Arc<Tls>>,
) {
    let config = app.config();
    let activity = Arc::new(Activity::new());
    let stream = Socket::new(stream, Arc::clone(&activity));
    let (stream, certificate, end) = match tls {
        None => (Stream::Left(stream), None, app.stopping.clone()),
        // Boxed, so that connections without TLS need no memory for it.
        Some(tls) => match Box::pin(secure(stream, &tls, &activity, (&app, &config))).await {
            Some(Secured { stream, certificate: None, .. }) => (stream, None, app.stopping.clone()),
            Some(Secured { stream, certificate, end }) => (stream, certificate, end),
            None => return,
        },
    };
    let end = if is_overflow { end.child_token() } else { end };
    let (io, timeouts) = (TimedIo::new(stream, Arc::clone(&activity)), Timeouts::from(&*config));
    let closing = end.child_token();
    let admit = Admit(Arc::new(Connection {
        app: Arc::clone(&app),
        config,
        pages,
        activity: Arc::clone(&activity),
        number: app.next_connection(),
        at,
        certificate,
        end,
        is_overflow,
    }));
    let mut serving = pin!(serve_requests(io, admit, &closing));
    tokio::select! {
        biased;
        () = serving.as_mut() => {}
        verdict = PollOnWake::new(activity.watch(timeouts)) => {
            if verdict == Verdict::TooSlow {
                app.metrics.connections_timed_out.inc();
                return;
            }
            closing.cancel();
            // A request may have arrived at this very moment. It still gets its response.
            let _late = tokio::time::timeout(GOODBYE, serving).await;
        }
    }
}

/// Serves requests on the fast path, and then with hyper. If `closing` is cancelled, the running ones are the last.
async fn serve_requests(mut io: TimedIo, admit: Admit, closing: &CancellationToken) {
    let mut is_plain = !admit.is_overflow;
    while is_plain {
        match fast_path::serve(&mut io, &admit, closing).await {
            Ok(Exit::ForHyper(unread)) => {
                io.put_back(unread);
                is_plain = false;
            }
            Ok(Exit::Detour(unread, bytes)) => {
                io.put_back(unread);
                match Box::pin(detour::serve(&mut io, bytes, &admit, closing)).await {
                    Ok(true) => {}
                    Ok(false) => return,
                    Err(error) => return tracing::debug!(%error, "a connection ended early"),
                }
            }
            Ok(Exit::Closed) => return,
            Err(error) => return tracing::debug!(%error, "a connection ended early"),
        }
    }
    // Boxed, so that connections on the fast path need no memory for it.
    Box::pin(serve_with_hyper(io, admit, closing)).await;
}

async fn serve_with_hyper(io: TimedIo, admit: Admit, closing: &CancellationToken) {
    let builder = builder(&admit.config);
    let mut connection = pin!(builder.serve_connection(TokioIo::new(io), admit));
    let ended = tokio::select! {
        biased;
        ended = connection.as_mut() => ended,
        () = PollOnWake::new(closing.cancelled()) => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        // The client has nearly always caused this, by a reset or by malformed headers.
        tracing::debug!(%error, "a connection ended early");
    }
}

/// Starts TLS. The time for this counts as part of the time for the first headers.
async fn secure(socket: Socket, tls: &Tls, activity: &Activity, (app, config): (&App, &Config)) -> Option<Secured> {
    tokio::select! {
        secured = tls.accept(socket) => match secured {
            Ok(secured) => Some(secured),
            Err(error) => {
                tracing::debug!(%error, "a connection ended before TLS was ready");
                None
            }
        },
        _slow = activity.watch(Timeouts::from(config)) => {
            app.metrics.connections_timed_out.inc();
            None
        }
        () = app.stopping.cancelled() => None,
    }
}

fn builder(config: &Config) -> Builder<TokioExecutor> {
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        // The watchdog does this for both protocols, and needs no timer for each request.
        .header_read_timeout(None)
        .max_buf_size(config.max_header_bytes);
    let max_streams = config.max_streams_per_connection;
    builder
        .http2()
        .timer(TokioTimer::new())
        // A program may give up all its calls at once. By default, 20 are enough to end the connection.
        .max_pending_accept_reset_streams(usize::try_from(max_streams).unwrap_or(usize::MAX))
        .keep_alive_interval(Some(PING_INTERVAL))
        .keep_alive_timeout(PING_TIMEOUT)
        .max_concurrent_streams(max_streams)
        .max_header_list_size(u32::try_from(config.max_header_bytes).unwrap_or(u32::MAX));
    builder
}
