//! Tells the server within which work a call waits, so that it can detect deadlocks.

use std::{future::Future, sync::LazyLock};

use willow_api::chain::{Holding, WITHIN_VARIABLE};

tokio::task_local! {
    static WITHIN: Vec<Holding>;
}

/// What the commands around this program have, such as `willow lock run`.
static OF_ENVIRONMENT: LazyLock<Vec<Holding>> = LazyLock::new(|| {
    let text = std::env::var(WITHIN_VARIABLE).unwrap_or_default();
    Holding::read_list(&text).unwrap_or_default()
});

/// What the running code is within, the outermost first.
#[must_use]
pub fn holdings() -> Vec<Holding> {
    WITHIN.try_with(Clone::clone).unwrap_or_else(|_| OF_ENVIRONMENT.clone())
}

/// Runs work that must end before these holdings are given back. If the work then waits for a lock or a limit, the server can
/// show this in chains, and refuses a wait that would deadlock. Tasks that the work spawns are not within them.
pub async fn within<F: Future>(more: impl IntoIterator<Item = Holding>, work: F) -> F::Output {
    let mut all = holdings();
    all.extend(more);
    WITHIN.scope(all, work).await
}
