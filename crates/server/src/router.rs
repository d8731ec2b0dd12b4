//! All paths: the API, its document and pages, the metrics, and the response to unknown paths.

use axum::{
    Router,
    body::{Body, HttpBody as _},
    response::{IntoResponse, Response},
    routing::get,
};
use futures_util::FutureExt as _;
use http::{HeaderValue, Method, Request, Uri, header};
use tower::Service as _;
use tower_http::{CompressionLevel, compression::CompressionLayer};
use willow_api::{ErrorCode, Problem};

use crate::{
    access::{Allowed, InCluster, MetricsRead},
    backend::BoxFuture,
    console,
    extract::{Handler as _, RequestContext},
    openapi, pages,
    reply::{Failure, HandlerResult},
    routes::table::{self, Endpoint},
    views::scrape,
};

/// The path of the metrics.
pub(crate) const METRICS: &str = "/metrics";

/// Gives a call to its handler. `pages` comes from [`pages`].
pub(crate) fn respond(
    endpoint: Option<&Endpoint>,
    context: Box<RequestContext>,
    pages: &Router,
) -> BoxFuture<'static, Response> {
    let is_head = context.head.method == Method::HEAD;
    let response = match endpoint {
        Some(endpoint) => (endpoint.respond)(context),
        None if context.head.uri.path() == METRICS && (is_head || context.head.method == Method::GET) => {
            metrics_text.respond(context)
        }
        None => {
            let request = Request::from_parts(context.head, Body::empty());
            return Box::pin(pages.clone().call(request).map(|Ok(response)| response));
        }
    };
    if is_head { Box::pin(response.map(without_body)) } else { response }
}

/// The response to HEAD.
fn without_body(mut response: Response) -> Response {
    if let Some(bytes) = response.body().size_hint().exact() {
        response.headers_mut().insert(header::CONTENT_LENGTH, bytes.into());
    }
    response.map(|_| Body::empty())
}

/// Serves everything that is the same for all callers.
pub(crate) fn pages() -> Router {
    let console = Router::new()
        .route("/", get(console::page))
        .route("/console.js", get(console::script))
        .route("/console.css", get(console::style))
        .layer(CompressionLayer::new().quality(CompressionLevel::Default));
    Router::new()
        .route("/v1/openapi.json", get(|| async { text("application/json", openapi::JSON_31) }))
        .route("/v1/openapi-3.0.json", get(|| async { text("application/json", openapi::json_30()) }))
        .route("/docs", get(|| async { text(HTML, pages::reference()) }))
        .route("/docs/errors", get(|| async { text(HTML, pages::error_index()) }))
        .route("/docs/errors/{code}", get(error_page))
        .merge(console)
        .method_not_allowed_fallback(method_not_allowed)
        .fallback(no_call)
}

/// The response to a request that matches no endpoint and no page.
async fn no_call(method: Method, uri: Uri) -> Response {
    let methods: Vec<&str> = match uri.path() {
        METRICS => vec!["GET"],
        path => table::at(path).iter().map(|endpoint| endpoint.method.as_str()).collect(),
    };
    if methods.is_empty() {
        return not_found(uri).await.into_response();
    }
    let mut response = method_not_allowed(method, uri).await.into_response();
    response.headers_mut().extend(methods.join(",").replace("GET", "GET,HEAD").parse().map(|all| (header::ALLOW, all)));
    response
}

const HTML: &str = "text/html; charset=utf-8";

fn text(content_type: &'static str, body: impl Into<Body>) -> Response {
    let mut response = Response::new(body.into());
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

async fn metrics_text(app: Allowed<MetricsRead, InCluster>) -> HandlerResult {
    Ok(text(scrape::CONTENT_TYPE, scrape::scrape(&app).await?))
}

async fn error_page(axum::extract::Path(code): axum::extract::Path<String>, uri: Uri) -> Response {
    match pages::error(&code) {
        Some(page) => text(HTML, page),
        None => not_found(uri).await.into_response(),
    }
}

async fn not_found(uri: Uri) -> Failure {
    let path: String = uri.path().chars().take(200).collect();
    let detail = format!("the API has no path {path}; see /docs for all paths");
    Problem::new(ErrorCode::RouteNotFound, detail).into()
}

/// The caller adds the header `Allow`.
async fn method_not_allowed(method: Method, uri: Uri) -> Failure {
    let path: String = uri.path().chars().take(200).collect();
    let mut detail = format!("{path} does not support {method}; the header Allow lists the methods that it supports");
    if method == Method::GET {
        detail += ". To list resources, send POST to a path that ends with /query, such as /v1/queues/query";
    }
    Problem::new(ErrorCode::MethodNotAllowed, detail).into()
}
