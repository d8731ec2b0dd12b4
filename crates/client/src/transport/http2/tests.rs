//! Tests with HTTP/2 servers that have a fixed behaviour.

use std::{future::Future, pin::pin};

use futures_util::future::join_all;
use h2::server::{self, SendResponse};
use http::{Response, StatusCode};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream},
    net::{TcpListener, TcpSocket, TcpStream},
};

use super::*;

/// The HTTP/2 standard lets a client send so many requests before it knows the server's settings.
const MANY: usize = 100;

type Server<T> = server::Connection<T, Bytes>;
type Answer = SendResponse<Bytes>;

async fn listen() -> (TcpListener, Connections) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, Connections::new(Connector::new(&address, Duration::from_secs(30))))
}

async fn accept(listener: &TcpListener) -> Server<TcpStream> {
    server::handshake(listener.accept().await.unwrap().0).await.unwrap()
}

fn request(path: &'static str) -> impl Fn() -> Result<Request<Bytes>, Error> {
    move || Ok(Request::post(format!("http://here{path}")).body(Bytes::from_static(b"{}")).unwrap())
}

/// The next request must have this path.
async fn expect<T: AsyncRead + AsyncWrite + Unpin>(server: &mut Server<T>, path: &str) -> Answer {
    let (request, answer) = server.accept().await.expect("the connection is open").unwrap();
    assert_eq!(request.uri().path(), path);
    answer
}

fn ok(mut answer: Answer) {
    answer.send_response(Response::new(()), false).unwrap().send_data(Bytes::from_static(b"ok"), true).unwrap();
}

/// Serves a connection while `work` runs. No other request may arrive.
async fn serve<T: AsyncRead + AsyncWrite + Unpin, R>(server: &mut Server<T>, work: impl Future<Output = R>) -> R {
    let mut work = pin!(work);
    tokio::select! {
        biased;
        request = server.accept() => panic!("not expected: {request:?}"),
        done = &mut work => done,
    }
}

/// Sends what is left, and waits until the client closes the connection.
async fn finish<T: AsyncRead + AsyncWrite + Unpin>(server: &mut Server<T>) {
    assert!(server.accept().await.is_none());
}

#[track_caller]
fn assert_ok(reply: Result<Reply, Failed>) {
    assert_eq!(reply.unwrap(), (StatusCode::OK, "ok".into()));
}

#[tokio::test]
async fn calls_that_begin_together_need_one_connection_and_one_round_trip() {
    let (listener, connections) = listen().await;
    let server = async {
        // No other connection is accepted, and no request is answered before all have arrived.
        let mut server = accept(&listener).await;
        let mut answers = Vec::new();
        while answers.len() < MANY {
            answers.push(expect(&mut server, "/").await);
        }
        answers.into_iter().for_each(ok);
        finish(&mut server).await;
    };
    let calls = async move {
        join_all((0..MANY).map(|_| connections.send(request("/")))).await.into_iter().for_each(assert_ok);
    };
    tokio::join!(server, calls);
}

/// Counts writes.
struct Counting(DuplexStream, Arc<AtomicUsize>);

