use http::Method;
use serde_json::json;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};
use willow_api::ErrorCode;

use super::{forward, remaining, rule, used, with_limit};
use crate::tests::{
    harness::{Harness, PATIENCE, POLL_INTERVAL},
    security::access::Guarded,
};

const BY_HEADER: &str = "_header.tenant=X-Tenant";

#[tokio::test]
async fn the_limit_passes_and_the_rest_is_refused() {
    let mut server = with_limit(2).await;
    let fast = server.metric("willow_http_short_way_requests_total").await;
    let first = forward(&server, "tenant=acme", &[]).await;
    assert_eq!(server.metric("willow_http_short_way_requests_total").await, fast + 1);
    assert_eq!((first.status.as_u16(), first.bytes.len(), first.header("retry-after")), (200, 0, ""));
    assert_eq!(first.header("ratelimit"), r#""tenants";r=1;t=60;a=1;w=60"#);
    assert_eq!(first.header("ratelimit-policy"), r#""tenants";q=2;w=60"#);
    for status in [200, 429] {
        assert_eq!(server.send(Method::HEAD, "/v1/limiter/check?tenant=acme", &[], "").await.status, status);
    }
    let refused = forward(&server, "tenant=acme", &[]).await;
    assert_eq!((&refused.ok(429)["status"], refused.header("retry-after")), (&json!(429), "60"));
    assert!(refused.bytes.len() < 200 && !refused.json().to_string().contains("acme"));
    let for_nginx = forward(&server, "tenant=acme&_status=403", &[]).await;
    assert_eq!((for_nginx.status.as_u16(), for_nginx.bytes.len()), (403, 0));
    assert_eq!(for_nginx.header("ratelimit"), r#""tenants";r=0;t=60;a=0;w=60"#);
    assert_eq!(forward(&server, "tenant=new&_amount=3", &[]).await.header("retry-after"), "60", "it never fits");

    server.enter_shop().await;
    let without_rule = forward(&server, "tenant=acme", &[("willow-space", "default")]).await;
    assert_eq!((without_rule.status.as_u16(), without_rule.header("ratelimit")), (200, ""));
    server.space = Some("secret");
    assert!(!forward(&server, "tenant=acme", &[]).await.problem(ErrorCode::SpaceNotFound).detail.contains("secret"));
}

#[tokio::test]
async fn headers_list_enforced_rules_with_escaped_names() {
    let server = with_limit(100).await;
    rule(&server, r#"größe "a\b" 5%"#, &["tenant"], 1000, json!({"unit": "tokens"})).await;
    rule(&server, "trial", &["tenant"], 1, json!({"mode": "shadow"})).await;
    rule(&server, "TENANTS", &["user"], 200, json!({})).await;
    let reply = forward(&server, "tenant=7&user=ann&_amount=2&_cost.tokens=400", &[]).await;
    let expected = r#""gr%C3%B6%C3%9Fe \"a\\b\" 5%25";q=1000;w=60;qu="tokens", "tenants";q=100;w=60"#;
    assert_eq!((reply.status.as_u16(), reply.header("ratelimit-policy")), (200, expected));
    assert_eq!(remaining(&server, json!({"tenant": 7})).await, 98);
}

#[tokio::test]
async fn a_budget_that_is_charged_after_the_response_refuses_once_it_is_spent() {
    let server = with_limit(100).await;
    rule(&server, "tokens", &["tenant"], 1000, json!({"unit": "tokens"})).await;
    for (id, left) in [("a", 400), ("b", 0)] {
        assert_eq!(forward(&server, &format!("tenant=7&_cost.tokens=0&_request_id={id}"), &[]).await.status, 200);
        let report = format!("tenant=7&_used=true&_cost_header.tokens=X-Tokens&_request_id={id}");
        for _retry in 0..2 {
            let reply = forward(&server, &report, &[("x-tokens", "600")]).await;
            assert_eq!((reply.status.as_u16(), reply.header("retry-after")), (200, ""));
            assert!(reply.header("ratelimit").contains(&format!(r#""tokens";r={left};"#)));
        }
    }
    let refused = forward(&server, "tenant=7&_cost.tokens=0", &[]).await;
    assert_eq!((refused.status.as_u16(), refused.header("retry-after")), (429, "60"));
    assert_eq!((used(&server, "tokens").await, used(&server, "tenants").await), (1200, 2));
    for (query, requests) in [("_used=true", 3), ("_used=true&_cost.tokens=1&_amount=200", 203)] {
        assert_eq!(forward(&server, &format!("tenant=7&{query}"), &[]).await.status, 200);
        assert_eq!(used(&server, "tenants").await, requests);
    }
}

#[tokio::test]
async fn a_cost_in_a_header_is_counted_or_refused() {
    const QUERY: &str = "tenant=7&_cost_header.tokens=X-Tokens&_status=403";
    let server = Harness::start().await;
    rule(&server, "tokens", &["tenant"], 1000, json!({"unit": "tokens"})).await;
    for (default, values, error, total) in [
        ("", &["007"][..], "", 7),
        ("&_cost.tokens=1", &["20"], "", 27),
        ("&_cost.tokens=100", &[], "", 127),
        ("&_cost.tokens=100", &[""], "", 227),
        ("", &[], "INVALID_PARAMETER", 227),
        ("&_cost.tokens=1", &["-1"], "INVALID_PARAMETER", 227),
        ("&_cost.tokens=1", &["1.5"], "INVALID_PARAMETER", 227),
        ("&_cost.tokens=1", &["1", "2"], "INVALID_PARAMETER", 227),
        ("", &["99999999999999999999999"], "LIMIT_REACHED", 227),
        ("&_used=true", &["99999999999999999999999"], "", 1_000_000_000_227),
    ] {
        let headers: Vec<_> = values.iter().map(|value| ("x-tokens", *value)).collect();
        let reply = forward(&server, &format!("{QUERY}{default}"), &headers).await;
        let status = if error.is_empty() { 200 } else { 403 };
        assert_eq!((reply.status.as_u16(), reply.header("willow-error")), (status, error), "{default} {values:?}");
        assert_eq!(used(&server, "tokens").await, total, "{default} {values:?}");
    }
}

#[tokio::test]
async fn values_share_their_buckets_with_the_api() {
    let server = with_limit(1).await;
    for (query, header, value) in [
        ("tenant=1", "", json!(1)),
        ("tenant=%222%22", "", json!("2")),
        ("tenant:string=3", "", json!("3")),
        ("tenant=", "", json!("")),
        ("_header.tenant:i64=X-Tenant", "004", json!(4)),
        ("_header.tenant:i64=X-Tenant", "four", json!("four")),
        ("_default.tenant=anonymous&_header.tenant:i64=X-Tenant", "", json!("anonymous")),
        (BY_HEADER, "5", json!(5)),
        (BY_HEADER, "*", json!("*")),
        (BY_HEADER, "2001:db8::1", json!("2001:db8::1")),
        (BY_HEADER, "6&_amount=0 _a=b", json!("6&_amount=0 _a=b")),
    ] {
        assert_eq!(forward(&server, query, &[("x-tenant", header)]).await.status, 200, "{query} {header}");
        assert_eq!(remaining(&server, json!({"tenant": value})).await, 0, "{query} {header}");
    }
    for status in [200, 429] {
        assert_eq!(forward(&server, BY_HEADER, &[("x-tenant", &"9".repeat(9000))]).await.status, status);
    }
}

#[tokio::test]
async fn a_missing_header_is_a_refusal_and_an_invalid_url_is_an_error() {
    let server = with_limit(1).await;
    let ambiguous = [("x-tenant", "a"), ("x-tenant", "b")];
    for (default, headers) in [("", &[][..]), ("", &[("x-tenant", "")]), ("&_default.tenant=c", &ambiguous)] {
        forward(&server, &format!("{BY_HEADER}{default}"), headers).await.problem(ErrorCode::InvalidParameter);
        assert_eq!(forward(&server, &format!("{BY_HEADER}{default}&_status=403"), headers).await.status, 403);
    }
    let invalid = "a=1&a=secret a=secret&_header.a=b _a=secret _header._a=b _header.a=authorization _header.a= a:any=* \
        a:u8=secret a:text=secret a=1&_default.a=secret a=1&_amount=-1 a=1&_cost.weight=1 a=1&_status=200 =secret _amount=1 \
        a=1&_request_id=secret&_request_id_header=b metadata.a=secret a=1&_used=secret a=1&_cost_header.b= \
        a=1&_cost_header.b=authorization a=1&_cost_header.weight=b a=1&_cost_header.b=c&_cost.b=secret \
        a=1&_cost_header.b=c&_cost.b=1000000000001";
    for query in invalid.split(' ') {
        let problem = forward(&server, &format!("{query}&_status=403"), &[]).await.problem(ErrorCode::InvalidParameter);
        assert!(!problem.detail.contains("secret"), "{problem}");
    }
}

#[tokio::test]
async fn headers_of_the_public_have_no_effect() {
    let server = with_limit(100).await;
    let head = b"GET /v1/limiter/check?_header.tenant=x-tenant HTTP/1.1\r\nhost: shop.example\r\nx-tenant: \xff\r\n";
    let cases = [
        "origin: https://other.example\r\nsec-fetch-site: cross-site\r\ncookie: a=b",
        "idempotency-key: 0190163d-8694-739b-aea5-966c26f8ad91\r\nx-request-id: 1",
        "idempotency-key: 0190163d-8694-739b-aea5-966c26f8ad91\r\nx-request-id: 1",
        "idempotency-key: 1\r\nwillow-client: a b\r\nwillow-within: x\r\nprefer: wait=1",
        "if-match: x\r\nif-none-match: *\r\nrange: bytes=1-2\r\nauthorization: Basic eA==",
        "connection: upgrade\r\nupgrade: websocket",
        // The bodies never arrive.
        "content-length: 5\r\ncontent-type: application/grpc",
        "content-length: 500000000\r\nexpect: 100-continue\r\ncontent-encoding: gzip",
        "transfer-encoding: chunked",
    ];
    for headers in cases {
        let (mut stream, mut status) = (TcpStream::connect(server.addr).await.unwrap(), [0; 12]);
        stream.write_all(&[head, headers.as_bytes(), b"\r\n\r\n"].concat()).await.unwrap();
        timeout(PATIENCE, stream.read_exact(&mut status)).await.unwrap().unwrap();
        assert_eq!(&status, b"HTTP/1.1 200", "{headers}");
    }
    assert_eq!(remaining(&server, json!({"tenant": "%FF"})).await, 100 - cases.len());
    let with_body = server.send(Method::GET, "/v1/limiter/check?a=1", &[], "body").await;
    assert_eq!((with_body.status.as_u16(), with_body.header("connection")), (200, "close"));
    let from_page = server.send(Method::POST, "/v1/limiter/check", &[("origin", "https://other.example")], "").await;
    from_page.problem(ErrorCode::OriginNotAllowed);
}

#[tokio::test]
async fn a_retry_counts_once() {
    let server = with_limit(1).await;
    for (query, status) in [
        ("tenant=1&_request_id=a", 200),
        ("tenant=1&_request_id_header=x-id", 200),
        ("tenant=1&_request_id=b", 429),
        ("tenant=2&_request_id=a", 200),
        ("tenant=2", 429),
        ("tenant=3&_request_id_header=x-missing", 200),
        ("tenant=3&_request_id_header=x-missing", 429),
    ] {
        assert_eq!(forward(&server, query, &[("x-id", "a")]).await.status, status, "{query}");
    }
}

#[tokio::test]
async fn a_denied_gateway_differs_from_a_limit_and_only_it_is_audited() {
    let folder = tempfile::tempdir().unwrap();
    let audit = folder.path().join("audit");
    let mut guarded = Guarded::with(|config| config.audit_log = Some(audit.clone())).await;
    guarded.server.token = guarded.admin.clone();
    rule(&guarded.server, "tenants", &["tenant"], 1, json!({})).await;
    let gateway = guarded.add("gateway", json!({"allow": ["gateway"]})).await;
    let locker = guarded.add("locker", json!({"allow": ["locks.use"]})).await;
    for (token, query, expected) in [
        (&*gateway, "tenant=1", (200, "")),
        (&gateway, "tenant=1", (403, "LIMIT_REACHED")),
        (&gateway, BY_HEADER, (403, "INVALID_PARAMETER")),
        ("wrong", "tenant=1", (401, "UNAUTHENTICATED")),
        (&locker, "tenant=1", (401, "FORBIDDEN")),
    ] {
        let (query, bearer) = (format!("{query}&_status=403"), format!("Bearer {token}"));
        let reply = forward(&guarded.server, &query, &[("authorization", &bearer)]).await;
        assert_eq!((reply.status.as_u16(), reply.header("willow-error")), expected);
    }
    let log = || std::fs::read_to_string(&audit).unwrap();
    let written = async {
        while !log().contains(r#""by":"locker""#) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    timeout(PATIENCE, written).await.expect("the denial is audited");
    assert!(!log().contains(r#""by":"gateway""#), "{}", log());
}
