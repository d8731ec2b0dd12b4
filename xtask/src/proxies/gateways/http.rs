//! Both ends of a gateway: callers that choose and see every header, and the application behind it.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::SeqCst},
    },
    thread,
    time::Duration,
};

use anyhow::ensure;

/// The longest wait for a response or a condition.
pub(super) const TIMEOUT: Duration = Duration::from_secs(120);

/// An HTTP/1.1 request or response. Chunked bodies are not supported.
#[derive(Debug)]
pub(super) struct Message {
    head: String,
    pub(super) body: String,
}

impl Message {
    fn read(stream: &mut BufReader<TcpStream>) -> anyhow::Result<Self> {
        let mut message = Self { head: String::new(), body: String::new() };
        while !message.head.ends_with("\r\n\r\n") {
            ensure!(stream.read_line(&mut message.head)? > 0, "the connection was closed");
        }
        ensure!(message.header("transfer-encoding").is_none(), "a chunked body: {}", message.head);
        let length = message.header("content-length").map_or(Ok(0), str::parse)?;
        stream.take(length).read_to_string(&mut message.body)?;
        Ok(message)
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(':'));
        headers.find(|(found, _)| found.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
    }

    pub(super) fn status(&self) -> &str {
        self.head.split(' ').nth(1).unwrap_or_default()
    }
}

#[derive(Clone, Copy)]
pub(super) struct Request<'a> {
    /// The method and the target.
    pub(super) line: &'a str,
    pub(super) tenant: Option<&'a str>,
    pub(super) headers: &'a [&'a str],
    pub(super) body: &'a str,
}

impl<'a> Request<'a> {
    pub(super) fn get(tenant: &'a str) -> Self {
        Self { line: "GET /orders", tenant: Some(tenant), headers: &[], body: "" }
    }

    pub(super) fn post(tenant: &'a str) -> Self {
        Self { line: "POST /orders", body: "item=7", ..Self::get(tenant) }
    }
}

/// A client that keeps its connection open, and never retries.
pub(super) struct Caller {
    address: SocketAddr,
    stream: Option<BufReader<TcpStream>>,
}

impl Caller {
    pub(super) fn new(address: SocketAddr) -> Self {
        Self { address, stream: None }
    }

    pub(super) fn send(&mut self, Request { line, tenant, headers, body }: Request<'_>) -> anyhow::Result<Message> {
        let mut stream = self.stream.take().map_or_else(|| TcpStream::connect(self.address).map(BufReader::new), Ok)?;
        stream.get_ref().set_read_timeout(Some(TIMEOUT))?;
        let mut text = format!("{line} HTTP/1.1\r\nHost: shop.example\r\nContent-Length: {}\r\n", body.len());
        text.extend(tenant.map(|tenant| format!("X-Tenant: {tenant}\r\n")));
        text.extend(headers.iter().flat_map(|header| [header, "\r\n"]));
        stream.get_mut().write_all(format!("{text}\r\n{body}").as_bytes())?;
        let response = Message::read(&mut stream)?;
        self.stream = (response.header("connection") != Some("close")).then_some(stream);
        Ok(response)
    }
}

/// Counts requests, and responds to each with a copy of its head and body. `/status/500` gets that status, and
/// `/tokens/600` that header `X-Tokens`. It runs until the task ends.
pub(super) struct Application {
    pub(super) address: SocketAddr,
    received: Arc<AtomicU32>,
}

impl Application {
    pub(super) fn start() -> anyhow::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let application = Self { address: listener.local_addr()?, received: Arc::default() };
        let received = Arc::clone(&application.received);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let received = Arc::clone(&received);
                thread::spawn(move || echo(BufReader::new(stream), &received));
            }
        });
        Ok(application)
    }

    pub(super) fn received(&self) -> u32 {
        self.received.load(SeqCst)
    }
}

fn echo(mut stream: BufReader<TcpStream>, received: &AtomicU32) -> anyhow::Result<()> {
    loop {
        let Message { head, body } = Message::read(&mut stream)?;
        received.fetch_add(1, SeqCst);
        let status = head.strip_prefix("GET /status/").and_then(|rest| rest.get(..3)).unwrap_or("200");
        let length = head.len() + body.len();
        let tokens = head.split(' ').nth(1).and_then(|target| target.strip_prefix("/tokens/"));
        let usage = tokens.map(|tokens| format!("X-Tokens: {tokens}\r\n")).unwrap_or_default();
        let response = format!("HTTP/1.1 {status} Echo\r\n{usage}Content-Length: {length}\r\n\r\n{head}{body}");
        stream.get_mut().write_all(response.as_bytes())?;
    }
}
