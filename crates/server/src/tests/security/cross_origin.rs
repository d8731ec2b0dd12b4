//! Web pages of other origins.

use bytes::Bytes;
use http::Method;
use willow_api::ErrorCode;

use super::access::Guarded;
use crate::tests::harness::{Harness, Reply};

const PAGE: &str = "https://console.example";

/// What a browser asks before it sends a request of a page.
async fn preflight(server: &Harness, origin: &str) -> Reply {
    let headers = [
        ("origin", origin),
        ("sec-fetch-site", "cross-site"),
        ("access-control-request-method", "POST"),
        ("access-control-request-headers", "authorization,content-type,idempotency-key"),
    ];
    server.send(Method::OPTIONS, "/v1/locks", &headers, Bytes::new()).await
}

#[tokio::test]
async fn an_allowed_page_may_send_requests_and_read_all_answers() {
    // Browsers leave out the usual port.
    let guarded = Guarded::with(|config| config.allow_origin = vec![format!("{PAGE}:443")]).await;
    let server = &guarded.server;
    // The question has no token.
    let allowed = preflight(server, PAGE).await;
    assert!(allowed.status.is_success(), "{allowed:?}");
    assert_eq!(allowed.header("access-control-allow-origin"), PAGE);
    assert_eq!(allowed.header("access-control-allow-headers"), "authorization,content-type,idempotency-key");
    assert!(allowed.header("access-control-allow-methods").contains("POST"));
    assert_eq!(allowed.header("access-control-max-age"), "7200");

    let token = format!("Bearer {}", guarded.admin);
    for (authorization, path, status) in [
        (&*token, "/v1/access", 200),
        (&token, "/v1/locks/events?timeout_ms=0", 200),
        (&token, "/v1/nowhere", 404),
        ("Bearer old", "/v1/access", 401),
    ] {
        let headers = [("origin", PAGE), ("sec-fetch-site", "cross-site"), ("authorization", authorization)];
        let reply = server.send(Method::GET, path, &headers, Bytes::new()).await;
        assert_eq!(reply.status, status, "{path}");
        assert_eq!(reply.header("access-control-allow-origin"), PAGE, "{path}");
        assert_eq!(reply.header("access-control-expose-headers"), "*", "{path}");
        assert!(reply.header("vary").contains("origin"), "{path}");
        assert_eq!(reply.header("access-control-allow-credentials"), "", "{path}");
    }
    // A cache must not give this answer to the page.
    let other = server.get("/v1/openapi.json").await;
    assert!(other.header("vary").contains("origin"));
    assert_eq!(other.header("access-control-allow-origin"), "");
}

#[tokio::test]
async fn other_pages_are_refused() {
    let allowing = Harness::with(|config| config.allow_origin = vec![PAGE.to_owned()]).await;
    for server in [allowing, Harness::start().await] {
        for origin in ["https://evil.example", "https://console.example.evil.example", "http://console.example", "null"]
        {
            let refused = preflight(&server, origin).await;
            refused.problem(ErrorCode::OriginNotAllowed);
            assert_eq!(refused.header("access-control-allow-origin"), "", "{origin}");
        }
        let method = server.send(Method::OPTIONS, "/v1/locks", &[], Bytes::new()).await;
        method.problem(ErrorCode::MethodNotAllowed);
    }
}
