//! Sends each command where its declaration says: see [`RouteBy`].

use std::collections::BTreeMap;

use futures_util::future::join_all;
use willow_core::partition::{HomeCommand, Merge, Route, RouteBy};
use willow_core::{
    Command, Outcome, Refusal,
    command::CancelRequest,
    limiter, locker,
    partition::{Locate, Location, MappedPartition, PartitionError, PartitionMap, PartitionOutcome, ValueHash},
    queue::{self, Outcome as Done},
};
use willow_query::{Filter, Query};

use super::{
    locate::hash_of,
    router::{Call, Executed, Part, Result, Router, all, is_cancelled, matching, owner, unexpected, whole},
};
use crate::{ProposeError, write::receipt::Receipt};

/// What earlier attempts of a command for many values have achieved, so that it is not done twice.
#[derive(Debug, Default)]
pub(super) struct Progress {
    pub(super) by_value: BTreeMap<ValueHash, Outcome>,
    /// By the space and the epoch of a partition.
    by_partition: BTreeMap<(u64, u64), Result<Outcome>>,
    /// Whether the client has sent the request before. `None` until that is known.
    is_retry: Option<bool>,
    /// Whether a cancellation has found something. `None` until it has reached a partition.
    is_undone: Option<bool>,
}

impl Router {
    pub(super) async fn execute(&self, call: &Call, command: &Command) -> Executed {
        let (mut retries, mut progress) = (self.retries(), Progress::default());
        let error = loop {
            let attempt = match self.map_for_attempt().await {
                Some(map) => match self.attempt(&map, call, command, &mut progress).await {
                    Ok((Outcome::Partition(PartitionOutcome::SessionLeft(session)), receipt)) => {
                        receipt.received();
                        Box::pin(self.repeat_start(session)).await
                    }
                    Err(error) if is_cancelled(&error) && command.is_renewal() => {
                        Box::pin(self.repeat_renewal(&map, call, command, error)).await
                    }
                    executed => executed,
                },
                None => self.propose(self.home, None, call, command.clone()).await,
            };
            let error = match attempt {
                Ok(executed) if !executed.0.has_changed() && progress.by_value.len() > 1 => {
                    Box::pin(self.forget_refusals(call, progress.by_value.into_keys().collect())).await;
                    return Ok(executed);
                }
                Ok(executed) => return Ok(executed),
                Err(error) => error,
            };
            if let Err(error) = self.recover(error, &mut retries).await.and_then(|()| call.check_may_retry()) {
                break error;
            }
        };
        let is_untouched = progress.is_undone.is_none()
            && progress.by_value.is_empty()
            && progress.by_partition.values().all(Result::is_err);
        if is_untouched
            || matches!(
                error,
                ProposeError::Refused(
                    Refusal::Queue(_) | Refusal::RequestIdReused | Refusal::Partition(PartitionError::Unsupported(_))
                )
            )
        {
            return Err(error);
        }
        Err(ProposeError::OutcomeUnknown { reason: format!("only some partitions have executed the request: {error}") })
    }

    async fn attempt(&self, map: &PartitionMap, call: &Call, command: &Command, progress: &mut Progress) -> Executed {
        if command.is_definition() {
            return Box::pin(self.define(map, call, command)).await;
        }
        // A gateway retries with such an id, too.
        let is_check = matches!(command, Command::Limit(limiter::Command::Check(_)));
        if let Some(request) = call
            .request
            .filter(|id| (!id.is_unnamed() || is_check) && map.old_requests_until_ms > self.node.log_time_ms())
            && !command.is_renewal()
            && Box::pin(self.is_old_request(request)).await?
        {
            return Box::pin(self.repeat_from_home(map, call, command)).await;
        }
        let executed = match command.route_by() {
            RouteBy::Nothing | RouteBy::Definition => {
                return self.propose(self.home, None, call, command.clone()).await;
            }
            RouteBy::Home => self.send(self.at_home(), call, command.clone()).await,
            RouteBy::Session(session) => self.in_session(map, call, session, command.clone()).await,
            RouteBy::Id(id) => {
                let hash = self.locate(map, id, command.queue(), call.request).await?;
                self.send(owner(map, hash), call, command.clone()).await
            }
            RouteBy::Resource((kind, key_values)) => {
                self.send(owner(map, hash_of(map, kind, key_values)?), call, command.clone()).await
            }
            RouteBy::Query(query, merge) => Box::pin(self.in_each(map, call, command, (query, merge), progress)).await,
            RouteBy::Custom(_) => Box::pin(self.custom(map, call, command, progress)).await,
        }?;
        if command.is_for_journal() {
            // What fails here is copied when the journal is read.
            let _later = Box::pin(self.copy_journals()).await;
        }
        Ok(executed)
    }

    /// The record of a renewal from before the partitioning stays in the home. So the partition of its lease has noted a cancellation
    /// that came too late to count.
    async fn repeat_renewal(
        &self,
        map: &PartitionMap,
        call: &Call,
        command: &Command,
        refusal: ProposeError,
    ) -> Executed {
        match call.request {
            Some(request) if self.is_old_request(request).await? => {
                self.attempt(map, &call.with_request(None), command, &mut Progress::default()).await
            }
            _ => Err(refusal),
        }
    }

