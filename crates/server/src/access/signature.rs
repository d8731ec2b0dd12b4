//! What the first argument of a handler says: who may make the call, and whether it exists in each space.

use willow_core::access::Permission;

use super::{Allowed, Needs, Part, Public};

/// Who may make a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Callers {
    /// Any client, even without authentication.
    Public,
    /// Every identity.
    Identities,
    /// Identities with this permission.
    With(Permission),
}

impl Callers {
    /// Its name in the API document.
    #[cfg(test)]
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Public => "public",
            Self::Identities => "any",
            Self::With(permission) => permission.as_str(),
        }
    }
}

/// See the module.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Signature {
    pub(crate) callers: Callers,
    pub(crate) is_in_space: bool,
}

impl Signature {
    /// The signature of a handler. This compiles only if the handler needs the permission `N`.
    pub(crate) const fn of<N, Arguments, H: Handler<N, Arguments>>(_: &H) -> Self {
        H::SIGNATURE
    }
}

/// A function that handles a request.
pub(crate) trait Handler<N, Arguments> {
    const SIGNATURE: Signature;
}

/// Handlers with this many arguments after the first one.
macro_rules! handlers {
    ($($argument:ident)*) => {
        impl<F, R, N: Needs, T: Part, $($argument),*> Handler<N, (T, $($argument,)*)> for F
        where
            F: Fn(Allowed<N, T>, $($argument),*) -> R,
        {
            const SIGNATURE: Signature = Signature {
                callers: match N::PERMISSION {
                    Some(permission) => Callers::With(permission),
                    None => Callers::Identities,
                },
                is_in_space: T::IS_IN_SPACE,
            };
        }
    };
}

handlers!();
handlers!(A);
handlers!(A B);
handlers!(A B C);
handlers!(A B C D);

impl<F, R, A> Handler<Public, (Public, A)> for F
where
    F: Fn(Public, A) -> R,
{
    const SIGNATURE: Signature = Signature { callers: Callers::Public, is_in_space: false };
}

impl<F, R> Handler<Public, (Public,)> for F
where
    F: Fn(Public) -> R,
{
    const SIGNATURE: Signature = Signature { callers: Callers::Public, is_in_space: false };
}
