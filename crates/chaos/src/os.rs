//! The calls that only Linux has: `/proc` shows which process owns a socket. On other systems, they find nothing.

use std::net::SocketAddr;

use anyhow::Context as _;

/// The inode of a TCP socket, from the system's table.
pub(crate) fn socket_inode(local: SocketAddr, remote: SocketAddr) -> anyhow::Result<Option<String>> {
    let (local, remote) = (in_table(local)?, in_table(remote)?);
    let table = std::fs::read_to_string("/proc/net/tcp")?;
    let row = table.lines().skip(1).map(|line| line.split_whitespace().collect::<Vec<_>>());
    let mut rows = row.filter(|row| row.get(1) == Some(&&*local) && row.get(2) == Some(&&*remote));
    Ok(rows.next().and_then(|row| row.get(9).map(|inode| (*inode).to_owned())))
}

/// An address in the format of `/proc/net/tcp`.
fn in_table(address: SocketAddr) -> anyhow::Result<String> {
    let SocketAddr::V4(address) = address else { anyhow::bail!("{address} is not IPv4") };
    let ip = u32::from_ne_bytes(address.ip().octets());
    Ok(format!("{ip:08X}:{:04X}", address.port()))
}

/// Whether the process has the socket with this inode.
pub(crate) fn has_socket(pid: u32, inode: &str) -> bool {
    let wanted = format!("socket:[{inode}]");
    let files = std::fs::read_dir(format!("/proc/{pid}/fd")).context("the process is gone");
    let Ok(files) = files else { return false };
    files.flatten().any(|file| std::fs::read_link(file.path()).is_ok_and(|link| link.as_os_str() == &*wanted))
}
