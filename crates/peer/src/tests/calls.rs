//! Calls between nodes that keep to the protocol.

use futures_util::future::join_all;
use tokio::net::{TcpListener, TcpSocket};

use super::*;

#[tokio::test]
async fn answers_of_any_size_come_back_with_and_without_tls() {
    let folder = tempfile::tempdir().expect("a folder");
    for security in [Security::Insecure, certificate(folder.path(), "n1", &["127.0.0.1"])] {
        let node = Node::start(security.clone()).await;
        let transport = PeerTransport::with_settings(security, patient());
        for length in [0, 1, 200, 9000, 100_000, 5 << 20] {
            let request: Bytes = (0..length).map(|at| (at % 253) as u8).collect();
            assert_eq!(call(&transport, &node.peer, request.clone()).await, Ok(request));
        }
    }
}

#[tokio::test]
async fn the_longest_frame_is_sent_and_a_longer_one_is_not() {
    let node = Node::start(Security::Insecure).await;
    let transport = insecure();
    let longest = Bytes::from(vec![7; MAX_FRAME_BYTES]);
    assert_eq!(call(&transport, &node.peer, longest.clone()).await, Ok(longest));
    let longer = call(&transport, &node.peer, vec![7; MAX_FRAME_BYTES + 1]).await;
    assert!(is_unreachable(&longer), "{longer:?}");
    let answer = call(&transport, &node.peer, "long!").await;
    assert!(is_broken(&answer), "{answer:?}");
    assert_eq!(call(&transport, &node.peer, "and on").await, Ok(Bytes::from("and on")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thousand_calls_wait_at_once_on_one_connection() {
    let mut node = Node::start(Security::Insecure).await;
    let transport = insecure();
    let call = |at: usize| transport.call(&node.peer, Lane::Client, format!("until {at}").into());
    let first: Vec<_> = (0..999).map(|at| tokio::spawn(call(at))).collect();
    let reached = node.come.wait_for(|come| *come == 999);
    tokio::time::timeout(LONG, reached).await.expect("in time").expect("it lives");
    let last = tokio::spawn(call(999));
    for (at, answer) in join_all(first.into_iter().chain([last])).await.into_iter().enumerate() {
        assert_eq!(answer.expect("no panic"), Ok(Bytes::from(format!("until {at}"))));
    }
}

#[tokio::test]
async fn a_dropped_call_is_dropped_at_the_peer_too() {
    let mut node = Node::start(Security::Insecure).await;
    let transport = insecure();
    let kept = tokio::spawn(transport.call(&node.peer, Lane::Client, "hold!".into()));
    node.holds(1).await;
    let dropped = tokio::spawn(transport.call(&node.peer, Lane::Client, "hold!".into()));
    node.holds(2).await;
    dropped.abort();
    node.holds(1).await;
    assert!(!kept.is_finished());
    assert_eq!(call(&transport, &node.peer, "same connection").await, Ok(Bytes::from("same connection")));
}

#[tokio::test]
async fn a_service_that_panics_breaks_that_call_only() {
    let mut node = Node::start(Security::Insecure).await;
    let transport = insecure();
    let other = tokio::spawn(transport.call(&node.peer, Lane::Client, "hold!".into()));
    node.holds(1).await;
    let answer = call(&transport, &node.peer, "panic").await;
    assert!(is_broken(&answer), "{answer:?}");
    assert_eq!(call(&transport, &node.peer, "echo").await, Ok(Bytes::from("echo")));
    assert!(!other.is_finished());
}

#[tokio::test]
async fn calls_break_when_the_peer_goes_and_the_next_one_connects_again() {
    let folder = tempfile::tempdir().expect("a folder");
    for security in [Security::Insecure, certificate(folder.path(), "n1", &[])] {
        let mut node = Node::start(security.clone()).await;
        // The port of a stopped listener may be given to another test, so the peer's name moves instead.
        let addr_of = |node: &Node| node.peer.addr.parse::<SocketAddr>().expect("an address");
        let (moves, addr) = watch::channel(addr_of(&node));
        let resolver = Resolver::new(move |_| Ok(vec![*addr.borrow()]));
        let transport = PeerTransport::with_settings(security.clone(), Settings { resolver, ..patient() });
        let peer = Peer { node: None, addr: "n1.example:7171".to_owned() };
        let waits = tokio::spawn(transport.call(&peer, Lane::Client, "hold!".into()));
        node.holds(1).await;
        let mut held = node.held.clone();
        let (_socket, closed) = closed_port();
        moves.send_replace(closed);
        node.stop().await;
        assert!(is_broken(&waits.await.expect("no panic")));
        // The running requests have been dropped, or the whole service with them.
        let _dropped = held.wait_for(|held| *held == 0).await;
        let gone = call(&transport, &peer, "gone").await;
        assert!(is_unreachable(&gone), "{gone:?}");
        let again = Node::start(security).await;
        moves.send_replace(addr_of(&again));
        assert_eq!(call(&transport, &peer, "back").await, Ok(Bytes::from("back")));
    }
}

#[tokio::test]
async fn requests_end_when_the_calling_node_stops() {
    let mut node = Node::start(Security::Insecure).await;
    let transport = insecure();
    let waits = tokio::spawn(transport.call(&node.peer, Lane::Client, "hold!".into()));
    node.holds(1).await;
    drop(transport);
    assert!(!waits.is_finished(), "a call keeps its connection");
    waits.abort();
    node.holds(0).await;
}

/// A node keeps its name, and gets another IP address. Another node gets the old one.
#[tokio::test]
async fn a_host_name_is_looked_up_for_each_connection() {
    let (old, new) = (Node::start(Security::Insecure).await, Node::start(Security::Insecure).await);
    let addresses = [&old, &new].map(|node| node.peer.addr.parse::<SocketAddr>().expect("an address"));
    let (moves, has_moved) = watch::channel(0_usize);
    let resolver = Resolver::new(move |addr| {
        assert_eq!(addr, "n1.example:7171");
        Ok(vec![addresses[*has_moved.borrow()]])
    });
    let transport = PeerTransport::with_settings(Security::Insecure, Settings { resolver, ..patient() });
    let name = Peer { node: None, addr: "n1.example:7171".to_owned() };
    // The answer comes after 1000 such calls.
    let call = || tokio::spawn(transport.call(&name, Lane::Client, "until".into()));
    let comes_to = async |mut node: watch::Receiver<usize>, count: usize| {
        let come = tokio::time::timeout(LONG, node.wait_for(|come| *come == count)).await;
        assert!(come.expect("in time").is_ok(), "the node lives");
    };
    let first = call();
    comes_to(old.come.clone(), 1).await;
    moves.send_replace(1);
    // The open connection is still used, until the caller notices that another node is there now.
    let second = call();
    comes_to(old.come.clone(), 2).await;
    tokio::time::pause();
    tokio::time::advance(crate::settings::REOPEN_AFTER).await;
    tokio::time::resume();
    transport.reconnect(&name);
    assert!(is_broken(&first.await.expect("no panic")) && is_broken(&second.await.expect("no panic")));
    let third = call();
    comes_to(new.come.clone(), 1).await;
    third.abort();
    // The same without a word, if the connection breaks.
    moves.send_replace(0);
    new.stop().await;
    let start = SystemTime::now();
    while transport.connections() > 0 {
        assert!(start.elapsed().expect("a clock") < LONG, "the connection is still open");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let fourth = call();
    comes_to(old.come.clone(), 3).await;
    fourth.abort();
}

/// An address that refuses connections. The socket keeps other tests from getting its port.
fn closed_port() -> (TcpSocket, SocketAddr) {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind(loopback()).expect("bind");
    let addr = socket.local_addr().expect("an address");
    (socket, addr)
}

#[tokio::test]
async fn a_closed_port_is_unreachable() {
    let (_socket, closed) = closed_port();
    let resolver = Resolver::new(|_| Err(std::io::ErrorKind::NotFound.into()));
    let no_hosts = PeerTransport::with_settings(Security::Insecure, Settings { resolver, ..patient() });
    for (transport, addr) in
        [(insecure(), &*closed.to_string()), (no_hosts, "n1.example:7171"), (insecure(), "no port")]
    {
        let answer = call(&transport, &Peer { node: None, addr: addr.to_owned() }, "x").await;
        assert!(is_unreachable(&answer), "{answer:?}");
    }
}

/// A peer that accepts connections and then sends nothing, or only the hello if `greets`.
async fn silent(greets: bool) -> Peer {
    let listener = TcpListener::bind(loopback()).await.expect("bind");
    let peer = peer(listener.local_addr().expect("an address"));
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                if greets {
                    crate::hello::welcome(&mut stream, &(1..=1)).await.expect("a hello");
                }
                // Keeps the connection open without reading it.
                std::future::pending::<()>().await;
                drop(stream);
            });
        }
    });
    peer
}

