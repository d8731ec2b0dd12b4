//! Grants: permissions for a space, for some queues, and for some key values. They only add. Nothing is allowed without one.

use std::{
    collections::BTreeSet,
    fmt::{self, Display, Formatter},
};

use serde::{Deserialize, Serialize};
use willow_model::{Value, is_reserved, limits, reserved};
use willow_query::{Filter, Op};

use super::{Permission, PermissionSet, Role};
use crate::space_list;

/// Most keys that a grant may test.
const TESTS: usize = 8;
/// Most queues in a grant.
const QUEUES: usize = 64;
/// Most bytes in the name of a queue.
const NAME_BYTES: usize = 256;
/// Most beginnings of reserved keys in a grant.
const RESERVED_KEYS: usize = 16;
/// Most sets of grants that [`Grant::is_split_among`] tells apart. This bounds its work. With more, a grant counts as lost.
const GRANT_SETS: usize = 256;

/// Allows something.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// What it allows.
    pub permissions: PermissionSet,
    /// The space. `None` for all spaces, and for the cluster itself.
    pub space: Option<Box<str>>,
    /// Only these queues. If there are any, the grant is about nothing else than queues. Empty for all queues.
    pub queues: Box<[Box<str>]>,
    /// Only resources with these key values: one test for each key. [`Filter::all`] for all resources.
    pub condition: Filter,
    /// Only reserved keys that start with one of these texts. Empty for all. This limits only
    /// [`Permission::ReservedKeysSet`].
    pub reserved_keys: Box<[Box<str>]>,
}

/// Why a grant is not valid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum NotAllowed {
    /// There are no permissions.
    #[error("a grant needs at least one permission or role")]
    NoPermission,
    /// Only some conditions can be checked for every call.
    #[error(
        "`where` accepts up to {TESTS} keys, joined by `and`, each with one test: `=`, `in`, `prefix` or `exists`; without \
         keys that start with `_willow_` or `metadata.`"
    )]
    Condition,
    /// Too many queues, or a name that is too long.
    #[error(
        "a grant can name up to {QUEUES} queues; a queue has a name of up to {NAME_BYTES} bytes, and a space of up to {}",
        space_list::NAME_LEN
    )]
    Names,
    /// The permission is not about queues.
    #[error("{0} does not apply to queues; put it into another grant, without queues")]
    NotForQueues(Box<str>),
    /// The permission is about the cluster.
    #[error("{0} applies to the whole cluster; put it into another grant, without a space and without `where`")]
    NotForSpace(Box<str>),
    /// The reserved keys are limited, but the grant does not allow to set any.
    #[error("a grant with reserved keys needs the permission reserved_keys.set")]
    NoReservedKeys,
    /// No key that a client can set starts with this prefix.
    #[error(
        "a grant can name up to {RESERVED_KEYS} prefixes of reserved keys, such as `_ci_`, each with up to {} bytes; \
         of those that start with `_willow_`, only {} can be set",
        limits::KEY_BYTES,
        reserved::QUEUE_NAME
    )]
    ReservedKeys,
}

impl Grant {
    /// Everything, everywhere.
    #[must_use]
    pub fn everything() -> Self {
        Self::of(Role::Admin.permissions())
    }

    /// Whether these grants allow everything together.
    #[must_use]
    pub fn allow_everything(grants: &[Self]) -> bool {
        Self::exceeds(&Self::everything(), grants).is_none()
    }

    /// These permissions, everywhere.
    #[must_use]
    pub fn of(permissions: PermissionSet) -> Self {
        Self {
            permissions,
            space: None,
            queues: Box::default(),
            condition: Filter::all(),
            reserved_keys: Box::default(),
        }
    }

    /// Removes the permissions that a role has, but that make no sense with the limits of this grant. For example, a reader
    /// of one space cannot see the nodes.
    #[must_use]
    pub fn without_others(mut self) -> Self {
        let fits = |permission: &Permission| self.misfit(*permission).is_none();
        self.permissions = self.permissions.iter().filter(fits).collect();
        self
    }

    /// Why the permission does not go together with the limits of the grant.
    fn misfit(&self, permission: Permission) -> Option<NotAllowed> {
        let name = || permission.as_str().into();
        if !self.queues.is_empty() && !permission.is_for_queues() {
            return Some(NotAllowed::NotForQueues(name()));
        }
        let is_limited = self.space.is_some() || !self.condition.is_all();
        (is_limited && permission.is_for_cluster()).then(|| NotAllowed::NotForSpace(name()))
    }

