//! A row is deleted only if its queue has it.

use serde_json::{Value, json};

use crate::relay::{
    proxy::Proxy,
    world::{INSERT, World, relay, until, until_said},
};

#[test]
fn failure_70_rows_without_data_do_not_overtake_a_long_backlog() {
    let world = World::with_tables();
    for queue in ["a", "b"] {
        world.ok(&["queue", "create", queue, "--max-items", "0"]);
    }
    world.execute(&format!(
        r#"{INSERT} SELECT 'a', '{{"job": 1}}', to_jsonb(repeat('x', 5000)), NULL FROM generate_series(1, 900);
           {INSERT} SELECT 'b', '{{"job": 1}}', CASE WHEN n % 10 <> 0 THEN to_jsonb(n) END, NULL FROM generate_series(1, 50) AS n"#
    ));
    let mut relay = world.relay();
    until_said(&relay, "queue b accepts no items now");
    relay.kill().expect("it ends");
    for queue in ["a", "b"] {
        world.ok(&["queue", "update", queue, "--max-items", "10000"]);
    }
    relay.restart().expect("it starts again");
    world.until_rows("true", 0);
    let expected: Vec<Value> = (1..=50).map(|n| if n % 10 == 0 { Value::Null } else { json!(n) }).collect();
    assert_eq!((world.take_all("a").len(), world.take_all("b")), (900, expected));
}

/// Adds items as a relay of an earlier version did: with positions, and without ids.
fn add_at(world: &World, positions: impl IntoIterator<Item = u64>) {
    let source: String = world.database().query_one("SELECT source FROM willow_relay", &[]).expect("a row").get(0);
    let item = |position| json!({"key_values": {"job": 1}, "data": position, "source": {"name": source, "position": position}});
    world.post("/v1/queues/jobs/items/batch", &json!({"items": positions.into_iter().map(item).collect::<Vec<_>>()}));
}

fn insert_with_positions(world: &World, last: u64) {
    world.execute(&format!(
        r#"INSERT INTO willow_outbox (queue, key_values, data, position)
           SELECT 'jobs', '{{"job": 1}}', to_jsonb(n), n FROM generate_series(1, {last}) AS n"#
    ));
}

#[test]
fn failure_70_a_row_whose_position_was_passed_is_still_added() {
    let world = World::with_tables();
    insert_with_positions(&world, 4);
    // An earlier version has also left a refused row behind, which must not block the channel.
    world.execute(r#"INSERT INTO willow_outbox (queue, key_values, refused) VALUES ('jobs', '{"job": 1}', 'old')"#);
    add_at(&world, [1, 3]);
    let _relay = world.relay();
    world.until_rows("refused IS NULL", 0);
    assert_eq!(world.take_all("jobs"), [1, 3, 2, 4]);
}

#[test]
fn failure_70_a_row_without_proof_is_set_aside() {
    let world = World::with_tables();
    insert_with_positions(&world, 1);
    add_at(&world, 2..1002);
    add_at(&world, [1002]);
    let _relay = world.relay();
    world.until_rows("refused IS NULL", 0);
    let reasons = world.reasons();
    assert!(reasons.len() == 1 && reasons[0].contains("no longer knows whether it was added"), "{reasons:?}");
    world.execute("UPDATE willow_outbox SET refused = NULL");
    world.until_rows("true", 0);
    assert_eq!(world.take_all("jobs").last(), Some(&json!(1)));
}

/// As after a restore on a machine whose clock is behind.
#[test]
fn failure_70_a_queue_that_is_ahead_of_the_table_gets_new_rows() {
    let world = World::with_tables();
    const FAR_AHEAD: u64 = 8_000_000_000_000_000;
    add_at(&world, FAR_AHEAD..FAR_AHEAD + 1000);
    add_at(&world, [FAR_AHEAD + 1000]);
    world.execute(&format!(
        r#"{INSERT} SELECT 'jobs', '{{"job": 1}}', to_jsonb(n), NULL FROM generate_series(1, 2) AS n"#
    ));
    let _relay = world.relay();
    world.until_rows("true", 0);
    assert_eq!(world.take_all("jobs")[1001..], [1, 2]);
}

#[test]
fn a_relay_that_dies_before_it_has_the_reply_adds_nothing_twice() {
    let world = World::with_tables();
    world.ok(&["rule", "create", "backlog", "tenant=*", "--waiting", "1"]);
    world.execute(&format!(
        r#"{INSERT} VALUES ('jobs', '{{"tenant": 1}}', '1', NULL), ('jobs', '{{"tenant": 1}}', '2', NULL),
                           ('jobs', '{{"tenant": 2}}', '3', NULL)"#
    ));
    let proxy = Proxy::to(world.willow.address());
    proxy.drop_replies(true);
    let mut first = relay(&world.url, &format!("http://{}", proxy.address));
    until("the reply is lost", || proxy.has_dropped_a_reply().then_some(()));
    first.kill().expect("it ends");
    let mut taken = world.take_all("jobs");
    let _second = world.relay();
    world.until_rows("true", 0);
    taken.extend(world.take_all("jobs"));
    assert_eq!(taken, [1, 3, 2]);
}

#[test]
fn a_new_relay_retries_a_row_whose_field_an_older_one_did_not_know() {
    let world = World::with_tables();
    world.execute(&format!(r#"{INSERT} VALUES ('jobs', '{{"job": 1}}', '1', '{{"declared": {{"newer": 1}}}}')"#));
    let older = world.relay();
    world.until_rows("refused IS NULL", 0);
    drop(older);
    world.execute(r#"UPDATE willow_outbox SET options = '{"declared": {"defaults": "{}"}}'"#);
    let _relay = world.relay();
    world.until_rows("true", 0);
    assert_eq!(world.take_all("jobs"), [1]);
}
