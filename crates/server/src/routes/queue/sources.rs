//! Sources of items.

use willow_api::item::{ResolveSourcesReply, ResolveSourcesRequest, SourceResult, SourceStatus};
use willow_core::queue::{self, ResolveSources};

use super::items::check_batch;
use crate::{
    access::{Allowed, ItemsAdd},
    convert::item as to,
    extract::{Args, Body, Named},
    reply::{self, HandlerResult},
};

pub(crate) async fn resolve_sources(
    app: Allowed<ItemsAdd>,
    Args(Named(queue)): Args<Named>,
    body: Body<ResolveSourcesRequest>,
) -> HandlerResult {
    check_batch(body.value.items.len())?;
    let sources = body.value.items.iter().enumerate();
    let items = sources.map(|(at, source)| to::sent_item(source, &format!("items[{at}]"))).collect::<Result<_, _>>()?;
    let answers = app.propose(ResolveSources { queue, items }, body.caller).await?;
    let result = |resolved: queue::Resolved| SourceResult {
        status: match resolved.status {
            queue::SourceStatus::Added => SourceStatus::Added,
            queue::SourceStatus::NotAdded => SourceStatus::NotAdded,
            queue::SourceStatus::Forgotten => SourceStatus::Forgotten,
        },
        last_position: resolved.last,
    };
    Ok(reply::json(&ResolveSourcesReply { results: answers.into_iter().map(result).collect() }))
}
