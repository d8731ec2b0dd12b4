//! Reads item groups, and the results of their members.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use willow_model::{Id, KeyValues, ValueRef, fields};
use willow_query::Query;

use super::rows::ItemGroup;
use crate::{
    answer::{Answer, Answered, Lookup, Step},
    limits,
    paging::{
        Listing, PageRead, Shown,
        scanned_rows::{ScannedRow, ScannedRows},
    },
    payload::Blob,
    queue::{
        GroupConflict, ItemState, Queues, WorkResult,
        reads::{
            finished_items::or_ordered_by,
            view::{named_dependents, state_of},
        },
        validate,
    },
    table::Slot,
    types::item_group::ItemGroupView,
};

/// The cost of looking at a member, in rows.
const MEMBER_ROWS: usize = 5;

/// Reads an item group, in constant time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetItemGroup {
    /// Its key values.
    pub key_values: KeyValues,
    /// How long to wait for its end, in ms.
    pub wait_ms: u64,
}

declare_read! {
    GetItemGroup as it;
    since: Feature::ItemGroups.since(),
    queue: None,
    with_isolated: false,
    route: ReadRoute::Resource(("item group", &it.key_values)),
}

/// Reads a page of the item groups. Without another order, the newest come first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryItemGroups {
    /// The query.
    pub query: Query,
}

declare_read! {
    QueryItemGroups as it;
    since: Feature::ItemGroups.since(),
    queue: None,
    with_isolated: false,
    route: ReadRoute::Page,
}

/// Reads a page of a group's members, in the order of their indexes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetGroupResults {
    /// The key values of the group.
    pub key_values: KeyValues,
    /// The smallest index.
    pub from: u32,
    /// The most members, up to [`limits::BATCH_ITEMS`]. With large results, a page has fewer.
    pub limit: u32,
    /// Only members that have ended in this way.
    pub result: Option<WorkResult>,
}

declare_read! {
    GetGroupResults as it;
    since: Feature::ItemGroups.since(),
    queue: None,
    with_isolated: false,
    route: ReadRoute::Resource(("item group", &it.key_values)),
}

/// The answer to [`GetGroupResults`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupResults {
    /// The members.
    pub members: Vec<MemberView>,
    /// The index at which the next page starts.
    pub next: Option<u32>,
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberView {
    /// Its index.
    pub index: u32,
    /// The name of its queue.
    pub queue: Box<str>,
    /// Its id.
    pub item: Id,
    /// Its key values.
    pub key_values: KeyValues,
    /// How it has ended, or else its state.
    pub result: Result<WorkResult, ItemState>,
    /// What it has returned: JSON.
    pub output: Option<Blob>,
    /// Why it last failed, unless it has succeeded since.
    pub reason: Option<Box<str>>,
}

impl ItemGroup {
    pub(in crate::queue) fn view(&self, dependents: Vec<(Box<str>, Id)>, now_ms: u64) -> ItemGroupView {
        ItemGroupView {
            id: self.id,
            key_values: self.key_values.clone(),
            state: self.state(),
            is_sealed: self.is_sealed,
            on_failure: self.on_failure,
            keep_ms: self.keep_ms,
            counts: self.counts,
            age_ms: now_ms.saturating_sub(self.created_ms),
            ended_ago_ms: self.ended_ms.map(|ended_ms| now_ms.saturating_sub(ended_ms)),
            dependents,
            merge: self.merge.clone(),
        }
    }
}

pub(super) fn group_view(queues: &Queues, group: &ItemGroup, now_ms: u64) -> ItemGroupView {
    group.view(named_dependents(queues, group.id), now_ms)
}

fn member_view(queues: &Queues, index: u32, id: Id) -> MemberView {
    let (queue, key_values, item) = queues.find_anywhere(id).expect("a member is an item or a finished item");
    let ending = queues.finished.rows().by_key(&id).map(|row| &row.ending);
    let result = ending.map(|ending| ending.result).ok_or_else(|| state_of(item));
    MemberView {
        index,
        queue: queues.queue_row(queue).name.clone(),
        item: id,
        key_values: key_values.clone(),
        result,
        output: ending.and_then(|ending| ending.output.clone()),
        reason: item.rare.reason.clone().filter(|_| result != Ok(WorkResult::Done)),
    }
}

