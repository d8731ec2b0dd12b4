//! These tests use the server's own messages. `cargo xtask proxies` has a client that is generated from Envoy's definition.

use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt as _, Full};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message as _;
use serde_json::json;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    time::timeout,
};
use tonic::{Code as Grpc, Status};
use willow_api::ErrorCode;
use willow_node::{ProposeError, Unavailable};

use super::{forward, remaining, rule, used, with_limit};
use crate::{
    routes::gateway::envoy::messages::{Code, Descriptor, Entry, RateLimitRequest, RateLimitResponse, Unit},
    tests::{
        harness::{Harness, PATIENCE},
        security::access::Guarded,
    },
};

pub(in crate::tests) const METHOD: &str = "/envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit";

type Answer = Result<RateLimitResponse, Grpc>;

/// Each descriptor is written as `key=value key=value`.
pub(in crate::tests) fn request(descriptors: &[&str]) -> RateLimitRequest {
    let entry = |(key, value): (&str, &str)| Entry { key: key.into(), value: value.to_owned().into() };
    let descriptors = descriptors.iter().map(|text| Descriptor {
        entries: text.split(' ').filter_map(|pair| pair.split_once('=')).map(entry).collect(),
        ..Descriptor::default()
    });
    RateLimitRequest { domain: "edge".into(), descriptors: descriptors.collect(), hits_addend: 0 }
}

pub(in crate::tests) fn framed(request: &RateLimitRequest) -> Vec<u8> {
    [&[0][..], &u32::try_from(request.encoded_len()).unwrap().to_be_bytes(), &request.encode_to_vec()].concat()
}

pub(in crate::tests) async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    path: &str,
    metadata: &[(&str, &str)],
    body: Vec<u8>,
) -> Answer {
    let handshake = hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream));
    let (mut sender, connection) = handshake.await.unwrap();
    tokio::spawn(connection);
    // As from Envoy: the name of a cluster as the host, and a body of unknown length.
    let request = Request::post(format!("http://rate_limit_cluster{path}")).header("content-type", "application/grpc");
    let request = metadata.iter().fold(request, |request, (name, value)| request.header(*name, *value));
    let request = request.body(Full::new(Bytes::from(body)).map_frame(std::convert::identity)).unwrap();
    let (head, body) = timeout(PATIENCE, sender.send_request(request)).await.unwrap().unwrap().into_parts();
    assert!(head.status == 200 && head.headers["content-type"] == "application/grpc", "{head:?}");
    if let Some(status) = Status::from_header_map(&head.headers) {
        return Err(status.code());
    }
    let body = body.collect().await.unwrap();
    assert_eq!(body.trailers().unwrap()["grpc-status"], "0");
    Ok(RateLimitResponse::decode(body.to_bytes().slice(5..)).unwrap())
}

async fn call(server: &Harness, metadata: &[(&str, &str)], request: &RateLimitRequest) -> Answer {
    exchange(TcpStream::connect(server.addr).await.unwrap(), METHOD, metadata, framed(request)).await
}

/// The code and the remaining capacity of each descriptor.
async fn statuses(server: &Harness, request: &RateLimitRequest) -> Vec<(Code, u32)> {
    let response = call(server, &[], request).await.unwrap();
    assert_eq!(response.statuses.iter().map(|status| status.code).max(), Some(response.overall_code));
    response.statuses.iter().map(|status| (status.code(), status.limit_remaining)).collect()
}

