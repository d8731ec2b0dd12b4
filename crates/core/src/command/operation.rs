//! Gives each operation its own reply type, instead of the enums in the log.

use crate::{Command, Outcome};

/// A request that goes through the log, and its reply.
pub trait Operation: Into<Command> {
    /// The reply type.
    type Reply;

    /// Extracts the reply from an outcome. `None` if the outcome belongs to another operation.
    fn reply(outcome: Outcome) -> Option<Self::Reply>;
}

/// Connects an operation with the enums of the log. Written in the same file as the function that applies the
/// operation.
///
/// `operation!(Lock: Release -> u32, Outcome::Released { depth } => depth);` means: `Release` is a command of the
/// Locker, which is [`Command::Lock`]. Its reply is a `u32`, which is `depth` in the Locker's `Outcome::Released`.
macro_rules! operation {
    (@wrap Lock $variant:ident $request:ident) => { crate::locker::Command::$variant($request) };
    (@wrap Limit $variant:ident $request:ident) => { crate::limiter::Command::$variant($request) };
    (@wrap Queue $variant:ident $request:ident) => { crate::queue::Command::$variant($request) };
    ($service:ident: $request:ident -> $reply:ty, $outcome:pat => $value:expr) => {
        impl From<$request> for crate::Command {
            fn from(request: $request) -> Self {
                Self::$service(operation!(@wrap $service $request request))
            }
        }

        impl crate::Operation for $request {
            type Reply = $reply;

            fn reply(outcome: crate::Outcome) -> Option<$reply> {
                match outcome {
                    crate::Outcome::$service($outcome) => Some($value),
                    _ => None,
                }
            }
        }
    };
}
