use std::{
    io::{self, BufRead as _, BufReader, Read, Write as _},
    net::{SocketAddr, TcpListener, TcpStream},
    process::Command,
    sync::mpsc::{self, Receiver},
};

use rustls::{
    ServerConfig, ServerConnection, StreamOwned,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};
use willow_peer::certs::Holder;

use super::*;

/// `NO_PROXY`, a host, and whether curl connects directly.
const LISTS: &[(&str, &str, bool)] = &[
    ("", "id.corp.example", false),
    ("corp.example", "id.corp.example", true),
    ("corp.example", "corp.example", true),
    (".corp.example", "corp.example", true),
    (".corp.example", "a.id.corp.example", true),
    ("corp.example", "notcorp.example", false),
    ("id.corp.example", "corp.example", false),
    ("CORP.example", "id.Corp.EXAMPLE", true),
    ("corp.example.", "id.corp.example", true),
    ("corp.example", "id.corp.example.", true),
    ("corp.", "corp.example", false),
    ("other.example, corp.example", "corp.example", true),
    (" corp.example ,,other.example", "corp.example", true),
    (",.", "corp.example", false),
    ("corp.example:443", "corp.example", false),
    ("*", "corp.example", true),
    ("*", "127.1.2.3", true),
    ("127.1.2.3", "127.1.2.3", true),
    ("127.1.2.3", "127.1.2.30", false),
    ("2.3", "127.1.2.3", false),
    ("127.0.0.0/8", "127.1.2.3", true),
    ("127.1.2.0/23", "127.1.3.255", true),
    ("127.1.2.0/23", "127.1.4.0", false),
    ("127.1.2.3/33", "127.1.2.3", false),
    ("127.0.0.0/8", "localhost", false),
    ("localhost", "127.0.0.1", false),
    ("::1", "[::1]", true),
    ("fd00::/8", "[::1]", false),
    ("127.0.0.0/8", "[::1]", false),
];

/// The variables that are set, with `P` for a proxy, and the one that curl uses for `https://corp.example`.
const VARIABLES: &[(&str, Option<&str>)] = &[
    ("http_proxy=P HTTP_PROXY=P", None),
    ("HTTPS_PROXY=P", Some("HTTPS_PROXY")),
    ("HTTPS_PROXY=P https_proxy=P", Some("https_proxy")),
    ("HTTPS_PROXY=P https_proxy=", Some("HTTPS_PROXY")),
    ("HTTPS_PROXY=P all_proxy=P", Some("HTTPS_PROXY")),
    ("ALL_PROXY=P all_proxy=P", Some("all_proxy")),
    ("ALL_PROXY=P http_proxy=P", Some("ALL_PROXY")),
    ("ALL_PROXY=P NO_PROXY=corp.example", None),
    ("ALL_PROXY=P NO_PROXY=corp.example no_proxy=", None),
    ("ALL_PROXY=P NO_PROXY=corp.example no_proxy=other.example", Some("ALL_PROXY")),
];

fn settings(variables: &[(&str, &str)]) -> ProxySettings {
    ProxySettings::read(|name| variables.iter().find(|(one, _)| *one == name).map(|(_, value)| (*value).to_owned()))
}

fn pairs(variables: &str) -> Vec<(&str, &str)> {
    variables.split(' ').map(|pair| pair.split_once('=').unwrap()).collect()
}

fn is_direct(list: &str, host: &str) -> bool {
    settings(&[("HTTPS_PROXY", "proxy.example"), ("NO_PROXY", list)]).proxy_for(host).unwrap().is_none()
}

fn read_head(stream: impl Read) -> String {
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    lines.take_while(|line| !line.is_empty()).collect::<Vec<_>>().join("\n")
}

/// A server on loopback. It serves until the test ends.
fn listen(mut serve: impl FnMut(TcpStream) -> io::Result<()> + Send + 'static) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || listener.incoming().flatten().for_each(|stream| drop(serve(stream))));
    address
}

/// A proxy that refuses every tunnel, and the heads of the requests that it gets.
fn refusing_proxy() -> (SocketAddr, Receiver<String>) {
    let (sender, heads) = mpsc::channel();
    let address = listen(move |mut stream| {
        sender.send(read_head(&stream)).unwrap();
        stream.write_all(b"HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\n\r\n")
    });
    (address, heads)
}

fn get(url: &str, ca: Option<&Path>, proxies: &ProxySettings) -> Result<(StatusCode, Vec<u8>), String> {
    send_through(&FetchRequest { url: url.to_owned(), authorization: None, form: None }, ca, proxies)
}

#[test]
fn no_proxy_covers_subdomains_and_ranges() {
    for (list, host, is_exempt) in LISTS {
        assert_eq!(is_direct(list, host), *is_exempt, "{list:?} for {host}");
    }
}

/// No version of curl, or not every one, gives these entries a meaning.
#[test]
fn no_proxy_also_takes_wildcards_ipv6_ranges_and_spaces_as_separators() {
    for list in ["*.corp.example", "id.*", "other.example,*", "other.example corp.example"] {
        assert!(is_direct(list, "id.corp.example"), "{list}");
    }
    for list in ["10.*", "10.1.", "0.0.0.0/0"] {
        assert!(is_direct(list, "10.1.2.3"), "{list}");
    }
    assert!(is_direct("fd00::/8", "[fd12::1]") && !is_direct("fd00::/12", "[fd12::1]"));
    assert!(!is_direct("*.corp.example,10.*,10.", "110.1.2.3"));
}

#[test]
fn variables_have_the_precedence_of_curl() {
    for (variables, used) in VARIABLES {
        let proxy = settings(&pairs(variables)).proxy_for("corp.example").unwrap();
        let expected = used.map(|variable| format!("the proxy P:1080 ({variable})"));
        assert_eq!(proxy.map(|proxy| proxy.to_string()), expected, "{variables}");
    }
}

