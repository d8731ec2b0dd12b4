//! Access control, as people use it: the program and a real server, mostly over TLS.

use std::{
    io::{Read as _, Write as _},
    net::{Ipv4Addr, TcpListener, TcpStream},
    os::unix::fs::PermissionsExt as _,
    path::PathBuf,
    process::{Command, Output, Stdio},
    time::{Duration, Instant},
};

use tempfile::TempDir;
use willow_api::access::CreateTokenRequest;
use willow_client::{Client, Options, Pem, Token};
use willow_harness::{Cluster, ClusterOptions, Server, private_address};

const PROGRAM: &str = env!("CARGO_BIN_EXE_willow");
/// Long enough for anything that ends at all, on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);
/// The exit code for callers who may not do something.
const NOT_ALLOWED: Option<i32> = Some(7);

/// A user with a home folder, and a server.
struct User {
    home: TempDir,
    server: Server,
}

/// What a command has done.
#[derive(Debug)]
struct Done {
    code: Option<i32>,
    stdout: String,
    stderr: String,
}

impl User {
    /// The server has a certificate. With the host `0.0.0.0`, others can reach it.
    fn start(host: &str) -> Self {
        Self::start_with(host, &[])
    }

    fn start_with(host: &str, more: &[&str]) -> Self {
        let home = tempfile::tempdir().expect("a folder");
        let certs = home.path().join("certs").display().to_string();
        let made = Command::new(PROGRAM).args(["tls", "server", &certs, "--host", "127.0.0.1"]).output();
        assert!(made.expect("the program runs").status.success());
        let server = Server::start(PROGRAM, |dir, address| {
            let (data, listen) = (dir.join("data").display().to_string(), format!("{host}:{}", address.port()));
            let (certificate, key) = (format!("{certs}/server/server.pem"), format!("{certs}/server/server.key"));
            let tls = ["--tls-cert", &certificate, "--tls-key", &key];
            let arguments = [&["server", "--data-dir", &data, "--listen", &listen][..], &tls, more].concat();
            Ok(arguments.into_iter().map(str::to_owned).collect())
        });
        Self { home, server: server.expect("the server starts") }
    }

    fn url(&self) -> String {
        format!("https://{}", self.server.address())
    }

    fn ca(&self) -> PathBuf {
        self.home.path().join("certs/tls-ca.pem")
    }

    fn data_dir(&self) -> PathBuf {
        self.server.dir().join("data")
    }

    /// `willow` with these arguments, and `input` on standard input. Files are in the home folder.
    fn run(&self, line: &str, input: &str, variables: &[(&str, &str)]) -> Done {
        let mut command = Command::new(PROGRAM);
        for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("WILLOW_")) {
            command.env_remove(name);
        }
        command.env("XDG_CONFIG_HOME", self.home.path()).envs(variables.iter().copied());
        command.args(line.split(' ')).current_dir(self.home.path());
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut program = command.spawn().expect("the program runs");
        // A program that reads nothing may have ended already.
        let _read = program.stdin.take().expect("piped").write_all(input.as_bytes());
        let Output { status, stdout, stderr } = program.wait_with_output().expect("it ends");
        let text = |bytes| String::from_utf8(bytes).expect("text");
        Done { code: status.code(), stdout: text(stdout), stderr: text(stderr) }
    }

    /// What a command that succeeds writes to stdout.
    #[track_caller]
    fn ok(&self, line: &str) -> String {
        let done = self.run(line, "", &[]);
        assert_eq!(done.code, Some(0), "{line}: {done:?}");
        done.stdout
    }

    /// The exit code of a command, and what it writes to stderr.
    #[track_caller]
    fn fails(&self, line: &str, code: Option<i32>, says: &str) {
        let done = self.run(line, "", &[]);
        assert!(done.code == code && done.stderr.contains(says), "{line}: {done:?}");
    }

    /// Logs in with a token.
    fn log_in(&self, token: &str) -> Done {
        self.run(&format!("login --server {} --ca-file {}", self.url(), self.ca().display()), token, &[])
    }

    /// Creates the first administrator of an open server, logs in, and returns the token.
    fn begin(&self) -> String {
        let connection = format!("--server {} --ca-file {}", self.url(), self.ca().display());
        let token = self.ok(&format!("access create ops --allow admin {connection}"));
        assert_eq!(self.log_in(&token).code, Some(0));
        token.trim().to_owned()
    }
}

