//! Answers a retried request with the items of its earlier attempt, wherever these are now. If attempts overlap, the anchor chooses
//! one answer for all of them.

use std::collections::BTreeSet;

use futures_util::future::try_join_all;
use willow_core::{
    Command, Feature, Operation as _, Outcome, ReadOperation as _, Refusal, RequestId, id_of, limits,
    partition::{
        Choice, Choose, FindWork, FoundWork, Locate, Location, MappedPartition, PartitionCommand, PartitionError,
        PartitionMap, PartitionOutcome, Route,
    },
    queue::{self, Delivery, Dequeue, GetChannel, Settle, Settled, Settlement, Settling},
};
use willow_model::{
    Id,
    bugs::{self, Bug},
};

use super::{
    outages::PROBE_MS,
    router::{Call, Executed, Part, Result, Router, all, is_cancelled, is_paused, matching, owner, unexpected, whole},
};
use crate::{ProposeError, write::receipt::Receipt};

/// If several partitions have served a waiting worker, all but one take their items back. A retry waits this long for that.
const SURPLUS_MS: u64 = 2_000;
const POLL_MS: u64 = 20;

type Taken = (Outcome, Receipt);

fn deliveries(outcome: &mut Outcome) -> Option<&mut Vec<Delivery>> {
    match outcome {
        Outcome::Queue(
            queue::Outcome::Dequeued(items) | queue::Outcome::Settled(queue::SettleReply { next: items, .. }),
        ) => Some(items),
        _ => None,
    }
}

/// The other attempts of one dequeue.
#[derive(Clone, Copy)]
pub(super) struct Repeats<'a> {
    pub(super) router: &'a Router,
    pub(super) map: &'a PartitionMap,
    pub(super) call: &'a Call,
    pub(super) dequeue: &'a Dequeue,
    pub(super) began_ms: u64,
}

