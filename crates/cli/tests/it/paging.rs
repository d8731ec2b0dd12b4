//! Lists that do not take their query as an argument.

use willow_harness::Server;

use crate::import::{PROGRAM, ok};

#[test]
fn the_lock_history_has_pages_and_a_count() {
    let server = Server::willow(PROGRAM).expect("the server starts");
    for number in 0..5 {
        ok(&server, &["lock", "acquire", &format!("n={number}")]);
    }
    let list = |query: &str, more: &[&str]| {
        let (stdout, stderr) = ok(&server, &[&["lock", "history", "-o", "json", "--query", query], more].concat());
        (serde_json::from_str::<Vec<serde_json::Value>>(&stdout).expect("an array").len(), stderr)
    };
    let (first, stderr) = list("order by n limit 3 count", &[]);
    assert!(first == 3 && stderr.contains("5 in all"), "{stderr}");
    let token = stderr.split('`').nth(1).expect("a page token");
    assert_eq!(list(&format!("order by n limit 3 count {token}"), &[]).0, 2);
    assert_eq!(list("limit 4", &["--all"]), (4, String::new()));
    assert_eq!(list("", &["--all"]), (5, String::new()));
}

#[test]
fn changes_and_spaces_can_be_listed_in_full() {
    let server = Server::willow(PROGRAM).expect("the server starts");
    for number in 0..22 {
        ok(&server, &["queue", "create", &format!("queue-{number}")]);
    }
    let (stdout, stderr) = ok(&server, &["changes", "--all"]);
    assert!(stdout.matches("queue-").count() == 22 && stderr.is_empty(), "{stdout}{stderr}");
    assert!(ok(&server, &["space", "list", "--all"]).0.contains("default"));
}
