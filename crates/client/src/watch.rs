//! Hears at once if an item is cancelled. One call for each queue watches all deliveries of a client.
//!
//! If a delivery has ended in another way, the lease sends its heartbeat, and learns more from that. If the call fails, heartbeats
//! notice everything, only later.

use std::{
    collections::{BTreeMap, HashMap},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use futures_util::future::select_all;
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, oneshot},
    time::{Instant, sleep, sleep_until},
};
use willow_api::{
    ErrorCode,
    item::{Delivered, WatchReply, WatchRequest},
};

use crate::{Error, Items, clock::millis, lease::Hint};

/// How long one call waits.
const WAIT: Duration = Duration::from_secs(20);
/// The shortest time between the starts of two calls.
const BETWEEN_CALLS: Duration = Duration::from_millis(50);
/// The pause after a failure.
const PAUSE: Duration = Duration::from_secs(1);
/// The pause if the server does not have this call, or does not allow it.
const LONG_PAUSE: Duration = Duration::from_secs(60);
/// The most deliveries that the server accepts in one call.
const MOST_ITEMS: usize = 1000;

/// The watches of a client, by queue. Each has a task.
#[derive(Debug, Default)]
pub(crate) struct Watches(Mutex<HashMap<String, Arc<Watch>>>);

#[derive(Debug, Default)]
struct Watch {
    deliveries: Mutex<Deliveries>,
    added: Notify,
}

#[derive(Debug, Default)]
struct Deliveries {
    by_number: BTreeMap<u64, (Delivered, oneshot::Sender<Hint>)>,
    added: u64,
}

/// A delivery is watched until this is dropped.
struct Watched(Arc<Watch>, u64);

impl Drop for Watched {
    fn drop(&mut self) {
        self.0.deliveries.lock().by_number.remove(&self.1);
    }
}

impl Items {
    /// Resolves if the delivery is cancelled, or may have ended in another way.
    pub(crate) async fn ended(&self, delivered: Delivered) -> Hint {
        let (hint, ended) = oneshot::channel();
        let (watched, is_new) = {
            let mut watches = self.client.inner.shared.watches.0.lock();
            let is_new = !watches.contains_key(&self.queue);
            let watch = watches.entry(self.queue.clone()).or_default();
            let mut deliveries = watch.deliveries.lock();
            deliveries.added += 1;
            let number = deliveries.added;
            deliveries.by_number.insert(number, (delivered, hint));
            (Watched(Arc::clone(watch), number), is_new)
        };
        if is_new {
            tokio::spawn(Watcher { items: self.clone(), watch: Arc::clone(&watched.0) }.run());
        }
        watched.0.added.notify_waiters();
        ended.await.unwrap_or(Hint::MayHaveEnded)
    }
}

/// The task of a watch.
struct Watcher {
    items: Items,
    watch: Arc<Watch>,
}

impl Watcher {
    async fn run(self) {
        loop {
            let (added, earliest) = (pin!(self.watch.added.notified()), Instant::now() + BETWEEN_CALLS);
            let Some(deliveries) = self.deliveries() else { return };
            let calls = select_all(deliveries.chunks(MOST_ITEMS).map(|part| Box::pin(self.call(part))));
            let outdated = async {
                added.await;
                sleep_until(earliest).await;
            };
            let reply = tokio::select! {
                (reply, ..) = calls => reply,
                () = outdated => continue,
            };
            if let Err(error) = reply {
                tracing::debug!(%error, "cannot watch items, so only their heartbeats notice a cancellation");
                let is_transient = error.retryable() || error.code() == Some(ErrorCode::Unauthenticated);
                sleep(if is_transient { PAUSE } else { LONG_PAUSE }).await;
            }
            sleep_until(earliest).await;
        }
    }

    /// `None` if there are none. Then the next delivery starts a new watch.
    fn deliveries(&self) -> Option<Vec<(u64, Delivered)>> {
        let mut watches = self.items.client.inner.shared.watches.0.lock();
        let deliveries = &self.watch.deliveries.lock().by_number;
        if deliveries.is_empty() {
            watches.remove(&self.items.queue);
            return None;
        }
        Some(deliveries.iter().map(|(number, (delivered, _))| (*number, *delivered)).collect())
    }

    async fn call(&self, deliveries: &[(u64, Delivered)]) -> Result<(), Error> {
        let items = deliveries.iter().map(|(_, delivered)| *delivered).collect();
        let wait_ms = Some(millis(WAIT.min(self.items.client.inner.options.wait_part).max(PAUSE)));
        let WatchReply { ended, cancelled } = self.items.watch(&WatchRequest { items, wait_ms }).await?;
        let watched = &mut self.watch.deliveries.lock().by_number;
        for (number, Delivered { item, .. }) in deliveries.iter().filter(|(_, one)| ended.contains(&one.item)) {
            if let Some((_, hint)) = watched.remove(number) {
                let _gone = hint.send(if cancelled.contains(item) { Hint::Cancelled } else { Hint::MayHaveEnded });
            }
        }
        Ok(())
    }
}

/// If its runtime ends, deliveries in other runtimes can start a new watch.
impl Drop for Watcher {
    fn drop(&mut self) {
        let mut watches = self.items.client.inner.shared.watches.0.lock();
        if watches.get(&self.items.queue).is_some_and(|watch| Arc::ptr_eq(watch, &self.watch)) {
            watches.remove(&self.items.queue);
        }
    }
}
