//! Adaptive limits, pacing and usage that has already happened, on the command line and in the Rust client.

use std::time::Duration;

use willow_api::{
    Costs, KeyValues,
    item::{DequeueRequest, EnqueueRequest, SettleStatus},
    limiter::{CreateRuleRequest, Limit, ResetRuleRequest},
    queue::CreateQueueRequest,
};
use willow_client::{Client, HoldOptions, SignalReport, WorkEnd};
use willow_harness::Server;
use willow_query::Query;

use crate::{import::PROGRAM, work::scripts::check};

const HOUR: Duration = Duration::from_secs(3600);

#[test]
fn the_settings_of_a_rule_are_changed_listed_and_exported() {
    let script = r#"
        settings() { willow rule get "$1" | grep -E '^(adaptive|burst|pace) ' | xargs echo "$1:"; }
        willow rule create partner 'host=*' --limit 200 --adaptive
        willow rule create mail 'team=*' --limit 100 --per 1m --burst 5
        fails willow rule create unpaced 'team=*' --limit 100 --pace
        fails willow rule update partner --pace
        willow rule list -o csv | grep ',adaptive,pace,burst,'
        willow export > willow.yaml
        willow rule update partner --no-adaptive
        willow rule update mail --no-pace --adaptive
        test "$(settings partner; settings mail)" = "$(printf 'partner:\nmail: adaptive true')"
        willow apply willow.yaml
        test "$(settings partner; settings mail)" = "$(printf 'partner: adaptive true\nmail: burst 5 pace true')"
        willow rule create mail 'team=*' --limit 100 --per 1m --pace --if-missing
        test "$(settings mail)" = 'mail: pace true'
        willow rule create mail 'team=*' --limit 100 --per 1m --if-missing
        test "$(settings mail)" = 'mail:'
        willow changes
    "#;
    check(script, &["--per <WINDOW>", "only for a rate limit", "adaptive true → none", "burst 5 → none"]);
}

#[test]
fn a_signal_lowers_a_limit_until_it_is_reset() {
    let script = r#"
        willow rule create partner 'host=*' --limit 200 --adaptive
        for n in 1 2 3; do willow counter increment host=a --hold 1h; done
        willow hold run host=a -- sh -c 'echo overloaded > $WILLOW_HOLD_SIGNAL'
        willow bucket list | grep ' 2 of 200, lowered .* ago '
        willow bucket list -o csv | grep ',2,closed$'
        willow limit explain host=a | grep '^partner .* 2 of 200, lowered '
        fails willow counter increment host=a
        willow item enqueue q host=a
        willow why q host=a
        willow rule reset partner host=typo
        willow rule reset partner host=a
        willow counter increment host=a
    "#;
    let expected = [
        "3 used, 1 more needed, the adaptive limit is at 2 of 200, lowered ",
        "partner has no adapted bucket host=typo",
        "the bucket host=a of partner is back at its configured limit",
    ];
    assert!(!check(script, &expected).contains("there is no holder"));
}

#[test]
fn an_open_circuit_breaker_is_shown_with_its_cure() {
    let script = r#"
        willow rule create partner 'host=*' --limit 200 --adaptive
        hold() { willow counter increment host=a --hold 1h | awk '$1 == "hold.id" { print $2 }'; }
        for id in $(hold; hold; hold; hold; hold); do willow hold release $id --signal down --retry-after 1h; done
        willow item enqueue q host=a
        willow why q host=a | grep 'circuit breaker open, next probe in .* min'
        willow why q host=a | grep '`willow rule reset partner host=a`'
        willow bucket list '@breaker = "open"' 2>&1 | grep '`willow rule reset partner host=a`'
        willow hold run host=a -- true 2>&1 | grep '`willow rule reset partner host=a`'
        willow overview
        willow rule reset partner
        work -- echo delivered
    "#;
    check(script, &["partner host=a is at 0 of 200, circuit breaker open", "all buckets of partner", "delivered"]);
}

#[test]
fn a_signal_of_a_command_snoozes_its_item_without_an_attempt() {
    let script = r#"
        willow rule create partner 'host=*' --limit 200 --adaptive
        willow item enqueue q host=a --max-attempts 1
        willow item enqueue q unlimited=true
        work -- willow item snooze --signal overloaded --retry-after 1h
        willow item list q '@state = "delayed" and @attempts = 0' | grep host=a
        willow item enqueue q host=b
        work -- willow item report --signal overloaded --result partial
        willow item result q host=b
        test "$(willow bucket list '@current_limit = 1' | grep -c partner)" = 2
        willow item enqueue q plain=true
        token=$(willow item dequeue q -o csv | sed -n 2p | cut -d, -f2)
        fails willow item snooze q plain=true "$token" --retry-after 1h
        willow item snooze q plain=true "$token" --signal down 2>&1 | grep 'no adaptive limit'
    "#;
    check(script, &["(host=a) is snoozed: its service is overloaded", "no adaptive limit applies", "partial"]);
}