/// Tries it until it succeeds.
#[track_caller]
fn until(mut is_done: impl FnMut() -> bool) {
    let start_time = Instant::now();
    while !is_done() {
        assert!(start_time.elapsed() < PATIENCE, "this takes too long");
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn the_first_administrator_of_a_new_cluster_is_on_its_disk() {
    let user = User::start("0.0.0.0");
    let file = user.data_dir().join("admin-token");
    until(|| user.server.log().contains(&format!("willow login < {}", file.display())));
    let open = user.run(&format!("queue list --server {} --ca-file certs/tls-ca.pem", user.url()), "", &[]);
    assert_eq!(open.code, NOT_ALLOWED, "{open:?}");
    let token = std::fs::read_to_string(&file).expect("a token");
    assert!(!user.server.log().contains(token.trim()), "the log has the path, and not the token");
    until(|| user.log_in(&token).code == Some(0));
    assert!(user.ok("access list").contains("admin"));
}

/// Otherwise, an operator has to fetch a file from the disk of one of the nodes.
#[test]
fn an_operator_can_choose_the_token_of_the_first_administrator() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("token").display().to_string();
    let token = "0123456789abcdef0123456789abcdef";
    std::fs::write(&file, format!("{token}\n")).expect("written");
    let user = User::start_with("0.0.0.0", &["--admin-token-file", &file]);
    until(|| user.log_in(token).code == Some(0));
    assert!(user.ok("access list").contains("admin"));
    assert!(!user.data_dir().join("admin-token").exists(), "there is no other token");

    std::fs::write(&file, "secret").expect("written");
    let data = folder.path().join("data").display().to_string();
    user.fails(
        &format!("server --data-dir {data} --listen 127.0.0.1:0 --admin-token-file {file}"),
        Some(1),
        "32 characters",
    );
}

/// In Kubernetes, for example, all nodes start with the same settings, at the same time.
#[test]
fn nodes_with_the_same_settings_form_one_cluster_with_one_administrator() {
    let peers: Vec<_> = (0..3).map(|_| private_address().expect("an address").to_string()).collect();
    let start = |peer: &String| {
        Server::launch_at(PROGRAM, private_address()?, |dir, address| {
            let (data, listen) = (dir.join("data").display().to_string(), address.to_string());
            let server = ["server", "--data-dir", &data, "--listen", &listen, "--tls-at-proxy", "--bootstrap"];
            let node = ["--peer-insecure", "--peer-listen", peer, "--join", &peers.join(",")];
            Ok([&server[..], &node].concat().into_iter().map(str::to_owned).collect())
        })
    };
    let mut nodes: Vec<_> = peers.iter().map(|peer| start(peer).expect("it starts")).collect();
    nodes.iter_mut().for_each(|node| node.wait_until_it_listens().expect("it belongs to a cluster"));
    let tokens: Vec<_> =
        nodes.iter().map(|node| node.dir().join("data/admin-token")).filter(|file| file.exists()).collect();
    let [token] = &tokens[..] else { panic!("{tokens:?}") };
    let first = std::fs::read_to_string(token).expect("a token");
    let status = |node: &Server| {
        let mut status = Command::new(PROGRAM);
        let server = ["--server", &node.url()];
        status.args(["cluster", "status", "--output", "json"]).args(server).env("WILLOW_TOKEN", first.trim());
        let Output { stdout, .. } = status.output().expect("the program runs");
        serde_json::from_slice::<serde_json::Value>(&stdout).unwrap_or_default()
    };
    let are_ready = |status: &serde_json::Value| {
        let nodes = status["nodes"].as_array().into_iter().flatten();
        nodes.filter(|node| node["health"] == "ready").count() == 3
    };
    // The cluster outlives the loss of a node only if all three vote.
    let all_vote = |status: &serde_json::Value| {
        let groups = status["groups"].as_array().map(Vec::as_slice).unwrap_or_default();
        !groups.is_empty() && groups.iter().all(|group| group["voters"].as_array().is_some_and(|ids| ids.len() == 3))
    };
    until(|| nodes.iter().map(status).all(|status| are_ready(&status) && all_vote(&status)));

    // The node that has created the cluster loses its disk. It joins, and all tokens stay valid.
    let founder = nodes.iter_mut().find(|node| token.starts_with(node.dir())).expect("one of them");
    founder.kill().expect("it runs");
    std::fs::remove_dir_all(founder.dir().join("data")).expect("removed");
    founder.relaunch().expect("it starts");
    founder.wait_until_it_listens().expect("it joins");
    until(|| are_ready(&status(founder)));
    assert!(!token.exists(), "there is no second administrator");
}

#[test]
fn failure_212_a_wait_on_a_paused_node_gets_nothing_after_access_control_is_enabled() {
    let mut cluster = Cluster::start(PROGRAM).expect("three nodes");
    let leader = cluster.leader().expect("one leads");
    let (paused, url) = ((leader + 1) % 3, cluster.url(leader));
    let willow = |line: &str, token: &str| {
        let mut command = Command::new(PROGRAM);
        let output = command.args(["--server", &url]).args(line.split(' ')).env("WILLOW_TOKEN", token).output();
        let Output { status, stdout, stderr } = output.expect("the program runs");
        assert!(status.success(), "{line}: {}", String::from_utf8_lossy(&stderr));
        String::from_utf8(stdout).expect("text")
    };
    let queue =
        |token| serde_json::from_str::<serde_json::Value>(&willow("queue get q --output json", token)).expect("JSON");
    willow("queue create q", "");
    let mut waiting = TcpStream::connect(cluster.address(paused)).expect("it listens");
    let body = r#"{"wait_ms":300000}"#;
    let headers = format!(
        "host: localhost\r\nconnection: close\r\ncontent-type: application/json\r\ncontent-length: {}",
        body.len()
    );
    write!(waiting, "POST /v1/queues/q/dequeue HTTP/1.1\r\n{headers}\r\n\r\n{body}").expect("sent");
    until(|| queue("").to_string().contains(r#""consumers_waiting":1"#));

    cluster.node(paused).pause().expect("it runs");
    let token = willow("access create root --allow admin", "");
    willow("item enqueue q tenant=a", token.trim());
    cluster.node(paused).resume().expect("it runs");
    let mut response = String::new();
    waiting.set_read_timeout(Some(PATIENCE)).and_then(|()| waiting.read_to_string(&mut response)).expect("a response");
    assert!(response.starts_with("HTTP/1.1 503"), "{response}");
    until(|| queue(token.trim())["counts"]["waiting"] == 1);
}

#[test]
fn failure_221_the_majority_of_an_isolated_space_serves_reads_without_the_catalogue() {
    let mut cluster = Cluster::with(PROGRAM, ClusterOptions { nodes: 5, ..Default::default() }).expect("five nodes");
    let (url, ids) = (cluster.url(0), [0, 1, 2].map(|node| cluster.id(node).expect("an id")));
    let willow = |line: &str, token: &str| {
        let mut command = Command::new(PROGRAM);
        command.args(["--server", &url]).args(line.split(' ')).env("WILLOW_TOKEN", token.trim());
        let Output { status, stdout, .. } = command.output().expect("the program runs");
        status.success().then(|| String::from_utf8(stdout).expect("text"))
    };
    let [a, b, c] = ids;
    for line in ["space create team", &format!("space isolate team --nodes {a},{b},{c}"), "--space team queue create q"]
    {
        willow(line, "").expect(line);
    }
    let token = willow("access create root --allow admin", "").expect("a token");
    let reads = || willow("--space team queue get q", &token).is_some();
    until(reads);
    for node in 2..5 {
        cluster.node(node).kill().expect("it runs");
    }
    until(|| willow("--timeout 3s queue create shared", &token).is_none());
    until(reads);
}

#[test]
fn a_worker_may_do_what_it_was_granted_until_its_token_is_revoked() {
    let user = User::start("127.0.0.1");
    user.begin();
    let token = user.home.path().join("pay.token");
    // A query has spaces, so it cannot be on such a line.
    let create = ["access", "create", "pay", "--allow", "worker", "--where", "team = \"payments\"", "--file"];
    let mut command = Command::new(PROGRAM);
    command.args(create).arg(&token).env("XDG_CONFIG_HOME", user.home.path());
    let Output { status, stdout, .. } = command.output().expect("the program runs");
    assert!(status.success() && stdout.is_empty(), "the token is only in the file");
    assert_eq!(std::fs::metadata(&token).expect("a file").permissions().mode() & 0o777, 0o600);
    user.fails("access create other --allow worker --file pay.token", Some(2), "already exists");

    user.ok("--token-file pay.token lock acquire team=payments a=b");
    user.fails("--token-file pay.token lock acquire team=web", NOT_ALLOWED, "team = \"payments\"");
    user.fails("--token-file pay.token access create me --allow admin", NOT_ALLOWED, "access.manage");
    assert!(user.ok("--token-file pay.token access can locks.use team=payments").starts_with("yes: "));
    let no = user.run("access can locks.use team=web --identity pay", "", &[]);
    assert!(no.code == Some(1) && no.stdout.starts_with("no: "), "{no:?}");

    user.ok("access grant pay --allow items.add --queue builds");
    assert!(user.ok("access can items.add --queue builds --identity pay").starts_with("yes: "));
    user.ok("access update pay --calls-per-second 100");
    assert!(user.ok("access get pay").contains("token, expires in 89 days"));
    user.fails("access get nobody", Some(4), "nobody");
    let listed = user.ok("access list");
    assert!(listed.contains("items.add for queue builds") && listed.contains("100"), "{listed}");

    user.ok("access create ci --allow locks.use,reserved_keys.set --reserved-key _ci_ --file ci.token");
    user.ok("--token-file ci.token lock acquire _ci_run=5");
    user.fails("--token-file ci.token lock acquire _tenant=a", NOT_ALLOWED, "reserved_keys.set");

    user.ok("access revoke pay");
    user.fails("--token-file pay.token lock list", NOT_ALLOWED, "not valid");
    user.ok("access delete pay");
    user.fails("access revoke pay", Some(4), "pay");
}

#[test]
fn the_owner_of_the_disk_can_recover_access() {
    let user = User::start("127.0.0.1");
    user.begin();
    let file = user.ok(&format!("access recover --data-dir {}", user.data_dir().display()));
    let token = std::fs::read_to_string(file.trim()).expect("a token");
    assert_eq!(user.log_in(&token).code, Some(0));
    assert!(user.ok("access list").contains("recovered"));

    // Now this is the only administrator, and its token is lost, too.
    user.ok("access delete ops");
    let file = user.ok(&format!("access recover --data-dir {}", user.data_dir().display()));
    let new = std::fs::read_to_string(file.trim()).expect("a token");
    assert_eq!(user.log_in(&new).code, Some(0));
    assert!(new != token && user.log_in(&token).code != Some(0), "only the new token counts");
}

/// The first request that arrives, and nothing is answered.
fn first_request(listener: &TcpListener) -> String {
    let (mut stream, _) = listener.accept().expect("a caller");
    let mut request = [0; 4096];
    let length = stream.read(&mut request).expect("a request");
    String::from_utf8_lossy(&request[..length]).to_lowercase()
}

#[test]
fn a_context_has_a_server_and_keeps_its_token_from_others() {
    let user = User::start("127.0.0.1");
    let token = user.begin();
    let file = std::fs::metadata(user.home.path().join("willow/contexts.toml")).expect("a file");
    assert_eq!(file.permissions().mode() & 0o777, 0o600);
    let listed = user.ok("context list") + &user.ok("context list --output json");
    assert!(listed.contains(&user.url()) && !listed.contains(&token), "{listed}");

    let other = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("an address");
    let url = format!("http://{}", other.local_addr().expect("an address"));
    let reached = std::thread::spawn(move || first_request(&other));
    let done = user.run("queue list", "", &[("WILLOW_SERVER", &url)]);
    let request = reached.join().expect("a request");
    assert!(done.code == Some(5) && !request.contains("authorization"), "{done:?} {request}");

    let unused = format!("http://{}", private_address().expect("an address"));
    let elsewhere = [("WILLOW_SERVER", &*unused), ("WILLOW_TOKEN", "wrong")];
    let name = user.server.address().to_string();
    assert_eq!(user.run("queue list", "", &elsewhere).code, Some(5), "the environment overrides the context in use");
    let done = user.run(&format!("context use {name}"), "", &elsewhere);
    assert!(done.stderr.contains("WILLOW_SERVER is set") && done.stderr.contains("WILLOW_TOKEN is set"), "{done:?}");
    let done = user.run(&format!("queue list --context {name}"), "", &elsewhere);
    assert_eq!(done.code, Some(0), "--context overrides the environment: {done:?}");

    assert_eq!(user.log_in("wrong").code, NOT_ALLOWED);
    user.ok("queue list");
    user.ok(&format!("context delete {name}"));
    user.fails(&format!("context use {name}"), Some(2), "willow login");
}

#[tokio::test]
async fn a_client_uses_the_new_token_as_soon_as_it_is_in_the_file() {
    let user = User::start("127.0.0.1");
    let file = user.home.path().join("token");
    std::fs::write(&file, user.begin()).expect("a file");
    let options = || Options { ca: Some(Pem::File(user.ca())), ..Options::default() };
    let client = Client::with_options(&user.url(), Options { token: Some(Token::File(file.clone())), ..options() });
    let client = client.expect("a client");
    let request = CreateTokenRequest { expires_in_ms: None, old_expires_in_ms: Some(0) };
    let next = client.create_token("ops", &request).await.expect("a token").token.expect("a token");
    client.spaces().await.expect_err("the old token has ended");
    std::fs::write(&file, next).expect("a file");
    let start_time = Instant::now();
    while let Err(error) = client.spaces().await {
        assert!(start_time.elapsed() < PATIENCE, "{error}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

// With one thread, the clients could not close their connections while the test waits for the server to stop.
#[tokio::test(flavor = "multi_thread")]
async fn a_token_is_in_no_log_no_metric_no_help_and_no_argument() {
    let server = Server::start_willow("env", |dir, address| {
        let (data, listen) = (dir.join("data").display().to_string(), address.to_string());
        let line = ["RUST_LOG=trace", PROGRAM, "server", "--data-dir", &data, "--listen", &listen, "--audit-log"];
        Ok(line.into_iter().map(str::to_owned).chain([dir.join("audit").display().to_string()]).collect())
    });
    let user = User { home: tempfile::tempdir().expect("a folder"), server: server.expect("the server starts") };
    let url = user.server.url();
    let first = user.ok(&format!("access create ops --allow admin --server {url}")).trim().to_owned();
    let mut tokens = vec![first.clone()];
    for http2 in [false, true] {
        for token in [first.clone(), format!("willow_wrong{http2}")] {
            let token = Some(Token::Text(token));
            let client = Client::with_options(&url, Options { http2, token, ..Options::default() }).expect("a client");
            if let Ok(reply) = client.create_token("ops", &CreateTokenRequest::default()).await {
                tokens.extend(reply.token);
            }
        }
        tokens.push(format!("willow_wrong{http2}"));
    }
    assert_eq!(tokens.len(), 5);
    // Only two are valid at the same time.
    let valid = &tokens[3];

    let mut stream = TcpStream::connect(user.server.address()).expect("a connection");
    let head = format!(
        "GET /metrics HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\nauthorization: Bearer {valid}\r\n\r\n"
    );
    stream.write_all(head.as_bytes()).expect("sent");
    let mut metrics = String::new();
    stream.read_to_string(&mut metrics).expect("text");
    assert!(metrics.starts_with("HTTP/1.1 200"), "{metrics}");

    let variables = [("WILLOW_TOKEN", &**valid), ("WILLOW_SERVER", &*url)];
    let help = ["--help", "access create --help", "login --help", "server --help"]
        .map(|line| user.run(line, "", &variables).stdout);
    // Of the command, of its supervisor, and of `willow` itself. The line is split at spaces.
    let show =
        "read${IFS}a${IFS}b${IFS}c${IFS}willow${IFS}d</proc/$PPID/stat;cat${IFS}/proc/{self,$PPID,$willow}/cmdline";
    let arguments = user.run(&format!("lock run a=b -- bash -c {show}"), "", &variables);
    assert!(["supervise", "lock"].iter().all(|word| arguments.stdout.contains(word)), "{arguments:?}");
    let read_audit = || std::fs::read_to_string(user.server.dir().join("audit")).expect("the audit log");
    until(|| read_audit().contains("\"by\":\"ops\""));
    let audit = read_audit();
    let (log, help) = (user.server.log(), help.concat());
    assert!(log.contains("TRACE"));
    for (place, text) in
        [("log", log), ("metrics", metrics), ("help", help), ("arguments", arguments.stdout), ("audit", audit)]
    {
        assert!(!tokens.iter().any(|token| text.contains(token)), "a token is in the {place}");
    }
}
