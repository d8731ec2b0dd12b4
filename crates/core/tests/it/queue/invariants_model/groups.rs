//! The commands for item groups, and the promises of their counts and states.

use willow_core::queue::{
    ChangeItemGroup, CreateItemGroup, GetItemGroup, GroupChange, ItemGroupState, ItemState, MemberCounts, OnFailure,
    WorkResult,
};
use willow_model::Id;

use super::{
    features::Feature,
    ops::GROUPS,
    state::{Checked, GroupModel, Model, ensure, group_name, may_wait},
};

const ON_FAILURE: [OnFailure; GROUPS] = [OnFailure::Fail, OnFailure::Cancel, OnFailure::Continue];

impl Model {
    pub(super) fn create_groups(&mut self) {
        if self.is_newest() {
            self.groups = (0..GROUPS).map(|group| self.create_group(group)).collect();
        }
    }

    /// An earlier group with this name counts as failed.
    fn create_group(&mut self, group: usize) -> GroupModel {
        self.note_end_of_group(group, false);
        self.bench.logged.call(CreateItemGroup {
            key_values: group_name(group),
            on_failure: ON_FAILURE[group],
            keep_ms: 86_400_000,
        });
        GroupModel::default()
    }

    fn note_end_of_group(&mut self, group: usize, is_done: bool) {
        for known in self.known.values_mut() {
            known.needs_group.take_if(|(needed, may_fail)| *needed == group && (is_done || *may_fail));
        }
    }

    pub(super) fn add_member(&mut self, group: usize, id: Id) -> Checked {
        ensure!(!self.groups[group].is_sealed, "groups: {id} has joined a sealed group");
        self.groups[group].members.push(id);
        self.known_mut(id).is_cancelled = self.groups[group].is_stopped;
        Ok(())
    }

    fn pending(&self, group: usize) -> Vec<Id> {
        self.ids(|item, _| item.state != ItemState::Dead && self.groups[group].members.contains(&item.id))
    }

    pub(super) fn bytes_of_finished_members(&self, queue: usize) -> u64 {
        self.groups.iter().map(|group| group.finished_bytes[queue]).sum()
    }

    pub(super) fn change_group(&mut self, number: usize, change: GroupChange) -> Checked {
        let pending = self.pending(number);
        let reply = self.bench.apply(ChangeItemGroup { key_values: group_name(number), change });
        self.bench.logged.finish_jobs();
        let group = &mut self.groups[number];
        let is_refused = match change {
            GroupChange::Retry => group.lost > 0 || (group.is_stopped && !pending.is_empty()),
            GroupChange::Delete => !pending.is_empty(),
            GroupChange::Seal { .. } | GroupChange::Cancel => false,
        };
        ensure!(reply.is_err() == is_refused, "groups: {change:?} got {reply:?}");
        match change {
            _ if is_refused => {}
            GroupChange::Seal { .. } => group.is_sealed = true,
            GroupChange::Cancel if group.has_ended => {}
            GroupChange::Cancel => {
                (group.is_cancelled, group.is_stopped) = (true, true);
                self.note_cancelled(pending);
            }
            GroupChange::Retry => self.follow_retry(number, &pending)?,
            GroupChange::Delete => self.groups[number] = self.create_group(number),
        }
        Ok(())
    }

    /// Only a dependency or a full queue keeps an unsuccessful member from coming back.
    fn follow_retry(&mut self, number: usize, pending: &[Id]) -> Checked {
        let (now_ms, group) = (self.now_ms(), &mut self.groups[number]);
        (group.is_cancelled, group.is_stopped, group.has_ended) = (false, false, false);
        let ended: Vec<_> = group.members.iter().copied().filter(|id| !pending.contains(id)).collect();
        for id in pending {
            let known = self.known_mut(*id);
            known.is_retried = known.is_cancelled;
        }
        for id in ended {
            let known = &self.known[&id];
            let is_done = matches!(known.result, Some((WorkResult::Done, _)));
            if let Some(finished) = self.read_finished(id) {
                let may_stay = !known.needs.is_empty()
                    || may_wait(&finished.item)
                    || finished.item.reason.is_some_and(|it| it.contains("begin after"));
                ensure!(
                    is_done || may_stay || self.queues[known.channel.queue].max_items.is_some(),
                    "groups: {id} was not retried"
                );
            } else {
                ensure!(!is_done, "groups: {id} had succeeded, and was retried");
                self.groups[number].failures -= 1;
                let known = self.known_mut(id);
                known.restart(now_ms);
                (known.is_gone, known.is_cancelled) = (false, false);
            }
        }
        Ok(())
    }

