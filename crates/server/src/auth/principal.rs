//! The principal of a request, and its permissions.

use std::{cell::LazyCell, sync::Arc};

use willow_api::{ErrorCode, Problem};
use willow_core::{
    Command,
    access::{Directory, Identity, Permission, Right, Scope},
};

use super::attributes::Attributes;
use crate::reply::Failure;

/// The sender of a request.
#[derive(Clone, Debug, Default)]
pub(crate) enum Principal {
    /// A client that is not authenticated. It may read documentation.
    #[default]
    Anonymous,
    /// Any client, because access control is off. It may do everything.
    Unrestricted,
    /// An identity, and what has matched it, unless that is a token of its own.
    Identity(Arc<Identity>, Option<Attributes>),
}

impl Principal {
    /// The caller with these attributes, if they match an identity.
    pub(crate) fn with(attributes: Attributes, directory: &Directory) -> Option<Self> {
        Some(Self::Identity(Arc::clone(attributes.identity(directory)?), Some(attributes)))
    }

    /// What the caller may do with a permission. `space` is `None` for the cluster.
    pub(crate) fn scope(&self, permission: Permission, space: Option<&str>) -> Scope {
        match self {
            Self::Anonymous => Scope::of(&Arc::default(), permission, space),
            Self::Unrestricted => Scope::All,
            Self::Identity(identity, _) => Scope::of(&identity.grants, permission, space),
        }
    }

    /// Its rights, if access control is on.
    pub(crate) fn right(&self) -> Option<Right> {
        if let Self::Identity(identity, _) = self { Some(identity.right) } else { None }
    }

    /// Whether it has lost rights since it was identified. A caller without credentials loses them when access control is enabled.
    pub(crate) fn has_lost_rights(&self, directory: &Directory) -> bool {
        match self {
            Self::Anonymous => false,
            Self::Unrestricted => directory.is_on,
            Self::Identity(known, attributes) => directory.current(known).is_none_or(|now| {
                let is_taken_over = |it: &Attributes| !it.still_prove(known.right, directory);
                now.right != known.right || !Arc::ptr_eq(now, known) && attributes.as_ref().is_some_and(is_taken_over)
            }),
        }
    }

    /// Whether it has lost rights or got other grants since it was identified.
    pub(crate) fn is_outdated(&self, directory: &Directory) -> bool {
        let has_other_grants = |known: &Identity| {
            directory.current(known).is_none_or(|it| it.grants_changed_ms != known.grants_changed_ms)
        };
        self.has_lost_rights(directory) || matches!(self, Self::Identity(known, _) if has_other_grants(known))
    }

    /// Differs after every change of what it may do.
    pub(crate) fn grants_version(&self) -> Option<(Right, u64)> {
        if let Self::Identity(identity, _) = self { Some((identity.right, identity.grants_changed_ms)) } else { None }
    }

    /// Its quotas. Only identities can have some.
    pub(crate) fn quotas(&self) -> willow_core::access::Quotas {
        if let Self::Identity(identity, _) = self { identity.quotas } else { willow_core::access::Quotas::default() }
    }

    /// The name of the identity, for logs. Empty if access control is off.
    pub(crate) fn name(&self) -> &str {
        if let Self::Identity(identity, _) = self { &identity.name } else { "" }
    }

    /// Keeps a name that the identity has chosen apart from the same name of others.
    pub(crate) fn own(&self, name: &str) -> Option<String> {
        if let Self::Identity(identity, _) = self { Some(identity.right.identity.own_name(name)) } else { None }
    }

    /// Refuses a command that sets reserved keys, unless the caller may do that in this space.
    pub(crate) fn check_reserved_keys(&self, command: &Command, space: &str) -> Result<(), Failure> {
        let scope = LazyCell::new(|| self.scope(Permission::ReservedKeysSet, Some(space)));
        let refused = command.find_reserved_key(|key_values| {
            key_values.reserved_keys().next()?;
            scope.refused_key(key_values)
        });
        let Some(key) = refused else { return Ok(()) };
        let detail = format!(
            "you need the permission reserved_keys.set to use the key {key} here; ask an administrator to grant it, or choose \
             a key that does not start with `_`"
        );
        Err(Problem::new(ErrorCode::Forbidden, detail).into())
    }

    /// Refuses a caller who may do nothing in a space. So a call that needs no permission does not show whether it exists.
    pub(crate) fn check_space(&self, space: &str) -> Result<(), Failure> {
        match self {
            Self::Identity(identity, _) if !identity.grants.iter().any(|grant| grant.is_in(space)) => {
                let detail = format!("you have no permissions in the space {space}; ask an administrator for a grant");
                Err(Problem::new(ErrorCode::Forbidden, detail).into())
            }
            _ => Ok(()),
        }
    }

    /// Checks a permission.
    pub(crate) fn check(&self, permission: Option<Permission>, space: Option<&str>) -> Result<Scope, Failure> {
        let Some(permission) = permission else { return Ok(Scope::All) };
        let scope = self.scope(permission, space);
        if scope.is_nothing() { Err(forbidden(permission, space)) } else { Ok(scope) }
    }
}

/// The caller may not do this.
fn forbidden(permission: Permission, space: Option<&str>) -> Failure {
    let place = space.map(|space| format!(" in the space {space}")).unwrap_or_default();
    let detail = format!(
        "you need the permission {permission}{place}; ask an administrator to grant it",
        permission = permission.as_str()
    );
    Problem::new(ErrorCode::Forbidden, detail).into()
}
