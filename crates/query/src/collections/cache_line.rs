//! Prefetches cache lines.

use prefetch_index::prefetch_index;

/// Bytes of a cache line.
pub(crate) const LINE: usize = 64;

/// Prefetches the first bytes of `item`.
#[inline]
pub(crate) fn prefetch<T>(item: &T) {
    prefetch_index(std::slice::from_ref(item), 0);
}

/// Prefetches items that are no larger than a line.
#[inline]
pub(crate) fn prefetch_all<T>(items: &[T]) {
    let step = (LINE / size_of::<T>()).max(1);
    let mut at = 0;
    // The end of the last item may be in the next line. An address outside of the slice does no harm.
    while at < items.len() + step {
        prefetch_index(items, at);
        at += step;
    }
}
