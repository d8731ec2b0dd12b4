//! Pages, samples and round robins give the same results, however the resources are spread.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use willow_query::Query;

use super::{harness::Harness, placement};

/// Each collection has a resource for each value of `n` below this.
const VALUES: usize = 12;
/// The collections, each with a field that is positive for all its resources.
const COLLECTIONS: [(&str, &str); 4] =
    [("locks", "holding"), ("limiter/counters", "amount"), ("limiter/rules", "limit"), ("queues", "in_flight")];

/// Where the resources of a query are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Spread {
    OneSpace,
    IsolatedQueues,
    Partitions,
    AllSpaces,
}

impl Spread {
    pub(super) const ALL: [Self; 4] = [Self::OneSpace, Self::IsolatedQueues, Self::Partitions, Self::AllSpaces];
}

async fn filled(spread: Spread) -> Harness {
    let mut server = Harness::start().await;
    server.post("/v1/spaces", &json!({"name": "plain"})).await.ok(201);
    server.enter_shop().await;
    if matches!(spread, Spread::Partitions | Spread::AllSpaces) {
        server.partition("n", 3).await;
    }
    for n in 0..VALUES {
        server.space = match spread {
            Spread::OneSpace | Spread::IsolatedQueues => None,
            Spread::Partitions => Some("shop"),
            // The last space has most of the first page, so it is asked again.
            Spread::AllSpaces => [None, Some("plain"), Some("shop")][n.min(2)],
        };
        let (name, key_values) = (format!("of-{n}"), json!({"n": n}));
        server.post("/v1/locks", &json!({"key_values": key_values})).await.ok(200);
        server.post("/v1/queues", &json!({"name": name, "key_values": key_values})).await.ok(201);
        if spread == Spread::IsolatedQueues && n % 4 == 0 {
            placement::isolate(&server.faults.node, &name).await;
        }
        server.post(&format!("/v1/queues/{name}/items"), &json!({"key_values": key_values})).await.ok(201);
        server.post(&format!("/v1/queues/{name}/dequeue"), &json!({})).await.ok(200);
        let rule = json!({"name": name, "key_values": {"n": n, "unused": true}, "limit": n + 1});
        server.post("/v1/limiter/rules", &rule).await.ok(201);
    }
    if spread == Spread::AllSpaces {
        server.space = Some("-");
    }
    server
}

/// The values of `n` on all pages.
async fn values(server: &Harness, collection: &str, text: &str) -> Vec<usize> {
    let query: Query = text.parse().unwrap();
    let (mut request, mut values) = (json!(query), Vec::new());
    loop {
        let page = server.post(&format!("/v1/{collection}/query"), &request).await.ok(200);
        let items = page["items"].as_array().unwrap();
        values.extend(items.iter().map(|it: &Value| it["key_values"]["n"].as_u64().unwrap() as usize));
        assert!(!query.count || page["count"]["total"] == VALUES, "{collection}: {text}: {page}");
        let Some(token) = page.get("next_page_token") else { return values };
        assert_eq!(items.len(), query.page_limit(), "{collection}: {text}");
        request["page_token"] = token.clone();
    }
}

#[tokio::test]
async fn failure_151_every_kind_of_query_works_on_every_set_of_shards() {
    let all: Vec<usize> = (0..VALUES).collect();
    for spread in Spread::ALL {
        let server = filled(spread).await;
        for (collection, field) in COLLECTIONS {
            let mut turns = Vec::new();
            for limit in ["", "limit 5", "limit 10", "", "limit 7"] {
                turns.extend(values(&server, collection, &format!("pick round robin \"c\" {limit}")).await);
            }
            assert_eq!(turns, values(&server, collection, "limit 5").await.repeat(2), "{spread:?}, {collection}");

            for filter in [String::new(), format!("@{field} > 0")] {
                let list = async |clauses: &str| values(&server, collection, &format!("{filter} {clauses}")).await;
                let case = format!("{spread:?}, {collection}, `{filter}`");
                assert_eq!(list(&format!("order by @{field}, n limit 5")).await, all, "{case}");
                assert!(list("order by n desc limit 7 count").await.iter().eq(all.iter().rev()), "{case}");

                let mut seen = BTreeSet::new();
                // The chance that so many samples miss a resource is below 10^-45.
                for _ in 0..100 {
                    let sample = BTreeSet::from_iter(list("pick random limit 8 count").await);
                    assert_eq!(sample.len(), 8, "{case}");
                    seen.extend(sample);
                    if seen.len() == VALUES {
                        break;
                    }
                }
                assert_eq!(Vec::from_iter(seen), all, "{case}");
            }
        }
    }
}

#[tokio::test]
async fn concurrent_callers_of_a_round_robin_get_different_turns() {
    for spread in Spread::ALL {
        let server = filled(spread).await;
        let turn = |limit| {
            let server = &server;
            async move { values(server, "limiter/counters", &format!("pick round robin \"c\" limit {limit}")).await }
        };
        let mut turns = futures_util::future::join_all([1, 4, 2, 3, 1, 1].map(turn)).await.concat();
        turns.sort_unstable();
        assert_eq!(turns, Vec::from_iter(0..VALUES), "{spread:?}");
    }
}

#[tokio::test]
async fn a_round_robin_continues_after_a_queue_is_isolated() {
    let server = filled(Spread::OneSpace).await;
    let turns =
        async |limit| values(&server, "limiter/counters", &format!("pick round robin \"c\" limit {limit}")).await;
    let before = turns(5).await;
    placement::isolate(&server.faults.node, "of-0").await;
    assert_eq!([before, turns(7).await].concat(), values(&server, "limiter/counters", "").await);
}

#[tokio::test]
async fn a_counter_is_listed_once_if_its_queue_is_isolated_between_two_pages() {
    let server = filled(Spread::IsolatedQueues).await;
    let (path, all) = ("/v1/limiter/counters/query", values(&server, "limiter/counters", "").await);
    let moving = all.iter().position(|n| n % 4 != 0).unwrap();
    let first = server.post(path, &json!({"limit": moving + 1})).await.ok(200);
    placement::isolate(&server.faults.node, &format!("of-{}", all[moving])).await;
    let rest = server.post(path, &json!({"page_token": first["next_page_token"]})).await.ok(200);
    assert_eq!(rest["items"].as_array().unwrap().len(), VALUES - moving - 1);
}

#[tokio::test]
async fn a_counter_that_a_space_and_its_isolated_queue_both_have_is_listed_for_each() {
    let server = filled(Spread::IsolatedQueues).await;
    let path = "/v1/limiter/counters/query";
    let all = server.post(path, &json!({})).await.ok(200);
    let isolated = all["items"].as_array().unwrap().iter().find(|counter| counter["key_values"]["n"] == 0).unwrap();
    let twin = json!({"key_values": isolated["key_values"], "amount": 1});
    server.post("/v1/limiter/counters/increment", &twin).await.ok(200);
    let (mut query, mut listed) = (json!({"limit": 1}), 0);
    loop {
        let page = server.post(path, &query).await.ok(200);
        listed += page["items"].as_array().unwrap().len();
        let Some(token) = page["next_page_token"].as_str() else { break };
        query = json!({"limit": 1, "page_token": token});
    }
    assert_eq!(listed, VALUES + 1);
}