#[tokio::test]
async fn descriptors_count_once_and_each_gets_its_status() {
    let server = with_limit(6).await;
    rule(&server, "users", &["domain", "user"], 1, json!({})).await;
    let with_id = |id: &str| request(&[&format!("_request_id={id}"), "tenant=7", "tenant=7 user=ann", "other=1"]);
    for (id, code) in [("a", Code::Ok), ("a", Code::Ok), ("b", Code::OverLimit)] {
        assert_eq!(statuses(&server, &with_id(id)).await, [(Code::Ok, 0), (Code::Ok, 5), (code, 0), (Code::Ok, 0)]);
    }
    let refused = call(&server, &[], &with_id("c")).await.unwrap();
    let limit = refused.statuses[2].current_limit.as_ref().unwrap();
    assert_eq!((&*limit.name, limit.requests_per_unit, limit.unit()), ("users", 1, Unit::Minute));
    assert_eq!(refused.statuses[2].duration_until_reset.unwrap().seconds, 60);
    assert!(refused.statuses[3].current_limit.is_none());
    let same = forward(&server, "domain=edge&tenant=7&user=ann", &[]).await;
    let headers: Vec<_> = refused.response_headers_to_add.iter().map(|it| (&*it.key, &*it.value)).collect();
    assert_eq!(headers, ["ratelimit", "ratelimit-policy", "retry-after"].map(|name| (name, same.header(name))));
    assert_eq!(statuses(&server, &request(&["_request_id=a"])).await, [(Code::Ok, 0)]);
}

#[tokio::test]
async fn hits_are_amounts_or_costs() {
    let server = with_limit(10).await;
    rule(&server, "tokens", &["tenant"], 1000, json!({"unit": "tokens"})).await;
    let mut hits = request(&["tenant=1", "tenant=2", "tenant=3", "tenant=4 _unit=tokens"]);
    hits.hits_addend = 3;
    for (descriptor, own) in hits.descriptors.iter_mut().zip([None, Some(5), Some(0), Some(600)]) {
        descriptor.hits_addend = own;
    }
    assert_eq!(statuses(&server, &hits).await, [7, 5, 10, 400].map(|left| (Code::Ok, left)));
    assert_eq!(remaining(&server, json!({"tenant": 4})).await, 10);
    hits.descriptors[3].hits_addend = Some(u64::MAX);
    assert_eq!(statuses(&server, &hits).await[3], (Code::OverLimit, 400));
}

fn with_hits(descriptors: &[&str], hits: u64) -> RateLimitRequest {
    let mut request = request(descriptors);
    request.descriptors.iter_mut().for_each(|descriptor| descriptor.hits_addend = Some(hits));
    request
}

#[tokio::test]
async fn a_budget_that_is_charged_after_the_response_refuses_once_it_is_spent() {
    for (estimate, cost, expected) in [(0, 600, (2, 1200)), (1, 300, (4, 1204)), (0, 500, (2, 1000))] {
        let (server, mut passed) = (Harness::start().await, 0);
        rule(&server, "tokens", &["tenant"], 1000, json!({"unit": "tokens"})).await;
        let (check, report) = (["tenant=7 _unit=tokens"], ["tenant=7 _unit=tokens _used=true"]);
        for _ in 0..20 {
            if statuses(&server, &with_hits(&check, estimate)).await[0].0 == Code::Ok {
                assert_eq!(statuses(&server, &with_hits(&report, cost)).await[0].0, Code::Ok);
                passed += 1;
            }
        }
        assert_eq!((passed, used(&server, "tokens").await), expected);
        server.clock.advance(120_000);
        assert_eq!(statuses(&server, &with_hits(&check, 0)).await, [(Code::Ok, 1000)]);
    }
}

#[tokio::test]
async fn usage_counts_once_although_another_descriptor_is_refused() {
    let server = with_limit(2).await;
    rule(&server, "users", &["user"], 2, json!({})).await;
    let both = with_hits(&["tenant=7 _used=true _request_id=a", "user=ann _used=false"], 3);
    for _ in 0..2 {
        assert_eq!(statuses(&server, &both).await, [(Code::Ok, 0), (Code::OverLimit, 2)]);
    }
    assert_eq!((used(&server, "tenants").await, used(&server, "users").await), (3, 0));
}

