//! Chooses one copy of each space and partition.

use std::collections::{BTreeMap, BTreeSet};

use willow_core::partition::{PartitionIndex, Partitioning};
use willow_core::snapshot::salvage::{Mended, Mender, PartitionCopy};
use willow_core::space_list::{DEFAULT_NAME, PartitionRole};
use willow_core::{Feature, SpaceNumber};

use super::source::{Extent, Source};
use crate::backup::restore_error::{RestoreError, bad};
use crate::backup::{BackupContents, BackupSpace};

/// One space in one file.
#[derive(Clone, Copy, Debug)]
pub(super) struct SpaceCopy<'a> {
    pub(super) source: &'a Source,
    pub(super) extent: &'a Extent,
    space: &'a BackupSpace,
}

/// What the combined backup consists of.
#[derive(Debug)]
pub(super) struct Plan<'a> {
    /// By their numbers, so `default` is the first. A home has its new state.
    pub(super) spaces: BTreeMap<u64, (SpaceCopy<'a>, Option<Partitioning>)>,
    pub(super) contents: BackupContents,
    pub(super) notes: Vec<String>,
}

impl<'a> SpaceCopy<'a> {
    /// Its home and its index, if it is a partition.
    fn partition(&self) -> Option<(u64, PartitionIndex)> {
        match self.space.role {
            Some(PartitionRole::Partition { home, index }) => Some((home.0, index)),
            _ => None,
        }
    }

    fn as_partition(&self, index: PartitionIndex) -> PartitionCopy<'a> {
        PartitionCopy { index, space: SpaceNumber(self.space.number), rows: &self.extent.rows }
    }
}

impl<'a> Plan<'a> {
    /// If `only` has names, missing partitions of other spaces do not matter.
    pub(super) fn new(sources: &'a [Source], only: &[String], replaces_missing: bool) -> Result<Self, RestoreError> {
        let mut copies: Vec<SpaceCopy<'a>> = Vec::new();
        for source in sources {
            let copy =
                |space: &'a BackupSpace| Some(SpaceCopy { source, extent: source.extents.get(&space.number)?, space });
            let own: Option<Vec<_>> = source.contents.spaces.iter().map(copy).collect();
            copies.extend(own.ok_or_else(|| bad(format!("{} lacks a space that it lists", source.path.display())))?);
        }
        let mut plan =
            Self { spaces: BTreeMap::new(), contents: common_contents(sources, &copies)?, notes: Vec::new() };
        let (mut by_name, mut lost) = (BTreeMap::<&str, Vec<SpaceCopy<'a>>>::new(), Vec::new());
        for copy in copies.iter().filter(|copy| copy.partition().is_none()) {
            by_name.entry(&copy.space.name).or_default().push(*copy);
        }
        for (name, own) in by_name {
            let Some(copy) = newest(&own) else { continue };
            if let Some(later) = sources.iter().find(|source| shows_deleted(source, copy)) {
                plan.notes
                    .push(format!("{name} is left out, because {} shows that it was deleted", later.path.display()));
            } else if only.is_empty() || only.iter().any(|chosen| chosen == name) || !copy.extent.rows.has_map() {
                lost.extend(plan.add(copy, &copies));
            } else {
                plan.spaces.insert(copy.space.number, (copy, None));
            }
        }
        if !lost.is_empty() && !replaces_missing {
            return Err(bad(format!(
                "values of these partitions are missing: {}. Add a backup that has them, such as an older one, or that of \
                 another node's disk. Or let these values start empty, with --empty-missing-partitions",
                lost.join(", ")
            )));
        }
        if !lost.is_empty() {
            plan.notes.push(format!("the missing values of these partitions start empty: {}", lost.join(", ")));
        }
        plan.list_spaces(sources, &copies);
        Ok(plan)
    }

    /// Adds a space with its partitions. Returns the names of those whose values no copy has, each with the reason.
    fn add(&mut self, home: SpaceCopy<'a>, copies: &[SpaceCopy<'a>]) -> Vec<String> {
        let BackupSpace { name, number, .. } = home.space;
        let homes = copies.iter().filter(|copy| copy.space.number == *number).map(|copy| &copy.extent.rows);
        let Some(mender) = Mender::new(SpaceNumber(*number), &home.extent.rows, homes) else {
            self.spaces.insert(*number, (home, None));
            return Vec::new();
        };
        let mut by_index = BTreeMap::<PartitionIndex, Vec<SpaceCopy<'a>>>::new();
        for copy in copies {
            if let Some((_, index)) = copy.partition().filter(|(of, _)| of == number) {
                by_index.entry(index).or_default().push(*copy);
            }
        }
        let (mut chosen, mut misfits) = (BTreeMap::new(), BTreeMap::new());
        for (index, mut own) in by_index {
            if let Some(copy) = newest(&own)
                && let Err(misfit) = mender.check(copy.as_partition(index))
            {
                misfits.insert(index, format!("the copy in {} cannot be used: {misfit}", copy.source.path.display()));
            }
            own.retain(|copy| mender.check(copy.as_partition(index)).is_ok());
            chosen.extend(newest(&own).map(|copy| (index, copy)));
        }
        let usable: Vec<_> = chosen.iter().map(|(index, copy)| copy.as_partition(*index)).collect();
        let Mended { state, incomplete } = mender.mend(&usable, SpaceNumber(self.contents.last_space + 1));
        self.contents.last_space += u64::from(!state.lost.is_empty());
        if !state.lost.is_empty() || !state.last_steps.is_empty() {
            self.contents.log_version = self.contents.log_version.max(Feature::AbortableTransfers.since().0);
        }
        for (index, copy) in chosen.iter().filter(|(index, _)| state.map.partitions.contains_key(index)) {
            self.notes.extend(misfits.get(index).map(|why| format!("{name}/{index} is an older copy, because {why}")));
            self.spaces.insert(copy.space.number, (*copy, None));
        }
        self.spaces.insert(*number, (home, Some(state)));
        let describe = |index| match misfits.get(&index) {
            Some(why) => format!("{name}/{index} ({why})"),
            None if chosen.contains_key(&index) => {
                format!("{name}/{index} (its copy is from before values moved there)")
            }
            None => format!("{name}/{index}"),
        };
        incomplete.into_iter().map(describe).collect()
    }