    /// Checks all groups. Returns the members in flight that a failure has cancelled in this step, which may have started in it, too.
    pub(super) fn follow_groups(&mut self) -> Result<Vec<Id>, String> {
        let mut stopped = Vec::new();
        for (number, on_failure) in ON_FAILURE.into_iter().enumerate().take(self.groups.len()) {
            let (counts, unasked) = self.count_members(number)?;
            let group = &mut self.groups[number];
            let before = std::mem::replace(&mut group.failures, counts.failed + counts.cancelled);
            let has_failure = group.failures > before + unasked.len() as u32;
            let stops = on_failure == OnFailure::Cancel && has_failure && !group.is_stopped && !group.has_ended;
            ensure!(stops || unasked.is_empty(), "groups: {unasked:?} were cancelled");
            group.is_stopped |= stops;
            group.has_ended = counts.pending() == 0 && (group.is_sealed || group.is_cancelled);
            let state = expected_state(group, on_failure, counts);
            let view = self.read(GetItemGroup { key_values: group_name(number), wait_ms: 0 }).expect("it exists");
            ensure!((view.state, view.counts) == (state, counts), "groups: {view:?} instead of {state:?}, {counts:?}");
            if state.has_ended() {
                self.note_end_of_group(number, state == ItemGroupState::Done);
            }
            if stops {
                self.note_cancelled(unasked);
                stopped.extend(self.pending(number));
            }
        }
        let missed = self.ids(|item, _| stopped.contains(&item.id) && item.state != ItemState::Cancelled);
        ensure!(missed.is_empty(), "groups: {missed:?} were not cancelled");
        Ok(stopped)
    }

    /// Also returns the members that were cancelled without a request.
    fn count_members(&mut self, number: usize) -> Result<(MemberCounts, Vec<Id>), String> {
        let (pending, GroupModel { members, lost, .. }) = (self.pending(number), &self.groups[number]);
        let mut counts =
            MemberCounts { total: members.len() as u32 + lost, cancelled: *lost, ..MemberCounts::default() };
        let (mut unasked, mut bytes) = (Vec::new(), [0; 2]);
        for id in members.clone() {
            let (known, finished) = (&self.known[&id], self.read_finished(id));
            ensure!(finished.is_none() == pending.contains(&id), "groups: {id} is kept as {finished:?}");
            let Some(finished) = finished else { continue };
            let (result, output) = (finished.ending.result, finished.ending.output.and_then(|it| it.data().cloned()));
            let is_right = known.result.as_ref().map_or(result != WorkResult::Done, |known| *known == (result, output));
            ensure!(is_right, "groups: {id} has ended as {result:?} instead of {:?}", known.result);
            let checkpoint =
                finished.item.details.and_then(|details| details.past.checkpoint).map_or(0, |it| it.size());
            bytes[known.channel.queue] += finished.item.data_bytes + finished.output_bytes + checkpoint as u64;
            match result {
                WorkResult::Done => counts.done += 1,
                WorkResult::Cancelled => counts.cancelled += 1,
                WorkResult::Dead | WorkResult::Failed => counts.failed += 1,
            }
            unasked.extend((result == WorkResult::Cancelled && !known.is_cancelled).then_some(id));
            self.mark(Feature::Group, [id]);
        }
        self.groups[number].finished_bytes = bytes;
        Ok((counts, unasked))
    }
}

fn expected_state(group: &GroupModel, on_failure: OnFailure, counts: MemberCounts) -> ItemGroupState {
    match group {
        GroupModel { is_stopped: true, .. } if counts.pending() > 0 => ItemGroupState::Cancelling,
        GroupModel { is_cancelled: true, .. } => ItemGroupState::Cancelled,
        GroupModel { is_sealed: false, .. } => ItemGroupState::Open,
        GroupModel { has_ended: false, .. } => ItemGroupState::Running,
        _ if counts.done == counts.total || on_failure == OnFailure::Continue => ItemGroupState::Done,
        _ => ItemGroupState::Failed,
    }
}
