//! Calls about the partitions of the space that [`Options::space`](crate::Options::space) names.

use http::Method;
use willow_api::partition::{IsolateValueRequest, Partitions, RejoinValueRequest, SetPartitionsRequest, TopValues};

use crate::{Client, Error, transport::Call};

impl Client {
    /// The partition map of the client's space. It is empty if the space is not partitioned.
    ///
    /// # Errors
    /// `SPACE_NOT_FOUND`. For others, see [`Error`].
    pub async fn partitions(&self) -> Result<Partitions, Error> {
        self.read(Call::new(Method::GET, "/v1/partitions".into())).await
    }

    /// Partitions the client's space, or raises the number of its partitions. This cannot be undone. The values have moved
    /// when `scaling` is gone from [`Client::partitions`].
    ///
    /// # Errors
    /// `PARTITION_KEY_MISSING`, `PARTITION_CONFLICT`, `CHANGE_PENDING`. For others, see [`Error`].
    pub async fn set_partitions(&self, request: &SetPartitionsRequest) -> Result<Partitions, Error> {
        let call = Call::new(Method::PUT, "/v1/partitions".into()).json(request)?;
        self.change(call, request.request_id.as_deref()).await
    }

    /// Starts to move one value of the partition key to a partition and a Raft group of its own.
    ///
    /// # Errors
    /// `NODE_NOT_FOUND`, `PARTITION_CONFLICT`, `CHANGE_PENDING`. For others, see [`Error`].
    pub async fn isolate_value(&self, request: &IsolateValueRequest) -> Result<Partitions, Error> {
        let call = Call::new(Method::POST, "/v1/partitions/isolate".into()).json(request)?;
        self.change(call, request.request_id.as_deref()).await
    }

    /// Starts to move an isolated value back to its hash partition. Nothing changes if it is not isolated.
    ///
    /// # Errors
    /// `PARTITION_CONFLICT`, `CHANGE_PENDING`. For others, see [`Error`].
    pub async fn rejoin_value(&self, request: &RejoinValueRequest) -> Result<Partitions, Error> {
        let call = Call::new(Method::POST, "/v1/partitions/rejoin".into()).json(request)?;
        self.change(call, request.request_id.as_deref()).await
    }

    /// The values of the partition key with the most writes and the largest backlogs. The default `limit` is 20.
    ///
    /// # Errors
    /// `PARTITION_CONFLICT` if the space is not partitioned. For others, see [`Error`].
    pub async fn top_values(&self, limit: Option<u32>) -> Result<TopValues, Error> {
        let parameters = limit.map(|limit| format!("?limit={limit}")).unwrap_or_default();
        self.read(Call::new(Method::GET, format!("/v1/partitions/top{parameters}"))).await
    }
}