    /// Completes the contents and the notes.
    fn list_spaces(&mut self, sources: &[Source], copies: &[SpaceCopy<'_>]) {
        let listed = |(copy, state): &(SpaceCopy<'_>, Option<Partitioning>)| BackupSpace {
            // The catalogue of that node may have been behind.
            role: state.as_ref().map_or(copy.space.role, |_| Some(PartitionRole::Home)),
            ..copy.space.clone()
        };
        self.contents.spaces = self.spaces.values().map(listed).collect();
        self.contents.spaces.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        self.contents.lost_payloads = self.spaces.values().map(|(copy, _)| copy.extent.lost_payloads).sum();
        for source in sources.iter().filter(|_| sources.len() > 1) {
            let own = self.spaces.values().filter(|(copy, _)| std::ptr::eq(copy.source, source));
            let names: Vec<&str> = own.map(|(copy, _)| &*copy.space.name).collect();
            let names = if names.is_empty() { "nothing that is newer".to_owned() } else { names.join(", ") };
            self.notes.push(format!("from {}: {names}", source.path.display()));
        }
        // Partitions are not listed. Their space is either whole, or missing with them.
        let is_missing = |name: &String| !name.contains('/') && copies.iter().all(|copy| copy.space.name != *name);
        let missing = sources.iter().flat_map(|source| source.contents.all_missing()).filter(is_missing);
        let missing: Vec<String> = missing.collect::<BTreeSet<_>>().into_iter().collect();
        if !missing.is_empty() {
            self.notes.push(format!("no backup has these spaces: {}", missing.join(", ")));
        }
        match &mut self.contents.offline {
            Some(offline) => (offline.missing, self.contents.missing) = (missing, Vec::new()),
            None => self.contents.missing = missing,
        }
    }
}

/// Everything besides the spaces. Who may do what comes from the backup that has the newest `default`.
fn common_contents(sources: &[Source], copies: &[SpaceCopy<'_>]) -> Result<BackupContents, RestoreError> {
    let first = sources.first().ok_or_else(|| bad("no backup was named"))?;
    if let Some(other) = sources.iter().find(|source| source.contents.cluster != first.contents.cluster) {
        let describe = |it: &Source| format!("{} is of cluster {}", it.path.display(), it.contents.cluster);
        return Err(bad(format!(
            "{}, but {}. Only backups of one cluster can be combined; restore one, and add spaces of the other with \
             `willow cluster restore`",
            describe(first),
            describe(other)
        )));
    }
    let is_default = |copy: &&SpaceCopy<'_>| copy.space.name == DEFAULT_NAME && !copy.source.contents.is_selection;
    let mut defaults: Vec<SpaceCopy<'_>> = copies.iter().filter(is_default).copied().collect();
    // If in doubt, the restored cluster does not serve anonymous clients.
    if defaults.iter().any(|copy| !copy.source.contents.access.is_empty()) {
        defaults.retain(|copy| !copy.source.contents.access.is_empty());
    }
    let with_access = || sources.iter().max_by_key(|source| (!source.contents.access.is_empty(), source.time_ms()));
    let main = newest(&defaults).map(|copy| copy.source).or_else(with_access).unwrap_or(first);
    let mut contents = main.contents.clone();
    for Source { contents: other, .. } in sources {
        contents.revision = contents.revision.max(other.revision);
        contents.log_version = contents.log_version.max(other.log_version);
        contents.last_waiter = contents.last_waiter.max(other.last_waiter);
        contents.last_space =
            other.spaces.iter().fold(contents.last_space.max(other.last_space), |last, it| last.max(it.number));
        contents.is_selection &= other.is_selection;
        contents.offline = contents.offline.or_else(|| other.offline.clone());
    }
    contents.willow = env!("CARGO_PKG_VERSION").to_owned();
    contents.is_combined = true;
    Ok(contents)
}

/// The newest of several copies with one name.
///
/// Between disks, the position in the log decides, as in an election: a deposed leader may have more changes than its successor,
/// but none of them was acknowledged. An online backup has only acknowledged ones.
fn newest<'a>(copies: &[SpaceCopy<'a>]) -> Option<SpaceCopy<'a>> {
    let (of_disks, online): (Vec<SpaceCopy<'a>>, Vec<_>) =
        copies.iter().partition(|copy| copy.space.position.is_some());
    let of_disks = of_disks.into_iter().max_by_key(|copy| (copy.space.number, copy.space.position));
    online.into_iter().chain(of_disks).max_by_key(|copy| (copy.space.number, copy.space.revision, copy.space.time_ms))
}

/// Whether a backup of all spaces knows the number of a space, and no longer lists it.
fn shows_deleted(source: &Source, copy: SpaceCopy<'_>) -> bool {
    let (contents, BackupSpace { name, number, time_ms, .. }) = (&source.contents, copy.space);
    // An online backup also leaves out a space that is still being created.
    let is_later = contents.offline.is_some() || source.time_ms() > *time_ms;
    let has_all = !contents.is_selection && contents.spaces.iter().any(|space| space.name == DEFAULT_NAME);
    let is_listed = || contents.spaces.iter().any(|space| space.name == *name) || contents.all_missing().contains(name);
    has_all && is_later && *number <= contents.last_space && !is_listed()
}
