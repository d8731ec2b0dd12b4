//! If an item in strict order is refused, the later ones of its channel must not be added. The server sees to this only within
//! one request.

use std::collections::HashMap;

use willow_api::item::NewItem;
use willow_model::Origin;

/// The first refused line of each channel in strict order.
pub(super) struct BrokenOrders {
    is_strict_by_default: bool,
    lines: HashMap<Vec<u8>, usize>,
}

impl BrokenOrders {
    pub(super) fn new(is_strict_by_default: bool) -> Self {
        Self { is_strict_by_default, lines: HashMap::new() }
    }

    pub(super) fn refuse(&mut self, item: &NewItem, line: usize) {
        if let Some(channel) = self.strict_channel(item) {
            self.lines.entry(channel).or_insert(line);
        }
    }

    /// The line of the refused item that this one would overtake.
    pub(super) fn refused_before(&self, item: &NewItem) -> Option<usize> {
        if self.lines.is_empty() { None } else { self.lines.get(&self.strict_channel(item)?).copied() }
    }

    fn strict_channel(&self, item: &NewItem) -> Option<Vec<u8>> {
        let key_values = item.key_values.check(Origin::User).ok()?;
        item.in_order.unwrap_or(self.is_strict_by_default).then(|| key_values.as_bytes().to_vec())
    }
}
