//! Applies declarations, and lists, resets and deletes apps. An isolated queue has a space of its own, so it gets each command, too.

use std::{sync::Arc, time::Duration};

use willow_api::{
    Consistency, ErrorCode,
    app::{AppList, ApplyRequest, Declaration, DeclarationProblemKind, ResetRequest},
};
use willow_core::{
    access::Permission,
    apps::{
        AppDeclaration, ApplyDeclaration, Authority, DeclarationProblem, Declared, DeleteApp, GetAppSource, GetApps,
        IsReconciled, PlanDeclaration, ResetApp, Rights,
    },
};

use super::ReadParams;
use crate::{
    access::{Allowed, QueuesManage, QueuesRead},
    app::App,
    caller::Caller,
    convert::app as to,
    extract::{Args, Body, Parameters},
    reply::{self, Failure, HandlerResult},
    space::InSpace,
    views::drift,
    visibility,
};

/// How long a response waits for its changes to be in force everywhere, and for an isolated queue.
const WAIT: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(20);

pub(super) fn declaration(app: &InSpace, declaration: Declaration) -> Result<Arc<AppDeclaration>, Failure> {
    to::declaration(declaration, app.backend.wall_clock_ms()).map(Arc::new).map_err(|it| it.inside("declaration."))
}

/// What the caller may do with a declaration. The machine checks it.
pub(super) fn rights(app: &InSpace, is_waived: bool) -> Rights {
    let scopes =
        [Permission::QueuesManage, Permission::LimitsManage, Permission::ItemsTake].map(|may| app.scope_of(may));
    match &scopes {
        [.., takes] if is_waived && takes.is_all() => Rights::Waived,
        [queues, limits, _] if !is_waived && queues.is_all() && limits.is_all() => Rights::All,
        _ => {
            let [queues, limits, takes] = scopes.map(|scope| scope.reach());
            Rights::Limited(Box::new(Authority { queues, limits, takes, is_waived }))
        }
    }
}

/// Repeats a request for each isolated queue of the app, and adds the responses. Returns whether all of them had one.
pub(super) async fn in_isolated<F: Future<Output = Result<Option<Declared>, Failure>>>(
    declared: &mut Declared,
    request: impl Fn(Option<Box<str>>) -> F,
) -> bool {
    let queues = declared.isolated.clone();
    let requests = queues.iter().map(|queue| tokio::time::timeout(WAIT, request(Some(queue.clone()))));
    let mut is_complete = true;
    for (queue, response) in queues.iter().zip(futures_util::future::join_all(requests).await) {
        let why = match response {
            Ok(Ok(Some(part))) => {
                declared
                    .changes
                    .extend(part.changes.into_iter().filter(|it| !declared.changes.contains(it)).collect::<Vec<_>>());
                declared.problems.extend(part.problems);
                declared.is_pending |= part.is_pending;
                declared.has_profile &= part.has_profile;
                continue;
            }
            Ok(Ok(None)) => {
                is_complete = false;
                continue;
            }
            // The app has not been declared there yet.
            Ok(Err(failure)) if failure.0.code == ErrorCode::AppNotFound => continue,
            Ok(Err(failure)) => failure.0.detail,
            Err(_elapsed) => "it has not responded".to_owned(),
        };
        let detail = format!("the isolated queue {queue} is unchanged ({why}); repeat the request").into();
        declared.problems.push(DeclarationProblem { apps: Vec::new(), kind: DeclarationProblemKind::Failed, detail });
    }
    declared.problems.sort_unstable();
    declared.problems.dedup();
    is_complete
}

/// Waits until the changes are in force in all partitions and isolated queues. Returns what is not.
pub(super) async fn await_changes(app: &InSpace, declared: &Declared) -> Vec<DeclarationProblem> {
    let failures = || async {
        let mut spaces = vec![app.number()];
        if !declared.isolated.is_empty() {
            let all = app.with_isolated(Consistency::Linearizable).await.ok()?;
            spaces.extend(
                all.queues().iter().filter(|(name, _)| declared.isolated.contains(name)).map(|(_, space)| *space),
            );
        }
        let mut failures = Vec::new();
        for space in spaces {
            // The change was made, so this must not fail the request.
            failures.extend(App::read(app, space, IsReconciled, Consistency::Linearizable).await.ok()??);
        }
        Some(failures)
    };
    let reconciled = async {
        loop {
            match failures().await {
                Some(all) => return all.into_iter().filter(|it| it.apps.contains(&declared.app)).collect(),
                None => tokio::time::sleep(POLL).await,
            }
        }
    };
    // Another wait after that for an isolated queue would outlast the timeout of clients.
    let has_waited = declared.problems.iter().any(|problem| problem.apps.is_empty());
    tokio::time::timeout(if has_waited { WAIT / 5 } else { WAIT }, reconciled).await.unwrap_or_else(|_elapsed| {
        let detail = willow_api::app::DeclarationProblem::PENDING.into();
        vec![DeclarationProblem { apps: Vec::new(), kind: DeclarationProblemKind::Failed, detail }]
    })
}

