//! Maps: the members of an item group and their merge, as one thing.

use willow_api::{
    Consistency, ErrorCode, Id, Problem,
    item::{self as wire, EnqueueResult, ItemError},
    item_group::{EnqueueMapReply, EnqueueMapRequest, MapMerge},
};
use willow_core::{
    PartOf, limits,
    queue::{CreateItemGroup, EnqueueMap, GetItemGroup, GetJob, NewItem},
};
use willow_model::Origin;
use willow_query::Filter;

use super::{
    batches::{ItemOrder, answer, interrupted, item_parts},
    item_groups::{READERS, as_reader, forbidden, shown},
};
use crate::{
    access::{Allowed, ItemsAdd, Nothing},
    caller::Caller,
    convert::{self, item as to},
    extract::{Args, Body, Named},
    reply::{self, Failure, HandlerResult},
};

fn new_item(item: wire::NewItem, now_ms: u64) -> Result<NewItem, Failure> {
    let others =
        [("group", item.group.is_some()), ("after", !item.after.is_empty()), ("source", item.source.is_some())];
    match others.into_iter().find(|(_, is_given)| *is_given) {
        Some((field, _)) => {
            Err(convert::misplaced(field, &format!("an item of a map cannot have `{field}`; use an item group")))
        }
        None => to::new_item(item, now_ms),
    }
}

pub(crate) async fn enqueue_map(
    app: Allowed<ItemsAdd>,
    Args(Named(queue)): Args<Named>,
    body: Body<EnqueueMapRequest>,
) -> HandlerResult {
    let EnqueueMapRequest { key_values, items, first_index, total, merge, on_failure, keep_ms, .. } = body.value;
    let (now_ms, first_index) = (app.backend.wall_clock_ms(), first_index.unwrap_or(0));
    if items.len() > limits::BATCH_ITEMS {
        return Err(convert::out_of_bounds("items", &format!("at most {}", limits::BATCH_ITEMS)));
    }
    let least = u64::from(first_index) + items.len() as u64;
    if u64::from(total) < least {
        return Err(convert::out_of_bounds(
            "total",
            &format!("at least {least}, which is `first_index` plus the number of `items`"),
        ));
    }
    let member = |(at, item)| new_item(item, now_ms).map_err(|failure| failure.inside(format_args!("items[{at}].")));
    let items = items.into_iter().enumerate().map(member).collect::<Result<Vec<_>, _>>()?;
    let merge =
        merge.map(|MapMerge { queue, item }| new_item(item, now_ms).map(|item| (convert::selector(queue), item)));
    let merge = merge.transpose().map_err(|failure| failure.inside("merge.item."))?.map(Box::new);
    let group = CreateItemGroup {
        key_values: convert::key_values(&key_values, Origin::User, "key_values")?,
        on_failure: on_failure.unwrap_or_default(),
        keep_ms: keep_ms.unwrap_or(limits::KEEP_RESULTS_DEFAULT_MS),
    };
    let (map, mut answers, mut views) = (
        EnqueueMap { queue, group, items: Vec::new(), first_index, total, merge, within: None },
        Vec::new(),
        Vec::new(),
    );
    let (parts, mut order) = (item_parts(items), ItemOrder::default());
    if parts.len() > 1 {
        app.authorize(EnqueueMap { items: parts.concat(), ..map.clone() }).await?;
    }
    for mut items in parts {
        order.continue_with(&mut items, &answers);
        let first_index = first_index + answers.len() as u32;
        // Each part stands alone, and can also be repeated without a record. A client may use one id for several maps.
        let subject = [map.group.key_values.as_bytes(), &first_index.to_le_bytes()];
        let request_id = body.caller.request_id.map(|id| id.about(&subject));
        let part_of = PartOf::of(body.caller.request_id, None, answers.iter().any(Result::is_ok));
        let caller = Caller { request_id, part_of, ..body.caller.on_the_side() };
        let reply = app.propose(EnqueueMap { items, first_index, ..map.clone() }, caller).await;
        let (group, results) = reply.map_err(|failure| {
            interrupted(&failure.0, &body.caller).filter(|_| !views.is_empty()).unwrap_or(failure)
        })?;
        answers.extend(results.into_iter().map(answer));
        views.push(group);
    }
    app.hide_limits(answers.iter_mut().filter_map(|answer| answer.as_mut().err().map(|error| &mut **error))).await?;
    let result = |answer| match answer {
        Ok(done) => EnqueueResult::Added(to::enqueued(&done)),
        Err(error) => EnqueueResult::Refused(ItemError { error }),
    };
    // A retry may complete an early part, and replay a later one.
    let view = views.into_iter().max_by_key(|group| (group.is_sealed, group.counts.total));
    let group = shown(&app, view.ok_or_else(|| Failure::unexpected(&"a map without a part"))?);
    Ok(reply::json(&EnqueueMapReply { group, results: answers.into_iter().map(result).collect() }))
}

pub(crate) async fn get_map(app: Allowed<Nothing>, Args((Named(queue), item)): Args<(Named, Id)>) -> HandlerResult {
    let permission = READERS.into_iter().find(|permission| !app.scope_of(*permission).of_queue(&queue).is_nothing());
    let reader = app.seen_with(permission.ok_or_else(|| forbidden("this queue"))?);
    let job = reader.read(GetJob { queue, item, within: Filter::all() }, Consistency::Linearizable).await?;
    let mut details = job.item.details.unwrap_or_default();
    let Some(key_values) = details.member.take().map(|member| member.group).or_else(|| details.after_groups.pop())
    else {
        return Err(
            Problem::new(ErrorCode::ItemGroupNotFound, "this job is neither a member of a map nor its merge").into()
        );
    };
    let app = as_reader(&app, &key_values)?;
    Ok(reply::json(&shown(&app, app.read(GetItemGroup { key_values, wait_ms: 0 }, Consistency::Linearizable).await?)))
}
