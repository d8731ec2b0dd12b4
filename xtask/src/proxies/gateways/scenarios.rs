//! What callers and the application must see on both sides of a gateway.

use std::{
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    thread::scope,
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};

use super::{
    gateway::{Gateway, Kind},
    http::{Message, Request},
    nodes::Nodes,
    own_rules,
    page::{self, Variant},
};
use crate::proxies::failures::joined;

/// Returns what it has seen, for the report.
pub(super) type Scenario = fn(&Gateway<'_>, &mut Nodes) -> anyhow::Result<String>;

const CALLERS: u32 = 32;
/// The timeout of a check on the page. An election takes much less, unless the machine stalls.
const STALL: Duration = Duration::from_secs(4);

pub(super) fn load(gateway: &Gateway<'_>, nodes: &mut Nodes) -> anyhow::Result<String> {
    exceed_under_load(gateway, nodes, None)
}

pub(super) fn load_across_failover(gateway: &Gateway<'_>, nodes: &mut Nodes) -> anyhow::Result<String> {
    gateway.wait_until_it_forwards()?;
    let leader = nodes.leader()?;
    exceed_under_load(gateway, nodes, Some(leader))
}

/// Sends twice the limit. `victim` is killed at half of the limit, while the other callers have checks in flight.
fn exceed_under_load(gateway: &Gateway<'_>, nodes: &mut Nodes, victim: Option<usize>) -> anyhow::Result<String> {
    let (options, application) = (gateway.test.options, gateway.test.application);
    let limit = options.requests / 2;
    let tenant = nodes.new_tenant(limit)?;
    let (before, next) = (application.received(), AtomicU32::new(0));
    let victim = Mutex::new(victim.map(|index| (nodes, index)));
    let call = || {
        let (mut caller, mut responses) = (gateway.caller(), Vec::new());
        for number in std::iter::repeat_with(|| next.fetch_add(1, Relaxed)).take_while(|sent| *sent < options.requests)
        {
            // The lock holds back later requests, so the quota cannot run out before the kill.
            if number >= limit / 2
                && let Some((nodes, index)) = victim.lock().unwrap_or_else(PoisonError::into_inner).take()
            {
                nodes.kill(index)?;
            }
            // Proxies have different retry rules for the two methods.
            let request = if number.is_multiple_of(2) { Request::get(&tenant) } else { Request::post(&tenant) };
            let start = Instant::now();
            responses.push((caller.send(request)?, start.elapsed()));
        }
        Ok(responses)
    };
    let by_caller = scope(|scope| {
        let callers: Vec<_> = (0..CALLERS).map(|_| scope.spawn(call)).collect();
        callers.into_iter().map(joined).collect::<anyhow::Result<Vec<_>>>()
    })?;
    let (responses, latencies): (Vec<_>, Vec<_>) = by_caller.into_iter().flatten().unzip();
    let count = |status| responses.iter().map(|response| u32::from(response.status() == status)).sum::<u32>();
    let (passed, refused, received) = (count("200"), count("429"), application.received() - before);
    let (errors, slowest) = (options.requests - passed - refused, latencies.into_iter().max().unwrap_or_default());
    let seen = format!(
        "limit {limit}: {passed} passed, {received} received, {refused} refused, {errors} errors, slowest {slowest:.1?}"
    );
    // A stall can outlast Willow's wait for a leader, and its memory of request ids. Neither may let more requests pass.
    let lost = if options.allow_stalls && slowest >= STALL { errors + CALLERS } else { 0 };
    let error = responses.iter().find(|response| !["200", "429"].contains(&response.status()));
    ensure!(errors <= lost, "{seen}; for example {error:?}");
    ensure!(received == passed && passed <= limit && passed + lost >= limit, "{seen}");
    Ok(seen)
}

pub(super) fn response_headers(gateway: &Gateway<'_>, nodes: &mut Nodes) -> anyhow::Result<String> {
    let [first, _, refused] = exceed_two(gateway, Request::get(&nodes.new_tenant(2)?))?;
    let reports = |response: &Message, remaining| {
        let has = |name, part| response.header(name).is_some_and(|value| value.split(';').any(|found| found == part));
        has("ratelimit", remaining) && has("ratelimit-policy", "q=2")
    };
    let wait_s = refused.header("retry-after").and_then(|value| value.parse::<u32>().ok());
    ensure!(reports(&refused, "r=0") && wait_s > Some(80_000), "{refused:?}");
    let on_success = gateway.test.kind != Kind::Traefik;
    ensure!(reports(&first, "r=1") == on_success && first.header("retry-after").is_none(), "{first:?}");
    let unlimited = gateway.caller().send(Request::get("unlimited"))?;
    ensure!(unlimited.header("ratelimit").is_none(), "{unlimited:?}");
    Ok(if on_success { "with 200 and 429" } else { "with 429" }.into())
}

pub(super) fn browser_post(gateway: &Gateway<'_>, nodes: &mut Nodes) -> anyhow::Result<String> {
    let headers = &[
        "Origin: https://partner.example",
        "Sec-Fetch-Site: cross-site",
        "Sec-Fetch-Mode: cors",
        "Cookie: session=1",
        "Accept: text/html",
        "Accept-Encoding: gzip, br",
        "Content-Type: application/x-www-form-urlencoded",
    ];
    exceed_two(gateway, Request { headers, body: &"item=7&".repeat(4_000), ..Request::post(&nodes.new_tenant(2)?) })?;
    Ok("ok".into())
}

/// If any of this reached the check, the requests would be refused, counted elsewhere, or counted as one.
pub(super) fn caller_input(gateway: &Gateway<'_>, nodes: &mut Nodes) -> anyhow::Result<String> {
    let line = "GET /orders?tenant=other&domain=other&_amount=0&_status=403&_request_id=same";
    let headers = &[
        "Authorization: Bearer for-the-application",
        "X-Request-Id: 7f3b0c1e-52d4-4a6b-9c8d-0e1f2a3b4c5d",
        "X-Check-Id: 7f3b0c1e52d44a6b9c8d0e1f2a3b4c5d",
        "Idempotency-Key: 7f3b0c1e-52d4-4a6b-9c8d-0e1f2a3b4c5d",
        "Willow-Space: other",
    ];
    let [first, ..] = exceed_two(gateway, Request { line, headers, ..Request::get(&nodes.new_tenant(2)?) })?;
    ensure!(first.body.contains("Bearer for-the-application"), "the caller's token was lost: {first:?}");
    ensure!(!first.body.contains(&nodes.gateway_token), "the application received the gateway's token");
    Ok("no effect on the check".into())
}

pub(super) fn no_tenant(gateway: &Gateway<'_>, nodes: &mut Nodes) -> anyhow::Result<String> {
    nodes.limit("anonymous", 2)?;
    exceed_two(gateway, Request { tenant: None, ..Request::get("") })?;
    let empty = gateway.caller().send(Request::get(""))?;
    ensure!(empty.status() == "429", "with an empty header: {empty:?}");
    Ok("counted as anonymous".into())
}

/// Twenty requests of 600 tokens each, under a budget of 1,000. Neither a report nor a refusal counts as a request.
pub(super) fn usage(gateway: &Gateway<'_>, nodes: &mut Nodes) -> anyhow::Result<String> {
    let tenant = &nodes.new_tenant(100)?;
    nodes.budget("tokens", tenant, 1000)?;
    let get = Request { line: "GET /tokens/600", headers: &["X-Tokens: 1"], ..Request::get(tenant) };
    expect(gateway, Request { line: "GET /free", ..get }, "200")?;
    for (request, used) in [(get, 600), (Request { line: "POST /tokens/600", body: "prompt", ..get }, 1200)] {
        let response = expect(gateway, request, "200")?;
        ensure!(response.header("x-tokens") == Some("600"), "the response was changed: {response:?}");
        nodes.wait_until_used("tokens", used)?;
    }
    for _ in 2..20 {
        let refused = expect(gateway, get, "429")?;
        let is_spent = refused.header("ratelimit").is_some_and(|value| value.starts_with("\"tokens\";r=0;"));
        ensure!(is_spent && refused.header("retry-after").is_some(), "{refused:?}");
    }
    nodes.wait_until_used("tokens", 1200)?;
    nodes.wait_until_used(tenant, 3)?;
    // The limit on anonymous requests is used up by now.
    nodes.delete_rule("anonymous")?;
    nodes.budget("anonymous-tokens", "anonymous", 600)?;
    expect(gateway, Request { tenant: None, ..get }, "200")?;
    nodes.wait_until_used("anonymous-tokens", 600)?;
    expect(gateway, Request { tenant: None, ..get }, "429")?;
    Ok("2 of 20 passed, 1200 tokens counted".into())
}

/// A check that fails because of the caller's headers must not look like an outage.
pub(super) fn huge_headers(gateway: &Gateway<'_>, nodes: &mut Nodes) -> anyhow::Result<String> {
    let tenant = nodes.new_tenant(2)?;
    exceed_two(gateway, Request::get(&tenant))?;
    let before = gateway.test.application.received();
    for (count, bytes) in [(150, 1), (150, 100), (1, 50_000), (1, 900_000)] {
        let header = format!("X-Padding: {}", "x".repeat(bytes));
        let request = Request { headers: &vec![header.as_str(); count], ..Request::get(&tenant) };
        let _refused_or_closed = gateway.caller().send(request);
        ensure!(gateway.test.application.received() == before, "{count} headers of {bytes} bytes were forwarded");
        expect(gateway, Request::get(&tenant), "429")?;
    }
    Ok("refused".into())
}

pub(super) fn own_answers(gateway: &Gateway<'_>, _: &mut Nodes) -> anyhow::Result<String> {
    expect_own_answers(gateway, "200")?;
    Ok("unchanged".into())
}

/// Checks the answers of the proxy's own rules, and the errors of the application. `usual` is what a plain request gets now.
fn expect_own_answers(gateway: &Gateway<'_>, usual: &str) -> anyhow::Result<()> {
    let passes = usual == "200";
    for own in own_rules::answers(gateway.test.kind) {
        let request = Request { line: own.line, ..Request::get("unlimited") };
        let is_reached = own.is_before_check || passes;
        let response = expect(gateway, request, if is_reached { own.status } else { usual }).context(own.line)?;
        let is_intact = format!("{response:?}").to_lowercase().contains(own.contains);
        ensure!(!is_reached || is_intact && response.header("retry-after").is_none(), "{}: {response:?}", own.line);
    }
    for status in ["401", "403", "404", "429", "500", "502", "503"].into_iter().filter(|_| passes) {
        let (line, before) = (&format!("GET /status/{status}"), gateway.test.application.received());
        let response = gateway.caller().send(Request { line, ..Request::get("unlimited") })?;
        let received = gateway.test.application.received() - before;
        let is_intact = response.status() == status && response.body.starts_with(line);
        ensure!(is_intact && received == 1, "{line} was received {received} times: {response:?}");
    }
    Ok(())
}

pub(super) fn invalid_token(gateway: &Gateway<'_>, _: &mut Nodes) -> anyhow::Result<String> {
    as_in_table(gateway, "The token is invalid")
}

pub(super) fn outage(gateway: &Gateway<'_>, _: &mut Nodes) -> anyhow::Result<String> {
    as_in_table(gateway, "Willow is down")
}

fn as_in_table(gateway: &Gateway<'_>, row: &str) -> anyhow::Result<String> {
    let row = if gateway.variant == Variant::FailOpen { format!("{row}, failing open") } else { row.to_owned() };
    let cell = page::cell(gateway.test.page, &row, gateway.test.kind.name()).context("the page has no such row")?;
    let statuses = if cell == "forwarded" { "200" } else { cell };
    for request in [Request::post("unlimited"), Request::get("unlimited")] {
        expect(gateway, request, statuses)?;
    }
    expect_own_answers(gateway, statuses)?;
    Ok(cell.into())
}

/// Sends a request three times, for a tenant whose limit is two.
fn exceed_two(gateway: &Gateway<'_>, request: Request<'_>) -> anyhow::Result<[Message; 3]> {
    Ok([expect(gateway, request, "200")?, expect(gateway, request, "200")?, expect(gateway, request, "429")?])
}

/// With 200, the application must have received the request once and intact. Otherwise, it must have received nothing.
fn expect(gateway: &Gateway<'_>, request: Request<'_>, statuses: &str) -> anyhow::Result<Message> {
    let before = gateway.test.application.received();
    let response = gateway.caller().send(request)?;
    let received = gateway.test.application.received() - before;
    let summary = format!("{:.800}", format!("{response:?}"));
    ensure!(statuses.split(" or ").any(|status| status == response.status()), "expected {statuses}: {summary}");
    ensure!(received == u32::from(statuses == "200"), "the application received {received} requests: {summary}");
    let is_intact = response.body.starts_with(&format!("{} ", request.line)) && response.body.ends_with(request.body);
    ensure!(received == 0 || is_intact, "the request was changed: {summary}");
    Ok(response)
}
