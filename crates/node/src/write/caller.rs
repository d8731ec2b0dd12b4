//! Identifies who sends commands.

use willow_core::PartOf;

/// The connection that a command comes from, and who uses it. Both get their fair share of the log: see
/// [`crate::write::fair_queue`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Caller {
    /// The node that forwarded the command. 0 is this node.
    pub(crate) node: u64,
    /// Its highest bits tell the user. This is 0 if a node of version 0.2 has forwarded the command.
    pub(crate) connection: u64,
    /// Its request, if that takes several commands. Only until the command is encoded.
    pub(crate) part_of: Option<PartOf>,
}

/// How many bits of [`Caller::connection`] are the number of the connection.
const CONNECTION_BITS: u32 = 40;

impl Caller {
    /// A connection to this node. If two connections have the same `user`, they share one part of the log.
    #[must_use]
    pub const fn connection(user: u64, number: u64) -> Self {
        Self { node: 0, connection: (user << CONNECTION_BITS) | (number & ((1 << CONNECTION_BITS) - 1)), part_of: None }
    }

    /// The same caller, for one of several commands of a request.
    #[must_use]
    pub const fn in_part(self, part_of: Option<PartOf>) -> Self {
        Self { part_of, ..self }
    }

    pub(crate) const fn user(self) -> u64 {
        self.connection >> CONNECTION_BITS
    }
}