#[test]
fn pacing_and_usage_that_has_happened_hold_work_back() {
    let script = r#"
        willow rule create mail 'team=*' --limit 100 --per 100d --burst 2
        willow limit check team=a --amount 2
        fails willow limit check team=a
        willow item enqueue q team=a
        willow why q team=a
        willow rule create llm 'tenant=*' --unit tokens --limit 1000 --per 365d
        willow limit check tenant=a --cost tokens=0
        willow limit check tenant=a --cost tokens=1200 --already-used
        willow bucket list 'tenant = "a"' | grep ' 1200  *1000 '
        fails willow limit check tenant=a --cost tokens=0
        fails willow hold run tenant=a --cost tokens=0 -- true
    "#;
    check(
        script,
        &["refused by mail: retry in", "mail for team=a: paced, the next start is due in ", "refused by llm"],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rust_client_signals_from_items_and_holds() {
    let server = Server::willow(PROGRAM).expect("the server starts");
    let client = Client::new(&server.url()).expect("a URL");
    let pairs = |text: &str| text.parse::<KeyValues>().expect("key values");
    let fixed = CreateRuleRequest::new("partner", pairs("host=*"), Limit::At(200));
    let adaptive = CreateRuleRequest { adaptive: true, ..fixed.clone() };
    client.rules().ensure(&fixed).await.expect("a new rule");
    let rule = client.rules().ensure(&adaptive).await.expect("a changed rule");
    assert_eq!(client.rules().ensure(&adaptive).await.expect("the same rule").revision, rule.revision);
    client.queues().create(&CreateQueueRequest::new("q")).await.expect("a new queue");
    let items = client.queue("q").items();
    let mut worker = items.worker(DequeueRequest { wait_ms: Some(60_000), ..DequeueRequest::default() });
    let mut take = async |host: &str| {
        items.enqueue(&EnqueueRequest::new(pairs(host))).await.expect("an item");
        worker.take().await.expect("a response").expect("an item")
    };
    let (snoozed, misdirected, done) = (take("host=a").await, take("host=b").await, take("host=c").await);
    let report = SignalReport::overloaded().with_retry_after(HOUR);

    let settled = worker.finish_last(snoozed, WorkEnd::Signal(report.clone())).await.expect("a response");
    assert_eq!((settled.status, settled.signal_ignored), (Some(SettleStatus::Snoozed), false));
    assert_eq!(items.get(settled.item).await.expect("the item").attempts, 0);
    assert!(misdirected.signal(report.clone().with_rule("other")).await.expect("a response").signal_ignored);
    done.set_signal(report.clone());
    done.ack().await.expect("a response");
    let hold = client.hold_with(pairs("host=d"), HoldOptions { ttl: HOUR, ..HoldOptions::default() }).await;
    hold.expect("a hold").release_with_signal(report, Costs::new()).await.expect("a response");

    let adapted = async || {
        let query: Query = "@current_limit = 1 order by host".parse().expect("a query");
        let buckets = client.buckets().query_all(query).collect().await.expect("the buckets");
        buckets.iter().map(|bucket| bucket.key_values.to_string()).collect::<Vec<_>>()
    };
    assert_eq!(adapted().await, ["host=a", "host=c", "host=d"]);
    let request = ResetRuleRequest { key_values: Some(pairs("host=c").into()), request_id: None };
    client.rules().reset("partner", &request).await.expect("the rule");
    assert_eq!(adapted().await, ["host=a", "host=d"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn recorded_usage_counts_beyond_the_limit() {
    let server = Server::willow(PROGRAM).expect("the server starts");
    let client = Client::new(&server.url()).expect("a URL");
    let tenant = "tenant=a".parse::<KeyValues>().expect("key values");
    let rule = CreateRuleRequest::new("llm", tenant.clone(), Limit::At(1000)).per(HOUR);
    client.rules().create(&CreateRuleRequest { unit: Some("tokens".into()), ..rule }).await.expect("a new rule");
    let reply = client.record_usage(tenant, Costs::from([("tokens".into(), 1200)])).await.expect("a response");
    assert_eq!((reply.allowed, reply.remaining), (true, Some(0)));
}
