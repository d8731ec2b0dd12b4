//! The options of a row count from its creation, however late the relay comes.

use crate::relay::world::{World, until, until_metric, until_said};

const INSERT: &str = "INSERT INTO willow_outbox (queue, key_values, data, options, created_at)";

#[test]
fn once_per_is_about_the_day_of_the_row() {
    let world = World::with_tables();
    world.execute(&format!(
        r#"{INSERT} SELECT 'jobs', '{{"job": 1}}', to_jsonb(n), '{{"once_per": "day"}}', now() - age
           FROM (VALUES (1, interval '24 hours'), (2, '0'), (3, '0')) AS rows (n, age) ORDER BY n"#
    ));
    let relay = world.relay();
    world.until_rows("true", 0);
    assert_eq!(world.take_all("jobs"), [1, 2]);
    until_said(&relay, "row 3 added no item");
    until_metric(&relay, "rows_duplicate_total", 1);
}

#[test]
fn delay_and_expiry_count_from_the_creation_of_the_row() {
    let world = World::with_tables();
    world.execute(&format!(
        r#"{INSERT} VALUES ('jobs', '{{"job": 1}}', '"due"', '{{"delay_ms": 3600000}}', now() - interval '2 hours'),
                           ('jobs', '{{"job": 2}}', '"early"', '{{"delay_ms": 10800000}}', now() - interval '2 hours'),
                           ('jobs', '{{"job": 3}}', '"expired"', '{{"expires_in_ms": 3600000}}', now() - interval '2 hours'),
                           ('jobs', '{{"job": 4}}', '"endless"', '{{"once_per": "day"}}', 'infinity'),
                           ('jobs', '{{"job": 5}}', '"ancient"', NULL, '-infinity')"#
    ));
    let _relay = world.relay();
    world.until_rows("true", 0);
    assert_eq!(world.take_all("jobs"), ["due", "endless", "ancient"]);
    until("it is a dead letter", || world.ok(&["dead-letter", "list", "jobs"]).contains("job=3").then_some(()));
}
