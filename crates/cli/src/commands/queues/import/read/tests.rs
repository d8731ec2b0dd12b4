use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use proptest::prelude::*;
use serde_json::json;
use willow_api::item::{IfFailed, Item, ItemState};
use willow_model::testing;

use super::*;
use crate::output::{csv, export};

fn read(file: &str, keys: &[&str], data: &[&str]) -> Result<Vec<String>, String> {
    let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
    let choice = Choice { keys: names(keys), data: names(data), text: vec![] };
    let found = items(file.as_bytes(), &choice, &Hints::default())?.items;
    let shown = |found: &ParsedItem| {
        let key_values = found.item.key_values.check(Origin::User).unwrap();
        format!("{}: {key_values} {}", found.line, found.item.data.as_ref().map_or("-", |data| data.get()))
    };
    Ok(found.iter().map(shown).collect())
}

const TABLE: &str = "suite,branch,commit,wei\nunit,v1.10,12e4567,1000000000000000000001\nlint,,007,2.50\n";

#[test]
fn columns_become_key_values_or_data() {
    let all = read(TABLE, &[], &[]).unwrap();
    assert_eq!(all[1], "3: commit=007 suite=lint wei=2.50 -");
    let some = read(TABLE, &["suite", "branch"], &[]).unwrap();
    assert_eq!(some[0], r#"2: branch=v1.10 suite=unit {"commit":"12e4567","wei":"1000000000000000000001"}"#);
    assert_eq!(read(TABLE, &[], &["wei", "commit"]).unwrap(), some);
    assert_eq!(
        read(TABLE, &["suite"], &["branch"]).unwrap(),
        [r#"2: suite=unit {"branch":"v1.10"}"#, "3: suite=lint -"]
    );
}

#[test]
fn what_may_be_a_mistake_is_noted() {
    let table = b"suite,version\nunit,3.9\nlint,3.10\ne2e,\n";
    let read = |keys: &[&str], text: &[&str]| {
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let choice = Choice { keys: names(keys), data: vec![], text: names(text) };
        items(table, &choice, &Hints::default()).unwrap()
    };
    let mixed = "\"version\": 3.9 is a number, and 3.10 is text; with --text version, the whole column is text";
    assert_eq!(read(&[], &[]).notes, [mixed]);
    let gap = "\"version\" is empty in line 4; such an item lacks the key";
    let as_text = read(&["suite", "version"], &["version"]);
    assert_eq!(as_text.notes, [gap]);
    let first = as_text.items[0].item.key_values.check(Origin::User).unwrap();
    assert_eq!(first.to_string(), "suite=unit version=\"3.9\"");
}

fn notes(file: &str, keys: &[&str]) -> Vec<String> {
    let choice = Choice { keys: keys.iter().map(|name| (*name).to_owned()).collect(), ..Choice::default() };
    items(file.as_bytes(), &choice, &Hints::default()).unwrap().notes
}

#[test]
fn capitals_from_spreadsheets_mean_the_same() {
    let table = "Plan,,\nTENANT,urgent,paid\nacme,TRUE,FALSE\nacme,true,false\n";
    let wanted = [3, 4].map(|line| format!(r#"{line}: tenant=acme urgent=true {{"paid":false}}"#));
    assert_eq!(read(table, &["tenant", "urgent"], &[]).unwrap(), wanted);
    assert_eq!(
        notes(table, &["tenant"]),
        [
            "skipped line 1 as a title, a code fence or a repeated header; --header sets the line of the header",
            r#"the column "TENANT" is read as "tenant""#
        ]
    );
    assert!(read("Id,ID\na,b\n", &["id"], &[]).unwrap_err().contains("there is no column \"id\""));
}

#[test]
fn null_stays_in_the_data_and_is_noted_for_a_key() {
    let file = r#"{"tenant":"acme","parent":null}"#;
    assert_eq!(read(file, &["tenant"], &[]).unwrap(), [r#"1: tenant=acme {"parent":null}"#]);
    assert_eq!(notes(file, &["tenant"]), [""; 0]);
    assert_eq!(notes(file, &[]), [r#""parent" is null in line 1; such an item lacks the key"#]);
}

#[test]
fn json_comes_in_lines_in_a_list_or_one_after_the_other() {
    let wanted = [r#"a=1 {"n":1.10}"#, "a=\"1\" -"];
    let without_lines = |found: Vec<String>| -> Vec<String> {
        found.iter().map(|line| line.split_once(": ").unwrap().1.to_owned()).collect()
    };
    let one = r#"{"key_values": {"a": 1}, "data": {"n":1.10}}"#;
    let two = r#"{"key_values": {"a": "1"}}"#;
    for file in [
        format!("{one}\n{two}"),
        format!("\u{feff}{one}\r\n\r\n{two}\r\n\r\n"),
        format!("{one}\r{two}\r"),
        format!("[{one},\n{two}]"),
        format!("{}\n{two}", one.replace(", ", ",\n ")),
        "{\"a\": 1, \"n\": 1.10}\n{\"a\": \"1\"}".to_owned(),
    ] {
        let keys: &[&str] = if file.contains("key_values") { &[] } else { &["a"] };
        assert_eq!(without_lines(read(&file, keys, &[]).unwrap()), wanted, "{file}");
    }
}

#[test]
fn a_listed_item_can_be_added_again() {
    let listed = |rest: &str| {
        format!(r#"{{"id":"x","channel":"y","key_values":{{"a":1}},"state":"waiting","revision":7,"age_ms":3{rest}}}"#)
    };
    assert_eq!(read(&listed(r#","data":[1.50],"data_bytes":6"#), &[], &[]).unwrap(), ["1: a=1 [1.50]"]);
    assert!(read(&listed(r#","data_bytes":6"#), &[], &[]).unwrap_err().contains("item list --data"));
    let as_csv = "id,a,data\nx,1,\"{\"\"n\"\":1.50}\"\n";
    assert_eq!(read(as_csv, &["a"], &["data"]).unwrap(), [r#"2: a=1 {"n":1.50}"#]);
}

#[test]
fn refusals_name_the_line() {
    for (file, keys, reason) in [
        (
            "{\"key_values\":{\"a\":1}}\n{\"key_values\":\n{\"key_values\":{\"a\":2}}",
            "",
            "line 2: the JSON ends too early",
        ),
        ("{\"key_values\":{\"a\":1}}\n{\"key_values\":{}}", "", "line 2: key values need at least one pair"),
        ("{\"key_values\":{\"a\":1},\"dta\":1}", "", "line 1: unknown field `dta`"),
        ("[{\"key_values\":{\"a\":1}},\n\n{\"key_values\":{}}]", "", "line 3: key values need at least one pair"),
        ("# tests\n{\"key_values\":{\"a\":1}}", "", "line 1: expected a JSON value"),
        (TABLE, "suit", "there is no column \"suit\"; there are: suite, branch, commit, wei"),
        (TABLE, "branch", "line 3: no column for key values is filled"),
    ] {
        let keys: Vec<&str> = Some(keys).filter(|keys| !keys.is_empty()).into_iter().collect();
        let error = read(file, &keys, &[]).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn each_item_of_a_list_has_its_own_line() {
    let file = "[\n{\"a\": 1},\n\n{\"a\":\n 2}, {\"a\": 3}\n]\n{\"a\": 4}";
    assert_eq!(read(file, &["a"], &[]).unwrap(), ["2: a=1 -", "4: a=2 -", "5: a=3 -", "7: a=4 -"]);
}

/// JSON as items can have it. Two are the same only if their texts are.
fn data() -> impl Strategy<Value = RawJson> {
    let known = [
        "null",
        "true",
        "\"TRUE\"",
        "-5",
        "1.10",
        "1000000000000000000001",
        "{\"n\":1.50}",
        "[\"a, b\"]",
        "{\"z\": 1.10, \"a\": 1e3}",
        "{\n\t\"a\": [1,\r\n  2]\n}",
        "\"\\u00e9\"",
        "\"a\\nb\"",
    ];
    let text = testing::text().prop_map(|text| serde_json::Value::from(text).to_string());
    let json = prop_oneof![text, prop::sample::select(known.to_vec()).prop_map(str::to_owned)];
    json.prop_map(|json| RawJson(RawValue::from_string(json).expect("JSON")))
}

fn listed() -> impl Strategy<Value = Item> {
    let others = prop::collection::vec(testing::id(), 0..3);
    let fields = (testing::id(), testing::user_key_values(), prop::option::of(data()), any::<i32>());
    let bytes = prop::option::of(prop::collection::vec(any::<u8>(), 1..8));
    (fields, prop::option::of(0..1_000_000_u64), others, bytes).prop_map(|((id, key_values, data, priority), due_in_ms, after, bytes)| {
        let bytes = bytes.filter(|_| data.is_none());
        let data_bytes = bytes.as_ref().map_or(0, Vec::len);
        let data_base64 = bytes.map(|bytes| BASE64.encode(bytes));
        let item = json!({
            "id": id, "channel": id, "key_values": key_values, "state": "waiting", "content_type": "application/json",
            "data_bytes": data_bytes, "revision": 21, "updatable": false, "attempts": 0, "max_attempts": 5, "priority": priority,
            "backoff": {"initial_ms": 1000, "factor": 2.0, "max_ms": 60000, "jitter": 0.1}, "retry_position": "back",
            "lease_ms": 30000, "weight": 1, "age_ms": 1200, "after": after
        });
        let if_failed = (!after.is_empty() && priority > 0).then_some(IfFailed::Continue);
        Item { data, data_base64, due_in_ms, if_failed, ..serde_json::from_value(item).expect("an item") }
    })
}

/// Items with all options, and with keys that are named like the columns of either list.
fn with_options() -> impl Strategy<Value = Item> {
    let key = prop::option::of(prop::sample::select(vec!["death", "state", "weight", "after", "options.weight"]));
    (listed(), key, any::<[bool; 5]>(), 1..1000_u32).prop_map(|(item, key, [a, b, c, d, e], number)| Item {
        key_values: key
            .map_or_else(|| item.key_values.clone(), |key| serde_json::from_value(json!({ key: "x" })).unwrap()),
        updatable: a,
        in_order: b,
        weight: number,
        lease_ms: u64::from(number) * 7,
        max_attempts: serde_json::from_value(if c { json!("unlimited") } else { json!(number) }).unwrap(),
        retry_position: serde_json::from_value(json!(if d { "front" } else { "back" })).unwrap(),
        expires_in_ms: e.then_some(2_000_000),
        traceparent: d.then(|| "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01".to_owned()),
        content_type: if item.data_base64.is_some() { "text/plain; charset=utf-8" } else { "application/json" }
            .to_owned(),
        ..item
    })
}

/// The items in every export format.
fn exports(listed: &[Item], are_dead: bool) -> [String; 4] {
    let lines: Vec<String> =
        listed.iter().map(|item| crate::output::as_line(serde_json::to_string(item).unwrap())).collect();
    let array = serde_json::to_string_pretty(listed).unwrap();
    let columns = if are_dead { export::DEAD_LETTERS } else { export::ITEMS };
    let table = csv(&crate::output::erased(listed), Some(columns)).unwrap();
    [table, lines.join("\n"), format!("{{\n\"items\": {array}\n}}"), array]
}

proptest! {
    #[test]
    fn what_is_exported_is_imported_as_the_same(mut listed in prop::collection::vec(with_options(), 1..5), are_dead: bool) {
        for item in listed.iter_mut().filter(|_| are_dead) {
            (item.state, item.death) = (ItemState::Dead, serde_json::from_value(json!("given_up")).unwrap());
        }
        for file in exports(&listed, are_dead) {
            let found = items(file.as_bytes(), &Choice::default(), &Hints::default());
            let found = found.map_err(|error| TestCaseError::fail(format!("{error}\n{file}")))?.items;
            prop_assert_eq!(found.len(), listed.len());
            for (ParsedItem { item, id, revision, .. }, old) in found.iter().zip(&listed) {
                prop_assert_eq!((*id, *revision), (Some(old.id), old.revision.0));
                prop_assert_eq!(&item.key_values.check(Origin::User).unwrap(), &old.key_values, "{}", file);
                prop_assert_eq!(&item.data, &old.data, "{}", file);
                prop_assert_eq!((item.delay_ms, item.in_order), (old.due_in_ms, Some(old.in_order)));
                prop_assert_eq!(&item.after, &exported::earlier(old.after.clone()));
                let (new, old) = (json!(item), json!(old));
                for name in KEPT.iter().filter(|name| !["key_values", "in_order"].contains(name)) {
                    prop_assert_eq!(&new[name], &old[name], "{} in {}", name, file);
                }
            }
        }
    }
}

#[test]
fn edited_data_wins_over_its_exported_text() {
    let line = |data: &str| {
        format!(
            r#"{{"id":"x","state":"waiting","revision":1,"key_values":{{"a":1}},"data":{data},"data_text":"[1,\n2]"}}"#
        )
    };
    assert_eq!(read(&line("[1, 2]"), &[], &[]).unwrap(), ["1: a=1 [1,\n2]"]);
    assert_eq!(read(&line("[3]"), &[], &[]).unwrap(), ["1: a=1 [3]"]);
}

#[test]
fn a_wrong_option_names_its_column() {
    let error = read("id,a,attempts,priority,options.weight\nx,1,0,0,heavy\n", &[], &[]).unwrap_err();
    assert!(error.starts_with("line 2: the column \"options.weight\": "), "{error}");
}

#[test]
fn quoted_cells_and_text_columns_keep_their_spaces() {
    let file = "\"tenant \", note\n\"acme \",\"  \"\"a\"\",\n\"\n\"acme\" , x \nacme,\" \"\n";
    let kept = [
        r#"2: tenant="acme " {"note":"  \"a\",\n"}"#,
        r#"4: tenant=acme {"note":"x"}"#,
        r#"5: tenant=acme {"note":" "}"#,
    ];
    assert_eq!(read(file, &["tenant"], &[]).unwrap(), kept);
    let choice = Choice { keys: vec!["tenant".to_owned()], data: vec![], text: vec!["note".to_owned()] };
    let found = items(file.as_bytes(), &choice, &Hints::default()).unwrap().items;
    assert_eq!(found[1].item.data.as_ref().unwrap().get(), r#"{"note":" x "}"#);
}

#[test]
fn a_title_does_not_become_a_key() {
    let list = "Customers of December\ncustomer\nAcme\n";
    assert!(read(list, &[], &[]).unwrap_err().contains("may be a title"));
    assert!(read(list, &["customer"], &[]).unwrap_err().ends_with("use --header 2 if the lines above it are a title"));
    assert_eq!(read(list, &["Customers of December"], &[]).unwrap().len(), 2);
    let table = "Plan\nDecember\nDraft\napp, region\nshop, eu\nEnd\n";
    for keys in [&[][..], &["app"]] {
        assert!(read(table, keys, &[]).unwrap_err().contains("--header 4"));
    }
}

#[test]
fn other_notations_do_not_become_items() {
    let fenced = read("```json\n[\n  {\n    \"tenant\": \"a\"\n  }\n]\n```\n", &["tenant"], &[]).unwrap_err();
    assert!(fenced.starts_with("line 1: expected a JSON value"), "{fenced}");
    let german = "tenant;count;price\na;12;3,50\nb;1.234;9,90\n";
    assert!(read(german, &["tenant"], &[]).unwrap_err().contains("may mean 1234"));
    assert_eq!(read(german, &["tenant"], &["price"]).unwrap().len(), 2);
    assert_eq!(read("| a | b |\n|---|:-:|\n| x | - |\n", &[], &[]).unwrap(), ["3: a=x b=- -"]);
}
