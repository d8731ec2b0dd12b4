//! The console: a page for people at `/`. Its sources are in `console` at the root of the repository. The built files are
//! in the repository, too, so that building the server does not need Node.js.

use axum::response::Response;
use http::{HeaderValue, header};

/// The page runs only its own code, talks only to this server, and no other page can contain it.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; img-src data:; \
                      connect-src 'self'; form-action 'none'; base-uri 'none'; frame-ancestors 'none'";

/// `/`
pub(crate) async fn page() -> Response {
    file("text/html; charset=utf-8", include_str!("console/index.html"))
}

/// `/console.js`
pub(crate) async fn script() -> Response {
    file("text/javascript; charset=utf-8", include_str!("console/console.js"))
}

/// `/console.css`
pub(crate) async fn style() -> Response {
    file("text/css; charset=utf-8", include_str!("console/console.css"))
}

fn file(content_type: &'static str, body: &'static str) -> Response {
    let mut response = Response::new(body.into());
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        // After an upgrade, the page and its script must be of the same version.
        (header::CACHE_CONTROL, "no-cache"),
    ];
    response.headers_mut().extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    response
}
