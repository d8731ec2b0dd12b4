//! Calls issuers over HTTPS: for their keys, and for logins. It trusts the CAs that this machine trusts, and those in the file `ca`.
//! It goes through the proxy that `HTTPS_PROXY` and `NO_PROXY` name. All calls block the thread.

use std::{net::IpAddr, path::Path, sync::Arc, time::Duration};

use http::{Request, StatusCode, Uri, header};
use rustls::crypto::ring;
use ureq::{
    Agent,
    tls::{Certificate, RootCerts, TlsConfig},
};
use willow_peer::pem::PemFile;

const TIMEOUT: Duration = Duration::from_secs(10);
/// A set of keys has some KiB.
const MOST_BYTES: u64 = 256 * 1024;
/// How many redirects to follow.
const MOST_REDIRECTS: u32 = 5;

/// A call to an issuer. It can have secrets.
pub(super) struct Call {
    pub(super) url: String,
    pub(super) authorization: Option<String>,
    /// With a form, the method is POST.
    pub(super) form: Option<String>,
}

/// Whether nobody on the network can read or change what is sent to this URL.
pub(super) fn is_protected(url: &str) -> bool {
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
pub(super) fn fetch(url: &str, ca: Option<&Path>) -> Result<Vec<u8>, String> {
    let (status, body) = send(&Call { url: url.to_owned(), authorization: None, form: None }, ca)?;
    if status.is_success() { Ok(body) } else { Err(format!("it answers with status {status}")) }
}

/// Makes a call, and returns the status and the body of its answer.
pub(super) fn send(call: &Call, ca: Option<&Path>) -> Result<(StatusCode, Vec<u8>), String> {
    let agent = agent(call, ca)?;
    let mut request = Request::builder().uri(&call.url).header(header::ACCEPT, "application/json");
    if let Some(authorization) = &call.authorization {
        request = request.header(header::AUTHORIZATION, authorization);
    }
    let answer = match &call.form {
        Some(form) => {
            let request = request.method("POST").header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
            request.body(form.as_str()).map(|request| agent.run(request))
        }
        None => request.body(()).map(|request| agent.run(request)),
    };
    let read = answer
        .map_err(|error| error.to_string())?
        .and_then(|mut answer| Ok((answer.status(), answer.body_mut().with_config().limit(MOST_BYTES).read_to_vec()?)));
    read.map_err(|error| match error.to_string() {
        error if error.contains("CaUsedAsEndEntity") => {
            "its certificate is marked as a CA; make one with `openssl req -x509 -addext basicConstraints=CA:FALSE`"
                .to_owned()
        }
        error if error.contains("UnknownIssuer") => format!("{error}; start the servers with --issuer-ca FILE"),
        error => error,
    })
}

fn agent(call: &Call, ca: Option<&Path>) -> Result<Agent, String> {
    let settings = Agent::config_builder().timeout_global(Some(TIMEOUT)).http_status_as_error(false);
    if is_plain_loopback(&call.url) {
        // Without TLS, nothing must leave this machine.
        return Ok(settings.proxy(None).max_redirects(0).build().new_agent());
    }
    // Read each time, because somebody may have replaced them.
    let mut cas = rustls_native_certs::load_native_certs().certs;
    if let Some(file) = ca {
        let own = PemFile::read(file).and_then(|file| file.certificates());
        cas.extend(own.map_err(|error| error.to_string())?);
    }
    let cas = cas.iter().map(|ca| Certificate::from_der(ca).to_owned());
    let tls = TlsConfig::builder()
        .root_certs(RootCerts::from(cas))
        .unversioned_rustls_crypto_provider(Arc::new(ring::default_provider()))
        .build();
    let has_secrets = call.authorization.is_some() || call.form.is_some();
    let redirects = if has_secrets { 0 } else { MOST_REDIRECTS };
    Ok(settings.tls_config(tls).https_only(true).max_redirects(redirects).build().new_agent())
}
