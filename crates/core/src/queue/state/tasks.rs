//! Lets jobs follow the declaration of their task. A job gets the settings when it is enqueued, and again before each attempt, so a
//! new declaration costs nothing for the jobs that wait.

use std::sync::Arc;

use willow_model::KeyValues;

use super::{
    items::due,
    rows::{Channel, Item, QueueRow, State},
};
use crate::{
    Context, Feature,
    ids::Selector,
    limiter::{Charge, Costs, Limiter},
    limits,
    queue::{Queues, ROW_CHANGED},
    table::Slot,
    types::{
        item::{Inherited, ItemOptions, JobOptions, NewItem, SomeBackoff, TaskSettings},
        task::{NO_COMPATIBLE_WORKER, TaskInForce, task_of, with_task},
    },
};

/// How long a job waits after a worker of the wrong version had it, in ms: while versions overlap, and otherwise.
const DELAY_IN_ROLLOUT_MS: (u64, u64) = (100, 2_000);
const DELAY_MS: (u64, u64) = (250, 60_000);

impl QueueRow {
    /// The declared task of the jobs with these key values.
    pub(in crate::queue) fn task(&self, key_values: &KeyValues) -> Option<&TaskInForce> {
        self.declared.as_ref()?.tasks.get(task_of(key_values)?)
    }
}

impl JobOptions {
    const fn has_changed_costs(&self) -> bool {
        !self.derived_units.is_empty() || !self.uncounted_costs.is_empty()
    }
}

impl ItemOptions {
    /// Takes the options that the job has not set from `settings`, and else from the `defaults` of its queue.
    pub(in crate::queue) fn inherit(&mut self, settings: &TaskSettings, defaults: &Self) {
        let Inherited { max_attempts, backoff, lease, max_runtime } = self.inherited;
        if max_attempts {
            self.max_attempts = settings.max_attempts.unwrap_or(defaults.max_attempts);
        }
        if backoff {
            self.backoff = defaults.backoff.with(&settings.backoff);
            self.backoff.max_ms = self.backoff.max_ms.max(self.backoff.initial_ms);
        }
        if lease {
            self.lease_ms = settings.lease_ms.unwrap_or(defaults.lease_ms);
        }
        if max_runtime {
            self.max_runtime_ms = settings.max_runtime_ms.or(defaults.max_runtime_ms).filter(|ms| *ms > 0);
        }
    }

    /// Its costs, as its producer has stated them.
    #[must_use]
    pub fn stated_costs(&self) -> Costs {
        let Some(job) = self.job.as_ref().filter(|job| job.has_changed_costs()) else { return self.costs.clone() };
        let own = self.costs.iter().filter(|(unit, _)| !job.derived_units.iter().any(|it| **it == **unit));
        own.chain(job.uncounted_costs.iter()).collect()
    }

    fn derive_costs(&mut self, task: &TaskInForce) {
        if task.costs.is_empty() && task.left_limits.is_empty() && !self.job.iter().any(|job| job.has_changed_costs()) {
            return;
        }
        let stated = self.stated_costs();
        let missing = || task.costs.iter().filter(|cost| stated.get(&cost.unit).is_none());
        let derived = missing().map(|it| (&*it.unit, it.amount_in(&stated).unwrap_or(1)));
        self.costs = stated.iter().filter(|(unit, _)| task.counts(unit)).chain(derived).collect();
        let derived_units: Vec<_> = missing().map(|cost| Arc::clone(&cost.unit)).collect();
        let uncounted_costs: Costs = stated.iter().filter(|(unit, _)| !task.counts(unit)).collect();
        let before =
            self.job.as_ref().map_or((&[][..], &Costs::NONE), |job| (&job.derived_units, &job.uncounted_costs));
        if before != (&derived_units[..], &uncounted_costs) {
            let job = self.job.as_deref().cloned().unwrap_or_default();
            self.job = Some(Arc::new(JobOptions { derived_units, uncounted_costs, ..job }));
        }
    }

    /// For a running job. It keeps the costs with which it has started, so that its report corrects them.
    fn add_missing_costs(&mut self, task: &TaskInForce) {
        let stated = self.stated_costs();
        for cost in &task.costs {
            if self.costs.get(&cost.unit).is_none() {
                let amount = stated.get(&cost.unit).or_else(|| cost.amount_in(&stated)).unwrap_or(1);
                self.costs = self.costs.iter().chain([(&*cost.unit, amount)]).collect();
                Arc::make_mut(self.job.get_or_insert_default()).derived_units.push(Arc::clone(&cost.unit));
            }
        }
    }

