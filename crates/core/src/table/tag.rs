//! Names for tables, for code that refers to a row without knowing its type: timers and jobs are below the services.
//!
//! [`Slot::tag`] and [`Slot::row`] convert between the two, and only for the table that the tag names.

use super::Slot;

/// A row whose table has a tag.
pub(crate) trait Tagged {
    type Tag;
}

impl<R: Tagged> Slot<R> {
    pub(crate) const fn tag(self) -> Slot<R::Tag> {
        Slot::of_doc(self.doc())
    }
}

impl<T> Slot<T> {
    pub(crate) const fn row<R: Tagged<Tag = T>>(self) -> Slot<R> {
        Slot::of_doc(self.doc())
    }
}

/// `tagged!(SessionRow: Session)` gives the table of `SessionRow` the tag `Session`.
macro_rules! tagged {
    ($($row:ty: $tag:ident),*) => {
        $(impl $crate::table::tag::Tagged for $row {
            type Tag = $crate::table::tag::$tag;
        })*
    };
}
pub(crate) use tagged;

pub(crate) enum Session {}
pub(crate) enum LockWaiter {}
pub(crate) enum Lock {}
pub(crate) enum Hold {}
pub(crate) enum IncrementWaiter {}
pub(crate) enum BucketStarts {}
pub(crate) enum LimitLine {}
pub(crate) enum Rule {}
pub(crate) enum Override {}
pub(crate) enum WatchedBucket {}
pub(crate) enum Queue {}
pub(crate) enum Channel {}
pub(crate) enum Item {}
pub(crate) enum Consumer {}
pub(crate) enum LostDeliveries {}
pub(crate) enum FairKey {}
pub(crate) enum Away {}
pub(crate) enum ResultWait {}
pub(crate) enum ItemGroup {}
pub(crate) enum Worker {}
