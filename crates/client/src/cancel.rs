//! Cancels calls that the caller has dropped, and runs other work in the background.

use std::{future::Future, pin::Pin, time::Duration};

use http::Method;
use tokio::{sync::watch, time::timeout};
use willow_api::{
    ErrorCode,
    request::{CancelReply, CancelRequest},
};

use crate::{Client, Error, transport::Call};

/// How long the client tries to cancel a call. By then, the server has noticed by itself.
const PATIENCE: Duration = Duration::from_secs(15);

/// The number of background tasks.
#[derive(Debug)]
pub(crate) struct Background(watch::Sender<usize>);

impl Default for Background {
    fn default() -> Self {
        Self(watch::Sender::new(0))
    }
}

/// Counts a background task until it is dropped.
struct BackgroundTask(Client);

impl BackgroundTask {
    fn new(client: Client) -> Self {
        client.inner.shared.background.0.send_modify(|running| *running += 1);
        Self(client)
    }
}

impl Drop for BackgroundTask {
    fn drop(&mut self) {
        self.0.inner.shared.background.0.send_modify(|running| *running -= 1);
    }
}

impl Client {
    /// Ends the waiting call that has this request id, or takes back what it was granted. If the call arrives only
    /// after this, it is refused.
    ///
    /// The client does this itself for calls without a request id of their own, if they are dropped or end without an
    /// response.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn cancel(&self, request_id: &str) -> Result<CancelReply, Error> {
        self.cancel_id(request_id, true).await
    }

    async fn cancel_id(&self, request_id: &str, is_own: bool) -> Result<CancelReply, Error> {
        let request = CancelRequest { request_id: Some(request_id.to_owned()) };
        let mut call = Call::new(Method::POST, "/v1/requests/cancel".into()).json(&request)?;
        call.has_own_id = is_own;
        // A retried cancellation does no harm.
        self.read(call).await
    }

    /// Waits until the client has given back everything that was dropped: waiting calls, and guards.
    ///
    /// If the runtime ends earlier, the server notices by itself, within seconds or at the end of the lease.
    pub async fn settled(&self) {
        let mut running = self.inner.shared.background.0.subscribe();
        // This cannot fail: the sender lives as long as this client.
        let _settled = running.wait_for(|running| *running == 0).await;
    }

    /// Runs work for dropped values, if there is a runtime. Without one, leases end by themselves.
    pub(crate) fn in_background(&self, work: impl Future<Output = Result<(), Error>> + Send + 'static) {
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        let running = BackgroundTask::new(self.clone());
        runtime.spawn(async move {
            if let Err(error) = work.await {
                tracing::debug!(%error, "could not release; the lease will expire");
            }
            drop(running);
        });
    }
}

/// Releases something when it is dropped.
pub(crate) struct ReleaseOnDrop {
    client: Client,
    call: Option<Box<dyn FnOnce(Client) -> ReleaseFuture + Send + Sync>>,
}

type ReleaseFuture = Pin<Box<dyn Future<Output = Result<(), Error>> + Send>>;

impl ReleaseOnDrop {
    pub(crate) fn new<F>(client: &Client, call: impl FnOnce(Client) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<(), Error>> + Send + 'static,
    {
        Self { client: client.clone(), call: Some(Box::new(|client| Box::pin(call(client)))) }
    }

    /// Drops this without a release, because the caller does it.
    pub(crate) fn disarm(mut self) {
        self.call = None;
    }
}

impl Drop for ReleaseOnDrop {
    fn drop(&mut self) {
        if let Some(call) = self.call.take() {
            self.client.in_background(call(self.client.clone()));
        }
    }
}

impl std::fmt::Debug for ReleaseOnDrop {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReleaseOnDrop").finish_non_exhaustive()
    }
}

/// Cancels a call when this is dropped, unless the call got a response. Only this client knows the request id, so no other can
/// retry the call.
#[derive(Debug)]
pub(crate) struct CancelOnDrop {
    client: Client,
    request_id: Option<uuid::Uuid>,
}

impl CancelOnDrop {
    pub(crate) fn new(client: &Client, request_id: Option<uuid::Uuid>) -> Self {
        Self { client: client.clone(), request_id }
    }

    /// The request id of the call.
    pub(crate) fn request_id(&self) -> Option<uuid::Uuid> {
        self.request_id
    }

    /// Keeps the cancellation only if the call has failed, and `error` leaves open whether it took effect.
    pub(crate) fn ended(mut self, error: Option<&Error>) {
        let is_resolved = match error {
            None => true,
            Some(Error::Refused(problem)) => problem.status < 500 || problem.code == ErrorCode::Overloaded,
            Some(_) => false,
        };
        if is_resolved {
            self.request_id = None;
        }
    }
}

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        let Some(request_id) = self.request_id.take() else { return };
        let client = self.client.clone();
        self.client.in_background(async move {
            let request_id = request_id.as_hyphenated().to_string();
            timeout(PATIENCE, client.cancel_id(&request_id, false)).await.unwrap_or(Err(Error::TimedOut)).map(drop)
        });
    }
}
