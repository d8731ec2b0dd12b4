//! The rows of one queue that are in flight, and what is known of each.

use std::collections::{BTreeMap, HashSet};

use willow_api::{
    Id,
    item::{EnqueueReply, EnqueueStatus, NewItem},
};

use crate::{
    backoff::Backoff,
    item::Content,
    lanes::{Candidate, Lane},
};

/// What the queue has last said about a row.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Verdict {
    /// Nothing yet.
    Untried,
    /// The queue has this very row. The reply is missing if only its receipt says so.
    Added(Option<EnqueueReply>),
    /// Its channel takes nothing now.
    ChannelHeld(String),
    /// Its queue takes nothing now.
    QueueHeld(String),
    /// It needs an operator.
    Refused(String),
    /// Nothing is proven. It is set aside, because sending it again could add it twice.
    Forgotten,
}

#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) row: Candidate,
    /// `None` if it is not to be sent.
    pub(crate) item: Option<Box<NewItem>>,
    pub(crate) verdict: Verdict,
    /// Whether a call may have added it, or may still do so. It keeps its position until that is resolved.
    pub(crate) is_in_doubt: bool,
    /// Whether the reply to its own call says that it was not tried. That stands even if the receipts do not reach back to its
    /// position, as when a copy of the database has run ahead.
    pub(crate) was_answered: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Batch {
    pub(crate) lane: Lane,
    /// Empty if it cannot be read. Then all rows are refused.
    pub(crate) queue: String,
    /// In the order of their positions.
    pub(crate) entries: Vec<Entry>,
    /// Whether the rows come from lanes.
    pub(crate) was_held: bool,
    /// The last position that the queue has reported.
    pub(crate) last_position: u64,
    /// For the next attempt to resolve it.
    pub(crate) backoff: Backoff,
}

/// A row that is set aside.
#[derive(Clone, Debug)]
pub(crate) struct Refusal {
    pub(crate) id: i64,
    pub(crate) channel: Lane,
    pub(crate) reason: String,
}

/// A row that was not added, and gives up its position.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Release {
    pub(crate) id: i64,
    pub(crate) queue: Lane,
    pub(crate) channel: Lane,
    /// The one of these two lanes that takes nothing now.
    pub(crate) held: Option<Lane>,
}

/// Rows that are no longer in flight.
#[derive(Debug, Default)]
pub(crate) struct Settled {
    /// With their positions.
    pub(crate) added: Vec<(i64, i64)>,
    /// Added rows for which the queue had an item already.
    pub(crate) duplicates: Vec<(i64, Id)>,
    /// How many added rows have replaced the data of an item.
    pub(crate) updates: usize,
    pub(crate) refused: Vec<Refusal>,
    pub(crate) released: Vec<Release>,
}

/// How far the lanes of a batch have got.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// How many rows of each lane were added.
    pub(crate) added: BTreeMap<Lane, usize>,
    /// The lanes that take nothing now, and why.
    pub(crate) held: BTreeMap<Lane, String>,
}

impl Batch {
    /// One batch for each queue. Rows are `in_doubt` if an earlier session has given them their positions. They are only resolved.
    pub(crate) fn of(rows: Vec<(Candidate, Content)>, in_doubt: bool) -> Vec<Self> {
        let mut batches = BTreeMap::<Lane, Self>::new();
        for (row, Content { queue, item }) in rows {
            let batch = batches.entry(row.queue).or_insert_with(|| Self { lane: row.queue, ..Self::default() });
            let is_in_doubt = in_doubt && queue.is_some();
            if let Some(queue) = queue {
                batch.queue = queue;
            }
            let (item, verdict) = match item {
                _ if in_doubt => (None, Verdict::Untried),
                Ok(item) => (Some(item), Verdict::Untried),
                Err(reason) => (None, Verdict::Refused(reason)),
            };
            batch.entries.push(Entry { row, item, verdict, is_in_doubt, was_answered: false });
        }
        batches.into_values().collect()
    }

