//! Items that are added once in a period of the calendar, however many callers enqueue them.
//!
//! ```text
//!  "once a day in Berlin" ──► server: today is 23:00 to 23:00 UTC ──► Enqueue with the idempotency key of this period
//!                                                                        │ and of the channel
//!             the first one adds the item, and all others get this item as the answer, until the period has ended
//! ```
//! The machine does not know the calendar, so the caller of the command says when the period starts and ends. The item is
//! remembered like one with an idempotency key of a caller, but longer, and cannot be evicted from memory.

use willow_model::Id;

use crate::{
    access::NAME_MARK,
    limits,
    queue::{Error, validate::out_of_bounds},
    types::item::Period,
};

const NAME: &str = "once";

impl Period {
    /// The idempotency key of an item that is added once in this period to its channel. Callers cannot choose this key.
    #[must_use]
    pub fn idempotency_key(self) -> Box<str> {
        format!("{NAME_MARK}{NAME} {} {}", self.start_ms, self.end_ms).into()
    }

    /// The period of such a key. `None` for all other keys.
    #[must_use]
    pub fn of_key(key: &str) -> Option<Self> {
        let mut parts = key.strip_prefix(NAME_MARK)?.strip_prefix(NAME)?.strip_prefix(' ')?.split(' ');
        let mut number = || parts.next()?.parse().ok();
        Some(Self { start_ms: number()?, end_ms: number()? })
    }

    /// The period of a key as it is stored, with the channel.
    pub(in crate::queue) fn of_stored_key(key: &str) -> Option<Self> {
        Self::of_key(key).filter(|_| key.split(' ').count() == 4)
    }

    /// The key as it is stored, with the channel. Refuses a period that is too long to be remembered.
    pub(in crate::queue) fn key_of(self, channel: Id, clock_ms: u64) -> Result<Box<str>, Error> {
        let length_ms = self.end_ms.saturating_sub(self.start_ms);
        let latest_ms = clock_ms.saturating_add(2 * limits::ONCE_PER_MAX_MS);
        if !(1..=limits::ONCE_PER_MAX_MS).contains(&length_ms) || self.end_ms > latest_ms {
            return Err(out_of_bounds("once_per", "a period of at most a month, which has begun"));
        }
        Ok(format!("{} {channel}", self.idempotency_key()).into())
    }

    /// How long the item is remembered. The clocks of two servers may differ, and the time of the log may run ahead of them.
    pub(in crate::queue) fn remembered_until_ms(self, now_ms: u64) -> u64 {
        let length_ms = self.end_ms.saturating_sub(self.start_ms);
        now_ms.saturating_add(length_ms).max(self.end_ms).saturating_add(limits::REQUEST_ID_RETENTION_MS)
    }
}
