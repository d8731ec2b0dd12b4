//! Reports what an operator has set for a task that has another name or queue now. A declaration may not change that, and new jobs escape it.

use std::cell::LazyCell;

use willow_model::words::DeclarationProblemKind as Problem;
use willow_query::{Filter, Op};

use super::Planner;
use crate::{
    apps::{
        declaration::TaskName,
        desired::{problem, tasks_in_force},
    },
    queue::TASK_KEY,
};

impl Planner<'_> {
    pub(super) fn check_old_names(&mut self) {
        let world = self.world;
        let rules = LazyCell::new(|| world.limiter.tasks_of_undeclared_rules());
        let has_rule =
            |it: &TaskName| [None, Some(&*it.queue)].into_iter().any(|queue| rules.contains(&(queue, &*it.task)));
        for app in self.apps {
            for (at, (_, task)) in tasks_in_force(app) {
                let new = &task.name;
                for old in app.lineages[at].names.iter().filter(|old| *old != new) {
                    let kinds = [
                        (has_rule(old) && !has_rule(new)).then_some("rule"),
                        self.escapes_block(old, new).then_some("pause or taint"),
                    ];
                    let problems = kinds.into_iter().flatten().map(|kind| describe(old, new, kind));
                    self.plan.problems.extend(problems.map(|it| problem(&[&app.name], Problem::Conflict, it)));
                }
            }
        }
    }

    /// A pause or taint that names no task may be meant for other jobs of the old queue. So only the move itself reports it.
    fn escapes_block(&self, old: &TaskName, new: &TaskName) -> bool {
        let queues = self.world.queues;
        let is_named =
            |it: &TaskName| queues.blocking_filters(&it.queue).flat_map(tasks_in).any(|task| *task == *it.task);
        if is_named(old) {
            return !is_named(new) && self.is_here(&new.queue);
        }
        let has =
            |it: &TaskName| queues.declared_state(&it.queue).is_some_and(|(_, all)| all.tasks.contains_key(&it.task));
        let is_left =
            |filter: &Filter| tasks_in(filter).is_empty() && queues.blocking_filters(&new.queue).all(|it| it != filter);
        old.queue != new.queue && queues.blocking_filters(&old.queue).any(is_left) && has(old) && !has(new)
    }
}

fn describe(old: &TaskName, new: &TaskName, kind: &str) -> String {
    let TaskName { queue, task } = old;
    let (change, [old, new]) = match (*task == new.task, *queue == new.queue) {
        (false, true) => (format!("called {}", new.task), [old, new].map(|it| it.task.to_string())),
        (true, _) => (format!("in the queue {}", new.queue), [old, new].map(|it| format!("the queue {}", it.queue))),
        (false, false) => (
            format!("called {} in the queue {}", new.task, new.queue),
            [old, new].map(|it| format!("{} in {}", it.task, it.queue)),
        ),
    };
    format!(
        "the task {task} in the queue {queue} is now {change}, so its new jobs escape an operator's {kind}; add one for {new}, or \
         remove that for {old}"
    )
}

fn tasks_in(filter: &Filter) -> Vec<&str> {
    let values = match filter {
        Filter::Term { key, op: Op::Eq(value) } if key.as_str() == TASK_KEY => vec![value],
        Filter::Term { key, op: Op::In(values) } if key.as_str() == TASK_KEY => values.iter().collect(),
        Filter::And(parts) | Filter::Or(parts) => return parts.iter().flat_map(tasks_in).collect(),
        Filter::Term { .. } | Filter::Not(_) => Vec::new(),
    };
    values.into_iter().filter_map(|value| value.as_ref().as_str()).collect()
}
