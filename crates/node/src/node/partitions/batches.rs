//! Commands with many items. They are split by value, not by partition: the record of each part then moves with its value, and a
//! retry finds it whatever has happened to the map.

use std::collections::BTreeMap;

use futures_util::{StreamExt as _, future::join_all, stream};
use willow_core::{
    Command, Feature, Operation, Outcome, Refusal,
    command::CancelRequest,
    id_of,
    limiter::Selector,
    partition::{PartitionError, PartitionMap, ValueHash},
    queue::{self, Ack, Dequeue, Enqueue, NewItem, Other, Settle, SettleReply, Settling},
};
use willow_model::Id;

use super::{
    locate::hash_of,
    router::{Call, Executed, Part, Result, Router, is_cancelled, is_paused, is_stale, owner, unexpected, whole},
};
use crate::{ProposeError, write::receipt::Receipt};

/// Parts of one command that are in flight at once.
const CONCURRENT_PARTS: usize = 256;
/// How long the response to a refused batch waits for its partitions to forget it.
const FORGET_TIMEOUT_MS: u64 = 2_000;

/// The outcomes of the parts that are done.
type Done = BTreeMap<ValueHash, Outcome>;

pub(super) fn no_sources() -> PartitionError {
    PartitionError::inexact("items with a `source`", "use an idempotency key, or a space without partitions")
}

impl Router {
    pub(super) async fn enqueue(
        &self,
        map: &PartitionMap,
        call: &Call,
        enqueue: &Enqueue,
        done: &mut Done,
    ) -> Executed {
        let mut hashes = Vec::with_capacity(enqueue.items.len());
        for item in &enqueue.items {
            // Otherwise, a partition would refuse the batch after others have added their part.
            item.on_failure.iter().try_for_each(|handler| handler.check_partition(&map.key))?;
            hashes.push(self.value_of_item(map, &enqueue.queue, item).await?);
        }
        let parts = split(&hashes, &enqueue.items, |items| Enqueue { queue: enqueue.queue.clone(), items }.into());
        self.send_parts(map, call, parts, done).await?;
        Ok((queue::Outcome::Enqueued(join(&hashes, done, Enqueue::reply)?).into(), Receipt::default()))
    }

    /// The value of a new item. Everything that the item refers to must have it, too.
    pub(super) async fn value_of_item(
        &self,
        map: &PartitionMap,
        queue: &Selector,
        item: &NewItem,
    ) -> Result<ValueHash> {
        let hash = hash_of(map, "item", &item.key_values)?;
        if item.source.is_some() {
            return Err(no_sources().into());
        }
        if let Some(member) = &item.member
            && hash_of(map, "item group", &member.group)? != hash
        {
            return Err(PartitionError::across_values(&map.key, "an item and its group").into());
        }
        for other in
            item.timing.as_ref().and_then(|timing| timing.after.as_ref()).map_or(&[][..], |after| &after.others)
        {
            let other = match other {
                Other::Item(id) | Other::ItemIn(_, id) => self.find(map, *id, Some(id_of(queue)), None).await?,
                Other::Channel(key_values) | Other::ChannelIn(_, key_values) | Other::Group(key_values) => {
                    Some(hash_of(map, "dependency", key_values)?)
                }
            };
            if other.is_some_and(|other| other != hash) {
                return Err(PartitionError::across_values(&map.key, "an item and its dependencies").into());
            }
        }
        Ok(hash)
    }

    pub(super) async fn ack(&self, map: &PartitionMap, call: &Call, ack: &Ack, done: &mut Done) -> Executed {
        let hashes =
            self.values_of(map, &ack.queue, ack.items.iter().map(|delivered| delivered.item).collect()).await?;
        self.send_parts(
            map,
            call,
            split(&hashes, &ack.items, |items| Ack { queue: ack.queue.clone(), items }.into()),
            done,
        )
        .await?;
        Ok((queue::Outcome::Acked(join(&hashes, done, Ack::reply)?).into(), Receipt::default()))
    }

    pub(super) async fn settle(&self, map: &PartitionMap, call: &Call, settle: &Settle, done: &mut Done) -> Executed {
        let Settle { queue, settlements, next } = settle;
        // Such a pause would reach only the partition of the item.
        let is_refused = |settlement: &queue::Settlement| matches!(&settlement.how, Settling::Snooze { pause: Some(pause), .. } if pause.key != map.key);
        let valid: Vec<_> = settlements.iter().filter(|settlement| !is_refused(settlement)).cloned().collect();
        let hashes =
            self.values_of(map, queue, valid.iter().map(|settlement| settlement.delivered.item).collect()).await?;
        let parts =
            split(&hashes, &valid, |settlements| Settle { queue: queue.clone(), settlements, next: None }.into());
        self.send_parts(map, call, parts, done).await?;
        let mut answers = join(&hashes, done, |outcome| Some(Settle::reply(outcome)?.results))?.into_iter();
        let refusal = || queue::Error::OutOfBounds {
            field: "pause_key".into(),
            bounds: format!("only the partition key `{}`; pause the queue by a query instead", map.key).into(),
        };
        let results = settlements
            .iter()
            .filter_map(|it| if is_refused(it) { Some(Err(refusal())) } else { answers.next() })
            .collect();
        let (next, receipt) = match next {
            None => Default::default(),
            Some(next) => match Box::pin(self.dequeue(map, &call.part(Part::Next), next)).await {
                Ok((outcome, receipt)) => (Dequeue::reply(outcome).ok_or_else(unexpected)?, receipt),
                Err(error) if is_stale(&error) || matches!(error, ProposeError::Refused(Refusal::Queue(_))) => {
                    return Err(error);
                }
                // The request may be a retry, whose items are in that partition.
                Err(error)
                    if is_paused(&error) && !map.partitions.values().any(|it| self.has_long_outage(it.space)) =>
                {
                    return Err(error);
                }
                // The settlements are done, and the worker will ask again.
                Err(_) => Default::default(),
            },
        };
        Ok((queue::Outcome::Settled(SettleReply { results, next }).into(), receipt))
    }

