//! The only response on a connection that speaks no HTTP with us: it exceeds the connection limit, or TLS is missing or
//! has failed.

use std::io;

use http::StatusCode;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use willow_api::{Problem, problem};

/// How much of a request is read, so that its client can read the response.
const REQUEST_BYTES: u64 = 1024 * 1024;

/// Responds with a problem, and closes the connection.
pub(super) async fn refuse(stream: impl AsyncRead + AsyncWrite, problem: &Problem) -> io::Result<()> {
    let mut stream = std::pin::pin!(stream);
    stream.write_all(response_text(problem).as_bytes()).await?;
    close_after_read(stream).await
}

/// Closes a connection once its client has. If we closed the socket before we have read the request, the client would get
/// a reset instead of our last words.
pub(super) async fn close_after_read(stream: impl AsyncRead + AsyncWrite) -> io::Result<()> {
    let mut stream = std::pin::pin!(stream);
    stream.shutdown().await?;
    tokio::io::copy(&mut stream.take(REQUEST_BYTES), &mut tokio::io::sink()).await?;
    Ok(())
}

/// The same as text, for HTTP/1.1.
pub(super) fn response_text(problem: &Problem) -> String {
    let body = serde_json::to_string(problem).unwrap_or_default();
    let status = StatusCode::from_u16(problem.status).unwrap_or(StatusCode::SERVICE_UNAVAILABLE);
    let retry_after = problem.facts.retry_after_ms.map(|ms| format!("retry-after: {}\r\n", ms.div_ceil(1000)));
    format!(
        "HTTP/1.1 {status}\r\ncontent-type: {}\r\n{}connection: close\r\ncontent-length: {}\r\n\r\n{body}",
        problem::CONTENT_TYPE,
        retry_after.unwrap_or_default(),
        body.len()
    )
}
