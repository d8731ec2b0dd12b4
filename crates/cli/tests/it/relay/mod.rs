//! `willow relay` with a real PostgreSQL.

mod channels;
mod connect;
mod proof;
mod proxy;
mod random;
mod takeover;
mod times;
mod world;
mod writers;

use serde_json::Value;
use willow_harness::Server;

use world::{INSERT, World, count, until, until_metric};

#[test]
fn a_row_becomes_an_item_when_its_transaction_commits() {
    let world = World::start();
    let url = world.postgres.url();
    let refused = world.run(&["relay", &url]);
    let said = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(
        !refused.status.success() && said.contains("no table willow_outbox") && said.contains("--print-sql"),
        "{said}"
    );
    world.create_tables();
    let relay = world.relay();

    let mut database = world.database();
    let mut undone = database.transaction().expect("a transaction");
    let insert = "INSERT INTO willow_outbox (queue, key_values, data, options) VALUES ";
    undone.batch_execute(&format!("{insert} ('jobs', '{{\"job\": \"undone\"}}', '0', NULL)")).expect("a row");
    undone.rollback().expect("it is undone");
    for nonsense in ["('', '{}', '1', NULL)", "('jobs', '[]', '1', NULL)", "('jobs', '{}', '1', '{\"source\": 1}')"] {
        database.batch_execute(&format!("{insert} {nonsense}")).expect_err("the transaction fails");
    }
    let rows = r#"('jobs', '{"job": "a"}', '{"n": 1.10}', '{"priority": 7}'), ('none', '{"job": "a"}', '2', NULL),
                  ('jobs', '{"job": "a"}', '3', '{"prio": 7}'), ('jobs', '{"": 1}', '4', NULL), ('jobs', '{"job": "b"}', NULL, NULL)"#;
    database.batch_execute(&format!("{insert} {rows}")).expect("rows");
    until("all rows are looked at", || (count(&mut database, "refused IS NULL") == 0).then_some(()));
    let items = world.ok(&["item", "list", "jobs", "--data", "--output", "jsonl"]);
    let items: Vec<Value> = items.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    let mut found: Vec<_> = items.iter().map(|item| (item["data"].to_string(), item["priority"].as_i64())).collect();
    found.sort();
    assert_eq!(found, [("null".to_owned(), Some(0)), ("{\"n\":1.1}".to_owned(), Some(7))]);

    // The others are set aside with the reason, and block no other row.
    let reasons = database.query("SELECT data::text, refused FROM willow_outbox ORDER BY id", &[]).expect("rows");
    let reasons: Vec<(String, String)> = reasons.iter().map(|row| (row.get(0), row.get(1))).collect();
    let expected = [("2", "QUEUE_NOT_FOUND"), ("3", "unknown field `prio`"), ("4", "INVALID_KEY_VALUES")];
    assert_eq!(reasons.len(), expected.len(), "{reasons:?}");
    for ((data, reason), (of, why)) in reasons.iter().zip(expected) {
        assert!(data == of && reason.contains(why), "{data}: {reason}");
    }
    world.ok(&["queue", "create", "none"]);
    database.batch_execute("UPDATE willow_outbox SET refused = NULL WHERE queue = 'none'").expect("it is tried again");
    until("the row arrives", || (count(&mut database, "queue = 'none'") == 0).then_some(()));
    assert!(world.ok(&["item", "list", "none"]).contains("job=a"));

    // The statements in the documents do what they say.
    let page = include_str!("../../../../../docs/guides/postgresql.md");
    let statements: Vec<&str> = page.split("```sql\n").skip(1).filter_map(|rest| rest.split("```").next()).collect();
    let [add, blocking, again] = statements[..] else { panic!("three statements: {statements:?}") };
    world.ok(&["queue", "create", "parcels"]);
    database.batch_execute(add).expect("the example works");
    until("the example arrives", || world.ok(&["item", "list", "parcels"]).contains("warehouse=7").then_some(()));
    let blocking = database.query(blocking, &[]).expect("the example works");
    assert!(!blocking.is_empty() && blocking.iter().all(|row| row.get::<_, Option<String>>("refused").is_some()));
    database.batch_execute(again).expect("the example works");
    until("they are refused again", || (count(&mut database, "refused IS NULL") == 0).then_some(()));

    until_metric(&relay, "rows_brought_over_total", 4);
    until_metric(&relay, "rows_set_aside", 2);
}

#[test]
fn a_full_queue_stops_no_other() {
    let world = World::start();
    world.create_tables();
    world.ok(&["queue", "create", "full", "--max-items", "1"]);
    let relays = [world.relay(), world.relay()];
    let log = || relays.iter().map(Server::log).collect::<String>();
    until("one of them waits", || log().contains("another relay is active for this table").then_some(()));
    let mut database = world.database();
    let rows = "INSERT INTO willow_outbox (queue, key_values, data)
                SELECT queue, '{\"job\": 1}', to_jsonb(n) FROM generate_series(1, 3) AS n, (VALUES ('full'), ('jobs')) AS q (queue)";
    database.batch_execute(rows).expect("rows");
    until("one queue has its rows", || (count(&mut database, "queue = 'jobs'") == 0).then_some(()));
    until("the other one is full", || log().contains("queue full accepts no items now").then_some(()));
    assert_eq!((count(&mut database, "queue = 'full'"), count(&mut database, "refused IS NOT NULL")), (2, 0));
    database.batch_execute(rows).expect("rows");
    until("the first goes on", || (count(&mut database, "queue = 'jobs'") == 0).then_some(()));
    world.ok(&["queue", "update", "full", "--max-items", "100"]);
    until("there is capacity again", || (count(&mut database, "true") == 0).then_some(()));
    for once in ["accepts no items now", "another relay is active", "as soon as they are committed"] {
        assert_eq!(log().matches(once).count(), 1, "{}", log());
    }
    assert!(!log().contains("is unavailable"), "{}", log());
}

#[test]
fn without_the_trigger_a_prepared_transaction_can_add_rows() {
    const CURE: &str = "DROP TRIGGER willow_outbox_notify ON willow_outbox";
    assert!(include_str!("../../../../../docs/guides/postgresql.md").contains(CURE));
    let mut world = World::with_tables();
    world.execute("ALTER SYSTEM SET max_prepared_transactions = 1");
    world.postgres.restart().expect("it starts again");
    let _relay = world.relay();
    let prepare = format!(r#"BEGIN; {INSERT} VALUES ('jobs', '{{"job": 1}}', '1', NULL); PREPARE TRANSACTION 'x'"#);
    world.database().batch_execute(&prepare).expect_err("it notifies");
    for statement in [CURE, &prepare, "COMMIT PREPARED 'x'"] {
        world.execute(statement);
    }
    world.until_rows("true", 0);
    assert_eq!(world.take_all("jobs"), [1]);
}