impl Repeats<'_> {
    /// The ids under which an attempt can be recorded, each with its `wait_ms`.
    fn requests(&self) -> impl Iterator<Item = (RequestId, u64)> {
        let parts = [Part::FirstChoice, Part::OtherChoice].map(|part| (self.call.part(part).request, 0));
        let named = [(self.call.request, self.dequeue.wait_ms)].into_iter().chain(parts);
        let named = named.filter_map(|(id, wait_ms)| Some((id?, wait_ms)));
        named.flat_map(|(id, wait_ms)| [(id, wait_ms), (id.displaced(), wait_ms)])
    }

    /// Asks for work, and for the answers of other attempts.
    pub(super) fn find(&self) -> FindWork {
        match self.anchor() {
            Some(_) => self.find_all(),
            None => FindWork { requests: self.call.request.into_iter().collect(), ..self.find_all() },
        }
    }

    /// The id of the request in its anchor. `None` if that makes no choice.
    fn anchor(&self) -> Option<RequestId> {
        let chooses = self.router.has(Feature::ChosenAnswers) && !bugs::is_on(Bug::TwinDequeueTakesTwice);
        self.call.part(Part::FirstChoice).request.filter(|id| chooses && !id.is_unnamed())
    }

    fn find_all(&self) -> FindWork {
        FindWork {
            queue: id_of(&self.dequeue.queue),
            requests: self.requests().map(|(id, _)| id).collect(),
            poll: None,
        }
    }

    async fn gather(&self, found: Vec<(MappedPartition, FoundWork)>, item: Option<Id>) -> Result<Option<Taken>> {
        let attempt = |(id, wait_ms)| (id, Dequeue { wait_ms, ..self.dequeue.clone() }.into());
        let attempts: Vec<_> = self.requests().map(attempt).collect();
        self.router.gather(found, item, (self.call, self.dequeue), &attempts).await
    }

    /// Where other attempts may have taken items.
    fn partitions(&self) -> Vec<MappedPartition> {
        match self.router.may_have_had_other_grants(self.call) {
            true => all(self.map),
            false => matching(self.map, &self.dequeue.query.filter),
        }
    }

    /// `None` if no earlier attempt has taken items.
    pub(super) async fn repeat(&self) -> Result<Option<Taken>> {
        let found = self.router.find_answers(&self.partitions(), &self.find_all()).await?;
        let items = found.iter().flat_map(|(_, work)| &work.first_items).filter(|_| self.anchor().is_some());
        let mut items: BTreeSet<Id> = items.copied().collect();
        // The node of an earlier attempt has failed before it gave its surplus back. Its worker may have either answer.
        if items.len() > 1 {
            return Ok(Some((queue::Outcome::Dequeued(Vec::new()).into(), Receipt::default())));
        }
        let item = items.pop_first();
        match (self.gather(found, item).await?, item) {
            (Some(taken), Some(item)) => self.agree(item, taken).await.map(Some),
            (taken, _) => Ok(taken),
        }
    }

    /// Returns what this attempt has taken, unless the anchor has chosen the answer of another one.
    pub(super) async fn confirm(&self, mut taken: Taken) -> Executed {
        match deliveries(&mut taken.0).and_then(|items| Some(items.first()?.item)) {
            Some(item) if self.is_contested().await => self.agree(item, taken).await,
            _ => Ok(taken),
        }
    }

    /// Whether another attempt may have begun. If not, later ones will find the items that this one has taken.
    async fn is_contested(&self) -> bool {
        let Some(request) = self.anchor() else { return false };
        let (router, anchor) = (self.router, owner(self.map, request.anchor()));
        // After a long wait, the anchor may have forgotten.
        if router.outage(anchor.0).is_some() || router.now_ms() - self.began_ms > limits::REQUEST_ID_RETENTION_MS / 2 {
            return true;
        }
        let locate = Locate { request: Some(request.of_choice()), ..Locate::default() };
        !matches!(router.within(PROBE_MS, router.read(anchor, locate)).await, Ok(Location::Unknown))
    }

    /// An answer that is dropped here is taken back, unless another call has it, too.
    async fn agree(&self, mut item: Id, mut taken: Taken) -> Executed {
        let Some(request) = self.anchor() else { return Ok(taken) };
        let mut replaces = None;
        while let Some(other) = self.choose(Choose { request, item, replaces }).await?.filter(|it| it.item != item) {
            let find = self.find();
            let found = self.router.find_in(&self.partitions(), &find).await?;
            match self.gather(found, Some(other.item)).await? {
                Some(chosen) => (item, taken, replaces) = (other.item, chosen, None),
                None => replaces = Some(other.number),
            }
        }
        Ok(taken)
    }

    /// `None` if the anchor cannot choose, and workers go on without it.
    async fn choose(&self, choose: Choose) -> Result<Option<Choice>> {
        let (router, anchor) = (self.router, self.map.owner(choose.request.anchor()).space);
        if router.has_long_outage(anchor) {
            return Ok(None);
        }
        match router.order(anchor, PartitionCommand::Choose(choose)).await {
            Ok(Outcome::Partition(PartitionOutcome::Chosen(choice))) => Ok(Some(choice)),
            Ok(_) => Err(unexpected()),
            Err(ProposeError::Refused(Refusal::NodeTooOld { .. })) => Ok(None),
            Err(error @ (ProposeError::Refused(_) | ProposeError::Overloaded { .. })) if !is_paused(&error) => {
                Err(error)
            }
            Err(error) => {
                router.note_outage(anchor, is_paused(&error));
                Err(error)
            }
        }
    }
}

impl Router {
    /// Repeats a request that the home has answered while it had values itself.
    pub(super) async fn repeat_from_home(&self, map: &PartitionMap, call: &Call, command: &Command) -> Executed {
        let mut gathered = None;
        if let (Some(dequeue), Some(request)) = (command.dequeue(), call.request) {
            let find = FindWork { queue: id_of(&dequeue.queue), requests: vec![request], poll: None };
            let found = self.find_answers(&all(map), &find).await?;
            gathered = self.gather(found, None, (call, dequeue), &[(request, command.clone())]).await?;
        }
        let (mut outcome, receipt) = match gathered {
            Some(answer) => answer,
            None => match self.send(self.at_home(), call, command.clone()).await {
                Err(error) => return Err(self.corrected_replay(command, error).await),
                Ok(answer) => answer,
            },
        };
        if let (Outcome::Queue(queue::Outcome::Settled(reply)), Command::Queue(queue::Command::Settle(settle))) =
            (&mut outcome, command)
        {
            self.renew_again(map, call, settle, &mut reply.results).await?;
        }
        // A replay shows the channel as it is now, and it has left the home.
        if let (Outcome::Queue(queue::Outcome::Channel(view @ None)), Command::Queue(command)) = (&mut outcome, command)
            && let Some(read) = command.replayed_channel()
        {
            *view = match self.answer(&read.into()).await {
                Err(ProposeError::Refused(Refusal::Queue(_))) => None,
                reply => GetChannel::reply(reply?),
            };
        }
        Ok((outcome, receipt))
    }

