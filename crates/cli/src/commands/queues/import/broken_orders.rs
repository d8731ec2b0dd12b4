//! If an item is refused, no later one may get ahead of it: neither in strict order, nor by waiting for its channel. The server sees
//! to this only within one request.

use std::collections::HashMap;

use willow_api::{item::NewItem, keys::KeyValuesInput};
use willow_model::Origin;

/// The first refused line of each channel.
pub(super) struct BrokenOrders {
    is_strict_by_default: bool,
    refused: HashMap<Vec<u8>, usize>,
    refused_in_strict_order: HashMap<Vec<u8>, usize>,
}

impl BrokenOrders {
    pub(super) fn new(is_strict_by_default: bool) -> Self {
        Self { is_strict_by_default, refused: HashMap::new(), refused_in_strict_order: HashMap::new() }
    }

    pub(super) fn refuse(&mut self, item: &NewItem, line: usize) {
        let Some(channel) = encoded(&item.key_values) else { return };
        if self.is_strict(item) {
            self.refused_in_strict_order.entry(channel.clone()).or_insert(line);
        }
        self.refused.entry(channel).or_insert(line);
    }

    /// Why the item must not be added, if it would get ahead of a refused one.
    pub(super) fn objection(&self, item: &NewItem) -> Option<String> {
        if self.refused.is_empty() {
            return None;
        }
        let own = encoded(&item.key_values).filter(|_| self.is_strict(item));
        if let Some(line) = own.and_then(|own| self.refused_in_strict_order.get(&own)) {
            return Some(format!("it is in strict order behind the item in line {line}, which was refused"));
        }
        let mut awaited = item.after.iter().filter_map(|earlier| encoded(earlier.key_values.as_ref()?));
        let line = awaited.find_map(|channel| self.refused.get(&channel))?;
        Some(format!("it depends on the channel of the item in line {line}, which was refused"))
    }

    fn is_strict(&self, item: &NewItem) -> bool {
        item.in_order.unwrap_or(self.is_strict_by_default)
    }
}

fn encoded(key_values: &KeyValuesInput) -> Option<Vec<u8>> {
    Some(key_values.check(Origin::User).ok()?.as_bytes().to_vec())
}
