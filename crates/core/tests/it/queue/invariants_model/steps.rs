//! Runs operations, and checks the state of the items after each.

use willow_core::{
    LogVersion,
    queue::{Death, GetItemResult, GroupChange, ItemResult, ItemState, ItemView, PauseKind, Settling, WorkResult},
};
use willow_model::{Id, visits};
use willow_query::Filter;

use super::{
    features::Feature,
    flow::FlowOp,
    ops::{CHANNELS, Channel, LimitOp, Op, Take, TakeMode, TakeOrder},
    state::{Checked, Model, QUEUES, Running, ensure, is_queued, may_wait, selector, uses_capacity},
    usage::WINDOW_MS,
};

impl Model {
    /// Runs the operations, and then lets workers finish all items.
    pub(super) fn run(version: LogVersion, ops: &[Op]) -> Result<Self, String> {
        visits::use_small_bounds(true);
        let mut model = Self::new(version);
        ops.iter().try_for_each(|op| model.step(op))?;
        model.finish().map(|()| model)
    }

    pub(super) fn step(&mut self, op: &Op) -> Checked {
        self.act(op)?;
        self.observe()
    }

    fn act(&mut self, op: &Op) -> Checked {
        match *op {
            Op::Enqueue(ref batch) => self.enqueue(batch)?,
            Op::Resend { at } => self.resend(at)?,
            Op::Resolve { at } => self.resolve(at)?,
            Op::SetSchedule(ref new) => self.set_schedule(new),
            Op::DeleteSchedule(channel) => self.delete_schedule(channel)?,
            Op::Fire { is_skipped } => self.fire(is_skipped)?,
            Op::PauseSchedule(channel, is_paused) => self.pause_schedule(channel, is_paused),
            Op::Group(group, change) => self.change_group(group, change)?,
            Op::PauseFor(channel, ms) => self.pause_for(channel, ms),
            Op::Refire { at } => self.refire(at)?,
            Op::Take(take) => {
                self.take(take);
                if take.mode == TakeMode::Lost && !self.delivered.is_empty() {
                    let lost: Vec<_> = self.delivered.iter().map(|(delivery, _)| delivery.clone()).collect();
                    self.observe()?;
                    self.revoke(&lost);
                }
            }
            Op::Settle { at, ref how, ref report, next } => self.settle(at, how, report.as_deref(), next)?,
            Op::Renew => {
                for _ in 0..self.running.len() {
                    // The oldest delivery, which then becomes the newest.
                    let (at, how) = (self.running.len() - 1, Settling::Extend { lease_ms: None, progress: None });
                    self.step(&Op::Settle { at, how, next: None, report: None })?;
                }
            }
            Op::Reschedule { at, to, change } => self.reschedule(at, to, change),
            Op::FrontOfChannel(channel) => self.move_to_front(channel),
            Op::Redrive { queue, channel, ignores_failures } => self.redrive(queue, channel, ignores_failures),
            Op::Correct { at } => self.correct(at),
            Op::Cancel { at } => self.cancel(at),
            Op::Remove(channel, how) => self.remove(channel, how),
            Op::Bury { queue } => self.bury(queue),
            Op::Pause { channel, kind, on } => self.pause(channel, kind, on),
            Op::Taint { channel, by_query, on } => self.taint(channel, by_query, on),
            Op::Settings { queue, max_items, is_forgetful } => self.configure(queue, max_items, is_forgetful),
            Op::Recreate => self.recreate_second_queue(),
            Op::Isolate => self.isolate(),
            Op::NewLeader => self.change_leader(),
            Op::Limits(op) => self.act_on_limits(op)?,
            Op::Pass(ms) => self.bench.logged.pass(ms),
        }
        Ok(())
    }

    /// Lets the machine come to rest, and checks all promises.
    fn observe(&mut self) -> Checked {
        let logged = &mut self.bench.logged;
        logged.finish_jobs();
        while logged.machine.next_deadline_ms().is_some_and(|at_ms| at_ms <= logged.now_ms) {
            logged.pass(0);
            logged.finish_jobs();
        }
        for (waiter, reply) in self.bench.logged.take_resolved() {
            if let Some((take, is_connected)) = self.waiting.remove(&waiter) {
                self.receive(take, reply);
                self.end_batch(take, is_connected)?;
            } else if let Some(channel) = self.limits.waiting.remove(&waiter) {
                self.receive_increment(channel, reply);
            }
        }
        let (items, now_ms) = (self.read_items(), self.now_ms());
        let (before, since_ms) =
            (std::mem::replace(&mut self.seen, items), std::mem::replace(&mut self.seen_ms, now_ms));
        self.queues.iter_mut().for_each(|queue| queue.paused.retain(|_, until_ms| *until_ms > now_ms));
        self.follow_returns();
        self.check_items()?;
        let stopped = self.follow_groups()?;
        self.follow_changes(&before, since_ms)?;
        for (delivery, take) in std::mem::take(&mut self.delivered) {
            self.start(delivery, take, since_ms)?;
        }
        self.follow_batches(since_ms)?;
        self.note_cancelled(stopped);
        let is_running = |id| self.running.iter().any(|it| it.delivery.item == id && it.expires_ms > now_ms);
        let orphans =
            self.ids(|item, _| uses_capacity(item) && !is_running(item.id) && !self.collected.contains_key(&item.id));
        ensure!(orphans.is_empty(), "leases: no worker has {orphans:?}");
        self.check_limits(since_ms)?;
        let waiting = self.waiting.values().filter(|(_, is_connected)| *is_connected).map(|(take, _)| *take);
        let idle: Vec<Take> = waiting.chain(std::mem::take(&mut self.unserved)).collect();
        idle.into_iter().try_for_each(|take| self.check_idle(take))
    }

