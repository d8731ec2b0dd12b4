//! Apps, their declarations and their workers.

use http::Method;
use serde::de::IgnoredAny;
use willow_api::{
    Id,
    app::{
        AppList, ApplyReply, ApplyRequest, Declaration, RegisterWorkerRequest, ResetRequest, WorkerList,
        WorkerRegistration,
    },
    path::segment,
};

use crate::{Client, Error, transport::Call};

handle!(/// Apps: the owners of declared queues, tasks, rules and schedules.
    Apps {});
handle!(/// The registered workers of all apps.
    Workers {});

impl Client {
    /// Apps and their declarations.
    #[must_use]
    pub fn apps(&self) -> Apps {
        Apps { client: self.clone() }
    }

    /// Registered workers.
    #[must_use]
    pub fn workers(&self) -> Workers {
        Workers { client: self.clone() }
    }
}

impl Apps {
    change! {
        /// Applies a declaration. With `dry_run`, it only returns the changes.
        apply POST (self) "/v1/apps/apply".into(), ApplyRequest => ApplyReply;
        /// Drops an operator's changes, so that the declared values apply again.
        reset POST (self, app: &str) format!("/v1/apps/{}/reset", segment(app)), ResetRequest => ApplyReply;
    }

    /// All apps, with their versions, tasks and problems.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn list(&self) -> Result<AppList, Error> {
        self.client.get("/v1/apps".into()).await
    }

    /// The newest declaration of an app that is in force.
    ///
    /// # Errors
    /// See [`Error`]. `APP_NOT_FOUND` if there is no such app.
    pub async fn declaration(&self, app: &str) -> Result<Declaration, Error> {
        self.client.get(format!("/v1/apps/{}/declaration", segment(app))).await
    }

    /// Deletes an app with its rules and schedules. Its queues stay.
    ///
    /// # Errors
    /// As [`Apps::declaration`]. It is refused while the app has workers.
    pub async fn delete(&self, app: &str) -> Result<ApplyReply, Error> {
        self.client.change(Call::new(Method::DELETE, format!("/v1/apps/{}", segment(app))), None).await
    }
}

impl Workers {
    /// Registers a worker under a random id, or renews its lease. If `registered` is false, call it again with the declaration.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn register(&self, worker: Id, request: &RegisterWorkerRequest) -> Result<WorkerRegistration, Error> {
        // A repeat does no harm, so it needs no request id and no record.
        self.client.read(Call::new(Method::PUT, format!("/v1/workers/{worker}")).json(request)?).await
    }

    /// Ends the registration of a worker before its lease expires.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn unregister(&self, worker: Id) -> Result<(), Error> {
        self.client
            .change::<IgnoredAny>(Call::new(Method::DELETE, format!("/v1/workers/{worker}")), None)
            .await
            .map(drop)
    }

    /// The live workers, and the jobs that none of them can run.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn list(&self) -> Result<WorkerList, Error> {
        self.client.get("/v1/workers".into()).await
    }
}
