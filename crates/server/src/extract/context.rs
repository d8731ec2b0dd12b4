//! A request on its way to its handler. Each argument of the handler is taken from it.

use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http::{HeaderMap, request::Parts};
use hyper::body::{Body as _, Incoming};

use crate::{access::Gate, audit, backend::BoxFuture, caller::Caller, reply::Failure, space::SpaceName};

/// See the module.
#[derive(Debug)]
pub(crate) struct RequestContext {
    pub(crate) gate: Gate,
    /// Its path does not name the space.
    pub(crate) head: Parts,
    pub(crate) body: RawBody,
    pub(crate) caller: Caller,
    pub(crate) space: Option<SpaceName>,
    /// Set if the audit log has this call.
    pub(crate) subject: Option<audit::Subject>,
    /// Whether an empty body means `{}`.
    pub(crate) has_optional_body: bool,
    /// Whether the handler has an argument for the query parameters.
    pub(crate) has_read_parameters: bool,
}

/// The bytes of a body.
#[derive(Debug)]
pub(crate) enum RawBody {
    /// All of them are here.
    Whole(Bytes),
    /// They are read when the handler needs them.
    Coming(Incoming),
}

impl RawBody {
    /// How many bytes it has, if this is known.
    pub(crate) fn len(&self) -> Option<u64> {
        match self {
            Self::Whole(bytes) => Some(bytes.len() as u64),
            Self::Coming(body) => body.size_hint().upper(),
        }
    }
}

/// An argument of a handler.
pub(crate) trait Extract: Sized + Send {
    fn extract(context: &mut RequestContext) -> impl Future<Output = Result<Self, Failure>> + Send;
}

impl Extract for HeaderMap {
    async fn extract(context: &mut RequestContext) -> Result<Self, Failure> {
        Ok(context.head.headers.clone())
    }
}

/// A function that handles requests.
pub(crate) trait Handler<Arguments> {
    /// Takes the arguments from the call, from left to right, and calls the function. The first error is the response.
    fn respond(self, context: Box<RequestContext>) -> BoxFuture<'static, Response>;
}

macro_rules! handler {
    ($($value:ident: $type:ident),+) => {
        impl<F, R, $($type: Extract),+> Handler<($($type,)+)> for F
        where
            F: FnOnce($($type),+) -> R + Send + 'static,
            R: Future<Output: IntoResponse> + Send,
        {
            fn respond(self, mut context: Box<RequestContext>) -> BoxFuture<'static, Response> {
                Box::pin(async move {
                    $(let $value = match $type::extract(&mut context).await {
                        Ok(value) => value,
                        Err(failure) => return failure.into_response(),
                    };)+
                    // A call that waits must not keep the buffer of its connection.
                    drop(context);
                    self($($value),+).await.into_response()
                })
            }
        }
    };
}

handler!(a: A);
handler!(a: A, b: B);
handler!(a: A, b: B, c: C);
handler!(a: A, b: B, c: C, d: D);
handler!(a: A, b: B, c: C, d: D, e: E);
