//! Lets the items of a queue share equal options and content types, also if producers of several tasks take turns.

use std::{borrow::Borrow, sync::Arc};

/// So many values are compared with a new one.
const KEPT: usize = 32;

/// The values that were used last, the latest first. They decide no outcome.
#[derive(Debug)]
pub(in crate::queue) struct Recent<T>(Vec<Arc<T>>);

impl<T> Default for Recent<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T: PartialEq> Recent<T> {
    /// A recent value that equals this one, or else this one.
    pub(in crate::queue) fn share(&mut self, value: impl Borrow<T> + Into<Arc<T>>) -> Arc<T> {
        if let Some(at) = self.0.iter().position(|known| **known == *value.borrow()) {
            self.0[..=at].rotate_right(1);
        } else {
            self.0.truncate(KEPT - 1);
            self.0.insert(0, value.into());
        }
        Arc::clone(&self.0[0])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_in_use_is_shared_while_others_come_and_go() {
        let mut recent = Recent::<usize>::default();
        let (used, unused) = (recent.share(0), recent.share(1));
        for other in 2..2 * KEPT {
            assert_eq!(*recent.share(other), other);
            assert!(Arc::ptr_eq(&recent.share(0), &used));
        }
        assert_eq!(Arc::strong_count(&unused), 1);
    }
}
