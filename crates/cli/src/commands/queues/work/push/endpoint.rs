//! HTTP/1.1 to one URL, with persistent connections. It follows no redirect, uses no proxy, and sends no request twice.

use std::{path::PathBuf, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode, Uri, header::HOST};
use http_body_util::{BodyExt as _, Full};
use hyper::{body::Incoming, client::conn::http1};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::{CertificateError, pki_types::ServerName};
use tokio::{
    net::TcpStream,
    time::{Instant, timeout, timeout_at},
};
use tokio_rustls::TlsConnector;
use tokio_util::{either::Either, task::AbortOnDropHandle};
use willow_client::Pem;
use willow_model::limits::{OUTPUT_BYTES, TRACEBACK_BYTES};

use crate::output::failure::Failure;

/// The longest time to resolve the host, connect, and finish the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// A request fails if the receiver closes an idle connection at the same moment. Gunicorn does so after 2 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long an idle connection may take to finish its previous exchange.
const READY_TIMEOUT: Duration = Duration::from_millis(100);

pub(super) struct Endpoint {
    /// `host:port`.
    address: String,
    host: HeaderValue,
    /// The path and the query. It is never logged, because some platforms put a key there.
    target: Uri,
    tls: Option<(TlsConnector, ServerName<'static>)>,
    /// With the time of their last use, oldest first.
    idle: Mutex<Vec<(Connection, Instant)>>,
}

/// Dropping it closes the socket, which aborts its request.
struct Connection {
    sender: http1::SendRequest<Full<Bytes>>,
    _driver: AbortOnDropHandle<()>,
}

pub(super) struct Response {
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    /// At most as long as a result, or for a status other than 2xx, as a traceback.
    pub(super) body: Vec<u8>,
    /// Whether the body went on beyond that.
    pub(super) is_truncated: bool,
}

pub(super) enum NoResponse {
    /// There was no connection, so the receiver has not seen the request.
    Unreachable(String),
    /// The connection has failed, or the response is not HTTP.
    Broken(String),
    TimedOut,
}

impl Endpoint {
    pub(super) fn new(url: &str, ca_file: Option<PathBuf>) -> Result<Self, Failure> {
        let invalid = |reason: &str| Failure::usage(format!("--url {reason}"));
        let example = "must start with http:// or https:// and a host, such as https://app.example/jobs";
        let uri: Uri = url.parse().map_err(|error| {
            invalid(&format!("is invalid ({error}); it {example}, and special characters must be percent-encoded"))
        })?;
        let (is_tls, authority) = match (uri.scheme_str(), uri.authority()) {
            (Some(scheme @ ("http" | "https")), Some(authority)) if !authority.host().is_empty() => {
                (scheme == "https", authority)
            }
            _ => return Err(invalid(example)),
        };
        if authority.as_str().contains('@') {
            return Err(invalid("must not contain credentials; put an Authorization header into --header-file"));
        }
        let port = match authority.port_u16() {
            None if authority.as_str() == authority.host() => {
                if is_tls {
                    443
                } else {
                    80
                }
            }
            None | Some(0) => return Err(invalid("has an invalid port; it must be from 1 to 65535")),
            Some(port) => port,
        };
        if ca_file.is_some() && !is_tls {
            return Err(invalid("must start with https:// if there is a --url-ca-file"));
        }
        let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        Ok(Self {
            address: format!("{}:{port}", authority.host()),
            host: authority.as_str().parse().map_err(|_| invalid(example))?,
            target: format!("{}{query}", uri.path()).parse().map_err(|_| invalid(example))?,
            tls: is_tls.then(|| tls(authority.host(), ca_file)).transpose()?,
            idle: Mutex::default(),
        })
    }

    /// Sends a request, and reads its response. Dropping the future aborts the request.
    pub(super) async fn post(&self, headers: HeaderMap, body: Bytes, time: Duration) -> Result<Response, NoResponse> {
        let start = Instant::now();
        let deadline = start.checked_add(time).unwrap_or_else(|| start + Duration::from_secs(u32::MAX.into()));
        let mut request = Request::new(Full::new(body));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = self.target.clone();
        *request.headers_mut() = headers;
        request.headers_mut().entry(HOST).or_insert_with(|| self.host.clone());
        // An unreachable host must be noticed before the request times out, which would cost an attempt.
        let sent = timeout_at(deadline, self.send(request, CONNECT_TIMEOUT.min(time / 2))).await;
        let (connection, head) = sent.map_err(|_elapsed| NoResponse::TimedOut)??;
        let (head, body) = head.into_parts();
        let mut response =
            Response { status: head.status, headers: head.headers, body: Vec::new(), is_truncated: false };
        match timeout_at(deadline, response.read(body)).await.unwrap_or(Err(NoResponse::TimedOut)) {
            Ok(()) if !response.is_truncated => self.idle.lock().push((connection, Instant::now())),
            Err(error) if response.status.is_success() => return Err(error),
            // The status and the headers decide, and the body is only an explanation.
            Ok(()) | Err(_) => {}
        }
        Ok(response)
    }

    /// Closes the connections that are too old to be reused.
    pub(super) fn close_idle(&self) {
        self.idle.lock().retain(|(_, since)| since.elapsed() < IDLE_TIMEOUT);
    }

