//! `willow cluster restore --queue`: adds the items of a restored copy of a queue that the queue itself has lost.
//!
//! The records of the queue say what has become of each item. An item that is added again gets a new id, and keeps the old one in
//! `copy_of`. By this, a later merge recognizes it, whichever backup it uses.

use std::{
    collections::{HashMap, HashSet},
    time::Instant,
};

use indicatif::ProgressBar;
use serde::Serialize;
use willow_api::{
    Id, KeyValues,
    item::{EnqueueStatus, Item},
    job::{Job, JobState},
    restore::RestoredSpace,
};
use willow_client::Client;
use willow_model::limits::PAGE_LIMIT;
use willow_query::Query;

use super::{Advice, Source, add, read};
use crate::{
    args::{ms, read_query},
    output::{Output, failure::Failure, human_ms},
};

/// Jobs are searched this far before the backup, too, because the clocks of Raft groups may differ.
const MARGIN_MS: u64 = 600_000;
/// A job counts as newer than an item only if it is by this much. Their ages come from different responses.
const NEWER_MS: i128 = 1_000;

const ADVICE: Advice =
    Advice { if_stopped: "if you run the command again, it adds only what is still missing", if_repeated: "" };

/// What to merge.
pub(crate) struct Merge<'a> {
    pub(crate) queue: &'a str,
    /// A client of the space that has lost items.
    pub(crate) live: &'a Client,
    /// A client of its copy from the backup.
    pub(crate) copy: &'a Client,
    pub(crate) restored: &'a RestoredSpace,
    pub(crate) includes_cancelled: bool,
    pub(crate) is_dry_run: bool,
}

/// What has become of an item since the backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Present,
    /// It is done, or has failed for good.
    Finished,
    Cancelled,
    Superseded,
    Purged,
    /// The queue has no record of it: the queue was deleted, or the record has expired.
    Unknown,
}

impl Fate {
    fn of(job: &Job) -> Self {
        match job.state {
            JobState::Waiting | JobState::Delayed | JobState::InFlight => Self::Present,
            JobState::Purged if job.death.is_none() => Self::Purged,
            JobState::Done | JobState::Dead | JobState::Purged => Self::Finished,
            JobState::Cancelled => Self::Cancelled,
            JobState::Superseded => Self::Superseded,
        }
    }
}

/// The unfinished items of the backup, by what happens to them.
#[derive(Debug, Default, Serialize)]
struct Counts {
    /// With `dry_run`, those that would be.
    added: u64,
    /// Those of the added ones of which it is unknown whether they had finished.
    #[serde(skip)]
    without_record: u64,
    still_in_queue: u64,
    added_earlier: u64,
    finished_since: u64,
    cancelled_since: u64,
    superseded_since: u64,
    in_item_groups: u64,
    refused: u64,
    dry_run: bool,
}

/// An item that the queue has lost.
struct Missing {
    item: Item,
    fate: Fate,
    /// When it was enqueued, in ms after the merge began.
    enqueued_ms: i128,
}

impl Missing {
    /// The item that all its copies name.
    fn original(&self) -> Id {
        self.item.copy_of.unwrap_or(self.item.id)
    }
}

/// What the queue has got since the backup.
#[derive(Default)]
struct Since {
    /// The copies that earlier merges have added, by their original.
    copies: HashMap<Id, Vec<(Id, Fate)>>,
    /// For the channels of missing updatable items: when their newest other item was enqueued.
    newest_ms: HashMap<KeyValues, i128>,
}

