//! What a queue did in each of the last 60 minutes.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use super::{
    history::{Histories, Minute, add},
    rows::QueueRow,
};
use crate::{
    Context, Feature,
    answer::{Answer, Answered, Lookup, Step},
    ids::Selector,
    limits::ACTIVITY_MINUTES,
    queue::Queues,
    table::Slot,
};

const MINUTE_MS: u64 = 60_000;

/// Reads what a queue did lately.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetActivity {
    /// The queue.
    pub queue: Selector,
}

declare_read! {
    GetActivity as it;
    since: LogVersion::FIRST,
    queue: Some(id_of(&it.queue)),
    with_isolated: false,
    route: ReadRoute::Sum(None, |sum, part| {
        for minute in part.minutes {
            sum.minutes.iter_mut().filter(|own| own.number == minute.number).for_each(|own| own.add(&minute));
        }
    }),
}

/// What a queue did lately.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Activity {
    /// The last [`ACTIVITY_MINUTES`] minutes, oldest first. The last one is not over yet.
    pub minutes: Vec<Minute>,
    /// The most bytes of the queue's history. With 0, it remembers nothing.
    pub history_bytes: u64,
}

impl Answer for GetActivity {
    type Input<'a> = &'a Queues;
    type Reply = Activity;
    type Progress = ();

    fn answer(&self, (): &mut (), queues: &Queues, lookup: Lookup<'_>) -> Answered<Activity> {
        let queue = queues.queue_to_read(&self.queue)?;
        let known = queues.histories.row(queue).map(|row| &row.minutes);
        let minute = |number| {
            let known = known.and_then(|minutes| minutes.iter().find(|minute| minute.number == number));
            known.copied().unwrap_or_else(|| Minute { number, ..Minute::default() })
        };
        let minutes = last_hour(lookup.now_ms).map(minute).collect();
        Ok(Step::Done(Activity { minutes, history_bytes: queues.histories.max_bytes(queue) }))
    }
}

/// The numbers of the last [`ACTIVITY_MINUTES`] minutes, oldest first.
pub(in crate::queue) fn last_hour(now_ms: u64) -> RangeInclusive<u64> {
    let now = now_ms / MINUTE_MS;
    now.saturating_sub(ACTIVITY_MINUTES - 1)..=now
}

impl Minute {
    /// Adds what another queue did in the same minute.
    pub fn add(&mut self, other: &Self) {
        let Self { number: _, enqueued, started, done, failed, dead, cancelled, waited_ms, worked_ms } = *other;
        for (sum, count) in [
            (&mut self.enqueued, enqueued),
            (&mut self.started, started),
            (&mut self.done, done),
            (&mut self.failed, failed),
            (&mut self.dead, dead),
            (&mut self.cancelled, cancelled),
        ] {
            *sum = sum.saturating_add(count);
        }
        self.waited_ms = self.waited_ms.saturating_add(waited_ms);
        self.worked_ms = self.worked_ms.saturating_add(worked_ms);
    }
}

impl Histories {
    /// Counts something in the current minute.
    pub(in crate::queue) fn count(&mut self, queue: Slot<QueueRow>, cx: &Context, count: impl FnOnce(&mut Minute)) {
        if !cx.has(Feature::QueueHistory) || self.max_bytes(queue) == 0 {
            return;
        }
        let minutes = &mut self.row_mut(queue).minutes;
        let number = cx.now_ms / MINUTE_MS;
        if minutes.back().is_none_or(|last| last.number != number) {
            while minutes.front().is_some_and(|first| first.number + ACTIVITY_MINUTES <= number) {
                minutes.pop_front();
            }
            minutes.push_back(Minute { number, ..Minute::default() });
        }
        minutes.back_mut().map(count);
    }

    /// Counts an item that was removed while it waited.
    pub(in crate::queue) fn count_cancelled(&mut self, queue: Slot<QueueRow>, cx: &Context) {
        self.count(queue, cx, |minute| add(&mut minute.cancelled));
    }
}
