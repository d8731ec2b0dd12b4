//! The space of a call. A space is a base URL: `/v1/spaces/{space}` stands before the paths of the API.
//!
//! ```text
//!  /v1/spaces/team-a/locks/query ─► /v1/locks/query + SpaceName("team-a") ─► InSpace ─► the same handler
//!  /v1/locks/query ────────────────────────────────────────────────────────► InSpace ─► the same handler
//! ```
//! `-` stands for all spaces. Only some queries accept it: those with [`InSpaces`].

mod all_spaces;
mod erased;
mod isolated;
mod restricted;
pub(crate) mod shards;

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    ops::Deref,
    sync::Arc,
    time::Duration,
};

use futures_util::future::Either;
use willow_api::{Consistency, ErrorCode, Id, Problem};
use willow_core::{
    Command, Listing, Operation, Outcome, Read, ReadOperation, ReadReply, SpaceNumber,
    access::{Permission, Right, Scope},
    all_spaces::{Collection, PartOf},
    id_of,
    limiter::{CheckHold, GetCounter, GetRule, NamedBucket, Selector},
    locker::{CheckSession, GetLock},
    queue::{FindHolders, GetChannel, GetItem, Holder, HolderKind},
    space::{GetSpace, Restored},
    space_list::{DEFAULT_NAME, SpaceRecord},
};
use willow_model::{KeyValues, ValueRef, reserved};
use willow_query::Query;

use crate::{
    app::{App, reply_to},
    auth::Principal,
    backend::BoxFuture,
    caller::Caller,
    convert::refusal::{self, no_such_space},
    reply::Failure,
    visibility::{NOWHERE, Restrict, RestrictRead, Target, Visibility},
};
use erased::{ErasedRead, Paging};

pub(crate) use all_spaces::AllSpaces;
pub(crate) use isolated::WithIsolated;

/// The name of a space, as it stands in the path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SpaceName(Box<str>);

impl From<&str> for SpaceName {
    fn from(name: &str) -> Self {
        Self(name.into())
    }
}

impl std::fmt::Display for SpaceName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

/// Stands for all spaces. No space can have this name.
const ALL: &str = "-";

/// The server, for a query in one space or in all spaces.
#[derive(Clone, Debug)]
pub(crate) enum InSpaces {
    One(InSpace),
    All(Arc<App>, Principal),
}

impl InSpaces {
    /// A query over all spaces needs a permission that is limited neither to a space nor to key values.
    pub(crate) async fn open(
        app: &Arc<App>,
        space: Option<&SpaceName>,
        principal: &Principal,
        permission: Option<Permission>,
    ) -> Result<Self, Failure> {
        match space {
            Some(SpaceName(name)) if &**name == ALL => {
                if principal.check(permission, None)?.is_all() {
                    return Ok(Self::All(Arc::clone(app), principal.clone()));
                }
                let detail = "you may not see everything in all spaces; name one space for this request";
                Err(Problem::new(ErrorCode::Forbidden, detail).into())
            }
            _ => InSpace::open(app, space, principal, permission).await.map(Self::One),
        }
    }

    /// Whether the caller may see only some of the resources.
    pub(crate) fn is_restricted(&self) -> bool {
        if let Self::One(space) = self { space.is_restricted() } else { false }
    }

    /// Runs a query. If it is about all spaces, each resource comes with the name of its space.
    pub(crate) async fn query<Q>(
        &self,
        query: Query,
        consistency: Consistency,
    ) -> Result<Listing<(Option<String>, Q::View)>, Failure>
    where
        Q: Collection<View: Send + Sync + 'static> + RestrictRead<Reply = Listing<Q::View>>,
        PartOf<Q>: ReadOperation<Reply = willow_core::all_spaces::Part<Q::View>>,
    {
        match self {
            Self::One(space) => Ok(space.read(Q::new(query), consistency).await?.map(|view| (None, view))),
            Self::All(app, principal) => {
                let consistency = app.check_reader(principal, consistency).await?;
                let spaces = AllSpaces::list(app, consistency).await?;
                Ok(spaces.query::<Q>(query).await?.map(|(space, view)| (Some(spaces.name(space)), view)))
            }
        }
    }
}

/// The result of a proposal.
type Proposal = Result<Outcome, Failure>;

