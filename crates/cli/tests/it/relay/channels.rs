//! What cannot be added holds back only its own channel, which keeps its order.

use serde_json::Value;

use crate::relay::world::{INSERT, World, until, until_metric};

#[test]
fn a_full_backlog_holds_back_only_its_tenant() {
    let world = World::with_tables();
    world.ok(&["rule", "create", "backlog", "tenant=*", "--waiting", "1"]);
    let relay = world.relay();
    world.execute(&format!(
        r#"{INSERT} SELECT 'jobs', '{{"tenant": 1}}', to_jsonb(n), NULL FROM generate_series(1, 3) AS n;
           {INSERT} VALUES ('jobs', '{{"after": 1}}', '4', '{{"after": [{{"key_values": {{"tenant": 1}}}}]}}'),
                           ('jobs', '{{"tenant": 2}}', '5', NULL)"#
    ));
    world.until_rows("data = '5'", 0);
    world.execute(&format!(
        r#"{INSERT} VALUES ('jobs', '{{"tenant": 1}}', '6', NULL), ('jobs', '{{"tenant": 3}}', '7', NULL)"#
    ));
    world.until_rows("data = '7'", 0);
    until_metric(&relay, "rows_held", 4);
    let mut taken = Vec::new();
    until("all arrive", || {
        taken.extend(world.take_all("jobs").iter().filter_map(Value::as_i64));
        (taken.len() == 7).then_some(())
    });
    let place = |data| taken.iter().position(|found| *found == data);
    assert!([1, 2, 3, 6].map(place).is_sorted() && place(3) < place(4), "{taken:?}");
}

#[test]
fn a_bad_row_holds_back_only_its_channel() {
    let world = World::with_tables();
    let mut relay = world.relay();
    let insert = |job: &str, data: u32, options: &str| {
        world.execute(&format!(r#"{INSERT} VALUES ('jobs', '{{"job": "{job}"}}', '{data}', '{options}')"#));
    };
    insert("a", 1, "{}");
    insert("a", 2, r#"{"weight": 0}"#);
    insert("a", 3, "{}");
    insert("b", 4, r#"{"prio": 1}"#);
    world.until_rows("refused IS NOT NULL", 2);
    relay.restart().expect("it starts again");
    insert("b", 5, "{}");
    insert("c", 6, "{}");
    world.until_rows("data = '6'", 0);
    assert_eq!(world.take_all("jobs"), [1, 6]);
    world.execute("UPDATE willow_outbox SET options = NULL, refused = NULL WHERE data = '2'");
    world.until_rows("true", 2);
    world.execute("DELETE FROM willow_outbox WHERE data = '4'");
    world.until_rows("true", 0);
    assert_eq!(world.take_all("jobs"), [2, 3, 5]);
}

#[test]
fn a_queue_that_is_created_late_gets_its_rows_in_order() {
    let world = World::with_tables();
    let _relay = world.relay();
    world.execute(&format!(r#"{INSERT} VALUES ('late', '{{"job": 1}}', '1', NULL)"#));
    world.until_rows("refused IS NOT NULL", 1);
    world.ok(&["queue", "create", "late"]);
    world.execute(&format!(
        r#"{INSERT} VALUES ('late', '{{"job": 1}}', '2', NULL), ('jobs', '{{"job": 1}}', '3', NULL)"#
    ));
    world.until_rows("data = '3'", 0);
    world.execute("UPDATE willow_outbox SET refused = NULL");
    world.until_rows("true", 0);
    assert_eq!(world.take_all("late"), [1, 2]);
}

#[test]
fn bytes_that_are_not_utf8_set_only_their_row_aside() {
    let mut world = World::start();
    for (encoding, expected) in [("SQL_ASCII", "is not UTF-8"), ("WIN1252", "has no equivalent")] {
        let name = encoding.to_lowercase();
        world.execute(&format!("CREATE DATABASE {name} ENCODING '{encoding}' TEMPLATE template0"));
        world.url = format!("postgresql://willow@{}/{name}", world.postgres.address());
        world.create_tables();
        let bad = format!(r"convert_from('\x61ff81', '{encoding}')");
        world.execute(&format!(
            r#"{INSERT} VALUES ('jobs', '{{"job": 1}}', '"é"', NULL), ('jobs', '{{"job": 2}}', to_jsonb({bad}), NULL),
                               ({bad}, '{{"job": 3}}', NULL, NULL), ('jobs', jsonb_build_object('job', {bad}), NULL, NULL),
                               ('jobs', '{{"job": 1}}', '"last"', NULL)"#
        ));
        let _relay = world.relay();
        world.until_rows("refused IS NULL", 0);
        assert_eq!(world.take_all("jobs"), ["é", "last"]);
        let reasons = world.reasons();
        assert!(reasons.len() == 3 && reasons.iter().all(|reason| reason.contains(expected)), "{reasons:?}");
    }
}

#[test]
fn the_backlog_of_a_full_queue_is_not_read_again_and_again() {
    const BACKLOG: i64 = 20_000;
    let world = World::with_tables();
    world.ok(&["queue", "create", "full", "--max-items", "0"]);
    world.execute(&format!(r#"{INSERT} SELECT 'full', '{{"job": 1}}', NULL, NULL FROM generate_series(1, {BACKLOG})"#));
    let mut database = world.database();
    let mut rows_read_for = |rows: usize| -> i64 {
        let relay = world.relay();
        for _ in 0..rows {
            world.execute(&format!(r#"{INSERT} VALUES ('jobs', '{{"job": 1}}', NULL, NULL)"#));
            world.until_rows("queue = 'jobs'", 0);
        }
        drop(relay);
        // A session reports its statistics before it ends.
        let sessions = "SELECT FROM pg_stat_activity WHERE application_name = 'willow relay'";
        until("its session ends", || database.query(sessions, &[]).expect("a view").is_empty().then_some(()));
        let read = "SELECT idx_tup_fetch FROM pg_stat_user_tables WHERE relname = 'willow_outbox'";
        database.query_one(read, &[]).expect("statistics").get(0)
    };
    let before = rows_read_for(1);
    let read = rows_read_for(30) - before;
    // A relay that starts reads the table once.
    assert!(read < 5 * BACKLOG, "it has read {read} rows");
}
