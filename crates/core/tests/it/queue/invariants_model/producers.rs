//! Enqueues, sources and schedules, and the promises of their replies.

use std::collections::BTreeSet;

use willow_core::queue::{
    AddDueItem, After, DeleteSchedule, Enqueue, Enqueued, Error, GetSchedule, How, IfMissed, ItemSource, ItemState,
    ItemView, Member, NewItem, Other, PauseSchedule, Period, ResolveSources, SetSchedule, SomeItemOptions,
    SourceStatus, Timetable, Timing,
};
use willow_model::Id;

use super::{
    features::Feature,
    ops::{Channel, Deduplication, LEASE_MS, New, TOKENS},
    state::{Checked, Known, Model, QUEUES, ensure, group_name, is_queued, may_wait, pick, selector, uses_capacity},
};
use crate::support::queue::item;

/// The period of `once_per`.
const PERIOD_MS: u64 = 3000;
/// The time between two due times of a schedule.
const INTERVAL_MS: u64 = 200;

impl Model {
    fn new_item(&mut self, new: &New) -> NewItem {
        let (event, now_ms) = (self.next_event(), self.now_ms());
        let queue = new.channel.queue ^ usize::from(new.is_across);
        let (added, name) = (&self.queues[queue].added, QUEUES[queue]);
        let after = new.after.and_then(|back| added.iter().rev().nth(back)).copied();
        let after = after.map(|id| if new.is_across { Other::ItemIn(name.into(), id) } else { Other::Item(id) });
        let behind = new.behind.map(|number| Channel { queue, number }.key_values());
        let behind =
            behind.map(|of| if new.is_across { Other::ChannelIn(name.into(), of) } else { Other::Channel(of) });
        let others: Vec<Other> =
            after.into_iter().chain(behind).chain(new.after_group.map(group_name).map(Other::Group)).collect();
        let after = (!others.is_empty()).then_some(After {
            others,
            ignores_failures: new.ignores_failures,
            ended: Vec::new(),
            within: None,
        });
        let start_ms = now_ms - now_ms % PERIOD_MS;
        NewItem {
            options: SomeItemOptions {
                updatable: Some(new.updatable),
                in_order: Some(new.in_order),
                lease_ms: Some(LEASE_MS),
                max_attempts: Some(Some(new.max_attempts)),
                weight: Some(new.weight),
                priority: Some(new.priority),
                max_runtime_ms: new.max_runtime_ms,
                ..SomeItemOptions::default()
            },
            delay_ms: new.delay_ms,
            costs: (new.tokens > 0).then_some((TOKENS, new.tokens)).into_iter().collect(),
            member: new.group.map(|group| Member { group: group_name(group), index: None }.into()),
            expires_in_ms: new.expires_in_ms,
            timing: Some(
                Timing { after, postpone_max_ms: new.postpone_max_ms, due_ms: None, newest_known: None }.into(),
            ),
            idempotency_key: new.deduplication.map(|deduplication| match deduplication {
                Deduplication::Key(key) => key.to_string().into(),
                Deduplication::OncePerPeriod => Period { start_ms, end_ms: start_ms + PERIOD_MS }.idempotency_key(),
            }),
            source: new.source_age_ms.map(|age_ms| {
                ItemSource { id: Some(event), created_ms: Some(now_ms - age_ms), ..ItemSource::new("s", event) }.into()
            }),
            ..item(&format!("pool=p c={}", new.channel.number), &event.to_string())
        }
    }

    pub(super) fn enqueue(&mut self, batch: &[New]) -> Checked {
        let batch: Vec<(New, NewItem)> = batch.iter().map(|new| (new.clone(), self.new_item(new))).collect();
        let is_recognizable = |(new, _): &&(New, NewItem)| new.deduplication.is_some() || new.source_age_ms.is_some();
        self.sent.extend(batch.iter().filter(is_recognizable).cloned());
        self.send(&batch)
    }

    pub(super) fn resend(&mut self, at: usize) -> Checked {
        let Some(request) = pick(&self.sent, at).cloned() else { return Ok(()) };
        self.send(&[request])
    }

