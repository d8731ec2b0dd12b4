//! Adds the members of a map, and its merge with the last of them. A repeat adds only what is missing.

use serde::{Deserialize, Serialize};
use willow_model::{Key, KeyValues, Origin, limits::GROUP_ITEMS};

use super::enqueue::{Enqueue, enqueue_one};
use crate::{
    Context, Feature, Reply,
    access::Reach,
    ids::Selector,
    limiter::Limiter,
    partition_map::ValueHash,
    queue::{
        ChangeItemGroup, CreateItemGroup, Error, GroupChange, GroupConflict, Queues,
        item_groups::merges::{merge_of, set_merge, unsealed_merge},
        validate,
    },
    types::{
        item::{After, NewItem, Other, Timing},
        item_group::Member,
        partition::PartitionError,
        queue_outcome::Outcome,
        task::TASK_KEY,
    },
};

/// Adds some members of a map. It creates the group with the first ones, and seals it with the last.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EnqueueMap {
    /// The queue of the members.
    pub queue: Selector,
    /// The group.
    pub group: CreateItemGroup,
    /// Up to [`crate::limits::BATCH_ITEMS`] members.
    pub items: Vec<NewItem>,
    /// The index of the first of them.
    pub first_index: u32,
    /// The number of all members.
    pub total: u32,
    /// The item that gets their results, and its queue.
    pub merge: Option<Box<(Selector, NewItem)>>,
    /// The grants of a restricted caller. They must cover a first run under another name of the task.
    #[serde(rename = "+23 within")]
    pub within: Option<Reach>,
}

declare! {
    EnqueueMap as it;
    since: Feature::Declarations.since(),
    cost: ApplyCost::units(it.items.len() + 2),
    new_keys: it.new_items().map(|item| &item.key_values).chain([&it.group.key_values]),
    growth: Growth::Grows,
    payloads: Payloads::Items,
    retry: Retry::Always,
    may_grant: false,
    may_wait: false,
    queue: None,
    route: RouteBy::Custom(Some(("item group", &it.group.key_values))),
    if_match: None,
    journal: None,
}

impl EnqueueMap {
    fn new_items(&self) -> impl Iterator<Item = &NewItem> {
        self.items.iter().chain(self.merge.as_ref().map(|merge| &merge.1))
    }

    /// The same map without what may differ in a retry.
    pub(crate) fn without_times_and_traces(mut self) -> Self {
        for item in self.items.iter_mut().chain(self.merge.as_mut().map(|merge| &mut merge.1)) {
            item.forget_period();
            item.trace = None;
        }
        self
    }

    /// The same map in a partitioned space: its group gets the value that all its items have.
    ///
    /// # Errors
    /// If an item lacks the key, or has another value.
    pub fn with_partition_key(&self, key: &Key) -> Result<Self, PartitionError> {
        let keys = &self.group.key_values;
        let mut value = keys.get(key);
        for NewItem { key_values, .. } in self.new_items() {
            let own = key_values.get(key).ok_or_else(|| PartitionError::key_missing(key, "item", key_values))?;
            if *value.get_or_insert(own) != own {
                return Err(PartitionError::across_values(key, "all jobs of a map and its merge"));
            }
        }
        // An empty map can be anywhere.
        let value = value.map_or_else(|| "".into(), |value| value.to_value());
        let others = keys.iter().filter(|(other, _)| *other != key.as_str()).map(|(key, it)| (key, it.to_value()));
        let key_values = KeyValues::collect(Origin::User, others.chain([(key.as_str(), value)]))
            .map_err(|_too_many| PartitionError::key_missing(key, "item group", keys))?;
        Ok(Self { group: CreateItemGroup { key_values, ..self.group }, ..self.clone() })
    }

    /// The key values of its group, if the map was first enqueued under another name of its task.
    fn first_run(&self, queues: &Queues, cx: &Context) -> Option<KeyValues> {
        let (queue, keys) = (queues.find_queue(&self.queue)?, &self.group.key_values);
        // The other name then belongs to any partition.
        let is_partitioned_by_task = cx.value_hash.is_some() && cx.value_hash == keys.get(TASK_KEY).map(ValueHash::of);
        if is_partitioned_by_task || queues.item_groups.find(keys).is_ok() {
            return None;
        }
        let name = &queues.queue_row(queue).name;
        let is_allowed = |keys: &KeyValues| self.within.as_ref().is_none_or(|reach| reach.contains(Some(name), keys));
        let mut others = queues.other_channels(queue, keys).map(|(_, keys)| keys);
        others.find(|keys| queues.item_groups.find(keys).is_ok() && is_allowed(keys))
    }

