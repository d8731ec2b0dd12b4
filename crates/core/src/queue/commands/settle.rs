//! Settles deliveries, and takes the next items in the same step. So a worker needs one call for each item.

use serde::{Deserialize, Serialize};
use willow_model::{
    Key,
    bugs::{self, Bug},
    limits::{CHECKPOINT_BYTES, LOG_BYTES, TRACEBACK_BYTES},
};
use willow_query::Filter;

use super::{
    dequeue::{self, take_next},
    release::release_unstarted,
};
use crate::{
    Context, LogVersion, Reply,
    context::timer::Timer,
    ids::Selector,
    limiter::{Costs, Feedback, Limiter},
    queue::{
        Error, Position, Queues, WorkResult,
        admin::pause::pause_like,
        dispatch::preemption::needed_back,
        item_groups::merges::lost_result,
        state::{
            history::EndedDelivery,
            items::{Wishes, is_superseded},
            rows::{Item, QueueRow, State},
        },
        validate,
    },
    table::Slot,
    types::{
        dequeue::Dequeue,
        item::Data,
        limit::Renewal,
        payload::is_payload,
        queue_outcome::{Delivered, Outcome, SettleReply, Settled},
    },
};

/// Settles deliveries, and takes the next items. This never waits for the next items, because the caller must know at once
/// whether it has settled the others.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Settle {
    /// The queue.
    pub queue: Selector,
    /// 1 to [`crate::limits::BATCH_ITEMS`] deliveries. Each has its own result.
    pub settlements: Vec<Settlement>,
    /// What to take afterwards. It is for the same queue, and does not wait.
    pub next: Option<Box<Dequeue>>,
}

declare! {
    Settle as it;
    since: Feature::WorkerCommands.since().max(Feature::Snoozing.since_if(it.has_snooze())).max(Feature::Declarations.since_if(it.has_decline())),
    cost: {
        let next = it.next.as_ref().map(|next| next.apply_cost()).unwrap_or_default();
        ApplyCost { units: it.settlements.len() + next.units, ..next }
    },
    new_keys: [],
    growth: if it.next.is_none() { Growth::Frees } else { Growth::Neutral },
    payloads: if it.settlements.iter().any(Settlement::has_payload) { Payloads::Results } else { Payloads::None },
    retry: Retry::WithRequestId,
    may_grant: it.next.is_some(),
    may_wait: false,
    queue: Some(id_of(&it.queue)),
    route: RouteBy::Custom(None),
    if_match: None,
    journal: None,
}

/// What to do with a delivery.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Settlement {
    /// The delivery.
    pub delivered: Delivered,
    /// What to do with it.
    pub how: How,
    /// What else the worker says.
    #[serde(rename = "+14 report")]
    pub report: Option<Box<Report>>,
}

/// What a worker says about its attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// What the attempt has really used. Rate limits count this instead of the item's costs. Only for the end of work that has started.
    pub used: Costs,
    /// State for the next attempt: JSON.
    pub checkpoint: Option<Data>,
    /// How far the work has come.
    pub progress: Option<Box<str>>,
    /// Where it has failed: text.
    pub traceback: Option<Data>,
    /// What it has logged: text. Only for the end of an attempt.
    #[serde(rename = "+20 logs")]
    pub logs: Option<Data>,
    /// What it has learned of the service that it calls. Only for the end of work that has started.
    #[serde(rename = "+22 feedback")]
    pub feedback: Option<Box<Feedback>>,
}

/// Pauses the channels that have the same value of a key as a snoozed item, for as long as the snooze.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnoozePause {
    /// The key.
    pub key: Key,
    /// Only channels that match this, too: those that the worker may take.
    pub within: Filter,
}

