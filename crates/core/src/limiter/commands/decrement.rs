//! Subtracts from the part of a counter that belongs to no hold.

use serde::{Deserialize, Serialize};
use willow_model::KeyValues;

use super::increment::check_amount;
use crate::{
    Context, Reply,
    limiter::{
        Error, Limiter,
        state::{counters::Amounts, rows::Counter},
    },
    types::limit::Outcome,
};

/// Subtracts `amount` from the part of a counter that belongs to no hold.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Decrement {
    /// The key values.
    pub key_values: KeyValues,
    /// At least 1.
    pub amount: u64,
}

impl Limiter {
    pub(in crate::limiter) fn decrement(&mut self, command: &Decrement, cx: &mut Context) -> Reply {
        check_amount(command.amount)?;
        let slot = self.counters.rows.slot(&Counter::id_of(&command.key_values)).ok_or(Error::NoSuchCounter)?;
        let available = self.counters.row(slot).free;
        if command.amount > available {
            return Err(Error::Underflow { available }.into());
        }
        let mut view = self.counter_view(slot);
        let with_room = self.subtract(slot, Amounts::free(command.amount), cx);
        view.amount -= command.amount;
        view.revision = cx.revision();
        // Waiters are served after this, so that the answer shows the result of this command alone.
        self.serve_due(with_room, cx);
        Ok(Outcome::Counter(view).into())
    }
}
