//! Loads the data that replies refer to: see [`willow_core::payload`]. If some cannot be loaded, only its own item fails.

use std::time::Duration;

use willow_api::item::{Item, RawJson};
use willow_core::{
    Listing,
    limiter::Selector,
    payload::HasPayload,
    queue::{Delivered, Delivery, ItemView, Settle, Settlement, Settling},
};
use willow_node::PayloadError;

use crate::{caller::Caller, convert::item as to, space::InSpace};

/// An item whose data is unreachable stays in flight for this long, so that workers get the other items meanwhile.
const RETRY_MS: u64 = 2_000;

/// Puts the data into these parts of a reply. Returns the positions of those that have none, with the reasons.
async fn load(app: &InSpace, parts: &mut [&mut (dyn HasPayload + Send)]) -> Vec<(usize, PayloadError)> {
    let (positions, payloads): (Vec<usize>, Vec<_>) =
        parts.iter().enumerate().filter_map(|(at, part)| Some((at, part.payload()?))).unzip();
    let mut failed = Vec::new();
    for (at, loaded) in positions.into_iter().zip(app.backend.load_payloads(&payloads).await) {
        match loaded {
            Ok(data) => parts[at].set_loaded(data),
            Err(error) => failed.push((at, error)),
        }
    }
    failed
}

fn erased<'a, T: HasPayload + Send + 'a>(
    parts: impl IntoIterator<Item = &'a mut T>,
) -> Vec<&'a mut (dyn HasPayload + Send)> {
    parts.into_iter().map(|part| part as _).collect()
}

/// The deliveries with their data. One without data is not handed out: it becomes a dead letter if the data is lost, and
/// otherwise goes back without an attempt.
pub(super) async fn deliveries(
    app: &InSpace,
    queue: &Selector,
    mut deliveries: Vec<Delivery>,
    caller: &Caller,
) -> Vec<Delivery> {
    if deliveries.iter().any(|delivery| delivery.payload.is_some()) {
        Box::pin(load_deliveries(app, queue, &mut deliveries, caller)).await;
    }
    deliveries
}

async fn load_deliveries(app: &InSpace, queue: &Selector, deliveries: &mut Vec<Delivery>, caller: &Caller) {
    let (mut lost, mut postponed, mut retry_ms) = (Vec::new(), Vec::new(), RETRY_MS);
    for (at, error) in load(app, &mut erased(deliveries.iter_mut())).await {
        let Delivery { item, token, expires_in_ms, .. } = deliveries[at];
        tracing::warn!(%item, %error, "an item is not delivered");
        let delivered = Delivered { item, token };
        if error == PayloadError::Lost {
            let reason = Some(error.to_string().into());
            let how = Settling::Nack { delay_ms: None, position: None, reason, gives_up: true, output: None };
            lost.push(Settlement { delivered, how });
        } else {
            retry_ms = retry_ms.min(expires_in_ms / 4);
            postponed.push(Settlement { delivered, how: Settling::ReleaseUnstarted });
        }
    }
    // If these fail, the leases expire.
    let settle = |settlements| (Settle { queue: queue.clone(), settlements, next: None }, caller.on_the_side());
    if !postponed.is_empty() {
        let (app, (command, caller)) = (app.clone(), settle(postponed));
        tokio::spawn(async move {
            tokio::time::sleep(Duration::from_millis(retry_ms)).await;
            let _failed = app.propose(command, caller).await;
        });
    }
    if !lost.is_empty() {
        let (command, caller) = settle(lost);
        let _failed = app.propose(command, caller).await;
    }
    deliveries.retain(|delivery| delivery.payload.is_none());
}

/// The item with its data, if that was requested.
pub(super) async fn item(app: &InSpace, mut view: ItemView) -> Item {
    let failed = load(app, &mut [&mut view]).await.pop();
    Item { data_error: failed.map(|(_, error)| error.to_string()), ..to::item(view) }
}

/// Loads the data of a page, and returns the function that converts its items in their order.
pub(super) async fn items(app: &InSpace, page: &mut Listing<ItemView>) -> impl FnMut(ItemView) -> Item + use<> {
    let failed = load(app, &mut erased(&mut page.items)).await;
    let failed: Vec<_> = failed.into_iter().map(|(at, error)| (page.items[at].id, error)).collect();
    move |view| {
        let error = failed.iter().find(|(item, _)| *item == view.id);
        Item { data_error: error.map(|(_, error)| error.to_string()), ..to::item(view) }
    }
}

/// Loads outputs. One that cannot be loaded becomes an error, like an output that was too large.
pub(super) async fn outputs<'a, T: HasPayload + Send + 'a>(app: &InSpace, results: Vec<&'a mut T>) {
    let mut results = erased(results);
    for (at, error) in load(app, &mut results).await {
        results[at].set_loaded(RawJson::output_error(&error.to_string()).get().as_bytes().into());
    }
}
