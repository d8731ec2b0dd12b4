//! The arguments by which a handler reaches the server.

use super::{Call, FromCall};
use crate::{
    access::{Allowed, Credentials, Needs, Part, Public},
    reply::Failure,
};

impl<N: Needs, T: Part + Send> FromCall for Allowed<N, T> {
    fn from_call(call: &mut Call) -> impl Future<Output = Result<Self, Failure>> + Send {
        Self::authorize(&call.gate, call.space.as_ref(), &call.caller.who)
    }
}

impl FromCall for Public {
    async fn from_call(call: &mut Call) -> Result<Self, Failure> {
        Ok(Self::new(&call.gate))
    }
}

impl FromCall for Credentials {
    async fn from_call(call: &mut Call) -> Result<Self, Failure> {
        let credentials = call.head.extensions.remove::<Self>();
        credentials.ok_or_else(|| Failure::unexpected(&"a stream whose path does not end with /events"))
    }
}
