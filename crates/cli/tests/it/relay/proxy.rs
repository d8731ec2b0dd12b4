//! A TCP proxy on loopback that can lose what passes through it.

use std::{
    io::{Read as _, Write as _},
    net::{Shutdown, SocketAddr, TcpListener, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    },
    thread,
};

#[derive(Default)]
struct Faults {
    /// Connections from an earlier epoch are silent.
    epoch: AtomicU64,
    drops_replies: AtomicBool,
    dropped_replies: AtomicU64,
}

/// Its threads end with the test's process.
pub(crate) struct Proxy {
    pub(crate) address: SocketAddr,
    faults: Arc<Faults>,
}

impl Proxy {
    pub(crate) fn to(target: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let proxy = Self { address: listener.local_addr().expect("it is bound"), faults: Arc::default() };
        let faults = Arc::clone(&proxy.faults);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Ok(server) = TcpStream::connect(target) else { continue };
                let (client, server, epoch) = (Arc::new(client), Arc::new(server), faults.epoch.load(SeqCst));
                for (from, to, is_reply) in [(client.clone(), server.clone(), false), (server, client, true)] {
                    let faults = Arc::clone(&faults);
                    thread::spawn(move || forward(&from, &to, &faults, epoch, is_reply));
                }
            }
        });
        proxy
    }

    /// The open connections pass nothing any more, not even their end. New ones work.
    pub(crate) fn silence(&self) {
        self.faults.epoch.fetch_add(1, SeqCst);
    }

    pub(crate) fn drop_replies(&self, drops: bool) {
        self.faults.dropped_replies.store(0, SeqCst);
        self.faults.drops_replies.store(drops, SeqCst);
    }

    pub(crate) fn has_dropped_a_reply(&self) -> bool {
        self.faults.dropped_replies.load(SeqCst) > 0
    }
}

fn forward(mut from: &TcpStream, mut to: &TcpStream, faults: &Faults, epoch: u64, is_reply: bool) {
    let is_silent = || faults.epoch.load(SeqCst) != epoch;
    let mut buffer = vec![0; 64 * 1024];
    let _slower_otherwise = to.set_nodelay(true);
    while let Ok(length @ 1..) = from.read(&mut buffer) {
        if is_reply && faults.drops_replies.load(SeqCst) {
            faults.dropped_replies.fetch_add(1, SeqCst);
        } else if !is_silent() && to.write_all(&buffer[..length]).is_err() {
            break;
        }
    }
    if !is_silent() {
        let _closed_already = to.shutdown(Shutdown::Both);
    }
}