    /// Adds what comes from the task of a new item, and its failure handler.
    pub(in crate::queue) fn make_job(&mut self, new: &NewItem, queue: &QueueRow) {
        let (declared, own, defaults) = (new.declared.as_deref(), &new.options, &queue.config.defaults);
        let job = JobOptions {
            fields: declared.and_then(|it| it.fields.clone()),
            schema: declared.and_then(|it| it.schema.clone()),
            defaults: declared.and_then(|it| it.defaults.clone()),
            derived_units: Vec::new(),
            uncounted_costs: Costs::NONE,
            on_failure: new.on_failure.as_deref().cloned(),
            declared_handler: declared.and_then(|it| it.settings.on_failure.clone()),
        };
        self.job = (job != JobOptions::default()).then(|| Arc::new(job));
        if declared.is_none() && task_of(&new.key_values).is_none() {
            return;
        }
        self.inherited = Inherited {
            max_attempts: own.max_attempts.is_none(),
            backoff: own.backoff == SomeBackoff::default(),
            lease: own.lease_ms.is_none(),
            max_runtime: own.max_runtime_ms.is_none(),
        };
        let task = queue.task(&new.key_values);
        if let Some(settings) = task.map(|task| &task.settings).or_else(|| declared.map(|it| &it.settings)) {
            self.backoff = defaults.backoff.with(&settings.backoff).with(&own.backoff);
            self.inherit(settings, defaults);
        }
        task.into_iter().for_each(|task| self.derive_costs(task));
    }

    /// Brings the options of a job up to date with its task.
    pub(in crate::queue) fn follow(&mut self, task: &TaskInForce, defaults: &Self) {
        self.inherit(&task.settings, defaults);
        self.derive_costs(task);
    }
}