    /// Notes the members that have come back after a retry, and the dead letters that a redrive has brought back from the records.
    fn follow_returns(&mut self) {
        let now_ms = self.now_ms();
        for item in self.seen.iter().filter(|item| item.state != ItemState::Cancelled) {
            let Some(known) = self.known.get_mut(&item.id).filter(|known| known.is_retried) else { continue };
            known.restart(now_ms);
            (known.is_retried, known.is_cancelled) = (false, false);
        }
        for item in &self.seen {
            let Some(known) = self.known.get_mut(&item.id).filter(|known| known.may_return) else { continue };
            known.is_gone = false;
            if item.state != ItemState::Dead {
                known.restart(now_ms);
                known.effects.insert(Feature::Redrive);
            }
        }
        self.known.values_mut().for_each(|known| known.may_return = false);
    }

    fn check_items(&mut self) -> Checked {
        for item in &self.seen {
            let known = self.known.get(&item.id).filter(|known| !known.is_gone);
            ensure!(known.is_some_and(|known| item.data.as_ref() == Some(&known.data)), "updates: unexpected {item:?}");
            let is_stored = |other: &Id| self.view(*other).is_some_and(|other| other.state != ItemState::Dead);
            let is_lost = item.state != ItemState::Dead && !item.after.iter().all(is_stored);
            ensure!(!is_lost, "progress: {} waits for an item that is gone", item.id);
        }
        if let Some((id, due_ms, priority)) = self.updated.take()
            && let Some(item) = self.view(id).filter(|item| is_queued(item) && !may_wait(item))
        {
            let found = (self.now_ms() + item.due_in_ms.unwrap_or(0), item.options.priority);
            ensure!(found == (due_ms, priority), "updates: {id} has {found:?} instead of {due_ms} and {priority}");
        }
        let is_suspect =
            |item: &&ItemView| item.state == ItemState::InFlight && item.reason.as_deref() == Some("the lease expired");
        let suspects = || self.seen.iter().filter(is_suspect);
        for last in suspects().filter(|item| Some(item.attempts) == item.options.max_attempts) {
            let neighbour = suspects().find(|other| other.id != last.id && other.consumer == last.consumer);
            ensure!(neighbour.is_none(), "crashes: {} shares its worker with {neighbour:?}", last.id);
        }
        Ok(())
    }

