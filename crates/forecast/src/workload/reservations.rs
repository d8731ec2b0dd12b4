//! Channels whose limits have free capacity that is reserved for other work.
//!
//! A simulation makes its own reservations, but none for a waiting hold or for a queue that was not copied. If it starts such a channel at once,
//! it lacks the work that is in the way.

use std::collections::BTreeSet;

use willow_core::{
    limiter::{Blocking, Selector},
    queue::{ExplainChannel, ItemState, Reason},
};
use willow_model::{Id, KeyValues};

use super::{QueueCopy, Source};

/// The first channels of a queue that are examined.
const CHANNELS_MAX: usize = 16;

/// A channel that waits behind a reservation.
#[derive(Clone, Debug)]
pub(crate) struct BehindReservation {
    pub(crate) channel: Id,
    /// The values of the bucket.
    pub(crate) bucket: KeyValues,
}

pub(super) async fn behind_reservations<S: Source>(source: &S, queue: &QueueCopy) -> Vec<BehindReservation> {
    let (mut examined, mut found) = (BTreeSet::new(), Vec::new());
    for item in queue.waiting.iter().filter(|item| item.state == ItemState::Waiting) {
        if examined.len() == CHANNELS_MAX || !examined.insert(item.channel) {
            continue;
        }
        // The channel may be gone by now.
        let explained = source.read(ExplainChannel { queue: Selector::Id(queue.view.id), channel: item.channel }).await;
        for reason in explained.map(|it| it.reasons).unwrap_or_default() {
            let Reason::Limited(limits) = reason else { continue };
            let buckets = limits.into_iter().filter(is_reserved).map(|limit| limit.bucket);
            found.extend(buckets.map(|bucket| BehindReservation {
                channel: item.channel,
                bucket: bucket.unwrap_or_else(|| item.key_values.clone()),
            }));
        }
    }
    found
}

fn is_reserved(limit: &Blocking) -> bool {
    limit.waiting > 0 && limit.used.saturating_add(limit.requested) <= limit.limit
}
