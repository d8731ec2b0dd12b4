//! Helpers for the tests that run a cluster.

use std::time::Duration;

use willow_client::{Client, Options, RetryPolicy};

/// Longest time for a call. On an overloaded machine, a cluster can be without a leader for longer than the 15 s that a
/// client waits by default.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The options of a client that waits for a slow election.
pub(crate) fn cluster_options() -> Options {
    let retry = RetryPolicy { patience: TIMEOUT, ..RetryPolicy::default() };
    Options { timeout: TIMEOUT, retry, ..Options::default() }
}

/// A client with [`cluster_options`] for these URLs, which are separated by commas.
pub(crate) fn client(urls: &str) -> Client {
    Client::with_options(urls, cluster_options()).expect("URLs")
}
