//! What the catalogue wants to be scrubbed, and what this node has on disk about the scrubs that it has done.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use serde::Serialize;
use willow_core::space_list::{SpaceList, SpaceRecord};

use crate::disk::group_log::key;
use crate::node::Inner;
use crate::{GroupId, left_group, record};

/// What a scrub waits for.
#[derive(Debug)]
pub(super) struct Obstacle {
    /// Completes "waits for".
    pub(super) what: String,
    /// It does not end by itself soon.
    pub(super) is_failure: bool,
}

impl Obstacle {
    pub(super) fn wait(what: impl Into<String>) -> Self {
        Self { what: what.into(), is_failure: false }
    }

    pub(super) fn failure(what: impl Display, error: impl Display) -> Self {
        Self { what: format!("{what} ({error})"), is_failure: true }
    }
}

/// The marks as this node sees them now.
#[derive(Debug)]
pub(super) struct Marks {
    /// The last scrub that is due.
    pub(super) due: u64,
    /// The last scrub that this node has finished. It goes back if a group that a scrub has covered comes or leaves later,
    /// because its leader may have sent data from before that scrub.
    pub(super) done: u64,
    /// The last scrub that covers each group.
    groups: BTreeMap<GroupId, u64>,
    /// The spaces that are on their way to a new group, each with the last scrub that covers it.
    moving: Vec<(Box<str>, u64)>,
}

impl Marks {
    /// `None` if no scrub was ever requested.
    pub(super) fn of(node: &Inner) -> Option<Self> {
        let now_ms = node.catalogue.clock.now_ms();
        let mut marks = node.catalogue.replica.blocking_read(|state| Self::read(state.machine.space_list(), now_ms))?;
        let done = stored_done(node);
        let missed = marks.unscrubbed(node, u64::MAX).into_iter().filter_map(|group| marks.groups.get(&group));
        marks.done = missed.filter(|mark| **mark <= done).map(|mark| mark - 1).min().unwrap_or(done);
        Some(marks)
    }

    fn read(list: &SpaceList, now_ms: u64) -> Option<Self> {
        let scrubs = list.scrubs()?;
        let mut groups = BTreeMap::from([GroupId::CATALOGUE, GroupId::DATA].map(|group| (group, scrubs.last())));
        let mut moving = Vec::new();
        let mark_of = |record: &SpaceRecord| {
            scrubs.of_space(record.space).max(record.parent().map_or(0, |parent| scrubs.of_space(parent)))
        };
        for (record, mark) in list.iter().map(|record| (record, mark_of(record))).filter(|(_, mark)| *mark > 0) {
            let of_group = groups.entry(GroupId(record.moving_to.unwrap_or(record.group))).or_default();
            *of_group = mark.max(*of_group);
            moving.extend(record.moving_to.map(|_| (record.name.clone(), mark)));
        }
        Some(Self { due: scrubs.due(now_ms), done: 0, groups, moving })
    }

    /// The groups that this node has or had, and that still need a scrub up to this one.
    pub(super) fn unscrubbed(&self, node: &Inner, scrub: u64) -> Vec<GroupId> {
        let in_log: BTreeSet<u32> = node.log.groups().into_iter().collect();
        let is_needed = |(group, mark): &(&GroupId, &u64)| {
            let is_open = node.group(**group).is_some();
            let stored = record::load::<(u64, bool)>(&node.log, **group, key::SCRUBBED).ok().flatten();
            let scrubbed = stored.filter(|(_, was_open)| *was_open == is_open).map_or(0, |(scrub, _)| scrub);
            (is_open || in_log.contains(&group.0)) && scrubbed < scrub.min(**mark)
        };
        self.groups.iter().filter(is_needed).map(|(group, _)| *group).collect()
    }

    /// Whether a scrub that this node has not finished covers the group.
    pub(super) fn covers(&self, group: GroupId) -> bool {
        self.groups.get(&group).is_some_and(|mark| *mark > self.done)
    }

    /// A space that such a scrub covers, and that is moving. The first snapshot of its new group may be older than the mark.
    pub(super) fn moving_space(&self) -> Option<&str> {
        self.moving.iter().find(|(_, mark)| *mark > self.done).map(|(name, _)| &**name)
    }
}

fn stored_done(node: &Inner) -> u64 {
    record::load(&node.log, GroupId::CATALOGUE, key::SCRUB_DONE).ok().flatten().unwrap_or(0)
}

/// Stores [`Marks::done`] if it has gone back.
pub(super) async fn lower_done(node: &Inner, done: u64) -> Result<(), Obstacle> {
    if done < stored_done(node) { set_done(node, done).await } else { Ok(()) }
}

pub(super) async fn set_done(node: &Inner, scrub: u64) -> Result<(), Obstacle> {
    store(node, GroupId::CATALOGUE, key::SCRUB_DONE, &scrub).await
}

/// Neither the snapshots nor the entries of the group are older than this scrub.
pub(super) async fn set_scrubbed(node: &Inner, group: GroupId, scrub: u64, is_open: bool) -> Result<(), Obstacle> {
    store(node, group, key::SCRUBBED, &(scrub, is_open)).await
}

async fn store(node: &Inner, group: GroupId, key: u16, value: &(impl Serialize + Sync)) -> Result<(), Obstacle> {
    let state = record::state(group, key, value).map_err(|error| Obstacle::failure("the log", error))?;
    left_group::write(&node.log, vec![state])
        .await
        .map_err(|error| Obstacle::failure("the log to accept writes", error))
}
