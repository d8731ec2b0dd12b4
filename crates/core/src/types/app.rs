//! What the commands on apps and workers reply.

use serde::{Deserialize, Serialize};
use willow_model::words::{DeclarationAction, DeclarationProblemKind, DeclaredKind};

/// Results of commands on apps.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Outcome {
    /// A declaration was stored, or a worker's lease renewed.
    Declared(Box<Declared>),
    /// The worker is not registered, or no longer.
    NoWorker,
}

/// The effect of a declaration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Declared {
    /// The name of its app.
    pub app: Box<str>,
    /// The name of its version.
    pub version: Box<str>,
    /// What changes.
    pub changes: Vec<DeclarationChange>,
    /// What of the app is not as it declares.
    pub problems: Vec<DeclarationProblem>,
    /// Those of its queues that are isolated. Each needs the command, too.
    pub isolated: Vec<Box<str>>,
    /// If it has any of those: its versions in force, the oldest first.
    #[serde(rename = "+22 order")]
    pub order: Vec<VersionKey>,
    /// Whether an earlier change is not in force yet.
    #[serde(rename = "+23 is_pending")]
    pub is_pending: bool,
    /// Whether the worker has the profile that it has named.
    #[serde(rename = "+23 has_profile")]
    pub has_profile: bool,
}

/// The name and the digest of a version.
pub(crate) type VersionKey = (Box<str>, u128);

/// One difference between what is declared and what exists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeclarationChange {
    /// The kind of the resource.
    pub kind: DeclaredKind,
    /// Its name, for people.
    pub name: Box<str>,
    /// What happens to it.
    pub action: DeclarationAction,
    /// Its settings so far, for people.
    pub before: Option<Box<str>>,
    /// Its new settings, likewise.
    pub after: Option<Box<str>>,
}

/// Something that is not as an app declares, and stays so.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DeclarationProblem {
    /// The apps that it concerns.
    pub apps: Vec<Box<str>>,
    /// Its kind.
    pub kind: DeclarationProblemKind,
    /// The cause and the cure.
    pub detail: Box<str>,
}

/// Why a command on an app was refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Error {
    /// No app has this name.
    #[error("there is no app {0:?}")]
    NoSuchApp(Box<str>),
    /// A part of the request cannot be used.
    #[error("{field}: {why}")]
    Invalid {
        /// Its place in the request.
        field: Box<str>,
        /// The cause and the cure.
        why: Box<str>,
    },
    /// The caller may not change what its declaration needs.
    #[error(
        "{0}, which needs queues.manage and limits.manage for everything that the app declares; grant these, or apply the \
         declaration with another token first"
    )]
    Unauthorized(Box<str>),
    /// The registration must be sent again with `may_grow`.
    #[error("the registrations of this space need more memory")]
    ReserveUsed,
}

impl Error {
    pub(crate) fn invalid(field: impl Into<Box<str>>, why: impl ToString) -> Self {
        Self::Invalid { field: field.into(), why: why.to_string().into() }
    }
}
