//! Serves a worker from any partition.
//!
//! ```text
//!  1. the partition that the request id chooses        one write; enough while all partitions have a backlog
//!  2. ask all who has work, and try these in turn      reads
//!  3. wait in all partitions                           the first answer wins, and the others are taken back
//! ```
//! The choice is uniform, so no partition starves. A retry makes the same choice, and step 2 finds the answer that it has missed.

use futures_util::{StreamExt as _, future::join_all, stream::FuturesUnordered};
use willow_core::{
    Outcome, id_of,
    partition::{FindWork, FoundWork, MappedPartition, PartitionMap, Route, ValueHash},
    queue::{self, Dequeue},
};

use super::{
    global_limits::BORROW_MS,
    router::{Call, Executed, Part, Result, Router, is_paused, matching, owner, whole},
};
use crate::{ProposeError, write::receipt::Receipt};

/// A partition that does not answer within this time counts as unreachable, if others do.
const PROBE_MS: u64 = 2_000;
/// Workers skip an unreachable partition for this long. Those that wait still hear of its work.
const SKIPPED_MS: u64 = 10_000;
/// The pause between two looks while work waits for a loan, or while a partition cannot serve.
const POLL_MS: u64 = 10;
const RETRY_MS: u64 = 100;

fn has_items((outcome, _): &(Outcome, Receipt)) -> bool {
    matches!(outcome, Outcome::Queue(queue::Outcome::Dequeued(items)) if !items.is_empty())
}

fn nothing() -> (Outcome, Receipt) {
    (queue::Outcome::Dequeued(Vec::new()).into(), Receipt::default())
}

/// The search for one worker.
struct Search<'a> {
    router: &'a Router,
    map: &'a PartitionMap,
    call: &'a Call,
    dequeue: &'a Dequeue,
    /// The first choice comes first.
    partitions: Vec<MappedPartition>,
    /// Why a partition could not be asked. Then an empty answer might be wrong.
    skipped: Option<ProposeError>,
}

impl Router {
    pub(super) async fn dequeue(&self, map: &PartitionMap, call: &Call, dequeue: &Dequeue) -> Executed {
        if let Some(&[hash]) = ValueHash::allowed_by(&map.key, &dequeue.query.filter).as_deref() {
            return self.dequeue_value(map, call, dequeue, hash).await;
        }
        let mut partitions = matching(map, &dequeue.query.filter);
        let (first, count) = (call.part(Part::FirstChoice), partitions.len());
        partitions.swap(0, first.request.map_or(0, |id| id.spread() % count as u64) as usize);
        let mut search = Search { router: self, map, call, dequeue, partitions, skipped: None };
        let tried = match self.is_skipped(search.partitions[0]) {
            true => None,
            false => search.try_partition(search.partitions[0], &first, true).await?,
        };
        match tried {
            Some(taken) if has_items(&taken) => Ok(taken),
            tried => {
                tried.into_iter().for_each(|(_, receipt)| receipt.received());
                Box::pin(search.try_others()).await
            }
        }
    }

    async fn dequeue_value(&self, map: &PartitionMap, call: &Call, dequeue: &Dequeue, hash: ValueHash) -> Executed {
        let (until_ms, mut is_last) = (self.now_ms() + BORROW_MS, dequeue.wait_ms > 0 || dequeue.is_prefetch);
        loop {
            let taken = self.send(owner(map, hash), call, dequeue.clone().into()).await?;
            if is_last || has_items(&taken) {
                return Ok(taken);
            }
            taken.1.received();
            let found =
                self.read(owner(map, hash), FindWork { queue: id_of(&dequeue.queue), requests: Vec::new() }).await?;
            if self.now_ms() < until_ms && Box::pin(self.is_loan_coming(map, found.short)).await? {
                self.sleep(POLL_MS).await;
            } else if found.has_global_limits {
                // A loan may have arrived since the attempt.
                is_last = true;
            } else {
                return Ok(nothing());
            }
        }
    }

    fn is_skipped(&self, partition: MappedPartition) -> bool {
        self.state.unreachable.lock().get(&partition.space).is_some_and(|until_ms| *until_ms > self.now_ms())
    }
}

