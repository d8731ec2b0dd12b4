//! A relay that cannot work notices it, and lets another one work.

use willow_harness::private_address;

use crate::relay::{
    proxy::Proxy,
    world::{INSERT, World, metric, relay, relay_with, until, until_metric, until_said},
};

fn insert(world: &World) {
    world.execute(&format!(r#"{INSERT} VALUES ('jobs', '{{"job": 1}}', '1', NULL)"#));
}

#[test]
fn a_silent_connection_is_replaced() {
    let world = World::with_tables();
    let proxy = Proxy::to(world.postgres.address());
    let database = format!("postgresql://willow@{}/postgres", proxy.address);
    let relay = relay_with(&database, &world.willow.url(), &["--statement-timeout", "3s"]);
    until_metric(&relay, "active", 1);
    proxy.silence();
    insert(&world);
    world.until_rows("true", 0);
    until_said(&relay, "has not answered a statement");
    assert_eq!(world.take_all("jobs"), [1]);
}

#[test]
fn the_metrics_show_that_they_are_stale() {
    let world = World::with_tables();
    let relay = world.relay();
    let measured = || metric(&relay, "measured_timestamp_seconds").expect("there is such a metric");
    until("rows are counted", || (measured() > 0.0).then_some(()));
    until_metric(&relay, "database_up", 1);
    let mut database = world.database();
    let mut blocking = database.transaction().expect("a transaction");
    blocking.batch_execute("LOCK willow_outbox, willow_relay").expect("the tables are locked");
    until_metric(&relay, "database_up", 0);
    let stale = measured();
    assert_eq!(metric(&relay, "active"), Some(0.0));
    blocking.rollback().expect("they are free again");
    until("rows are counted again", || (measured() > stale).then_some(()));
}

#[test]
fn a_relay_that_cannot_reach_willow_hands_over() {
    let world = World::with_tables();
    let cut_off = relay(&world.url, &format!("http://{}", private_address().expect("an address")));
    until_metric(&cut_off, "active", 1);
    let healthy = world.relay();
    until_said(&healthy, "another relay is active");
    insert(&world);
    world.until_rows("true", 0);
    until_said(&cut_off, "hands over");
    assert_eq!(world.take_all("jobs"), [1]);
}

/// A pooler in transaction mode keeps the lock like this, after the relay has gone.
#[test]
fn a_lock_without_a_relay_is_named_with_its_cure() {
    let world = World::with_tables();
    let mut pooled = world.database();
    let lock = "SELECT pg_backend_pid(), pg_advisory_lock(x'77696c6c00000000'::bigint | 'willow_relay'::regclass::oid::bigint)";
    let process: i32 = pooled.query_one(lock, &[]).expect("the lock is free").get(0);
    let relay = world.relay();
    until_said(&relay, "another relay is active");
    let cure = format!("SELECT pg_terminate_backend({process})");
    assert!(relay.log().contains(&cure), "{}", relay.log());
    world.execute(&cure);
    until_metric(&relay, "active", 1);
}
