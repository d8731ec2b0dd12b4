//! A value that one task changes while many tasks read it, without blocking their threads.
//!
//! A lock that wakes readers in the order of their queue gives each of them its permit while its task still waits for a
//! thread. A writer would then wait until all of them have run: with 64 long reads on one thread, that took 90 ms. Here a
//! reader takes its permit only when it runs, so a writer waits at most for one read on each thread.

use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::sync::Notify;

/// A reader that was passed over by so many writers joins the queue, so that writers cannot keep it out forever.
const WRITERS_BEFORE_READER: u32 = 16;

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct SharedState<T> {
    value: RwLock<T>,
    /// Tasks wait for this, and then find `value` free.
    permits: tokio::sync::RwLock<()>,
    /// Wakes the readers that met a writer.
    written: Notify,
}

impl<T> SharedState<T> {
    /// Reads when no task writes. The closure keeps writers waiting, so it must be short.
    pub(crate) async fn read<R>(&self, read: impl FnOnce(&T) -> R) -> R {
        for _ in 0..WRITERS_BEFORE_READER {
            let written = self.written.notified();
            if let Ok(_permit) = self.permits.try_read() {
                return read(&self.value.read());
            }
            written.await;
        }
        let _permit = self.permits.read().await;
        read(&self.value.read())
    }

    /// Writes when the reads that are running have ended.
    pub(crate) async fn write<R>(&self, write: impl FnOnce(&mut T) -> R) -> R {
        let result = {
            let _permit = self.permits.write().await;
            write(&mut self.value.write())
        };
        self.written.notify_waiters();
        result
    }

    /// Blocks the thread while a task writes.
    pub(crate) fn blocking_read(&self) -> RwLockReadGuard<'_, T> {
        self.value.read()
    }

    /// Blocks the thread while a task reads or writes.
    pub(crate) fn blocking_write(&self) -> RwLockWriteGuard<'_, T> {
        self.value.write()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    /// On one thread, tasks run in the order in which they became ready.
    #[tokio::test]
    async fn a_writer_does_not_wait_for_readers_that_are_not_running() {
        let state = Arc::new(SharedState::<Vec<&str>>::default());
        let first = state.permits.write().await;
        let readers: Vec<_> = (0..64)
            .map(|_| {
                let state = Arc::clone(&state);
                tokio::spawn(async move { state.read(Vec::len).await })
            })
            .collect();
        tokio::task::yield_now().await;
        drop(first);
        state.written.notify_waiters();

        state.write(|value| value.push("written")).await;
        for reader in readers {
            assert_eq!(reader.await.unwrap(), 1, "a reader that was not running went first");
        }
    }

    #[tokio::test]
    async fn writers_do_not_keep_a_reader_out() {
        let state = Arc::new(SharedState::<u32>::default());
        let reader = {
            let state = Arc::clone(&state);
            tokio::spawn(async move { state.read(|value| *value).await })
        };
        // Each writer takes its permit before the reader that the one before has woken runs.
        let mut permit = state.permits.write().await;
        while !reader.is_finished() {
            *state.value.write() += 1;
            tokio::task::yield_now().await;
            let next = state.permits.write();
            drop(permit);
            state.written.notify_waiters();
            permit = next.await;
        }
        assert_eq!(reader.await.unwrap(), WRITERS_BEFORE_READER + 1);
    }
}
