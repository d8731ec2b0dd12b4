//! Finds the jobs that no live worker can run: those of a task that none runs, and those that workers have declined.

use willow_api::{Consistency, ErrorCode, app::UnservedJobs};
use willow_core::{
    SpaceNumber,
    apps::{GetWorkers, TaskName, WorkersView},
    limiter::Selector,
    queue::{
        CountItems, GetQueue, GetRecentConsumers, GetStats, ItemState, StatsOf, TASK_KEY, incompatible_jobs, task_of,
    },
};
use willow_model::{Key, KeyValues, Value, reserved::PUSH_VERSION};
use willow_query::{Filter, Op, Query};

use crate::{app::App, reply::Failure, space::InSpace};

/// A consumer that has not registered counts as alive for so long after a dequeue, in ms. It is longer than their polls.
const CONSUMER_ALIVE_MS: u64 = 90_000;
/// The tasks of a queue that a list names.
const TASKS_NAMED: usize = 20;

fn term(key: &str, op: Op) -> Filter {
    Filter::term(Key::new(key).expect("it is a constant"), op)
}

/// The jobs that no worker asks for, whether it has registered for these tasks or not at all.
async fn without_worker(app: &App, space: SpaceNumber, queue: &str, workers: &WorkersView) -> Result<Filter, Failure> {
    let recent = GetRecentConsumers { queue: Selector::Name(queue.into()), joins_partitions: true };
    let recent = app.read(space, recent, Consistency::Stale).await?;
    let is_alive = |asked_ms: u64| asked_ms + CONSUMER_ALIVE_MS > recent.now_ms;
    let mut asked = workers.served_in_part.get(queue).cloned().unwrap_or_default();
    let is_unregistered = |version: Option<&str>| version.is_none_or(|version| version == PUSH_VERSION);
    for request in
        recent.requests.iter().filter(|it| is_unregistered(it.dequeue.version.as_deref()) && is_alive(it.asked_ms))
    {
        asked.extend((!asked.contains(&request.dequeue.query.filter)).then(|| request.dequeue.query.filter.clone()));
    }
    let names: Vec<Value> = workers.served.get(queue).into_iter().flatten().map(|task| (&**task).into()).collect();
    asked.extend((!names.is_empty()).then(|| term(TASK_KEY, Op::In(names))));
    Ok(Filter::and(asked.into_iter().map(Filter::not).chain([term(TASK_KEY, Op::Exists(true))])))
}

pub(crate) async fn find(
    app: &App,
    space: SpaceNumber,
    workers: &WorkersView,
    consistency: Consistency,
) -> Result<Vec<UnservedJobs>, Failure> {
    let mut all = Vec::new();
    for name in workers.served.keys() {
        let found = async {
            let filter = without_worker(app, space, name, workers).await?;
            let declined = Filter::and([incompatible_jobs(), Filter::not(filter.clone())]);
            let kinds = [
                (filter, vec![ItemState::Waiting, ItemState::Delayed], "no live worker runs this task"),
                (declined, vec![ItemState::Delayed], "they are for another version of the task; see their reason"),
            ];
            for (filter, states, reason) in kinds {
                for (task, jobs) in count_by_task(app, space, name, (filter, states), consistency).await? {
                    all.push(UnservedJobs { queue: name.to_string(), task, jobs, reason: reason.to_owned() });
                }
            }
            Ok::<_, Failure>(())
        };
        match found.await {
            Err(failure) if failure.0.code == ErrorCode::QueueNotFound => {}
            result => result?,
        }
    }
    Ok(all)
}

async fn count_by_task(
    app: &App,
    space: SpaceNumber,
    queue: &str,
    (filter, states): (Filter, Vec<ItemState>),
    consistency: Consistency,
) -> Result<Vec<(Option<String>, u64)>, Failure> {
    let queue = Selector::Name(queue.into());
    let names =
        states.iter().map(|state| if *state == ItemState::Waiting { "waiting".into() } else { "delayed".into() });
    let query = Query::of(Filter::and([filter.clone(), term("_willow_state", Op::In(names.collect()))]));
    // This is much cheaper than statistics, and nearly always 0.
    let jobs = app
        .read(space, CountItems { queue: queue.clone(), query: Some(Query::of(filter)), states }, consistency)
        .await?;
    if jobs == 0 {
        return Ok(Vec::new());
    }
    let group_by = vec![Key::new(TASK_KEY).expect("it is a constant")];
    let stats = app.read(space, GetStats { queue, of: StatsOf::Jobs, query, group_by, steps: None }, consistency).await;
    // The query may be too long for them.
    let Ok((groups, all)) = stats.map(|stats| stats.largest(TASKS_NAMED)) else { return Ok(vec![(None, jobs)]) };
    let name = |values: &[Option<Value>]| Some(values.first()?.as_ref()?.as_ref().as_str()?.to_owned());
    let mut counts: Vec<_> = groups.iter().map(|group| (name(&group.values), group.totals.total())).collect();
    let rest = all.total() - counts.iter().map(|(_, jobs)| jobs).sum::<u64>();
    counts.extend((rest > 0).then_some((None, rest)));
    Ok(counts)
}

/// Whether there are unfinished jobs with this name that the caller may take.
pub(crate) async fn has_jobs(app: &InSpace, name: &TaskName) -> bool {
    let query = Some(Query::of(term(TASK_KEY, Op::Eq((&*name.task).into()))));
    let states = vec![ItemState::Waiting, ItemState::Delayed, ItemState::InFlight];
    // The next heartbeat asks again.
    app.read(CountItems { queue: Selector::Name(name.queue.clone()), query, states }, Consistency::Linearizable)
        .await
        .is_ok_and(|jobs| jobs > 0)
}

/// A sentence for `why`, if the items of a channel are jobs that no worker asks for.
pub(crate) async fn explain(app: &InSpace, queue: &Selector, key_values: &KeyValues) -> Option<String> {
    let (task, space) = (task_of(key_values)?, app.number());
    let workers = App::read(app, space, GetWorkers, Consistency::Stale).await.ok()?;
    let name = App::read(app, space, GetQueue { queue: queue.clone() }, Consistency::Stale).await.ok()?.name;
    workers.served.get(&name)?;
    let filter = without_worker(app, space, &name, &workers).await.ok()?;
    filter.matches(&|key: &str| key_values.get(key)).then(|| {
        format!(
            "no live worker runs the task {task}; start one, or give the task that replaces it this name as an alias"
        )
    })
}