#[tokio::test]
async fn a_peer_that_accepts_and_says_nothing_is_unreachable() {
    let settings = Settings { connect_timeout: Duration::from_millis(100), ..patient() };
    let transport = PeerTransport::with_settings(Security::Insecure, settings);
    let answer = call(&transport, &silent(false).await, "x").await;
    assert!(is_unreachable(&answer), "{answer:?}");
}

#[tokio::test]
async fn a_peer_that_never_answers_pings_is_noticed_by_every_call() {
    let settings = Settings { ping_every: Duration::from_millis(50), missed_pings: 4, ..patient() };
    let transport = PeerTransport::with_settings(Security::Insecure, settings);
    let peer = silent(true).await;
    let answers = join_all((0..3).map(|_| call(&transport, &peer, "x"))).await;
    assert!(answers.iter().all(is_broken), "{answers:?}");
    // Calls must not wait longer for a peer that does not even read the request.
    let long = || call(&transport, &peer, vec![0; MAX_FRAME_BYTES]);
    let answers = join_all([long(), long(), long()]).await;
    assert_eq!(answers.iter().filter(|answer| is_broken(answer)).count(), 1, "only one had capacity to be sent");
    assert_eq!(answers.iter().filter(|answer| is_unreachable(answer)).count(), 2);
}

