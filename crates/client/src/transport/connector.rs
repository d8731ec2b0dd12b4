//! Opens connections to one server, with or without TLS.

use std::{sync::Arc, time::Duration};

use rustls::{ClientConfig, pki_types::ServerName};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, client::TlsStream};
use tokio_util::either::Either;

use crate::{Error, tls::io_advice};

/// A connection, with or without TLS.
pub(crate) type Stream = Either<TcpStream, Box<TlsStream<TcpStream>>>;

/// How to reach a server.
pub(crate) struct Connector {
    /// `host:port`.
    address: Box<str>,
    /// How long a connection may take to open.
    timeout: Duration,
    tls: Option<(TlsConnector, ServerName<'static>)>,
}

impl Connector {
    /// Connects without TLS.
    pub(crate) fn new(address: &str, timeout: Duration) -> Self {
        Self { address: address.into(), timeout, tls: None }
    }

    /// Connects with TLS, for this version of HTTP (`h2` or `http/1.1`). `host` must be in the certificate of the server.
    ///
    /// # Errors
    /// If `host` is not the name of a host.
    pub(crate) fn with_tls(self, host: &str, config: &ClientConfig, protocol: &str) -> Result<Self, Error> {
        let name = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        let name = ServerName::try_from(name.to_owned()).map_err(|error| Error::BadUrl(format!("{host}: {error}")))?;
        let mut config = config.clone();
        config.alpn_protocols = vec![protocol.into()];
        Ok(Self { tls: Some((TlsConnector::from(Arc::new(config)), name)), ..self })
    }

    /// Opens a connection. The error is text for people.
    pub(crate) async fn connect(&self) -> Result<Stream, String> {
        let connected = tokio::time::timeout(self.timeout, async {
            let stream = TcpStream::connect(&*self.address).await?;
            // Requests are written in one piece, so waiting for more data would only delay them.
            stream.set_nodelay(true)?;
            match &self.tls {
                None => Ok(Stream::Left(stream)),
                // Boxed, so that calls without TLS need no memory for it.
                Some((tls, name)) => {
                    let stream = Box::pin(tls.connect(name.clone(), stream)).await?;
                    Ok(Stream::Right(Box::new(stream)))
                }
            }
        });
        let connected = connected.await.map_err(|_| format!("{self}: connecting took too long"))?;
        connected.map_err(|error| format!("{self}: {}", io_advice(&error)))
    }
}

impl std::fmt::Display for Connector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.address)
    }
}
