//! What a client holds, and releases when it is done: an item, a lock or a hold.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use crate::{Id, Revision};

/// Something that a client holds. A waiting request can declare that it runs *within* it: the client does not release it before
/// the request has finished.
///
/// As text, it is `item:ID`, `lock:ID:TOKEN:SESSION_END` or `hold:ID`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Holding {
    /// An item in flight.
    Item(Id),
    /// A hold, by its secret id.
    Hold(Id),
    /// A grant of a lock.
    Lock {
        /// The id of the lock.
        lock: Id,
        /// The fencing token of the grant.
        token: Revision,
        /// The last eight characters of the id of its session. Another space or server can have a lock with the same id and token.
        session_end: u32,
    },
}

/// A text that is not a valid [`Holding`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "write each as item:ID, hold:ID or lock:ID:TOKEN:SESSION_END (the last 8 characters of the session), with commas between them"
)]
pub struct HoldingError;

impl Holding {
    /// The maximum number that one request can declare. Only the last entries of a longer list count.
    pub const MOST: usize = 16;

    /// The grant of a lock to a session.
    #[must_use]
    pub const fn of_grant(lock: Id, token: Revision, session: u128) -> Self {
        Self::Lock { lock, token, session_end: session as u32 }
    }

    /// Reads a list with commas. The outermost comes first.
    ///
    /// # Errors
    /// If one of its parts is something else.
    pub fn read_list(text: &str) -> Result<Vec<Self>, HoldingError> {
        let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
        let all = parts.map(str::parse).collect::<Result<Vec<_>, _>>()?;
        Ok(Self::innermost(&all).to_vec())
    }

    /// Writes a list for [`Holding::read_list`].
    #[must_use]
    pub fn write_list(all: &[Self]) -> String {
        Self::innermost(all).iter().map(Self::to_string).collect::<Vec<_>>().join(",")
    }

    fn innermost(all: &[Self]) -> &[Self] {
        &all[all.len().saturating_sub(Self::MOST)..]
    }
}

impl fmt::Display for Holding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Item(item) => write!(f, "item:{item}"),
            Self::Hold(hold) => write!(f, "hold:{hold}"),
            Self::Lock { lock, token, session_end } => write!(f, "lock:{lock}:{}:{session_end:08x}", token.0),
        }
    }
}

impl FromStr for Holding {
    type Err = HoldingError;

    fn from_str(text: &str) -> Result<Self, HoldingError> {
        let id = |text: &str| text.parse().map_err(|_| HoldingError);
        match text.split(':').collect::<Vec<_>>()[..] {
            ["item", item] => id(item).map(Self::Item),
            ["hold", hold] => id(hold).map(Self::Hold),
            ["lock", lock, token, end] if end.len() == 8 => Ok(Self::Lock {
                lock: id(lock)?,
                token: Revision(token.parse().map_err(|_| HoldingError)?),
                session_end: u32::from_str_radix(end, 16).map_err(|_| HoldingError)?,
            }),
            _ => Err(HoldingError),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_read_as_it_was_written() {
        let id = Id::from_u128(7);
        let all = [Holding::Item(id), Holding::of_grant(id, Revision(17), 0xffff_0000_0abc), Holding::Hold(id)];
        let text = Holding::write_list(&all);
        assert_eq!(text, format!("item:{id},lock:{id}:17:00000abc,hold:{id}"));
        assert_eq!(Holding::read_list(&format!(" {}, \r\n", text.replace(',', " , "))), Ok(all.to_vec()));
        assert_eq!(Holding::read_list(""), Ok(Vec::new()));
        let locks = ["", ":17", ":-1:00000abc", ":17:abc"].map(|rest| format!("lock:{id}{rest}"));
        for wrong in ["item".to_owned(), "item:7".to_owned()].into_iter().chain(locks) {
            assert_eq!(Holding::read_list(&wrong), Err(HoldingError), "{wrong}");
        }
    }

    #[test]
    fn of_a_long_list_the_innermost_count() {
        let all: Vec<_> = (0..20).map(|number| Holding::Item(Id::from_u128(number))).collect();
        let text = all.iter().map(Holding::to_string).collect::<Vec<_>>().join(",");
        assert_eq!(Holding::read_list(&text), Ok(all[4..].to_vec()));
    }
}
