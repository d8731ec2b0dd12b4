//! Serves a worker from any partition.
//!
//! ```text
//!  1. the anchor, which owns the hash of the request id     one write; enough while all partitions have a backlog
//!  2. ask all who has work, and try these in turn           reads
//!  3. wait in all partitions                                the first answer wins, and the others are taken back
//!  4. after 2 or 3, ask the anchor for other attempts       one read; if there are any, a write lets it choose the answer
//! ```
//! Before step 1, a [returning worker](super::returning_workers) asks who keeps capacity for it.
//!
//! The anchor records every request, and this record moves with its hash. So a retry is recognized, and looks for its items first.
//! Attempts that overlap may still take items in different partitions. All but one give theirs back in step 4.

use std::sync::atomic::Ordering;

use futures_util::{StreamExt as _, future::join_all, stream::FuturesUnordered};
use willow_core::{
    Command, Feature, Outcome, PartOf, Refusal, id_of,
    partition::{
        Anchor, FindWork, FoundWork, HashRange, MappedPartition, PartitionError, PartitionMap, PartitionOutcome, Route,
        ValueHash,
    },
    queue::{self, Dequeue},
};
use willow_model::bugs::{self, Bug};

use super::{
    outages::Patience,
    repeats::Repeats,
    router::{Call, Executed, Part, Result, Router, is_cancelled, is_paused, matching, owner, whole},
};
use crate::{ProposeError, write::receipt::Receipt};

/// How long a dequeue that has found nothing waits for the answer of an unreachable partition.
const THOROUGH_MS: u64 = 10_000;
/// The pause between two looks while work waits for a loan, or while a partition cannot serve.
const POLL_MS: u64 = 10;
const RETRY_MS: u64 = 100;

fn has_items((outcome, _): &(Outcome, Receipt)) -> bool {
    matches!(outcome, Outcome::Queue(queue::Outcome::Dequeued(items)) if !items.is_empty())
}

fn nothing() -> (Outcome, Receipt) {
    (queue::Outcome::Dequeued(Vec::new()).into(), Receipt::default())
}

/// `None` for an empty answer, which needs no taking back.
fn unless_empty(taken: (Outcome, Receipt)) -> Option<(Outcome, Receipt)> {
    if has_items(&taken) {
        return Some(taken);
    }
    taken.1.received();
    None
}

/// The position of the partition that a dequeue tries first. The anchor saves a write, and is as random as `drawn`. But a partition
/// with few hashes, such as that of an isolated value, is hardly ever the anchor, so it keeps its turn.
fn first_choice(map: &PartitionMap, partitions: &[MappedPartition], anchor: ValueHash, drawn: usize) -> usize {
    let index = map.partitions.iter().find(|(_, it)| **it == partitions[drawn]).map(|(index, _)| *index);
    let width: u64 =
        map.owners.ranges().filter(|(_, owner)| Some(*owner) == index).map(|(range, _)| range.width()).sum();
    let is_wide = 2 * width * map.partitions.len() as u64 > HashRange::ALL.width();
    partitions.iter().position(|it| is_wide && *it == map.owner(anchor)).unwrap_or(drawn)
}

/// The search for one worker.
struct Search<'a> {
    router: &'a Router,
    map: &'a PartitionMap,
    call: &'a Call,
    dequeue: &'a Dequeue,
    repeats: Repeats<'a>,
    /// The first choice comes first.
    partitions: Vec<MappedPartition>,
    /// Why a partition could not be asked. Then an empty answer might be wrong.
    skipped: Option<ProposeError>,
}

impl Router {
    pub(super) async fn dequeue(&self, map: &PartitionMap, call: &Call, dequeue: &Dequeue) -> Executed {
        let repeats = Repeats { router: self, map, call, dequeue, began_ms: self.now_ms() };
        match self.search(repeats).await {
            // The cancellation may have left items in flight, in another partition than the one that has refused.
            Err(error) if is_cancelled(&error) && call.check_may_retry().is_ok() => {
                Box::pin(repeats.repeat()).await?.and_then(unless_empty).ok_or(error)
            }
            executed => executed,
        }
    }

