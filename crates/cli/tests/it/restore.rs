//! `willow cluster restore` and `willow server --restore`, with the real program.

use std::{
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use serde_json::{Value, json};
use willow_harness::Server;

const WILLOW: &str = env!("CARGO_BIN_EXE_willow");

/// A server with these further options.
fn start(options: &[&str]) -> Server {
    let server = Server::start_willow(WILLOW, |dir, address| {
        let (data, audit) = (dir.join("data").display().to_string(), dir.join("audit").display().to_string());
        let own = ["server", "--data-dir", &data, "--audit-log", &audit, "--listen", &address.to_string()];
        Ok(own.iter().chain(options).map(|option| (*option).to_owned()).collect())
    });
    server.expect("the server starts")
}

/// Runs the words of `command`. Returns stdout as JSON, or else stderr.
fn willow(server: &Server, token: &str, command: &str) -> Result<Value, String> {
    let mut willow = Command::new(WILLOW);
    willow.args(["--server", &server.url(), "--output", "json"]).env("WILLOW_TOKEN", token).args(command.split(' '));
    let output = willow.output().expect("it runs");
    match output.status.success() {
        true => Ok(serde_json::from_slice(&output.stdout).unwrap_or_default()),
        false => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
    }
}

#[track_caller]
fn ok(server: &Server, command: &str) -> Value {
    willow(server, "", command).expect(command)
}

fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while !is_so() {
        assert!(Instant::now() < deadline, "{what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// The data of the items in the queue `q`, sorted.
fn data(server: &Server, space: &str) -> Vec<u64> {
    let items = ok(server, &format!("--space {space} item list q --data --all"));
    let mut data: Vec<_> = items.as_array().expect("a list").iter().filter_map(|item| item["data"].as_u64()).collect();
    data.sort_unstable();
    data
}

/// The partitioned space `shop`. Its queue `q` has an item for each tenant from 1 to 6, with that number as its data.
fn fill(server: &Server) {
    ok(server, "space create shop --partition-by tenant --partitions 2");
    ok(server, "--space shop queue create q");
    for tenant in 1..=6 {
        ok(server, &format!("--space shop item enqueue q tenant={tenant} --data {tenant}"));
    }
}

fn back_up(server: &Server, name: &str) -> String {
    let file = server.dir().join(name).display().to_string();
    ok(server, &format!("cluster backup --file {file}"));
    file
}

fn has_temporary_files(data_dir: &Path) -> bool {
    let mut entries = std::fs::read_dir(data_dir).expect("it exists").flatten();
    entries.any(|entry| entry.file_name().to_string_lossy().starts_with("restore-"))
}

#[test]
fn an_uploaded_backup_is_restored_with_the_permission_and_audited() {
    let server = start(&[]);
    fill(&server);
    let file = back_up(&server, "backup");
    let token_of = |token: &str, command: &str| {
        willow(&server, token, command).expect(command)["token"].as_str().expect("a token").to_owned()
    };
    let admin = token_of("", "access create ann --allow admin");
    let restorer = token_of(&admin, "access create bob --allow cluster.manage");
    let backer = token_of(&admin, "access create cron --allow cluster.backup");
    let restore = |token: &str, options: &str| willow(&server, token, &format!("cluster restore {options}"));
    let damaged = server.dir().join("damaged");
    std::fs::write(&damaged, &std::fs::read(&file).unwrap()[..100]).unwrap();
    for (token, options, expected) in [
        (&backer, format!("--file {file} --space shop --as old"), "permission cluster.manage"),
        (&restorer, "--backup latest --space shop --as old".to_owned(), "permission cluster.backup"),
        (&admin, "--backup latest --space shop --as old".to_owned(), "--backup-to"),
        (&admin, format!("--file {file} --space shop"), "there is already a space shop"),
        (&admin, format!("--file {file} --space shp"), "no space shp, only default, shop"),
        (&admin, format!("--file {file} --space shop/1 --as old"), "shop/1 is a partition"),
        (&admin, format!("--file {} --space shop --as old", damaged.display()), "it is truncated"),
        (&admin, format!("--file {file}.gone --space shop --as old"), "backup.gone: No such file"),
    ] {
        let error = restore(token, &options).unwrap_err();
        assert!(error.contains(expected), "{options}: {error}");
    }
    assert_eq!(restore(&restorer, &format!("--file {file} --space shop --as old")).unwrap()["name"], "old");
    let queue = willow(&server, &admin, "--space old queue get q").unwrap();
    assert_eq!(queue["counts"]["waiting"], 6);
    assert!(!has_temporary_files(&server.dir().join("data")));
    until("the audit log has it", || {
        let log = std::fs::read_to_string(server.dir().join("audit")).unwrap_or_default();
        let mut entries = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        entries.any(|entry| entry["by"] == "bob" && entry["path"] == "/v1/spaces/old" && entry["status"] == 201)
    });
}

#[test]
fn a_purge_is_undone_once_and_finished_items_stay_finished() {
    let server = start(&[]);
    fill(&server);
    let run = |command: &str| ok(&server, &format!("--space shop {command}"));
    let older = back_up(&server, "older");
    run("item enqueue q tenant=7 --data 7 --updatable true");
    let file = back_up(&server, "backup");
    run("item work q --query tenant=1 --until-empty -- true");
    run("item cancel q tenant=2");
    run("queue purge q --query tenant!=3");
    run("item enqueue q tenant=7 --data 8 --updatable true");
    let merge = |file: &str, more: &str| {
        let counts = ok(&server, &format!("cluster restore --file {file} --space shop --queue q{more}"));
        json!(["added", "still_in_queue", "added_earlier", "finished_since", "cancelled_since"].map(|it| &counts[it]))
    };
    assert_eq!(merge(&older, " --dry-run"), json!([3, 1, 0, 1, 1]));
    assert_eq!(data(&server, "shop"), [3, 8]);
    assert_eq!(merge(&file, ""), json!([3, 1, 0, 1, 1]));
    assert_eq!(data(&server, "shop"), [3, 4, 5, 6, 8]);

    // One copy finishes, and one is purged again. Another backup must recognize both.
    run("item work q --query tenant=4 --until-empty -- true");
    run("queue purge q --query tenant=5");
    assert_eq!(merge(&older, " --include-cancelled"), json!([2, 1, 2, 1, 0]));
    assert_eq!(data(&server, "shop"), [2, 3, 5, 6, 8]);
    assert_eq!(merge(&older, "")[0], 0);
    until("the temporary spaces are gone", || !ok(&server, "space list").to_string().contains("restore-"));

    // A merge that is killed leaves its copy, and an erasure must not pass over that.
    ok(&server, &format!("cluster restore --file {file} --space shop --as restore-1798722751532015"));
    let error = willow(&server, "", "space erase shop --where tenant=3").unwrap_err();
    assert!(error.contains("willow space delete restore-1798722751532015"), "{error}");
    ok(&server, "space delete restore-1798722751532015");
    ok(&server, "space erase shop --where tenant=3");
}

#[test]
fn a_space_and_a_cluster_are_restored_from_the_storage() {
    let storage = tempfile::tempdir().unwrap();
    let storage = storage.path().to_str().unwrap();
    let server = start(&["--backup-to", storage, "--backup-interval", "1s"]);
    fill(&server);
    let mut copies = (0..).map(|number| format!("copy-{number}"));
    let mut backup = Value::Null;
    until("a backup has all items", || {
        let name = copies.next().unwrap();
        let restored = willow(&server, "", &format!("cluster restore --backup latest --space shop --as {name}"));
        backup = restored.map(|restored| restored["backup"].clone()).unwrap_or_default();
        let queue = willow(&server, "", &format!("--space {name} queue get q"));
        queue.is_ok_and(|queue| queue["counts"]["waiting"] == 6)
    });
    ok(&server, "--space shop queue purge q");
    let restored = start(&["--restore", storage, "--backup", backup.as_str().expect("an id")]);
    assert_eq!(data(&restored, "shop"), [1, 2, 3, 4, 5, 6]);
    assert!(!has_temporary_files(&restored.dir().join("data")));
    let file = back_up(&server, "purged");
    let combined = start(&["--restore", &file, "--restore", storage, "--backup", backup.as_str().expect("an id")]);
    assert!(data(&combined, "shop").is_empty(), "the file is newer");
}