    fn send(&mut self, batch: &[(New, NewItem)]) -> Checked {
        let items = batch.iter().map(|(_, item)| item.clone()).collect();
        let replies = self.bench.logged.call(Enqueue { queue: selector(batch[0].0.channel.queue), items });
        // The channels with a refused item that has a source, that is in strict order, and of any kind.
        let (mut blocked, mut broken, mut refused) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for (at, ((new, item), reply)) in batch.iter().zip(replies).enumerate() {
            let is_blocked = blocked.contains(&new.channel)
                || (new.in_order && broken.contains(&new.channel))
                || new.behind.is_some_and(|number| refused.contains(&Channel { number, ..new.channel }));
            ensure!(is_blocked == (reply == Err(Error::EarlierItemRefused)), "sources: item {at} got {reply:?}");
            if !matches!(reply, Ok(_) | Err(Error::AlreadyAdded { .. })) {
                blocked.extend(item.source.is_some().then_some(new.channel));
                broken.extend(new.in_order.then_some(new.channel));
                refused.insert(new.channel);
            }
            if is_blocked || self.is_resent(new, item, &reply)? || self.is_duplicate(new, item, &reply)? {
                continue;
            }
            if at == 0 {
                self.check_bytes(new.channel, item.data.len() as u64, reply.as_ref().map(|added| added.how))?;
                self.check_backlog(new.channel, reply.as_ref().map(|added| added.how))?;
            }
            self.check_drain(new.channel, reply.as_ref().err())?;
            if let Ok(Enqueued { item: id, how, waits_for, max_weight, .. }) = reply {
                self.accept(id, how, (new, item), at == 0)?;
                let waits_for_group = new.after_group.is_some_and(|group| !self.groups[group].has_ended);
                let dependent = waits_for.filter(|count| *count > waits_for_group.into()).map(|_| id);
                self.mark(Feature::FanIn, waits_for_group.then_some(id));
                self.mark(Feature::Dependency, dependent);
                self.mark(Feature::CrossQueue, dependent.filter(|_| new.is_across));
                new.group.map_or(Ok(()), |group| self.add_member(group, id))?;
                self.mark(Feature::Weight, max_weight.map(|_| id));
            }
        }
        Ok(())
    }

    /// Whether the source has passed the position of the item. Otherwise, an accepted item advances the source.
    fn is_resent(&mut self, new: &New, item: &NewItem, reply: &Result<Enqueued, Error>) -> Result<bool, String> {
        let Some(position) = item.source.as_ref().map(|source| source.position) else { return Ok(false) };
        let queue = &mut self.queues[new.channel.queue];
        let (last, receipt) = (queue.position, queue.receipts.get(&position).copied());
        if position > last {
            let is_passed = matches!(reply, Err(Error::AlreadyAdded { .. } | Error::PositionPassed { .. }));
            ensure!(!is_passed, "sources: {position} is after {last}, and got {reply:?}");
            if let Ok(added) = reply {
                queue.position = position;
                queue.receipts.insert(position, added.item);
            }
            return Ok(false);
        }
        let expected = if receipt.is_some() { Error::AlreadyAdded { last } } else { Error::PositionPassed { last } };
        ensure!(reply.as_ref() == Err(&expected), "sources: {position} got {reply:?} instead of {expected:?}");
        self.mark_unless_gone(Feature::Source, receipt);
        Ok(true)
    }

    /// Whether an earlier item has the idempotency key or the period. Otherwise, an accepted item gets it.
    fn is_duplicate(&mut self, new: &New, item: &NewItem, reply: &Result<Enqueued, Error>) -> Result<bool, String> {
        let Some(key) = item.idempotency_key.clone() else { return Ok(false) };
        let (is_period, number) = (new.deduplication == Some(Deduplication::OncePerPeriod), new.channel.number);
        let (keys, key) = (&mut self.queues[new.channel.queue].keys, (key, is_period.then_some(number)));
        let Some((first, first_number, data)) = keys.get(&key).cloned() else {
            keys.extend(reply.iter().map(|added| (key.clone(), (added.item, number, item.data.clone()))));
            return Ok(false);
        };
        let is_same = is_period || (first_number == number && data == item.data);
        let is_outside = new.group.is_some_and(|group| !self.groups[group].members.contains(&first));
        let is_right = match reply {
            Err(Error::OutOfBounds { .. }) => is_outside,
            Ok(added) => is_same && !is_outside && (added.item, added.how) == (first, How::Duplicate),
            Err(Error::IdempotencyKeyReused { item }) => !is_same && *item == first,
            Err(_) => false,
        };
        ensure!(is_right, "deduplication: {key:?} belongs to {first}, and got {reply:?}");
        self.mark_unless_gone(if is_period { Feature::OncePer } else { Feature::IdempotencyKey }, Some(first));
        Ok(true)
    }