    async fn search(&self, repeats: Repeats<'_>) -> Executed {
        let Repeats { map, call, dequeue, .. } = repeats;
        // An attempt for a single value is not recorded in the anchor.
        if self.may_have_had_other_grants(call)
            && let Some(taken) = Box::pin(repeats.repeat()).await?
        {
            return Ok(taken);
        }
        if let Some(&[hash]) = ValueHash::allowed_by(&map.key, &dequeue.query.filter).as_deref() {
            return self.dequeue_value(map, call, dequeue, hash).await;
        }
        let mut partitions = matching(map, &dequeue.query.filter);
        let anchor = call.part(Part::FirstChoice).request.map(|id| id.anchor()).unwrap_or_default();
        let first = first_choice(map, &partitions, anchor, self.random_below(partitions.len() as u64) as usize);
        partitions.swap(0, first);
        let mut search = Search { router: self, map, call, dequeue, repeats, partitions, skipped: None };
        if self.has(Feature::BestItemFirst) && self.state.returning_workers.is_due(dequeue, self.now_ms()) {
            Box::pin(search.prefer_reservation()).await?;
        }
        match search.try_first(map.owner(anchor)).await? {
            Some(taken) => Ok(taken),
            None => Box::pin(search.try_others()).await,
        }
    }

    async fn dequeue_value(&self, map: &PartitionMap, call: &Call, dequeue: &Dequeue, hash: ValueHash) -> Executed {
        let (began_ms, mut is_last) = (self.now_ms(), dequeue.wait_ms > 0 || dequeue.is_prefetch);
        loop {
            let taken = self.send(owner(map, hash), call, dequeue.clone().into()).await?;
            if is_last || has_items(&taken) {
                return Ok(taken);
            }
            taken.1.received();
            let found = self
                .read(owner(map, hash), FindWork { queue: id_of(&dequeue.queue), requests: Vec::new(), poll: None })
                .await?;
            let spent_ms = self.now_ms() - began_ms;
            if Box::pin(self.is_loan_coming(map, found.short, spent_ms)).await? {
                self.sleep(POLL_MS).await;
            } else if found.has_global_limits {
                // A loan may have arrived since the attempt.
                is_last = true;
            } else {
                return Ok(nothing());
            }
        }
    }
}

