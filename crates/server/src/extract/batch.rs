//! The argument with which the handler of `POST /v1/calls` runs the calls of a batch.

use std::sync::Arc;

use axum::response::Response;
use willow_api::calls::InnerCall;

use super::{Extract, RequestContext};
use crate::{backend::BoxFuture, reply::Failure};

/// Passes the calls of a batch back to `admission`, which is above the handlers.
pub(crate) trait StartCall: std::fmt::Debug + Send + Sync + 'static {
    /// Starts to serve one call, or refuses it if it does not belong in a batch.
    fn start(&self, call: InnerCall) -> Result<BoxFuture<'static, Response>, Failure>;
}

/// A request that contains several calls.
#[derive(Clone, Debug)]
pub(crate) struct BatchRequest(Arc<dyn StartCall>);

impl BatchRequest {
    pub(crate) fn new(batch: impl StartCall) -> Self {
        Self(Arc::new(batch))
    }

    /// See [`StartCall::start`].
    pub(crate) fn start(&self, call: InnerCall) -> Result<BoxFuture<'static, Response>, Failure> {
        self.0.start(call)
    }
}

impl Extract for BatchRequest {
    async fn extract(context: &mut RequestContext) -> Result<Self, Failure> {
        context.head.extensions.remove().ok_or_else(|| Failure::unexpected(&"a request that is not a batch"))
    }
}
