//! Differences from a declaration that its plan cannot see: schedules in partitions, and jobs that lack the key of a limit.

use std::{collections::BTreeMap, time::Duration};

use willow_api::{Consistency, app::DeclarationProblemKind as Problem};
use willow_core::{
    access::Permission,
    apps::{AppDeclaration, AppView, DeclarationChange, DeclarationProblem, Declared, DeclaredSchedule},
    limiter::Selector,
    queue::{CountItems, GetSchedule, ItemState, TASK_KEY, task_of},
};
use willow_model::{
    Key, Value,
    words::{DeclarationAction as Action, DeclaredKind as Kind},
};
use willow_query::{Filter, Op, Query};

use crate::{reply::Failure, space::InSpace};

const TIMEOUT: Duration = Duration::from_secs(4);
/// The tasks in one query.
const TASKS_AT_ONCE: usize = 500;

/// Adds them, as far as the caller may manage their queues.
pub(crate) async fn add_unseen(app: &InSpace, declaration: &AppDeclaration, declared: &mut Declared) {
    let app = &app.seen_with(Permission::QueuesManage);
    let is_pending = declared.problems.iter().any(|problem| problem.apps.is_empty());
    let compare = async {
        add_uncounted_jobs(app, declaration, declared).await?;
        if app.backend.is_partitioned(app.number()) && !is_pending {
            for schedule in &declaration.schedules {
                compare_schedule(app, schedule, declared).await?;
            }
        }
        Ok::<_, Failure>(())
    };
    let why = match tokio::time::timeout(TIMEOUT, compare).await {
        Ok(Err(failure)) if failure.0.status != 403 => failure.0.detail,
        Ok(_) => return,
        Err(_elapsed) => "a queue has not responded in time".to_owned(),
    };
    report(
        declared,
        Problem::Conflict,
        format!("the jobs and schedules were not compared with the declaration: {why}"),
    );
}

fn report(declared: &mut Declared, kind: Problem, detail: String) {
    declared.problems.push(DeclarationProblem { apps: vec![declared.app.clone()], kind, detail: detail.into() });
}

fn if_found<T>(reply: Result<T, Failure>) -> Result<Option<T>, Failure> {
    reply.map(Some).or_else(|failure| if failure.0.status == 404 { Ok(None) } else { Err(failure) })
}

async fn compare_schedule(app: &InSpace, schedule: &DeclaredSchedule, declared: &mut Declared) -> Result<(), Failure> {
    let (queue, keys) = (&schedule.queue, &schedule.item.key_values);
    let get = GetSchedule { queue: Selector::Name(queue.clone()), key_values: keys.clone() };
    let name = task_of(keys).filter(|_| keys.user_len() == 1).map_or_else(|| keys.to_string(), Into::into);
    let name = format!("{queue}/{name}").into();
    match if_found(app.read(get, Consistency::Linearizable).await)? {
        None if declared.changes.iter().all(|change| change.kind != Kind::Schedule || change.name != name) => {
            let after = Some(format!("{} {}", schedule.timetable.cron.join(", "), schedule.timetable.time_zone).into());
            declared.changes.push(DeclarationChange {
                kind: Kind::Schedule,
                name,
                action: Action::Create,
                before: None,
                after,
            });
        }
        Some(stored) if stored.owner.as_ref().is_some_and(|owner| owner.is_overridden) => {
            let what = format!("an operator has set the schedule {keys} in the queue {queue}");
            if !declared.problems.iter().any(|problem| problem.detail.starts_with(&what)) {
                let (cron, cure) =
                    (stored.timetable.cron.join(", "), format!("willow app reset {} --queue {queue}", declared.app));
                report(
                    declared,
                    Problem::Overridden,
                    format!("{what} to {cron}; to apply the declared one, run `{cure}`"),
                );
            }
        }
        _ => {}
    }
    Ok(())
}

/// A producer adds a key to its jobs only once it knows of the limit, and the server does not read their data.
async fn add_uncounted_jobs(
    app: &InSpace,
    declaration: &AppDeclaration,
    declared: &mut Declared,
) -> Result<(), Failure> {
    if !declared.changes.iter().any(|change| change.kind == Kind::Rule && change.action == Action::Create) {
        return Ok(());
    }
    let mut names = BTreeMap::<(&str, &Key), Vec<Value>>::new();
    for task in &declaration.tasks {
        for key in std::collections::BTreeSet::from_iter(task.limits.iter().flat_map(|limit| &limit.per)) {
            let all = task.aliases.iter().chain([&task.name.task]).map(|name| Value::from(&**name));
            names.entry((&task.name.queue, key)).or_default().extend(all);
        }
    }
    for ((queue, key), tasks) in names {
        let mut jobs = 0;
        for tasks in tasks.chunks(TASKS_AT_ONCE) {
            let of_tasks = Filter::term(Key::new(TASK_KEY).expect("it is a constant"), Op::In(tasks.to_vec()));
            let query = Some(Query::of(Filter::and([of_tasks, Filter::term(key.clone(), Op::Exists(false))])));
            let count = CountItems {
                queue: Selector::Name(queue.into()),
                query,
                states: vec![ItemState::Waiting, ItemState::Delayed],
            };
            jobs += if_found(app.read(count, Consistency::Linearizable).await)?.unwrap_or(0);
        }
        if jobs > 0 {
            let detail = format!(
                "the limits per `{key}` do not count {jobs} of the waiting jobs in the queue {queue}, which lack this key; let them \
                 finish, or cancel them and enqueue them again"
            );
            report(declared, Problem::Conflict, detail);
        }
    }
    Ok(())
}

/// The apps of which an isolated queue has another version than its space, such as after an outage during a deployment.
pub(crate) fn missed_deployments(apps: &[AppView], queue: &str, there: &[AppView]) -> Vec<DeclarationProblem> {
    let is_behind = |app: &&AppView| {
        let copy = there.iter().find(|it| it.name == app.name);
        // A pool of which it has never heard has nothing in it.
        let is_current = copy.is_some_and(|it| it.digests.is_subset(&app.digests));
        !is_current && !app.digests.is_empty() && app.isolated.iter().any(|it| **it == *queue)
    };
    let problem = |AppView { name, .. }: &AppView| DeclarationProblem {
        apps: vec![name.clone()],
        kind: Problem::Failed,
        detail: format!("the isolated queue {queue} has another version of the app {name}; apply the app again").into(),
    };
    apps.iter().filter(is_behind).map(problem).collect()
}
