//! The state that the requests of one connection share.

use std::sync::Arc;

use axum::Router;
use tokio_util::sync::CancellationToken;

use super::activity::Activity;
use crate::{Config, app::App, auth::ClientCertificate, resources::capacity::Tenant};

/// What the requests of a connection have in common.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) app: Arc<App>,
    /// The settings with which the connection started.
    pub(crate) config: Arc<Config>,
    /// Has everything that is not a call of the API.
    pub(crate) pages: Router,
    pub(crate) activity: Arc<Activity>,
    /// The number of the connection.
    pub(crate) number: u64,
    /// Where the connection comes from.
    pub(crate) at: Tenant,
    /// The certificate that the client has shown.
    pub(crate) certificate: Option<ClientCertificate>,
    /// Cancelled when this certificate is not valid any more, or the server stops.
    pub(crate) end: CancellationToken,
    /// Whether the connection exceeds the connection limit. See [`super::overflow`].
    pub(crate) is_overflow: bool,
}
