//! The Limiter's part of an erasure. What a value has used goes. Rules and overrides stay, because work would run without them.

use super::{Limiter, state::starts::Starts};
use crate::{
    context::Context,
    limits,
    table::Slot,
    types::{
        erasure::{KeptKind, Scan},
        transfer::{LimitRows, RowOwner},
    },
};

impl Limiter {
    pub(crate) fn is_erasable(&self, kind: LimitRows, row: u64, scan: &mut Scan<'_>) -> bool {
        let (selection, rules) = (scan.selection, &self.rule_set);
        match kind {
            LimitRows::Rules if selection.is_in(&rules.rules.at(row).key_values) => {
                scan.keep(KeptKind::Rule, &*rules.rules.at(row).name);
            }
            LimitRows::Overrides if selection.is_in(&rules.overrides.at(row).key_values) => {
                let override_ = rules.overrides.at(row);
                scan.keep(KeptKind::Override, format!("{} {}", rules.rule(override_.rule).name, override_.name));
            }
            _ => {}
        }
        matches!(self.owner_of_row(kind, row, &selection.key), RowOwner::Resource(it) if selection.is_in(it))
    }

    pub(crate) fn erase_row(&mut self, kind: LimitRows, row: u64, cx: &mut Context) {
        cx.work.spend(limits::STARTS_COST);
        if kind != LimitRows::Windows {
            return self.remove_row(kind, row, cx);
        }
        // Unlike in a transfer, requests may wait for the window. This serves them, and drops the empty row.
        let slot = Slot::at(row as usize);
        self.starts.change_row(slot, |row| (row.starts, row.throttle) = (Starts::default(), None));
        self.starts_due(slot, cx);
    }
}
