//! The header in which a call says within which work it waits.

use axum::extract::FromRequestParts;
use http::request::Parts;
use willow_api::{ErrorCode, Problem, chain::WITHIN_HEADER};
use willow_model::{Holding, HoldingError};

use crate::{access::Gate, reply::Failure};

/// What the caller does not give back before its call has ended.
#[derive(Debug)]
pub(crate) struct Within(Vec<Holding>);

impl Within {
    /// For a call that waits so long. One that does not wait closes no circle.
    pub(crate) fn of_wait(self, wait_ms: u64) -> Box<[Holding]> {
        if wait_ms == 0 { Box::default() } else { self.0.into() }
    }
}

impl FromRequestParts<Gate> for Within {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, _: &Gate) -> Result<Self, Failure> {
        // Several headers are one list (RFC 9110, 5.3).
        let values = parts.headers.get_all(WITHIN_HEADER).iter().map(|value| value.to_str().map_err(|_| HoldingError));
        let list = values.collect::<Result<Vec<_>, _>>().and_then(|values| Holding::read_list(&values.join(",")));
        list.map(Self).map_err(|error| {
            let detail = format!("the header Willow-Within names an item, a lock or a hold in a wrong way; {error}");
            Problem::new(ErrorCode::InvalidParameter, detail).at("Willow-Within").into()
        })
    }
}
