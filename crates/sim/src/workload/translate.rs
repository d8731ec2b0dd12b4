//! Converts between the types of histories and those of the space.

use willow_core::limiter::{self, Costs, Decrement, GetCounter, HeartbeatHold, Increment, ReleaseHold, Selector};
use willow_core::locker::{
    self, Acquire, CreateSession, EndSession, ForceRelease, GetLock, HeartbeatLock, HeartbeatSession, LockRequest,
    Release, SessionId,
};
use willow_core::queue::{
    self, Ack, After, CancelItem, Delivered, Dequeue, Enqueue, Extend, GetItem, LeaseToken, Nack, NewItem, Order,
    Other, QueryItems, Settle, SettleReply, Settled, Settlement, Settling, Timing,
};
use willow_core::{Command, Outcome, Refusal as Refused};
use willow_model::{Id, Key, Revision};
use willow_query::Query;

use super::names::{self, key_values, lock_id};
use super::{Look, Looked};
use crate::history::{self, Action, Answer, Delivery, Grant, Holder, How, ItemView, LockView, Mode, Nacked, Refusal};

/// Items per page. This is a small number, so that there are many pages.
const PAGE: u32 = 4;

/// The command for an operation. `None` for reads, and for names that no server has given out.
pub(super) fn command(action: &Action, client: u32) -> Option<Command> {
    Some(match action {
        Action::CreateSession { .. }
        | Action::EndSession { .. }
        | Action::RenewSession { .. }
        | Action::Acquire { .. }
        | Action::Release { .. }
        | Action::RenewLock { .. }
        | Action::ForceRelease { .. } => Command::Lock(lock_command(action)?),
        Action::Increment { .. } | Action::Decrement { .. } | Action::RenewHold { .. } | Action::ReleaseHold { .. } => {
            Command::Limit(limit_command(action)?)
        }
        _ => Command::Queue(queue_command(action, client)?),
    })
}

fn lock_command(action: &Action) -> Option<locker::Command> {
    Some(match action {
        Action::CreateSession { ttl_ms } => {
            locker::Command::CreateSession(CreateSession { ttl_ms: *ttl_ms, owner: None })
        }
        Action::EndSession { session } => locker::Command::EndSession(EndSession { session: session_id(session)? }),
        Action::RenewSession { session } => {
            locker::Command::HeartbeatSession(HeartbeatSession { session: session_id(session)? })
        }
        Action::Acquire { locks, session, ttl_ms, wait_ms, owner } => {
            let request =
                |(name, mode): &(String, Mode)| LockRequest { key_values: key_values(name), mode: lock_mode(*mode) };
            let session = match session {
                Some(session) => Some(session_id(session)?),
                None => None,
            };
            locker::Command::Acquire(Acquire {
                locks: locks.iter().map(request).collect(),
                session,
                ttl_ms: Some(*ttl_ms),
                wait_ms: *wait_ms,
                owner: Some(owner.as_str().into()),
                within: Box::default(),
            })
        }
        Action::Release { lock, session, token } => locker::Command::Release(Release {
            lock: lock_id(lock),
            session: session_id(session)?,
            token: token.map(Revision),
        }),
        Action::RenewLock { lock, session, token } => locker::Command::HeartbeatLock(HeartbeatLock {
            lock: lock_id(lock),
            session: session_id(session)?,
            token: token.map(Revision),
        }),
        Action::ForceRelease { lock } => {
            locker::Command::ForceRelease(ForceRelease { lock: lock_id(lock), by: None, reason: None })
        }
        _ => return None,
    })
}

fn limit_command(action: &Action) -> Option<limiter::Command> {
    Some(match action {
        Action::Increment { counter, amount, hold_ttl_ms, wait_ms } => limiter::Command::Increment(Increment {
            key_values: key_values(counter),
            amount: *amount,
            hold_ttl_ms: *hold_ttl_ms,
            wait_ms: *wait_ms,
            owner: None,
            within: Box::default(),
            costs: Costs::NONE,
        }),
        Action::Decrement { counter, amount } => limiter::Command::Decrement(Decrement {
            key_values: key_values(counter),
            amount: *amount,
            costs: Costs::NONE,
        }),
        Action::RenewHold { hold } => {
            limiter::Command::HeartbeatHold(HeartbeatHold { hold: hold.parse().ok()?, ttl_ms: None })
        }
        Action::ReleaseHold { hold } => {
            limiter::Command::ReleaseHold(ReleaseHold { hold: hold.parse().ok()?, used: Costs::NONE, feedback: None })
        }
        _ => return None,
    })
}

