//! Chains of waits, and the deadlocks among them.

use willow_api::Id;
use willow_core::chain::{GetItemChain, GetLockChain};

use super::ReadParams;
use crate::{
    access::{self, Allowed},
    extract::{Args, Named, Parameters},
    reply::{self, HandlerResult},
    views::chains::{deadlocks, followed},
};

pub(crate) async fn get_item_chain(
    app: Allowed<access::QueuesRead>,
    Args((Named(queue), item)): Args<(Named, Id)>,
    Parameters(params): Parameters<ReadParams>,
) -> HandlerResult {
    let chain = app.read(GetItemChain { queue, item }, params.consistency).await?;
    Ok(reply::json(&followed(&app, chain, params.consistency).await?))
}

pub(crate) async fn get_lock_chain(
    app: Allowed<access::LocksRead>,
    Args(lock): Args<Id>,
    Parameters(params): Parameters<ReadParams>,
) -> HandlerResult {
    let chain = app.read(GetLockChain { lock }, params.consistency).await?;
    Ok(reply::json(&followed(&app, chain, params.consistency).await?))
}

pub(crate) async fn list_deadlocks(
    app: Allowed<access::Nothing>,
    Parameters(params): Parameters<ReadParams>,
) -> HandlerResult {
    Ok(reply::json(&deadlocks(&app, params.consistency).await?))
}
