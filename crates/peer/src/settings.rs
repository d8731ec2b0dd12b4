//! Limits and timeouts of connections between nodes.

use std::{ops::RangeInclusive, time::Duration};

use crate::resolver::Resolver;

/// Longest request or answer. Chunks of snapshots and batches of the log are far smaller, so a longer frame is an
/// error.
pub const MAX_FRAME_BYTES: usize = 64 << 20;

/// Most bytes that can wait to be written on one connection. Senders of more have to wait first. One frame of the
/// largest size fits.
pub(crate) const MAX_QUEUED_BYTES: usize = MAX_FRAME_BYTES;

/// Most bytes of small frames that no caller waits for (cancellations, refusals). If more pile up, the peer does not read,
/// and the connection ends.
pub(crate) const MAX_CONTROL_BYTES: usize = 1 << 20;

/// Most requests of one connection that wait for their answers. A node accepts 20,000 client requests by default, and a
/// follower forwards all of them.
pub(crate) const MAX_CALLS: usize = 32_768;

/// Bytes of requests reserved for each connection, so that large snapshots from one node cannot block the votes of
/// others.
pub(crate) const OWN_REQUEST_BYTES: usize = 16 << 20;

/// Bytes of further requests, shared by all connections of a listener.
pub(crate) const MAX_REQUEST_BYTES: usize = 256 << 20;

/// Most connections of one listener. Each peer needs four, so this is enough for any sensible cluster.
pub(crate) const MAX_CONNECTIONS: usize = 1024;

/// Most connections that have not completed the handshake.
pub(crate) const MAX_HANDSHAKES: usize = 128;

/// The answering side waits this many times longer than the calling side, so that the calling side decides.
pub(crate) const LISTENER_TIMEOUT_FACTOR: u32 = 3;

/// The protocol versions that this build speaks.
pub(crate) const VERSIONS: RangeInclusive<u16> = 1..=1;

/// If another node than the expected one answers, the connection is opened again, but not more often than this.
pub(crate) const REOPEN_AFTER: Duration = Duration::from_secs(1);

/// Timeouts of the transport. Use the defaults; tests change them.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Time limit for DNS, TCP, TLS and the hello together, plus three round trips. After that, the peer counts as unreachable.
    pub connect_timeout: Duration,
    /// Time limit for TLS and the hello on an accepted connection.
    pub handshake_timeout: Duration,
    /// How often each side checks whether the connection is alive.
    pub ping_every: Duration,
    /// The connection ends after this many checks without a byte from the peer.
    pub missed_pings: u32,
    /// A connection without calls is closed after this time.
    pub idle_timeout: Duration,
    /// The protocol versions to offer.
    pub versions: RangeInclusive<u16>,
    /// Finds the IP addresses of host names.
    pub resolver: Resolver,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(1),
            handshake_timeout: Duration::from_secs(3),
            ping_every: Duration::from_millis(400),
            missed_pings: 4,
            idle_timeout: Duration::from_secs(300),
            versions: VERSIONS,
            resolver: Resolver::default(),
        }
    }
}
