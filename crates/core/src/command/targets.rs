//! The resources that a command names only by their id, and how those are hidden that its caller may not see.
//!
//! A hidden target gets an id that nothing has, so it looks like one that does not exist. That happens only when the command is
//! encoded. A retry may find its target gone, and must have the fingerprint and the partition of its first attempt all the same.

use std::{collections::BTreeSet, sync::Arc};

use willow_model::Id;

use super::Command;
use crate::{
    id_of,
    limiter::{self, Selector},
    locker::{self, SessionId},
    queue,
};

/// No resource has this id.
pub const NOWHERE: Id = Id::from_u128(0);

/// A resource of which an operation has only the id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// A lock.
    Lock(Id),
    /// A counter.
    Counter(Id),
    /// A rule, and what belongs to it.
    Rule(Selector),
    /// A channel of a queue.
    Channel(Selector, Id),
    /// An item of a queue.
    Item(Selector, Id),
    /// All locks of a session.
    Session(SessionId),
    /// The counter of a hold.
    Hold(Id),
}

impl Target {
    /// Tells it apart from the other targets of its command.
    fn key(&self) -> Id {
        match self {
            Self::Lock(id) | Self::Counter(id) | Self::Channel(_, id) | Self::Item(_, id) | Self::Hold(id) => *id,
            Self::Rule(rule) => id_of(rule),
            Self::Session(session) => Id::from_u128(session.0),
        }
    }
}

/// The targets of a command that do not exist, or that its caller may not see.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HiddenTargets(Option<Arc<BTreeSet<Id>>>);

impl HiddenTargets {
    /// Hides these.
    #[must_use]
    pub fn new(targets: &[Target]) -> Self {
        Self((!targets.is_empty()).then(|| Arc::new(targets.iter().map(Target::key).collect())))
    }

    /// Replaces their ids in a command, or in a part of it.
    pub fn hide_in(&self, command: &mut Command) {
        if let Some(keys) = &self.0 {
            command.hide_where(&mut |target| keys.contains(&target.key()));
        }
    }
}

impl Command {
    /// The resources that must be looked up to know whether the caller may use them. This does not change the command.
    pub fn targets(&mut self) -> Vec<Target> {
        let mut targets = Vec::new();
        self.hide_where(&mut |target| {
            targets.push(target);
            false
        });
        targets
    }

    /// Hides what [`OnBehalf::hidden`](super::OnBehalf::hidden) names. No command may be encoded without this.
    pub fn hide_targets(&mut self) {
        match self {
            Self::Routed(routed) => routed.command.hide_targets(),
            Self::OnBehalf(sent) => std::mem::take(&mut sent.hidden).hide_in(&mut sent.command),
            _ => {}
        }
    }

    fn hide_where(&mut self, is_hidden: &mut dyn FnMut(Target) -> bool) {
        let mut hider = Hider(is_hidden);
        match self {
            Self::Lock(command) => hider.in_locker(command),
            Self::Limit(command) => hider.in_limiter(command),
            Self::Queue(command) => hider.in_queue(command),
            _ => {}
        }
    }
}

/// Replaces the ids of the targets for which its function is true.
struct Hider<'a>(&'a mut dyn FnMut(Target) -> bool);

impl Hider<'_> {
    fn id(&mut self, id: &mut Id, target: impl FnOnce(Id) -> Target) {
        if self.0(target(*id)) {
            *id = NOWHERE;
        }
    }

    fn item(&mut self, queue: &Selector, item: &mut Id) {
        self.id(item, |id| Target::Item(queue.clone(), id));
    }

    fn rule(&mut self, rule: &mut Selector) {
        if self.0(Target::Rule(rule.clone())) {
            *rule = Selector::Id(NOWHERE);
        }
    }

    /// A heartbeat or a new lease renews all that the session holds. A caller who has lost the right to some of it must not keep it.
    fn session(&mut self, session: &mut SessionId) {
        if self.0(Target::Session(*session)) {
            *session = SessionId(NOWHERE.to_u128());
        }
    }

    fn in_locker(&mut self, command: &mut locker::Command) {
        use locker::Command as C;
        match command {
            C::HeartbeatSession(locker::HeartbeatSession { session })
            | C::Acquire(locker::Acquire { session: Some(session), ttl_ms: Some(_), .. }) => self.session(session),
            C::HeartbeatLock(it) => {
                self.id(&mut it.lock, Target::Lock);
                self.session(&mut it.session);
            }
            C::Release(locker::Release { lock, .. })
            | C::Downgrade(locker::Downgrade { lock, .. })
            | C::ForceRelease(locker::ForceRelease { lock, .. }) => self.id(lock, Target::Lock),
            _ => {}
        }
    }

    fn in_limiter(&mut self, command: &mut limiter::Command) {
        use limiter::Command as C;
        match command {
            C::HeartbeatHold(it) => self.id(&mut it.hold, Target::Hold),
            C::UpdateRule(limiter::UpdateRule { rule, .. })
            | C::ResetRule(limiter::ResetRule { rule, .. })
            | C::DeleteRule(limiter::DeleteRule { rule, .. })
            | C::CreateOverride(limiter::CreateOverride { rule, .. })
            | C::UpdateOverride(limiter::UpdateOverride { rule, .. })
            | C::DeleteOverride(limiter::DeleteOverride { rule, .. }) => self.rule(rule),
            _ => {}
        }
    }

    /// A lease token alone does not prove enough, because it is short.
    fn in_queue(&mut self, command: &mut queue::Command) {
        use queue::Command as C;
        match command {
            C::Ack(it) => it.items.iter_mut().for_each(|delivered| self.item(&it.queue, &mut delivered.item)),
            C::Settle(it) => it.settlements.iter_mut().for_each(|one| self.item(&it.queue, &mut one.delivered.item)),
            C::Nack(queue::Nack { queue, delivered, .. })
            | C::Release(queue::Release { queue, delivered, .. })
            | C::Extend(queue::Extend { queue, delivered, .. }) => self.item(queue, &mut delivered.item),
            C::AwaitResult(queue::AwaitResult { queue, item, .. })
            | C::CancelItem(queue::CancelItem { queue, item, .. })
            | C::Reschedule(queue::Reschedule { queue, item: Some(item), .. }) => self.item(queue, item),
            C::Redrive(queue::Redrive { queue, corrected: Some(corrected), .. }) => {
                self.item(queue, &mut corrected.item);
            }
            C::PatchMetadata(queue::PatchMetadata { queue, channel, .. })
            | C::DeleteChannel(queue::DeleteChannel { queue, channel, .. }) => {
                self.id(channel, |id| Target::Channel(queue.clone(), id));
            }
            _ => {}
        }
    }
}
