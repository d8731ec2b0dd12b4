//! The arguments by which a handler reaches the server.

use super::{Extract, RequestContext};
use crate::{
    access::{Allowed, Credentials, Needs, Part, Public},
    reply::Failure,
};

impl<N: Needs, T: Part + Send> Extract for Allowed<N, T> {
    fn extract(context: &mut RequestContext) -> impl Future<Output = Result<Self, Failure>> + Send {
        Self::authorize(&context.gate, context.space.as_ref(), &context.caller.principal)
    }
}

impl Extract for Public {
    async fn extract(context: &mut RequestContext) -> Result<Self, Failure> {
        Ok(Self::new(&context.gate))
    }
}

impl Extract for Credentials {
    async fn extract(context: &mut RequestContext) -> Result<Self, Failure> {
        let credentials = context.head.extensions.remove::<Self>();
        credentials.ok_or_else(|| Failure::unexpected(&"a stream whose path does not end with /events"))
    }
}
