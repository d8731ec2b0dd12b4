//! The work of the active relay: takes rows, has them delivered, and records the results.
//!
//! Each queue has at most one batch in flight. The relay waits a moment for a batch, and then goes on with other queues, so that a slow
//! one delays no other. New rows of a queue that is busy meanwhile go into its lane.

use std::{
    collections::HashSet,
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::{
    sync::Semaphore,
    task::JoinSet,
    time::{sleep, timeout},
};
use willow_client::Client;

use crate::{
    Error, LOOK_EVERY,
    batch::{Batch, Progress, Settled},
    deliver::{DeliveryError, deliver},
    item::Content,
    lanes::{Candidate, Lane, Lanes, Plan},
    leadership,
    outbox::Outbox,
    report::Report,
    session::Purpose,
};

/// Calls to Willow at the same time. With so many batches in flight, no more rows are taken.
const CALLS: usize = 32;
/// Batches in doubt use only so many of them, so that others are left for new rows.
const RETRIES: usize = CALLS / 2;
/// How long the relay waits for batches before it takes further rows.
const PATIENCE: Duration = Duration::from_secs(1);
/// Lanes that are looked at in one step. With more, the steps go round, one each [`LOOK_EVERY`].
const LANES_AT_ONCE: usize = 500;
/// How often it looks at the lanes if there are fewer.
const LOOK_AT_LANES_EVERY: Duration = Duration::from_millis(250);
/// How long Willow may fail this relay before another one gets its turn.
const HAND_OVER_AFTER: Duration = Duration::from_secs(5);

/// A batch after its calls.
struct Delivered {
    batch: Batch,
    started: Instant,
    result: Result<(), DeliveryError>,
}

pub(crate) struct Active<'a> {
    outbox: Outbox,
    client: &'a Client,
    report: &'a mut Report,
    lanes: Lanes,
    /// The queues that have rows in flight.
    busy: HashSet<Lane>,
    running: JoinSet<Delivered>,
    calls: Arc<Semaphore>,
    /// Batches that are to be resolved again, and when.
    in_doubt: Vec<(Instant, Batch)>,
    next_lane: Lane,
    lanes_due: Instant,
    /// New positions are higher. A queue can be ahead of the table after a restore.
    floor: i64,
    /// Since when no call has been served.
    failing_since: Option<Instant>,
}

impl<'a> Active<'a> {
    pub(crate) fn new(outbox: Outbox, client: &'a Client, report: &'a mut Report) -> Self {
        Self {
            outbox,
            client,
            report,
            lanes: Lanes::default(),
            busy: HashSet::new(),
            running: JoinSet::new(),
            calls: Arc::new(Semaphore::new(CALLS)),
            in_doubt: Vec::new(),
            next_lane: Lane::FIRST,
            lanes_due: Instant::now(),
            floor: 0,
            failing_since: None,
        }
    }

    /// Works until another relay should take over. It can be dropped at any moment.
    pub(crate) async fn run(mut self) -> Result<(), Error> {
        self.find_blockers().await?;
        self.recover().await?;
        loop {
            self.report.measure(&mut self.outbox).await?;
            self.retry_in_doubt();
            let mut has_more = false;
            if self.running.len() < CALLS {
                has_more = self.take_new_rows().await?;
                if Instant::now() >= self.lanes_due {
                    self.take_held_rows().await?;
                }
            } else {
                // The database ends a session that is idle.
                self.outbox.session.execute("SELECT").await?;
            }
            self.report.database_works();
            let is_failing = self.failing_since.is_some_and(|since| since.elapsed() >= HAND_OVER_AFTER);
            if is_failing && leadership::has_standby(&self.outbox.session).await? {
                return Ok(());
            }
            if has_more {
                self.collect(&[]).await?;
            } else {
                self.wait().await?;
            }
        }
    }

    /// Waits for new rows, a slow batch, or the time to try something again.
    async fn wait(&mut self) -> Result<(), Error> {
        let lanes_due = Some(self.lanes_due).filter(|_| self.running.len() < CALLS);
        let retries_due = self.in_doubt.iter().map(|(at, _)| *at).filter(|_| self.running.len() < RETRIES);
        let due = retries_due.chain(lanes_due).min();
        let longest = due.map_or(LOOK_EVERY, |due| due.saturating_duration_since(Instant::now()).min(LOOK_EVERY));
        tokio::select! {
            biased;
            Some(delivered) = self.running.join_next() => self.record(vec![joined(delivered)]).await,
            () = self.outbox.session.notified() => Ok(()),
            () = sleep(longest) => Ok(()),
        }
    }

