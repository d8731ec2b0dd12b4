//! The results of items.

use std::{convert::Infallible, time::Duration};

use serde::Deserialize;
use willow_api::{Consistency, ErrorCode, Id, Problem};
use willow_core::queue::{self, AwaitResult, GetItemResult};
use willow_query::Filter;

use super::items::read_until;
use crate::{
    access::{Allowed, ItemsAdd},
    caller::Caller,
    convert::item as to,
    extract::{Args, Named, Parameters, Within},
    reply::{self, Failure, HandlerResult},
    space::InSpace,
};

/// A shorter wait for a result is not in wait chains, and so costs no log entries.
const UNDECLARED_WAIT: Duration = Duration::from_millis(250);

/// Query parameters of a wait for a result.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[serde(default, deny_unknown_fields)]
#[cfg_attr(test, into_params(parameter_in = Query))]
pub(crate) struct ResultParams {
    /// The long-poll timeout, in ms, at most 60000. With 0, the default, the request does not wait for the result.
    #[cfg_attr(test, param(example = 0, maximum = 60000))]
    wait_ms: u64,
}

pub(crate) async fn get_item_result(
    app: Allowed<ItemsAdd>,
    Args((Named(queue), item)): Args<(Named, Id)>,
    Parameters(ResultParams { wait_ms }): Parameters<ResultParams>,
    within: Within,
    caller: Caller,
) -> HandlerResult {
    let read = |wait_ms| {
        let read = GetItemResult { queue: queue.clone(), item, wait_ms, within: Filter::all() };
        app.read(read, Consistency::Linearizable)
    };
    let result = read_until(&app, wait_ms, read, |result| matches!(result, queue::ItemResult::Ended { .. }));
    let wait = AwaitResult { queue: queue.clone(), item, wait_ms, within: within.of_wait(wait_ms) };
    let result = tokio::select! {
        biased;
        result = result => result,
        never = Box::pin(declare_wait(&app, wait, caller)) => match never {},
    };
    let mut result = result.map_err(say_if_forgotten)?;
    super::payloads::outputs(&app, vec![&mut result]).await;
    let bytes = if let queue::ItemResult::Ended { output: Some(output), .. } = &result { output.len() } else { 0 };
    app.make_reply(bytes, move || reply::json(&to::result(result))).await
}

/// Makes a wait for a result visible in wait chains, until this is dropped.
async fn declare_wait(app: &InSpace, wait: AwaitResult, caller: Caller) -> Infallible {
    if !wait.within.is_empty() {
        tokio::time::sleep(UNDECLARED_WAIT).await;
        // The result does not depend on this. It fails during an upgrade, for example.
        let _declared = app.propose(wait, caller.on_the_side()).await;
    }
    std::future::pending().await
}

/// An item that is missing here may well have been done: results are not kept for ever.
fn say_if_forgotten(failure: Failure) -> Failure {
    if failure.0.code != ErrorCode::ItemNotFound {
        return failure;
    }
    let detail = "nothing is known of this item any more: it was done or removed, or never existed";
    let advice = "a queue keeps results for its `keep_results_ms`, and other outcomes within its `history_bytes`";
    Problem::new(ErrorCode::ItemNotFound, detail).advise(advice).into()
}