/// The server, for a call in one space.
#[derive(Clone, Debug)]
pub(crate) struct InSpace {
    app: Arc<App>,
    /// `None` for `default`, which needs no name.
    name: Option<SpaceName>,
    number: SpaceNumber,
    /// Set if reads go to the space of one of its isolated queues. The caller has the rights there that it has here.
    isolated: Option<SpaceNumber>,
    /// The timeout of a read from an isolated queue. Without one, the read lasts until the nodes of the queue count as unreachable.
    isolated_timeout: Option<Duration>,
    principal: Principal,
    /// What the caller may see here.
    scope: Scope,
}

impl Deref for InSpace {
    type Target = Arc<App>;

    fn deref(&self) -> &Arc<App> {
        &self.app
    }
}

async fn find(app: &App, SpaceName(name): &SpaceName, outdated: Option<SpaceNumber>) -> Result<SpaceNumber, Failure> {
    let found = app.backend.find_space(name, outdated).await.map_err(refusal::read_error)?;
    found.ok_or_else(|| no_such_space(name).into())
}

impl InSpace {
    /// Checks the permission, and finds the space.
    pub(crate) async fn open(
        app: &Arc<App>,
        space: Option<&SpaceName>,
        principal: &Principal,
        permission: Option<Permission>,
    ) -> Result<Self, Failure> {
        let (app, principal) = (Arc::clone(app), principal.clone());
        let Some(name) = space else {
            let scope = principal.check(permission, Some(DEFAULT_NAME))?;
            return Ok(Self {
                app,
                name: None,
                number: SpaceNumber::DEFAULT,
                isolated: None,
                isolated_timeout: None,
                principal,
                scope,
            });
        };
        if &*name.0 == ALL {
            let detail = "`-` stands for all spaces; only queries of locks, rules, counters and queues accept it, so \
                name one space for this request";
            return Err(Problem::new(ErrorCode::InvalidName, detail).into());
        }
        // This comes first, so that callers do not learn whether a space exists that they may not see.
        if permission.is_none() {
            principal.check_space(&name.0)?;
        }
        let scope = principal.check(permission, Some(&name.0))?;
        let number = Box::pin(find(&app, name, None)).await?;
        Ok(Self { app, name: Some(name.clone()), number, isolated: None, isolated_timeout: None, principal, scope })
    }

    /// Whether the caller may see only some of the resources.
    pub(crate) fn is_restricted(&self) -> bool {
        !self.scope.is_all()
    }

    /// Whether the caller may see none of the resources.
    pub(crate) fn sees_nothing(&self) -> bool {
        self.scope.is_nothing()
    }

    /// See [`Principal::grants_version`].
    pub(crate) fn grants_version(&self) -> Option<(Right, u64)> {
        self.principal.grants_version()
    }

    /// See [`App::check_reader`].
    pub(crate) async fn check_reader(&self, consistency: Consistency) -> Result<Consistency, Failure> {
        self.app.check_reader(&self.principal, consistency).await
    }

    /// See [`App::unless_revoked`].
    pub(crate) async fn unless_revoked<T>(&self, read: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        self.app.unless_revoked(&self.principal, read).await
    }

    /// The number of the space.
    pub(crate) fn number(&self) -> SpaceNumber {
        self.number
    }

    /// The queues of this space that are isolated or are being isolated, each with the record of its own space.
    pub(crate) async fn isolated_queues(
        &self,
        consistency: Consistency,
    ) -> Result<Vec<(Box<str>, SpaceRecord)>, Failure> {
        let spaces = self.backend.spaces(consistency).await.map_err(refusal::read_error)?;
        let isolated = spaces.into_iter().filter_map(|space| {
            let queue = space.made_for.as_ref().filter(|queue| queue.space == self.number)?.queue.clone();
            Some((queue, space))
        });
        Ok(isolated.collect())
    }