fn queue_command(action: &Action, client: u32) -> Option<queue::Command> {
    let selector = |queue: &str| Selector::Name(queue.into());
    Some(match action {
        Action::Enqueue { queue, channel, data, updatable } => {
            let data = super::item_data::of(data);
            let mut item = NewItem::new(key_values(channel), data, "text/plain");
            item.options.updatable = Some(*updatable);
            item.options.in_order = (queue == names::ORDERED).then_some(true);
            if channel == names::STEPS[1] {
                let after = After {
                    others: vec![Other::Channel(key_values(names::STEPS[0]))],
                    ignores_failures: true,
                    ended: Vec::new(),
                    within: None,
                };
                item.timing = Some(Timing { after: Some(after), ..Timing::default() }.into());
            }
            queue::Command::Enqueue(Enqueue { queue: selector(queue), items: vec![item] })
        }
        Action::Dequeue { queue, max_items, lease_ms, wait_ms } => queue::Command::Dequeue(Dequeue {
            queue: selector(queue),
            query: Query::default(),
            order: if queue == names::TURNS { fair() } else { Order::Oldest },
            tolerations: vec![],
            max_items: *max_items,
            lease_ms: Some(*lease_ms),
            wait_ms: *wait_ms,
            consumer: Some(format!("c{client}").into()),
            is_prefetch: false,
            batch: None,
            version: None,
        }),
        Action::Ack { queue, item, token } => {
            queue::Command::Ack(Ack { queue: selector(queue), items: vec![delivered(item, token)?] })
        }
        Action::Nack { queue, item, token } => queue::Command::Nack(Nack {
            queue: selector(queue),
            delivered: delivered(item, token)?,
            delay_ms: None,
            position: None,
            reason: None,
        }),
        Action::Return { queue, item, token } => {
            queue::Command::Release(queue::Release { queue: selector(queue), delivered: delivered(item, token)? })
        }
        Action::Extend { queue, item, token } => queue::Command::Extend(Extend {
            queue: selector(queue),
            delivered: delivered(item, token)?,
            lease_ms: None,
        }),
        Action::Cancel { queue, item } => {
            queue::Command::CancelItem(CancelItem { queue: selector(queue), item: item.parse().ok()?, within: None })
        }
        Action::Settle { settlement, next } => {
            let (queue, item, token) = settlement.delivery()?;
            let how = match **settlement {
                Action::Ack { .. } => Settling::Ack { again_in_ms: None, output: None },
                Action::Nack { .. } => {
                    Settling::Nack { delay_ms: None, position: None, reason: None, gives_up: false, output: None }
                }
                _ => Settling::Release,
            };
            let queue::Command::Dequeue(next) = queue_command(next, client)? else { return None };
            queue::Command::Settle(Settle {
                queue: selector(queue),
                settlements: vec![Settlement { delivered: delivered(item, token)?, how, report: None }],
                next: Some(Box::new(Dequeue { is_prefetch: client.is_multiple_of(2), ..next })),
            })
        }
        _ => return None,
    })
}

/// The dequeue order for fair queuing by namespace.
fn fair() -> Order {
    Order::fair(Key::new("namespace").expect("a short word is a key"), vec![])
}

/// Converts an outcome of the space to a response.
pub(super) fn answer(action: &Action, outcome: Outcome) -> Result<Answer, Refused> {
    Ok(match outcome {
        Outcome::Lock(outcome) => lock_answer(action, outcome),
        Outcome::Limit(limiter::Outcome::Incremented(incremented)) => Answer::Incremented {
            amount: incremented.counter.amount,
            hold: incremented.hold.map(|hold| hold.id.to_string()),
        },
        Outcome::Limit(limiter::Outcome::Counter(counter)) => Answer::Decremented { amount: counter.amount },
        Outcome::Limit(limiter::Outcome::Renewed { expires_in_ms, is_wanted_back }) => {
            Answer::Renewed { expires_in_ms, is_wanted_back }
        }
        Outcome::Limit(limiter::Outcome::Released { amount }) => Answer::HoldReleased { amount },
        Outcome::Queue(outcome) => return queue_answer(outcome),
        // Clients never request anything else.
        Outcome::Done
        | Outcome::Waiting(_)
        | Outcome::Cancelled { .. }
        | Outcome::Limit(_)
        | Outcome::Cursor(_)
        | Outcome::Catalogue(_)
        | Outcome::Space(_)
        | Outcome::SpaceRemoved { .. }
        | Outcome::Group(_)
        | Outcome::Identity(_)
        | Outcome::App(_)
        | Outcome::Erased(_)
        | Outcome::Response(_)
        | Outcome::Partition(_) => Answer::Ended,
    })
}

