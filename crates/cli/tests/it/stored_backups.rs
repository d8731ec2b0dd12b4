//! `willow cluster backup list`, `verify` and `fetch`, through a real server and directly.

use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};

use serde_json::{Value, json};
use willow_harness::{Cluster, ClusterOptions, Server};

use crate::import::{PROGRAM, call, ok, write};

/// An X25519 key from the tests of the `age` crate. The tests of `archive` use post-quantum keys.
const KEY: &str = "AGE-SECRET-KEY-1GQ9778VQXMMJVE8SK7J6VT8UJ4HDQAJUVSFCWCM02D8GEWQ72PVQ2Y5J33";

fn data(number: u32) -> Value {
    json!(format!("<{number:06}>").repeat(300))
}

/// A server with 50 items, and the id of its only backup.
fn backed_up(folder: &Path, location: &str, key: &str) -> (Server, String) {
    let mut server = Server::willow(PROGRAM).expect("the server starts");
    let rows: Vec<_> = (0..50).map(|n| json!({"key_values": {"n": n}, "data": data(n)}).to_string()).collect();
    ok(&server, &["queue", "create", "q"]);
    ok(&server, &["item", "import", "q", &write(folder, "items.jsonl", &rows.join("\n"))]);
    assert!(refusal(&server, &["list"]).contains("--backup-to"));

    server.kill().expect("it runs");
    let options = ["--backup-to", location, "--backup-key-file", key, "--backup-interval", "1h"];
    server.arguments().extend(options.map(str::to_owned));
    server.restart().expect("it starts");
    let began = Instant::now();
    loop {
        if let Some(backup) = list(&server, &[]).first() {
            let id = backup["id"].as_str().expect("an id").to_owned();
            return (server, id);
        }
        assert!(began.elapsed() < Duration::from_secs(120), "{}", server.log());
        std::thread::sleep(Duration::from_millis(100));
    }
}

fn list(server: &Server, options: &[&str]) -> Vec<Value> {
    let (listed, _) = ok(server, &[&["cluster", "backup", "list", "-o", "json"], options].concat());
    serde_json::from_str(&listed).expect("a list")
}

#[track_caller]
fn refusal(server: &Server, words: &[&str]) -> String {
    let (succeeds, stdout, stderr) = call(server, &[&["cluster", "backup"], words].concat());
    assert!(!succeeds, "{words:?}: {stdout}");
    stderr
}

#[test]
fn a_stored_backup_is_listed_verified_and_fetched_until_it_is_damaged() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = |name: &str| folder.path().join(name).display().to_string();
    let (location, key) = (path("backups"), write(folder.path(), "key", KEY));
    let (server, id) = backed_up(folder.path(), &location, &key);
    let direct = ["--from", &location, "--backup-key-file", &key];

    let listed = list(&server, &direct);
    assert_eq!(listed, list(&server, &[]));
    assert_eq!([&listed[0]["complete"], &listed[0]["encrypted"]], [true, true]);
    for (source, file) in [(&[][..], path("through")), (&direct, path("direct"))] {
        let (verified, _) = ok(&server, &[&["cluster", "backup", "verify"], source].concat());
        assert!(verified.contains(&format!("{id} is intact")), "{verified}");
        ok(&server, &[&["cluster", "backup", "fetch", &id, "--file", &file], source].concat());
        let too_early = refusal(&server, &[&["verify", "2001-01-01T00:00:00+01:00"], source].concat());
        assert!(too_early.contains(&format!("the oldest is {id}")), "{too_early}");
    }
    assert!(fs::read(path("through")).expect("a file") == fs::read(path("direct")).expect("a file"));
    let options = ClusterOptions { nodes: 1, restore: Some(path("direct").into()), ..ClusterOptions::default() };
    let mut restored = Cluster::with(PROGRAM, options).expect("the backup is restored");
    let (item, _) = ok(restored.node(0), &["item", "get", "q", "n=49", "-o", "json"]);
    assert_eq!(serde_json::from_str::<Value>(&item).expect("JSON")["data"], data(49));

    assert!(refusal(&server, &["verify", "--from", &location]).contains("give its key"));
    assert!(list(&server, &direct[..2])[0]["problem"].is_string());
    assert!(refusal(&server, &["list", "--from", &path("none")]).contains("does not exist"));

    let cluster = Path::new(&location).join(listed[0]["cluster"].as_str().expect("an id"));
    let packs = fs::read_dir(cluster.join("packs")).expect("packs").map(|pack| pack.expect("a pack").path());
    let pack = packs.max_by_key(|pack| pack.metadata().expect("a file").len()).expect("a pack");
    let mut bytes = fs::read(&pack).expect("a pack");
    bytes[400] ^= 1;
    fs::write(&pack, bytes).expect("a pack");
    for source in [&[][..], &direct] {
        let damaged = refusal(&server, &[&["verify"], source].concat());
        assert!(damaged.contains(&format!("{} is damaged", pack.display())), "{damaged}");
        refusal(&server, &[&["fetch", "--file", &path("damaged")], source].concat());
        assert!(!Path::new(&path("damaged")).exists());
    }
    fs::remove_file(&pack).expect("a pack");
    assert!(refusal(&server, &["verify"]).contains("BACKUP_UNREADABLE"));

    fs::rename(&location, path("away")).expect("a directory");
    fs::write(&location, "").expect("a file in its place");
    assert!(refusal(&server, &["list"]).contains("BACKUP_STORAGE_FAILED"));
}
