//! `willow item work --url`: posts each item to an HTTP endpoint. `docs/reference/push.md` defines the protocol.
//!
//! ```text
//!  Worker::run ─► request: body and signature ─► endpoint: POST ─► response: the outcome ─► a shared settle request
//!                                                  └ aborted at a timeout, a cancellation, or before the lease ends
//! ```

mod credentials;
mod endpoint;
mod request;
mod response;

use std::{
    convert::Infallible,
    path::PathBuf,
    sync::Arc,
    time::{Duration, SystemTime},
};

use parking_lot::Mutex;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use willow_api::item::{Delivery, DequeueRequest};
use willow_client::{Client, Item, SignalReport, WorkEnd};
use willow_server::LogFormat;

use super::{Count, Phase, TIMED_OUT, failed};
use crate::{
    args::{duration, ms},
    commands::leases::{Leases, is_due},
    output::{
        failure::{Failure, code},
        human_ms,
    },
};
use credentials::Credentials;
use endpoint::{Endpoint, NoResponse};

/// The timeout of a request, unless the user or the item has set one.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5 * 60);
/// How often the secrets and headers are reread, and idle connections are closed.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);
/// A receiver that is down causes thousands of snoozes per second, so they are logged at most this often.
const SNOOZE_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The options of push delivery.
#[derive(clap::Args)]
#[command(next_help_heading = "Push delivery")]
#[group(id = "push", conflicts_with_all = ["command", "batch", "give_up_on", "keep_logs"])]
pub(super) struct Arguments {
    /// POST each item to this http:// or https:// URL instead of running a command
    #[arg(long)]
    url: Option<String>,
    /// Sign requests as Standard Webhooks specifies, with each secret (whsec_…) in this file, one per line
    #[arg(long, value_name = "FILE", requires = "url")]
    secret_file: Option<PathBuf>,
    /// Send the headers in this file, one per line, such as `Authorization: Bearer TOKEN`
    #[arg(long, value_name = "FILE", requires = "url")]
    header_file: Option<PathBuf>,
    /// CA certificate for an https URL, as a PEM or DER file [default: the system's CAs]
    #[arg(long, value_name = "FILE", requires = "url")]
    url_ca_file: Option<PathBuf>,
    /// Abort a request after this long, and fail the attempt [default: the item's maximum runtime, otherwise 5m]
    #[arg(long, value_name = "DURATION", value_parser = duration, requires = "url")]
    request_timeout: Option<Duration>,
    /// The receiver is the handler of a task layer, which declines the jobs that it cannot run
    #[arg(long, requires = "url")]
    tasks: bool,
}

/// What all requests share.
pub(super) struct Push {
    queue: String,
    endpoint: Endpoint,
    credentials: Credentials,
    timeout: Option<Duration>,
    is_for_tasks: bool,
    phase: watch::Receiver<Phase>,
    count: Mutex<Count>,
    /// When a snoozed or declined item was last logged.
    snooze_logged_at: Mutex<Option<Instant>>,
}

impl Push {
    /// Checks the options, and reads their files. `None` without `--url`.
    pub(super) fn new(
        arguments: Arguments,
        queue: &str,
        phase: watch::Receiver<Phase>,
    ) -> Result<Option<Self>, Failure> {
        let Some(url) = arguments.url else { return Ok(None) };
        if arguments.request_timeout == Some(Duration::ZERO) {
            return Err(Failure::usage("--request-timeout must be longer than 0"));
        }
        Ok(Some(Self {
            queue: queue.to_owned(),
            endpoint: Endpoint::new(&url, arguments.url_ca_file)?,
            credentials: Credentials::read(arguments.secret_file, arguments.header_file).map_err(Failure::usage)?,
            timeout: arguments.request_timeout,
            is_for_tasks: arguments.tasks,
            phase,
            count: Mutex::default(),
            snooze_logged_at: Mutex::default(),
        }))
    }

    /// Delivers items until the worker finishes, and counts them.
    pub(super) async fn run(
        self,
        client: Client,
        request: DequeueRequest,
        concurrency: u16,
        until_empty: bool,
    ) -> (Result<(), Failure>, Count) {
        let push = Arc::new(self);
        let result = push.work(&client, request, concurrency, until_empty).await;
        (result, *push.count.lock())
    }