/// What to do with a delivery.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum How {
    /// The work is done.
    Ack {
        /// The item has to be done again after so many ms. It starts afresh: earlier failures do not count.
        again_in_ms: Option<u64>,
        /// What the work has returned: JSON of at most [`willow_model::limits::OUTPUT_BYTES`].
        #[serde(rename = "+5 output")]
        output: Option<Data>,
    },
    /// The work has failed. See [`crate::queue::Nack`].
    Nack {
        /// Delay in ms, instead of the backoff.
        delay_ms: Option<u64>,
        /// The position in the channel, instead of the item's `retry_position`.
        position: Option<Position>,
        /// A reason for people, which is stored with the item.
        reason: Option<Box<str>>,
        /// It is never tried again, and becomes a dead letter at once.
        #[serde(rename = "+5 gives_up")]
        gives_up: bool,
        /// What the work has returned although it has failed, as with `Ack`.
        #[serde(rename = "+6 output")]
        output: Option<Data>,
    },
    /// The item goes back to its old position. This does not count as an attempt.
    Release,
    /// The work goes on.
    Extend {
        /// New length of the lease, in ms from now. `None` keeps the old length.
        lease_ms: Option<u64>,
        /// How far the work is, as a text for people. `None` means as far as before.
        #[serde(rename = "+5 progress")]
        progress: Option<Box<str>>,
    },
    /// Like `Release`, for work that has not started. Rate limits do not count the delivery either.
    ReleaseUnstarted,
    /// Like `Release`, but the item is only due after a delay.
    Snooze {
        /// The delay, in ms.
        delay_ms: u64,
        /// What to pause meanwhile.
        pause: Option<Box<SnoozePause>>,
    },
    /// This version of the worker cannot run the job. It waits for another one, without an attempt.
    Decline {
        /// The cause, for people.
        reason: Box<str>,
        /// Set if the input is invalid for a task with this schema. Unless another version may accept it, the job is given up.
        schema: Option<Box<str>>,
    },
}

impl Settlement {
    /// Whether its result, its checkpoint, its traceback or its logs go to the payload store.
    #[must_use]
    pub fn has_payload(&self) -> bool {
        let output = match &self.how {
            How::Ack { output, .. } | How::Nack { output, .. } => output.as_ref(),
            How::Release | How::ReleaseUnstarted | How::Extend { .. } | How::Snooze { .. } | How::Decline { .. } => {
                None
            }
        };
        let reported =
            self.report.iter().flat_map(|report| [&report.checkpoint, &report.traceback, &report.logs]).flatten();
        output.into_iter().chain(reported).any(is_payload)
    }

    /// The bytes of its output, its checkpoint, its traceback and its logs.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let output = match &self.how {
            How::Ack { output, .. } | How::Nack { output, .. } => output.as_ref(),
            _ => None,
        };
        let reported =
            self.report.iter().flat_map(|report| [&report.checkpoint, &report.traceback, &report.logs]).flatten();
        output.into_iter().chain(reported).map(|data| data.len()).sum()
    }
}

impl Settle {
    /// Whether it needs [`crate::Feature::UnstartedWork`].
    pub(crate) fn has_unstarted_work(&self) -> bool {
        self.next.as_ref().is_some_and(|next| next.is_prefetch)
            || self.settlements.iter().any(|settlement| settlement.how == How::ReleaseUnstarted)
    }

    /// Makes it a command of a log without that feature.
    pub(crate) fn forget_unstarted_work(&mut self) {
        self.next.iter_mut().for_each(|next| next.is_prefetch = false);
        let unstarted = self.settlements.iter_mut().filter(|settlement| settlement.how == How::ReleaseUnstarted);
        unstarted.for_each(|settlement| settlement.how = How::Release);
    }

    /// Whether it snoozes an item.
    pub(crate) fn has_snooze(&self) -> bool {
        self.settlements.iter().any(|settlement| matches!(settlement.how, How::Snooze { .. }))
    }

    fn has_decline(&self) -> bool {
        self.settlements.iter().any(|settlement| matches!(settlement.how, How::Decline { .. }))
    }

