//! Metrics for Prometheus. Labels are routes, methods, statuses and states. They are never keys of users, because each
//! would create a new time series.

pub(crate) mod backups;
pub(crate) mod checks;
mod signals;

use std::{
    sync::OnceLock,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, gauge::Gauge, histogram::Histogram},
    registry::{Registry, Unit},
};

/// Upper bounds of the latency histogram, in seconds: from a read in memory to a call that waits for 5 minutes.
const LATENCY_BOUNDS: [f64; 16] =
    [0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0, 5.0, 30.0, 120.0, 300.0];

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RequestLabels {
    route: &'static str,
    method: &'static str,
    status: u16,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RouteLabels {
    route: &'static str,
    method: &'static str,
}

/// What a request is counted under.
#[derive(Debug)]
pub(crate) struct Route {
    pub(crate) path: &'static str,
    pub(crate) method: &'static str,
    /// The number of its row in the table of calls.
    pub(crate) row: Option<usize>,
}

/// Which certificate: `clients` for the one that clients see, `nodes` for the one that other nodes see.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct CertificateLabels {
    certificate: &'static str,
}

type Durations = Family<RouteLabels, Histogram, fn() -> Histogram>;

/// The metrics of the server itself. Those of the node and the queues are collected at each scrape.
#[derive(Debug)]
pub(crate) struct Metrics {
    pub(crate) registry: Registry,
    requests: Family<RequestLabels, Counter>,
    durations: Durations,
    /// The series for the status 200 of each row. To look them up by their labels would take longer than to apply a command.
    of_rows: Box<[OnceLock<(Counter, Histogram)>]>,
    pub(crate) in_flight: Gauge,
    pub(crate) fast_path_requests: Counter,
    long_polls: Gauge,
    pub(crate) connections: Gauge,
    max_connections: Gauge,
    pub(crate) connections_refused: Counter,
    pub(crate) connections_timed_out: Counter,
    pub(crate) requests_refused: Counter,
    pub(crate) audit_lost: Counter,
    pub(crate) backups: backups::BackupMetrics,
    pub(crate) checks: checks::CheckCounters,
    pub(crate) signals: signals::SignalCounters,
    certificate_ends: Family<CertificateLabels, Gauge>,
    pub(crate) started: SystemTime,
}

impl Metrics {
    /// `endpoints` is the number of rows in the endpoint table.
    pub(crate) fn new(endpoints: usize) -> Self {
        let mut registry = Registry::with_prefix("willow");
        let requests = Family::default();
        let durations: Durations = Family::new_with_constructor(|| Histogram::new(LATENCY_BOUNDS));
        let (in_flight, long_polls, connections) = (Gauge::default(), Gauge::default(), Gauge::default());
        registry.register(
            "http_requests",
            "Requests answered, by route, method and status; 499 is a client that went away; each call inside of /v1/calls counts, too",
            Family::clone(&requests),
        );
        registry.register_with_unit(
            "http_request_duration",
            "From the end of a request's headers to the head of its reply, long polls included",
            Unit::Seconds,
            durations.clone(),
        );
        registry.register("http_requests_in_flight", "Requests being served", in_flight.clone());
        registry.register(
            "http_long_polls",
            "Requests that wait for a lock, for capacity under a limit or for an item",
            long_polls.clone(),
        );
        registry.register("http_connections", "Open connections", connections.clone());
        let max_connections = Gauge::default();
        let help = "Connections that can be open, by max_connections and the limit on open files";
        registry.register("http_connections_limit", help, max_connections.clone());
        let refused = counter(
            &mut registry,
            "http_connections_refused",
            "Connections closed immediately because too many were open",
        );
        let timed_out = counter(
            &mut registry,
            "http_connections_timed_out",
            "Connections closed because a client was too slow to send its headers or to read a response",
        );
        let certificate_ends = Family::default();
        registry.register_with_unit(
            "certificate_end_timestamp",
            "When the certificate in use for clients or for nodes expires, as Unix time",
            Unit::Seconds,
            Family::clone(&certificate_ends),
        );
        let shed =
            counter(&mut registry, "http_requests_refused", "Requests answered 503 because too many were in progress");
        Self {
            of_rows: (0..endpoints).map(|_| OnceLock::new()).collect(),
            fast_path_requests: counter(
                &mut registry,
                "http_short_way_requests",
                "Plain requests served without hyper",
            ),
            audit_lost: counter(&mut registry, "audit_lost", "Entries that could not be written to the audit log"),
            backups: backups::BackupMetrics::register(&mut registry),
            checks: checks::CheckCounters::register(&mut registry),
            signals: signals::SignalCounters::register(&mut registry),
            registry,
            requests,
            durations,
            in_flight,
            long_polls,
            connections,
            max_connections,
            connections_refused: refused,
            connections_timed_out: timed_out,
            requests_refused: shed,
            certificate_ends,
            started: SystemTime::now(),
        }
    }

    /// Counts a request that has ended.
    pub(crate) fn count(&self, &Route { path: route, method, row }: &Route, status: u16, took: Duration) {
        let find = || {
            let requests = self.requests.get_or_create(&RequestLabels { route, method, status }).clone();
            (requests, self.durations.get_or_create(&RouteLabels { route, method }).clone())
        };
        let (requests, durations) = match row {
            Some(row) if status == 200 => self.of_rows[row].get_or_init(find),
            _ => &find(),
        };
        requests.inc();
        durations.observe(took.as_secs_f64());
    }

    /// Says when the certificate ends that is now in use for `clients` or for `nodes`.
    pub(crate) fn certificate_ends(&self, certificate: &'static str, ends: Option<SystemTime>) {
        let since = ends.and_then(|ends| ends.duration_since(UNIX_EPOCH).ok());
        if let Some(seconds) = since.and_then(|since| i64::try_from(since.as_secs()).ok()) {
            self.certificate_ends.get_or_create(&CertificateLabels { certificate }).set(seconds);
        }
    }

    /// Says how many connections can be open.
    pub(crate) fn set_max_connections(&self, connections: usize) {
        self.max_connections.set(i64::try_from(connections).unwrap_or(i64::MAX));
    }

    /// Counts a waiting call until the guard is dropped.
    pub(crate) fn long_poll(&self) -> Raised {
        Raised::new(&self.long_polls)
    }

    /// Counts an open connection until the guard is dropped.
    pub(crate) fn connection(&self) -> Raised {
        Raised::new(&self.connections)
    }
}

fn counter(registry: &mut Registry, name: &str, help: &str) -> Counter {
    let counter = Counter::default();
    registry.register(name, help, counter.clone());
    counter
}

/// Raises a gauge by one until it is dropped.
#[derive(Debug)]
pub(crate) struct Raised(Gauge);

impl Raised {
    fn new(gauge: &Gauge) -> Self {
        gauge.inc();
        Self(gauge.clone())
    }
}

impl Drop for Raised {
    fn drop(&mut self) {
        self.0.dec();
    }
}
