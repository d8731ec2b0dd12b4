//! Gives each operation its own reply type, instead of the enums in the log.

use super::{CancelRequest, machine};
use crate::{
    Command, Outcome, access, cursor::AdvanceCursor, journal::AddEntry, queue, space_list, types::outcome::Advanced,
};

/// A request that goes through the log, and its reply.
pub trait Operation: Into<Command> {
    /// The reply type.
    type Reply;

    /// Extracts the reply from an outcome. `None` if the outcome belongs to another operation.
    fn reply(outcome: Outcome) -> Option<Self::Reply>;
}

/// The registry of a service. It defines the service's `Command`, the method that applies one, and their conversions.
///
/// ```text
///  Release(it) => locker.release(&it, cx),         how it is applied
///      u32 = Outcome::Released { depth } => depth;  the type of its reply, and where the service's outcome has it
/// ```
macro_rules! operations {
    (
        $(#[$doc:meta])*
        $service:ident, $state:ident::$apply:ident($this:ident $(, $argument:ident: $type:ty)*);
        $($(#[$about:meta])* $name:ident($it:ident) => $call:expr, $reply:ty = $outcome:pat => $value:expr;)*
    ) => {
        use super::*;

        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize)]
        pub enum Command {
            $($(#[$about])* $name($name),)*
        }

        impl Command {
            pub(crate) fn declaration(&self) -> &dyn $crate::declaration::Declaration {
                match self {
                    $(Self::$name(operation) => operation,)*
                }
            }

            pub(crate) fn if_match(&mut self) -> Option<&mut Option<willow_model::Revision>> {
                match self {
                    $(Self::$name(operation) => $crate::declaration::Declaration::if_match(operation),)*
                }
            }
        }

        impl $state {
            pub(crate) fn $apply(&mut self, command: Command $(, $argument: &mut $type)*) -> $crate::Reply {
                let $this = self;
                match command {
                    $(Command::$name($it) => $call,)*
                }
            }
        }

        $(
            impl From<$name> for $crate::Command {
                fn from(operation: $name) -> Self {
                    Self::$service(Command::$name(operation))
                }
            }

            impl $crate::Operation for $name {
                type Reply = $reply;

                fn reply(outcome: $crate::Outcome) -> Option<$reply> {
                    match outcome {
                        $crate::Outcome::$service($outcome) => Some($value),
                        _ => None,
                    }
                }
            }
        )*
    };
}

impl From<AdvanceCursor> for Command {
    fn from(request: AdvanceCursor) -> Self {
        Self::AdvanceCursor(request)
    }
}

impl Operation for AdvanceCursor {
    type Reply = Advanced;

    fn reply(outcome: Outcome) -> Option<Advanced> {
        if let Outcome::Cursor(advanced) = outcome { Some(advanced) } else { None }
    }
}

impl From<AddEntry> for Command {
    fn from(add: AddEntry) -> Self {
        Self::AddEntry(add)
    }
}

impl Operation for AddEntry {
    type Reply = ();

    fn reply(outcome: Outcome) -> Option<()> {
        matches!(outcome, Outcome::Done).then_some(())
    }
}

impl From<CancelRequest> for Command {
    fn from(request: CancelRequest) -> Self {
        Self::CancelRequest(request)
    }
}

impl Operation for CancelRequest {
    /// Whether there was something to end or undo.
    type Reply = bool;

    fn reply(outcome: Outcome) -> Option<bool> {
        if let Outcome::Cancelled { undone } = outcome { Some(undone) } else { None }
    }
}

impl From<access::Command> for Command {
    fn from(command: access::Command) -> Self {
        Self::Access(Box::new(command))
    }
}

impl From<space_list::Command> for Command {
    fn from(command: space_list::Command) -> Self {
        Self::SpaceList(command)
    }
}

impl From<queue::Command> for Command {
    fn from(command: queue::Command) -> Self {
        Self::Queue(command)
    }
}

impl From<machine::Command> for Command {
    fn from(command: machine::Command) -> Self {
        Self::Machine(command)
    }
}