    /// That of the first run, if only the name or the queue of the merge's task has changed since.
    fn merge_digest(&self, queues: &Queues) -> Option<u64> {
        let (queue, merge) = self.merge.as_deref()?;
        let digest = |queue, keys: &KeyValues| {
            let mut hasher = blake3::Hasher::new();
            for part in [queues.queue_row(queue).name.as_bytes(), keys.as_bytes(), &merge.data] {
                hasher.update(&(part.len() as u64).to_le_bytes()).update(part);
            }
            hasher.finalize().as_bytes().first_chunk().copied().map(u64::from_le_bytes)
        };
        let queue = queues.find_queue(queue)?;
        let own = digest(queue, &merge.key_values);
        let first = queues.item_groups.find(&self.group.key_values).ok().and_then(|(_, group)| group.merge_digest());
        let is_same = |first: &u64| {
            queues.other_channels(queue, &merge.key_values).any(|(queue, keys)| digest(queue, &keys) == Some(*first))
        };
        first.filter(|first| own != Some(*first) && is_same(first)).or(own)
    }

    /// Refuses what would fail only after members have started.
    fn check(&self, queues: &Queues, merge_digest: Option<u64>, cx: &Context) -> Result<(), Error> {
        let own = queues.find_queue(&self.queue).and_then(|queue| queues.queue_row(queue).moved_to);
        if own.is_some() {
            return Err(validate::out_of_bounds(
                "queue",
                "for a map, one that is not isolated; or use the queue's own space",
            ));
        }
        queues.active_queue(&self.queue)?;
        validate::length("items", self.items.len(), crate::limits::BATCH_ITEMS)?;
        let least = u64::from(self.first_index) + self.items.len() as u64;
        validate::range("total", self.total.into(), least, GROUP_ITEMS.into())?;
        if let Some((queue, merge)) = self.merge.as_deref() {
            let defaults = &queues.queue_row(queues.active_queue(queue)?).config.defaults;
            validate::item(merge, cx)?;
            validate::options(&defaults.with(&merge.options), cx.version)?;
        }
        match queues.item_groups.find(&self.group.key_values) {
            Ok((_, group)) => group.check_same_map(self.total, merge_digest),
            Err(error) if self.first_index > 0 => Err(error),
            Err(_) => Ok(()),
        }
    }

    pub(in crate::queue) fn apply(mut self, queues: &mut Queues, limiter: &mut Limiter, cx: &mut Context) -> Reply {
        if let Some(key_values) = self.first_run(queues, cx) {
            self.group.key_values = key_values;
        }
        let merge_digest = self.merge_digest(queues);
        self.check(queues, merge_digest, cx)?;
        let Self { queue, group, mut items, first_index, total, merge, .. } = self;
        let key_values = group.key_values.clone();
        group.apply(queues, cx)?;
        let (slot, _) = queues.item_groups.find(&key_values)?;
        queues.item_groups.mark_as_map(slot, merge_digest);
        for (index, item) in (first_index..).zip(&mut items) {
            item.member = Some(Box::new(Member { group: key_values.clone(), index: Some(index) }));
        }
        let mut results = Vec::new();
        if !items.is_empty()
            && let crate::Outcome::Queue(Outcome::Enqueued(answers)) =
                (Enqueue { queue, items }).apply(queues, limiter, cx)?
        {
            results = answers;
        }
        let view = queues.item_groups.find(&key_values)?.1.view(Vec::new(), cx.now_ms);
        if view.counts.total >= total && results.iter().all(Result::is_ok) {
            let like = merge.as_ref().filter(|_| cx.has(Feature::CurrentJobs));
            let known = merge_of(queues, slot).or_else(|| unsealed_merge(queues, slot, &like?.1));
            match (merge.map(|merge| *merge), known) {
                (Some(_), Some((queue, item))) => set_merge(queues, slot, queue, item, limiter, cx),
                (Some(_), None) if view.is_sealed => {
                    return Err(queues.item_groups.find(&key_values)?.1.refuse(GroupConflict::Sealed).into());
                }
                (Some((queue, item)), None) => {
                    let queue = queues.active_queue(&queue)?;
                    let added = match enqueue_one(queues, queue, after_group(item, &key_values), limiter, cx) {
                        Err(error) if cx.has(Feature::AddedGrants) => {
                            return Ok(Outcome::MergeRefused(Box::new((view, error))).into());
                        }
                        added => added?,
                    };
                    set_merge(queues, slot, queues.queue_row(queue).name.clone(), added.item, limiter, cx);
                }
                (None, _) => {}
            }
            let change = GroupChange::Seal { total: Some(total) };
            ChangeItemGroup { key_values: key_values.clone(), change }.apply(queues, limiter, cx)?;
        }
        let view = queues.item_groups.find(&key_values)?.1.view(Vec::new(), cx.now_ms);
        Ok(Outcome::MapEnqueued(Box::new((view, results))).into())
    }
}

fn after_group(mut merge: NewItem, group: &KeyValues) -> NewItem {
    let after =
        After { others: vec![Other::Group(group.clone())], ignores_failures: false, ended: Vec::new(), within: None };
    let timing = merge.timing.take().map_or_else(Timing::default, |timing| *timing);
    // Another map's merge may have the same key values.
    merge.options.updatable = Some(false);
    NewItem { timing: Some(Box::new(Timing { after: Some(after), ..timing })), ..merge }
}
