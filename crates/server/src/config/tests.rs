//! Settings that are refused, and those that a reload takes over.

use super::*;

#[test]
fn the_defaults_are_valid_and_every_field_may_be_left_out() {
    let config: Config = serde_json::from_str("{}").unwrap();
    assert_eq!(config, Config::default());
    assert_eq!(config.validate(), Ok(()));
}

#[test]
fn zero_and_unknown_settings_are_refused() {
    let zero = Config { max_requests: 0, ..Config::default() };
    assert_eq!(zero.validate().unwrap_err().name, "max_requests");
    assert!(serde_json::from_str::<Config>(r#"{"max_request": 1}"#).is_err());
}

#[test]
fn hosts_and_origins_are_written_as_browsers_send_them() {
    let allowing = |host: &str, origin: &str| {
        let (allow_host, allow_origin) = (vec![host.to_owned()], vec![origin.to_owned()]);
        Config { allow_host, allow_origin, ..Config::default() }.validate().err().map(|error| error.name)
    };
    assert_eq!(allowing("a.example", "https://a.example"), None);
    assert_eq!(allowing("[fd00::1]", "http://[fd00::1]:8080"), None);
    for host in ["a.example:80", "http://a.example", "a.example/", ""] {
        assert_eq!(allowing(host, "https://a.example"), Some("allow_host"), "{host}");
    }
    for origin in ["a.example", "https://a.example/", "ftp://a.example", "*", "null"] {
        assert_eq!(allowing("a.example", origin), Some("allow_origin"), "{origin}");
    }
}

fn peered() -> Config {
    Config { peer_listen: Some("127.0.0.1:7171".parse().unwrap()), peer_insecure: true, ..Config::default() }
}

/// The setting that is refused after `change`.
fn refused(change: impl FnOnce(&mut Config)) -> Option<&'static str> {
    let mut config = peered();
    change(&mut config);
    config.validate().err().map(|error| error.name)
}

#[test]
fn settings_of_a_node_among_others_fit_together() {
    assert_eq!(refused(|_| {}), None);
    assert_eq!(refused(|config| config.join = vec!["n1:7171".to_owned(), "[::1]:7171".to_owned()]), None);
    assert_eq!(refused(|config| config.peer_listen = None), Some("peer_insecure"));
    assert_eq!(refused(|config| config.peer_insecure = false), Some("peer_certs"));
    assert_eq!(refused(|config| config.peer_certs = Some("certs".into())), Some("peer_insecure"));
    assert_eq!(refused(|config| config.peer_listen = "10.0.0.1:1".parse().ok()), Some("peer_insecure"));
    let with_certs = |listen: &str, addr: Option<&str>| {
        let (peer_listen, peer_addr) = (listen.parse().ok(), addr.map(str::to_owned));
        let config = Config { peer_listen, peer_addr, peer_insecure: false, ..peered() };
        Config { peer_certs: Some("certs".into()), ..config }.validate().err().map(|error| error.name)
    };
    assert_eq!(with_certs("0.0.0.0:7171", None), Some("peer_addr"));
    assert_eq!(with_certs("0.0.0.0:7171", Some("n1.example")), Some("peer_addr"));
    assert_eq!(with_certs("0.0.0.0:7171", Some("n1.example:7171")), None);
    for addr in ["n1", "http://n1:7171", "n1:0", ":7171", "::1:7171", "n 1:7171"] {
        assert_eq!(refused(|config| config.join = vec![addr.to_owned()]), Some("join"), "{addr}");
    }
    let own = |config: &mut Config| config.join = vec![config.peer_listen.unwrap().to_string()];
    assert_eq!(refused(own), Some("join"));
    let founds = |config: &mut Config| {
        own(config);
        config.bootstrap = true;
    };
    assert_eq!(refused(founds), None);
    let everywhere = |config: &mut Config| {
        (config.listen, config.tls_at_proxy) = ("0.0.0.0:7070".parse().unwrap(), true);
    };
    assert_eq!(refused(everywhere), Some("client_url"));
    assert_eq!(refused(|config| config.client_url = Some("n1:7070".to_owned())), Some("client_url"));
    assert_eq!(refused(|config| (config.restore, config.bootstrap) = (Some("b".into()), true)), None);
    assert_eq!(refused(|config| config.restore_space = vec!["a".to_owned()]), Some("restore_space"));
}

#[test]
fn other_addresses_than_loopback_need_tls() {
    let listening = |listen: &str| Config { listen: listen.parse().unwrap(), ..Config::default() };
    for open in ["0.0.0.0:7070", "[::]:7070", "10.0.0.1:7070", "[::ffff:10.0.0.1]:7070"] {
        let error = listening(open).validate().unwrap_err();
        assert_eq!(error.name, "listen", "{open}");
        assert!(error.reason.contains("tls_cert") && error.reason.contains("tls_at_proxy"), "{error}");
        let (tls_cert, tls_key) = (Some("a.pem".into()), Some("a.key".into()));
        assert_eq!(Config { tls_cert, tls_key, ..listening(open) }.validate(), Ok(()));
        assert_eq!(Config { tls_at_proxy: true, ..listening(open) }.validate(), Ok(()));
    }
    for own in ["127.0.0.1:7070", "127.9.9.9:7070", "[::1]:7070", "[::ffff:127.0.0.1]:7070"] {
        assert_eq!(listening(own).validate(), Ok(()), "{own}");
    }
}

#[test]
fn settings_of_tls_fit_together() {
    let refused = |cert: bool, key: bool, client_ca: bool, tls_at_proxy: bool| {
        let file = |is_set: bool| is_set.then(|| PathBuf::from("a.pem"));
        let (tls_cert, tls_key, client_ca) = (file(cert), file(key), file(client_ca));
        let config = Config { tls_cert, tls_key, client_ca, tls_at_proxy, ..Config::default() };
        config.validate().err().map(|error| error.name)
    };
    assert_eq!(refused(true, true, true, false), None);
    assert_eq!(refused(true, false, false, false), Some("tls_key"));
    assert_eq!(refused(false, true, false, false), Some("tls_cert"));
    assert_eq!(refused(false, false, true, false), Some("client_ca"));
    assert_eq!(refused(true, true, false, true), Some("tls_at_proxy"));
}

#[test]
fn a_server_with_tls_has_an_https_url() {
    let client_url = |url: &str, is_secure: bool| {
        refused(|config| {
            config.client_url = Some(url.to_owned());
            (config.tls_cert, config.tls_key) =
                if is_secure { (Some("a.pem".into()), Some("a.key".into())) } else { (None, None) };
        })
    };
    assert_eq!(client_url("https://n1.example:7070", true), None);
    assert_eq!(client_url("http://n1.example:7070", true), Some("client_url"));
    // A proxy may add TLS.
    assert_eq!(client_url("https://n1.example", false), None);
    assert_eq!(client_url("https://n1.example/willow/", false), None);
    assert_eq!(client_url("http://n1.example:77070", false), Some("client_url"));
}

#[test]
fn paths_that_nobody_means_are_refused() {
    let data_dir = |path: &str| Config { data_dir: path.into(), ..Config::default() }.validate();
    assert_eq!(data_dir("/var/lib/willow"), Ok(()));
    for path in ["~/willow", "\"/var/lib/willow\"", "data\r", "data ", ""] {
        assert_eq!(data_dir(path).unwrap_err().name, "data_dir", "{path:?}");
    }
    let audit = Config { audit_log: Some("~/audit".into()), ..Config::default() };
    assert!(audit.validate().unwrap_err().to_string().contains("only a shell expands ~"));
}

#[test]
fn a_running_server_names_the_settings_that_need_a_restart() {
    let new = Config { max_requests: 5, data_dir: "other".into(), bootstrap: true, ..Config::default() };
    let (reloaded, names) = Config::default().reloaded(&new);
    assert_eq!(reloaded, Config { max_requests: 5, ..Config::default() });
    assert_eq!(names, ["bootstrap", "data_dir"]);
}
