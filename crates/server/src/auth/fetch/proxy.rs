//! Chooses the proxy for an HTTPS call from the environment, as curl does (see ENVIRONMENT in its manual).
//!
//! The matchers of `ureq` and `hyper-util` both differ from curl: the first knows neither subdomains nor CIDR ranges, and in
//! the second, `*` does not cover IP addresses. Both prefer upper-case variables, and ignore an invalid proxy.

use std::{fmt, net::IpAddr};

use http::Uri;
use percent_encoding::percent_decode_str;
use ureq::ProxyProtocol;

/// The first that is not empty counts. `http_proxy` is only for `http` URLs, which never leave this machine.
const PROXY_VARIABLES: [&str; 4] = ["https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"];
const NO_PROXY_VARIABLES: [&str; 2] = ["no_proxy", "NO_PROXY"];
/// The port of an `http` proxy whose URL has none.
const DEFAULT_PORT: u16 = 1080;

/// The proxy variables of a process.
pub(super) struct ProxySettings {
    /// The name of the variable, and its value, which can contain a password.
    proxy: Option<(&'static str, String)>,
    no_proxy: Option<(&'static str, String)>,
}

/// The proxy for one host. It is displayed without credentials.
pub(super) struct Proxy {
    pub(super) config: ureq::Proxy,
    variable: &'static str,
    /// The variable that would exempt the host.
    pub(super) no_proxy_variable: &'static str,
}

impl ProxySettings {
    pub(super) fn from_env() -> Self {
        Self::read(|name| std::env::var_os(name).map(|value| value.to_string_lossy().into_owned()))
    }

    pub(super) fn read(variable: impl Fn(&str) -> Option<String>) -> Self {
        let first = |names: &[&'static str]| {
            names.iter().find_map(|name| Some((*name, variable(name).filter(|value| !value.is_empty())?)))
        };
        Self { proxy: first(&PROXY_VARIABLES), no_proxy: first(&NO_PROXY_VARIABLES) }
    }

    /// `None` for a direct connection. A proxy that cannot be used is an error, so that no call bypasses it unnoticed.
    pub(super) fn proxy_for(&self, host: &str) -> Result<Option<Proxy>, String> {
        let (no_proxy_variable, no_proxy) =
            self.no_proxy.as_ref().map_or(("NO_PROXY", ""), |(name, list)| (name, list));
        let Some((variable, url)) = self.proxy.as_ref().filter(|_| !is_exempt(host, no_proxy)) else { return Ok(None) };
        let config = parse(url).map_err(|reason| {
            format!("the proxy in {variable} {reason}; correct the variable, or add {host} to {no_proxy_variable}")
        })?;
        Ok(Some(Proxy { config, variable, no_proxy_variable }))
    }
}

impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the proxy {}:{} ({})", self.config.host(), self.config.port(), self.variable)
    }
}

/// Reads `[scheme://][user[:password]@]host[:port]`. Errors never quote it.
fn parse(url: &str) -> Result<ureq::Proxy, &'static str> {
    const INVALID: &str = "is not a URL such as http://proxy.example:3128";
    let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
    let (protocol, default_port) = match &*scheme.to_ascii_lowercase() {
        "http" => (ProxyProtocol::Http, DEFAULT_PORT),
        "https" => (ProxyProtocol::Https, 443),
        _ => return Err("is not an HTTP or HTTPS proxy"),
    };
    let (credentials, address) = rest.rsplit_once('@').unwrap_or(("", rest));
    let address: Uri = format!("http://{address}").parse().map_err(|_| INVALID)?;
    let host = address.host().filter(|host| !host.is_empty()).ok_or(INVALID)?;
    let port = match address.authority().and_then(|all| all.as_str().strip_prefix(host)?.strip_prefix(':')) {
        None | Some("") => default_port,
        Some(port) => port.parse().map_err(|_| INVALID)?,
    };
    let proxy = ureq::Proxy::builder(protocol).host(host).port(port);
    if credentials.is_empty() {
        return proxy.build().map_err(|_| INVALID);
    }
    let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
    let [user, password] = [user, password].map(|text| percent_decode_str(text).decode_utf8_lossy());
    // `ureq` keeps the credentials in a URL, and sends them without decoding. A `/` in them would even change the host.
    let proxy = proxy.username(&user).password(&password).build().ok();
    let is_intact = |proxy: &ureq::Proxy| {
        proxy.uri().host() == Some(host) && !format!("{user}{password}").contains(['/', '?', '#'])
    };
    proxy
        .filter(is_intact)
        .ok_or("has a user name or password with an unsupported character, such as a space, /, ? or #")
}

/// Whether a `NO_PROXY` list covers the host of a URL. Names are never resolved for this.
fn is_exempt(host: &str, list: &str) -> bool {
    let host = host.trim_matches(['[', ']']).to_ascii_lowercase();
    let list = list.to_ascii_lowercase();
    let address = host.parse::<IpAddr>().ok();
    list.split([',', ' ', '\t']).filter(|entry| !entry.is_empty()).any(|entry| {
        let is_covered = address.map_or_else(|| is_in_domain(&host, entry), |address| is_in_range(address, entry));
        is_covered
            || matches_wildcard(&host, entry)
            || address.is_some() && entry.ends_with('.') && host.starts_with(entry)
    })
}

/// `corp.example` and `.corp.example` both cover the domain itself and its subdomains.
fn is_in_domain(host: &str, entry: &str) -> bool {
    let [host, entry] = [host, entry].map(|name| name.strip_suffix('.').unwrap_or(name));
    let domain = entry.strip_prefix('.').unwrap_or(entry);
    !domain.is_empty() && host.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

/// The entry is an address, or a range in CIDR notation.
fn is_in_range(address: IpAddr, entry: &str) -> bool {
    let (network, prefix) = entry.split_once('/').map_or((entry, None), |(network, prefix)| (network, Some(prefix)));
    let (difference, bits) = match (address, network.trim_matches(['[', ']']).parse()) {
        (IpAddr::V4(one), Ok(IpAddr::V4(other))) => (u128::from(one.to_bits() ^ other.to_bits()) << 96, 32),
        (IpAddr::V6(one), Ok(IpAddr::V6(other))) => (one.to_bits() ^ other.to_bits(), 128),
        _ => return false,
    };
    prefix.map_or(Ok(bits), str::parse).is_ok_and(|prefix| prefix <= bits && difference.leading_zeros() >= prefix)
}

/// `*.corp.example` and `10.*` are common. They match nothing in curl, which knows `*` only as the whole list.
fn matches_wildcard(host: &str, entry: &str) -> bool {
    entry.strip_prefix('*').is_some_and(|end| host.ends_with(end))
        || entry.strip_suffix('*').is_some_and(|start| host.starts_with(start))
}
