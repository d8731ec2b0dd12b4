//! The recorded form of an answer. It contains only what a retry needs. The rest comes from the retried command and
//! from the current rows.

use serde::{Deserialize, Serialize};
use willow_model::{Id, Kind, Revision};

use crate::partition_map::ValueHash;
use crate::{
    Feature, LogVersion, Outcome,
    ids::id_of,
    limiter::{self, Costs},
    locker,
    queue::{self},
    types::{
        limit::{Blocking, CounterView},
        queue_outcome::{Delivered, Enqueued, How, Settled},
    },
};

/// An answer without the parts that are stored elsewhere.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum RecordedAnswer {
    /// The complete answer, which is small.
    Whole(Box<Outcome>),
    /// An increment, with the counter at that time.
    Incremented {
        counter: RecordedCounter,
        added: u64,
        hold: Option<Id>,
        #[serde(rename = "+14 costs")]
        costs: Costs,
        #[serde(rename = "+23 shadow_denied_by")]
        shadow_denied_by: Vec<Blocking>,
    },
    /// A decrement or a set counter.
    Counter(RecordedCounter),
    /// A rule. A retry shows its current state.
    Rule(Id),
    /// An override. A retry shows its current state.
    Override(Id),
    /// A queue. A retry shows its current state.
    Queue(Id),
    /// The channel in the command. A retry shows its current state.
    Channel,
    /// A result for each item of the command.
    Enqueued(Vec<RecordedItem>),
    /// The deliveries. A retry shows those that are still running.
    Dequeued(Vec<Delivered>),
    /// A result for each item of the command.
    Acked(RecordedAcks),
    /// A result for each delivery of the command, and the next deliveries.
    Settled(Vec<Result<Settled, queue::Error>>, Vec<Delivered>),
}

/// The answer to an ack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RecordedAcks {
    items: u32,
    /// The refused items, by their position.
    refused: Vec<(u32, queue::Error)>,
}

/// A counter without its key values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RecordedCounter {
    id: Id,
    amount: u64,
    held: u64,
    revision: Revision,
    #[serde(rename = "+14 costs")]
    costs: Costs,
}

/// The result for an enqueued item. Revisions are relative to the previous item.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum RecordedItem {
    /// A new item. Its id is derived from its channel and revision, and from the salt, which only the first one has.
    Created {
        after: u64,
        #[serde(rename = "+20 salt")]
        salt: u64,
    },
    /// An updated item. `None` means the same item as in the previous update.
    Updated { after: u64, item: Option<Id> },
    /// A duplicate or refused item, or a result with further details.
    Whole(Result<Enqueued, queue::Error>),
}

impl RecordedAnswer {
    pub(crate) fn of(outcome: &Outcome, version: LogVersion) -> Self {
        match outcome {
            Outcome::Limit(limiter::Outcome::Incremented(incremented)) => Self::Incremented {
                counter: RecordedCounter::of(&incremented.counter),
                added: incremented.amount,
                costs: incremented.costs.clone(),
                hold: incremented.hold.as_ref().map(|hold| hold.id),
                shadow_denied_by: match version.has(Feature::AddedGrants) {
                    true => incremented.shadow_denied_by.clone(),
                    false => Vec::new(),
                },
            },
            Outcome::Limit(limiter::Outcome::Counter(counter)) => Self::Counter(RecordedCounter::of(counter)),
            Outcome::Limit(limiter::Outcome::Rule(rule)) => Self::Rule(rule.id),
            Outcome::Limit(limiter::Outcome::Override(override_)) => Self::Override(override_.id),
            Outcome::Queue(queue::Outcome::Queue(queue)) => Self::Queue(queue.id),
            Outcome::Queue(queue::Outcome::Channel(_)) => Self::Channel,
            Outcome::Queue(queue::Outcome::Enqueued(answers)) => Self::Enqueued(items(answers)),
            Outcome::Queue(queue::Outcome::Dequeued(deliveries)) => Self::Dequeued(delivered(deliveries)),
            Outcome::Queue(queue::Outcome::Settled(reply)) => {
                Self::Settled(reply.results.clone(), delivered(&reply.next))
            }
            Outcome::Queue(queue::Outcome::Acked(answers)) => {
                let refused = (0..).zip(answers).filter_map(|(at, answer)| Some((at, answer.as_ref().err()?.clone())));
                let items = u32::try_from(answers.len()).unwrap_or(u32::MAX);
                Self::Acked(RecordedAcks { items, refused: refused.collect() })
            }
            outcome => Self::Whole(Box::new(outcome.clone())),
        }
    }

    pub(super) fn encode(&self, version: LogVersion) -> Box<[u8]> {
        let written = willow_encoding::write_marked(version.layout(), Vec::with_capacity(128), self);
        // One copy costs less than a buffer that grows several times, and then shrinks.
        written.expect("answers have an encoding").bytes.as_slice().into()
    }

    pub(super) fn decode(bytes: &[u8]) -> Self {
        willow_encoding::from_marked_bytes(bytes).expect("it was encoded by this program, and restored as it was")
    }

