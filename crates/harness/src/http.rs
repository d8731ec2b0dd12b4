//! A minimal HTTP/1.1 client: asks servers for their state, and puts load on them at little cost.

use std::{
    io::{self, BufRead as _, BufReader, Read as _, Write},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use anyhow::{Context as _, ensure};

/// Longest wait for a connection.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Sends `GET path`, and returns the status and body of the response.
pub(crate) fn get(address: SocketAddr, path: &str, timeout: Duration) -> anyhow::Result<(u16, Vec<u8>)> {
    let mut body = Vec::new();
    let status = Connection::open(address, timeout)?.call("GET", path, b"", &mut body)?;
    Ok((status, body))
}

/// A connection that stays open between calls. Its calls block.
#[derive(Debug)]
pub struct Connection {
    address: SocketAddr,
    stream: BufReader<TcpStream>,
}

impl Connection {
    /// Connects. Later, the server may be silent for at most `timeout`.
    ///
    /// # Errors
    /// If no server listens there.
    pub fn open(address: SocketAddr, timeout: Duration) -> anyhow::Result<Self> {
        let stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        // Requests are written in one piece, so waiting for more data would only delay them.
        stream.set_nodelay(true)?;
        Ok(Self { address, stream: BufReader::new(stream) })
    }

    /// Sends a request with `body` as JSON, and waits for the answer. Returns the status, and writes the body to
    /// `answer`.
    ///
    /// # Errors
    /// If the connection breaks, or if the server is silent for too long.
    pub fn call(&mut self, method: &str, path: &str, body: &[u8], answer: &mut dyn Write) -> anyhow::Result<u16> {
        self.send(method, path, body)?;
        self.receive(answer)
    }

    /// Sends a request without waiting for the answer.
    ///
    /// # Errors
    /// If the connection breaks.
    pub fn send(&mut self, method: &str, path: &str, body: &[u8]) -> anyhow::Result<()> {
        let (address, length) = (self.address, body.len());
        let mut request = format!("{method} {path} HTTP/1.1\r\nhost: {address}\r\ncontent-length: {length}\r\n");
        if length > 0 {
            request.push_str("content-type: application/json\r\n");
        }
        request.push_str("\r\n");
        let mut request = request.into_bytes();
        request.extend_from_slice(body);
        Ok(self.stream.get_mut().write_all(&request)?)
    }

    /// Waits for the answer to the oldest request that has none yet.
    ///
    /// # Errors
    /// As [`Connection::call`].
    pub fn receive(&mut self, answer: &mut dyn Write) -> anyhow::Result<u16> {
        let first = self.line()?;
        let status = first
            .split(' ')
            .nth(1)
            .and_then(|status| status.parse().ok())
            .context("the answer has no valid status line")?;
        let (mut length, mut is_chunked) = (0, false);
        loop {
            let line = self.line()?;
            let Some((name, value)) = line.split_once(':') else { break };
            match name.to_ascii_lowercase().as_str() {
                "content-length" => length = value.trim().parse()?,
                "transfer-encoding" => is_chunked = value.trim() == "chunked",
                _ => {}
            }
        }
        if !is_chunked {
            self.copy(length, answer)?;
            return Ok(status);
        }
        loop {
            let size = u64::from_str_radix(&self.line()?, 16).context("a chunk of the answer has no valid size")?;
            self.copy(size, answer)?;
            self.line()?;
            if size == 0 {
                return Ok(status);
            }
        }
    }

    fn line(&mut self) -> anyhow::Result<String> {
        let mut line = String::new();
        ensure!(self.stream.read_line(&mut line)? > 0, "the server closed the connection");
        line.truncate(line.trim_end().len());
        Ok(line)
    }

    fn copy(&mut self, length: u64, answer: &mut dyn Write) -> anyhow::Result<()> {
        let copied = io::copy(&mut (&mut self.stream).take(length), answer)?;
        ensure!(copied == length, "the server closed the connection in the middle of an answer");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::{net::TcpListener, thread};

    use super::*;

    #[test]
    fn answers_are_read_whole_in_chunks_or_in_one_piece() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let server = thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let chunks =
                "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\nA\r\n0123456789\r\n0\r\n\r\n";
            stream.write_all(chunks.as_bytes()).unwrap();
            stream.write_all(b"HTTP/1.1 404 Not Found\r\ncontent-length: 2\r\n\r\nno").unwrap();
            let mut request = Vec::new();
            stream.read_to_end(&mut request).unwrap();
            String::from_utf8(request).unwrap()
        });
        let mut connection = Connection::open(address, TIMEOUT).unwrap();
        let mut answers = Vec::new();
        assert_eq!(connection.call("POST", "/a", b"{}", &mut answers).unwrap(), 200);
        assert_eq!(connection.call("GET", "/b", b"", &mut answers).unwrap(), 404);
        assert_eq!(answers, b"abc0123456789no");
        drop(connection);
        let requests = server.join().unwrap();
        assert!(requests.contains("content-length: 2\r\ncontent-type: application/json\r\n\r\n{}GET /b"), "{requests}");
    }
}