    pub(super) async fn values_of(
        &self,
        map: &PartitionMap,
        queue: &Selector,
        items: Vec<Id>,
    ) -> Result<Vec<ValueHash>> {
        let mut hashes = Vec::with_capacity(items.len());
        for item in items {
            hashes.push(match ValueHash::in_id(item) {
                Some(hash) => hash,
                None => self.locate(map, item, Some(id_of(queue)), None).await?,
            });
        }
        Ok(hashes)
    }

    /// Lets a retry execute a batch again, because the items of all these values were refused. If that fails, the next retry is replayed,
    /// and comes here again.
    pub(super) async fn forget_refusals(&self, call: &Call, values: Vec<ValueHash>) {
        let is_whole = call.caller.part_of.is_none() && self.has(Feature::AddedGrants);
        let request = call.request.filter(|id| is_whole && !id.is_unnamed());
        let Some((request, map)) = request.zip(self.state.known_map()) else { return };
        let partitions: BTreeMap<_, _> =
            values.into_iter().map(|hash| map.owner(hash)).map(|it| (it.space, it)).collect();
        let call = call.with_request(None);
        let forget = |partition| self.send(whole(partition), &call, CancelRequest::of_refusals(request).into());
        let forgetting = join_all(partitions.into_values().map(forget));
        let _forgotten = self.within(FORGET_TIMEOUT_MS, async { Ok(forgetting.await) }).await;
    }

    /// Sends the parts that are not done yet. All are tried, even if one fails. Those that a cancellation has refused are sent again if
    /// others have taken effect.
    async fn send_parts(
        &self,
        map: &PartitionMap,
        call: &Call,
        mut parts: Vec<(ValueHash, Command)>,
        done: &mut Done,
    ) -> Result<()> {
        if let [(hash, _)] = parts[..]
            && done.is_empty()
            && let Some((_, only)) = parts.pop()
        {
            done.insert(hash, self.send(owner(map, hash), call, only).await?.0);
            return Ok(());
        }
        loop {
            parts.retain(|(hash, _)| !done.contains_key(hash));
            let (has_begun, mut cancelled, mut failed) = (has_effect(done), None, None);
            let send = |(hash, part)| async move {
                (hash, self.send_part(owner(map, hash), (call, Part::Value(hash)), part, has_begun).await)
            };
            let mut sending = stream::iter(parts.iter().cloned()).map(send).buffer_unordered(CONCURRENT_PARTS);
            while let Some((hash, executed)) = sending.next().await {
                match executed {
                    Ok((outcome, _)) => drop(done.insert(hash, outcome)),
                    Err(error) if is_cancelled(&error) && !has_begun => cancelled = Some(error),
                    // A part with an unknown outcome must not be sent again just because another one was refused.
                    Err(error) if failed.as_ref().is_none_or(ProposeError::had_no_effect) => failed = Some(error),
                    Err(_) => {}
                }
            }
            if failed.is_some() || cancelled.is_none() || !has_effect(done) {
                return failed.or(cancelled).map_or(Ok(()), Err);
            }
        }
    }
}

fn has_effect(done: &Done) -> bool {
    done.values().any(Outcome::has_changed)
}

fn split<T: Clone>(
    hashes: &[ValueHash],
    items: &[T],
    command: impl Fn(Vec<T>) -> Command,
) -> Vec<(ValueHash, Command)> {
    let mut parts: BTreeMap<ValueHash, Vec<T>> = BTreeMap::new();
    hashes.iter().zip(items).for_each(|(hash, item)| parts.entry(*hash).or_default().push(item.clone()));
    parts.into_iter().map(|(hash, items)| (hash, command(items))).collect()
}

/// The answers in the order of the request.
fn join<T>(hashes: &[ValueHash], done: &Done, answers: fn(Outcome) -> Option<Vec<T>>) -> Result<Vec<T>> {
    let mut parts: BTreeMap<_, _> =
        done.iter().filter_map(|(hash, outcome)| Some((hash, answers(outcome.clone())?.into_iter()))).collect();
    hashes.iter().map(|hash| parts.get_mut(hash)?.next()).collect::<Option<_>>().ok_or_else(unexpected)
}
