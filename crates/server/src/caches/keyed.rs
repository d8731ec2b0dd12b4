//! A cache for values that are expensive to compute, and that many callers want. One caller computes a value, and the
//! others wait for it.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;

/// The newest value for each of at most `MAX` keys. If there would be more, the cache is cleared.
#[derive(Debug)]
pub(crate) struct KeyedCache<K, V, const MAX: usize>(Mutex<BTreeMap<K, Arc<tokio::sync::Mutex<Option<V>>>>>);

impl<K, V, const MAX: usize> Default for KeyedCache<K, V, MAX> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Ord, V, const MAX: usize> KeyedCache<K, V, MAX> {
    /// Locks the entry of a key. Other callers with the same key wait until it is dropped.
    pub(crate) async fn entry(&self, key: K) -> OwnedMutexGuard<Option<V>> {
        let entry = {
            let mut entries = self.0.lock();
            if entries.len() >= MAX && !entries.contains_key(&key) {
                entries.clear();
            }
            Arc::clone(entries.entry(key).or_default())
        };
        entry.lock_owned().await
    }
}
