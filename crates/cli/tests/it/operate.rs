//! What an operator does with a running server: rotate its logs, change its settings, give it fewer files than it wants.

use std::{
    fs,
    io::Read as _,
    net::TcpStream,
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use willow_harness::{Connection, Server};

const PROGRAM: &str = env!("CARGO_BIN_EXE_willow");
/// Long enough for anything that happens at all, on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

#[track_caller]
fn wait_until(what: &str, is_so: impl Fn() -> bool) {
    let start_time = Instant::now();
    while !is_so() {
        assert!(start_time.elapsed() < PATIENCE, "{what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn connect(server: &Server) -> Connection {
    Connection::open(server.address(), PATIENCE).expect("a connection")
}

fn create_queue(connection: &mut Connection, name: &str) {
    let body = format!("{{\"name\": \"{name}\"}}");
    let status = connection.call("POST", "/v1/queues", body.as_bytes(), &mut Vec::new());
    assert_eq!(status.expect("an answer"), 201);
}

/// The value of a metric without labels.
fn metric(server: &Server, name: &str) -> u64 {
    let mut text = Vec::new();
    connect(server).call("GET", "/metrics", b"", &mut text).expect("an answer");
    let text = String::from_utf8(text).expect("text");
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')).expect("the metric");
    value.parse().expect("a number")
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// Does what `logrotate` does by default: it renames the file, and creates a new one.
fn rotate(file: &Path) {
    fs::rename(file, file.with_extension("1")).expect("renamed");
    fs::write(file, "").expect("created");
}

#[test]
fn failure_46_a_hangup_opens_the_logs_again_and_reads_the_settings() {
    let server = Server::start_willow(PROGRAM, |dir, address| {
        let file = |name: &str| dir.join(name).display().to_string();
        fs::write(dir.join("willow.toml"), "max_connections = 500\n")?;
        let (listen, data) = (address.to_string(), file("data"));
        let arguments = ["server", "--listen", &listen, "--data-dir", &data, "--config", &file("willow.toml")];
        let logs = ["--audit-log", &file("audit.log"), "--log-file", &file("server.log")];
        Ok(arguments.into_iter().chain(logs).map(str::to_owned).collect())
    });
    let mut server = server.expect("the server starts");
    let [audit, log, config] = ["audit.log", "server.log", "willow.toml"].map(|name| server.dir().join(name));
    let mut calls = connect(&server);
    create_queue(&mut calls, "first");
    wait_until("the audit log names the queue", || read(&audit).contains("\"detail\":\"first\""));
    assert!(read(&log).contains("listening"));
    assert_eq!(metric(&server, "willow_http_connections_limit"), 500);

    rotate(&audit);
    rotate(&log);
    fs::write(&config, "max_connections = 400\ndata_dir = \"other\"\nlisten = \"127.0.0.1:1\"\n").expect("written");
    let hangup = Command::new("kill").args(["-HUP", &server.id().to_string()]).status();
    assert!(hangup.expect("kill runs").success());
    // The options override the file, so nothing needs a restart.
    wait_until("the new log says so", || read(&log).contains("the settings were reloaded"));
    assert_eq!(metric(&server, "willow_http_connections_limit"), 400);
    create_queue(&mut calls, "second");
    wait_until("the new audit log has the next line", || read(&audit).contains("\"detail\":\"second\""));
    assert!(read(&audit.with_extension("1")).contains("first") && read(&log.with_extension("1")).contains("listening"));

    // Without a signal, too.
    fs::remove_file(&audit).expect("removed");
    create_queue(&mut calls, "third");
    wait_until("there is a new audit log", || read(&audit).contains("\"detail\":\"third\""));
    fs::write(&config, "max_connections = 0\n").expect("written");
    Command::new("kill").args(["-HUP", &server.id().to_string()]).status().expect("kill runs");
    wait_until("the log names the mistake", || read(&log).contains("max_connections: it must be at least 1"));
    assert_eq!(metric(&server, "willow_http_connections_limit"), 400);
    assert!(server.is_running().expect("a process"));
}

/// A server in a shell with this limit.
fn limited(ulimit: &str) -> Server {
    let server = Server::start_willow("sh", |dir, address| {
        let data = dir.join("data").display().to_string();
        // Connections without a request stay open.
        let script = format!(
            "ulimit {ulimit} && WILLOW_SERVER_HEADER_TIMEOUT_MS=600000 exec \"$0\" server --listen {address} --data-dir {data}"
        );
        Ok(vec!["-c".to_owned(), script, PROGRAM.to_owned()])
    });
    server.expect("the server starts")
}

#[test]
fn the_soft_limit_on_open_files_does_not_matter() {
    let server = limited("-S -n 300");
    assert!(metric(&server, "process_max_fds") > 300);
    assert!(metric(&server, "willow_http_connections_limit") > 300);
}

#[test]
fn failure_43_connections_leave_files_for_everything_else() {
    let server = limited("-n 256");
    let mut old = connect(&server);
    create_queue(&mut old, "first");
    let allowed = metric(&server, "willow_http_connections_limit");
    assert!((64..256 - 128).contains(&allowed), "{allowed}");
    let connections: Vec<TcpStream> =
        (0..300).map(|_| TcpStream::connect(server.address()).expect("a connection")).collect();
    wait_until("the response names the limit", || {
        // The server has 32 spare connections for probes, and frees each after 5 s. These take them all.
        let _spare: Vec<_> = (0..32).map(|_| TcpStream::connect(server.address()).expect("a connection")).collect();
        let mut refused = TcpStream::connect(server.address()).expect("a connection");
        let mut answer = String::new();
        // The server responds without a request. If it closed the connection with one unread, we would see only a reset.
        refused.set_read_timeout(Some(PATIENCE)).expect("a socket");
        let is_read = refused.read_to_string(&mut answer).is_ok();
        is_read && answer.starts_with("HTTP/1.1 503 ") && answer.contains("256 open files")
    });
    create_queue(&mut old, "second");
    let open = fs::read_dir(format!("/proc/{}/fd", server.id())).expect("Linux").count();
    assert!(open < 256 - 64, "{open} files are open");
    drop(connections);
    wait_until("there is capacity again", || {
        let mut connection = connect(&server);
        connection.call("GET", "/v1/queues/first", b"", &mut Vec::new()).is_ok_and(|status| status == 200)
    });
}
