//! Known bugs that tests can switch on. See `willow_model::bugs`, which this crate does not use.

/// A known bug of this crate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// Recovery accepts a torn write as a complete one.
    TornTailAccepted,
    /// Recovery accepts a log that ends before its end marker.
    LostTailIgnored,
}

#[cfg(feature = "bugs")]
thread_local! {
    static ON: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) };
}

/// Switches this bug on for this thread, and all others off.
#[cfg(feature = "bugs")]
pub fn switch(bug: Option<Bug>) {
    ON.set(bug);
}

#[cfg(feature = "bugs")]
pub(crate) fn is_on(bug: Bug) -> bool {
    ON.get() == Some(bug)
}

/// Never in this build.
#[cfg(not(feature = "bugs"))]
pub(crate) const fn is_on(_bug: Bug) -> bool {
    false
}
