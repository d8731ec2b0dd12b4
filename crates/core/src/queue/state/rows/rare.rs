//! The fields of an item's row that most items do not have. Without them, they take the space of a pointer.

use std::{ops::Deref, sync::Arc};

use super::{Held, ItemNotes};

/// See the module.
#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::queue) struct RareFields {
    /// Its timer is set unless it has fired, which the item's `expired` says.
    pub(in crate::queue) expires_ms: Option<u64>,
    pub(in crate::queue) reason: Option<Box<str>>,
    /// See [`crate::queue::state::trace`].
    pub(in crate::queue) trace: Option<Arc<str>>,
    /// What holds it back while it is delayed.
    pub(in crate::queue) after: Option<Box<Held>>,
    pub(in crate::queue) notes: Option<Box<ItemNotes>>,
}

static NONE: RareFields = RareFields { expires_ms: None, reason: None, trace: None, after: None, notes: None };

/// Reads like [`RareFields`].
#[derive(Clone, Debug)]
pub(in crate::queue) struct Rare(Option<Box<RareFields>>);

impl Rare {
    /// Changes the fields, and frees them if all are empty then.
    pub(in crate::queue) fn change<T>(&mut self, change: impl FnOnce(&mut RareFields) -> T) -> T {
        let Some(fields) = &mut self.0 else {
            let mut fields = RareFields::default();
            let result = change(&mut fields);
            *self = fields.into();
            return result;
        };
        let result = change(fields);
        self.0.take_if(|fields| **fields == NONE);
        result
    }

    /// The fields, for a change that sets one, or if one is known to be set.
    pub(in crate::queue) fn to_mut(&mut self) -> &mut RareFields {
        self.0.get_or_insert_default()
    }

    pub(in crate::queue) fn after_mut(&mut self) -> Option<&mut Held> {
        self.0.as_mut()?.after.as_deref_mut()
    }

    pub(in crate::queue) fn notes_mut(&mut self) -> Option<&mut ItemNotes> {
        self.0.as_mut()?.notes.as_deref_mut()
    }
}

impl From<RareFields> for Rare {
    fn from(fields: RareFields) -> Self {
        Self((fields != NONE).then(|| Box::new(fields)))
    }
}

impl Deref for Rare {
    type Target = RareFields;

    fn deref(&self) -> &RareFields {
        self.0.as_deref().unwrap_or(&NONE)
    }
}

#[cfg(test)]
mod tests {
    use super::{super::Item, *};

    #[test]
    fn empty_fields_take_no_memory() {
        let mut rare = Rare::from(RareFields::default());
        rare.change(|rare| rare.reason = None);
        assert!(rare.0.is_none());
        rare.change(|rare| rare.expires_ms = Some(0));
        assert_eq!(rare.expires_ms, Some(0));
        assert_eq!(rare.change(|rare| rare.expires_ms.take()), Some(0));
        assert!(rare.0.is_none());
        assert!(size_of::<Option<Item>>() <= 128, "a field that few items have belongs here");
    }
}
