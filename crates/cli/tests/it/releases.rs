//! What earlier versions have stored opens whole: their data directories, and their backups.
//!
//! `RECORD=NAME=/path/to/an/old/willow cargo test -p willow --test it releases::` records both with an old program. Never change what
//! a released one has written.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::Command,
};

use willow_harness::{Connection, Server};

const PROGRAM: &str = env!("CARGO_BIN_EXE_willow");
const TRACE: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
const ADDED: &[(&str, &str)] = &[
    ("/v1/limiter/rules", r#"{"name": "one", "key_values": {"repo": {"any": true}}, "limit": 7}"#),
    ("/v1/limiter/counters/increment", r#"{"key_values": {"repo": "willow"}, "amount": 5}"#),
    ("/v1/queues", r#"{"name": "builds"}"#),
    ("/v1/queues/builds/items", r#"{"key_values": {"job": "a", "number": 1}, "data": {"text": "é"}}"#),
    ("/v1/queues/builds/items", r#"{"key_values": {"job": "b"}, "data_base64": "AP8=", "content_type": "image/png"}"#),
    ("/v1/spaces", r#"{"name": "team"}"#),
    ("/v1/spaces/team/queues", r#"{"name": "mails"}"#),
];
/// The length of a segment of the log. It ends with zeros, which the recordings leave out.
const SEGMENT_BYTES: usize = 64 << 20;
/// Where items are added. Version 1 of the log has no traces.
const ITEMS: &str = "/v1/queues/builds/items";

fn call(server: &Server, method: &str, path: &str, body: &str) -> (u16, String) {
    let mut answer = Vec::new();
    let mut connection = Connection::open(server.address(), std::time::Duration::from_secs(60)).expect("a connection");
    let status = connection.call(method, path, body.as_bytes(), &mut answer).expect("an answer");
    (status, String::from_utf8(answer).expect("text"))
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a folder");
    for entry in fs::read_dir(from).expect("it can be read") {
        let (path, to) = entry.map(|entry| (entry.path(), to.join(entry.file_name()))).expect("it can be read");
        if path.is_dir() {
            copy(&path, &to);
        } else {
            fs::copy(&path, &to).expect("it can be copied");
        }
    }
}

/// Lets an old program store something, and keeps its data directory and a backup.
fn record(program: &Path, to: &Path) {
    let mut server = Server::willow(program).expect("the old server starts");
    for (path, body) in ADDED {
        let (status, answer) = call(&server, "POST", path, body);
        assert!(status < 300, "{path}: {answer}");
    }
    let traced = format!(r#"{{"key_values": {{"job": "c"}}, "data": 3, "traceparent": "{TRACE}"}}"#);
    let (_, answer) = call(&server, "POST", ITEMS, &traced);
    eprintln!("an item with a trace: {answer}");
    fs::create_dir_all(to).expect("a folder");
    let backup = to.join("backup").display().to_string();
    let saved =
        Command::new(program).args(["--server", &server.url(), "cluster", "backup", "--file", &backup]).status();
    assert!(saved.expect("the program runs").success());
    server.stop();
    copy(&server.dir().join("data"), &to.join("data"));
    for segment in segments(&to.join("data")) {
        let mut bytes = fs::read(&segment).expect("it can be read");
        assert_eq!(bytes.len(), SEGMENT_BYTES, "{}", segment.display());
        bytes.truncate(bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1));
        fs::write(segment, bytes).expect("it is shorter");
    }
}

fn segments(data: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(data.join("log")).expect("a data directory has a log");
    let paths = entries.map(|entry| entry.expect("it has a name").path());
    paths.filter(|path| path.extension().is_some_and(|extension| extension == "seg")).collect()
}

/// Puts a recorded data directory back as it was.
fn unpack(recorded: &Path, data: &Path) -> std::io::Result<()> {
    copy(recorded, data);
    let mut segments = segments(data).into_iter();
    segments.try_for_each(|segment| File::options().write(true).open(segment)?.set_len(SEGMENT_BYTES as u64))
}

/// Everything is there, whichever way it came.
fn check(server: &Server, release: &str) {
    let is_in = |method: &str, path: &str, body: &str, parts: &[&str]| {
        let (status, answer) = call(server, method, path, body);
        let answer = answer.replace(['\n', ' '], "");
        for part in parts {
            assert!(status == 200 && answer.contains(part), "{release}: {method} {path} lacks {part}: {answer}");
        }
    };
    is_in("GET", "/v1/limiter/rules/one", "", &[r#""limit":7"#]);
    let counter = r#"{"key_values": {"repo": "willow"}, "amount": 3}"#;
    let (status, answer) = call(server, "POST", "/v1/limiter/counters/increment", counter);
    assert_eq!(status, 409, "{release}: five of seven are used: {answer}");
    is_in("GET", "/v1/spaces/team/queues/mails", "", &[r#""name":"mails""#]);
    let items = [r#""data":{"text":"é"}"#, r#""data_base64":"AP8=""#, r#""content_type":"image/png""#, r#""number":1"#];
    is_in("POST", "/v1/queues/builds/dequeue", r#"{"max_items": 2}"#, &items);
    if release != "log-version-1" {
        let traced = [format!(r#""traceparent":"{TRACE}""#), r#""content_type":"application/json""#.to_owned()];
        is_in("POST", "/v1/queues/builds/dequeue", "{}", &traced.each_ref().map(String::as_str));
    }
}

#[test]
fn what_earlier_versions_have_stored_opens_whole() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/recorded");
    if let Ok(wanted) = std::env::var("RECORD") {
        let (name, program) = wanted.split_once('=').expect("NAME=PROGRAM");
        record(program.as_ref(), &folder.join(name));
    }
    let mut releases = 0;
    for release in fs::read_dir(&folder).expect("there are recordings") {
        let release = release.expect("it can be read");
        let name = release.file_name().into_string().expect("text");
        let server = |source: &str| {
            Server::start_willow(PROGRAM, |dir, address| {
                let data = dir.join("data");
                if source == "data" {
                    unpack(&release.path().join(source), &data)?;
                }
                let (data, backup) = (data.display().to_string(), release.path().join("backup").display().to_string());
                let (listen, restore) =
                    (address.to_string(), if source == "backup" { &["--restore", &backup][..] } else { &[] });
                let arguments =
                    ["server", "--data-dir", &data, "--listen", &listen].into_iter().chain(restore.iter().copied());
                Ok(arguments.map(str::to_owned).collect())
            })
        };
        for source in ["data", "backup"] {
            check(&server(source).expect("the server starts"), &name);
        }
        releases += 1;
    }
    assert!(releases >= 20, "there are recordings of versions 1, 2 and 5 to 22 of the log");
}
