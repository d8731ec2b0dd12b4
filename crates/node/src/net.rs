//! The messages between nodes, how they are sent, and the addresses of the peers.

pub(crate) mod addresses;
pub(crate) mod fence;
pub(crate) mod links;
pub(crate) mod peers;
pub(crate) mod transport;
pub(crate) mod wire;