    async fn work(
        self: &Arc<Self>,
        client: &Client,
        request: DequeueRequest,
        concurrency: u16,
        until_empty: bool,
    ) -> Result<(), Failure> {
        crate::server::log(LogFormat::Text, None, "info")?;
        raise_open_files_limit();
        let request = DequeueRequest {
            version: self.is_for_tasks.then(|| willow_model::reserved::PUSH_VERSION.to_owned()),
            ..request
        };
        // The phases bound the shutdown.
        let mut worker = client.queue(&self.queue).items().worker(request).grace(Duration::MAX);
        if until_empty {
            // Without a server from the beginning, something is wrong. The worker would wait for it.
            match client.queue(&self.queue).get().await.map_err(Failure::from) {
                Err(failure) if failure.code() == code::UNAVAILABLE => return Err(failure),
                _ => worker = worker.until_empty(),
            }
        }
        let push = Arc::clone(self);
        let deliver = move |item: Item| {
            let push = Arc::clone(&push);
            async move { Ok::<_, Infallible>(push.deliver(&item).await) }
        };
        tokio::select! {
            result = worker.run(concurrency.into(), self.reached(Phase::Finishing), deliver) => Ok(result?),
            never = self.maintain() => match never {},
        }
    }

    async fn maintain(&self) -> Infallible {
        loop {
            sleep(MAINTENANCE_INTERVAL).await;
            self.credentials.reload();
            self.endpoint.close_idle();
        }
    }

    async fn reached(&self, wanted: Phase) {
        // An error means that the worker has ended.
        drop(self.phase.clone().wait_for(|phase| *phase >= wanted).await);
    }

    /// Posts an item while its lease lasts.
    async fn deliver(&self, item: &Item) -> WorkEnd {
        let ttl = Duration::from_millis(item.delivery().expires_in_ms);
        let leases = Leases { all: vec![item.lease()], noun: "item", ttl, timeout: item.timeout_at() };
        let end = if leases.first_deadline().await.is_some() {
            tokio::select! {
                biased;
                end = self.post(item) => end,
                () = leases.ending() => aborted(item),
                () = self.reached(Phase::Stopping) => WorkEnd::Returned,
            }
        } else {
            aborted(item)
        };
        self.record(item.delivery(), &end);
        end
    }

    async fn post(&self, item: &Item) -> WorkEnd {
        let delivery = item.delivery();
        let runtime = delivery.timeout_in_ms.map(Duration::from_millis);
        let timeout = self.timeout.into_iter().chain(runtime).min().unwrap_or(DEFAULT_TIMEOUT);
        let (headers, body) = match request::of(&self.queue, delivery, &self.credentials, SystemTime::now()) {
            Ok(request) => request,
            Err(error) => return failed(format!("the request cannot be built: {error}")),
        };
        match self.endpoint.post(headers, body, timeout).await {
            Ok(response) => response::outcome(&response, item),
            Err(NoResponse::Unreachable(reason)) => {
                self.log_snooze(delivery, &reason);
                WorkEnd::Signal(SignalReport::down())
            }
            Err(NoResponse::Broken(reason)) => failed(format!("no complete response: {reason}")),
            Err(NoResponse::TimedOut) => {
                failed(format!("timed out: no complete response within {}", human_ms(ms(timeout))))
            }
        }
    }

    /// Counts an outcome, and logs it unless it is a success. The client's worker logs failed attempts itself.
    fn record(&self, delivery: &Delivery, end: &WorkEnd) {
        let Delivery { item, key_values, attempt, .. } = delivery;
        match end {
            WorkEnd::Done | WorkEnd::DoneWith(_) | WorkEnd::Again(_) => self.count.lock().add(Count::DONE),
            WorkEnd::Failed { .. } => self.count.lock().add(Count::FAILED),
            WorkEnd::GivenUp(reason) => {
                tracing::warn!(%item, %key_values, attempt, reason, "the receiver has given up on an item");
                self.count.lock().add(Count::FAILED);
            }
            WorkEnd::Signal(report) => {
                self.log_snooze(delivery, &format!("the receiver reports `{}`", report.signal.as_str()));
            }
            WorkEnd::Declined { reason, .. } => {
                self.log_snooze(delivery, &format!("the receiver declines it: {reason}"));
            }
            WorkEnd::Snooze { .. } | WorkEnd::Returned => {}
        }
    }

    fn log_snooze(&self, Delivery { item, .. }: &Delivery, reason: &str) {
        let mut logged_at = self.snooze_logged_at.lock();
        if logged_at.is_none_or(|at| at.elapsed() >= SNOOZE_LOG_INTERVAL) {
            *logged_at = Some(Instant::now());
            tracing::warn!(%item, reason, "an item was not processed; such lines are logged at most every 10 s");
        }
    }
}

/// The outcome of a request that its lease has ended.
fn aborted(item: &Item) -> WorkEnd {
    if item.lease().valid_until().is_none() {
        // It was cancelled or lost, which the client's worker handles.
        return WorkEnd::Returned;
    }
    if is_due(item.timeout_at()) {
        return failed(TIMED_OUT.to_owned());
    }
    tracing::warn!(item = %item.delivery().item, "the lease cannot be renewed, so the request was aborted");
    WorkEnd::Returned
}

/// Each slot needs a connection, and the usual soft limit is 1,024 files.
fn raise_open_files_limit() {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    // If this fails, the connections beyond the limit fail with their own message.
    let _raised = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
}