    /// Checks the grant.
    ///
    /// # Errors
    /// If it could not be checked at each call, or allows nothing.
    pub fn check(&self) -> Result<(), NotAllowed> {
        if self.permissions == PermissionSet::default() {
            return Err(NotAllowed::NoPermission);
        }
        if let Some(misfit) = self.permissions.iter().find_map(|permission| self.misfit(permission)) {
            return Err(misfit);
        }
        let fits = |name: &str, most| (1..=most).contains(&name.len());
        let are_fine = self.queues.iter().all(|name| fits(name, NAME_BYTES));
        if self.queues.len() > QUEUES || !are_fine || !self.space.iter().all(|name| fits(name, space_list::NAME_LEN)) {
            return Err(NotAllowed::Names);
        }
        if !self.reserved_keys.is_empty() && !self.permissions.contains(Permission::ReservedKeysSet) {
            return Err(NotAllowed::NoReservedKeys);
        }
        if self.reserved_keys.len() > RESERVED_KEYS || !self.reserved_keys.iter().all(|start| can_begin_key(start)) {
            return Err(NotAllowed::ReservedKeys);
        }
        let tests = tests(&self.condition);
        let is_fine = |test: &Filter| match test {
            Filter::Term { key, op: Op::Eq(value) } => is_free(key) && *value != Value::Any,
            Filter::Term { key, op: Op::In(values) } => is_free(key) && !values.contains(&Value::Any),
            Filter::Term { key, op: Op::Prefix(_) | Op::Exists(true) } => is_free(key),
            _ => false,
        };
        let mut keys: Vec<_> = tests.iter().filter_map(key).collect();
        keys.sort_unstable();
        keys.dedup();
        if tests.len() > TESTS || keys.len() < tests.len() || !tests.iter().all(is_fine) {
            return Err(NotAllowed::Condition);
        }
        Ok(())
    }

    /// Whether it has this permission for a space. `space` is `None` for the cluster itself.
    #[must_use]
    pub fn is_about(&self, permission: Permission, space: Option<&str>) -> bool {
        self.permissions.contains(permission) && (self.space.is_none() || self.space.as_deref() == space)
    }

    /// Whether it allows anything in this space.
    #[must_use]
    pub fn is_in(&self, space: &str) -> bool {
        self.permissions.iter().any(|permission| !permission.is_for_cluster() && self.is_about(permission, Some(space)))
    }

    /// Whether this grant allows everything that the other one allows for a permission.
    fn covers(&self, permission: Permission, other: &Self) -> bool {
        let has_queues = self.queues.is_empty()
            || !other.queues.is_empty() && other.queues.iter().all(|queue| self.queues.contains(queue));
        let has_keys = permission != Permission::ReservedKeysSet
            || self.reserved_keys.is_empty()
            || !other.reserved_keys.is_empty() && other.reserved_keys.iter().all(|start| self.may_set(start));
        let is_stricter = |test: &Filter| tests(&other.condition).iter().any(|other| implies(other, test));
        self.is_about(permission, other.space.as_deref())
            && (self.space.is_none() || other.space.is_some())
            && has_queues
            && has_keys
            && tests(&self.condition).iter().all(is_stricter)
    }

    /// Whether the limits of the grant leave out nothing in a queue, or outside of queues.
    pub(super) fn is_whole(&self, permission: Permission) -> bool {
        let has_all_keys = permission != Permission::ReservedKeysSet || self.reserved_keys.is_empty();
        self.condition.is_all() && has_all_keys
    }

    /// Whether it is about a reserved key, if it allows to set some.
    pub(super) fn may_set(&self, key: &str) -> bool {
        self.reserved_keys.is_empty() || self.reserved_keys.iter().any(|start| key.starts_with(&**start))
    }

    /// The first permission in `other` that none of `grants` covers. A caller cannot grant more than it has.
    #[must_use]
    pub fn exceeds(other: &Self, grants: &[Self]) -> Option<Permission> {
        let is_covered = |permission: &Permission| grants.iter().any(|grant| grant.covers(*permission, other));
        other.permissions.iter().find(|permission| !is_covered(permission))
    }

    /// Whether these grants allow everything that it does, even if each has only some of its queues, values or reserved keys.
    pub(super) fn is_covered_by_union(&self, grants: &[Self]) -> bool {
        self.permissions.iter().all(|permission| {
            grants.iter().any(|grant| grant.covers(permission, self)) || self.is_split_among(permission, grants)
        })
    }

