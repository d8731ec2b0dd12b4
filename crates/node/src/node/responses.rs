//! Records the response to a request of many steps, none of which has its id. The catalogue keeps it as long as any other response.

use futures_util::future::BoxFuture;
use willow_core::{Command, RequestId, command::RecordResponse};

use super::Node;
use crate::{ProposeError, ReadError, write::caller::Caller};

impl Node {
    /// Records a small response.
    ///
    /// # Errors
    /// If the catalogue cannot be written, or has another response with this id.
    pub fn record_response(&self, id: RequestId, response: Box<[u8]>) -> BoxFuture<'_, Result<(), ProposeError>> {
        let command = Command::RecordResponse(RecordResponse(response));
        Box::pin(async move {
            self.inner.catalogue.propose(command, Some(id), Caller::default()).await?.outcome().await.map(drop)
        })
    }

    /// The response that was recorded with this id.
    ///
    /// # Errors
    /// If the catalogue cannot be read.
    pub fn recorded_response(&self, id: RequestId) -> BoxFuture<'_, Result<Option<Box<[u8]>>, ReadError>> {
        Box::pin(self.inner.catalogue.read(move |machine| machine.default_space().recorded_response(&id)))
    }
}
