//! The lag and the work of the relay, for Prometheus.

use std::{
    convert::Infallible,
    net::SocketAddr,
    sync::{Arc, atomic::AtomicU64},
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use http_body_util::Full;
use hyper::{
    Request, Response, StatusCode,
    body::Incoming,
    header::{CONTENT_TYPE, HeaderValue},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::{TokioIo, TokioTimer};
use prometheus_client::{
    encoding::text,
    metrics::{counter::Counter, gauge::Gauge},
    registry::{Registry, Unit},
};
use tokio::{net::TcpListener, task::JoinSet, time::sleep};

use crate::{batch::Settled, outbox::Measures};

const OPEN_METRICS: HeaderValue =
    HeaderValue::from_static("application/openmetrics-text; version=1.0.0; charset=utf-8");
/// Connections at the same time. Further ones wait.
const CONNECTIONS: usize = 16;
/// How long a connection may last.
const LONGEST: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct Metrics {
    waiting: Gauge,
    held: Gauge,
    oldest: Gauge<f64, AtomicU64>,
    set_aside: Gauge,
    measured_at: Gauge<f64, AtomicU64>,
    brought_over: Counter,
    duplicates: Counter,
    updates: Counter,
    refused: Counter,
    active: Gauge,
    database_up: Gauge,
    server_failures: Counter,
}

impl Metrics {
    fn registry(&self) -> Registry {
        let mut registry = Registry::with_prefix("willow_relay");
        for (name, help, gauge) in [
            ("rows_waiting", "Rows that are not enqueued yet; capped at one million", &self.waiting),
            ("rows_held", "Waiting rows whose channel or queue is held back", &self.held),
            ("rows_set_aside", "Refused rows that stay in the table", &self.set_aside),
            ("active", "1 for the active relay, 0 for a standby", &self.active),
            ("database_up", "1 while the database answers", &self.database_up),
        ] {
            registry.register(name, help, gauge.clone());
        }
        for (name, help, gauge) in [
            ("oldest_row", "Age of the transaction of the oldest waiting row", &self.oldest),
            ("measured_timestamp", "When the rows were last counted, since the Unix epoch", &self.measured_at),
        ] {
            registry.register_with_unit(name, help, Unit::Seconds, gauge.clone());
        }
        for (name, help, counter) in [
            ("rows_brought_over", "Rows that this relay has enqueued", &self.brought_over),
            (
                "rows_duplicate",
                "Enqueued rows that added no item, by `once_per` or `idempotency_key`",
                &self.duplicates,
            ),
            ("rows_updating", "Enqueued rows that replaced the data of an updatable item", &self.updates),
            ("rows_refused", "Rows that were refused while this relay was active", &self.refused),
            ("server_failures", "Requests that Willow did not serve", &self.server_failures),
        ] {
            registry.register(name, help, counter.clone());
        }
        registry
    }

    pub(crate) fn is_active(&self, is_active: bool) {
        self.active.set(i64::from(is_active));
    }

    pub(crate) fn is_database_up(&self, is_up: bool) {
        self.database_up.set(i64::from(is_up));
    }

    pub(crate) fn server_failed(&self) {
        self.server_failures.inc();
    }

    pub(crate) fn measured(&self, Measures { waiting, held, oldest_seconds, set_aside }: Measures) {
        self.waiting.set(waiting);
        self.held.set(held);
        self.oldest.set(oldest_seconds);
        self.set_aside.set(set_aside);
        self.measured_at.set(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64());
    }

    pub(crate) fn settled(&self, settled: &Settled) {
        self.brought_over.inc_by(settled.added.len() as u64);
        self.duplicates.inc_by(settled.duplicates.len() as u64);
        self.updates.inc_by(settled.updates as u64);
        self.refused.inc_by(settled.refused.len() as u64);
    }

    /// Serves `/metrics` until the result is dropped.
    pub(crate) async fn serve(&self, address: SocketAddr) -> std::io::Result<JoinSet<()>> {
        let (listener, registry) = (TcpListener::bind(address).await?, Arc::new(self.registry()));
        let mut serving = JoinSet::new();
        serving.spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                while connections.len() >= CONNECTIONS {
                    connections.join_next().await;
                }
                let Ok((stream, _)) = listener.accept().await else {
                    // Too many files are open.
                    sleep(Duration::from_millis(100)).await;
                    continue;
                };
                let registry = Arc::clone(&registry);
                let answer = service_fn(move |request: Request<Incoming>| {
                    let response = response(&registry, request.uri().path());
                    async { Ok::<_, Infallible>(response) }
                });
                connections.spawn(async move {
                    let connection =
                        http1::Builder::new().timer(TokioTimer::new()).serve_connection(TokioIo::new(stream), answer);
                    let _ended_or_too_long = tokio::time::timeout(LONGEST, connection).await;
                });
            }
        });
        Ok(serving)
    }
}

fn response(registry: &Registry, path: &str) -> Response<Full<Bytes>> {
    let mut out = String::new();
    if path != "/metrics" {
        let mut response = Response::new(Full::from("the metrics are at /metrics\n"));
        *response.status_mut() = StatusCode::NOT_FOUND;
        return response;
    }
    let written = text::encode(&mut out, registry);
    debug_assert!(written.is_ok(), "a text takes everything");
    let mut response = Response::new(Full::from(out));
    response.headers_mut().insert(CONTENT_TYPE, OPEN_METRICS);
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_is_in_the_metrics() {
        let metrics = Metrics::default();
        metrics.measured(Measures { waiting: 3, held: 2, oldest_seconds: 1.5, set_aside: 1 });
        metrics.settled(&Settled { added: vec![(1, 1); 7], ..Settled::default() });
        let mut out = String::new();
        text::encode(&mut out, &metrics.registry()).unwrap();
        for line in [
            "willow_relay_rows_waiting 3",
            "willow_relay_oldest_row_seconds 1.5",
            "willow_relay_rows_set_aside 1",
            "willow_relay_rows_brought_over_total 7",
        ] {
            assert!(out.lines().any(|found| found == line), "{line} in\n{out}");
        }
        assert_eq!(response(&metrics.registry(), "/").status(), StatusCode::NOT_FOUND);
    }
}