impl Queues {
    /// The queues and key values that a job has under the other names of its task, before a deployment or after its rollback.
    pub(in crate::queue) fn other_channels<'a>(
        &'a self,
        queue: Slot<QueueRow>,
        key_values: &'a KeyValues,
    ) -> impl Iterator<Item = (Slot<QueueRow>, KeyValues)> + 'a {
        let names = self.queue_row(queue).task(key_values).into_iter().flat_map(|task| &task.other_names);
        names.filter_map(|(queue, task)| {
            Some((self.active_queue(&Selector::Name(queue.clone())).ok()?, with_task(key_values, task)?))
        })
    }

    fn task_of_item(&self, item: &Item) -> Option<&TaskInForce> {
        let channel = self.channel_row(item.channel);
        self.queue_row(channel.queue).task(&channel.key_values)
    }

    /// The options that an item would start with now, if it has others.
    pub(in crate::queue) fn newer_options(&self, item: &Item) -> Option<ItemOptions> {
        let task = self.directory.declared().first().and_then(|_| self.task_of_item(item))?;
        let mut options = ItemOptions::clone(&item.options);
        options.follow(task, &self.queue_of(item).config.defaults);
        (options != *item.options).then_some(options)
    }

    /// Brings the next item of a channel up to date, before capacity is claimed for it. Returns whether its costs have changed.
    pub(in crate::queue) fn update_next_item(
        &mut self,
        channel: Slot<Channel>,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) -> bool {
        let row = self.channel_row(channel);
        let next = self.queue_row(row.queue).declared.as_ref().and_then(|_| row.next_item(&self.items));
        let Some((slot, options)) = next.and_then(|slot| Some((slot, self.newer_options(self.item_row(slot))?))) else {
            return false;
        };
        cx.work.spend(ROW_CHANGED);
        let has_other_costs = options.costs != self.item_row(slot).options.costs;
        if self.item_row(slot).is_oversized {
            // Its position depends on its costs.
            self.unlink_item(slot, cx);
            self.item_mut(slot).options = Arc::new(options);
            self.link_item(slot, cx);
        } else {
            self.item_mut(slot).options = Arc::new(options);
        }
        if has_other_costs {
            // Its claim in the wait queues of the limits is for the old costs.
            self.waiting_claims.cancel(&mut self.channels, channel);
            self.update_channel(channel, limiter, cx);
        }
        has_other_costs
    }

    /// Gives a running job the costs that new limits of its task count.
    pub(in crate::queue) fn recount_running_job(&mut self, slot: Slot<Item>, limiter: &mut Limiter, cx: &mut Context) {
        let item = self.item_row(slot);
        let Some(task) = self.task_of_item(item) else { return };
        let (mut options, before) = (ItemOptions::clone(&item.options), item.demand());
        if cx.has(Feature::LastingLimits) {
            options.add_missing_costs(task);
        } else {
            options.derive_costs(task);
        }
        if options.costs != before.costs {
            cx.work.spend(2 * ROW_CHANGED);
            let counter = self.counter_of(item.channel);
            self.item_mut(slot).options = Arc::new(options);
            let charge = self.charge_of(slot).filter(|_| cx.has(Feature::LastingLimits));
            let windows = charge.map(|new| {
                let old = Charge { demand: before.clone(), ..new };
                limiter.windows_without_new_units(&counter, &old, &new.demand, cx.now_ms)
            });
            if let (State::InFlight(lease), Some(windows)) = (&mut self.item_mut(slot).state, windows) {
                lease.windows = windows;
            }
            // In this order, its capacity is never free for others.
            limiter.import_claim(&counter, self.item_row(slot).demand(), cx);
            limiter.release_claim(&counter, &before, cx);
        }
    }

    /// Adds the usage in the units that the server has derived from those that the worker has reported.
    pub(in crate::queue) fn with_derived_usage(&self, slot: Slot<Item>, used: &Costs, cx: &Context) -> Costs {
        let costs = self.task_of_item(self.item_row(slot)).into_iter().flat_map(|task| &task.costs);
        let missing = costs.filter(|cost| used.get(&cost.unit).is_none());
        let all: Costs = used.iter().chain(missing.filter_map(|it| Some((&*it.unit, it.amount_in(used)?)))).collect();
        // The task may have left a limit under which the job has started. Its unit ends with the stated one.
        let earlier = self.item_row(slot).options.job.iter().flat_map(|job| &job.derived_units);
        let earlier = earlier.filter(|unit| all.get(unit).is_none() && cx.has(Feature::LastingLimits));
        all.iter().chain(earlier.filter_map(|unit| Some((&**unit, used.get(unit.rsplit_once('/')?.1)?)))).collect()
    }

    /// Whether the input that a worker with this schema rejects may be valid for another version of its task. The prefix of a
    /// schema is its language, and schemas of different languages always differ.
    pub(in crate::queue) fn may_suit_other_version(&self, slot: Slot<Item>, schema: &str) -> bool {
        let item = self.item_row(slot);
        let is_same_language = |other: &str| other.split(':').next() == schema.split(':').next();
        match item.options.job.as_ref().and_then(|job| job.schema.as_deref()) {
            Some(own) if is_same_language(own) && own != schema => true,
            // The results that a merge gets may be of other versions than its producer.
            Some(own) if is_same_language(own) && item.merged_group().is_none() => false,
            _ => {
                let mut live = self.task_of_item(item).into_iter().flat_map(|task| &task.live_schemas);
                live.any(|other| is_same_language(other) && **other != *schema)
            }
        }
    }

    /// Notes why a worker cannot run an item, and returns how long it waits for another one, in ms. A new version ends that wait.
    pub(in crate::queue) fn note_incompatible(&mut self, slot: Slot<Item>, why: &str, cx: &Context) -> u64 {
        let item = self.item_row(slot);
        let is_rollout = self.task_of_item(item).is_some_and(|task| task.live_schemas.len() > 1);
        let (least_ms, most_ms) = if is_rollout { DELAY_IN_ROLLOUT_MS } else { DELAY_MS };
        let delay_ms = (cx.now_ms.saturating_sub(item.enqueued_ms) / 8).clamp(least_ms, most_ms);
        let mut reason = format!("{NO_COMPATIBLE_WORKER}{why}");
        reason.truncate(reason.floor_char_boundary(limits::LABEL_BYTES));
        self.item_mut(slot).rare.to_mut().reason = Some(reason.into());
        delay_ms
    }

    /// A field of the next item of a channel that a worker which has not registered may drop, with that item and its task.
    pub(in crate::queue) fn newer_field(&self, channel: Slot<Channel>) -> Option<(&str, Slot<Item>, &TaskInForce)> {
        let row = self.channel_row(channel);
        let task = self.queue_row(row.queue).task(&row.key_values)?;
        let (common, slot) = (task.common_fields.as_ref()?, row.next_item(&self.items)?);
        let fields = self.item_row(slot).options.job.as_ref()?.fields.as_ref()?;
        Some((fields.iter().find(|field| !common.contains(*field))?, slot, task))
    }

    /// Delays the next item of a channel if it has a [newer field](Self::newer_field). Returns whether it did.
    pub(in crate::queue) fn withhold_newer_job(
        &mut self,
        channel: Slot<Channel>,
        limiter: &mut Limiter,
        cx: &mut Context,
    ) -> bool {
        let Some((newer, slot, task)) = self.newer_field(channel) else { return false };
        let (why, has_workers) = (
            format!("a worker that has not registered may not know the field `{newer}`"),
            !task.live_schemas.is_empty(),
        );
        cx.work.spend(2 * ROW_CHANGED);
        let delay_ms =
            self.note_incompatible(slot, &why, cx).min(if has_workers { DELAY_IN_ROLLOUT_MS.1 } else { u64::MAX });
        self.unlink_item(slot, cx);
        self.item_mut(slot).state = due(delay_ms, cx);
        self.link_item(slot, cx);
        self.waiting_claims.cancel(&mut self.channels, channel);
        self.update_channel(channel, limiter, cx);
        true
    }
}
