//! Deletes expired backups, and the objects that only they have used.
//!
//! After a change of leader, two writers may overlap, and one may want to share a pack that the other is deleting. Each announces
//! its intent before it looks for the other's, so at least one of them sees the other and gives way:
//!
//! ```text
//!  writer                                   garbage collector
//!  1. put pins/<backup>                     1. put deleting/<name>, a list of objects
//!  2. read deleting/, then list objects     2. list pins/, then backups/
//!  3. put backups/<backup>, if all it       3. delete the objects that none of these needs
//!     needs is there and in no list
//!  4. delete the pin                        4. delete the list
//! ```
//! This needs no lock and no conditional request, only listings that show all completed writes, as those of S3 do. Pins and lists
//! that a crash has left behind expire after a day.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    time::Duration,
};

use crate::{
    Entry, Error, PARALLEL_REQUESTS, Writer,
    catalog::{BACKUPS, DAY_MS, DELETING, HOUR_MS, PACKS, PINS, TREES, new_name, path, time_of},
    codec::Codec,
    format::encode,
    in_parallel,
    store::PARTIAL,
};

/// The most objects in one list under `deleting/`. A list must fit into storage that is nearly full.
const BATCH: usize = 256;

/// What was deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pruned {
    /// The number of backups.
    pub backups: usize,
    /// The number of packs.
    pub packs: usize,
}

impl Writer {
    /// Keeps this cluster's backups of the last hour, one for each hour of the last day, and one for each day before that,
    /// as far as `retention` reaches. The newest one and the newest complete one always stay.
    ///
    /// # Errors
    /// If the storage fails, or the tree of a remaining backup is damaged.
    pub fn prune(&mut self, now_ms: u64, retention: Duration) -> Result<Pruned, Error> {
        let entries = self.entries(BACKUPS, now_ms)?;
        let mut expired = expired(&entries, now_ms, u64::try_from(retention.as_millis()).unwrap_or(u64::MAX));
        // If the clock was set back, the last backup does not have the greatest time.
        expired.retain(|entry| self.last.as_ref().is_none_or(|(last, _)| last != *entry));
        self.delete_all(&expired.iter().map(|entry| format!("{BACKUPS}/{}", entry.name())).collect::<Vec<_>>())?;

        for list in self.archive.names(&self.cluster, DELETING)?.iter().filter(|name| is_stale(name, now_ms)) {
            self.delete(DELETING, list)?;
        }
        // Objects that are newer than all backups belong to one that is being written, or that will be resumed.
        let newest_ms = entries.last().map_or(0, |entry| entry.time_ms);
        let is_settled = |name: &&String| is_stale(name, now_ms) || time_of(name).is_some_and(|ms| ms < newest_ms);
        let needed = self.needed_objects(now_ms)?;
        let mut garbage = Vec::new();
        for kind in [TREES, PACKS] {
            let names = self.archive.names(&self.cluster, kind)?;
            garbage.extend(names.iter().filter(is_settled).map(|name| format!("{kind}/{name}")));
        }
        garbage.retain(|object| !needed.contains(object));
        let mut packs = 0;
        for batch in garbage.chunks(BATCH) {
            packs += self.collect(batch, now_ms)?;
        }
        Ok(Pruned { backups: expired.len(), packs })
    }

    /// Deletes those of these objects that are still not needed, and returns the number of packs among them.
    fn collect(&mut self, objects: &[String], now_ms: u64) -> Result<usize, Error> {
        let list = new_name(now_ms);
        self.put(DELETING, &list, encode(&Codec::default(), &objects)?)?;
        let needed = self.needed_objects(now_ms).inspect_err(|_| drop(self.delete(DELETING, &list)))?;
        let garbage: Vec<_> = objects.iter().filter(|object| !needed.contains(*object)).cloned().collect();
        let packs: BTreeSet<_> = garbage.iter().filter_map(|it| it.strip_prefix(PACKS)?.strip_prefix('/')).collect();
        self.index.forget(|_, stored| stored.is_some_and(|pack| packs.contains(&*pack.name)));
        // If this fails, a deletion may still take effect, so the list stays.
        self.delete_all(&garbage)?;
        self.delete(DELETING, &list)?;
        Ok(packs.len())
    }

