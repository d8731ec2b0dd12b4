//! All paths: the API, its document and pages, the metrics, and the answer to unknown paths.

use std::sync::Arc;

use axum::{
    Router,
    response::{IntoResponse, Response},
    routing::get,
};
use http::{HeaderValue, Method, Uri, header};
use tower_http::{CompressionLevel, compression::CompressionLayer};
use willow_api::{ErrorCode, Problem};

use crate::{
    access::{Allowed, Gate, InCluster, MetricsRead},
    app::App,
    console,
    metrics::{self, Measure},
    openapi, pages,
    reply::{Answer, Failure},
    routes,
};

/// The path of the metrics.
pub(crate) const METRICS: &str = "/metrics";

/// The service.
pub(crate) fn router(app: &Arc<App>) -> Router {
    let calls = routes::all(app);
    let console = Router::new()
        .route("/", get(console::page))
        .route("/console.js", get(console::script))
        .route("/console.css", get(console::style))
        .layer(CompressionLayer::new().quality(CompressionLevel::Default));
    let fixed = Router::new()
        .route(METRICS, get(metrics_text))
        .route("/v1/openapi.json", get(|| async { text("application/json", openapi::json_31()) }))
        .route("/v1/openapi-3.0.json", get(|| async { text("application/json", openapi::json_30()) }))
        .route("/docs", get(|| async { text(HTML, pages::reference()) }))
        .route("/docs/errors", get(|| async { text(HTML, pages::error_index()) }))
        .route("/docs/errors/{code}", get(error_page))
        .merge(console)
        .layer(Measure::new(app, "docs", false));
    let unmatched = Measure::new(app, "unmatched", false);
    let fallback = Router::new().fallback(not_found).layer(unmatched);
    calls
        .merge(fixed)
        .method_not_allowed_fallback(method_not_allowed)
        .fallback_service(fallback.with_state(()))
        .with_state(Gate::new(app))
}

const HTML: &str = "text/html; charset=utf-8";

fn text(content_type: &'static str, body: impl Into<axum::body::Body>) -> Response {
    let mut response = Response::new(body.into());
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

async fn metrics_text(app: Allowed<MetricsRead, InCluster>) -> Answer {
    Ok(text(metrics::CONTENT_TYPE, metrics::scrape(&app).await?))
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

/// The `Allow` header is set by axum.
async fn method_not_allowed(method: Method, uri: Uri) -> Failure {
    let path: String = uri.path().chars().take(200).collect();
    let mut detail = format!("{path} does not support {method}; the header Allow lists the methods that it supports");
    if method == Method::GET {
        detail += ". To list resources, send POST to a path that ends with /query, such as /v1/queues/query";
    }
    Problem::new(ErrorCode::MethodNotAllowed, detail).into()
}
