//! Wakes a read that watches some items only when one of these changes. So a busy queue does not pay for open watches.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;
use willow_core::{Machine, Read};
use willow_model::Id;

/// The reads that wait for each item.
#[derive(Debug, Default)]
pub(crate) struct WatchedItems(Mutex<HashMap<Id, Vec<Arc<Notify>>>>);

/// The items of one read. They are watched until this is dropped.
pub(crate) struct Watch<'a> {
    watched: &'a WatchedItems,
    items: Vec<Id>,
    /// It keeps a change until the read waits again.
    pub(crate) changed: Arc<Notify>,
}

impl WatchedItems {
    /// `None` if the read does not wait for certain items.
    pub(crate) fn watch(&self, read: &Read) -> Option<Watch<'_>> {
        let read = if let Read::RoutedRead(routed) = read { &routed.read } else { read };
        let Read::WatchDeliveries(read) = read else { return None };
        Some(self.watch_items(read.items.iter().map(|delivered| delivered.item).collect()))
    }

    fn watch_items(&self, mut items: Vec<Id>) -> Watch<'_> {
        items.sort_unstable();
        items.dedup();
        let (changed, mut watched) = (Arc::new(Notify::new()), self.0.lock());
        for item in &items {
            watched.entry(*item).or_default().push(Arc::clone(&changed));
        }
        Watch { watched: self, items, changed }
    }

    /// Wakes the reads whose items have changed since the last call.
    pub(crate) fn wake(&self, machine: &mut Machine) {
        self.wake_for(machine.take_changed_items());
    }

    /// `None` stands for all items.
    fn wake_for(&self, items: Option<impl Iterator<Item = Id>>) {
        let watched = self.0.lock();
        if watched.is_empty() {
            return;
        }
        match items {
            Some(items) => items.filter_map(|item| watched.get(&item)).flatten().for_each(|read| read.notify_one()),
            None => watched.values().flatten().for_each(|read| read.notify_one()),
        }
    }
}

impl Drop for Watch<'_> {
    fn drop(&mut self) {
        let mut watched = self.watched.0.lock();
        for item in &self.items {
            if let Entry::Occupied(mut reads) = watched.entry(*item) {
                reads.get_mut().retain(|read| !Arc::ptr_eq(read, &self.changed));
                if reads.get().is_empty() {
                    reads.remove();
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use super::*;

    #[test]
    fn only_the_reads_of_a_changed_item_wake_up() {
        let (watched, id) = (WatchedItems::default(), Id::from_u128);
        let watches: Vec<_> = (0..1000).map(|at| watched.watch_items(vec![id(at), id(at + 1), id(at)])).collect();
        let woken =
            || -> Vec<usize> { (0..1000).filter(|at| pin!(watches[*at].changed.notified()).enable()).collect() };
        watched.wake_for(Some((2000..3000).map(id)));
        assert_eq!(woken(), [0; 0]);
        watched.wake_for(Some([id(7)].into_iter()));
        assert_eq!(woken(), [6, 7]);
        watched.wake_for(None::<std::iter::Empty<Id>>);
        assert_eq!(woken().len(), 1000);
        drop(watches);
        assert!(watched.0.lock().is_empty());
    }
}
