//! `POST /v1/cluster/restore`. One request carries the backup, the progress and the result, so it works through load balancers, and
//! closing the connection cancels the restore.

use std::{convert::Infallible, sync::Arc, time::Duration};

use axum::{body::Body, response::Response};
use bytes::Bytes;
use futures_util::stream;
use http::{HeaderValue, header};
use http_body_util::BodyExt as _;
use serde::Deserialize;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;
use willow_api::{ErrorCode, Problem, restore::RestoreEvent};
use willow_core::access::Permission;

use super::{
    BACKUP, Folder, Restore,
    download::{Spool, Stored, write_failure},
    failure,
};
use crate::{
    access::{Allowed, ClusterManage, InCluster},
    app::App,
    caller::Caller,
    extract::{Extract, Parameters, RawBody, RequestContext},
    reply::{self, Failure, HandlerResult, Streaming},
};

/// The response repeats its last line this often, because proxies end silent requests.
const REPEAT_EVERY: Duration = Duration::from_secs(1);

/// Query parameters of a restore.
#[derive(Clone, Debug, Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, into_params(parameter_in = Query))]
pub(crate) struct RestoreParams {
    /// The name of the space in the backup.
    #[cfg_attr(test, param(example = "team-a"))]
    space: String,
    /// The name that it gets. It must be free. The default is its name in the backup.
    #[cfg_attr(test, param(value_type = String, required = false))]
    name: Option<String>,
    /// A backup in the server's backup storage: its id, `latest`, or a time in RFC 3339 for the last one until then. This also
    /// needs the permission `cluster.backup`. Without it, the body of the request is the backup file.
    #[cfg_attr(test, param(value_type = String, required = false))]
    backup: Option<String>,
    /// Only check the permission, the name and `backup`, for example before a large upload. The response is empty.
    #[serde(default)]
    #[cfg_attr(test, param(required = false))]
    check_only: bool,
}

/// The body of a request, which is not read yet.
#[derive(Debug)]
pub(crate) struct Upload(RawBody);

impl Extract for Upload {
    async fn extract(context: &mut RequestContext) -> Result<Self, Failure> {
        let body = std::mem::replace(&mut context.body, RawBody::Whole(Bytes::new()));
        // This checks the headers. As an earlier argument of the handler, it would consume the body.
        Caller::extract(context).await?;
        Ok(Self(body))
    }
}

impl Upload {
    /// The next piece, or `None` at the end.
    async fn next(&mut self, timeout: Duration) -> Result<Option<Bytes>, Failure> {
        let body = match &mut self.0 {
            RawBody::Whole(bytes) => return Ok(Some(std::mem::take(bytes)).filter(|bytes| !bytes.is_empty())),
            RawBody::Coming(body) => body,
        };
        let stalled = |_| {
            let detail = format!("nothing of the backup has arrived for {} ms; send it again", timeout.as_millis());
            Problem::new(ErrorCode::RequestTimeout, detail)
        };
        let frame = tokio::time::timeout(timeout, body.frame()).await.map_err(stalled)?.transpose();
        let frame = frame.map_err(|error| bad_request(&format!("the backup could not be received: {error}")))?;
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }
}

pub(crate) async fn restore_space(
    app: Allowed<ClusterManage, InCluster>,
    Parameters(RestoreParams { space, name, backup, check_only }): Parameters<RestoreParams>,
    mut upload: Upload,
) -> HandlerResult {
    let (name, config) = (name.unwrap_or_else(|| space.clone()), app.config());
    if backup.is_some() {
        // The storage has the data of all spaces.
        app.principal.check(Some(Permission::ClusterBackup), None)?;
    }
    app.backend.check_free_name(&name).await.map_err(failure)?;
    let stored = match &backup {
        Some(backup) => Some(Stored::find(&app, backup).await?),
        None => None,
    };
    let about = format!("{space} as {name}");
    if check_only {
        return Ok(reply::noted(lines(Body::empty()), format!("only a check: {about}")));
    }
    let mut next = upload.next(config.body_timeout()).await?;
    if next.is_none() && stored.is_none() {
        return Err(bad_request("the backup file is empty; send one as the body, or give the parameter `backup`"));
    }
    if next.is_some() && stored.is_some() {
        return Err(bad_request("give either the parameter `backup`, or a backup file as the body"));
    }
    let folder = Folder::of_server(&config.data_dir).map_err(write_failure)?;
    if stored.is_none() {
        let mut file = Spool::create(&folder.0.join(BACKUP)).await?;
        while let Some(piece) = next {
            file.write(&piece).await?;
            next = upload.next(config.body_timeout()).await?;
        }
        file.finish().await?;
    }
    let restore = Restore { space, name, stored, by: app.principal.name().to_owned() };
    let mut response = lines(events(Arc::clone(&app), restore, folder));
    response.extensions_mut().insert(Streaming);
    Ok(reply::noted(response, about))
}

/// Runs the restore for as long as the client reads.
fn events(app: Arc<App>, restore: Restore, folder: Folder) -> Body {
    let progress = |text: &str| RestoreEvent { progress: Some(text.to_owned()), ..RestoreEvent::default() };
    let (latest, seen) = watch::channel(progress("reading the backup"));
    let threads = Arc::clone(&app);
    let running = AbortOnDropHandle::new(threads.threads.long_calls().spawn(async move {
        let restored = tokio::select! {
            restored = restore.run(&app, &folder.0, |text| drop(latest.send_replace(progress(text)))) => restored,
            () = app.stopping.cancelled() => Err(reply::shutting_down()),
        };
        drop(folder);
        restored
    }));
    Body::from_stream(stream::unfold(Some((running, seen)), |state| async move {
        let (mut running, seen) = state?;
        let ended = match tokio::time::timeout(REPEAT_EVERY, &mut running).await {
            Ok(ended) => ended.unwrap_or_else(|error| Err(crate::resources::threads::ended_early(&error))),
            Err(_running) => {
                let line = line(&seen.borrow());
                return Some((Ok::<_, Infallible>(line), Some((running, seen))));
            }
        };
        let last = match ended {
            Ok(restored) => RestoreEvent { restored: Some(restored), ..RestoreEvent::default() },
            Err(Failure(problem)) => RestoreEvent { error: Some(problem), ..RestoreEvent::default() },
        };
        Some((Ok(line(&last)), None))
    }))
}

fn line(event: &RestoreEvent) -> Bytes {
    let mut line = serde_json::to_vec(event).expect("it has no map with other keys than strings");
    line.push(b'\n');
    line.into()
}

fn lines(body: Body) -> Response {
    let mut response = Response::new(body);
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/x-ndjson"));
    // Otherwise, nginx holds the lines back.
    response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    response
}

fn bad_request(detail: &str) -> Failure {
    Problem::new(ErrorCode::InvalidParameter, detail).at("backup").into()
}