    async fn find_blockers(&mut self) -> Result<(), Error> {
        let mut after = Some(i64::MIN);
        while let Some(id) = after {
            self.outbox.session.begin(Purpose::Take).await?;
            let blockers;
            (blockers, after) = self.outbox.blockers(id).await?;
            if !blockers.is_empty() {
                self.outbox.retry_unknown_fields(&Vec::from_iter(blockers.iter().map(|(_, id)| *id))).await?;
            }
            self.outbox.session.commit().await?;
            blockers.into_iter().for_each(|(lane, id)| self.lanes.block(lane, id));
        }
        Ok(())
    }

    /// Starts to resolve the rows that an earlier session has left in flight.
    async fn recover(&mut self) -> Result<(), Error> {
        self.outbox.session.begin(Purpose::Take).await?;
        self.outbox.clear_foreign_positions().await?;
        let (mut found, mut after) = (Vec::new(), (-1, i64::MAX));
        loop {
            let mut rows = self.outbox.rows_in_flight(after).await?;
            rows.sort_by_key(|row| (row.position, row.id));
            let Some(last) = rows.last() else { break };
            after = (last.position.unwrap_or_default(), last.id);
            while !rows.is_empty() {
                let read = self.read(&mut rows).await?;
                // Only the name of the queue is needed, and all data together could be large.
                found.extend(read.into_iter().map(|(row, content)| (row, content.without_item())));
            }
        }
        self.outbox.session.commit().await?;
        self.deliver(Batch::of(found, true)).await
    }

    /// Removes the first of these rows, and returns them with their contents.
    async fn read(&self, rows: &mut Vec<Candidate>) -> Result<Vec<(Candidate, Content)>, Error> {
        let ids: Vec<i64> = rows.iter().map(|row| row.id).collect();
        let contents = if ids.is_empty() { Vec::new() } else { self.outbox.contents(&ids).await? };
        Ok(rows.drain(..contents.len()).zip(contents).filter_map(|(row, content)| Some((row, content?))).collect())
    }

    /// Returns whether there were any.
    async fn take_new_rows(&mut self) -> Result<bool, Error> {
        self.outbox.session.begin(Purpose::Take).await?;
        let rows = self.outbox.new_rows().await?;
        let has_rows = !rows.is_empty();
        let plan = self.plan(rows).await?.unwrap_or_default();
        self.carry_out(plan, false).await?;
        Ok(has_rows)
    }

    /// Tries the first rows of the next lanes again.
    async fn take_held_rows(&mut self) -> Result<(), Error> {
        self.outbox.session.begin(Purpose::Take).await?;
        let (mut lanes, now) = (self.outbox.lanes(self.next_lane, LANES_AT_ONCE).await?, Instant::now());
        let last = lanes.get(LANES_AT_ONCE - 1).copied().unwrap_or(Lane::LAST);
        let has_few = !lanes.is_empty() && lanes.len() < LANES_AT_ONCE;
        self.lanes_due = now + if has_few { LOOK_AT_LANES_EVERY } else { LOOK_EVERY };
        lanes.retain(|lane| !self.busy.contains(lane));
        let quotas = self.lanes.quotas(self.next_lane..=last, &lanes, now);
        let rows = if quotas.is_empty() { Vec::new() } else { self.outbox.held_rows(&quotas).await? };
        let Some(plan) = self.plan(rows.clone()).await? else { return self.outbox.session.commit().await };
        self.next_lane = if last == Lane::LAST { Lane::FIRST } else { Lane(last.0 + 1) };

        let moved: HashSet<i64> = plan.hold.iter().map(|(id, _)| *id).collect();
        let advanced: HashSet<_> = rows.iter().filter(|row| moved.contains(&row.id)).map(|row| row.position).collect();
        let tried: HashSet<_> = plan.send.iter().map(|row| row.position).collect();
        for (lane, _) in quotas {
            if advanced.contains(&Some(lane.0)) {
                self.lanes.advanced(lane);
            } else if !tried.contains(&Some(lane.0)) {
                self.lanes.stalled(lane, 0, now);
            }
        }
        if !plan.hold.is_empty() {
            self.lanes_due = now;
        }
        self.carry_out(plan, true).await
    }

    /// `None` if the rows must be selected again: a row that was set aside may have come back since, and stands before them.
    async fn plan(&mut self, rows: Vec<Candidate>) -> Result<Option<Plan>, Error> {
        let mut blockers = self.lanes.blockers_to_check(&rows);
        if !blockers.is_empty() {
            let ids: Vec<i64> = blockers.iter().map(|(_, id)| *id).collect();
            let blocking = self.outbox.still_blocking(&ids).await?;
            blockers.retain(|(_, id)| !blocking.contains(id));
        }
        if blockers.is_empty() {
            return Ok(Some(self.lanes.plan(rows, |queue| self.busy.contains(&queue))));
        }
        blockers.into_iter().for_each(|(lane, id)| self.lanes.unblock(lane, id));
        self.lanes_due = Instant::now();
        Ok(None)
    }

