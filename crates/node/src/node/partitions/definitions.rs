//! What the home and all partitions exchange: definitions go out, and journal entries come in.

use futures_util::future::join_all;
use willow_core::{
    Command, Outcome, Refusal, SpaceNumber,
    journal::QueryJournal,
    limiter, limits,
    partition::{Definition, Expectation, GetPartition, HOME, HomeCommand, PartitionCommand, PartitionMap},
    queue,
};

use super::router::{Call, Executed, Result, Router, all, whole};
use crate::ProposeError;

/// A request waits this long for copies that it does not depend on.
const OPTIONAL_MS: u64 = 2_000;

impl Router {
    /// Changes a queue or a rule. When this returns, the change is in force in every partition.
    pub(super) async fn define(&self, map: &PartitionMap, call: &Call, command: &Command) -> Executed {
        let (mut outcome, receipt) = match self.send(self.at_home(), call, command.clone()).await {
            // The pause of a worker is only in the partition of its item.
            Err(error @ ProposeError::Refused(Refusal::Queue(queue::Error::NoSuchPause))) => {
                let mut answers =
                    join_all(all(map).into_iter().map(|partition| self.send(whole(partition), call, command.clone())))
                        .await;
                answers.retain(|answer| answer.as_ref().err() != Some(&error));
                answers.sort_by_key(Result::is_err);
                return answers.pop().unwrap_or(Err(error));
            }
            executed => executed?,
        };
        self.push_definitions().await.map_err(|error| ProposeError::OutcomeUnknown {
            reason: format!("the change is stored, and every partition will apply it, but one has not yet: {error}"),
        })?;
        let mut retries = self.retries();
        while let Err(error) = self.add_totals(&mut outcome).await {
            let recovered = self.recover(error, &mut retries).await;
            recovered.map_err(|error| ProposeError::OutcomeUnknown {
                reason: format!("the change is in force, but cannot be read: {error}"),
            })?;
        }
        Ok((outcome, receipt))
    }

    async fn add_totals(&self, outcome: &mut Outcome) -> Result<()> {
        match outcome {
            Outcome::Queue(queue::Outcome::Queue(view)) => self.sum_queues(&*self.map()?, vec![&mut **view]).await,
            Outcome::Limit(limiter::Outcome::Rule(view)) => self.sum_rules(&*self.map()?, vec![view]).await,
            _ => Ok(()),
        }
    }

    /// Brings all partitions up to date with what the home has now. An unreachable one does not hold back the others.
    pub(super) async fn push_definitions(&self) -> Result<()> {
        let home = self.read_home(false).await?;
        let (Some(state), Some(last)) = (&home.partitioning, home.pending.last()) else { return Ok(()) };
        let others = state.map.partitions.iter().filter(|(index, _)| **index != HOME);
        let pushed = join_all(others.map(|(_, partition)| self.push_to(partition.space, &home.pending))).await;
        pushed.into_iter().collect::<Result<()>>()?;
        self.order(self.home, HomeCommand::TrimDefinitions(last.number)).await.map(drop)
    }

    async fn push_to(&self, space: SpaceNumber, pending: &[Definition]) -> Result<()> {
        let applied =
            if pending.len() == 1 { 0 } else { self.read((space, Expectation::Any), GetPartition).await?.defined };
        // The last one that was applied may not be in force yet.
        for definition in pending.iter().skip_while(|definition| definition.number < applied).collect::<Vec<_>>() {
            self.complete(space, PartitionCommand::Define(Box::new(definition.clone()))).await?;
        }
        Ok(())
    }

    /// Copies the new entries of each partition's journal to the home.
    pub(super) async fn copy_journals(&self) -> Result<()> {
        let Some(state) = self.read_home(true).await?.partitioning else { return Ok(()) };
        let others = state.map.partitions.iter().filter(|(index, _)| **index != HOME);
        let copy = |(index, partition): (&u32, &willow_core::partition::MappedPartition)| {
            self.within(
                OPTIONAL_MS,
                self.copy_journal((*index, partition.space), state.journals.get(index).copied().unwrap_or(0)),
            )
        };
        join_all(others.map(copy)).await.into_iter().collect()
    }

    pub(super) async fn copy_journal(&self, (index, space): (u32, SpaceNumber), copied: u64) -> Result<()> {
        let newest = |before, limit| {
            self.read((space, Expectation::Any), QueryJournal { before, limit, ..QueryJournal::default() })
        };
        let Some(last) = newest(None, 1).await?.pop().filter(|last| last.number > copied) else { return Ok(()) };
        let mut entries =
            newest(Some(last.number + 1), (last.number - copied).min(limits::JOURNAL_ENTRIES as u64) as u32).await?;
        entries.reverse();
        self.order(self.home, HomeCommand::CopyJournal(index, entries)).await.map(drop)
    }
}
