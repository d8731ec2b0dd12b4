//! Size thresholds at which an algorithm or a representation changes.

/// A threshold that is smaller in unit tests, so that small data can exceed it.
pub(crate) const fn in_tests(test: usize, otherwise: usize) -> usize {
    if cfg!(test) { test } else { otherwise }
}
