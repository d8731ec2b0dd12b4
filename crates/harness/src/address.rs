//! Loopback addresses that no other test uses.
//!
//! An address is reserved by a UDP socket that stays open until this process ends. The socket excludes every other
//! process that uses this module, and leaves the TCP port free.

use std::{
    net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket},
    ops::Range,
    process,
    sync::{Mutex, PoisonError},
};

use anyhow::bail;

/// The ports below the range from which systems assign port 0 and outgoing connections.
const PORTS: Range<u32> = 10_000..32_768;
/// The private IP addresses: 127.1.0.0 to 127.254.255.255.
const IPS: Range<u32> = 0x7f01_0000..0x7fff_0000;
/// The UDP port that reserves an IP address.
const RESERVATION_PORT: u16 = 9_999;
/// How many IP addresses are tried. If all fail, the system has only 127.0.0.1.
const IP_ATTEMPTS: usize = 4096;

static RESERVED: Mutex<Vec<UdpSocket>> = Mutex::new(Vec::new());

/// Reserves a port on 127.0.0.1, for a server that must have this IP address or must also listen on `0.0.0.0`.
///
/// A program that does not use this module can still take the port. [`private_address`] prevents this.
///
/// # Errors
/// If no port is free.
pub fn free_address() -> anyhow::Result<SocketAddr> {
    for port in candidates(PORTS) {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, u16::try_from(port)?));
        if let Ok(reservation) = UdpSocket::bind(address)
            && TcpListener::bind(address).is_ok()
        {
            keep(reservation);
            return Ok(address);
        }
    }
    bail!("no port on loopback is free")
}

/// Reserves an address with an IP address of its own, for a server whose address must be known before it starts.
///
/// While the server is down, no other test can take its port, and its clients cannot reach another server. On systems
/// that have only 127.0.0.1, such as macOS, this is the same as [`free_address`].
///
/// # Errors
/// If no port is free.
pub fn private_address() -> anyhow::Result<SocketAddr> {
    // The port is reserved, too, because a server on `0.0.0.0` takes its port on every IP address.
    let address = free_address()?;
    Ok(private_ip().map_or(address, |ip| (ip, address.port()).into()))
}

/// Reserves an IP address 127.x.y.z. `None` if the system has only 127.0.0.1.
#[must_use]
pub fn private_ip() -> Option<Ipv4Addr> {
    let mut ips = candidates(IPS).map(Ipv4Addr::from_bits).take(IP_ATTEMPTS);
    ips.find(|ip| UdpSocket::bind((*ip, RESERVATION_PORT)).map(keep).is_ok())
}

/// All numbers of the range. Each process starts at another one, so that an address is not reused while connections to
/// it are still closing.
fn candidates(range: Range<u32>) -> impl Iterator<Item = u32> {
    let first = range.start + process::id().wrapping_mul(16) % (range.end - range.start);
    (first..range.end).chain(range.start..first)
}

fn keep(reservation: UdpSocket) {
    RESERVED.lock().unwrap_or_else(PoisonError::into_inner).push(reservation);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reserved_address_is_not_given_out_again() {
        let address = free_address().expect("a port");
        assert!(UdpSocket::bind(address).is_err());
        assert_ne!(free_address().expect("a port"), address);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn each_private_address_has_its_own_ip_address() {
        let [first, second] = [(); 2].map(|()| private_address().expect("an address"));
        assert!(first.ip().is_loopback() && first.ip() != Ipv4Addr::LOCALHOST && first.ip() != second.ip());
        TcpListener::bind(first).expect("the port is free");
    }
}