    /// Executes the commands that declare [`RouteBy::Custom`].
    async fn custom(&self, map: &PartitionMap, call: &Call, command: &Command, progress: &mut Progress) -> Executed {
        use {limiter::Command as L, queue::Command as Q};
        let hash = match command {
            Command::Lock(locker::Command::Acquire(acquire)) => self.value_of_locks(map, acquire).await?,
            Command::Limit(L::Increment(increment)) => return self.increment(map, call, increment).await,
            Command::Limit(L::Check(check)) => return self.check(map, call, check.clone()).await,
            // This resets a global quota.
            Command::Limit(L::SetCounter(set))
                if set.only_begun && set.amount == 0 && set.key_values.get(&map.key).is_none() =>
            {
                return self.in_each(map, call, command, (None, |_, _| {}), progress).await;
            }
            Command::Limit(L::SetCounter(set)) => Some(hash_of(map, "counter", &set.key_values)?),
            Command::Queue(Q::Enqueue(enqueue)) => {
                return self.enqueue(map, call, enqueue, &mut progress.by_value).await;
            }
            Command::Queue(Q::Ack(ack)) => return self.ack(map, call, ack, &mut progress.by_value).await,
            Command::Queue(Q::Settle(settle)) => return self.settle(map, call, settle, &mut progress.by_value).await,
            Command::Queue(Q::Dequeue(dequeue)) => return self.dequeue(map, call, dequeue).await,
            Command::Queue(Q::SetSchedule(set)) => Some(self.value_of_item(map, &set.queue, &set.item).await?),
            Command::Queue(Q::EnqueueMap(enqueue)) => {
                let enqueue = enqueue.with_partition_key(&map.key)?;
                let hash = hash_of(map, "item group", &enqueue.group.key_values)?;
                return self.send(owner(map, hash), call, enqueue.into()).await;
            }
            Command::Queue(Q::ResolveSources(_)) => return Err(super::batches::no_sources().into()),
            Command::CancelRequest(cancel) => return self.cancel(map, call, cancel, progress).await,
            _ => return Err(unexpected()),
        };
        self.send(hash.map_or_else(|| self.at_home(), |hash| owner(map, hash)), call, command.clone()).await
    }

    async fn value_of_locks(&self, map: &PartitionMap, acquire: &locker::Acquire) -> Result<Option<ValueHash>> {
        let mut common = None;
        for lock in &acquire.locks {
            let hash = hash_of(map, "lock", &lock.key_values)?;
            if *common.get_or_insert(hash) != hash {
                return Err(PartitionError::across_values(&map.key, "all locks of a request").into());
            }
        }
        if let (Some(session), Some(hash)) = (acquire.session, common)
            && self.locate_session(map, session, common, None).await?.is_some_and(|own| own != hash)
        {
            return Err(PartitionError::across_values(&map.key, "all locks that a session ever acquires").into());
        }
        Ok(common)
    }

    pub(super) async fn is_recorded_at_home(&self, request: Option<willow_core::RequestId>) -> Result<bool> {
        Ok(self.read(self.at_home(), Locate { request, ..Locate::default() }).await? == Location::Here)
    }

    async fn record_at_home(&self, note: Option<willow_core::RequestId>) -> Result<()> {
        let route = Route { expects: self.at_home().1, records_empty: true, ..Route::default() };
        // Only the record of this command matters.
        let (call, command) = (Call::default().with_request(note), HomeCommand::NewTicket.into());
        self.propose(self.home, Some(route), &call, command).await.map(drop)
    }

    /// The partitions that have executed an attempt which has ended, if the grants that choose them may have changed since.
    async fn earlier_partitions(&self, map: &PartitionMap, call: &Call) -> Result<Option<Vec<MappedPartition>>> {
        if !self.may_have_had_other_grants(call) || !self.is_recorded_at_home(call.part(Part::Ended).request).await? {
            return Ok(None);
        }
        let mut partitions = Vec::new();
        for partition in all(map) {
            let locate = Locate { request: call.part(Part::Epoch(partition.epoch)).request, ..Locate::default() };
            if self.read(whole(partition), locate).await? != Location::Unknown {
                partitions.push(partition);
            }
        }
        Ok(Some(partitions).filter(|it| !it.is_empty()))
    }

    /// The records of a command for all partitions do not move with any value. So after a transfer, a retry would execute it again,
    /// and might purge items that were added since. It is refused instead.
    async fn check_repeatable(&self, map: &PartitionMap, call: &Call, progress: &mut Progress) -> Result<()> {
        if call.request.is_none() {
            return Ok(());
        }
        let [used_map, begun] = [Part::Map(map.epoch), Part::Begun].map(|part| call.part(part).request);
        if progress.is_retry.is_none() {
            progress.is_retry = Some(self.is_recorded_at_home(begun).await?);
        }
        if progress.is_retry == Some(false) {
            for note in [used_map, begun] {
                self.record_at_home(note).await?;
            }
        } else if !self.is_recorded_at_home(used_map).await? {
            self.read_home(false).await?;
            let why = "values have moved since the first attempt of this request, which may have been executed in whole or in part; \
           check what is left, and send it again with a new request id";
            return Err(if self.map()?.epoch == map.epoch {
                PartitionError::Unsupported(why.into())
            } else {
                PartitionError::StaleMap
            }
            .into());
        }
        Ok(())
    }

