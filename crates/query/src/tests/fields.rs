//! Queries that look at fields.

use expect_test::{Expect, expect};
use proptest::prelude::*;
use willow_model::fields::{CHANNELS, Fields, ITEMS};

use crate::testing::{doc, filter};
use crate::{Filter, Query};

fn divide(text: &str, expect: &Expect) {
    let divided = text.parse::<Query>().unwrap().divide();
    expect.assert_eq(&format!("{}\nrest: {}", divided.keys, divided.rest));
}

#[test]
fn an_index_gets_the_conditions_on_keys() {
    divide(
        "a = 1 and @attempts > 3 order by a, @age_ms desc",
        &expect![[r#"
        a = 1 order by a
        rest: @attempts > 3"#]],
    );
    divide(
        "a = 1 or @attempts > 3",
        &expect![[r#"

        rest: a = 1 or @attempts > 3"#]],
    );
    divide(
        "b = 1 and not (a = 1 or @attempts > 3)",
        &expect![[r#"
        b = 1 and not a = 1
        rest: not (a = 1 or @attempts > 3)"#]],
    );
    divide(
        "not (a = 1 and @attempts > 3)",
        &expect![[r#"

        rest: not (a = 1 and @attempts > 3)"#]],
    );
    divide(
        "a = 1 order by @reason missing exclude",
        &expect![[r#"
        a = 1
        rest: @reason exists"#]],
    );
}

#[test]
fn unknown_fields_and_impossible_values_are_errors() {
    let check = |text: &str, fields: &Fields| {
        let checked = text.parse::<Query>().unwrap().check_fields(fields);
        checked.map_or_else(|error| error.to_string(), |()| "fine".to_owned())
    };
    assert_eq!(check("@state = \"waiting\" and _willow_queue_name = \"q\" and state = 1", &ITEMS), "fine");
    assert_eq!(check("@state > \"a\" and @state prefix \"w\" and @max_attempts != \"unlimited\"", &ITEMS), "fine");
    expect![[r#"where: @attempts takes a number, not "3""#]].assert_eq(&check("a = 1 and @attempts = \"3\"", &ITEMS));
    expect![[r#"where: @state takes "waiting", "delayed" or "in_flight", not "running""#]]
        .assert_eq(&check("not @state in [\"waiting\", \"running\"]", &ITEMS));
    expect![[r#"where: @max_attempts takes a number or "unlimited", not true"#]]
        .assert_eq(&check("@max_attempts > true", &ITEMS));
    expect!["where: channels have no field @state; their fields are @waiting, @delayed, @in_flight, @oldest_waiting_ms, @idle_ms, @revision"]
        .assert_eq(&check("not @state = \"waiting\"", &CHANNELS));
    expect!["pick: a round robin can only test keys, not @state; use `pick random` or `order by`"]
        .assert_eq(&check("@state exists pick round robin \"c\"", &ITEMS));
    expect!["order_by: @age_ms does not work here: queries for rules can only use keys"]
        .assert_eq(&check("order by @age_ms", &Fields::none("queries for rules")));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    /// A resource matches if it passes both parts.
    #[test]
    fn both_parts_say_the_same_as_the_whole(filter in filter(), doc in doc(), state in 0..3_i64) {
        let state = (state > 0).then_some(willow_model::ValueRef::I64(state));
        let value = |key: &str| if key == "_willow_state" { state } else { doc.get(key) };
        let keys_only = |key: &str| { assert_ne!(key, "_willow_state"); doc.get(key) };
        let divided = Query::of(filter.clone()).divide();
        let parts: [&Filter; 2] = [&divided.keys.filter, &divided.rest];
        prop_assert_eq!(parts[0].matches(&keys_only) && parts[1].matches(&value), filter.matches(&value));
    }
}