    /// Whether it has a traceback. Workers send these by themselves, so an older log leaves them out.
    pub(crate) fn has_traceback(&self) -> bool {
        self.settlements.iter().flat_map(|settlement| &settlement.report).any(|report| report.traceback.is_some())
    }

    /// Whether it has logs. Workers send these by themselves, too.
    #[must_use]
    pub fn has_logs(&self) -> bool {
        self.settlements.iter().flat_map(|settlement| &settlement.report).any(|report| report.logs.is_some())
    }

    /// Leaves out the logs, where they would keep the settlements from being accepted.
    pub fn forget_logs(&mut self) {
        for Settlement { report, .. } in &mut self.settlements {
            report.iter_mut().for_each(|report| report.logs = None);
            report.take_if(|report| **report == Report::default());
        }
    }

    pub(crate) fn forget_tracebacks(&mut self) {
        for Settlement { report, .. } in &mut self.settlements {
            report.iter_mut().for_each(|report| report.traceback = None);
            report.take_if(|report| **report == Report::default());
        }
    }

    pub(in crate::queue) fn apply(self, queues: &mut Queues, limiter: &mut Limiter, cx: &mut Context) -> Reply {
        let queue = queues.active_queue(&self.queue)?;
        validate::batch("items", self.settlements.len())?;
        if let Some(next) = &self.next {
            dequeue::check(next, cx.version)?;
            validate::range("next.wait_ms", next.wait_ms, 0, 0)?;
            queues.recent_requests.note(queues.queue_row(queue).created, next, cx.now_ms);
        }
        let settlements = self.settlements.into_iter();
        let results = settlements.map(|settlement| settle_one(queues, queue, settlement, limiter, cx)).collect();
        queues.release_dependents(limiter, cx);
        let next = self.next.map(|next| take_next(queues, queue, &next, limiter, cx));
        Ok(Outcome::Settled(SettleReply { results, next: next.unwrap_or_default() }).into())
    }
}

