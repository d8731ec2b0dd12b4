//! Reports where the pools of an app leave its declaration in doubt.

use std::collections::{BTreeMap, BTreeSet};

use willow_model::words::DeclarationProblemKind as Problem;

use crate::{
    apps::{
        declaration::{AppDeclaration, DeclaredQueue, DeclaredTask},
        desired::problem,
        lineage,
        state::{App, Version},
    },
    types::app::DeclarationProblem,
};

pub(super) fn problems(app: &App) -> impl Iterator<Item = DeclarationProblem> {
    [doubtful_pool(app), disagreement(app)].into_iter().flatten()
}

/// An edit that replaces tasks looks like another pool, unless the pools have names or have shared a label.
fn doubtful_pool(app: &App) -> Option<DeclarationProblem> {
    let has_names = app.in_force().any(|(it, _)| it.pool_name.is_some());
    let is_doubtful = |it: &Version| {
        it.is_idle && it.workers == 0 && it.pool_name.is_none() && (has_names || !app.is_proven_pool(it))
    };
    let (stopped, others): (Vec<_>, Vec<_>) = app.in_force().partition(|(it, _)| is_doubtful(it));
    stopped.first()?;
    let index = lineage::index(&app.lineages);
    let declared: BTreeSet<_> = others.iter().flat_map(|(_, it)| &it.tasks).map(|task| index.get(&task.name)).collect();
    let is_declared = |task: &DeclaredTask| declared.contains(&index.get(&task.name));
    let may_be_edit = |(version, old): &&(&Version, &AppDeclaration)| {
        has_names || !version.is_unlabelled() || old.tasks.iter().any(is_declared)
    };
    let (what, cure) =
        match stopped.iter().filter(may_be_edit).flat_map(|(_, it)| &it.tasks).find(|it| !is_declared(it)) {
            Some(task) if !has_names => {
                (format!("the task {}", task.name.task), "if it was removed, apply the app; otherwise, name the pools")
            }
            Some(task) => (format!("the task {}", task.name.task), REMOVE_UNNAMED),
            None if has_names => ("its declaration without a pool name".to_owned(), REMOVE_UNNAMED),
            None => return None,
        };
    let detail = format!(
        "the app {} keeps {what} with its limits and schedules, because it may be that of a stopped pool; {cure}",
        app.name
    );
    Some(problem(&[&app.name], Problem::Undeclared, detail))
}

const REMOVE_UNNAMED: &str =
    "if so, name that pool, too; otherwise, apply a declaration that has only the name of the app";

#[derive(Clone, Copy, PartialEq)]
enum Part<'a> {
    Task(&'a DeclaredTask),
    Queue(&'a DeclaredQueue),
}

/// Pools of one release that declare a task or a queue differently. Those of different releases do during a rollout.
fn disagreement(app: &App) -> Option<DeclarationProblem> {
    let mut first = BTreeMap::<_, (&str, Part<'_>)>::new();
    for (version, declaration) in app.by_precedence().filter(|(it, _)| it.pool_name.is_some()) {
        let pool = version.pool_name.as_deref().filter(|_| app.summary().current.iter().any(|key| version.is(key)));
        let Some(pool) = pool else { continue };
        let tasks = declaration.tasks.iter().map(|it| ((&*it.name.queue, Some(&*it.name.task)), Part::Task(it)));
        for (name, part) in tasks.chain(declaration.queues.iter().map(|it| ((&*it.name, None), Part::Queue(it)))) {
            let (other, declared) = *first.entry((&version.name, name)).or_insert((pool, part));
            if declared != part {
                let what = name.1.map_or_else(|| format!("the queue {}", name.0), |task| format!("the task {task}"));
                let detail = format!(
                    "the pools {other} and {pool} of the app {} declare {what} differently; that of {other} is in force; declare the \
                     same in both",
                    app.name
                );
                return Some(problem(&[&app.name], Problem::Conflict, detail));
            }
        }
    }
    None
}
