//! Calls issuers over HTTPS: for their keys, and for logins. It trusts the CAs that this machine trusts, and those in the file `ca`.
//! It uses the proxy that curl would use. All calls block the thread.

mod proxy;

use std::{
    net::IpAddr,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use http::{Request, Response, StatusCode, Uri, header};
use rustls::crypto::ring;
use ureq::{
    Agent,
    tls::{Certificate, RootCerts, TlsConfig},
};
use willow_peer::pem::PemFile;

use proxy::{Proxy, ProxySettings};

/// For a call with all its redirects.
const TIMEOUT: Duration = Duration::from_secs(10);
/// A set of keys has some KiB.
const MAX_BYTES: u64 = 256 * 1024;
/// How many redirects to follow.
const MAX_REDIRECTS: u32 = 5;

/// A call to an issuer. It can have secrets.
pub(crate) struct FetchRequest {
    pub(crate) url: String,
    pub(crate) authorization: Option<String>,
    /// With a form, the method is POST.
    pub(crate) form: Option<String>,
}

/// Whether no third party on the network can read or change what is sent to this URL.
pub(crate) fn is_protected(url: &str) -> bool {
    url.starts_with("https://") && url.parse::<Uri>().is_ok() || is_plain_loopback(url)
}

/// Whether this is an `http` URL of this machine.
fn is_plain_loopback(url: &str) -> bool {
    let is_loopback = |host: &str| {
        host == "localhost" || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
    };
    url.starts_with("http://") && url.parse::<Uri>().is_ok_and(|url| url.host().is_some_and(is_loopback))
}

/// Reads the file at a URL.
pub(crate) fn fetch(url: &str, ca: Option<&Path>) -> Result<Vec<u8>, String> {
    let (status, body) = send(&FetchRequest { url: url.to_owned(), authorization: None, form: None }, ca)?;
    if status.is_success() { Ok(body) } else { Err(format!("it answers with status {status}")) }
}

/// Makes a call, and returns the status and the body of its response.
pub(crate) fn send(call: &FetchRequest, ca: Option<&Path>) -> Result<(StatusCode, Vec<u8>), String> {
    send_through(call, ca, &ProxySettings::from_env())
}

/// Follows redirects itself, because each host may need another route.
fn send_through(
    call: &FetchRequest,
    ca: Option<&Path>,
    proxies: &ProxySettings,
) -> Result<(StatusCode, Vec<u8>), String> {
    // Without TLS, nothing must leave this machine: no proxy, and no redirect.
    let tls = if is_plain_loopback(&call.url) { None } else { Some(tls(ca)?) };
    let follows_redirects = tls.is_some() && call.authorization.is_none() && call.form.is_none();
    let (mut url, deadline) = (call.url.clone(), Instant::now() + TIMEOUT);
    for _ in 0..=MAX_REDIRECTS {
        let uri: Uri = url.parse().map_err(|error| format!("{url:.300} is not a valid URL: {error}"))?;
        let host = uri.host().unwrap_or_default();
        let proxy = if tls.is_some() { proxies.proxy_for(host)? } else { None };
        let config = Agent::config_builder()
            .timeout_global(Some(deadline.saturating_duration_since(Instant::now())))
            .http_status_as_error(false)
            .max_redirects(0)
            .proxy(proxy.as_ref().map(|proxy| proxy.config.clone()))
            .https_only(tls.is_some())
            .tls_config(tls.clone().unwrap_or_default());
        let answer = request(&config.build().new_agent(), call, &uri);
        let answer = answer.map_err(|error| explain(&error, host, proxy.as_ref()))?;
        let location = answer.headers().get(header::LOCATION).and_then(|location| location.to_str().ok());
        match location.filter(|_| follows_redirects && answer.status().is_redirection()) {
            Some(location) => url = resolve(&uri, location),
            None => return Ok((answer.status(), answer.into_body())),
        }
    }
    Err(format!("it redirects more than {MAX_REDIRECTS} times"))
}

fn request(agent: &Agent, call: &FetchRequest, uri: &Uri) -> Result<Response<Vec<u8>>, ureq::Error> {
    let mut request = Request::builder().uri(uri).header(header::ACCEPT, "application/json");
    if let Some(authorization) = &call.authorization {
        request = request.header(header::AUTHORIZATION, authorization);
    }
    let answer = match &call.form {
        Some(form) => {
            let request = request.method("POST").header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
            agent.run(request.body(form.as_str())?)
        }
        None => agent.run(request.body(())?),
    };
    let (head, body) = answer?.into_parts();
    Ok(Response::from_parts(head, body.into_with_config().limit(MAX_BYTES).read_to_vec()?))
}

/// Why a call to this host has failed, and what an operator can do.
fn explain(error: &ureq::Error, host: &str, proxy: Option<&Proxy>) -> String {
    let reason = match error.to_string() {
        error if error.contains("CaUsedAsEndEntity") => {
            "its certificate is marked as a CA; make one with `openssl req -x509 -addext basicConstraints=CA:FALSE`"
                .to_owned()
        }
        error if error.contains("UnknownIssuer") => format!("{error}; start the servers with --issuer-ca FILE"),
        error => error,
    };
    let Some(proxy) = proxy else { return reason };
    format!(
        "{reason}; the request went through {proxy}; to connect directly, add {host} to {}",
        proxy.no_proxy_variable
    )
}

/// The URL that a `Location` header in the response from `base` means (RFC 3986, 5.2).
fn resolve(base: &Uri, location: &str) -> String {
    let location = location.split('#').next().unwrap_or_default();
    let (path, query) = location.split_at(location.find('?').unwrap_or(location.len()));
    if path.starts_with("//") {
        return format!("https:{location}");
    }
    if path.split('/').next().is_some_and(|first| first.contains(':')) {
        return location.to_owned();
    }
    let mut segments: Vec<&str> = base.path().split('/').skip(1).collect();
    if !path.is_empty() {
        segments.truncate(if path.starts_with('/') { 0 } else { segments.len().saturating_sub(1) });
        for segment in path.strip_prefix('/').unwrap_or(path).split('/') {
            match segment {
                "." => {}
                ".." => segments.truncate(segments.len().saturating_sub(1)),
                name => segments.push(name),
            }
        }
        segments.extend(matches!(path.rsplit('/').next(), Some("." | "..")).then_some(""));
    }
    format!("https://{}/{}{query}", base.authority().map_or("", |authority| authority.as_str()), segments.join("/"))
}

fn tls(ca: Option<&Path>) -> Result<TlsConfig, String> {
    // Read each time, because an operator may have replaced them.
    let mut cas = rustls_native_certs::load_native_certs().certs;
    if let Some(file) = ca {
        let own = PemFile::read(file).and_then(|file| file.certificates());
        cas.extend(own.map_err(|error| error.to_string())?);
    }
    let cas = cas.iter().map(|ca| Certificate::from_der(ca).to_owned());
    let tls = TlsConfig::builder().root_certs(RootCerts::from(cas));
    Ok(tls.unversioned_rustls_crypto_provider(Arc::new(ring::default_provider())).build())
}

#[cfg(test)]
mod tests;