fn lock_answer(action: &Action, outcome: locker::Outcome) -> Answer {
    match outcome {
        locker::Outcome::Session(session) => {
            Answer::Session { session: session_name(session.session), expires_in_ms: session.expires_in_ms }
        }
        locker::Outcome::Acquired(acquired) => {
            let names = match action {
                Action::Acquire { locks, .. } => &locks[..],
                _ => &[],
            };
            let grant = |(grant, (name, _)): (&locker::Grant, &(String, Mode))| Grant {
                lock: name.clone(),
                token: grant.token.0,
                depth: grant.depth,
            };
            Answer::Acquired {
                session: session_name(acquired.session),
                expires_in_ms: acquired.expires_in_ms,
                grants: acquired.locks.iter().zip(names).map(grant).collect(),
            }
        }
        locker::Outcome::Released { depth } => Answer::Released { depth },
        locker::Outcome::Renewed { expires_in_ms } => Answer::Renewed { expires_in_ms, is_wanted_back: false },
        locker::Outcome::Ended { .. } | locker::Outcome::Downgraded(_) => Answer::Ended,
        locker::Outcome::Forced { .. } => Answer::Forced,
    }
}

fn queue_answer(outcome: queue::Outcome) -> Result<Answer, Refused> {
    Ok(match outcome {
        queue::Outcome::Enqueued(answers) => match answers.into_iter().next() {
            Some(Ok(enqueued)) => Answer::Enqueued {
                item: enqueued.item.to_string(),
                revision: enqueued.revision.0,
                how: match enqueued.how {
                    queue::How::Created => How::Created,
                    queue::How::Updated => How::Updated,
                    queue::How::Duplicate => How::Duplicate,
                },
            },
            Some(Err(error)) => return Err(error.into()),
            None => Answer::Ended,
        },
        queue::Outcome::Acked(answers) => match answers.into_iter().next() {
            Some(Err(error)) => return Err(error.into()),
            Some(Ok(())) | None => Answer::Acked,
        },
        queue::Outcome::Dequeued(deliveries) => Answer::Delivered(deliveries.iter().map(delivery).collect()),
        queue::Outcome::Nacked(nacked) => Answer::Nacked(match nacked {
            queue::Nacked::Retry { .. } => Nacked::Retry,
            queue::Nacked::DeadLetter => Nacked::DeadLetter,
            queue::Nacked::Superseded => Nacked::Superseded,
            queue::Nacked::Cancelled => Nacked::Cancelled,
        }),
        queue::Outcome::ItemCancelled(_) => Answer::Cancelled,
        queue::Outcome::Settled(SettleReply { results, next }) => {
            let settled = match results.into_iter().next() {
                Some(Ok(settled)) => history::Outcome::Ok(settlement(settled)),
                Some(Err(error)) => history::Outcome::Refused(refusal(&error.into())),
                None => history::Outcome::NotDone("there is no result".to_owned()),
            };
            Answer::Settled(Box::new(settled), next.iter().map(delivery).collect())
        }
        queue::Outcome::Released => Answer::Returned,
        queue::Outcome::Extended { expires_in_ms, .. } => Answer::Renewed { expires_in_ms, is_wanted_back: false },
        _ => Answer::Ended,
    })
}

fn settlement(settled: Settled) -> Answer {
    match settled {
        Settled::Done | Settled::Again => Answer::Acked,
        Settled::Retry { .. } => Answer::Nacked(Nacked::Retry),
        Settled::DeadLetter => Answer::Nacked(Nacked::DeadLetter),
        Settled::Superseded => Answer::Nacked(Nacked::Superseded),
        Settled::Cancelled => Answer::Nacked(Nacked::Cancelled),
        Settled::Released | Settled::Snoozed { .. } => Answer::Returned,
        Settled::Extended { expires_in_ms, .. } => Answer::Renewed { expires_in_ms, is_wanted_back: false },
    }
}

fn delivery(delivery: &queue::Delivery) -> Delivery {
    Delivery {
        item: delivery.item.to_string(),
        channel: names::name(&delivery.key_values),
        data: super::item_data::name(&delivery.data, delivery.payload),
        revision: delivery.revision.0,
        fence: delivery.token.revision.0,
        token: format!("{}-{}", delivery.token.revision.0, delivery.token.nonce),
        attempt: delivery.attempt,
        weight: 1,
        expires_in_ms: delivery.expires_in_ms,
    }
}

