//! Opens a connection that is ready for frames.

use std::{io, time::Duration};

use rustls::pki_types::ServerName;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    time::{Instant, timeout, timeout_at},
};
use tokio_rustls::TlsConnector;
use tokio_util::sync::CancellationToken;

use crate::{
    hello::{self, HelloError},
    peer_tls::InUse,
    resolver::Resolver,
    security::Security,
    settings::Settings,
    verifier::io_advice,
};

/// A connection, with or without TLS.
pub(crate) type Stream = Box<dyn Duplex>;

/// A stream that reads and writes.
pub(crate) trait Duplex: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Duplex for S {}

/// Connects to `addr` (`host:port`). The connection has to end when the token is cancelled. On an error, no byte of a request
/// has been sent.
pub(crate) async fn dial(
    addr: &str,
    security: &Security,
    settings: &Settings,
) -> Result<(Stream, CancellationToken), String> {
    let too_late = || format!("no connection within {} ms", settings.connect_timeout.as_millis());
    let started = Instant::now();
    let deadline = started + settings.connect_timeout;
    let tcp =
        timeout_at(deadline, connect(addr, &settings.resolver, security, deadline)).await.map_err(|_| too_late())??;
    // That took at least one round trip. TLS and the hello take up to three more.
    let connected = timeout_at(deadline + 3 * started.elapsed(), async {
        let (mut stream, end) = protect(addr, tcp, security).await?;
        let version = hello::greet(&mut stream, &settings.versions).await.map_err(hello_reason)?;
        tracing::debug!(addr, version, "connected to a peer");
        Ok((stream, end))
    });
    connected.await.unwrap_or_else(|_| Err(too_late()))
}

pub(crate) fn hello_reason(error: HelloError) -> String {
    match error {
        HelloError::Io(error) if has_hung_up(&error) => {
            "it closes connections at once; check that it is a Willow node, that both nodes use TLS or neither does, and read its log"
                .to_owned()
        }
        HelloError::Io(error) => io_advice(&error),
        error => error.to_string(),
    }
}

fn has_hung_up(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), UnexpectedEof | ConnectionReset | BrokenPipe)
}

async fn connect(addr: &str, resolver: &Resolver, security: &Security, deadline: Instant) -> Result<TcpStream, String> {
    let found = resolver.find(addr).await.map_err(|error| error.to_string())?;
    let is_insecure = matches!(security, Security::Insecure);
    if is_insecure && found.iter().any(|address| !address.ip().is_loopback()) {
        return Err(
            "without TLS, nodes connect only to loopback addresses; start the nodes with certificates".to_owned()
        );
    }
    let mut failure = "the host name has no address".to_owned();
    for (at, address) in found.iter().enumerate() {
        // Share the time between the addresses, because one of them may never answer.
        let left = deadline.saturating_duration_since(Instant::now());
        let share = left / u32::try_from(found.len() - at).unwrap_or(u32::MAX);
        match timeout(share, TcpStream::connect(address)).await {
            Ok(Ok(stream)) => return stream.set_nodelay(true).map(|()| stream).map_err(|error| error.to_string()),
            Ok(Err(error)) => failure = error.to_string(),
            Err(_) => failure = format!("{address} does not answer within {} ms", Duration::as_millis(&share)),
        }
    }
    Err(failure)
}

async fn protect(addr: &str, tcp: TcpStream, security: &Security) -> Result<(Stream, CancellationToken), String> {
    let Security::Tls(tls) = security else { return Ok((Box::new(tcp), CancellationToken::new())) };
    let name = ServerName::try_from(host(addr).to_owned()).map_err(|error| error.to_string())?;
    let InUse { client, end, .. } = tls.in_use();
    let connector = TlsConnector::from(client);
    let stream = connector.connect(name, tcp).await.map_err(|error| match has_hung_up(&error) {
        true => "it closed the connection during the TLS handshake; read its log for the reason".to_owned(),
        false => io_advice(&error),
    })?;
    Ok((Box::new(stream), end))
}

/// The `host` in `host:port`, without the brackets of an IPv6 address.
fn host(addr: &str) -> &str {
    let host = addr.rsplit_once(':').map_or(addr, |(host, _)| host);
    host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_of_addresses() {
        let hosts = ["a.example:7071", "10.0.0.1:7071", "[::1]:7071", "name"].map(host);
        assert_eq!(hosts, ["a.example", "10.0.0.1", "::1", "name"]);
    }
}
