//! The network between the nodes: a TCP proxy in front of each node. Its links can be cut, delayed or blocked in one
//! direction.
//!
//! ```text
//!   node 0 ──► proxy of node 1 ──► node 1        link[0][1]: what node 0 says to node 1
//!          ◄──                 ◄──               link[1][0]: what node 1 says to node 0
//! ```
//! Nodes know each other by the addresses of the proxies. `/proc` shows which node opened a connection, because the
//! socket belongs to one of the processes. A silent link keeps messages, and delivers them when it is open again. TCP
//! does the same after a short partition.

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::{mpsc, watch},
    task::JoinHandle,
    time::{Instant, sleep_until},
};
use willow_harness::private_ip;

use crate::os;

/// Number of nodes.
pub(crate) const NODES: usize = 3;

/// Number of bytes that are copied at once.
const CHUNK: usize = 64 << 10;
/// Most chunks that a slow or silent link holds.
const CHUNKS_ON_THEIR_WAY: usize = 256;

/// How messages from one node to another are handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Link {
    /// They arrive.
    Open,
    /// They arrive with a delay.
    Slow(Duration),
    /// They are held back.
    Silent,
    /// Connections break, and new ones are refused.
    Refused,
}

/// The proxies in front of all nodes.
#[derive(Clone, Debug)]
pub(crate) struct Net(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    links: [[watch::Sender<Link>; NODES]; NODES],
    pids: [AtomicU32; NODES],
    proxies: Mutex<Vec<Proxy>>,
}

/// What others see of a node.
#[derive(Debug)]
struct Proxy {
    addr: SocketAddr,
    /// The real peer address.
    target: SocketAddr,
    accepting: JoinHandle<()>,
}

impl Net {
    /// Starts a proxy for each node. `targets` are the real peer addresses.
    pub(crate) async fn start(targets: [SocketAddr; NODES]) -> anyhow::Result<Self> {
        let links = std::array::from_fn(|_| std::array::from_fn(|_| watch::Sender::new(Link::Open)));
        let pids = std::array::from_fn(|_| AtomicU32::new(0));
        let net = Self(Arc::new(Inner { links, pids, proxies: Mutex::default() }));
        for (to, target) in targets.into_iter().enumerate() {
            let proxy = net.listen(to, target).await?;
            net.0.proxies.lock().push(proxy);
        }
        Ok(net)
    }

    /// Starts a proxy on an IP address of its own, so that no other server gets its address when it is closed.
    async fn listen(&self, to: usize, target: SocketAddr) -> anyhow::Result<Proxy> {
        let listener = TcpListener::bind((private_ip().unwrap_or(Ipv4Addr::LOCALHOST), 0)).await?;
        let addr = listener.local_addr()?;
        let accepting = tokio::spawn(self.clone().accept(listener, to, target));
        Ok(Proxy { addr, target, accepting })
    }

    /// The address at which the other nodes reach a node.
    pub(crate) fn proxy(&self, node: usize) -> SocketAddr {
        self.0.proxies.lock()[node].addr
    }

    /// The addresses of all other nodes, for `--join`.
    pub(crate) fn others(&self, node: usize) -> String {
        let others = (0..NODES).filter(|other| *other != node).map(|other| self.proxy(other).to_string());
        others.collect::<Vec<_>>().join(",")
    }

    /// Gives a node another address. The old one is closed.
    pub(crate) async fn change_address(&self, node: usize) -> anyhow::Result<()> {
        let target = self.0.proxies.lock()[node].target;
        let new = self.listen(node, target).await?;
        let old = std::mem::replace(&mut self.0.proxies.lock()[node], new);
        old.accepting.abort();
        Ok(())
    }

    /// Sets the process id of a node.
    pub(crate) fn set_pid(&self, node: usize, pid: u32) {
        self.0.pids[node].store(pid, Ordering::Relaxed);
    }

    /// Changes the link in one direction between two nodes.
    pub(crate) fn set(&self, from: usize, to: usize, link: Link) {
        self.0.links[from][to].send_replace(link);
    }

    /// Opens all links.
    pub(crate) fn heal(&self) {
        for link in self.0.links.iter().flatten() {
            link.send_replace(Link::Open);
        }
    }

    async fn accept(self, listener: TcpListener, to: usize, target: SocketAddr) {
        // An error concerns only one connection, so the next one may work.
        loop {
            if let Ok((stream, peer)) = listener.accept().await {
                tokio::spawn(self.clone().forward(stream, peer, to, target));
            }
        }
    }

