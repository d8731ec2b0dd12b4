//! TLS between the program, the Rust client and a real server.

use std::{
    path::{Path, PathBuf},
    process::{Command, Output},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use tempfile::TempDir;
use willow_api::lock::AcquireRequest;
use willow_client::{Client, ClientCertificate, Error, Options, Pem, RetryPolicy, Token};
use willow_harness::Server;
use willow_model::{KeyValues, Origin};

const PROGRAM: &str = env!("CARGO_BIN_EXE_willow");
/// Long enough for anything that ends at all, on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);

/// Whether the program succeeds, and what it writes to stderr.
fn willow(arguments: &[&str]) -> (bool, String) {
    let Output { status, stderr, .. } = Command::new(PROGRAM).args(arguments).output().expect("the program runs");
    (status.success(), String::from_utf8(stderr).expect("text"))
}

/// Makes a certificate for a server or a client.
fn certificate(dir: &Path, arguments: &[&str]) {
    let (verb, rest) = arguments.split_first().expect("a verb");
    let (succeeds, stderr) = willow(&[&["tls", verb, dir.to_str().expect("text")], rest].concat());
    assert!(succeeds, "{stderr}");
}

#[test]
fn certificates_for_nodes_need_no_token() {
    let dir = tempfile::tempdir().expect("a folder");
    let mut command = Command::new(PROGRAM);
    command.args(["cluster", "certs", "--node", "n1"]).current_dir(&dir);
    let output = command.env("WILLOW_TOKEN_FILE", "not-yet").output().expect("the program runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(dir.path().join("willow-certs/n1/node.pem").exists());
}

/// A server with a certificate, and with a CA for clients.
struct Secured {
    certs: TempDir,
    server: Server,
}

impl Secured {
    fn start() -> Self {
        let certs = tempfile::tempdir().expect("a folder");
        certificate(certs.path(), &["server", "--host", "127.0.0.1"]);
        certificate(certs.path(), &["client", "ann"]);
        let file = |name: &str| certs.path().join(name).display().to_string();
        let server = Server::start(PROGRAM, |dir, address| {
            let data = dir.join("data").display().to_string();
            let arguments = ["server", "--data-dir", &data, "--listen", &address.to_string()];
            let tls = ["--tls-cert", &file("server/server.pem"), "--tls-key", &file("server/server.key")];
            let clients = ["--client-ca", &file("tls-ca.pem")];
            Ok([&arguments[..], &tls, &clients].concat().into_iter().map(str::to_owned).collect())
        });
        Self { server: server.expect("the server starts"), certs }
    }

    fn url(&self) -> String {
        format!("https://{}", self.server.address())
    }

    fn file(&self, name: &str) -> PathBuf {
        self.certs.path().join(name)
    }

    fn client(&self, options: Options) -> Client {
        let ca = options.ca.clone().or_else(|| Some(Pem::File(self.file("tls-ca.pem"))));
        Client::with_options(&self.url(), Options { ca, ..options }).expect("a client")
    }
}

fn named(folder: &Path) -> ClientCertificate {
    let file = |name: &str| Pem::File(folder.join(name));
    ClientCertificate { certificate: file("client.pem"), key: file("client.key") }
}

#[test]
fn commands_use_tls_and_say_what_is_missing() {
    let server = Secured::start();
    let (url, file) = (server.url(), |name: &str| server.file(name).display().to_string());
    let queues = |url: &str, options: &[&str]| willow(&[&["queue", "list", "--server", url], options].concat());
    let (ca, certificate, key) = (file("ann/tls-ca.pem"), file("ann/client.pem"), file("ann/client.key"));
    let (succeeds, stderr) = queues(&url, &["--ca-file", &ca]);
    assert!(succeeds, "{stderr}");
    let (succeeds, stderr) = queues(&url, &["--ca-file", &ca, "--client-cert", &certificate, "--client-key", &key]);
    assert!(succeeds, "{stderr}");
    let elsewhere = tempfile::tempdir().expect("a folder");
    self::certificate(elsewhere.path(), &["client", "ann"]);
    let other = |name: &str| elsewhere.path().join("ann").join(name).display().to_string();
    let (other_ca, other_certificate, other_key) = (other("tls-ca.pem"), other("client.pem"), other("client.key"));
    let refused: [(&str, &[&str], &str); 5] = [
        (&url, &["--ca-file", &other_ca], "does not come from a trusted CA; name the server's CA with --ca-file"),
        (&url, &["--ca-file", &key], "it contains no certificate"),
        (&url, &["--ca-file", &ca, "--client-cert", &certificate], "--client-key"),
        (&url, &["--ca-file", &ca, "--client-cert", &other_certificate, "--client-key", &other_key], "--client-ca"),
        (&server.server.url(), &[], "https://"),
    ];
    for (url, options, says) in refused {
        let (succeeds, stderr) = queues(url, options);
        assert!(!succeeds && stderr.contains(says), "{options:?}: {stderr}");
    }
}

// With one thread, the clients could not close their connections while the test waits for the server to stop.
#[tokio::test(flavor = "multi_thread")]
async fn the_client_uses_tls_with_both_versions_of_http() {
    let server = Secured::start();
    for http2 in [false, true] {
        let certificate = Some(named(&server.file("ann")));
        let token = Some(Token::Text("s3cret".to_owned()));
        let client = server.client(Options { http2, certificate, token, ..Options::default() });
        let key_values = KeyValues::parse(Origin::User, &format!("http2={http2}")).expect("well-formed");
        let request = AcquireRequest {
            key_values: Some(key_values.into()),
            ttl_ms: Some(600_000),
            wait_ms: Some(60_000),
            ..AcquireRequest::default()
        };
        let held = client.locks().acquire(&request).await.expect("a lock");
        // A second caller waits, and goes away.
        let locks = client.locks();
        let is_waiting = async {
            while locks.get(held.locks[0].lock).await.expect("the lock").waiting == 0 {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::select! {
            ended = locks.acquire(&request) => panic!("it does not wait: {ended:?}"),
            () = is_waiting => {}
        }
        client.settled().await;
        let lock = client.locks().get(held.locks[0].lock).await.expect("the lock");
        assert_eq!((lock.holders.len(), lock.waiting), (1, 0));
    }
}

/// The refusal may come before the request is sent, or after it.
#[tokio::test(flavor = "multi_thread")]
async fn a_client_is_always_told_that_its_certificate_is_refused() {
    let server = Secured::start();
    let elsewhere = tempfile::tempdir().expect("a folder");
    certificate(elsewhere.path(), &["client", "ann"]);
    for http2 in [false, true] {
        let certificate = Some(named(&elsewhere.path().join("ann")));
        let retry = RetryPolicy { attempts: 1, ..RetryPolicy::default() };
        let client = server.client(Options { http2, certificate, retry, ..Options::default() });
        for _ in 0..20 {
            let error = client.spaces().await.expect_err("a refusal");
            assert!(error.to_string().contains("--client-ca"), "HTTP/2: {http2}: {error}");
        }
    }
}

/// Every call needs a new connection, and none fails while the server changes to a certificate from another CA.
#[tokio::test]
async fn certificates_are_replaced_without_a_failed_call() {
    let server = Secured::start();
    let next = tempfile::tempdir().expect("a folder");
    certificate(next.path(), &["server", "--host", "127.0.0.1"]);
    let read = |path: PathBuf| std::fs::read(path).expect("a file");
    let (old_ca, next_ca) = (read(server.file("tls-ca.pem")), read(next.path().join("tls-ca.pem")));
    let once = RetryPolicy { attempts: 1, ..RetryPolicy::default() };
    let trusting = |ca: Vec<u8>| {
        let (ca, retry) = (Some(Pem::Text(ca)), once.clone());
        server.client(Options { ca, retry, idle_connections: 0, ..Options::default() })
    };
    let is_replaced = AtomicBool::new(false);
    let load = async || {
        let client = trusting([old_ca.clone(), next_ca.clone()].concat());
        while !is_replaced.load(Relaxed) {
            client.spaces().await.expect("an answer");
        }
    };
    let replace = async {
        for name in ["server.key", "server.pem"] {
            std::fs::copy(next.path().join("server").join(name), server.file("server").join(name)).expect("copy");
        }
        let client = trusting(next_ca.clone());
        while let Err(error) = client.spaces().await {
            assert!(matches!(error, Error::Connection(_)), "{error}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        is_replaced.store(true, Relaxed);
    };
    let all = async { tokio::join!(load(), load(), load(), replace) };
    tokio::time::timeout(PATIENCE, all).await.expect("the new certificate is used");
}

#[test]
fn a_server_that_others_can_reach_needs_tls() {
    let folder = tempfile::tempdir().expect("a folder");
    let data = folder.path().join("data");
    let start = ["server", "--listen", "0.0.0.0:0", "--data-dir", data.to_str().expect("text")];
    let (succeeds, stderr) = willow(&start);
    assert!(!succeeds && stderr.contains("tls_cert") && stderr.contains("tls_at_proxy"), "{stderr}");
    assert!(!data.exists());
}

/// `openssl req -x509` makes such certificates. They are marked as CAs, although a server shows them.
#[test]
fn a_certificate_that_has_signed_itself_is_enough() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = |name: &str| folder.path().join(name).display().to_string();
    let key = rcgen::KeyPair::generate().expect("a key");
    let mut params = rcgen::CertificateParams::new(["localhost".to_owned()]).expect("a name");
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    // In DER format, as Windows saves them.
    std::fs::write(file("own.cer"), params.self_signed(&key).expect("a certificate").der()).expect("written");
    std::fs::write(file("own.key"), key.serialize_der()).expect("written");
    let server = Server::start(PROGRAM, |dir, address| {
        let data = dir.join("data").display().to_string();
        let arguments = ["server", "--data-dir", &data, "--listen", &address.to_string()];
        let tls = ["--tls-cert", &file("own.cer"), "--tls-key", &file("own.key")];
        Ok([&arguments[..], &tls].concat().into_iter().map(str::to_owned).collect())
    });
    let port = server.as_ref().expect("the server starts").address().port();
    let call = |host: &str, ca: &[&str]| {
        willow(&[&["queue", "list", "--server", &format!("https://{host}:{port}")], ca].concat())
    };
    let ca = file("own.cer");
    let (succeeds, stderr) = call("localhost", &["--ca-file", &ca]);
    assert!(succeeds, "{stderr}");
    for (host, ca, says) in
        [("127.0.0.1", &["--ca-file", &*ca][..], "not valid for name"), ("localhost", &[][..], "--ca-file")]
    {
        let (succeeds, stderr) = call(host, ca);
        assert!(!succeeds && stderr.contains(says), "{host}: {stderr}");
    }
}
