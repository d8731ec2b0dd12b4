//! The requests and replies of the [NATS client protocol](https://docs.nats.io/reference/reference-protocols/nats-protocol).
//! The benchmark needs nothing else, so a client library is not worth its build time.

use std::net::SocketAddr;

use anyhow::{Context as _, bail, ensure};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufStream},
    net::TcpStream,
};

use super::LEASE;

pub(super) struct Connection {
    stream: BufStream<TcpStream>,
    /// The subject of all replies to this connection.
    inbox: String,
}

pub(super) struct Message {
    pub(super) reply_to: Option<String>,
    /// The first line of the headers, such as `NATS/1.0 408 Request Timeout`. Only the server's own messages have any.
    pub(super) status: Option<String>,
    pub(super) payload: Vec<u8>,
}

impl Connection {
    pub(super) async fn open(address: SocketAddr) -> anyhow::Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let inbox = format!("_INBOX.{}", stream.local_addr()?.port());
        let mut stream = BufStream::with_capacity(64 * 1024, 64 * 1024, stream);
        let options = r#"{"verbose":false,"headers":true,"no_responders":true}"#;
        stream.write_all(format!("CONNECT {options}\r\nSUB {inbox} 1\r\n").as_bytes()).await?;
        Ok(Self { stream, inbox })
    }

    /// Buffers a request until the next [`Connection::flush`].
    pub(super) async fn send(&mut self, subject: &str, payload: &[u8]) -> anyhow::Result<()> {
        self.stream.write_all(format!("PUB {subject} {} {}\r\n", self.inbox, payload.len()).as_bytes()).await?;
        self.stream.write_all(payload).await?;
        Ok(self.stream.write_all(b"\r\n").await?)
    }

    pub(super) async fn flush(&mut self) -> anyhow::Result<()> {
        Ok(self.stream.flush().await?)
    }

    pub(super) async fn receive(&mut self) -> anyhow::Result<Message> {
        tokio::time::timeout(LEASE, self.read_message()).await.context("the server did not reply in time")?
    }

    async fn read_message(&mut self) -> anyhow::Result<Message> {
        loop {
            let mut line = String::new();
            ensure!(self.stream.read_line(&mut line).await? > 0, "the server closed the connection");
            let words: Vec<&str> = line.split_whitespace().collect();
            let (reply_to, header_bytes, total_bytes) = match words.as_slice() {
                ["MSG", _, _, reply_to @ .., total] => (reply_to, 0, total.parse::<usize>()?),
                ["HMSG", _, _, reply_to @ .., headers, total] => (reply_to, headers.parse()?, total.parse()?),
                ["INFO", ..] => continue,
                ["PING"] => {
                    self.stream.write_all(b"PONG\r\n").await?;
                    self.flush().await?;
                    continue;
                }
                _ => bail!("the server sent {}", line.trim_end()),
            };
            let mut payload = vec![0; total_bytes + "\r\n".len()];
            self.stream.read_exact(&mut payload).await?;
            payload.truncate(total_bytes);
            let headers = String::from_utf8(payload.drain(..header_bytes.min(total_bytes)).collect())?;
            let reply_to = reply_to.first().map(|&subject| subject.to_owned());
            return Ok(Message { reply_to, status: headers.lines().next().map(str::to_owned), payload });
        }
    }
}
