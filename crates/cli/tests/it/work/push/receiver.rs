//! An HTTP server that writes its responses byte for byte as a test wants them.

use std::{
    collections::HashMap,
    io::{self, BufRead as _, BufReader, Read, Write},
    net::{SocketAddr, TcpListener},
    sync::Arc,
};

use parking_lot::Mutex;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::Value;

#[derive(Clone, Debug)]
pub(super) struct Request {
    /// Such as `POST /jobs HTTP/1.1`.
    pub(super) line: String,
    pub(super) headers: HashMap<String, String>,
    pub(super) body: String,
}

impl Request {
    pub(super) fn json(&self) -> Value {
        serde_json::from_str(&self.body).expect("JSON")
    }

    /// The value of the item's key `does`.
    pub(super) fn does(&self) -> String {
        self.json()["key_values"]["does"].as_str().expect("a text").to_owned()
    }
}

pub(super) enum Reply {
    /// A complete response. The connection stays open.
    Whole(String),
    /// This, and then the end of the connection.
    Cut(&'static str),
    /// This, and then nothing until the worker aborts the request.
    Stalled(&'static str),
    /// This status, with a body that never ends.
    Endless(u16),
}

/// Each line of `headers` ends with CRLF.
pub(super) fn reply(status: u16, headers: &str, body: &str) -> Reply {
    Reply::Whole(format!("HTTP/1.1 {status} X\r\n{headers}Content-Length: {}\r\n\r\n{body}", body.len()))
}

#[derive(Default)]
pub(super) struct Seen {
    pub(super) requests: Vec<Request>,
    pub(super) connections: usize,
    /// The stalled and endless responses whose connection the worker has closed.
    pub(super) aborted: usize,
}

pub(super) struct Receiver {
    pub(super) address: SocketAddr,
    pub(super) seen: Arc<Mutex<Seen>>,
}

impl Receiver {
    pub(super) fn start(handler: impl Fn(&Request) -> Reply + Send + Sync + 'static) -> Self {
        Self::with_tls(None, handler)
    }

    pub(super) fn with_tls(
        tls: Option<Arc<ServerConfig>>,
        handler: impl Fn(&Request) -> Reply + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let receiver = Self { address: listener.local_addr().expect("an address"), seen: Arc::default() };
        let (seen, handler) = (Arc::clone(&receiver.seen), Arc::new(handler));
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                seen.lock().connections += 1;
                let (seen, handler) = (Arc::clone(&seen), Arc::clone(&handler));
                let tls = tls.clone().map(|config| ServerConnection::new(config).expect("valid settings"));
                std::thread::spawn(move || match tls {
                    Some(tls) => serve(StreamOwned::new(tls, stream), &*handler, &seen),
                    None => serve(stream, &*handler, &seen),
                });
            }
        });
        receiver
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}/jobs?v=1", self.address)
    }

    pub(super) fn has_aborted_all(&self) -> bool {
        let seen = self.seen.lock();
        seen.aborted == seen.requests.len()
    }

    pub(super) fn requests(&self) -> Vec<Request> {
        self.seen.lock().requests.clone()
    }
}

fn serve(stream: impl Read + Write, handler: &dyn Fn(&Request) -> Reply, seen: &Mutex<Seen>) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let request = read(&mut stream)?;
        seen.lock().requests.push(request.clone());
        let socket = stream.get_mut();
        match handler(&request) {
            Reply::Whole(text) => {
                socket.write_all(text.as_bytes())?;
                socket.flush()?;
                continue;
            }
            Reply::Cut(text) => return socket.write_all(text.as_bytes()),
            Reply::Stalled(text) => {
                socket.write_all(text.as_bytes())?;
                drop(io::copy(socket, &mut io::sink()));
            }
            Reply::Endless(status) => {
                write!(socket, "HTTP/1.1 {status} X\r\n\r\n")?;
                drop(io::copy(&mut io::repeat(b'x'), socket));
            }
        }
        seen.lock().aborted += 1;
        return Ok(());
    }
}

fn read(stream: &mut BufReader<impl Read>) -> io::Result<Request> {
    let mut lines = stream.lines().map_while(Result::ok).take_while(|line| !line.is_empty());
    let line = lines.next().ok_or(io::ErrorKind::UnexpectedEof)?;
    let header = |line: String| line.split_once(": ").map(|(name, value)| (name.to_owned(), value.to_owned()));
    let headers: HashMap<_, _> = lines.filter_map(header).collect();
    let length = headers.get("content-length").and_then(|length| length.parse().ok()).unwrap_or_default();
    let body = io::read_to_string(stream.take(length))?;
    Ok(Request { line, headers, body })
}
