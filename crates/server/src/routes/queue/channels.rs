//! Channels of a queue.

use http::StatusCode;
use willow_api::{
    Id, QueryInput,
    channel::{PatchMetadataReply, PatchMetadataRequest, PrepareChannelRequest},
};
use willow_core::queue::{DeleteChannel, GetChannel, PatchMetadata, PrepareChannel, QueryChannels};
use willow_model::{Origin, fields};

use crate::{
    access::{Allowed, QueuesManage, QueuesRead},
    caller::Caller,
    convert::{self, queue as to},
    extract::{Args, Body, IfMatch, Named, Parameters},
    reply::{self, HandlerResult},
    routes::{ReadParams, paging},
    views::other_values,
};

pub(crate) async fn query_channels(
    app: Allowed<QueuesRead>,
    Args(Named(queue)): Args<Named>,
    Parameters(params): Parameters<ReadParams>,
    body: Body<QueryInput>,
) -> HandlerResult {
    let query = convert::query(&body.value, &fields::CHANNELS)?;
    let read = async |query| app.read(QueryChannels { queue: queue.clone(), query }, params.consistency).await;
    let channels = read(query.clone()).await?;
    let first = async |query| Some(read(query).await.ok()?.items.pop()?.key_values);
    let other_values = other_values::find(&query, &channels, first).await;
    Ok(paging::page_with_hint(app.is_restricted(), channels, other_values, to::channel))
}

pub(crate) async fn get_channel(
    app: Allowed<QueuesRead>,
    Args((Named(queue), channel)): Args<(Named, Id)>,
    Parameters(params): Parameters<ReadParams>,
) -> HandlerResult {
    let view = app.read(GetChannel { queue, channel }, params.consistency).await?;
    Ok(reply::json_at(StatusCode::OK, view.revision, &to::channel(view)))
}

pub(crate) async fn delete_channel(
    app: Allowed<QueuesManage>,
    Args((Named(queue), channel)): Args<(Named, Id)>,
    caller: Caller,
) -> HandlerResult {
    let removed = app.propose(DeleteChannel { queue, channel, within: None }, caller).await?;
    Ok(reply::json(&to::removed(removed)))
}

pub(crate) async fn patch_channel_metadata(
    app: Allowed<QueuesManage>,
    Args((Named(queue), channel)): Args<(Named, Id)>,
    IfMatch(if_match): IfMatch,
    body: Body<PatchMetadataRequest>,
) -> HandlerResult {
    let only_removes = to::removed_taints(body.value.keep_other_taints, &body.value.remove_taints);
    let (set, taints) = to::metadata(body.value)?;
    let patch = PatchMetadata { queue, channel, set, taints, if_match, only_removes };
    let Some(view) = app.propose(patch, body.caller).await? else {
        return Ok(reply::json(&PatchMetadataReply { channel: None }));
    };
    let revision = view.revision;
    let channel = Some(to::channel(view));
    Ok(reply::json_at(StatusCode::OK, revision, &PatchMetadataReply { channel }))
}

pub(crate) async fn prepare_channel(
    app: Allowed<QueuesManage>,
    Args(Named(queue)): Args<Named>,
    body: Body<PrepareChannelRequest>,
) -> HandlerResult {
    let PrepareChannelRequest { key_values, set, taints, keep_other_taints, remove_taints, .. } = body.value;
    let only_removes = to::removed_taints(keep_other_taints, &remove_taints);
    let key_values = convert::key_values(&key_values, Origin::User, "key_values")?;
    let (set, taints) = to::metadata(PatchMetadataRequest { set, taints, remove_taints, ..Default::default() })?;
    let view = app.propose(PrepareChannel { queue, key_values, set, taints, only_removes }, body.caller).await?;
    Ok(reply::json(&PatchMetadataReply { channel: view.map(to::channel) }))
}
