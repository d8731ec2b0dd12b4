//! Files, variables and standard input as people have them: empty by mistake, saved on Windows, or with quotes that were not removed.

use std::{
    io::Write as _,
    path::Path,
    process::{Command, Output, Stdio},
};

use willow_harness::Server;

const PROGRAM: &str = env!("CARGO_BIN_EXE_willow");

/// Runs a command with this standard input. Returns whether it succeeds, and what it writes to stdout and stderr.
fn run(mut command: Command, input: &[u8]) -> (bool, String, String) {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the program runs");
    // It may end before it has read everything.
    let _written = child.stdin.take().expect("a pipe").write_all(input);
    let Output { status, stdout, stderr } = child.wait_with_output().expect("it ends");
    let text = |bytes| String::from_utf8(bytes).expect("text");
    (status.success(), text(stdout), text(stderr))
}

/// `willow` with these words, for this server.
fn call(server: &Server, words: &[&str], input: &[u8]) -> (bool, String, String) {
    let mut command = Command::new(PROGRAM);
    command.args(["--server", &server.url()]).args(words);
    run(command, input)
}

#[track_caller]
fn ok(server: &Server, line: &str, input: &[u8]) -> String {
    let (succeeds, stdout, stderr) = call(server, &line.split(' ').collect::<Vec<_>>(), input);
    assert!(succeeds, "{line}: {stderr}");
    stdout
}

fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn failure_44_an_empty_file_selects_nothing() {
    let server = Server::willow(PROGRAM).expect("the server starts");
    ok(&server, "queue create q", b"");
    for job in 1..=3 {
        ok(&server, &format!("item enqueue q job={job}"), b"");
    }
    for line in [
        "item cancel q --query -",
        "item front q --query -",
        "item run-now q --query -",
        "item dequeue q --query -",
        "item work q --until-empty --query - -- true",
        "item list q -",
        "item list q - --json",
        "item keys q -",
        "queue cancel q --query -",
        "queue purge q --query -",
        "queue pause q --query -",
        "queue drain q --query -",
        "queue resume q --query -",
        "queue taint q --with a --query -",
        "dead-letter purge q --query -",
        "dead-letter redrive q --query -",
        "history count q -",
        "lock list -",
    ] {
        for empty in [&b""[..], b"\xef\xbb\xbf\r\n"] {
            let (succeeds, _, stderr) = call(&server, &line.split(' ').collect::<Vec<_>>(), empty);
            assert!(
                !succeeds && stderr.contains("standard input is empty; to select everything, write ''"),
                "{line}: {stderr}"
            );
        }
    }
    assert_eq!(ok(&server, "item dequeue q --query -", b"job = 2").lines().count(), 2, "a heading and an item");
    let (succeeds, stdout, stderr) = call(&server, &["item", "cancel", "q", "--query", ""], b"");
    assert!(succeeds && stdout.contains("items  3"), "{stdout}{stderr}");
}

#[test]
fn files_of_windows_are_read_like_others() {
    let server = Server::willow(PROGRAM).expect("the server starts");
    ok(&server, "queue create q", b"");
    let saved = |text: &str| [format!("\u{feff}{text}").into_bytes(), utf16(text)];
    for (number, items) in saved("{\"key_values\":{\"a\":1}}\r\n{\"key_values\":{\"a\":2}}\r\n").iter().enumerate() {
        ok(&server, "item enqueue-batch q", items);
        assert_eq!(ok(&server, "item list q", b"").lines().count(), 1 + 2 * (number + 1));
    }
    for query in saved("a = 2\r\n") {
        assert_eq!(ok(&server, "item list q -", &query).lines().count(), 3);
    }
    for (number, data) in saved("{\"größe\": 1}").iter().enumerate() {
        ok(&server, &format!("item enqueue q b={number} --data -"), data);
        let item = ok(&server, "item dequeue q --query -", format!("b = {number}").as_bytes());
        assert!(item.contains("größe"), "{item}");
    }
}

/// Whether a server starts with this variable, and what it writes.
fn start_with(folder: &Path, variable: &str, value: &str) -> (bool, String) {
    let mut command = Command::new(PROGRAM);
    command.current_dir(folder).arg("server").env("WILLOW_SERVER_LISTEN", "127.0.0.1:0").env(variable, value);
    let (succeeds, _, stderr) = run(command, b"");
    (succeeds, stderr)
}

#[test]
fn failure_45_settings_that_mean_another_folder_are_refused() {
    let folder = tempfile::tempdir().expect("a folder");
    let config = |text: &str| {
        let path = folder.path().join("willow.toml");
        std::fs::write(&path, text).expect("a file");
        path.display().to_string()
    };
    for (variable, value, says) in [
        ("WILLOW_SERVER_DATA_DIR", "\"/var/lib/willow\"", "the variable WILLOW_SERVER_DATA_DIR: it has quotes"),
        ("WILLOW_SERVER_DATA_DIR", "data\r", "Windows line endings"),
        ("WILLOW_SERVER_DATA_DIR", "data ", "ends with a space"),
        ("WILLOW_SERVER_DATA_DIR", "~/willow", "only a shell expands ~"),
        ("WILLOW_SERVER_MAX_REQUESTS", "\"5000\"", "it has quotes"),
        ("WILLOW_SERVER_LISEN", "127.0.0.1:0", "did you mean listen?"),
        ("WILLOW_SERVER_BOOTSTRAP", "perhaps", "neither true nor false"),
        ("WILLOW_SERVER_LISTEN", "localhost", "write an address and a port"),
        ("WILLOW_SERVER_CONFIG", config("data_dir = \"~/willow\"").as_str(), "only a shell expands ~"),
    ] {
        let (succeeds, stderr) = start_with(folder.path(), variable, value);
        assert!(!succeeds && stderr.contains(says), "{variable}={value:?}: {stderr}");
    }
    for (text, says) in
        [("lisen = \"a\"", "did you mean listen?"), ("max_requests = \"many\"", "max_requests: invalid type")]
    {
        let (succeeds, stderr) = start_with(folder.path(), "WILLOW_SERVER_CONFIG", &config(text));
        assert!(!succeeds && stderr.contains(says) && stderr.contains("willow.toml"), "{text}: {stderr}");
    }
    assert_eq!(std::fs::read_dir(folder.path()).expect("a folder").count(), 1, "no other folder was made");
}

#[test]
fn a_settings_file_can_name_hosts_and_the_format_of_the_log() {
    let server = Server::start(PROGRAM, |dir, address| {
        let (config, data) = (dir.join("willow.toml"), dir.join("data"));
        let text =
            format!("data_dir = {data:?}\r\nlisten = \"localhost:{}\"\r\nlog_format = \"json\"\r\n", address.port());
        std::fs::write(&config, utf16(&text))?;
        Ok(vec!["server".to_owned(), "--config".to_owned(), config.display().to_string()])
    });
    let server = server.expect("the server starts");
    ok(&server, "queue list", b"");
    assert!(server.log().lines().any(|line| line.starts_with('{') && line.contains("listening")), "{}", server.log());
}