    async fn send(
        &self,
        mut request: Request<Full<Bytes>>,
        connect_timeout: Duration,
    ) -> Result<(Connection, http::Response<Incoming>), NoResponse> {
        loop {
            let (mut connection, is_new) = match self.reuse().await {
                Some(idle) => (idle, false),
                None => (Box::pin(self.connect(connect_timeout)).await?, true),
            };
            let mut error = match connection.sender.try_send_request(request).await {
                Ok(response) => return Ok((connection, response)),
                Err(error) => error,
            };
            // hyper returns the request only if it has sent nothing of it.
            request = match error.take_message() {
                Some(_) if is_new => return Err(self.unreachable("it has closed the connection")),
                Some(unsent) => unsent,
                None => return Err(broken(error.error())),
            };
        }
    }

    async fn reuse(&self) -> Option<Connection> {
        loop {
            let (mut connection, since) = self.idle.lock().pop()?;
            if since.elapsed() < IDLE_TIMEOUT
                && matches!(timeout(READY_TIMEOUT, connection.sender.ready()).await, Ok(Ok(())))
            {
                return Some(connection);
            }
        }
    }

    async fn connect(&self, time: Duration) -> Result<Connection, NoResponse> {
        let connecting = timeout(time, async {
            let stream = TcpStream::connect(&self.address).await?;
            stream.set_nodelay(true)?;
            Ok(match &self.tls {
                Some((tls, name)) => Either::Right(Box::new(tls.connect(name.clone(), stream).await?)),
                None => Either::Left(stream),
            })
        });
        let stream = connecting.await.map_err(|_elapsed| self.unreachable("timed out"))?;
        let stream = stream.map_err(|error| self.unreachable(&advice(&error)))?;
        let (sender, driver) = http1::handshake(TokioIo::new(stream)).await.map_err(|error| broken(&error))?;
        // The request gets the errors of the connection.
        let driver = tokio::spawn(async move { drop(driver.await) });
        Ok(Connection { sender, _driver: AbortOnDropHandle::new(driver) })
    }

    fn unreachable(&self, reason: &str) -> NoResponse {
        NoResponse::Unreachable(format!("cannot connect to {}: {reason}", self.address))
    }
}

impl Response {
    async fn read(&mut self, mut body: Incoming) -> Result<(), NoResponse> {
        let most = if self.status.is_success() { OUTPUT_BYTES } else { TRACEBACK_BYTES };
        while let Some(frame) = body.frame().await {
            let Ok(data) = frame.map_err(|error| broken(&error))?.into_data() else { continue };
            let free = most - self.body.len();
            self.body.extend_from_slice(&data[..data.len().min(free)]);
            if data.len() > free {
                self.is_truncated = true;
                break;
            }
        }
        Ok(())
    }
}

fn tls(host: &str, ca_file: Option<PathBuf>) -> Result<(TlsConnector, ServerName<'static>), Failure> {
    let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
    let name = name.map_err(|error| Failure::usage(format!("--url has an invalid host: {error}")))?;
    let verifier = match ca_file {
        Some(file) => willow_client::tls_verifier(Some(&Pem::File(file)))?,
        None => willow_client::tls_verifier(None).map_err(|_none| {
            Failure::usage("this system has no CA certificates; name the receiver's CA with --url-ca-file")
        })?,
    };
    let mut config = willow_client::tls_config(verifier, None)?;
    config.alpn_protocols = vec![b"http/1.1".into()];
    Ok((TlsConnector::from(Arc::new(config)), name))
}

/// Describes why a connection cannot be opened, and how to fix it.
fn advice(error: &std::io::Error) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::Other(_))) => {
            format!("{error}; name the receiver's CA with --url-ca-file")
        }
        Some(rustls::Error::InvalidMessage(_)) => "it does not use TLS; write --url with http://".to_owned(),
        _ => error.to_string(),
    }
}

fn broken(error: &hyper::Error) -> NoResponse {
    let cause = std::error::Error::source(error).map(|cause| format!(": {cause}")).unwrap_or_default();
    NoResponse::Broken(format!("{error}{cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_gives_the_address_the_host_and_the_target() {
        for (url, expected) in [
            ("http://app.example", ["app.example:80", "app.example", "/"]),
            ("HTTP://app.example?code=1", ["app.example:80", "app.example", "/?code=1"]),
            ("http://[::1]:8080/a/b%20c?d=e#f", ["[::1]:8080", "[::1]:8080", "/a/b%20c?d=e"]),
        ] {
            let Endpoint { address, host, target, .. } = Endpoint::new(url, None).unwrap();
            assert_eq!([&*address, host.to_str().unwrap(), &target.to_string()], expected);
        }
    }

    #[test]
    fn an_invalid_url_is_refused_without_being_repeated() {
        for (url, reason) in [
            ("app.example/hunter2", "http:// or https://"),
            ("localhost:8080", "http:// or https://"),
            ("ftp://app.example/hunter2", "http:// or https://"),
            ("http://:80/hunter2", "http:// or https://"),
            ("http://app.example/hunter2 jobs", "percent-encoded"),
            ("http://ann:hunter2@app.example", "--header-file"),
            ("http://app.example:99999/hunter2", "port"),
        ] {
            let Err(Failure::Usage(error)) = Endpoint::new(url, None) else { panic!("{url} is accepted") };
            assert!(error.contains(reason) && !error.contains("hunter2"), "{url}: {error}");
        }
    }
}