fn settle_one(
    queues: &mut Queues,
    queue: Slot<QueueRow>,
    Settlement { delivered, how, report }: Settlement,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Result<Settled, Error> {
    check(&how, cx.version)?;
    report.as_deref().map_or(Ok(()), check_report)?;
    let slot = queues.delivery(queue, &delivered, cx.now_ms).inspect_err(|_| {
        let logs = report.as_ref().and_then(|report| report.logs.clone());
        logs.into_iter().for_each(|logs| queues.add_late_logs(queue, &delivered, logs, cx));
    })?;
    let how = as_failure(queues, slot, how, cx);
    let is_paused = match &how {
        How::Snooze { delay_ms, pause: Some(pause) } => {
            pause_like(queues, slot, (&pause.key, &pause.within), *delay_ms, cx)?
        }
        _ => false,
    };
    let Report { used, checkpoint, progress, traceback, logs, feedback } =
        report.map_or_else(Report::default, |report| *report);
    note_progress(queues, slot, progress);
    if let Some(checkpoint) = checkpoint {
        queues.item_mut(slot).notes_mut().past.checkpoint = Some(cx.store_blob(checkpoint));
    }
    if !matches!(how, How::Extend { .. } | How::ReleaseUnstarted | How::Decline { .. }) && !used.is_empty() {
        queues.correct_usage(slot, &queues.with_derived_usage(slot, &used, cx), limiter, cx);
    }
    let rest_ms = adapt_limits(queues, slot, &how, feedback.as_deref(), limiter, cx);
    Ok(match how {
        How::Ack { again_in_ms: None, output } => {
            let is_cancelled = queues.extra(slot).is_cancelled;
            finish(queues, slot, (output, used, logs), limiter, cx);
            if is_cancelled { Settled::Cancelled } else { Settled::Done }
        }
        How::Ack { again_in_ms: Some(delay_ms), output } => {
            let delivery =
                EndedDelivery { output, used, traceback, logs, ..queues.end_delivery(slot, false, limiter, cx) };
            queues.repeat_item(slot, delivery, delay_ms, limiter, cx)
        }
        How::Nack { delay_ms, position, reason, gives_up, output } => {
            let delivery =
                EndedDelivery { output, used, traceback, logs, ..queues.end_delivery(slot, false, limiter, cx) };
            queues.item_mut(slot).note_nack(reason);
            queues.fail(slot, delivery, Wishes { delay_ms, position, gives_up }, cx, limiter).into()
        }
        How::Release => {
            let delivery = queues.end_delivery(slot, false, limiter, cx);
            queues.return_item(slot, delivery, cx, limiter)
        }
        How::Snooze { delay_ms, .. } => {
            let delivery = queues.end_delivery(slot, false, limiter, cx);
            match queues.return_item_after(slot, delivery, delay_ms.max(rest_ms.unwrap_or(0)), cx, limiter) {
                Settled::Released => {
                    Settled::Snoozed { is_paused, is_signal_ignored: feedback.is_some() && rest_ms.is_none() }
                }
                ended => ended,
            }
        }
        How::ReleaseUnstarted => release_unstarted(queues, slot, limiter, cx),
        How::Decline { reason, .. } => decline(queues, slot, &reason, limiter, cx),
        How::Extend { lease_ms, progress } => match renew(queues, slot, lease_ms, limiter, cx) {
            Ok(Renewal { expires_in_ms, is_wanted_back }) => {
                note_progress(queues, slot, progress);
                Settled::Extended {
                    expires_in_ms,
                    is_superseded: is_superseded(&queues.channels, queues.item_row(slot)),
                    is_wanted_back,
                }
            }
            Err(Error::Cancelled { .. }) => Settled::Cancelled,
            Err(error) => return Err(error),
        },
    })
}

/// Returns what [`Limiter::note_signal`] does.
fn adapt_limits(
    queues: &Queues,
    slot: Slot<Item>,
    how: &How,
    feedback: Option<&Feedback>,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Option<u64> {
    match (how, feedback) {
        (How::Ack { .. }, None) => limiter.note_success(&queues.ending_work(slot, limiter)?, cx),
        (How::Ack { .. } | How::Nack { .. } | How::Release | How::Snooze { .. }, Some(feedback)) => {
            return limiter.note_signal(&queues.ending_work(slot, limiter)?, feedback, cx);
        }
        _ => {}
    }
    None
}

/// A job fails for good if its input is invalid for every version, or if its map needs a result that was lost.
fn as_failure(queues: &Queues, slot: Slot<Item>, how: How, cx: &Context) -> How {
    let reason = match &how {
        How::Decline { reason, schema: Some(schema) } if !queues.may_suit_other_version(slot, schema) => {
            Some(reason.clone())
        }
        How::Ack { again_in_ms: None, output: Some(output) } => lost_result(queues, slot, output, cx),
        _ => None,
    };
    if reason.is_some() {
        How::Nack { delay_ms: None, position: None, reason, gives_up: true, output: None }
    } else {
        how
    }
}

fn decline(queues: &mut Queues, slot: Slot<Item>, reason: &str, limiter: &mut Limiter, cx: &mut Context) -> Settled {
    if let Some(charge) = queues.charge_of(slot) {
        limiter.refund_start(&charge, cx);
    }
    let delay_ms = queues.note_incompatible(slot, reason, cx);
    let delivery = queues.end_delivery(slot, false, limiter, cx);
    match queues.return_item_after(slot, delivery, delay_ms, cx, limiter) {
        Settled::Released => Settled::Snoozed { is_paused: false, is_signal_ignored: false },
        ended => ended,
    }
}

/// Ends the delivery of an item that is done, and removes the item.
pub(super) fn finish(
    queues: &mut Queues,
    slot: Slot<Item>,
    (output, used, logs): (Option<Data>, Costs, Option<Data>),
    limiter: &mut Limiter,
    cx: &mut Context,
) {
    let result = if queues.extra(slot).is_cancelled { WorkResult::Cancelled } else { WorkResult::Done };
    let delivery = EndedDelivery { output, used, logs, ..queues.end_delivery(slot, false, limiter, cx) };
    queues.remember_work(slot, delivery, result, cx);
    if let Some(item) = queues.remove_ended_item(slot, cx) {
        queues.update_channel(item.channel, limiter, cx);
    }
}

/// Restarts the lease, and says how long it is. If the work was cancelled, the delivery ends: its consumer knows now.
pub(super) fn renew(
    queues: &mut Queues,
    slot: Slot<Item>,
    lease_ms: Option<u64>,
    limiter: &mut Limiter,
    cx: &mut Context,
) -> Result<Renewal, Error> {
    let item = queues.item_row(slot).id;
    if queues.extra(slot).is_cancelled {
        finish(queues, slot, (None, Costs::NONE, None), limiter, cx);
        return Err(Error::Cancelled { item });
    }
    queues.note_start(slot, cx);
    let give_back_ms = needed_back(queues, slot, limiter, cx);
    // Not `item_mut`, because a renewed lease is not a change for callers who follow the items.
    let Some(Item { state: State::InFlight(lease), .. }) = queues.items.get_mut(slot) else {
        return Err(Error::StaleLease { item });
    };
    cx.timers.clear(lease.expires_ms, Timer::ItemLease(slot.tag()));
    lease.lease_ms = lease_ms.unwrap_or(lease.lease_ms);
    let timeout_ms = lease.timeout_ms.filter(|_| !bugs::is_on(Bug::HeartbeatOutlivesTimeout));
    lease.expires_ms = [give_back_ms, timeout_ms].into_iter().flatten().fold(cx.after(lease.lease_ms), u64::min);
    cx.timers.set(lease.expires_ms, Timer::ItemLease(slot.tag()));
    let expires_in_ms = lease.expires_ms.saturating_sub(cx.after(0));
    Ok(Renewal { expires_in_ms, is_wanted_back: give_back_ms.is_some() })
}

/// Shows people how far the work is.
fn note_progress(queues: &mut Queues, slot: Slot<Item>, text: Option<Box<str>>) {
    let State::InFlight(lease) = &queues.item_row(slot).state else { return };
    if text.is_some()
        && lease.progress != text
        && let State::InFlight(lease) = &mut queues.item_mut(slot).state
    {
        lease.progress = text;
    }
}

fn check(how: &How, version: LogVersion) -> Result<(), Error> {
    match how {
        How::Ack { again_in_ms, output } => {
            validate::output(output.as_ref(), version)?;
            validate::delay("again_in_ms", again_in_ms.unwrap_or(0))
        }
        How::Nack { delay_ms, reason, output, .. } => {
            validate::output(output.as_ref(), version)?;
            validate::delay("delay_ms", delay_ms.unwrap_or(0))?;
            validate::label("reason", reason.as_deref())
        }
        How::Extend { lease_ms, progress } => {
            validate::label("progress", progress.as_deref())?;
            lease_ms.map_or(Ok(()), |lease_ms| validate::lease(lease_ms, version))
        }
        How::Snooze { delay_ms, .. } => validate::delay("delay_ms", *delay_ms),
        How::Decline { reason, .. } => validate::label("reason", Some(reason)),
        How::Release | How::ReleaseUnstarted => Ok(()),
    }
}

fn check_report(Report { used, checkpoint, progress, traceback, logs, feedback: _ }: &Report) -> Result<(), Error> {
    used.check_usage().map_err(|bounds| validate::out_of_bounds("used", bounds))?;
    validate::length("checkpoint", checkpoint.as_deref().map_or(0, <[u8]>::len), CHECKPOINT_BYTES)?;
    validate::length("traceback", traceback.as_deref().map_or(0, <[u8]>::len), TRACEBACK_BYTES)?;
    validate::length("logs", logs.as_deref().map_or(0, <[u8]>::len), LOG_BYTES)?;
    validate::label("progress", progress.as_deref())
}