    /// Moves the rows that are settled into `settled`. While one is in doubt, only those that were added are: the others could pass it.
    pub(crate) fn settle(&mut self, settled: &mut Settled) -> Progress {
        let mut progress = Progress::default();
        self.entries.retain(|Entry { row, verdict, .. }| {
            let Verdict::Added(reply) = verdict else { return true };
            settled.added.push((row.id, row.position.unwrap_or_default()));
            match reply.map(|reply| (reply.status, reply.item)) {
                Some((EnqueueStatus::Duplicate, item)) => settled.duplicates.push((row.id, item)),
                Some((EnqueueStatus::Updated, _)) => settled.updates += 1,
                Some((EnqueueStatus::Created, _)) | None => {}
            }
            [row.channel, row.queue].into_iter().for_each(|lane| *progress.added.entry(lane).or_default() += 1);
            false
        });
        if self.entries.iter().any(|entry| entry.is_in_doubt) {
            return progress;
        }
        // A full queue holds back all its rows, so that they keep their order across channels.
        progress.held.extend(self.entries.iter().find_map(|entry| match &entry.verdict {
            Verdict::QueueHeld(reason) => Some((self.lane, reason.clone())),
            _ => None,
        }));
        // Only the first row that a channel has left counts. The others get their verdict when it is their turn.
        let (mut seen, mut blocked) = (HashSet::new(), HashSet::new());
        for Entry { row, verdict, .. } in self.entries.drain(..) {
            let is_first = seen.insert(row.channel);
            let refusal = match verdict {
                Verdict::Forgotten => Some(FORGOTTEN.to_owned()),
                Verdict::Refused(reason) if is_first => Some(reason),
                Verdict::ChannelHeld(reason) if is_first => {
                    progress.held.insert(row.channel, reason);
                    None
                }
                _ => None,
            };
            if let Some(reason) = refusal {
                blocked.insert(row.channel);
                settled.refused.push(Refusal { id: row.id, channel: row.channel, reason });
                continue;
            }
            let is_held = |lane: &Lane| progress.held.contains_key(lane) || blocked.contains(lane);
            let held = [row.channel, row.queue].into_iter().find(is_held);
            settled.released.push(Release { id: row.id, queue: row.queue, channel: row.channel, held });
        }
        progress
    }
}

const FORGOTTEN: &str = "the row was sent before, and the queue no longer knows whether it was added; delete the row if its \
                                    work was done, or else set `refused` to NULL";

#[cfg(test)]
mod tests {
    use super::*;

    const QUEUE: Lane = Lane(-100);

    fn batch(rows: &[(i64, Verdict)]) -> Batch {
        let entry = |(id, (channel, verdict)): (i64, &(i64, Verdict))| Entry {
            row: Candidate { id, position: Some(id), queue: QUEUE, channel: Lane(*channel), ..Candidate::default() },
            item: None,
            verdict: verdict.clone(),
            is_in_doubt: false,
            was_answered: false,
        };
        Batch { lane: QUEUE, entries: (1..).zip(rows).map(entry).collect(), ..Batch::default() }
    }

    #[test]
    fn the_first_row_that_a_channel_has_left_decides() {
        let (bad, full) = (Verdict::Refused("bad".to_owned()), Verdict::ChannelHeld("full".to_owned()));
        let forgotten = Verdict::Forgotten;
        let rows =
            [(-1, full), (-1, bad.clone()), (-2, bad.clone()), (-2, bad), (-2, forgotten), (-3, Verdict::Untried)];
        let mut settled = Settled::default();
        batch(&rows).settle(&mut settled);
        assert_eq!(settled.refused.iter().map(|row| row.id).collect::<Vec<_>>(), [3, 5]);
        let released: Vec<_> = settled.released.iter().map(|row| (row.id, row.held.map(|lane| lane.0))).collect();
        assert_eq!(released, [(1, Some(-1)), (2, Some(-1)), (4, Some(-2)), (6, None)]);
    }

    #[test]
    fn no_row_gives_up_its_position_while_one_is_in_doubt() {
        let mut batch = batch(&[(-1, Verdict::Added(None)), (-1, Verdict::Untried), (-1, Verdict::Untried)]);
        batch.entries[1].is_in_doubt = true;
        let mut settled = Settled::default();
        batch.settle(&mut settled);
        assert_eq!((&*settled.added, settled.released.len(), batch.entries.len()), (&[(1, 1)][..], 0, 2));
    }
}
