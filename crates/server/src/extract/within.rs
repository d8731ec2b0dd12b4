//! The header in which a call says within which work it waits.

use willow_api::{ErrorCode, Problem, chain::WITHIN_HEADER};
use willow_model::{Holding, HoldingError};

use super::{Extract, RequestContext};
use crate::reply::Failure;

/// What the caller does not give back before its call has ended.
#[derive(Debug)]
pub(crate) struct Within(Vec<Holding>);

impl Within {
    /// For a call that waits so long. One that does not wait cannot deadlock.
    pub(crate) fn of_wait(self, wait_ms: u64) -> Box<[Holding]> {
        if wait_ms == 0 { Box::default() } else { self.0.into() }
    }
}

impl Extract for Within {
    async fn extract(context: &mut RequestContext) -> Result<Self, Failure> {
        const NAME: http::HeaderName = http::HeaderName::from_static(WITHIN_HEADER);
        if !context.head.headers.contains_key(NAME) {
            return Ok(Self(Vec::new()));
        }
        // Several headers are one list (RFC 9110, 5.3).
        let values = context.head.headers.get_all(NAME).iter().map(|value| value.to_str().map_err(|_| HoldingError));
        let list = values.collect::<Result<Vec<_>, _>>().and_then(|values| Holding::read_list(&values.join(",")));
        list.map(Self).map_err(|error| {
            let detail =
                format!("the header Willow-Within has a malformed reference to an item, a lock or a hold; {error}");
            Problem::new(ErrorCode::InvalidParameter, detail).at("Willow-Within").into()
        })
    }
}