#[test]
#[ignore = "checks the tables above against the installed curl, which must be 7.86 or newer"]
fn curl_agrees() {
    let origin = listen(|_| Ok(()));
    // Each variable names a proxy of its own. Whatever the host, a direct connection goes to `origin`.
    let used_by_curl = |variables: &[(&str, &str)], host: &str| {
        let mut curl = Command::new("curl");
        curl.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
        curl.args(["--disable", "--silent", "--max-time", "60", "--connect-to", &format!("::{origin}")]);
        let mut proxies = Vec::new();
        for (name, value) in variables {
            let (address, heads) = refusing_proxy();
            curl.env(name, if *value == "P" { address.to_string() } else { (*value).to_owned() });
            proxies.push(((*name).to_owned(), heads));
        }
        curl.arg(format!("https://{host}/")).output().unwrap();
        proxies.into_iter().find(|(_, heads)| heads.try_recv().is_ok()).map(|(name, _)| name)
    };
    for (list, host, is_exempt) in LISTS {
        let used = used_by_curl(&[("HTTPS_PROXY", "P"), ("NO_PROXY", list)], host);
        assert_eq!(used.is_none(), *is_exempt, "{list:?} for {host}");
    }
    for (variables, used) in VARIABLES {
        assert_eq!(used_by_curl(&pairs(variables), "corp.example").as_deref(), *used, "{variables}");
    }
}

#[test]
fn an_error_names_the_proxy_but_not_its_password() {
    let (proxy, heads) = refusing_proxy();
    let proxies = settings(&[("https_proxy", &format!("http://ann:s3cret%40%3A1@{proxy}/"))]);
    let error = get("https://id.corp.example/keys", None, &proxies).unwrap_err();
    assert!(error.contains(&format!("the proxy {proxy} (https_proxy)")) && !error.contains("s3cret"), "{error}");
    assert!(error.contains("403") && error.contains("add id.corp.example to NO_PROXY"), "{error}");
    let head = heads.recv().unwrap();
    // ann:s3cret@:1
    assert!(head.starts_with("CONNECT id.corp.example:443 ") && head.ends_with(" YW5uOnMzY3JldEA6MQ=="), "{head}");
}

#[test]
fn an_unusable_proxy_is_an_error_unless_the_host_is_exempt() {
    for (url, reason) in [
        ("socks5://ann:s3cret@proxy.example", "not an HTTP or HTTPS proxy"),
        ("http://ann:s3cret@", "not a URL"),
        ("http://proxy.example:99999", "not a URL"),
        ("proxy example", "not a URL"),
        ("http://ann:s3cret%2F@proxy.example", "unsupported character"),
        ("http://ann:s3cret%20@proxy.example", "unsupported character"),
    ] {
        let proxies = settings(&[("ALL_PROXY", url), ("NO_PROXY", "corp.example")]);
        let error = proxies.proxy_for("id.example").err().unwrap();
        assert!(error.contains("ALL_PROXY") && error.contains(reason) && !error.contains("s3cret"), "{url}: {error}");
        assert!(proxies.proxy_for("id.corp.example").unwrap().is_none());
    }
}

#[test]
fn each_redirect_chooses_its_own_proxy() {
    let folder = tempfile::tempdir().unwrap();
    let files = crate::tests::certificate(folder.path(), Holder::Server, "issuer");
    let chain = vec![CertificateDer::from_pem_file(&files.certificate).unwrap()];
    let tls = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()));
    let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let tls = Arc::new(tls.with_single_cert(chain, PrivateKeyDer::from_pem_file(&files.key).unwrap()).unwrap());
    let issuer = listen(move |stream| {
        let mut stream = StreamOwned::new(ServerConnection::new(Arc::clone(&tls)).unwrap(), stream);
        let to = if read_head(&mut stream).starts_with("GET /circle ") { "circle" } else { "https://cdn.example/keys" };
        write!(stream, "HTTP/1.1 302 Found\r\nlocation: {to}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n")?;
        stream.flush()
    });
    let (proxy, heads) = refusing_proxy();
    let proxies = settings(&[("HTTPS_PROXY", &proxy.to_string()), ("NO_PROXY", "localhost, 127.0.0.0/8")]);
    let error = get(&format!("https://{issuer}/keys"), Some(&files.ca), &proxies).unwrap_err();
    assert!(error.contains("add cdn.example to NO_PROXY"), "{error}");
    assert!(heads.recv().unwrap().starts_with("CONNECT cdn.example:443 "));
    let error = get(&format!("https://{issuer}/circle"), Some(&files.ca), &proxies).unwrap_err();
    assert!(error.contains("more than 5 times"), "{error}");
    let secret =
        FetchRequest { url: format!("https://{issuer}/userinfo"), authorization: Some("Bearer x".into()), form: None };
    assert_eq!(send_through(&secret, Some(&files.ca), &proxies).unwrap().0, StatusCode::FOUND);
}

#[test]
fn a_location_is_relative_to_its_url() {
    let base: Uri = "https://a:8443/b/c/d?q".parse().unwrap();
    for (location, url) in [
        ("https://e/f?g#h", "https://e/f?g"),
        ("//e/f", "https://e/f"),
        ("/e?next=https://f/../g", "https://a:8443/e?next=https://f/../g"),
        ("e", "https://a:8443/b/c/e"),
        ("./e/", "https://a:8443/b/c/e/"),
        ("../../../e", "https://a:8443/e"),
        ("..", "https://a:8443/b/"),
        ("?e", "https://a:8443/b/c/d?e"),
    ] {
        assert_eq!(resolve(&base, location), url);
    }
}