#[tokio::test]
async fn descriptors_of_istio_and_envoy_gateway_are_counted() {
    let server = with_limit(1).await;
    let route = "httproute/shop/api/rule/0/match/0/api.example_com";
    rule(&server, "routes", &[route, "rule-0-match--1"], 1, json!({})).await;
    rule(&server, "repeats", &["generic_key.2", "domain.2", ":path"], 1, json!({})).await;
    let long = route.repeat(500);
    let mut all = request(&[
        "tenant=replaced",
        &format!("{route}={route} rule-0-match--1=rule-0-match--1"),
        "generic_key=a generic_key=b domain=shop.example :path=",
        &format!("{long}=1 {long}=2 tenant={long}"),
        "tenant:string=7",
    ]);
    all.descriptors[0].entries[0].value = Bytes::from_static(b"\xff");
    for code in [Code::Ok, Code::OverLimit] {
        assert_eq!(statuses(&server, &all).await, [(code, 0); 5]);
    }
    assert_eq!(remaining(&server, json!({"generic_key.2": "b", "domain.2": "shop.example", ":path": ""})).await, 0);
    assert_eq!(remaining(&server, json!({"tenant": "7"})).await, 0);
}

#[tokio::test]
async fn failures_have_grpc_statuses() {
    let server = Harness::with(|config| config.max_body_bytes = 64 * 1024).await;
    let valid = request(&["a=1"]);
    let [mut no_domain, mut overridden, mut refund] = [(); 3].map(|()| valid.clone());
    no_domain.domain.clear();
    (overridden.descriptors[0].limit, refund.descriptors[0].is_negative_hits) = (Some(()), true);
    let others = [&[][..], &["a=1"; 65], &["_a=1"], &["=1"], &["_unit=?"], &[&"a=1 ".repeat(32)]].map(request);
    let reports = ["a=1 _used=yes", "a=1 _used=", "a=1 _used=true _used=false"].map(|it| request(&[it]));
    for invalid in [no_domain, overridden, refund].iter().chain(&others).chain(&reports) {
        assert_eq!(call(&server, &[], invalid).await.err(), Some(Grpc::InvalidArgument), "{invalid:?}");
    }
    for (metadata, code) in [
        (("willow-space", "missing"), Grpc::NotFound),
        (("grpc-encoding", "gzip"), Grpc::Unimplemented),
        (("origin", "https://other.example"), Grpc::PermissionDenied),
    ] {
        assert_eq!(call(&server, &[metadata], &valid).await.err(), Some(code));
    }
    for (path, body, code) in [
        ("/grpc.health.v1.Health/Check", vec![0; 5], Grpc::Unimplemented),
        (METHOD, vec![], Grpc::Internal),
        (METHOD, vec![0, 0, 0, 0, 1, 255], Grpc::Internal),
        (METHOD, vec![0, 255, 255, 255, 255], Grpc::OutOfRange),
        (METHOD, vec![0; 64 * 1024 + 1], Grpc::ResourceExhausted),
    ] {
        assert_eq!(exchange(TcpStream::connect(server.addr).await.unwrap(), path, &[], body).await.err(), Some(code));
    }
    server.faults.fail_propose(ProposeError::Unavailable(Unavailable::NoLeader));
    assert_eq!(call(&server, &[], &valid).await.err(), Some(Grpc::Unavailable));
    server.post(METHOD, &json!({})).await.problem(ErrorCode::UnsupportedMediaType);
}

#[tokio::test]
async fn metadata_has_the_identity_and_the_space() {
    let mut guarded = Guarded::start().await;
    guarded.server.token = guarded.admin.clone();
    guarded.server.enter_shop().await;
    rule(&guarded.server, "tenants", &["tenant"], 5, json!({})).await;
    let bearer = format!("Bearer {}", guarded.add("envoy", json!({"allow": ["gateway"], "space": "shop"})).await);
    let (metadata, request) = ([("authorization", &*bearer), ("willow-space", "shop")], request(&["tenant=7"]));
    assert_eq!(call(&guarded.server, &metadata[1..], &request).await.err(), Some(Grpc::Unauthenticated));
    assert_eq!(call(&guarded.server, &metadata[..1], &request).await.err(), Some(Grpc::PermissionDenied));
    assert_eq!(call(&guarded.server, &metadata, &request).await.unwrap().statuses[0].limit_remaining, 4);
}