    /// A reply about an item that has long ended is no effect on that item.
    fn mark_unless_gone(&mut self, feature: Feature, item: Option<Id>) {
        self.mark(feature, item.filter(|item| !self.known[item].is_gone));
    }

    fn check_bytes(&self, channel: Channel, bytes: u64, reply: Result<How, &Error>) -> Checked {
        let of_queue = self.seen.iter().filter(|item| self.channel_of(item).queue == channel.queue);
        let stored = of_queue.map(|item| item.data_bytes).sum::<u64>() + self.bytes_of_finished_members(channel.queue);
        let exceeds = self.queues[channel.queue].max_bytes.is_some_and(|max| stored + bytes > max);
        let is_right = match reply {
            Ok(How::Created) => !exceeds,
            Err(Error::QueueBytesFull { data_bytes, .. }) => exceeds && *data_bytes == stored,
            _ => true,
        };
        ensure!(is_right, "backlog: {channel:?} got {reply:?} for {bytes} bytes beside {stored}");
        Ok(())
    }

    fn check_backlog(&mut self, channel: Channel, reply: Result<How, &Error>) -> Checked {
        let backlog = self.ids(|item, of| of.number == channel.number && is_queued(item));
        let stored = self.ids(|item, of| of.queue == channel.queue && item.state != ItemState::Dead);
        let is_backlog_full = backlog.len() as u64 >= self.limits.backlog;
        let is_queue_full = self.queues[channel.queue].max_items.is_some_and(|max| stored.len() as u64 >= max);
        let (is_right, counted) = match reply {
            Ok(How::Created) => (!is_backlog_full && !is_queue_full, vec![]),
            Err(Error::BacklogFull { .. }) => (is_backlog_full && self.replaceable(channel).is_none(), backlog),
            Err(Error::QueueFull { .. }) => (is_queue_full && self.replaceable(channel).is_none(), stored),
            _ => return Ok(()),
        };
        ensure!(is_right, "backlog: {channel:?} got {reply:?}");
        self.mark(Feature::Backlog, counted);
        Ok(())
    }

    fn check_drain(&mut self, channel: Channel, refusal: Option<&Error>) -> Checked {
        let is_draining = self.queues[channel.queue].draining.contains(&channel.number);
        ensure!(is_draining == (refusal == Some(&Error::Draining)), "drain: {channel:?} got {refusal:?}");
        self.mark(Feature::Drain, self.ids(|item, of| is_draining && of == channel && item.state != ItemState::Dead));
        Ok(())
    }

    /// The waiting item that gets the data of the next enqueue.
    fn replaceable(&self, channel: Channel) -> Option<&ItemView> {
        self.items_of(channel).find(|item| is_queued(item) && item.options.updatable)
    }

