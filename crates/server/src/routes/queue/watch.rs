//! Workers watch their deliveries, so that they hear of a cancellation at once.

use willow_api::{
    Consistency,
    item::{WatchReply, WatchRequest},
};
use willow_core::queue::{EndedDeliveries, WatchDeliveries};
use willow_query::Filter;

use super::items::{check_batch, read_until};
use crate::{
    access::{Allowed, ItemsTake},
    convert::item as to,
    extract::{Args, Body, Named},
    reply::{self, HandlerResult},
};

pub(crate) async fn watch_deliveries(
    app: Allowed<ItemsTake>,
    Args(Named(queue)): Args<Named>,
    body: Body<WatchRequest>,
) -> HandlerResult {
    let WatchRequest { items, wait_ms } = body.value;
    check_batch(items.len())?;
    let items: Vec<_> = items.into_iter().map(|item| to::delivered(item.item, item.lease_token)).collect();
    let read = |wait_ms| {
        let read = WatchDeliveries { queue: queue.clone(), items: items.clone(), wait_ms, within: Filter::all() };
        app.read(read, Consistency::Linearizable)
    };
    let EndedDeliveries { ended, cancelled } =
        read_until(&app, wait_ms.unwrap_or(0), read, |found| !found.ended.is_empty()).await?;
    Ok(reply::json(&WatchReply { ended, cancelled }))
}
