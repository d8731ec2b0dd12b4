//! Which work runs on which threads.
//!
//! ```text
//!  the node     one thread: consensus, the log, the machine
//!  short calls  a thread for every second processor, each with its own connections
//!  long calls   as many: large bodies and pages, searches, metrics, backups
//! ```
//! A task that is ready waits for all tasks that became ready before it on the same thread. If all calls shared threads, a
//! lock call would wait for 64 pages at each of its steps. Between threads, the system switches within a millisecond or
//! so.
//!
//! A connection stays on its thread. If nothing else is on its way, a small call of a single node goes from the socket to
//! the disk and back on this thread. To wake another one takes about as long as everything else that such a call does.
//! If there are many calls, the node collects them, and connections do not wait while it applies them.

use std::{io, num::NonZero, sync::Arc, thread::available_parallelism};

use tokio::{
    runtime::{Builder, Handle, Runtime},
    task::JoinError,
};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::reply::{Failure, shutting_down};

/// The most bytes of JSON in a short call. More would keep a thread busy for some tenths of a millisecond.
pub(crate) const SHORT_JSON_BYTES: usize = 16 * 1024;

/// See the module. When this is dropped, the threads end, with everything that runs on them.
#[derive(Debug)]
pub(crate) struct Threads {
    node: Thread,
    short_calls: Vec<Thread>,
    long_calls: Option<Runtime>,
}

/// A thread with a runtime of its own.
#[derive(Debug)]
struct Thread {
    handle: Handle,
    /// Each connection on this thread has a copy.
    connections: Arc<()>,
    _end: DropGuard,
}

/// The thread of a connection. It counts the connection until this is dropped.
#[derive(Debug)]
pub(crate) struct ConnectionThread {
    pub(crate) handle: Handle,
    _connection: Arc<()>,
}

impl Threads {
    pub(crate) fn start() -> io::Result<Self> {
        // With more threads, they would wait for processors instead of each other.
        let threads = available_parallelism().map_or(1, NonZero::get).div_ceil(2);
        let long_calls =
            Builder::new_multi_thread().worker_threads(threads).enable_all().thread_name("long-calls").build()?;
        let short_calls = (0..threads).map(|_| Thread::start("short-calls")).collect::<io::Result<_>>()?;
        Ok(Self { node: Thread::start("node")?, short_calls, long_calls: Some(long_calls) })
    }

    pub(crate) fn node(&self) -> &Handle {
        &self.node.handle
    }

    /// The thread with the fewest connections.
    pub(crate) fn for_connection(&self) -> ConnectionThread {
        let connections = |thread: &&Thread| Arc::strong_count(&thread.connections);
        let least = self.short_calls.iter().min_by_key(connections).expect("there is at least one thread");
        ConnectionThread { handle: least.handle.clone(), _connection: Arc::clone(&least.connections) }
    }

    pub(crate) fn long_calls(&self) -> &Handle {
        self.long_calls.as_ref().expect("it runs until this is dropped").handle()
    }
}

impl Thread {
    fn start(name: &str) -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let end = CancellationToken::new();
        let ended = end.clone();
        std::thread::Builder::new().name(name.to_owned()).spawn(move || {
            runtime.block_on(ended.cancelled());
            // Tasks that block a thread may still run.
            runtime.shutdown_background();
        })?;
        Ok(Self { handle, connections: Arc::default(), _end: end.drop_guard() })
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        // A runtime must not wait for its threads on a thread of another runtime.
        if let Some(long_calls) = self.long_calls.take() {
            long_calls.shutdown_background();
        }
    }
}

/// The response to a call whose task was ended early.
pub(crate) fn ended_early(error: &JoinError) -> Failure {
    if error.is_cancelled() { shutting_down() } else { Failure::unexpected(error) }
}
