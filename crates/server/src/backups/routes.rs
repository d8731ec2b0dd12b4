//! Lists, sends and verifies the backups in the server's storage.

use axum::{body::Body, response::Response};
use bytes::Bytes;
use http::{HeaderValue, header};
use tokio::sync::{Semaphore, mpsc, oneshot};
use willow_api::{ErrorCode, Problem, backup::Verification};
use willow_archive::{Archive, Error, Selector};

use super::read::{self, StoredBackup};
use crate::{
    access::{Allowed, ClusterBackup, InCluster},
    app::App,
    caller::Caller,
    extract::{Args, Parameters},
    reply::{self, Failure, HandlerResult},
};

/// Each reader of a backup needs 100 MiB or more, so further requests wait.
static READERS: Semaphore = Semaphore::const_new(4);

/// The pieces of a response. An error ends the connection, so that the client sees that it is not whole.
type Pieces = mpsc::Sender<Result<Bytes, Error>>;

/// These calls have no query parameters.
#[derive(Debug, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NoParams {}

pub(crate) async fn list_backups(app: Allowed<ClusterBackup, InCluster>, _: Parameters<NoParams>) -> HandlerResult {
    let (archive, (sender, listed)) = (archive(&app)?, oneshot::channel());
    on_own_thread(move || drop(sender.send(read::list(&archive)))).await?;
    Ok(reply::json(&listed.await.map_err(|error| Failure::unexpected(&error))?.map_err(failure)?))
}

pub(crate) async fn download_backup(
    app: Allowed<ClusterBackup, InCluster>,
    Args(backup): Args<String>,
    _: Parameters<NoParams>,
    _: Caller,
) -> HandlerResult {
    let send = |mut backup: StoredBackup, pieces: &Pieces| {
        while let Some(piece) = backup.next_bytes().transpose() {
            let piece = piece.inspect_err(|error| tracing::error!(%error, "a stored backup cannot be read"));
            let has_failed = piece.is_err();
            if pieces.blocking_send(piece).is_err() || has_failed {
                return;
            }
        }
    };
    stream(&app, &backup, "application/octet-stream", send).await
}

pub(crate) async fn verify_backup(
    app: Allowed<ClusterBackup, InCluster>,
    Args(backup): Args<String>,
    _: Parameters<NoParams>,
    _: Caller,
) -> HandlerResult {
    let send = |backup: StoredBackup, pieces: &Pieces| {
        let report = |state: &Verification| {
            serde_json::to_string(state).is_ok_and(|line| pieces.blocking_send(Ok((line + "\n").into())).is_ok())
        };
        report(&backup.verify(report));
    };
    stream(&app, &backup, "application/x-ndjson", send).await
}

/// Opens a backup, and responds with what `send` makes of it.
async fn stream(
    app: &App,
    selector: &str,
    content_type: &'static str,
    send: impl FnOnce(StoredBackup, &Pieces) + Send + 'static,
) -> HandlerResult {
    let invalid = |error: Error| Problem::new(ErrorCode::InvalidId, error.to_string()).at("backup");
    let selector: Selector = selector.parse().map_err(invalid)?;
    let (archive, cluster) = (archive(app)?, app.backend.node().cluster_in_backups());
    let ((opening, opened), (pieces, mut body)) = (oneshot::channel(), mpsc::channel(1));
    on_own_thread(move || {
        match archive.find(&selector, Some(&cluster)).and_then(|entry| StoredBackup::open(&archive, &entry)) {
            Ok(backup) if !opening.is_closed() => {
                drop(opening.send(Ok(())));
                send(backup, &pieces);
            }
            result => drop(opening.send(result.map(drop))),
        }
    })
    .await?;
    opened.await.map_err(|error| Failure::unexpected(&error))?.map_err(failure)?;
    let mut response = Response::new(Body::from_stream(futures_util::stream::poll_fn(move |cx| body.poll_recv(cx))));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    Ok(response)
}

/// Starts work that waits for the storage. A shutdown would wait for a blocking task of the runtime, but not for this thread.
async fn on_own_thread(work: impl FnOnce() + Send + 'static) -> Result<(), Failure> {
    let turn = READERS.acquire().await;
    let thread = std::thread::Builder::new().name("backup-reader".to_owned()).spawn(move || {
        work();
        drop(turn);
    });
    thread.map(drop).map_err(|error| Failure::unexpected(&error))
}

/// The server's storage.
pub(crate) fn archive(app: &App) -> Result<Archive, Failure> {
    let detail = "this server stores no backups; start the servers with --backup-to LOCATION";
    app.archive.clone().ok_or_else(|| Problem::new(ErrorCode::BackupNotFound, detail).into())
}

/// Why a stored backup cannot be used.
pub(crate) fn failure(error: Error) -> Failure {
    let (code, detail) = match error {
        Error::NotFound(detail) | Error::Ambiguous(detail) => (ErrorCode::BackupNotFound, detail),
        Error::Settings(detail) | Error::Key(detail) | Error::Damaged(detail) => (ErrorCode::BackupUnreadable, detail),
        Error::Storage(detail) | Error::Conflict(detail) => (ErrorCode::BackupStorageFailed, detail),
    };
    Problem::new(code, detail).into()
}