    /// Notes an item that was created or updated. For the first of a request, the last step shows the queue before it.
    fn accept(&mut self, id: Id, how: How, (new, item): (&New, &NewItem), is_first: bool) -> Checked {
        let replaced = self.replaceable(new.channel).map(|view| view.id);
        ensure!(how != How::Duplicate, "deduplication: {id} is a duplicate of nothing");
        ensure!(
            !is_first || replaced == (how == How::Updated).then_some(id),
            "updates: {id} was {how:?}, not {replaced:?}"
        );
        let (version, now_ms) = (self.next_event(), self.now_ms());
        let created_ms = item.source.as_ref().and_then(|source| source.created_ms).unwrap_or(now_ms);
        let mut due_ms = now_ms.max(created_ms + new.delay_ms);
        let is_delayed = due_ms > now_ms;
        if how == How::Updated {
            self.updated.take_if(|(updated, ..)| *updated == id);
            due_ms = if is_first { self.expect_update(id, new, due_ms) } else { 0 };
        }
        // It inherits the due time of an older version that returns.
        let may_inherit = self.items_of(new.channel).any(|other| uses_capacity(other) && other.options.updatable);
        let needs = self.needs_of(id, new, item);
        let before = self.known.remove(&id);
        let known = Known {
            channel: new.channel,
            updatable: new.updatable || before.is_some(),
            weight: new.weight.into(),
            tokens: new.tokens,
            max_runtime_ms: new.max_runtime_ms,
            checkpoint: None,
            needs_group: new.after_group.map(|group| (group, new.ignores_failures)),
            data: item.data.clone(),
            version,
            strict_since: new.in_order.then(|| before.as_ref().and_then(|known| known.strict_since).unwrap_or(version)),
            needs,
            due_ms: if may_inherit { 0 } else { due_ms },
            expires_ms: new.expires_in_ms.map(|ms| now_ms.max(created_ms + ms)),
            next_attempt: 1,
            has_succeeded: before.as_ref().is_some_and(|known| known.has_succeeded),
            is_cancelled: false,
            is_retried: false,
            result: None,
            is_gone: false,
            may_return: false,
            effects: before.map(|known| known.effects).unwrap_or_default(),
        };
        self.known.insert(id, known);
        self.queues[new.channel.queue].added.push(id);
        self.mark(Feature::Update, (how == How::Updated).then_some(id));
        self.mark(Feature::Delay, (is_delayed && due_ms > now_ms).then_some(id));
        Ok(())
    }

    fn needs_of(&self, id: Id, new: &New, item: &NewItem) -> Vec<Id> {
        let named = item.timing.iter().filter_map(|timing| timing.after.as_ref()).flat_map(|after| &after.others);
        let items = named.flat_map(|other| match other {
            Other::Item(other) | Other::ItemIn(_, other) => vec![*other],
            Other::Group(_) => vec![],
            Other::Channel(_) | Other::ChannelIn(..) => {
                self.ids(|_, of| (of.queue != new.channel.queue) == new.is_across && Some(of.number) == new.behind)
            }
        });
        items.filter(|other| *other != id && !new.ignores_failures).collect()
    }

    /// Newer data never lowers the priority, and postpones an item only if it is debounced. Returns when the item is due now.
    fn expect_update(&mut self, id: Id, new: &New, new_due_ms: u64) -> u64 {
        let (old, now_ms) = (self.view(id).expect("it was waiting"), self.now_ms());
        // While an item waits for others, reads do not show its due time. The model then has only a lower bound.
        let is_shown = !may_wait(old);
        let old_due_ms =
            if is_shown { now_ms + old.due_in_ms.unwrap_or(0) } else { self.known[&id].due_ms.max(now_ms) };
        let latest_ms = new.postpone_max_ms.map_or(0, |ms| now_ms - old.age_ms + ms);
        let is_debounced = old.state == ItemState::Delayed && new_due_ms > now_ms && latest_ms > now_ms;
        let due_ms = new_due_ms.min(if is_debounced { latest_ms } else { old_due_ms });
        self.updated = is_shown.then(|| (id, due_ms, old.options.priority.max(new.priority)));
        self.mark(Feature::Debounce, (is_debounced && due_ms > old_due_ms).then_some(id));
        due_ms
    }

    pub(super) fn resolve(&mut self, at: usize) -> Checked {
        let of_sources = self.sent.iter().filter_map(|(new, item)| Some((new.channel.queue, item.source.clone()?)));
        let Some((number, source)) = pick(of_sources, at) else { return Ok(()) };
        let queue = &mut self.queues[number];
        queue.position = queue.position.max(source.position);
        let receipt = queue.receipts.get(&source.position).copied();
        let status = if receipt.is_some() { SourceStatus::Added } else { SourceStatus::NotAdded };
        let reply = self.bench.logged.call(ResolveSources { queue: selector(number), items: vec![*source] })[0];
        ensure!((reply.status, reply.last) == (status, queue.position), "sources: {reply:?} instead of {status:?}");
        self.mark_unless_gone(Feature::Source, receipt);
        Ok(())
    }

    /// The timetable is always the same, so a schedule that is replaced keeps its due time.
    pub(super) fn set_schedule(&mut self, new: &New) {
        let (item, now_ms) = (self.new_item(new), self.now_ms());
        let schedules = &mut self.queues[new.channel.queue].schedules;
        let due_ms = schedules.get(&new.channel.number).map_or(now_ms, |(.., due_ms)| *due_ms);
        schedules.insert(new.channel.number, (new.clone(), item.clone(), due_ms));
        let timetable = Timetable {
            cron: vec!["* * * * *".into()],
            time_zone: "UTC".into(),
            if_missed: IfMissed::AddOne,
            if_overlapping: Default::default(),
        };
        self.bench.logged.call(SetSchedule {
            queue: selector(new.channel.queue),
            item,
            timetable,
            due_ms: Some(now_ms),
        });
    }