    /// Commits the plan, and sends its rows.
    async fn carry_out(&mut self, Plan { mut send, mut hold }: Plan, was_held: bool) -> Result<(), Error> {
        let mut rows = self.read(&mut send).await?;
        // What is too much for this time stays where it is. No later row may move ahead of it.
        if let Some(left) = send.first() {
            hold.retain(|(id, _)| *id < left.id);
        }
        if !hold.is_empty() {
            self.outbox.hold(&hold).await?;
        }
        if rows.is_empty() {
            return self.outbox.session.commit().await;
        }
        let ids: Vec<i64> = rows.iter().map(|(row, _)| row.id).collect();
        let first = self.outbox.give_positions(&ids, self.floor).await?;
        self.outbox.session.commit().await?;
        (first..).zip(&mut rows).for_each(|(position, (row, _))| row.position = Some(position));
        self.deliver(Batch::of(rows, false).into_iter().map(|batch| Batch { was_held, ..batch }).collect()).await
    }

    async fn deliver(&mut self, batches: Vec<Batch>) -> Result<(), Error> {
        let queues: Vec<Lane> = batches.iter().map(|batch| batch.lane).collect();
        batches.into_iter().for_each(|batch| self.start(batch));
        self.collect(&queues).await
    }

    fn start(&mut self, mut batch: Batch) {
        self.busy.insert(batch.lane);
        let (client, source, calls) = (self.client.clone(), Arc::clone(&self.outbox.source), Arc::clone(&self.calls));
        self.running.spawn(async move {
            let _permit = calls.acquire().await;
            let started = Instant::now();
            let result = deliver(&client, &source, &mut batch).await;
            Delivered { batch, started, result }
        });
    }

    fn retry_in_doubt(&mut self) {
        let (now, most) = (Instant::now(), RETRIES.saturating_sub(self.running.len()));
        let due: Vec<_> = self.in_doubt.extract_if(.., |(at, _)| *at <= now).take(most).collect();
        due.into_iter().for_each(|(_, batch)| self.start(batch));
    }

    /// Records the batches that have ended, after waiting a moment for those of these queues.
    async fn collect(&mut self, queues: &[Lane]) -> Result<(), Error> {
        let (mut awaited, mut ended): (HashSet<Lane>, _) = (queues.iter().copied().collect(), Vec::new());
        let _all_or_not = timeout(PATIENCE, async {
            while !awaited.is_empty()
                && let Some(delivered) = self.running.join_next().await.map(joined)
            {
                awaited.remove(&delivered.batch.lane);
                ended.push(delivered);
            }
        })
        .await;
        ended.extend(std::iter::from_fn(|| self.running.try_join_next()).map(joined));
        self.record(ended).await
    }

    async fn record(&mut self, ended: Vec<Delivered>) -> Result<(), Error> {
        let (mut settled, now) = (Settled::default(), Instant::now());
        for Delivered { mut batch, started, result } in ended {
            let progress = batch.settle(&mut settled);
            self.floor = self.floor.max(i64::try_from(batch.last_position).unwrap_or(0));
            self.failing_since = match result {
                Err(DeliveryError::Server(_)) => self.failing_since.or(Some(started)),
                _ => None,
            };
            self.report.delivered(&batch, &progress, result);
            self.note_progress(&batch, progress, now);
            if batch.entries.is_empty() {
                self.busy.remove(&batch.lane);
            } else {
                self.in_doubt.push((now + batch.backoff.next(), batch));
            }
        }
        if settled.added.is_empty() && settled.refused.is_empty() && settled.released.is_empty() {
            return Ok(());
        }
        self.outbox.settle(&settled).await?;
        settled.refused.iter().for_each(|row| self.lanes.block(row.channel, row.id));
        self.report.settled(&settled);
        Ok(())
    }

    fn note_progress(&mut self, batch: &Batch, Progress { added, held }: Progress, now: Instant) {
        added.keys().for_each(|lane| self.lanes.advanced(*lane));
        for lane in held.into_keys() {
            self.lanes.stalled(lane, added.get(&lane).copied().unwrap_or(0), now);
        }
        if batch.was_held && !added.is_empty() {
            self.lanes_due = now;
        }
    }
}

/// No task is aborted while the relay waits for it, so it can only have panicked.
fn joined(task: Result<Delivered, tokio::task::JoinError>) -> Delivered {
    task.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}