    /// Executes a command in one partition after the other, and adds up the outcomes. A partition whose values change meanwhile
    /// executes it again.
    async fn in_each(
        &self,
        map: &PartitionMap,
        call: &Call,
        command: &Command,
        (query, merge): (Option<&Query>, Merge),
        progress: &mut Progress,
    ) -> Executed {
        Box::pin(self.check_repeatable(map, call, progress)).await?;
        let (done, mut is_cut_short) = (&mut progress.by_partition, false);
        let earlier = Box::pin(self.earlier_partitions(map, call)).await?;
        for partition in earlier.unwrap_or_else(|| matching(map, query.map_or(&Filter::all(), |it| &it.filter))) {
            if done.contains_key(&(partition.space.0, partition.epoch)) {
                continue;
            }
            let mut command = command.clone();
            if let Command::Queue(
                queue::Command::Redrive(queue::Redrive { max_items, .. })
                | queue::Command::PurgeDeadLetters(queue::PurgeDeadLetters { max_items, .. }),
            ) = &mut command
                && !done.is_empty()
            {
                *max_items = u64::from(*max_items).saturating_sub(done.values().flatten().map(affected).sum()) as u32;
                is_cut_short = *max_items == 0;
            }
            if is_cut_short {
                break;
            }
            let part = (call, Part::Epoch(partition.epoch));
            let outcome = match self.send_part(whole(partition), part, command, !done.is_empty()).await {
                // The dead letters of this partition cannot return yet, but those of others may.
                Err(
                    error @ ProposeError::Refused(Refusal::Queue(
                        queue::Error::UnmetDependency { .. } | queue::Error::BacklogFull { .. },
                    )),
                ) => Err(error),
                executed => Ok(executed?.0),
            };
            done.insert((partition.space.0, partition.epoch), outcome);
        }
        if call.depends_on_grants() {
            Box::pin(self.record_at_home(call.part(Part::Ended).request)).await?;
        }
        let refused = done.values().find_map(|outcome| outcome.as_ref().err());
        let mut sum = match (done.values().flatten().cloned().reduce(|sum, part| add(sum, part, merge)), refused) {
            (Some(sum), _) if refused.is_none() || affected(&sum) > 0 => sum,
            _ => return Err(refused.cloned().unwrap_or_else(unexpected)),
        };
        if let Outcome::Queue(
            Done::Redriven(queue::Redriven { more, .. }) | Done::Removed(queue::Removed { continuing: more, .. }),
        ) = &mut sum
        {
            *more |= is_cut_short || refused.is_some();
        }
        Ok((sum, Receipt::default()))
    }

    /// Cancels a request and its parts wherever they may be.
    async fn cancel(
        &self,
        map: &PartitionMap,
        call: &Call,
        cancel: &CancelRequest,
        progress: &mut Progress,
    ) -> Executed {
        let own = call.with_request(Some(cancel.request));
        let with_choices =
            |call: Call| [call.part(Part::FirstChoice).request, call.part(Part::OtherChoice).request, call.request];
        let mut requests = vec![own.request];
        if !cancel.only_refusals {
            requests = [own.part(Part::Next), own].map(with_choices).concat();
            requests.push(Some(cancel.request.displaced()));
        }
        let mut sending = vec![self.send(self.at_home(), call, cancel.clone().into())];
        for partition in all(map) {
            sending.extend(requests.iter().flatten().map(|request| {
                self.send(whole(partition), call, CancelRequest { request: *request, ..cancel.clone() }.into())
            }));
        }
        let mut failed = None;
        for executed in join_all(sending).await {
            match executed {
                Ok((Outcome::Partition(PartitionOutcome::SessionLeft(session)), _)) => {
                    match Box::pin(self.cancel_start(map, call, cancel, session)).await {
                        Ok(undone) => *progress.is_undone.get_or_insert_default() |= undone,
                        Err(error) => failed = Some(error),
                    }
                }
                // The items of a dequeue may be in several partitions by now.
                Ok((outcome, _)) => {
                    *progress.is_undone.get_or_insert_default() |= outcome == Outcome::Cancelled { undone: true };
                }
                Err(error) => failed = Some(error),
            }
        }
        let undone = progress.is_undone == Some(true);
        failed.map_or(Ok((Outcome::Cancelled { undone }, Receipt::default())), Err)
    }
}

fn affected(outcome: &Outcome) -> u64 {
    match outcome {
        Outcome::Queue(Done::Removed(queue::Removed { items, .. }) | Done::Redriven(queue::Redriven { items, .. })) => {
            *items
        }
        _ => 0,
    }
}

fn add(mut sum: Outcome, part: Outcome, merge: Merge) -> Outcome {
    if let (Outcome::Queue(sum), Outcome::Queue(part)) = (&mut sum, part) {
        merge(sum, part);
    }
    sum
}
