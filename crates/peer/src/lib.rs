//! Communication between nodes: requests and answers over TCP, with mutual TLS.
//!
//! ```text
//!  node                            one connection for each (address, lane)                          node
//!   call(to, lane, bytes)                                                                  answer(bytes)
//!    │                 ┌─ Link ───────────┐               ┌─ Connection ──────┐                  ▲
//!    └─► PeerTransport ┤ calls by id      │   hello, then │ requests by id    ├ PeerListener ─────┘
//!   bytes, Broken ◄────┤ Outbox ► frames ═╪══ TLS, TCP ══╪═► one task each   │  counts, bounds
//!   or Unreachable     │ keepalive        │    frames     │ Outbox, keepalive │
//!                      └──────────────────┘               └───────────────────┘
//! ```
//! A connection begins with TLS: both sides show a certificate from the cluster's own CA. Then each side says which
//! protocol versions it speaks ([`hello`]). After that, the connection carries frames ([`frame`]).
//!
//! **Architecture invariants.** This crate does not know what a request contains. A call ends with `Unreachable` only
//! if no byte of it can have reached the socket, or if the peer said that it will not look at the request. Lengths are
//! checked before memory is allocated, and every queue has a bound. Connections from strangers cannot flood the log.

pub mod certs;
mod connection;
mod dial;
mod expiry;
mod frame;
mod hello;
mod keepalive;
mod link;
mod listener;
mod outbox;
mod peer_tls;
pub mod pem;
mod resolver;
mod security;
mod settings;
mod throttle;
mod traffic;
mod transport;
mod verifier;

#[cfg(test)]
mod tests;

pub use listener::{BindError, PeerListener};
pub use peer_tls::{CA_FILE, PeerTls};
pub use resolver::Resolver;
pub use security::Security;
pub use settings::{MAX_FRAME_BYTES, Settings};
pub use transport::PeerTransport;
