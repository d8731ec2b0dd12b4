//! Requests with a body that is too large for memory.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use http::{HeaderValue, Version, header};
use hyper::{body::Body, client::conn::http1};
use hyper_util::rt::TokioIo;
use tokio_util::task::AbortOnDropHandle;
use willow_api::cluster::CLUSTER_HEADER;

use super::{Download, broken, read};
use crate::{
    Error,
    transport::{Call, Transport, refusal},
};

impl Transport {
    /// Sends the call once with this body, on a new connection, and hands out a successful reply before its body has arrived.
    pub(crate) async fn upload(
        &self,
        call: &Call,
        body: impl Body<Data = Bytes, Error = std::io::Error> + Send + Unpin + 'static,
    ) -> Result<Download, Error> {
        let server = &self.servers[self.current.load(Ordering::Relaxed)];
        let mut request = server.request(call, Version::HTTP_11)?.map(|_| body);
        request.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
        let stream = server.pool.connector.connect().await.map_err(Error::Connection)?;
        let (mut sender, driver) = http1::handshake(TokioIo::new(stream)).await.map_err(|error| broken(&error))?;
        let response = sender.send_request(request);
        let driver = AbortOnDropHandle::new(tokio::spawn(async move { drop(driver.await) }));
        let response = response.await.map_err(|error| broken(&error))?;
        server.pool.lineage.note(response.headers().get(CLUSTER_HEADER));
        if !response.status().is_success() {
            let (status, body) = read(response).await?;
            return Err(refusal(status, &body));
        }
        Ok(Download { body: response.into_body(), _driver: driver })
    }
}