    /// Whether the caller got something that others then cannot have.
    pub(crate) fn is_grant(&self) -> bool {
        let is_lock = |outcome: &Outcome| {
            matches!(outcome, Outcome::Lock(locker::Outcome::Acquired(_) | locker::Outcome::Session(_)))
        };
        match self {
            Self::Whole(outcome) => is_lock(outcome),
            Self::Settled(_, next) => !next.is_empty(),
            recorded => matches!(recorded, Self::Incremented { .. } | Self::Dequeued(_)),
        }
    }

    /// Whether it answers a batch of which all items were refused.
    pub(crate) fn is_refusal(&self) -> bool {
        match self {
            Self::Whole(outcome) => !outcome.has_changed(),
            Self::Enqueued(items) => items.iter().all(|item| matches!(item, RecordedItem::Whole(Err(_)))),
            Self::Acked(acks) => acks.refused.len() == acks.items as usize,
            Self::Settled(results, next) => next.is_empty() && results.iter().all(Result::is_err),
            _ => false,
        }
    }

    /// The session that the request has started without a lock.
    pub(crate) fn session(&self) -> Option<locker::SessionId> {
        let Self::Whole(outcome) = self else { return None };
        if let Outcome::Lock(locker::Outcome::Session(started)) = &**outcome { Some(started.session) } else { None }
    }

    /// What stays of the answer if the grant in it is taken back. `None` if nothing does, so that a retry is done afresh.
    pub(crate) fn without_grant(&self) -> Option<Self> {
        if let Self::Settled(results, _) = self { Some(Self::Settled(results.clone(), vec![])) } else { None }
    }
}

impl RecordedCounter {
    fn of(counter: &CounterView) -> Self {
        let CounterView { id, amount, held, revision, .. } = *counter;
        Self { id, amount, held, revision, costs: counter.costs.clone() }
    }

    pub(crate) fn revision(&self) -> Revision {
        self.revision
    }

    /// The counter that an increment added to.
    pub(crate) fn id(&self) -> Id {
        self.id
    }

    /// The original answer, with the key values from the command.
    pub(crate) fn view(self, command: &limiter::Command) -> Option<CounterView> {
        let key_values = match command {
            limiter::Command::Increment(command) => &command.key_values,
            limiter::Command::Decrement(command) => &command.key_values,
            limiter::Command::SetCounter(command) => &command.key_values,
            _ => return None,
        };
        let Self { id, amount, held, revision, costs } = self;
        Some(CounterView { id, key_values: key_values.clone(), amount, held, revision, costs })
    }
}

impl RecordedAcks {
    /// The original answers.
    pub(crate) fn list(self) -> Vec<Result<(), queue::Error>> {
        let mut refused = self.refused.into_iter().peekable();
        let answer = |at| refused.next_if(|(refused_at, _)| *refused_at == at).map_or(Ok(()), |(_, error)| Err(error));
        (0..self.items).map(answer).collect()
    }
}

fn delivered(deliveries: &[queue::Delivery]) -> Vec<Delivered> {
    deliveries.iter().map(|delivery| Delivered { item: delivery.item, token: delivery.token }).collect()
}

fn items(answers: &[Result<Enqueued, queue::Error>]) -> Vec<RecordedItem> {
    let (mut revision, mut updated, mut has_salt) = (0, None, false);
    let mut item = |answer: &Result<Enqueued, queue::Error>| match answer {
        Ok(Enqueued {
            item,
            revision: now,
            how: how @ (How::Created | How::Updated),
            waits_for: None,
            max_weight: None,
            unknown_after: None,
            channel,
            is_too_costly: false,
        }) => {
            let after = now.0.wrapping_sub(std::mem::replace(&mut revision, now.0));
            if *how == How::Created {
                let salt =
                    if std::mem::replace(&mut has_salt, true) { 0 } else { queue::salt_of(*item, *channel, *now) };
                return RecordedItem::Created { after, salt };
            }
            let is_same = updated.replace(*item) == Some(*item);
            RecordedItem::Updated { after, item: (!is_same).then_some(*item) }
        }
        answer => RecordedItem::Whole(answer.clone()),
    };
    answers.iter().map(&mut item).collect()
}

/// The original answers to an enqueue.
pub(crate) fn enqueued(
    recorded: Vec<RecordedItem>,
    command: &queue::Enqueue,
    hash: Option<ValueHash>,
) -> Vec<Result<Enqueued, queue::Error>> {
    let queue = id_of(&command.queue);
    let (mut revision, mut updated, mut first_salt) = (0_u64, None, 0);
    let channel = |item: &queue::NewItem| Id::derive(Kind::Channel, Some(queue), item.key_values.as_bytes());
    let answer = |(recorded, new): (RecordedItem, &queue::NewItem)| {
        let (item, after, how) = match recorded {
            RecordedItem::Created { after, salt } => {
                first_salt |= salt;
                (None, after, How::Created)
            }
            RecordedItem::Updated { after, item } => {
                updated = item.or(updated);
                (updated, after, How::Updated)
            }
            RecordedItem::Whole(answer) => return answer,
        };
        revision = revision.wrapping_add(after);
        let channel = channel(new);
        let item = item.unwrap_or_else(|| queue::item_id(channel, Revision(revision), hash, first_salt));
        Ok(Enqueued::new(item, channel, Revision(revision), how))
    };
    recorded.into_iter().zip(&command.items).map(answer).collect()
}