impl AsyncRead for Counting {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl AsyncWrite for Counting {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.1.fetch_add(1, Relaxed);
        Pin::new(&mut self.0).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

#[tokio::test]
async fn requests_that_begin_together_leave_in_one_write() {
    let (client, server) = tokio::io::duplex(1 << 20);
    let writes = Arc::<AtomicUsize>::default();
    let (connection, server) =
        tokio::join!(Connection::start(Counting(client, Arc::clone(&writes))), server::handshake(server));
    let (connection, mut server) = (connection.unwrap(), server.unwrap());
    // After the first call, both sides know each other's settings.
    let serving = async {
        ok(expect(&mut server, "/first").await);
        finish(&mut server).await;
    };
    tokio::select! {
        reply = connection.exchange(request("/first")().unwrap()) => assert!(reply.is_ok()),
        () = serving => panic!("the connection is closed"),
    }
    let before = writes.load(Relaxed);
    let request = || {
        let body = Bytes::from(vec![b'x'; 300]);
        connection.exchange(Request::post("http://here/").body(body).unwrap())
    };
    let server = async {
        for _ in 0..30 {
            let _unanswered = expect(&mut server, "/").await;
        }
        writes.load(Relaxed)
    };
    tokio::select! {
        _ = join_all((0..30).map(|_| request())) => panic!("nobody answers"),
        after = server => assert_eq!(after - before, 1),
    }
}

#[tokio::test]
async fn waiting_calls_never_keep_others_from_the_server() {
    let (listener, connections) = listen().await;
    let server = async {
        let socket = listener.accept().await.unwrap().0;
        let mut first: Server<_> = server::Builder::new().max_concurrent_streams(2).handshake(socket).await.unwrap();
        ok(expect(&mut first, "/a").await);
        let waiting = [expect(&mut first, "/long").await, expect(&mut first, "/long").await];
        // There is no capacity for a third call, so it comes on a connection of its own.
        let mut second = serve(&mut first, accept(&listener)).await;
        ok(serve(&mut first, expect(&mut second, "/b")).await);
        serve(&mut first, finish(&mut second)).await;
        waiting.into_iter().for_each(ok);
        finish(&mut first).await;
    };
    let calls = async {
        assert_ok(connections.send(request("/a")).await);
        let long = async { tokio::join!(connections.send(request("/long")), connections.send(request("/long"))) };
        let other = async {
            assert_ok(connections.send(request("/b")).await);
            // The idle connection may go.
            connections.open.lock().truncate(1);
        };
        let ((first, second), ()) = tokio::join!(long, other);
        assert_ok(first);
        assert_ok(second);
        connections.open.lock().clear();
    };
    tokio::join!(server, calls);
}

/// This tells the server that the caller is gone.
#[tokio::test]
async fn a_call_that_is_dropped_ends_alone() {
    let (listener, connections) = listen().await;
    let dropped = tokio::sync::Notify::new();
    let server = async {
        let mut server = accept(&listener).await;
        let mut given_up = expect(&mut server, "/a").await;
        let answer = expect(&mut server, "/b").await;
        dropped.notify_one();
        let reset = serve(&mut server, std::future::poll_fn(|cx| given_up.poll_reset(cx))).await;
        assert_eq!(reset.unwrap(), Reason::CANCEL);
        ok(answer);
        finish(&mut server).await;
    };
    let calls = async {
        let given_up = async {
            tokio::select! {
                _ = connections.send(request("/a")) => panic!("nobody answers"),
                () = dropped.notified() => {}
            }
        };
        let ((), reply) = tokio::join!(given_up, connections.send(request("/b")));
        assert_ok(reply);
        connections.open.lock().clear();
    };
    tokio::join!(server, calls);
}

#[tokio::test]
async fn a_server_that_goes_away_ends_its_calls_and_gets_no_more() {
    let (listener, connections) = listen().await;
    let server = async {
        let mut old = accept(&listener).await;
        let answer = expect(&mut old, "/a").await;
        old.graceful_shutdown();
        ok(answer);
        let (mut new, ()) = tokio::join!(accept(&listener), finish(&mut old));
        ok(expect(&mut new, "/b").await);
        finish(&mut new).await;
    };
    let calls = async move {
        assert_ok(connections.send(request("/a")).await);
        assert_ok(connections.send(request("/b")).await);
        drop(connections);
    };
    tokio::join!(server, calls);
}

/// A frame of HTTP/2 for the whole connection.
fn frame(kind: u8, payload: &[u8]) -> Vec<u8> {
    [&[0, 0, u8::try_from(payload.len()).unwrap(), kind, 0, 0, 0, 0, 0], payload].concat()
}

#[tokio::test]
async fn a_call_that_the_server_did_not_process_counts_as_unsent() {
    const HEADERS: u8 = 1;
    const SETTINGS: u8 = 4;
    const GOAWAY: u8 = 7;
    let (listener, connections) = listen().await;
    let server = async {
        let (mut socket, _) = listener.accept().await.unwrap();
        socket.read_exact(&mut [0; b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".len()]).await.unwrap();
        socket.write_all(&frame(SETTINGS, &[])).await.unwrap();
        loop {
            let mut head = [0; 9];
            socket.read_exact(&mut head).await.unwrap();
            if head[3] == HEADERS {
                break;
            }
            let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
            socket.read_exact(&mut vec![0; length as usize]).await.unwrap();
        }
        // The last stream that was processed is 0, and there is no error.
        socket.write_all(&frame(GOAWAY, &[0; 8])).await.unwrap();
        socket
    };
    let (_socket, reply) = tokio::join!(server, connections.send(request("/")));
    let failed = reply.unwrap_err();
    assert!(matches!(failed.error, Error::Connection(_)) && failed.is_unsent, "{failed:?}");
    assert_eq!(connections.open.lock().len(), 0);
}

#[tokio::test]
async fn a_broken_connection_is_replaced() {
    let (listener, connections) = listen().await;
    let server = async {
        let mut server = accept(&listener).await;
        for _ in 0..2 {
            let _unanswered = expect(&mut server, "/a").await;
        }
        drop(server);
        let mut server = accept(&listener).await;
        ok(expect(&mut server, "/b").await);
        finish(&mut server).await;
    };
    let calls = async move {
        let (first, second) = tokio::join!(connections.send(request("/a")), connections.send(request("/a")));
        for reply in [first, second] {
            let failed = reply.unwrap_err();
            assert!(matches!(failed.error, Error::Connection(_)) && !failed.is_unsent, "{failed:?}");
        }
        assert_ok(connections.send(request("/b")).await);
        drop(connections);
    };
    tokio::join!(server, calls);
}

#[tokio::test(start_paused = true)]
async fn a_connection_is_closed_if_pings_time_out() {
    // The other end stays open, but does not read.
    let (client, _server) = tokio::io::duplex(1 << 20);
    let connection = Connection::start(client).await.unwrap();
    let started = tokio::time::Instant::now();
    assert!(connection.exchange(request("/")().unwrap()).await.is_err());
    assert_eq!(started.elapsed().as_secs(), (PING_INTERVAL + PING_TIMEOUT).as_secs());
}

#[tokio::test(start_paused = true)]
async fn a_call_may_wait_for_as_long_as_the_server_answers_pings() {
    let (client, server) = tokio::io::duplex(1 << 20);
    let (connection, server) = tokio::join!(Connection::start(client), server::handshake(server));
    let (connection, mut server) = (connection.unwrap(), server.unwrap());
    let server = async {
        let answer = expect(&mut server, "/").await;
        serve(&mut server, tokio::time::sleep(Duration::from_secs(600))).await;
        ok(answer);
        finish(&mut server).await;
    };
    let call = async move { assert!(connection.exchange(request("/")().unwrap()).await.is_ok()) };
    tokio::join!(server, call);
}

#[tokio::test]
async fn calls_that_wait_for_a_connection_share_its_error() {
    // Bound without a listener, so that no other test gets the port.
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = socket.local_addr().unwrap().to_string();
    let connections = Connections::new(Connector::new(&address, Duration::from_secs(30)));
    for reply in join_all((0..3).map(|_| connections.send(request("/")))).await {
        let failed = reply.unwrap_err();
        assert!(matches!(failed.error, Error::Connection(_)) && failed.is_unsent, "{failed:?}");
    }
    assert_eq!(connections.failures.load(Relaxed), 1);
}

#[tokio::test]
async fn an_http_1_response_is_explained() {
    let (listener, connections) = listen().await;
    let server = async {
        let (mut socket, _) = listener.accept().await.unwrap();
        socket.write_all(b"HTTP/1.1 503 Service Unavailable\r\ncontent-length: 0\r\n\r\n").await.unwrap();
        socket
    };
    let (_socket, reply) = tokio::join!(server, connections.send(request("/")));
    let error = reply.unwrap_err().error.to_string();
    assert!(error.contains("does not speak HTTP/2"), "{error}");
}