impl Search<'_> {
    /// Takes what a partition has now. `None` if it cannot serve at the moment.
    async fn try_partition(
        &mut self,
        partition: MappedPartition,
        call: &Call,
        records_empty: bool,
    ) -> Result<Option<(Outcome, Receipt)>> {
        let route = Route { expects: whole(partition).1, records_empty, ..Route::default() };
        let taken = self
            .router
            .propose(partition.space, Some(route), call, Dequeue { wait_ms: 0, ..self.dequeue.clone() }.into())
            .await;
        self.unless_unavailable(partition, taken)
    }

    fn unless_unavailable<T>(&mut self, partition: MappedPartition, result: Result<T>) -> Result<Option<T>> {
        let Err(error) = result else { return result.map(Some) };
        match error {
            ProposeError::Refused(_) if !is_paused(&error) => return Err(error),
            ProposeError::Refused(_) | ProposeError::Overloaded { .. } => {}
            _ => drop(self.router.state.unreachable.lock().insert(partition.space, self.router.now_ms() + SKIPPED_MS)),
        }
        self.skipped = Some(error);
        Ok(None)
    }

    /// Asks partitions whether they have work. Unless `is_thorough`, it does not wait for unreachable ones.
    async fn probe(&mut self, find: &FindWork, is_thorough: bool) -> Result<Vec<(MappedPartition, FoundWork)>> {
        let router = self.router;
        let asked: Vec<_> =
            self.partitions.iter().copied().filter(|partition| is_thorough || !router.is_skipped(*partition)).collect();
        let limit_ms = if is_thorough { SKIPPED_MS } else { PROBE_MS };
        let answers = join_all(
            asked.iter().map(|partition| router.within(limit_ms, router.read(whole(*partition), find.clone()))),
        )
        .await;
        let mut found = Vec::new();
        for (partition, answer) in asked.into_iter().zip(answers) {
            if let Some(work) = self.unless_unavailable(partition, answer)? {
                router.state.unreachable.lock().remove(&partition.space);
                found.insert(router.random_below(found.len() as u64 + 1) as usize, (partition, work));
            }
        }
        Ok(found)
    }

    async fn try_others(&mut self) -> Executed {
        let (router, other) = (self.router, self.call.part(Part::OtherChoice));
        let requests = [self.call.request, other.request, self.call.part(Part::FirstChoice).request];
        let find = FindWork { queue: id_of(&self.dequeue.queue), requests: requests.into_iter().flatten().collect() };
        let (until_ms, mut is_thorough) = (router.now_ms() + BORROW_MS, false);
        loop {
            self.skipped = None;
            let found = self.probe(&find, is_thorough).await?;
            if let Some(taken) = self.repeat_answer(&found).await? {
                return Ok(taken);
            }
            let is_waiting = self.dequeue.wait_ms > 0 && found.iter().any(|(_, work)| work.is_waiting);
            let ready: Vec<_> = found
                .iter()
                .filter(|(_, work)| work.may_deliver && !is_waiting)
                .map(|(partition, _)| *partition)
                .collect();
            for partition in &ready {
                match self.try_partition(*partition, &other, false).await? {
                    Some(taken) if has_items(&taken) => return Ok(taken),
                    tried => tried.into_iter().for_each(|(_, receipt)| receipt.received()),
                }
            }
            if self.dequeue.wait_ms > 0 {
                return self.wait_everywhere().await;
            }
            if self.dequeue.is_prefetch {
                return Ok(nothing());
            }
            // An attempt that a global limit has blocked shows in the next probe.
            let looks_again = !is_thorough
                && (found.len() < self.partitions.len()
                    || !ready.is_empty() && found.iter().any(|(_, work)| work.has_global_limits));
            let short = found.into_iter().flat_map(|(_, work)| work.short).collect();
            if !looks_again {
                self.skipped.take().map_or(Ok(()), Err)?;
                if router.now_ms() >= until_ms || !router.is_loan_coming(self.map, short).await? {
                    return Ok(nothing());
                }
                router.sleep(POLL_MS).await;
            }
            is_thorough = looks_again;
        }
    }

    /// Gets the items that an earlier attempt of this request has taken.
    async fn repeat_answer(&self, found: &[(MappedPartition, FoundWork)]) -> Result<Option<(Outcome, Receipt)>> {
        let answered = found.iter().find_map(|(partition, work)| Some((*partition, *work.answered.first()?)));
        let Some((partition, request)) = answered else { return Ok(None) };
        let wait_ms = if Some(request) == self.call.request { self.dequeue.wait_ms } else { 0 };
        let (call, dequeue) = (self.call.with_request(Some(request)), Dequeue { wait_ms, ..self.dequeue.clone() });
        self.router.send(whole(partition), &call, dequeue.into()).await.map(Some)
    }

    async fn wait_everywhere(&self) -> Executed {
        let until_ms = self.router.now_ms().saturating_add(self.dequeue.wait_ms);
        let mut waits: FuturesUnordered<_> = self
            .partitions
            .iter()
            .enumerate()
            .map(|(at, partition)| self.wait_in(*partition, at > 0, until_ms))
            .collect();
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
                    self.router.sleep(RETRY_MS).await
                }
                executed => return executed,
            }
        }
    }
}