    pub(super) fn pause_schedule(&mut self, channel: Channel, is_paused: bool) {
        let reply = self.bench.apply(PauseSchedule {
            queue: selector(channel.queue),
            key_values: channel.key_values(),
            is_paused,
        });
        let paused = &mut self.queues[channel.queue].paused_schedules;
        paused.remove(&channel.number);
        paused.extend((is_paused && reply.is_ok()).then_some(channel.number));
    }

    pub(super) fn delete_schedule(&mut self, channel: Channel) -> Checked {
        self.queues[channel.queue].paused_schedules.remove(&channel.number);
        let existed = self.queues[channel.queue].schedules.remove(&channel.number).is_some();
        let reply =
            self.bench.apply(DeleteSchedule { queue: selector(channel.queue), key_values: channel.key_values() });
        ensure!(reply.is_ok() == existed, "schedules: deleting that of {channel:?} got {reply:?}");
        Ok(())
    }

    /// Fires the schedule that has been due for longest.
    pub(super) fn fire(&mut self, is_skipped: bool) -> Checked {
        let now_ms = self.now_ms();
        let mut expected = BTreeSet::new();
        for queue in 0..QUEUES.len() {
            let due = self.queues[queue].schedules.values().filter(|(.., due_ms)| *due_ms <= now_ms);
            expected.extend(due.map(|(new, _, due_ms)| (*due_ms, new.channel.id(), new.channel)));
        }
        let (mut due, _) = self.bench.logged.machine.due_schedules(now_ms, self.bench.logged.space, 100);
        due.sort_by_key(|due| (due.due_ms, due.channel));
        let is_right =
            due.iter().map(|due| (due.due_ms, due.channel)).eq(expected.iter().map(|(ms, id, _)| (*ms, *id)));
        ensure!(is_right, "schedules: {due:?} are due instead of {expected:?}");
        let Some((due_ms, id, channel)) = expected.pop_first() else { return Ok(()) };
        let (queue, next_ms) = (selector(channel.queue), now_ms + INTERVAL_MS);
        let (read, revision) =
            (GetSchedule { queue: queue.clone(), key_values: channel.key_values() }, due[0].revision);
        let command = AddDueItem { queue, channel: id, revision, due_ms, next_ms: Some(next_ms), is_skipped };
        self.fired.push(command.clone());
        self.bench.logged.call(command);
        let schedule = self.queues[channel.queue].schedules.get_mut(&channel.number).expect("it is due");
        schedule.2 = next_ms;
        let (new, item, _) = schedule.clone();
        if self.queues[channel.queue].paused_schedules.contains(&channel.number) {
            // An item would be unknown to the model, which the step then reports.
            return Ok(());
        }
        let last = self.bench.logged.look(&read).last.filter(|last| last.due_ms == due_ms);
        ensure!(last.as_ref().is_some_and(|last| last.added.is_none() == is_skipped), "schedules: it shows {last:?}");
        let Some(added) = last.and_then(|last| last.added) else { return Ok(()) };
        let how = |id: &Id| if self.known.contains_key(id) { How::Updated } else { How::Created };
        let added = added.map(|id| (id, how(&id)));
        self.check_backlog(channel, added.as_ref().map(|(_, how)| *how))?;
        self.check_drain(channel, added.as_ref().err())?;
        if let Ok((id, how)) = added {
            self.accept(id, how, (&new, &item), true)?;
            self.mark(Feature::Schedule, [id]);
        }
        Ok(())
    }

    pub(super) fn refire(&mut self, at: usize) -> Checked {
        let Some(command) = pick(&self.fired, at).cloned() else { return Ok(()) };
        self.bench.logged.call(command.clone());
        let is_same = self.read_items().iter().map(|item| item.revision).eq(self.seen.iter().map(|item| item.revision));
        ensure!(is_same, "schedules: {command:?} has fired twice");
        Ok(())
    }
}
