//! Sends the requests of `object_store` with `ureq`, so that the program needs no second HTTP library.

use std::{sync::Arc, time::Duration};

use http::{Method, Request, Response, header};
use http_body_util::BodyExt;
use object_store::{
    ClientOptions,
    client::{HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService},
};
use rustls::pki_types::{CertificateDer, pem::PemObject};
use ureq::{
    Agent, AsSendBody,
    tls::{Certificate, RootCerts, TlsConfig},
};

use crate::{Error, PARALLEL_REQUESTS};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// For a whole request without much data.
const TIMEOUT: Duration = Duration::from_secs(20);
/// For one with the data of a pack. It allows about 70 KB/s.
const PACK_TIMEOUT: Duration = Duration::from_secs(120);
const MAX_RESPONSE_BYTES: u64 = 512 << 20;

#[derive(Clone, Debug)]
pub(super) struct Https(Agent);

impl Https {
    /// It trusts the CAs in `ca_bundle`, or else those that this machine trusts.
    pub(super) fn new(ca_bundle: Option<&str>) -> Result<Self, Error> {
        let roots = match ca_bundle {
            None => rustls_native_certs::load_native_certs().certs,
            Some(file) => {
                let invalid = |reason: String| Error::Settings(format!("AWS_CA_BUNDLE names {file}: {reason}"));
                let read = CertificateDer::pem_file_iter(file).and_then(Iterator::collect::<Result<Vec<_>, _>>);
                let roots = Some(read.map_err(|error| invalid(error.to_string()))?).filter(|roots| !roots.is_empty());
                roots.ok_or_else(|| invalid("it has no certificate in PEM format".to_owned()))?
            }
        };
        let roots: Vec<_> = roots.iter().map(|root| Certificate::from_der(root).to_owned()).collect();
        let tls = TlsConfig::builder()
            .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .root_certs(RootCerts::new_with_certs(&roots));
        let config = Agent::config_builder()
            .http_status_as_error(false)
            .max_redirects(0)
            .timeout_connect(Some(CONNECT_TIMEOUT))
            .max_idle_connections(PARALLEL_REQUESTS)
            .max_idle_connections_per_host(PARALLEL_REQUESTS)
            .tls_config(tls.build());
        Ok(Self(config.build().new_agent()))
    }

    fn send(&self, request: Request<impl AsSendBody>, has_pack: bool) -> Result<HttpResponse, ureq::Error> {
        let is_plain = request.uri().scheme_str() == Some("http");
        let timeout = if has_pack { PACK_TIMEOUT } else { TIMEOUT };
        let request = self.0.configure_request(request).timeout_global(Some(timeout));
        // Plain HTTP is for local services, such as the one that hands out credentials. A proxy must not see those.
        let request = if is_plain { request.proxy(None) } else { request };
        let (head, body) = self.0.run(request.build())?.into_parts();
        let body = body.into_with_config().limit(MAX_RESPONSE_BYTES).read_to_vec()?;
        let body = if head.status.is_success() { body } else { summary(&body).into_bytes() };
        Ok(Response::from_parts(head, body.into()))
    }
}

impl HttpConnector for Https {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Https {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (head, body) = request.into_parts();
        let (body, https) = (body.collect().await?.to_bytes(), self.clone());
        let has_pack = body.len() > 64 << 10 || head.headers.contains_key(header::RANGE);
        let sent = tokio::task::spawn_blocking(move || {
            if head.method == Method::PUT || head.method == Method::POST {
                https.send(Request::from_parts(head, &body[..]), has_pack)
            } else {
                https.send(Request::from_parts(head, ()), has_pack)
            }
        });
        sent.await.map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))?.map_err(|error| {
            // All requests are idempotent, so this kind makes `object_store` retry each of them.
            let is_transient = matches!(
                error,
                ureq::Error::Io(_)
                    | ureq::Error::Timeout(_)
                    | ureq::Error::HostNotFound
                    | ureq::Error::ConnectionFailed
            );
            // The URL of a request for credentials has a token.
            let reason = if let ureq::Error::BadUri(_) = error { "invalid URL".to_owned() } else { error.to_string() };
            let kind = if is_transient { HttpErrorKind::Request } else { HttpErrorKind::Unknown };
            HttpError::new_boxed(kind, reason.into())
        })
    }
}

/// The code and the message of an error response. The rest may repeat the request, including its session token.
fn summary(body: &[u8]) -> String {
    let body = String::from_utf8_lossy(body);
    let element = |name: &str| Some(format!("{:.300}", body.split_once(&format!("<{name}>"))?.1.split_once('<')?.0));
    ["Code", "Message"].into_iter().filter_map(element).collect::<Vec<_>>().join(": ")
}