async fn change<O>(app: &InSpace, caller: Caller, command: impl Fn(Option<Box<str>>) -> O) -> Result<Declared, Failure>
where
    O: willow_core::Operation<Reply = Declared> + visibility::Restrict + Clone,
{
    let mut declared = app.propose(command(None), caller.clone()).await?;
    let propose = |command| async { app.propose(command, caller.on_the_side()).await.map(Some) };
    in_isolated(&mut declared, |queue| propose(command(queue))).await;
    let failures = await_changes(app, &declared).await;
    declared.problems.extend(failures);
    Ok(declared)
}

pub(crate) async fn apply_declaration(app: Allowed<QueuesManage>, body: Body<ApplyRequest>) -> HandlerResult {
    let declaration = declaration(&app, body.value.declaration)?;
    let apply = |only_queue| ApplyDeclaration {
        declaration: Arc::clone(&declaration),
        rights: rights(&app, false),
        only_queue,
    };
    let mut declared = if body.value.dry_run {
        body.caller.principal.check_reserved_keys(&apply(None).into(), app.space_name())?;
        let plan = |queue| app.read(PlanDeclaration(apply(queue)), Consistency::Linearizable);
        let mut declared = plan(None).await?;
        in_isolated(&mut declared, |queue| async { plan(queue).await.map(Some) }).await;
        // The home may have everything, and a partition not.
        if declared.changes.is_empty() {
            let failures = await_changes(&app, &declared).await;
            declared.problems.extend(failures);
        }
        declared
    } else {
        change(&app, body.caller, apply).await?
    };
    drift::add_unseen(&app, &declaration, &mut declared).await;
    Ok(reply::json(&to::applied(declared)))
}

/// The endpoint checks the permission for queues.
fn check_all_rules(app: &InSpace, permission: Permission) -> Result<(), Failure> {
    if app.scope_of(permission).is_all() {
        return Ok(());
    }
    let detail =
        format!("an app can have any rule, so you need the permission {} for the whole space", permission.as_str());
    Err(willow_api::Problem::new(ErrorCode::Forbidden, detail).into())
}

pub(crate) async fn reset_app(
    app: Allowed<QueuesManage>,
    Args(name): Args<String>,
    body: Body<ResetRequest>,
) -> HandlerResult {
    check_all_rules(&app, Permission::LimitsManage)?;
    let (rule, queue) = (body.value.rule.map(Box::from), body.value.queue.map(Box::from));
    let reset =
        |only_queue| ResetApp { app: name.as_str().into(), rule: rule.clone(), queue: queue.clone(), only_queue };
    Ok(reply::json(&to::applied(change(&app, body.caller, reset).await?)))
}

pub(crate) async fn delete_app(app: Allowed<QueuesManage>, Args(name): Args<String>, caller: Caller) -> HandlerResult {
    check_all_rules(&app, Permission::LimitsManage)?;
    let delete = |only_queue| DeleteApp { app: name.as_str().into(), only_queue };
    // Only the space knows the isolated queues of the app. So it comes last, and a request that misses one can be repeated.
    let apps = app.read(GetApps::default(), Consistency::Linearizable).await?.apps;
    let idle = apps.into_iter().find(|it| *it.name == *name && it.versions.iter().all(|it| it.workers == 0));
    let isolated = idle.map(|it| it.isolated).unwrap_or_default();
    let mut first = Declared { app: name.as_str().into(), isolated, ..Declared::default() };
    let propose = |queue| async { app.propose(delete(queue), caller.on_the_side()).await.map(Some) };
    in_isolated(&mut first, propose).await;
    if first.problems.iter().any(|problem| problem.apps.is_empty()) {
        return Ok(reply::json(&to::applied(first)));
    }
    let mut declared = change(&app, caller.clone(), delete).await?;
    first.changes.retain(|change| !declared.changes.contains(change));
    declared.changes.extend(first.changes);
    Ok(reply::json(&to::applied(declared)))
}

pub(crate) async fn list_apps(app: Allowed<QueuesRead>, Parameters(params): Parameters<ReadParams>) -> HandlerResult {
    let view = app.read(GetApps::default(), params.consistency).await?;
    let (changes, problems, isolated) = (view.pending, view.problems, view.isolated.into_iter().collect());
    let mut all = Declared { changes, problems, isolated, ..Declared::default() };
    let (app, apps) = (&app, &view.apps);
    let part = |only_queue: Option<Box<str>>| async move {
        let mut there = app.read(GetApps { only_queue: only_queue.clone() }, params.consistency).await?;
        there.problems.extend(drift::missed_deployments(apps, &only_queue.unwrap_or_default(), &there.apps));
        Ok(Some(Declared { changes: there.pending, problems: there.problems, ..Declared::default() }))
    };
    in_isolated(&mut all, part).await;
    let all = to::applied(all);
    Ok(reply::json(&AppList {
        apps: view.apps.into_iter().map(to::app).collect(),
        problems: all.problems,
        pending: all.changes,
    }))
}

pub(crate) async fn get_declaration(
    app: Allowed<QueuesRead>,
    Args(name): Args<String>,
    Parameters(params): Parameters<ReadParams>,
) -> HandlerResult {
    check_all_rules(&app, Permission::LimitsRead)?;
    let source = app.read(GetAppSource { app: name.into() }, params.consistency).await?;
    let declaration: Declaration = willow_api::read_reply(&source).map_err(|error| Failure::unexpected(&error))?;
    Ok(reply::json(&declaration))
}