/// Converts a rejection of the space.
pub(super) fn refusal(refused: &Refused) -> Refusal {
    match refused {
        Refused::RequestIdReused => Refusal::RequestIdReused,
        Refused::NodeTooOld { .. } => Refusal::TooNew,
        Refused::Lock(locker::Error::Held { .. }) => Refusal::Held,
        Refused::Lock(locker::Error::SessionExpired) => Refusal::SessionExpired,
        Refused::Lock(
            locker::Error::NotHeld { .. } | locker::Error::StaleToken { .. } | locker::Error::NoSuchLock { .. },
        ) => Refusal::NotHeld,
        Refused::Limit(limiter::Error::LimitReached { .. }) => Refusal::LimitReached,
        Refused::Limit(limiter::Error::Underflow { .. } | limiter::Error::NoSuchCounter) => Refusal::Underflow,
        Refused::Limit(limiter::Error::NoSuchHold) => Refusal::NoSuchHold,
        Refused::Queue(queue::Error::NoSuchItem) => Refusal::NoSuchItem,
        Refused::Queue(queue::Error::StaleLease { .. }) => Refusal::StaleLease,
        other => Refusal::Other(other.to_string()),
    }
}

/// The read for an operation. `None` for commands, and for names that no server has given out.
pub(super) fn look(action: &Action, page_token: Option<String>) -> Option<Look> {
    fn only(answer: Answer) -> Looked {
        Looked { answer, next_page: None }
    }
    let selector = |queue: &str| Selector::Name(queue.into());
    Some(match action {
        Action::ReadLock { lock, .. } => {
            Look::new(None, GetLock { lock: lock_id(lock) }, |view| only(Answer::Lock(view.map(lock_view))))
        }
        Action::ReadCounter { counter, .. } => {
            let counter = Id::derive(willow_model::Kind::Counter, None, key_values(counter).as_bytes());
            Look::new(None, GetCounter { counter }, |view| {
                only(Answer::Counter { amount: view.map_or(0, |view| view.amount) })
            })
        }
        Action::ReadItem { queue, item, .. } => {
            Look::new(Some(queue), GetItem { queue: selector(queue), item: item.parse().ok()? }, |view| {
                only(Answer::Item(view.map(|view| ItemView {
                    state: names::state(view.state),
                    revision: view.revision.0,
                    data: super::item_data::name(view.data.as_deref().unwrap_or_default(), view.payload),
                })))
            })
        }
        Action::Page { shelf, .. } => {
            let query = Query { limit: PAGE, page_token, ..Query::default() };
            let read = QueryItems { queue: selector(shelf), query, states: vec![], with_data: false };
            Look::new(Some(shelf), read, |listing| {
                // If the page token is rejected, the walk ends early.
                let Some(listing) = listing else { return only(Answer::Ended) };
                let ids = listing.items.iter().map(|item| item.id.to_string()).collect();
                let last = listing.next_page_token.is_none();
                Looked { answer: Answer::Page { ids, last }, next_page: listing.next_page_token }
            })
        }
        _ => return None,
    })
}

fn lock_view(view: locker::View) -> LockView {
    let owner = |owner: Option<Box<str>>| owner.map(String::from);
    let holder = |holder: locker::HolderView| Holder { owner: owner(holder.owner), token: holder.token.0 };
    LockView {
        holders: view.holders.into_iter().map(holder).collect(),
        waiters: view.waiters.into_iter().filter_map(|waiter| owner(waiter.owner)).collect(),
    }
}

fn lock_mode(mode: Mode) -> locker::Mode {
    match mode {
        Mode::Exclusive => locker::Mode::Exclusive,
        Mode::Shared => locker::Mode::Shared,
        Mode::Semaphore { permits, max_permits } => locker::Mode::Semaphore { permits, max_permits },
    }
}

fn session_name(session: SessionId) -> String {
    format!("{:032x}", session.0)
}

fn session_id(name: &str) -> Option<SessionId> {
    u128::from_str_radix(name, 16).ok().map(SessionId)
}

fn delivered(item: &str, token: &str) -> Option<Delivered> {
    let (revision, nonce) = token.split_once('-')?;
    let token = LeaseToken { revision: Revision(revision.parse().ok()?), nonce: nonce.parse().ok()? };
    Some(Delivered { item: item.parse().ok()?, token })
}