    /// For reads that ask this space and each of its isolated queues.
    pub(crate) async fn with_isolated(&self, consistency: Consistency) -> Result<WithIsolated<'_>, Failure> {
        WithIsolated::of(self, self.number, consistency).await
    }

    /// A copy of this handle, whose reads treat an isolated queue as unreachable after this timeout.
    pub(crate) fn with_isolated_timeout(&self, timeout: Duration) -> Self {
        Self { isolated_timeout: Some(timeout), ..self.clone() }
    }

    /// For reads of the limits of a queue, wherever they are.
    pub(crate) async fn at_queue(&self, queue: &Selector, consistency: Consistency) -> Result<Self, Failure> {
        let spaces = self.with_isolated(consistency).await?;
        let found = spaces.queues().iter().find(|(name, _)| id_of(&Selector::Name(name.clone())) == id_of(queue));
        Ok(Self { isolated: found.map(|(_, space)| *space), ..self.clone() })
    }

    /// The last restore of a queue that has a space of its own.
    pub(crate) async fn restore_of_isolated(
        &self,
        queue: &Selector,
        consistency: Consistency,
    ) -> Result<Option<Restored>, Failure> {
        // An isolated queue serves without a leader of this space.
        let at = self.at_queue(queue, Consistency::Stale).await?;
        match at.isolated {
            Some(_) => Ok(at.read_any(GetSpace, consistency).await?.restored),
            None => Ok(None),
        }
    }

    /// For reads of the limits of these key values. They are here, unless the key values name an isolated queue.
    pub(crate) async fn at_rules_for(&self, key_values: &KeyValues, consistency: Consistency) -> Result<Self, Failure> {
        let Some(ValueRef::String(name)) = key_values.get(reserved::QUEUE_NAME) else { return Ok(self.clone()) };
        self.at_queue(&Selector::Name(name.into()), consistency).await
    }

    /// See [`App::propose`].
    ///
    /// This is compiled for each operation, so it only converts types. The functions that it calls are not generic. They box
    /// their rare paths, because each request would otherwise copy their state around.
    pub(crate) async fn propose<O: Operation + Restrict + Clone>(
        &self,
        operation: O,
        caller: Caller,
    ) -> Result<O::Reply, Failure> {
        let proposing = match self.scope.is_all() {
            true => self.propose_command(operation.into(), caller),
            false => Either::Right(self.propose_restricted(Box::new(operation), caller)),
        };
        O::reply(proposing.await?).ok_or_else(|| Failure::unexpected(&std::any::type_name::<O>()))
    }

    fn propose_command(
        &self,
        command: Command,
        caller: Caller,
    ) -> Either<impl Future<Output = Proposal>, BoxFuture<'_, Proposal>> {
        let Some(name) = &self.name else {
            return Either::Left(self.app.propose((DEFAULT_NAME, self.number), command, caller));
        };
        Either::Right(Box::pin(async move {
            match self.app.propose((&name.0, self.number), command.clone(), caller.clone()).await {
                Err(failure) if failure.0.code == ErrorCode::SpaceNotFound => {}
                outcome => return outcome,
            }
            self.app.propose((&name.0, self.newer_number(name).await?), command, caller).await
        }))
    }

    /// See [`App::read`].
    pub(crate) async fn read<R: RestrictRead + Clone>(
        &self,
        read: R,
        consistency: Consistency,
    ) -> Result<R::Reply, Failure> {
        let consistency = self.check_reader(consistency).await?;
        if self.scope.is_all() {
            return reply_to::<R>(self.read_erased(read.into(), consistency).await?);
        }
        let mut paging = Paging::new(read);
        self.read_restricted(&mut paging, consistency).await?;
        paging.into_reply()
    }

    /// Reads for a caller who may see only some of the resources.
    fn read_restricted<'a>(
        &'a self,
        read: &'a mut dyn ErasedRead,
        consistency: Consistency,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            let (visibility, operation) = (self.visibility().await?, read.operation());
            operation.restrict(&visibility)?;
            let targets = operation.targets();
            let hidden = self.hidden_among(targets.clone()).await?;
            (0..targets.len()).filter(|at| hidden.contains(&targets[*at])).for_each(|at| operation.hide(at));
            let mut next = match self.read_erased(read.to_read(), consistency).await {
                Ok(reply) => read.accept(reply)?,
                Err(failure) => return Err(self.without_hidden(failure, &hidden).await?),
            };
            while let Some(lookahead) = next {
                next = read.accept(self.read_erased(lookahead, consistency).await?)?;
            }
            read.clean(&visibility);
            Ok(())
        })
    }

    async fn visibility(&self) -> Result<Visibility<'_>, Failure> {
        let key = self.app.page_key().await?;
        Ok(Visibility { scope: &self.scope, key, principal: &self.principal, space: self.space_name() })
    }

    /// Those that do not exist, or that the caller may not see.
    async fn hidden_among(&self, targets: Vec<Target>) -> Result<Vec<Target>, Failure> {
        let mut hidden = Vec::new();
        for target in targets {
            if !self.shows(&target).await? {
                hidden.push(target);
            }
        }
        Ok(hidden)
    }

    /// Whether a resource exists and the caller may see it.
    async fn shows(&self, target: &Target) -> Result<bool, Failure> {
        let consistency = Consistency::Linearizable;
        let condition = || self.scope.condition();
        let found = match target.clone() {
            Target::Session(session) => {
                return self.read_any(CheckSession { session, condition: condition() }, consistency).await;
            }
            Target::Hold(hold) => return self.read_any(CheckHold { hold, condition: condition() }, consistency).await,
            Target::Lock(lock) => self.read_any(GetLock { lock }, consistency).await.map(|view| view.key_values),
            Target::Counter(counter) => {
                self.read_any(GetCounter { counter }, consistency).await.map(|view| view.key_values)
            }
            Target::Rule(rule) => self.key_values_of_rule(rule).await,
            Target::Channel(queue, channel) => {
                self.read_any(GetChannel { queue, channel }, consistency).await.map(|view| view.key_values)
            }
            Target::Item(queue, item) => {
                self.read_any(GetItem { queue, item }, consistency).await.map(|view| view.key_values)
            }
        };
        match (found, target) {
            (Ok(key_values), Target::Channel(queue, _) | Target::Item(queue, _)) => {
                Ok(self.scope.of_queue(queue).contains(&key_values))
            }
            (Ok(key_values), _) => Ok(self.scope.contains(&key_values)),
            (Err(failure), _) if failure.0.status == 404 => Ok(false),
            (Err(failure), _) => Err(failure),
        }
    }

    async fn key_values_of_rule(&self, rule: Selector) -> Result<KeyValues, Failure> {
        // The whole view of a rule has sums, for which all partitions must answer.
        if let Selector::Id(id) = rule
            && let Some(key_values) = Box::pin(self.backend.key_values_of_rule(self.number, id)).await
        {
            return Ok(key_values);
        }
        Ok(self.read_any(GetRule { rule }, Consistency::Linearizable).await?.key_values)
    }

    /// Removes what the caller may not see from an error. A lock that was `hidden` from the operation gets its id back.
    async fn without_hidden(&self, mut failure: Failure, hidden: &[Target]) -> Result<Failure, Failure> {
        let facts = &mut failure.0.facts;
        if facts.lock == Some(NOWHERE) {
            facts.lock = hidden.iter().find_map(|it| if let Target::Lock(lock) = it { Some(*lock) } else { None });
        }
        if let Some(denied_by) = &mut facts.denied_by {
            let hidden = self.hide_rules(denied_by, |limit| limit.rule).await?;
            if hidden > 0 && facts.circle.is_none() {
                let others = if denied_by.is_empty() { "limits that you may not see" } else { "others" };
                let advice =
                    format!("`denied_by` lists every rule that you may see, and {hidden} {others} refuse, too");
                "the limit is reached".clone_into(&mut failure.0.detail);
                return Ok(failure.0.advise(advice).into());
            }
        }
        Ok(failure)
    }

    /// Removes the limits that the caller may not see from the refusals of items.
    pub(crate) async fn hide_limits(&self, refusals: impl Iterator<Item = &mut Problem>) -> Result<(), Failure> {
        let (rules, mut shown) = (self.seen_with(Permission::LimitsRead), BTreeMap::new());
        for problem in refusals {
            let Some(denied_by) = problem.facts.denied_by.as_mut().filter(|_| !rules.scope.is_all()) else { continue };
            for rule in denied_by.iter().filter_map(|limit| limit.rule) {
                if let Entry::Vacant(entry) = shown.entry(rule) {
                    entry.insert(rules.shows(&Target::Rule(Selector::Id(rule))).await?);
                }
            }
            let before = denied_by.len();
            denied_by.retain(|limit| limit.rule.is_some_and(|rule| shown[&rule]));
            if denied_by.len() < before {
                "too many items wait, under limits that you may not see; enqueue again when workers have taken some"
                    .clone_into(&mut problem.detail);
            }
        }
        Ok(())
    }

    /// The same space, as far as the caller may see it with this permission.
    pub(crate) fn seen_with(&self, permission: Permission) -> Self {
        Self { scope: self.scope_of(permission), ..self.clone() }
    }

    /// What the caller may do here with this permission.
    pub(crate) fn scope_of(&self, permission: Permission) -> Scope {
        self.principal.scope(permission, Some(self.space_name()))
    }

    /// The name of the space.
    pub(crate) fn space_name(&self) -> &str {
        self.name.as_ref().map_or(DEFAULT_NAME, |name| &name.0)
    }

    /// Removes the limits of rules that the caller may not see. Returns their number.
    pub(crate) async fn hide_rules<T>(
        &self,
        limits: &mut Vec<T>,
        rule: impl Fn(&T) -> Option<Id>,
    ) -> Result<usize, Failure> {
        if self.scope.is_all() {
            return Ok(0);
        }
        let (before, mut shown) = (limits.len(), BTreeSet::new());
        for rule in limits.iter().filter_map(&rule).collect::<BTreeSet<_>>() {
            if self.shows(&Target::Rule(Selector::Id(rule))).await? {
                shown.insert(rule);
            }
        }
        // A rule without an id is one that the caller only tries out.
        limits.retain(|limit| rule(limit).is_none_or(|rule| shown.contains(&rule)));
        Ok(before - limits.len())
    }

    /// Who uses a limit, as far as the caller may see them.
    pub(crate) async fn holders(&self, bucket: NamedBucket, consistency: Consistency) -> Result<Vec<Holder>, Failure> {
        let mut holders = self.read_any(FindHolders { bucket }, consistency).await?;
        let [items, counters] = [Permission::QueuesRead, Permission::LimitsRead].map(|may| self.scope_of(may));
        holders.retain(|holder| match &holder.kind {
            HolderKind::Item { queue, .. } => {
                items.of_queue(&Selector::Name(queue.clone())).contains(&holder.key_values)
            }
            HolderKind::Hold { .. } | HolderKind::Counter => counters.contains(&holder.key_values),
        });
        // Their order must not depend on what is hidden.
        let kind = |holder: &Holder| match holder.kind {
            HolderKind::Item { .. } => 0,
            HolderKind::Hold { .. } => 1,
            HolderKind::Counter => 2,
        };
        holders.sort_by_cached_key(|holder| (kind(holder), holder.key_values.as_bytes().to_vec()));
        Ok(holders)
    }

    /// Reads without regard to what the caller may see.
    async fn read_any<R: ReadOperation>(&self, read: R, consistency: Consistency) -> Result<R::Reply, Failure> {
        reply_to::<R>(self.read_erased(read.into(), consistency).await?)
    }

    async fn read_erased(&self, read: Read, consistency: Consistency) -> Result<ReadReply, Failure> {
        if let Some(space) = self.isolated {
            return self.app.read_erased(space, read, consistency).await;
        }
        let Some(name) = &self.name else { return self.read_in(self.number, read, consistency).await };
        match self.read_in(self.number, read.clone(), consistency).await {
            Err(failure) if failure.0.code == ErrorCode::SpaceNotFound => {}
            reply => return reply,
        }
        self.read_in(self.newer_number(name).await?, read, consistency).await
    }

    async fn read_in(&self, space: SpaceNumber, read: Read, consistency: Consistency) -> Result<ReadReply, Failure> {
        if !read.with_isolated() {
            return self.app.read_erased(space, read, consistency).await;
        }
        let spanning: BoxFuture<'_, _> =
            Box::pin(async move { WithIsolated::of(self, space, consistency).await?.answer(read).await });
        spanning.await
    }

    /// The space was deleted, and this node did not know it yet. There may be a new one with the same name.
    async fn newer_number(&self, name: &SpaceName) -> Result<SpaceNumber, Failure> {
        match find(&self.app, name, Some(self.number)).await? {
            number if number == self.number => Err(no_such_space(&name.0).into()),
            number => Ok(number),
        }
    }
}