    async fn forward(self, stream: TcpStream, peer: SocketAddr, to: usize, target: SocketAddr) {
        let Ok(proxy) = stream.local_addr() else { return };
        let net = self.clone();
        let found = tokio::task::spawn_blocking(move || net.whose(peer, proxy)).await;
        // The node that opened it may be dead by now.
        let Ok(Some(from)) = found else { return };
        let (there, back) = (&self.0.links[from][to], &self.0.links[to][from]);
        if *there.borrow() == Link::Refused || *back.borrow() == Link::Refused {
            return;
        }
        let Ok(onward) = TcpStream::connect(target).await else { return };
        if stream.set_nodelay(true).is_err() || onward.set_nodelay(true).is_err() {
            return;
        }
        let (read, write) = stream.into_split();
        let (onward_read, onward_write) = onward.into_split();
        tokio::select! {
            () = pump(read, onward_write, there.subscribe()) => {}
            () = pump(onward_read, write, back.subscribe()) => {}
        }
    }

    /// The node whose process has the socket `local`, which is connected to `remote`.
    fn whose(&self, local: SocketAddr, remote: SocketAddr) -> Option<usize> {
        let inode = os::socket_inode(local, remote).ok().flatten()?;
        (0..NODES).find(|node| os::has_socket(self.0.pids[*node].load(Ordering::Relaxed), &inode))
    }
}

/// Copies bytes in one direction, as the link allows, until either side is closed.
async fn pump(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, mut link: watch::Receiver<Link>) {
    // Reading goes on while earlier bytes are delayed. Otherwise, their delays would add up.
    let (on_its_way, mut arriving) = mpsc::channel(CHUNKS_ON_THEIR_WAY);
    let mut refusal = link.clone();
    let reading = async {
        let mut chunk = vec![0; CHUNK];
        loop {
            let read = from.read(&mut chunk).await.unwrap_or(0);
            if on_its_way.send((Instant::now(), chunk[..read].to_vec())).await.is_err() || read == 0 {
                return std::future::pending().await;
            }
        }
    };
    let writing = async {
        while let Some((sent, bytes)) = arriving.recv().await {
            let Ok(now) = link.wait_for(|link| *link != Link::Silent).await.map(|link| *link) else { return };
            if let Link::Slow(delay) = now {
                sleep_until(sent + delay).await;
            }
            if now == Link::Refused || bytes.is_empty() || to.write_all(&bytes).await.is_err() {
                return;
            }
        }
    };
    let refused = async { drop(refusal.wait_for(|link| *link == Link::Refused).await) };
    tokio::select! {
        () = reading => {}
        () = writing => {}
        () = refused => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All three nodes are this process. So connections count as those of node 0.
    async fn net() -> (Net, TcpListener) {
        let target = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("loopback has free ports");
        let address = target.local_addr().expect("it is bound");
        let net = Net::start([address; NODES]).await.expect("loopback has free ports");
        net.set_pid(0, std::process::id());
        (net, target)
    }

    async fn connect(net: &Net, target: &TcpListener) -> (TcpStream, TcpStream) {
        let near = TcpStream::connect(net.proxy(1)).await.expect("the proxy listens");
        let (far, _) = target.accept().await.expect("the proxy connects");
        (near, far)
    }

    async fn reads(stream: &mut TcpStream) -> Option<u8> {
        stream.read_u8().await.ok()
    }

    #[tokio::test]
    async fn bytes_go_both_ways() {
        let (net, target) = net().await;
        let (mut near, mut far) = connect(&net, &target).await;
        near.write_all(&[1]).await.expect("open");
        assert_eq!(reads(&mut far).await, Some(1));
        far.write_all(&[2]).await.expect("open");
        assert_eq!(reads(&mut near).await, Some(2));
    }

    #[tokio::test]
    async fn a_silent_link_blocks_one_direction_and_delivers_its_data_later() {
        let (net, target) = net().await;
        let (mut near, mut far) = connect(&net, &target).await;
        net.set(0, 1, Link::Silent);
        near.write_all(&[1]).await.expect("the proxy takes it");
        // The other direction is open, and this data was sent later.
        far.write_all(&[2]).await.expect("open");
        assert_eq!(reads(&mut near).await, Some(2));
        let mut nothing = [0];
        assert!(far.try_read(&mut nothing).is_err(), "nothing has arrived");
        net.heal();
        assert_eq!(reads(&mut far).await, Some(1));
    }

    #[tokio::test]
    async fn a_refused_link_breaks_connections() {
        let (net, target) = net().await;
        let (mut near, _far) = connect(&net, &target).await;
        net.set(1, 0, Link::Refused);
        assert_eq!(reads(&mut near).await, None);
        let mut again = TcpStream::connect(net.proxy(1)).await.expect("the proxy listens");
        assert_eq!(reads(&mut again).await, None);
    }
}
