//! The HTTP transport: accepts connections, terminates TLS, and parses requests. It passes each one to `admission`.
//!
//! ```text
//!  accept ──► too many? ─► only one response: see `admission/overflow.rs`
//!     │
//!     ▼ one task per connection
//!  (TLS) ──► TimedIo ──► fast path, then hyper ───► admit ──► router
//!     │ bytes in, bytes stuck         requests start, end │
//!     └──────────────► Activity ◄─────────────────────────┘
//!                         ▲
//!                     watchdog: headers too slow, idle too long, response not read
//! ```

mod acceptor;
mod connection;
mod detour;
mod fast_path;
mod poll_on_wake;
mod refuse;
mod stream;
mod tls;

pub(crate) use acceptor::Acceptor;
pub(crate) use tls::Tls;