    /// Notes what timers and bulk commands have done to the items.
    fn follow_changes(&mut self, before: &[ItemView], since_ms: u64) -> Checked {
        let now_ms = self.now_ms();
        let has_crashed = |running: &&Running| (since_ms + 1..=now_ms).contains(&running.expires_ms);
        let describe = |it: &Running| (it.delivery.item, it.delivery.attempt, it.expires_ms == it.timeout_ms);
        for (id, attempt, has_timed_out) in self.running.iter().filter(has_crashed).map(describe).collect::<Vec<_>>() {
            self.mark(if has_timed_out { Feature::Timeout } else { Feature::Crash }, [id]);
            if has_timed_out {
                self.known_mut(id).next_attempt = attempt + 1;
                let reason = self.view(id).map(|item| item.reason.clone().unwrap_or_default());
                ensure!(reason.as_ref().is_none_or(|it| it.starts_with("timed out")), "timeouts: {id} has {reason:?}");
            }
        }
        self.mark(Feature::Expiry, self.ids(|item, _| item.death == Some(Death::Expired)));
        let is_strict = |item: &ItemView| item.options.in_order && item.state != ItemState::Dead;
        let in_order = self.ids(|item, of| is_strict(item) && self.items_of(of).filter(|it| is_strict(it)).count() > 1);
        self.mark(Feature::StrictOrder, in_order);
        for id in self.known.iter().filter(|(_, known)| !known.is_gone).map(|(id, _)| *id).collect::<Vec<_>>() {
            let was_dead = before.iter().any(|item| item.id == id && item.state == ItemState::Dead);
            match self.view(id).map(|item| item.state) {
                None => self.check_removal(id)?,
                Some(ItemState::Dead) if !was_dead => self.check_result(id, WorkResult::Dead)?,
                Some(ItemState::Dead) => {}
                Some(_) if was_dead => {
                    let known = self.known_mut(id);
                    known.restart(now_ms);
                    known.effects.insert(Feature::Redrive);
                }
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// An item has left its queue in this step.
    fn check_removal(&mut self, id: Id) -> Checked {
        let known = &self.known[&id];
        let has_newer =
            self.known.values().any(|other| other.channel == known.channel && other.version > known.version);
        if matches!(known.result, Some((WorkResult::Done, _))) {
            self.check_result(id, WorkResult::Done)?;
        } else if known.is_cancelled {
            self.check_result(id, WorkResult::Cancelled)?;
        } else if !self.queues[known.channel.queue].is_forgetful {
            ensure!(known.updatable && has_newer, "loss: {id} is gone");
            let result = self.read_result(id);
            ensure!(
                matches!(result, Some(ItemResult::Ended { .. })),
                "results: {id} was superseded, and has {result:?}"
            );
            self.mark(Feature::Update, [id]);
        }
        self.known_mut(id).is_gone = true;
        Ok(())
    }

    fn read_result(&self, item: Id) -> Option<ItemResult> {
        let queue = selector(self.known[&item].channel.queue);
        self.read(GetItemResult { queue, item, wait_ms: 0, within: Filter::all() })
    }

    fn check_result(&mut self, id: Id, expected: WorkResult) -> Checked {
        let known = &self.known[&id];
        let output = known.result.clone().and_then(|(_, output)| output);
        if output.is_some() && self.is_newest() && self.queues[known.channel.queue].max_bytes.is_none() {
            let kept =
                self.read_finished(id).map(|it| (it.item.data, it.ending.output.and_then(|it| it.data().cloned())));
            ensure!(kept == Some((Some(known.data.clone()), output.clone())), "results: {id} is kept as {kept:?}");
        }
        let found = self.read_result(id);
        if matches!(&found, Some(ItemResult::Ended { result, output: of, .. }) if *result == expected && *of == output)
        {
            self.mark(Feature::Result, output.map(|_| id));
            return Ok(());
        }
        // Without its entry in the history, a dead letter has no output.
        let is_bare = matches!(found, Some(ItemResult::Ended { result: WorkResult::Dead, output: None, .. }));
        let is_evicted = self.queues[known.channel.queue].is_forgetful
            && (found.is_none() || (is_bare && expected == WorkResult::Dead));
        ensure!(is_evicted, "results: {id} has {found:?} instead of {expected:?} with {output:?}");
        Ok(())
    }

    /// Removes everything that withholds items, first all but the limits.
    fn finish(&mut self) -> Checked {
        self.step(&Op::Pass(WINDOW_MS))?;
        for queue in 0..QUEUES.len() {
            for number in self.queues[queue].paused.clone().into_keys() {
                self.step(&Op::Pause { channel: Channel { queue, number }, kind: PauseKind::Dequeue, on: false })?;
            }
        }
        for channel in (0..CHANNELS).filter(|channel| self.limits.counters[*channel] > 0).collect::<Vec<_>>() {
            self.step(&Op::Limits(LimitOp::SetCounter { channel, amount: 0 }))?;
        }
        for group in 0..self.groups.len() {
            self.step(&Op::Group(group, GroupChange::Seal { total: None }))?;
        }
        for op in [FlowOp::Reset, FlowOp::Pace(false)] {
            self.step(&Op::Limits(LimitOp::Flow(op)))?;
        }
        self.work_off()?;
        let could_run = self.ids(|item, channel| {
            let is_strict = self.items_of(channel).any(|other| other.options.in_order);
            let fits = self.blocking_limits(item.id).is_empty();
            item.state == ItemState::Waiting && fits && !is_strict
        });
        ensure!(could_run.is_empty(), "progress: the workers have left {could_run:?}");
        let unfinished = |model: &Self| model.ids(|item, _| item.state != ItemState::Dead);
        if !unfinished(self).is_empty() {
            let concurrency = LimitOp::Concurrency { limit: 100, is_shadow: false };
            let ops = [concurrency, LimitOp::Override(None), LimitOp::Rate(None)];
            ops.into_iter()
                .chain(self.is_newest().then_some(LimitOp::Tokens(100)))
                .try_for_each(|op| self.step(&Op::Limits(op)))?;
            self.work_off()?;
        }
        ensure!(unfinished(self).is_empty(), "progress: these never end: {:?}", unfinished(self));
        Ok(())
    }

    /// One worker completes all that it can get from both queues.
    fn work_off(&mut self) -> Checked {
        let (order, mode) = (TakeOrder::Priority, TakeMode::Once);
        let take = Take { queue: 0, channel: None, worker: 0, order, max_items: 3, tolerates: true, mode };
        let ack =
            Op::Settle { at: 0, how: Settling::Ack { again_in_ms: None, output: None }, next: None, report: None };
        while self.seen.iter().any(|item| item.state != ItemState::Dead) {
            self.step(&Op::Pass(WINDOW_MS))?;
            (0..QUEUES.len()).try_for_each(|queue| self.step(&Op::Take(Take { queue, ..take })))?;
            if self.running.is_empty() {
                break;
            }
            while !self.running.is_empty() {
                self.step(&ack)?;
            }
        }
        Ok(())
    }
}