    /// A replay shows leases as they are now, but they have left the home. So they are renewed again where they are, like single ones.
    async fn renew_again(
        &self,
        map: &PartitionMap,
        call: &Call,
        settle: &Settle,
        results: &mut [std::result::Result<Settled, queue::Error>],
    ) -> Result<()> {
        let failed = settle.settlements.iter().zip(results).filter(|(_, result)| result.is_err());
        let (settlements, results): (Vec<_>, Vec<_>) = failed
            .filter_map(|(it, result)| {
                let Settling::Extend { lease_ms, .. } = it.how else { return None };
                let how = Settling::Extend { lease_ms, progress: None };
                // Other errors are those of the first response.
                matches!(result, Err(queue::Error::NoSuchItem))
                    .then_some((Settlement { delivered: it.delivered, how, report: None }, result))
            })
            .unzip();
        if settlements.is_empty() {
            return Ok(());
        }
        let renew = Settle { queue: settle.queue.clone(), settlements, next: None };
        let (renewed, _) =
            Box::pin(self.settle(map, &call.with_request(None), &renew, &mut Default::default())).await?;
        let renewed = Settle::reply(renewed).ok_or_else(unexpected)?.results;
        results.into_iter().zip(renewed).for_each(|(result, renewed)| *result = renewed);
        Ok(())
    }

    /// Repeats each attempt in the partitions that have recorded it, and joins their items. With `repeats`, only the answer that has
    /// this item counts.
    async fn gather(
        &self,
        found: Vec<(MappedPartition, FoundWork)>,
        repeats: Option<Id>,
        (call, dequeue): (&Call, &Dequeue),
        attempts: &[(RequestId, Command)],
    ) -> Result<Option<Taken>> {
        let (mut joined, mut cancelled) = (None::<Taken>, None);
        for (partition, found) in found {
            let route = Route { expects: whole(partition).1, repeats, ..Route::default() };
            for (id, command) in attempts {
                if !found.answered.contains(id) {
                    continue;
                }
                let attempt = call.with_request(Some(*id));
                let (mut outcome, receipt) =
                    match self.propose(partition.space, Some(route), &attempt, command.clone()).await {
                        Err(error) if is_cancelled(&error) => {
                            cancelled = Some(error);
                            continue;
                        }
                        executed => executed?,
                    };
                if outcome == Outcome::Partition(PartitionOutcome::NotRecorded) {
                    receipt.received();
                    continue;
                }
                let Some((first, receipts)) = &mut joined else {
                    joined = Some((outcome, receipt));
                    continue;
                };
                if let (Some(items), Some(more)) = (deliveries(first), deliveries(&mut outcome))
                    && items.len() + more.len() <= dequeue.max_items as usize
                {
                    items.append(more);
                    items.sort_by_key(|delivery| delivery.token.revision);
                    items.dedup_by_key(|delivery| delivery.item);
                    receipts.add(receipt);
                }
            }
        }
        cancelled.filter(|_| joined.is_none()).map_or(Ok(joined), Err)
    }

    async fn find_answers(
        &self,
        partitions: &[MappedPartition],
        find: &FindWork,
    ) -> Result<Vec<(MappedPartition, FoundWork)>> {
        let until_ms = self.now_ms() + SURPLUS_MS;
        loop {
            let found = self.find_in(partitions, find).await?;
            let answers = found.iter().flat_map(|(_, work)| &work.first_items).collect::<BTreeSet<_>>().len();
            if answers <= 1 || self.now_ms() >= until_ms {
                return Ok(found);
            }
            self.sleep(POLL_MS).await;
        }
    }

    async fn find_in(
        &self,
        partitions: &[MappedPartition],
        find: &FindWork,
    ) -> Result<Vec<(MappedPartition, FoundWork)>> {
        let asked: Vec<_> = partitions.iter().copied().filter(|it| !self.has_long_outage(it.space)).collect();
        let found = try_join_all(asked.iter().map(|partition| self.find_answer(*partition, find))).await?;
        Ok(asked.into_iter().zip(found).collect())
    }

    /// The request waits for an unreachable partition as for a paused one.
    async fn find_answer(&self, partition: MappedPartition, find: &FindWork) -> Result<FoundWork> {
        if self.outage(partition.space).is_some() {
            return Err(PartitionError::Paused.into());
        }
        match self.within(PROBE_MS, self.read(whole(partition), find.clone())).await {
            Err(ProposeError::Refused(refusal)) if refusal != PartitionError::Paused.into() => Err(refusal.into()),
            Err(_) => {
                self.note_outage(partition.space, false);
                Err(PartitionError::Paused.into())
            }
            found => found,
        }
    }
}
