//! Names of cursors and idempotency keys that belong to one identity.
//!
//! Identities that may not see everything must not notice the names of others. So the server puts their number before each
//! name that they choose. The machine then also knows whose name it is.

use super::identity::IdentityNumber;

/// Starts a name that belongs to an identity, or to Willow. The server refuses it at the start of a name that a caller sends.
pub(crate) const MARK: char = '\0';

impl IdentityNumber {
    /// The same name, but only for this identity.
    #[must_use]
    pub fn own_name(self, name: &str) -> String {
        format!("{MARK}{} {name}", self.0)
    }

    /// The identity to which a name belongs. `None` if it belongs to all identities.
    pub(crate) fn of_name(name: &str) -> Option<Self> {
        split(name).map(|(identity, _)| identity)
    }
}

/// Whether a caller may send this name.
#[must_use]
pub fn can_choose(name: &str) -> bool {
    !name.starts_with(MARK)
}

/// The part of a name that its caller has chosen.
pub(crate) fn chosen_part(name: &str) -> &str {
    split(name).map_or(name, |(_, chosen)| chosen)
}

fn split(name: &str) -> Option<(IdentityNumber, &str)> {
    let (number, chosen) = name.strip_prefix(MARK)?.split_once(' ')?;
    Some((IdentityNumber(number.parse().ok()?), chosen))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_belongs_to_its_identity_or_to_everybody() {
        let own = IdentityNumber(7).own_name("8 nights");
        assert_eq!((IdentityNumber::of_name(&own), chosen_part(&own)), (Some(IdentityNumber(7)), "8 nights"));
        assert!(!can_choose(&own));
        for name in ["8 nights", "", "\0", "\0x y", "\x007"] {
            assert_eq!((IdentityNumber::of_name(name), chosen_part(name)), (None, name));
        }
        assert!(can_choose("8 nights"));
    }
}