impl Merge<'_> {
    pub(crate) async fn run(&self, output: &Output) -> Result<(), Failure> {
        let (began, mut counts) = (Instant::now(), Counts { dry_run: self.is_dry_run, ..Counts::default() });
        let mut missing = self.find_missing(began, &mut counts).await?;
        let since = self.read_since(began, &missing).await?;
        let mut earlier = HashMap::new();
        missing.retain(|it| {
            let mut copies = since.copies.get(&it.original()).into_iter().flatten();
            if let Some((copy, _)) = copies.find(|(_, fate)| !self.is_missing(*fate)) {
                earlier.insert(it.item.id, *copy);
                counts.added_earlier += 1;
                return false;
            }
            let newest_ms = since.newest_ms.get(&it.item.key_values).filter(|_| it.item.updatable);
            let is_superseded = newest_ms.is_some_and(|newest_ms| *newest_ms > it.enqueued_ms + NEWER_MS);
            counts.superseded_since += u64::from(is_superseded);
            !is_superseded
        });
        counts.without_record = missing.iter().filter(|it| it.fate == Fate::Unknown).count() as u64;
        match self.is_dry_run {
            true => counts.added = missing.len() as u64,
            false => self.add(missing, &since, &earlier, &mut counts).await?,
        }
        output.one(&counts)?;
        self.print_notes(&counts).await?;
        match counts.refused {
            0 => Ok(()),
            refused => Err(anyhow::anyhow!("items were refused ({refused}); {}", ADVICE.if_stopped).into()),
        }
    }

    fn is_missing(&self, fate: Fate) -> bool {
        matches!(fate, Fate::Purged | Fate::Unknown) || fate == Fate::Cancelled && self.includes_cancelled
    }

    /// Compares the items of the backup with the jobs of the queue.
    async fn find_missing(&self, began: Instant, counts: &mut Counts) -> Result<Vec<Missing>, Failure> {
        let items = self.copy.queue(self.queue).items();
        let mut pages = if self.is_dry_run { items } else { items.with_data() }.query_all(page_of(None));
        let (mut missing, progress) = (Vec::new(), ProgressBar::new_spinner().with_message("comparing items"));
        while let Some(page) = pages.next_page().await? {
            let now_ms = i128::from(ms(began.elapsed()));
            // Schedules and failure handlers have added the newer ones to the copy.
            let items: Vec<Item> =
                page.items.into_iter().filter(|it| it.revision.0 <= self.restored.revision).collect();
            let fates = self.fates_of(items.iter().map(|item| item.id).collect()).await?;
            progress.inc(items.len() as u64);
            for item in items {
                let fate = fates.get(&item.id).copied().unwrap_or(Fate::Unknown);
                match fate {
                    _ if self.is_missing(fate) && item.group.is_some() => counts.in_item_groups += 1,
                    _ if self.is_missing(fate) => {
                        missing.push(Missing { enqueued_ms: now_ms - i128::from(item.age_ms), item, fate });
                    }
                    Fate::Present => counts.still_in_queue += 1,
                    Fate::Cancelled => counts.cancelled_since += 1,
                    Fate::Superseded => counts.superseded_since += 1,
                    Fate::Finished | Fate::Purged | Fate::Unknown => counts.finished_since += 1,
                }
            }
        }
        progress.finish_and_clear();
        Ok(missing)
    }

    async fn fates_of(&self, ids: Vec<Id>) -> Result<HashMap<Id, Fate>, Failure> {
        let mut fates = HashMap::new();
        if !ids.is_empty() {
            let mut jobs = self.live.queue(self.queue).jobs().query_all(page_of(Some(ids)));
            while let Some(job) = jobs.next().await? {
                fates.insert(job.id, Fate::of(&job));
            }
        }
        Ok(fates)
    }

    async fn read_since(&self, began: Instant, missing: &[Missing]) -> Result<Since, Failure> {
        let mut since = Since::default();
        if missing.is_empty() {
            return Ok(since);
        }
        let updatable: HashSet<&KeyValues> =
            missing.iter().filter(|it| it.item.updatable).map(|it| &it.item.key_values).collect();
        let age_ms = self.restored.age_ms + ms(began.elapsed()) + MARGIN_MS;
        let query =
            Query { limit: PAGE_LIMIT, asks_default_limit: false, ..read_query(&format!("@age_ms <= {age_ms}"))? };
        let mut jobs = self.live.queue(self.queue).jobs().query_all(query);
        let progress = ProgressBar::new_spinner().with_message("reading newer jobs");
        // All pages of a query have their ages as of the first.
        let now_ms = i128::from(ms(began.elapsed()));
        while let Some(job) = jobs.next().await? {
            progress.inc(1);
            let (fate, enqueued_ms) = (Fate::of(&job), now_ms - i128::from(job.age_ms));
            if let Some(original) = job.copy_of {
                since.copies.entry(original).or_default().push((job.id, fate));
            } else if !self.is_missing(fate) && updatable.contains(&job.key_values) {
                let newest_ms = since.newest_ms.entry(job.key_values).or_insert(enqueued_ms);
                *newest_ms = enqueued_ms.max(*newest_ms);
            }
        }
        progress.finish_and_clear();
        Ok(since)
    }

    /// `earlier` has the copies that stand for items of the backup.
    async fn add(
        &self,
        mut missing: Vec<Missing>,
        since: &Since,
        earlier: &HashMap<Id, Id>,
        counts: &mut Counts,
    ) -> Result<(), Failure> {
        // The queue keeps only the first copy of two updatable items of a channel, so the older one must not be sent.
        missing.sort_by_key(|it| std::cmp::Reverse(it.item.revision));
        let (mut channels, before) = (HashSet::new(), missing.len());
        missing.retain(|it| !it.item.updatable || channels.insert(it.item.channel));
        counts.superseded_since += (before - missing.len()) as u64;
        let (mut ids, mut items) = (Vec::new(), Vec::new());
        while let Some(it) = missing.pop() {
            let mut parsed = match read::listed(ids.len() + 1, &it.item) {
                Ok(parsed) => parsed,
                Err(error) => {
                    eprintln!("item {} cannot be added: {}", it.item.id, it.item.data_error.unwrap_or(error));
                    counts.refused += 1;
                    continue;
                }
            };
            let original = it.original();
            // For a merge that runs at the same time. A copy that was purged again must not stop the next one.
            let lost_copies = since.copies.get(&original).map_or(0, Vec::len);
            parsed.item.idempotency_key = Some(format!("restore-{}-{lost_copies}", it.item.id));
            parsed.item.copy_of = Some(original);
            for id in parsed.item.after.iter_mut().filter_map(|other| other.item.as_mut()) {
                *id = earlier.get(id).copied().unwrap_or(*id);
            }
            ids.push((it.item.id, it.item.updatable));
            items.push(parsed);
        }
        for done in add(self.live, self.queue, items, &HashSet::new(), &Source::default(), &ADVICE).await? {
            match (done.error, done.status) {
                (Some(error), _) => {
                    eprintln!("item {} (line {}) was refused: {error}", ids[done.line - 1].0, done.line);
                    counts.refused += 1;
                }
                (None, Some(EnqueueStatus::Duplicate)) if ids[done.line - 1].1 => counts.superseded_since += 1,
                // Another merge is running, and was faster.
                (None, Some(EnqueueStatus::Duplicate)) => counts.added_earlier += 1,
                (None, _) => counts.added += 1,
            }
        }
        Ok(())
    }

    async fn print_notes(&self, counts: &Counts) -> Result<(), Failure> {
        let dead = self.copy.queue(self.queue).get().await?.dead_letters;
        let run = if self.is_dry_run { "would run" } else { "run" };
        for (count, note) in [
            (
                counts.without_record,
                &*format!("items of which the queue has no record {run} again, even if they had finished"),
            ),
            (counts.cancelled_since, "cancelled items are left out, unless you pass --include-cancelled"),
            (counts.in_item_groups, "members of item groups are left out; `willow group retry` reruns them"),
            (
                dead,
                "dead letters of the backup, and items that have expired since, are left out; --as restores a copy with them",
            ),
        ] {
            if count > 0 {
                eprintln!("note: {note} ({count})");
            }
        }
        if counts.added + counts.added_earlier + counts.refused == 0 {
            let (age, queue) = (human_ms(self.restored.age_ms), self.queue);
            eprintln!(
                "note: this backup, from {age} ago, has no item to add to {queue}. To undo a purge, choose a backup from before it; \
                 `willow changes` shows its time"
            );
        }
        if self.is_dry_run {
            eprintln!("nothing was added, because of --dry-run");
        }
        Ok(())
    }
}

fn page_of(ids: Option<Vec<Id>>) -> Query {
    Query { ids, limit: PAGE_LIMIT, asks_default_limit: false, ..Query::default() }
}
