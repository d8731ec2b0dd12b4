//! The commands for the Locker.
//!
//! ```text
//! session [--ttl MS] [--owner WHO] --as NAME
//! acquire KEY=VALUE… [--shared | --permits N/MAX] [+ KEY=VALUE… …] [--session NAME] [--ttl MS] [--wait MS]
//!         [--owner WHO] [--as NAME] [--request ID]     NAME is of the session it starts
//! release | downgrade | heartbeat KEY=VALUE… --session NAME [--token N]
//! renew | end --session NAME
//! force KEY=VALUE… [--by WHO] [--reason WHY]
//! cancel WAITER          ends the wait, or undoes what it was granted
//! show KEY=VALUE… | validate KEY=VALUE… --token N | list | sessions QUERY
//! ```

use std::collections::BTreeMap;

use willow_core::{
    Command, Effect, Outcome, Refusal, Reply, WaiterId,
    locker::{
        self, Acquire, Acquired, CreateSession, Downgrade, EndSession, Error, ForceRelease, GetLock, HeartbeatLock,
        HeartbeatSession, HolderView, ListedSession, LockRequest, Mode, QueryLocks, QuerySessions, Release, SessionId,
        ValidateLock,
    },
};
use willow_model::{Id, KeyValues, Revision};
use willow_query::Query;

use super::{Group, Words, limiter::shown};
use crate::support::{Logged, kv};

#[derive(Default)]
pub(crate) struct Vocabulary {
    sessions: BTreeMap<String, SessionId>,
    /// Names for the sessions of waiting acquires.
    waiting: BTreeMap<WaiterId, String>,
    locks: BTreeMap<Id, String>,
}

impl super::Vocabulary for Vocabulary {
    fn run(&mut self, words: &Words, logged: &mut Logged) -> Result<Vec<String>, String> {
        let machine = &logged.machine;
        let lines = match words.verb.as_str() {
            "show" => {
                let view = machine.read(&GetLock { lock: self.lock(words.text()) });
                view.map_or_else(|_| vec!["no such lock".to_owned()], |view| self.view(&view))
            }
            "list" => {
                let locks = QueryLocks { query: Query::default() };
                let listing = machine.read(&locks).map_err(|error| error.to_string())?;
                let mut lines: Vec<_> = listing.items.iter().flat_map(|view| self.view(view)).collect();
                lines.push(format!("{} locks, {} sessions", listing.items.len(), machine.locker().sessions()));
                lines
            }
            "sessions" => {
                let query = words.text().parse().map_err(|error| format!("{error}"))?;
                let line = |session: &ListedSession| {
                    let ListedSession { owner, locks, waiting, expires_in_ms, .. } = session;
                    let owner = owner.as_deref().unwrap_or("somebody");
                    format!("{owner} holds {locks}, waits for {waiting}, lease {expires_in_ms}")
                };
                shown(&machine.read(&QuerySessions { query }).map_err(|error| error.to_string())?, line)
            }
            "validate" => {
                let token = Revision(words.number("token")?.ok_or("--token is missing")?);
                let validate = ValidateLock { lock: self.lock(words.text()), token };
                let validity = machine.read(&validate).map_err(|error| error.to_string())?;
                vec![format!("{validity:?}")]
            }
            "cancel" => words.cancel(logged)?,
            _ => {
                let command = self.command(words)?;
                let reply = logged.apply_with(words.option("request"), command);
                if let (Ok(Outcome::Waiting(waiter)), Some(name)) = (&reply, words.option("as")) {
                    self.waiting.insert(*waiter, name.to_owned());
                }
                vec![self.reply(&reply, words.option("as"))]
            }
        };
        Ok(lines)
    }

    fn effects(&mut self, logged: &mut Logged) -> Vec<String> {
        let mut lines = Vec::new();
        for (waiter, reply) in logged.take_resolved() {
            let name = self.waiting.remove(&waiter);
            lines.push(format!("w{} => {}", waiter.0, self.reply(&reply, name.as_deref())));
        }
        for effect in std::mem::take(&mut logged.effects) {
            if let Effect::Audit(audit) = effect {
                let lock = &self.locks[&audit.resource];
                lines.push(format!("audit: {} {lock} by {:?}, reason {:?}", audit.action, audit.by, audit.reason));
            }
        }
        lines
    }
}

impl Vocabulary {
    fn command(&mut self, words: &Words) -> Result<Command, String> {
        let session = words.option("session").map(|name| self.session(name)).transpose()?;
        let named = || session.ok_or("--session is missing");
        let token = words.number("token")?.map(Revision);
        let label = |name| words.option(name).map(Into::into);
        let lock = if words.text().contains('=') { self.lock(words.text()) } else { Id::from_u128(0) };
        let command = match words.verb.as_str() {
            "session" => {
                let ttl_ms = words.number("ttl")?.unwrap_or(1000);
                locker::Command::CreateSession(CreateSession { ttl_ms, owner: label("owner") })
            }
            "acquire" => locker::Command::Acquire(Acquire {
                locks: words.groups.iter().map(|group| self.request(group)).collect::<Result<_, _>>()?,
                session,
                ttl_ms: words.number("ttl")?,
                wait_ms: words.number("wait")?.unwrap_or(0),
                owner: label("owner"),
                within: Box::default(),
            }),
            "release" => locker::Command::Release(Release { lock, session: named()?, token }),
            "downgrade" => locker::Command::Downgrade(Downgrade { lock, session: named()?, token }),
            "heartbeat" => locker::Command::HeartbeatLock(HeartbeatLock { lock, session: named()?, token }),
            "renew" => locker::Command::HeartbeatSession(HeartbeatSession { session: named()? }),
            "end" => locker::Command::EndSession(EndSession { session: named()? }),
            "force" => locker::Command::ForceRelease(ForceRelease { lock, by: label("by"), reason: label("reason") }),
            other => return Err(format!("{other}: not a word of the Locker's")),
        };
        Ok(Command::Lock(command))
    }

