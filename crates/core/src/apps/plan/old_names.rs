//! Reports what an operator has set for a task that has another name now. A declaration may not change that, and new jobs escape it.

use std::collections::BTreeSet;

use willow_model::words::DeclarationProblemKind as Problem;
use willow_query::{Filter, Op};

use super::{Planner, queues::WantedQueues};
use crate::{apps::desired::problem, queue::TASK_KEY};

impl Planner<'_> {
    pub(super) fn check_old_names(&mut self, queues: &WantedQueues<'_>) {
        let (world, mut rules) = (self.world, None);
        for (queue, wanted) in queues {
            let renamed: Vec<_> = wanted.tasks.iter().filter(|(name, task)| task.name != **name).collect();
            if renamed.is_empty() {
                continue;
            }
            let rules = rules.get_or_insert_with(|| world.limiter.tasks_of_undeclared_rules());
            let has_rule = |task: &str| [None, Some(*queue)].into_iter().any(|queue| rules.contains(&(queue, task)));
            let blocked: BTreeSet<_> = world.queues.blocking_filters(queue).flat_map(tasks_in).collect();
            for (old, task) in renamed {
                let (old, new) = (&**old, &*task.name);
                let kinds = [
                    (has_rule(old) && !has_rule(new)).then_some("rule"),
                    (blocked.contains(old) && !blocked.contains(new)).then_some("pause or taint"),
                ];
                for kind in kinds.into_iter().flatten() {
                    let detail = format!(
                        "the task {old} in the queue {queue} is now called {new}, so its new jobs escape an operator's {kind}; \
                         add one for {new}, or remove that for {old}"
                    );
                    self.plan.problems.push(problem(&[&task.app], Problem::Conflict, detail));
                }
            }
        }
    }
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
