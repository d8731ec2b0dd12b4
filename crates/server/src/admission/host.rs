//! Refuses an HTTP/1 request that does not name exactly one host (RFC 9112, 3.2).

use http::{Request, Version, header};
use willow_api::{ErrorCode, Problem};

use crate::reply::Failure;

/// HTTP/1.0 may leave the header out, and HTTP/2 has `:authority` instead.
pub(super) fn check<B>(request: &Request<B>) -> Result<(), Failure> {
    let detail = match request.headers().get_all(header::HOST).iter().count() {
        0 if request.version() == Version::HTTP_11 => "HTTP/1.1 requires the header Host; send the server's name in it",
        0 | 1 => return Ok(()),
        _ => "the request has several Host headers; send one",
    };
    Err(Problem::new(ErrorCode::InvalidParameter, detail).at("Host").into())
}
