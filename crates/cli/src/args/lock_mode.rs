//! The options that choose the mode of a lock, for `lock acquire` and `lock run`.

use willow_api::lock::LockMode;

/// How to hold a lock.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Mode {
    /// Acquire a shared (read) lock instead of an exclusive one (mutex)
    #[arg(long, conflicts_with = "permits")]
    shared: bool,
    /// Acquire this many permits of a semaphore
    #[arg(long, requires = "max_permits")]
    permits: Option<u32>,
    /// Total number of permits of the semaphore
    #[arg(long, requires = "permits")]
    max_permits: Option<u32>,
}

impl Mode {
    pub(crate) fn mode(&self) -> LockMode {
        match (self.shared, self.permits) {
            (true, _) => LockMode::Shared,
            (false, Some(_)) => LockMode::Semaphore,
            (false, None) => LockMode::Exclusive,
        }
    }

    pub(crate) fn permits(&self) -> (Option<u32>, Option<u32>) {
        (self.permits, self.max_permits)
    }
}
