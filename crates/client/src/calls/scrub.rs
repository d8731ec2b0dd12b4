//! Calls that remove deleted data from the disks of all nodes.

use http::Method;
use willow_api::scrub::Scrub;

use crate::{Client, Error, transport::Call};

const PATH: &str = "/v1/cluster/scrub";

impl Client {
    /// How far the nodes are with removing deleted data from their disks.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn scrub_status(&self) -> Result<Scrub, Error> {
        self.read(Call::new(Method::GET, PATH.into())).await
    }

    /// Makes all nodes remove the deleted data of all spaces from their disks now. They have finished when [`Scrub::done`] has reached
    /// [`Scrub::requested`] of this response.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn start_scrub(&self) -> Result<Scrub, Error> {
        self.change(Call::new(Method::POST, PATH.into()), None).await
    }
}
