//! Item groups.

use willow_api::{
    Consistency, ErrorCode, KeyValues, KeyValuesInput, Problem, QueryInput,
    item_group::{
        CreateItemGroupRequest, GetItemGroupRequest, ItemGroup, ItemGroupRequest, ItemGroupResults,
        ItemGroupResultsRequest, SealItemGroupRequest,
    },
};
use willow_core::{
    access::Permission,
    limiter::Selector,
    limits,
    queue::{
        ChangeItemGroup, CreateItemGroup, GetGroupResults, GetItemGroup, GroupChange, ItemGroupView, MemberView,
        QueryItemGroups, WorkResult,
    },
};
use willow_model::{Origin, fields};

use super::{items::read_until, payloads};
use crate::{
    access::{Allowed, ItemsAdd, Nothing, QueuesManage, QueuesRead},
    caller::Caller,
    convert::{self, item_group as to},
    extract::{Body, Parameters},
    reply::{self, Failure, HandlerResult},
    routes::{
        ReadParams,
        paging::{self, ListTokens},
    },
    space::InSpace,
};

/// Operators, producers and the workers that merge results all read groups.
pub(super) const READERS: [Permission; 3] = [Permission::QueuesRead, Permission::ItemsAdd, Permission::ItemsTake];
const PAGE_DEFAULT: u32 = 100;

fn key_values(input: &KeyValuesInput) -> Result<KeyValues, Failure> {
    convert::key_values(input, Origin::User, "key_values")
}

pub(super) fn shown(app: &InSpace, mut view: ItemGroupView) -> ItemGroup {
    if !app.scope_of(Permission::QueuesRead).is_all() {
        view.dependents.clear();
        let scopes = [Permission::QueuesManage].into_iter().chain(READERS).map(|permission| app.scope_of(permission));
        view.merge.take_if(|(queue, _)| {
            scopes.into_iter().all(|it| it.of_queue(&Selector::Name(queue.clone())).is_nothing())
        });
    }
    to::group(view)
}

pub(super) fn forbidden(what: &str) -> Failure {
    Problem::new(ErrorCode::Forbidden, format!("you need queues.read, items.add or items.take for {what}")).into()
}

pub(super) fn as_reader(app: &InSpace, group: &KeyValues) -> Result<InSpace, Failure> {
    let permission = READERS.into_iter().find(|permission| app.scope_of(*permission).contains(group));
    Ok(app.seen_with(permission.ok_or_else(|| forbidden("the key values of this group"))?))
}

pub(crate) async fn create_item_group(app: Allowed<ItemsAdd>, body: Body<CreateItemGroupRequest>) -> HandlerResult {
    let create = CreateItemGroup {
        key_values: key_values(&body.value.key_values)?,
        on_failure: body.value.on_failure.unwrap_or_default(),
        keep_ms: body.value.keep_ms.unwrap_or(limits::KEEP_RESULTS_DEFAULT_MS),
    };
    Ok(reply::json(&shown(&app, app.propose(create, body.caller).await?)))
}

async fn change(app: &InSpace, group: &KeyValuesInput, change: GroupChange, caller: Caller) -> HandlerResult {
    let view = app.propose(ChangeItemGroup { key_values: key_values(group)?, change }, caller).await?;
    Ok(reply::json(&shown(app, view)))
}

pub(crate) async fn seal_item_group(app: Allowed<ItemsAdd>, body: Body<SealItemGroupRequest>) -> HandlerResult {
    change(&app, &body.value.key_values, GroupChange::Seal { total: body.value.total }, body.caller).await
}

pub(crate) async fn cancel_item_group(app: Allowed<QueuesManage>, body: Body<ItemGroupRequest>) -> HandlerResult {
    change(&app, &body.value.key_values, GroupChange::Cancel, body.caller).await
}

pub(crate) async fn retry_item_group(app: Allowed<QueuesManage>, body: Body<ItemGroupRequest>) -> HandlerResult {
    change(&app, &body.value.key_values, GroupChange::Retry, body.caller).await
}

pub(crate) async fn delete_item_group(app: Allowed<QueuesManage>, body: Body<ItemGroupRequest>) -> HandlerResult {
    change(&app, &body.value.key_values, GroupChange::Delete, body.caller).await
}

pub(crate) async fn get_item_group(app: Allowed<Nothing>, body: Body<GetItemGroupRequest>) -> HandlerResult {
    let key_values = key_values(&body.value.key_values)?;
    let app = as_reader(&app, &key_values)?;
    let read = |wait_ms| app.read(GetItemGroup { key_values: key_values.clone(), wait_ms }, Consistency::Linearizable);
    let view = read_until(&app, body.value.wait_ms.unwrap_or(0), read, |view| view.state.has_ended()).await?;
    Ok(reply::json(&shown(&app, view)))
}

pub(crate) async fn query_item_groups(
    app: Allowed<QueuesRead>,
    Parameters(params): Parameters<ReadParams>,
    body: Body<QueryInput>,
) -> HandlerResult {
    let query = convert::query_without_cursor(&body.value, &fields::ITEM_GROUPS)?;
    let groups = app.read(QueryItemGroups { query }, params.consistency).await?;
    Ok(paging::page(app.is_restricted(), groups, |view| shown(&app, view)))
}

pub(crate) async fn get_item_group_results(
    app: Allowed<Nothing>,
    body: Body<ItemGroupResultsRequest>,
) -> HandlerResult {
    let ItemGroupResultsRequest { key_values: group, result, limit, page_token } = body.value;
    let key_values = key_values(&group)?;
    let result = result.map(|result| if result == WorkResult::Failed { WorkResult::Dead } else { result });
    let (app, tokens) = (as_reader(&app, &key_values)?, ListTokens::new(&("group results", &key_values, result)));
    let (from, limit) = (tokens.open(page_token.as_deref())?.unwrap_or(0), limit.unwrap_or(PAGE_DEFAULT));
    let mut page = app.read(GetGroupResults { key_values, from, limit, result }, Consistency::Linearizable).await?;
    let scopes = READERS.map(|permission| app.scope_of(permission));
    let is_visible = |member: &MemberView| {
        scopes.iter().any(|scope| scope.of_queue(&Selector::Name(member.queue.clone())).contains(&member.key_values))
    };
    // To leave some out would give a merge an incomplete input.
    if !page.members.iter().all(is_visible) {
        return Err(forbidden("the queues and key values of all members of this group"));
    }
    let outputs = page.members.iter_mut().filter_map(|member| member.output.as_mut()).collect();
    payloads::outputs(&app, outputs).await;
    let next_page_token = page.next.map(|next| tokens.seal(&next));
    Ok(reply::json(&ItemGroupResults { items: page.members.into_iter().map(to::member).collect(), next_page_token }))
}