impl Answer for GetItemGroup {
    type Input<'a> = &'a Queues;
    type Reply = ItemGroupView;
    type Progress = ();

    fn answer(&self, (): &mut (), queues: &Queues, lookup: Lookup<'_>) -> Answered<ItemGroupView> {
        let (_, group) = queues.item_groups.find(&self.key_values)?;
        if !group.state().has_ended() && self.wait_ms > 0 && !lookup.waits_no_longer {
            return Ok(Step::Wait { ms: self.wait_ms });
        }
        Ok(Step::Done(group_view(queues, group, lookup.now_ms)))
    }
}

impl Answer for GetGroupResults {
    type Input<'a> = &'a Queues;
    type Reply = GroupResults;
    /// The page so far, and its bytes.
    type Progress = (GroupResults, usize);

    fn answer(
        &self,
        (page, bytes): &mut Self::Progress,
        queues: &Queues,
        lookup: Lookup<'_>,
    ) -> Answered<GroupResults> {
        validate::batch("limit", self.limit as usize)?;
        let (slot, group) = queues.item_groups.find(&self.key_values)?;
        if group.lost > 0 {
            return Err(group.refuse(GroupConflict::MembersLost(group.lost)).into());
        }
        for (read, (index, item)) in
            queues.item_groups.members_from(slot, page.next.take().unwrap_or(self.from)).enumerate()
        {
            if read * MEMBER_ROWS > lookup.rows {
                page.next = Some(index);
                return Ok(Step::Continue);
            }
            let member = member_view(queues, index, item);
            if self.result.is_some_and(|wanted| member.result != Ok(wanted)) {
                continue;
            }
            if page.members.len() >= self.limit as usize || *bytes >= limits::PAGE_BYTES {
                page.next = Some(index);
                break;
            }
            *bytes += member.key_values.as_bytes().len() + member.output.as_ref().map_or(0, Blob::size);
            page.members.push(member);
        }
        Ok(Step::Done(std::mem::take(page)))
    }
}

impl QueryItemGroups {
    /// The query, with the default order if it has none.
    #[must_use]
    pub fn ordered(&self) -> Cow<'_, Query> {
        or_ordered_by(&self.query, "age_ms")
    }
}

impl Answer for QueryItemGroups {
    type Input<'a> = &'a Queues;
    type Reply = Listing<ItemGroupView>;
    type Progress = PageRead<ItemGroupView>;

    fn answer(&self, page: &mut Self::Progress, queues: &Queues, lookup: Lookup<'_>) -> Answered<Self::Reply> {
        let table = &queues.item_groups.rows;
        let rows = |number, now_ms| Some(Listed { queues, group: table.get(Slot::at(number))?, now_ms });
        ScannedRows { scope: b"item groups", end: table.end().index(), rows, cost: |_| 1 }.read(
            &self.ordered(),
            page,
            lookup,
        )
    }
}

impl Shown for ItemGroupView {
    fn bytes(&self) -> usize {
        self.key_values.as_bytes().len()
    }
}

struct Listed<'a> {
    queues: &'a Queues,
    group: &'a ItemGroup,
    now_ms: u64,
}

impl ScannedRow for Listed<'_> {
    type View = ItemGroupView;

    fn id(&self) -> Id {
        self.group.id
    }

    fn key_values(&self) -> Cow<'_, KeyValues> {
        Cow::Borrowed(&self.group.key_values)
    }

    fn value(&self, key: &str) -> Option<ValueRef<'_>> {
        let counts = self.group.counts;
        Some(match fields::field(key) {
            None => self.group.key_values.get(key)?,
            Some("state") => ValueRef::String(self.group.state().as_str()),
            Some("total") => ValueRef::U32(counts.total),
            Some("pending") => ValueRef::U32(counts.pending()),
            Some("done") => ValueRef::U32(counts.done),
            Some("failed") => ValueRef::U32(counts.failed),
            Some("cancelled") => ValueRef::U32(counts.cancelled),
            Some("age_ms") => ValueRef::U64(self.now_ms.saturating_sub(self.group.created_ms)),
            Some(_) => return None,
        })
    }

    fn view(&self) -> ItemGroupView {
        group_view(self.queues, self.group, self.now_ms)
    }
}
