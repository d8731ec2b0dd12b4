//! What a call may be about: the grants of its caller that have the permission.

use std::{cell::LazyCell, sync::Arc};

use willow_model::{Id, KeyValues, ValueRef};
use willow_query::{Filter, Query};

use super::{Grant, Permission, Reach, identity::GRANTS};
use crate::ids::{Selector, queue_id};

/// What a caller may do with a permission in a space.
#[derive(Clone, Debug)]
pub enum Scope {
    /// All resources.
    All,
    /// Only those that one of these grants is about.
    Limited(SomeGrants),
}

/// Some of the grants of an identity. Each call makes this, so it copies nothing.
#[derive(Clone, Debug)]
pub struct SomeGrants {
    permission: Permission,
    all: Arc<[Grant]>,
    /// A bit for each grant.
    chosen: u32,
}

impl SomeGrants {
    fn choose(permission: Permission, all: &Arc<[Grant]>, is_chosen: impl Fn(&Grant) -> bool) -> Self {
        const { assert!(GRANTS <= u32::BITS as usize, "there is a bit for each grant") };
        let chosen = all.iter().enumerate().fold(0, |bits, (at, grant)| bits | u32::from(is_chosen(grant)) << at);
        Self { permission, all: Arc::clone(all), chosen }
    }

    fn iter(&self) -> impl Iterator<Item = &Grant> {
        self.all.iter().enumerate().filter(|(at, _)| self.chosen & 1 << at != 0).map(|(_, grant)| grant)
    }
}

impl Scope {
    /// What these grants allow. `space` is `None` for the cluster itself.
    #[must_use]
    pub fn of(grants: &Arc<[Grant]>, permission: Permission, space: Option<&str>) -> Self {
        let some = SomeGrants::choose(permission, grants, |grant| grant.is_about(permission, space));
        let is_whole = some.iter().any(|grant| grant.queues.is_empty() && grant.is_whole(permission));
        if is_whole { Self::All } else { Self::Limited(some) }
    }

    /// Whether everything is allowed.
    #[must_use]
    pub fn is_all(&self) -> bool {
        matches!(self, Self::All)
    }

    /// Whether nothing is allowed.
    #[must_use]
    pub fn is_nothing(&self) -> bool {
        matches!(self, Self::Limited(some) if some.chosen == 0)
    }

    /// What is allowed in one queue.
    #[must_use]
    pub fn of_queue(&self, queue: &Selector) -> Self {
        let Self::Limited(some) = self else { return Self::All };
        let is_it = |name: &str| match queue {
            Selector::Name(queue) => *name == **queue,
            Selector::Id(id) => queue_id(name) == *id,
        };
        let has_queue = |grant: &Grant| grant.queues.is_empty() || grant.queues.iter().any(|name| is_it(name));
        let of_queue = SomeGrants::choose(some.permission, &some.all, has_queue);
        let some = SomeGrants { chosen: some.chosen & of_queue.chosen, ..of_queue };
        if some.iter().any(|grant| grant.is_whole(some.permission)) { Self::All } else { Self::Limited(some) }
    }

    /// Whether it allows key values that `other` does not, however their grants are written. Queues are not compared.
    #[must_use]
    pub fn is_wider_than(&self, other: &Self) -> bool {
        let (Self::Limited(own), Self::Limited(other)) = (self, other) else { return !other.is_all() };
        let plain = |grant: &Grant| Grant {
            condition: grant.condition.clone(),
            ..Grant::of([own.permission].into_iter().collect())
        };
        let others: Vec<_> = other.iter().map(plain).collect();
        own.iter().any(|grant| !plain(grant).is_covered_by_union(&others))
    }

    /// Whether a resource with these key values is allowed. For a rule, this means that it applies to nothing else. `any`
    /// in a rule equals no value.
    #[must_use]
    pub fn contains(&self, key_values: &KeyValues) -> bool {
        let has_reserved_keys = matches!(self, Self::Limited(some) if some.permission == Permission::ReservedKeysSet);
        self.allows(key_values, |_| true) && (!has_reserved_keys || self.refused_key(key_values).is_none())
    }

    /// The first of these key values' reserved keys that may not be set, in the scope of [`Permission::ReservedKeysSet`].
    #[must_use]
    pub fn refused_key<'a>(&self, key_values: &'a KeyValues) -> Option<&'a str> {
        key_values.reserved_keys().find(|key| !self.allows(key_values, |grant| grant.may_set(key)))
    }

    /// Whether one of the grants allows a resource with these key values.
    fn allows(&self, key_values: &KeyValues, by: impl Fn(&Grant) -> bool) -> bool {
        let Self::Limited(some) = self else { return true };
        // There may be many grants. So each value is read once, and only if a grant asks for it.
        let read = |(key, value)| (key, LazyCell::new(move || ValueRef::decode(value).ok()));
        let pairs: Vec<(&[u8], _)> = key_values.byte_pairs().map(read).collect();
        let value = |key: &str| pairs.iter().find(|(other, _)| *other == key.as_bytes()).and_then(|(_, value)| **value);
        some.iter().any(|grant| by(grant) && grant.condition.matches(&value))
    }

    /// Joins a condition with what is allowed. So what is hidden is neither found nor counted.
    #[must_use]
    pub fn join(&self, filter: Filter) -> Filter {
        match self {
            Self::All => filter,
            Self::Limited(_) => Filter::and([filter, self.condition()]),
        }
    }

    /// The condition for everything that is allowed.
    #[must_use]
    pub fn condition(&self) -> Filter {
        match self {
            Self::All => Filter::all(),
            Self::Limited(some) => Filter::or(some.iter().map(|grant| grant.condition.clone())),
        }
    }

    /// The same as a part of a command.
    #[must_use]
    pub fn reach(&self) -> Reach {
        let Self::Limited(some) = self else { return Reach { grants: vec![(Box::default(), Filter::all())] } };
        Reach { grants: some.iter().map(|grant| (grant.queues.clone(), grant.condition.clone())).collect() }
    }

    /// Like [`Scope::join`], for a query that may be absent.
    #[must_use]
    pub fn join_optional(&self, query: Option<Query>) -> Option<Query> {
        if self.is_all() {
            return query;
        }
        let query = query.unwrap_or_default();
        Some(Query { filter: self.join(query.filter), ..query })
    }

    /// The ids of the queues that are allowed completely. `None` for all of them.
    #[must_use]
    pub fn whole_queues(&self) -> Option<Vec<Id>> {
        let Self::Limited(some) = self else { return None };
        let whole = some.iter().filter(|grant| grant.condition.is_all());
        Some(whole.flat_map(|grant| grant.queues.iter().map(|name| queue_id(name))).collect())
    }
}
