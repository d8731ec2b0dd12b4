//! Protection of connections between nodes: mutual TLS 1.3 with the cluster's own CA, or no protection, on loopback
//! only.
//!
//! Membership depends on the CA alone: a node belongs to the cluster if its certificate comes from this CA and is valid
//! for both client and server use. Nodes trust each other fully. The certificate of a node to which others connect must
//! also contain the host that they used, or [`crate::verifier::ANY_HOST`]. So a stolen certificate cannot be used at another node's
//! address. The certificate of a connecting node is not compared with its address, because NAT and containers change
//! addresses. Public CAs do not count. There is no session resumption and no revocation list: to exclude a node,
//! replace the CA. During the change, `ca.pem` may contain both the old and the new CA.

use crate::PeerTls;

/// How connections between nodes are protected.
#[derive(Clone, Debug)]
pub enum Security {
    /// Mutual TLS.
    Tls(PeerTls),
    /// No protection. Allowed only between loopback addresses.
    Insecure,
}