    /// Each combination of a queue, a reserved key and a value for each key needs a grant. Combinations with the same grants count as one.
    fn is_split_among(&self, permission: Permission, grants: &[Self]) -> bool {
        // A set of grants has a bit for each.
        let those = |fits: &dyn Fn(&Self) -> bool| {
            grants.iter().take(u64::BITS as usize).fold(0_u64, |bits, grant| bits << 1 | u64::from(fits(grant)))
        };
        let by_names = |names: fn(&Self) -> &[Box<str>], has: fn(&Self, &str) -> bool| match names(self) {
            [] => BTreeSet::from([those(&|grant| names(grant).is_empty())]),
            own => own.iter().map(|name| those(&|grant| names(grant).is_empty() || has(grant, name))).collect(),
        };
        let own = tests(&self.condition);
        let mut choices = vec![by_names(|it| &it.queues, |it, name| it.queues.iter().any(|queue| **queue == *name))];
        if permission == Permission::ReservedKeysSet {
            choices.push(by_names(|it| &it.reserved_keys, Self::may_set));
        }
        let passes = |grant: &Self, test: &Filter| {
            tests(&grant.condition).iter().all(|other| key(other) != key(test) || implies(test, other))
        };
        let by_values = |test| single_values(test).iter().map(|one| those(&|grant| passes(grant, one))).collect();
        choices.extend(own.iter().map(by_values));
        let mut sets = BTreeSet::from([those(&|grant| {
            grant.is_about(permission, self.space.as_deref())
                && tests(&grant.condition).iter().all(|test| own.iter().any(|own| key(own) == key(test)))
        })]);
        choices.iter().all(|choice| {
            sets = sets.iter().flat_map(|set| choice.iter().map(move |other| set & other)).collect();
            !sets.contains(&0) && sets.len() <= GRANT_SETS
        })
    }
}

/// The tests of a condition.
fn tests(condition: &Filter) -> &[Filter] {
    match condition {
        Filter::And(tests) => tests,
        test => std::slice::from_ref(test),
    }
}

/// A test for each value of an `in`. Any other test stays as it is.
fn single_values(test: &Filter) -> Vec<Filter> {
    match test {
        Filter::Term { key, op: Op::In(values) } => {
            values.iter().map(|value| Filter::Term { key: key.clone(), op: Op::Eq(value.clone()) }).collect()
        }
        test => vec![test.clone()],
    }
}

fn key(test: &Filter) -> Option<&str> {
    if let Filter::Term { key, .. } = test { Some(key) } else { None }
}

/// Metadata can change, and most resources do not have the keys of Willow, although queries find them by these keys.
fn is_free(key: &str) -> bool {
    !key.starts_with(reserved::WILLOW_PREFIX) && !key.starts_with("metadata.")
}

/// Whether there can be a reserved key that a client sets, and that starts with this prefix.
fn can_begin_key(start: &str) -> bool {
    let is_of_willow = || start.starts_with(reserved::WILLOW_PREFIX);
    let can_be_set = || reserved::RESERVED_KEYS.iter().any(|one| one.is_for_counters && one.key.starts_with(start));
    start.len() <= limits::KEY_BYTES && is_reserved(start) && (!is_of_willow() || can_be_set())
}

/// Whether every resource that passes the first test also passes the second one.
fn implies(test: &Filter, other: &Filter) -> bool {
    let (Filter::Term { key, op }, Filter::Term { key: other_key, op: other }) = (test, other) else { return false };
    key == other_key
        && match op {
            Op::Eq(value) => other.matches(Some(value.as_ref())),
            Op::In(values) => values.iter().all(|value| other.matches(Some(value.as_ref()))),
            Op::Prefix(text) => match other {
                Op::Prefix(start) => text.starts_with(&**start),
                other => *other == Op::Exists(true),
            },
            op => op == other,
        }
}

impl Display for Grant {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = self.permissions.iter().map(Permission::as_str).collect();
        f.write_str(&names.join(", "))?;
        if let Some(space) = &self.space {
            write!(f, " in space {space}")?;
        }
        if !self.queues.is_empty() {
            write!(f, " for {}", self.queues.join(", "))?;
        }
        if !self.reserved_keys.is_empty() {
            write!(f, " with reserved keys {}*", self.reserved_keys.join("*, "))?;
        }
        if self.condition.is_all() { Ok(()) } else { write!(f, " where {}", self.condition) }
    }
}

#[cfg(test)]
mod tests;