    fn delete_all(&self, objects: &[String]) -> Result<(), Error> {
        let (store, cluster) = (&self.archive.store, &self.cluster);
        objects.chunks(PARALLEL_REQUESTS).try_for_each(|objects| {
            in_parallel(objects, |object| store.delete(&format!("{cluster}/{object}"))).into_iter().collect()
        })
    }

    /// The trees and packs of all pinned and existing backups, as `kind/name`.
    fn needed_objects(&mut self, now_ms: u64) -> Result<HashSet<String>, Error> {
        // In this order, because a backup exists before its pin is deleted.
        let (pinned, existing) = (self.entries(PINS, now_ms)?, self.entries(BACKUPS, now_ms)?);
        let trees: BTreeSet<_> = pinned.into_iter().chain(existing).map(|entry| entry.tree).collect();
        self.packs_of_trees.retain(|name, _| trees.contains(name));
        let mut needed = HashSet::new();
        for name in trees {
            if !self.packs_of_trees.contains_key(&name)
                && let Some(tree) = self.archive.tree(&self.cluster, &name)?
            {
                let packs = tree.packs.iter().map(|pack| format!("{PACKS}/{}", pack.name));
                self.packs_of_trees.insert(name.clone(), packs.collect());
            }
            needed.insert(format!("{TREES}/{name}"));
        }
        let packs: HashSet<_> = self.packs_of_trees.values().flatten().collect();
        needed.extend(packs.into_iter().cloned());
        Ok(needed)
    }

    /// The backups or the pins, oldest first. It deletes what a crash has left among them.
    fn entries(&self, kind: &str, now_ms: u64) -> Result<Vec<Entry>, Error> {
        let mut names = self.archive.names(&self.cluster, kind)?;
        names.sort_unstable();
        let mut entries = Vec::new();
        for name in names {
            if (kind == PINS || name.ends_with(PARTIAL)) && is_stale(&name, now_ms) {
                self.delete(kind, &name)?;
            } else {
                entries.extend(Entry::parse(&self.cluster, &name));
            }
        }
        Ok(entries)
    }

    /// The trees and packs that exist and are not being deleted, as `kind/name`, with their sizes.
    pub(crate) fn intact_objects(&self) -> Result<HashMap<String, u64>, Error> {
        let (archive, mut doomed) = (&self.archive, Vec::new());
        for list in archive.names(&self.cluster, DELETING)? {
            let object = path(&self.cluster, DELETING, &list);
            if time_of(&list).is_some()
                && !list.ends_with(PARTIAL)
                && let Some(sealed) = archive.store.get(&object, None)?
            {
                doomed.extend(archive.decode::<Vec<String>>(&object, &sealed)?);
            }
        }
        let mut intact = HashMap::new();
        for kind in [TREES, PACKS] {
            let sizes = archive.store.sizes(&format!("{}/{kind}", self.cluster))?;
            intact.extend(sizes.into_iter().map(|(name, bytes)| (format!("{kind}/{name}"), bytes)));
        }
        for object in &doomed {
            intact.remove(object);
        }
        Ok(intact)
    }
}

fn is_stale(name: &str, now_ms: u64) -> bool {
    time_of(name).is_some_and(|time_ms| time_ms + DAY_MS <= now_ms)
}

/// The backups to delete. `entries` has the oldest first. Of each period, the first one stays, so the choice never changes.
fn expired(entries: &[Entry], now_ms: u64, retention_ms: u64) -> Vec<&Entry> {
    let always_kept = [entries.last(), entries.iter().rfind(|entry| entry.is_complete)];
    let mut periods = BTreeSet::new();
    let is_expired = |entry: &&Entry| {
        let age_ms = now_ms.saturating_sub(entry.time_ms);
        let period_ms = if age_ms < DAY_MS { HOUR_MS } else { DAY_MS };
        // An incomplete backup does not stand for a complete one.
        let is_first = periods.insert((period_ms, entry.time_ms / period_ms, entry.is_complete));
        (age_ms > retention_ms || age_ms >= HOUR_MS && !is_first) && !always_kept.contains(&Some(*entry))
    };
    entries.iter().filter(is_expired).collect()
}