impl Search<'_> {
    /// Makes a partition the first choice if it awaits this request.
    async fn prefer_reservation(&mut self) -> Result<()> {
        let poll = Some(Box::new(self.dequeue.clone()));
        let found =
            self.probe(&FindWork { queue: id_of(&self.dequeue.queue), requests: Vec::new(), poll }, false).await?;
        let awaiting =
            found.into_iter().filter(|(_, work)| work.awaits_poll.is_some()).max_by_key(|(_, work)| work.awaits_poll);
        if let Some(at) = awaiting.and_then(|(awaiting, _)| self.partitions.iter().position(|it| *it == awaiting)) {
            self.partitions.swap(0, at);
        }
        Ok(())
    }

    /// Tries the first choice, unless the request is a retry that has taken items before.
    async fn try_first(&mut self, anchor: MappedPartition) -> Result<Option<(Outcome, Receipt)>> {
        let (router, first) = (self.router, self.partitions[0]);
        if self.call.request.is_some_and(|id| !id.is_unnamed()) {
            // A retry must be able to join a batch that is being collected, so that has a record of its own.
            let how = if anchor == first && self.dequeue.batch.is_none() { Anchor::Take } else { Anchor::Record };
            match self.record_in(anchor, how).await? {
                Some(taken) if how == Anchor::Take => return Ok(unless_empty(taken)),
                Some((_, receipt)) => receipt.received(),
                None => return Box::pin(self.repeats.repeat()).await,
            }
        }
        if router.outage(first.space).is_some() { Ok(None) } else { self.try_partition(first).await }
    }

    /// `None` if the request may be a retry.
    async fn record_in(&self, anchor: MappedPartition, how: Anchor) -> Result<Option<(Outcome, Receipt)>> {
        let router = self.router;
        if router.outage(anchor.space).is_some() {
            return if router.has_long_outage(anchor.space) { Ok(None) } else { Err(PartitionError::Paused.into()) };
        }
        let route = Route { expects: whole(anchor).1, records_empty: true, anchor: Some(how), ..Route::default() };
        match router.propose(anchor.space, Some(route), &self.attempt(Part::FirstChoice), self.at_once()).await {
            Ok((Outcome::Partition(PartitionOutcome::Repeated), receipt)) => {
                receipt.received();
                Ok(None)
            }
            Err(ProposeError::Refused(Refusal::NodeTooOld { .. })) => Ok(None),
            Err(error @ (ProposeError::Refused(_) | ProposeError::Overloaded { .. })) => Err(error),
            executed => executed.map(Some).inspect_err(|_| router.note_outage(anchor.space, false)),
        }
    }

    /// The call for an attempt that does not wait. A cancellation from before the partitioning knows only the id of the whole request.
    fn attempt(&self, part: Part) -> Call {
        let mut attempt = self.call.part(part);
        if self.map.old_requests_until_ms > self.router.node.log_time_ms() {
            let request = self.call.request.filter(|id| !id.is_unnamed());
            attempt.caller = attempt.caller.in_part(PartOf::of(request, attempt.caller.part_of, false));
        }
        attempt
    }

    /// Joins an earlier attempt that is still collecting its batch in one of these partitions.
    async fn join_batch(&mut self, found: &[(MappedPartition, FoundWork)]) -> Result<Option<(Outcome, Receipt)>> {
        let requests = self.call.part(Part::OtherChoice).request.into_iter().collect();
        let find = FindWork { queue: id_of(&self.dequeue.queue), requests, poll: None };
        for (partition, _) in found.iter().filter(|(_, work)| work.is_waiting) {
            let attempt = self.router.read(whole(*partition), find.clone()).await;
            let attempt = self.unless_unavailable(*partition, attempt)?;
            if attempt.is_some_and(|it| it.is_waiting || !it.answered.is_empty())
                && let Some(taken) = self.try_partition(*partition).await?
            {
                return Ok(Some(taken));
            }
        }
        Ok(None)
    }

    fn at_once(&self) -> Command {
        Dequeue { wait_ms: 0, ..self.dequeue.clone() }.into()
    }

    /// Takes what a partition has now. `None` if that is nothing, or if it cannot serve at the moment.
    async fn try_partition(&mut self, partition: MappedPartition) -> Result<Option<(Outcome, Receipt)>> {
        let taken = self.router.send(whole(partition), &self.attempt(Part::OtherChoice), self.at_once()).await;
        let Some(taken) = self.unless_unavailable(partition, taken)?.and_then(unless_empty) else { return Ok(None) };
        Box::pin(self.repeats.confirm(taken)).await.map(Some)
    }

    fn unless_unavailable<T>(&mut self, partition: MappedPartition, result: Result<T>) -> Result<Option<T>> {
        let Err(error) = result else { return result.map(Some) };
        match error {
            ProposeError::Refused(_) if !is_paused(&error) => return Err(error),
            ProposeError::Overloaded { .. } => {}
            _ => self.router.note_outage(partition.space, is_paused(&error)),
        }
        self.skipped = Some(error);
        Ok(None)
    }

    /// Asks partitions whether they have work. Only if `is_thorough`, it waits for unreachable ones, until they count as down.
    async fn probe(&mut self, find: &FindWork, is_thorough: bool) -> Result<Vec<(MappedPartition, FoundWork)>> {
        let router = self.router;
        let is_asked = |space| if is_thorough { !router.is_down(space) } else { router.outage(space).is_none() };
        let asked: Vec<_> = self.partitions.iter().copied().filter(|partition| is_asked(partition.space)).collect();
        let answers = if is_thorough {
            join_all(asked.iter().map(|it| router.within(THOROUGH_MS, router.read_unless_down(*it, find.clone()))))
                .await
        } else {
            router.read_available(&asked, find, Patience::Brief).await
        };
        let mut found = Vec::new();
        for (partition, answer) in asked.into_iter().zip(answers) {
            if answer.is_err() && router.is_down(partition.space) {
                continue;
            }
            if let Some(work) = self.unless_unavailable(partition, answer)? {
                found.insert(router.random_below(found.len() as u64 + 1) as usize, (partition, work));
            }
        }
        Ok(found)
    }

    async fn try_others(&mut self) -> Executed {
        let router = self.router;
        let (find, began_ms) = (self.repeats.find(), router.now_ms());
        let (mut is_thorough, mut has_looked_again) = (false, false);
        loop {
            self.skipped = None;
            let mut found = self.probe(&find, is_thorough).await?;
            // Another attempt may have taken items meanwhile.
            if found.iter().any(|(_, work)| !work.first_items.is_empty())
                && let Some(taken) = Box::pin(self.repeats.repeat()).await?
            {
                return Ok(taken);
            }
            if self.dequeue.batch.is_some()
                && let Some(taken) = Box::pin(self.join_batch(&found)).await?
            {
                return Ok(taken);
            }
            found.sort_by_key(|(_, work)| !work.has_spare_loan);
            let is_waiting = self.dequeue.wait_ms > 0 && found.iter().any(|(_, work)| work.is_waiting);
            let ready: Vec<_> = found.iter().filter(|(_, work)| work.may_deliver && !is_waiting).collect();
            for (partition, _) in &ready {
                if let Some(taken) = self.try_partition(*partition).await? {
                    return Ok(taken);
                }
            }
            if self.dequeue.wait_ms > 0 {
                let taken = self.wait_everywhere().await?;
                return Box::pin(self.repeats.confirm(taken)).await;
            }
            if self.dequeue.is_prefetch {
                return Ok(nothing());
            }
            // An attempt that a global limit has blocked shows in the next probe.
            if ready.iter().any(|(_, work)| work.has_global_limits) && !std::mem::replace(&mut has_looked_again, true) {
                continue;
            }
            let (is_complete, spent_ms) = (found.len() == self.partitions.len(), router.now_ms() - began_ms);
            let short = found.into_iter().flat_map(|(_, work)| work.short).collect();
            if router.is_loan_coming(self.map, short, spent_ms).await? {
                (is_thorough, has_looked_again) = (false, false);
                router.sleep(POLL_MS).await;
            } else if is_complete || std::mem::replace(&mut is_thorough, true) {
                return self.skipped.take().map_or_else(|| Ok(nothing()), Err);
            }
        }
    }

    async fn wait_everywhere(&self) -> Executed {
        let until_ms = self.router.now_ms().saturating_add(self.dequeue.wait_ms);
        let mut waits: FuturesUnordered<_> = self
            .partitions
            .iter()
            .enumerate()
            .map(|(at, partition)| self.wait_in(*partition, at > 0, until_ms))
            .collect();
        self.call.wait.is_answered.store(false, Ordering::Relaxed);
        let executed = self.first_answer(&mut waits).await;
        // After an error, the worker may resend its request.
        let is_answered = executed.is_ok() || bugs::is_on(Bug::FailedWaitEndsCopies);
        self.call.wait.is_answered.store(is_answered, Ordering::Relaxed);
        executed
    }

    async fn first_answer(&self, waits: &mut FuturesUnordered<impl Future<Output = Executed>>) -> Executed {
        let mut last = None;
        // The others end at about the same time, but one that collects a batch may need longer.
        let grace_ms = self.dequeue.batch.as_ref().map_or(0, |batch| batch.fill_ms) + RETRY_MS;
        loop {
            let next = match last {
                Some(Ok(())) => self.router.within(grace_ms, async { Ok(waits.next().await) }).await.unwrap_or(None),
                _ => waits.next().await,
            };
            match next {
                Some(Ok(taken)) if has_items(&taken) => return Ok(taken),
                Some(Ok((_, receipt))) => {
                    receipt.received();
                    last = Some(Ok(()));
                }
                Some(Err(error @ ProposeError::Refused(_))) if !is_paused(&error) => return Err(error),
                Some(Err(error)) => drop(last.get_or_insert(Err(error))),
                None => return last.unwrap_or(Ok(())).map(|()| nothing()),
            }
        }
    }

    async fn wait_in(&self, partition: MappedPartition, is_copy: bool, until_ms: u64) -> Executed {
        let route = Route { expects: whole(partition).1, is_copy, ..Route::default() };
        loop {
            match self.router.propose(partition.space, Some(route), self.call, self.dequeue.clone().into()).await {
                Err(error)
                    if (is_paused(&error) || !matches!(error, ProposeError::Refused(_)))
                        && self.router.now_ms() < until_ms =>
                {
                    self.router.sleep(RETRY_MS).await;
                    self.call.check_may_retry()?;
                }
                executed => return executed,
            }
        }
    }
}