#[tokio::test]
async fn a_lane_does_not_wait_for_another() {
    // One connection is blocked by a long request that the peer does not read. Others must still get answers.
    let listener = TcpListener::bind(loopback()).await.expect("bind");
    let to = peer(listener.local_addr().expect("an address"));
    let transport = insecure();
    let stuck = tokio::spawn(transport.call(&to, Lane::Bulk, vec![0; MAX_FRAME_BYTES].into()));
    let (mut first, _) = listener.accept().await.expect("accept");
    crate::hello::welcome(&mut first, &(1..=1)).await.expect("a hello");
    tokio::spawn(async move {
        let (mut second, _) = listener.accept().await.expect("accept");
        crate::hello::welcome(&mut second, &(1..=1)).await.expect("a hello");
        let traffic = crate::traffic::Traffic::default();
        let (from, mut to) = second.split();
        let mut frames = crate::frame::FrameReader::new(from, &traffic);
        let request = frames.header().await.expect("a request");
        let mut answer = bytes::BytesMut::new();
        crate::frame::Header { kind: crate::frame::Kind::Answer, id: request.id, length: 0 }.write(&mut answer);
        tokio::io::AsyncWriteExt::write_all(&mut to, &answer).await.expect("write");
        std::future::pending::<()>().await;
    });
    let answer = tokio::time::timeout(LONG, transport.call(&to, Lane::Urgent, "x".into())).await.expect("in time");
    assert_eq!(answer, Ok(Bytes::new()));
    assert!(!stuck.is_finished());
    drop(first);
    assert!(is_broken(&stuck.await.expect("no panic")));
}

#[tokio::test]
async fn idle_connections_are_closed_and_made_again() {
    let node = Node::start(Security::Insecure).await;
    let settings = Settings { idle_timeout: Duration::from_millis(20), ..patient() };
    let transport = PeerTransport::with_settings(Security::Insecure, settings);
    for _ in 0..5 {
        assert_eq!(call(&transport, &node.peer, "x").await, Ok(Bytes::from("x")));
        let start = SystemTime::now();
        while transport.connections() > 0 {
            assert!(start.elapsed().expect("a clock") < LONG, "it is still open");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

#[tokio::test]
async fn versions_may_differ_by_one_and_others_are_explained() {
    let with = |versions| Settings { versions, ..patient() };
    let next = Node::start_at(loopback(), Security::Insecure, with(1..=2)).await;
    assert_eq!(call(&insecure(), &next.peer, "x").await, Ok(Bytes::from("x")));
    let node = Node::start(Security::Insecure).await;
    let later = PeerTransport::with_settings(Security::Insecure, with(1..=2));
    assert_eq!(call(&later, &node.peer, "x").await, Ok(Bytes::from("x")));

    let (lines, _guard) = Lines::capture();
    let far = PeerTransport::with_settings(Security::Insecure, with(3..=4));
    let answer = call(&far, &node.peer, "x").await;
    let Err(TransportError::Unreachable { reason, .. }) = answer else { panic!("{answer:?}") };
    assert!(reason.contains("this node speaks 3..=4, the peer 1..=1"), "{reason}");
    lines.have("this node speaks 1..=1, the peer 3..=4").await;
}
