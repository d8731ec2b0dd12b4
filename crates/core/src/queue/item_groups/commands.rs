//! Creates, seals, cancels, retries and deletes item groups.

use serde::{Deserialize, Serialize};
use willow_model::{
    KeyValues,
    words::{ItemGroupState, OnFailure},
};

use super::{
    members::end_group_if_complete,
    merges::{cancel_merge, has_lost_merge, return_merge},
    reads::group_view,
    rows::{ItemGroup, Stop, Task},
    tasks::{begin_group_deletion, continue_group_task, redrive_dependents},
};
use crate::{
    Context, Reply,
    limiter::Limiter,
    limits,
    queue::{Error, GroupConflict, Outcome, Queues, validate},
    table::Slot,
    types::item_group::MemberCounts,
};

/// Creates an item group, unless it exists with the same settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateItemGroup {
    /// Its key values.
    pub key_values: KeyValues,
    /// What a failed member does to it.
    pub on_failure: OnFailure,
    /// How long it is kept when it is no longer in use, in ms.
    pub keep_ms: u64,
}

declare! {
    CreateItemGroup as it;
    since: Feature::ItemGroups.since(),
    cost: ApplyCost::ONE,
    new_keys: [&it.key_values],
    growth: Growth::Grows,
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Resource(("item group", &it.key_values)),
    if_match: None,
    journal: None,
}

/// Does something with a whole item group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeItemGroup {
    /// Its key values.
    pub key_values: KeyValues,
    /// What to do.
    pub change: GroupChange,
}

declare! {
    ChangeItemGroup as it;
    since: Feature::ItemGroups.since(),
    cost: ApplyCost::ONE,
    new_keys: [],
    growth: if matches!(it.change, GroupChange::Cancel | GroupChange::Delete) { Growth::Frees } else { Growth::Neutral },
    payloads: Payloads::None,
    retry: Retry::WithRequestId,
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Resource(("item group", &it.key_values)),
    if_match: None,
    journal: None,
}

/// See [`ChangeItemGroup`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupChange {
    /// It has all its members.
    Seal {
        /// If given, it must have exactly so many.
        total: Option<u32>,
    },
    /// Cancels its unfinished members, and those that are still added, and the merge of a map. A group that has ended keeps its state.
    Cancel,
    /// Runs its failed and cancelled members again, and redrives the items that have failed because of the group.
    Retry,
    /// Deletes a group that has no unfinished members.
    Delete,
}

impl CreateItemGroup {
    pub(in crate::queue) fn apply(self, queues: &mut Queues, cx: &mut Context) -> Reply {
        let Self { key_values, on_failure, keep_ms } = self;
        validate::key_values(&key_values)?;
        validate::range("keep_ms", keep_ms, limits::GROUP_KEEP_MIN_MS, limits::ITEM_DELAY_MAX_MS)?;
        let id = ItemGroup::id_of(&key_values);
        if let Some(slot) = queues.item_groups.rows.slot(&id) {
            let group = queues.item_groups.get_mut(slot);
            if group.state() == ItemGroupState::Deleting {
                return Err(group.refuse(GroupConflict::Deleting).into());
            }
            if (group.on_failure, group.keep_ms) != (on_failure, keep_ms) {
                return Err(group.refuse(GroupConflict::OtherSettings).into());
            }
            group.used_ms = cx.now_ms;
            return group_reply(queues, slot, cx);
        }
        validate::length("item groups of the space", queues.item_groups.rows.len() + 1, limits::ITEM_GROUPS)?;
        cx.next_revision();
        let slot = queues.item_groups.rows.insert(ItemGroup {
            id,
            key_values,
            on_failure,
            keep_ms,
            is_sealed: false,
            counts: MemberCounts::default(),
            lost: 0,
            next_index: 0,
            stop: None,
            task: None,
            created_ms: cx.now_ms,
            ended_ms: None,
            used_ms: cx.now_ms,
            check_ms: None,
            dead_dependents: Vec::new(),
            is_map: false,
            merge_digest: None,
            returning: Default::default(),
            merge: None,
            canceller: None,
        });
        queues.item_groups.set_check(slot, Some(cx.after(keep_ms)), cx);
        group_reply(queues, slot, cx)
    }
}

impl ChangeItemGroup {
    pub(in crate::queue) fn apply(&self, queues: &mut Queues, limiter: &mut Limiter, cx: &mut Context) -> Reply {
        let (slot, group) = queues.item_groups.find(&self.key_values)?;
        check(queues, group, self.change)?;
        cx.next_revision();
        if !matches!(self.change, GroupChange::Seal { .. }) {
            queues.item_groups.end_check_of_canceller(slot, cx);
        }
        let group = queues.item_groups.get_mut(slot);
        group.used_ms = cx.now_ms;

        match self.change {
            GroupChange::Seal { .. } => group.is_sealed = true,
            GroupChange::Cancel if group.state().has_ended() => cancel_merge(queues, slot, limiter, cx),
            GroupChange::Cancel => {
                group.stop = Some(Stop::Requested);
                queues.item_groups.set_task(slot, Some(Task::Cancel(0)), cx);
                cancel_merge(queues, slot, limiter, cx);
            }
            GroupChange::Retry => {
                (group.stop, group.ended_ms) = (None, None);
                queues.item_groups.set_task(slot, Some(Task::RETRY), cx);
                return_merge(queues, slot, limiter, cx);
                redrive_dependents(queues, slot, limiter, cx);
            }
            GroupChange::Delete => {
                begin_group_deletion(queues, slot, cx);
                let reply = group_reply(queues, slot, cx);
                continue_group_task(queues, slot, limiter, cx);
                return reply;
            }
        }
        continue_group_task(queues, slot, limiter, cx);
        end_group_if_complete(queues, slot, cx);
        group_reply(queues, slot, cx)
    }
}

fn group_reply(queues: &Queues, slot: Slot<ItemGroup>, cx: &Context) -> Reply {
    Ok(Outcome::ItemGroup(group_view(queues, queues.item_groups.get(slot), cx.now_ms)).into())
}

fn check(queues: &Queues, group: &ItemGroup, change: GroupChange) -> Result<(), Error> {
    let counts = group.counts;
    match change {
        GroupChange::Seal { total: Some(total) } if total != counts.total => Err(validate::out_of_bounds(
            "total",
            format!(
                "{}, which is how many items the group has; correct the total, or add any missing items",
                counts.total
            ),
        )),
        GroupChange::Retry if group.state() == ItemGroupState::Cancelling => {
            Err(group.refuse(GroupConflict::Cancelling))
        }
        GroupChange::Retry if group.lost > 0 => Err(group.refuse(GroupConflict::MembersLost(group.lost))),
        GroupChange::Retry if has_lost_merge(queues, group) => Err(group.refuse(GroupConflict::MergeLost)),
        GroupChange::Delete if counts.pending() > 0 => Err(group.refuse(GroupConflict::Unfinished(counts.pending()))),
        _ => Ok(()),
    }
}