    fn request(&mut self, group: &Group) -> Result<LockRequest, String> {
        self.lock(&group.text);
        let permits = |text: &String| {
            let (permits, max_permits) = text.split_once('/')?;
            Some(Mode::Semaphore { permits: permits.parse().ok()?, max_permits: max_permits.parse().ok()? })
        };
        let mode = match group.options.get("permits") {
            Some(text) => permits(text).ok_or("--permits N/MAX")?,
            None if group.options.contains_key("shared") => Mode::Shared,
            None => Mode::Exclusive,
        };
        Ok(LockRequest { key_values: kv(&group.text), mode })
    }

    /// The id of a lock. From now on, the output shows its key values instead.
    fn lock(&mut self, text: &str) -> Id {
        let key_values: KeyValues = kv(text);
        let id = locker::id(&key_values);
        self.locks.insert(id, key_values.to_string());
        id
    }

    /// A session by name. An unknown name gives a session that never existed.
    fn session(&self, name: &str) -> Result<SessionId, String> {
        let nobody = (name == "nobody").then_some(SessionId(0));
        self.sessions.get(name).copied().or(nobody).ok_or_else(|| format!("no session was called {name}"))
    }

    fn name(&mut self, session: SessionId, name: Option<&str>) -> String {
        let known = self.sessions.iter().find(|(_, known)| **known == session).map(|(name, _)| name.clone());
        known.unwrap_or_else(|| {
            let name = name.map_or_else(|| format!("s{}", self.sessions.len() + 1), str::to_owned);
            self.sessions.insert(name.clone(), session);
            name
        })
    }

    fn reply(&mut self, reply: &Reply, name: Option<&str>) -> String {
        match reply {
            Ok(Outcome::Waiting(waiter)) => format!("waiting as w{}", waiter.0),
            Ok(Outcome::Lock(locker::Outcome::Acquired(acquired))) => self.acquired(acquired, name),
            Ok(Outcome::Lock(locker::Outcome::Session(session))) => {
                format!("session {}, lease {}", self.name(session.session, name), session.expires_in_ms)
            }
            Ok(Outcome::Lock(outcome)) => {
                let mut text = format!("{outcome:?}");
                for (id, lock) in &self.locks {
                    text = text.replace(&id.to_string(), &format!("{{{lock}}}"));
                }
                text
            }
            Ok(outcome) => format!("{outcome:?}"),
            Err(Refusal::Lock(Error::Held { lock, holders, position, retry_after_ms })) => {
                let holders: Vec<_> = holders.iter().map(holder).collect();
                let holders = if holders.is_empty() { "nobody".to_owned() } else { holders.join(", ") };
                let lock = &self.locks[lock];
                format!("refused: {{{lock}}} is held by {holders}; position {position}, retry after {retry_after_ms:?}")
            }
            Err(refusal) => format!("refused: {refusal}"),
        }
    }

    fn acquired(&mut self, acquired: &Acquired, name: Option<&str>) -> String {
        let name = self.name(acquired.session, name);
        let grant = |grant: &locker::Grant| {
            let lock = &self.locks[&grant.lock];
            format!("{{{lock}}} {} token {} depth {}", mode(grant.mode), grant.token.0, grant.depth)
        };
        let grants: Vec<_> = acquired.locks.iter().map(grant).collect();
        format!("granted to {name}, lease {}: {}", acquired.expires_in_ms, grants.join(", "))
    }

    fn view(&self, view: &locker::View) -> Vec<String> {
        let mut lines = vec![format!("{{{}}} revision {}", view.key_values, view.revision.0)];
        lines.extend(view.holders.iter().map(|held| format!("  held by {}", holder(held))));
        let waiter = |waiter: &locker::WaiterView| {
            let owner = waiter.owner.as_deref().unwrap_or("-");
            format!("  {}. {owner} waits for {} since {}", waiter.position, mode(waiter.mode), waiter.waiting_for_ms)
        };
        lines.extend(view.waiters.iter().map(waiter));
        lines
    }
}

fn holder(holder: &HolderView) -> String {
    let HolderView { owner, mode: held, token, depth, held_for_ms, expires_in_ms } = holder;
    let owner = owner.as_deref().unwrap_or("-");
    let (held, token) = (mode(*held), token.0);
    format!("{owner} ({held}, token {token}, depth {depth}, for {held_for_ms}, {expires_in_ms} left)")
}

fn mode(mode: Mode) -> String {
    match mode {
        Mode::Exclusive => "exclusive".to_owned(),
        Mode::Shared => "shared".to_owned(),
        Mode::Semaphore { permits, max_permits } => format!("{permits}/{max_permits}"),
    }
}
