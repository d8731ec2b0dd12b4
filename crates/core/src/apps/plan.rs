//! The difference between what is desired and what exists: as commands, and for people.

mod old_names;
mod pairing;
mod pools;
mod queues;
mod rules;
mod settings;
mod transition;

use std::collections::{BTreeMap, BTreeSet};

use willow_model::{
    Id, Key,
    bugs::{self, Bug},
    words::{DeclarationAction, DeclaredKind},
};

use super::{
    desired::Desired,
    state::{App, Apps, Upkeep},
};
use crate::{
    Context, Feature, LogVersion,
    limiter::{self, Limiter},
    queue::{self, Queues},
    types::app::{DeclarationChange, DeclarationProblem, Declared},
};

/// What exists.
#[derive(Clone, Copy, Debug)]
pub struct World<'a> {
    pub(super) queues: &'a Queues,
    pub(super) limiter: &'a Limiter,
    /// The key that partitions the space.
    pub(super) key: Option<&'a Key>,
    pub(super) version: LogVersion,
    pub(super) now_ms: u64,
}

impl<'a> World<'a> {
    pub(crate) const fn new(queues: &'a Queues, limiter: &'a Limiter, key: Option<&'a Key>, cx: &Context) -> Self {
        Self { queues, limiter, key, version: cx.version, now_ms: cx.now_ms }
    }

    /// For a read, because a space has the version of its log only while it applies an entry.
    pub(crate) const fn at_version(self, version: LogVersion) -> Self {
        Self { version, ..self }
    }

    /// Whether a limit does not count all usage yet.
    pub(crate) fn is_counting(self) -> bool {
        if bugs::is_on(Bug::OldRuleEndsEarly) {
            return false;
        }
        self.limiter.is_changing() || self.version.has(Feature::LastingLimits) && self.queues.is_recounting()
    }
}

/// A command of a plan.
#[derive(Debug)]
pub(crate) enum Step {
    Queue(queue::Command),
    Limit(limiter::Command),
    /// Changes the settings of a queue, and stores what is declared, in one step. A plan between the two would blame an operator.
    Settings {
        queue: Box<str>,
        patch: queue::Command,
        declared: Box<queue::QueueSettings>,
    },
    /// The later steps wait until the earlier ones are in force.
    Barrier,
    /// The same, but they come from a new plan.
    Replan,
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    /// In their order, each with the app for which it is done, and what it is about.
    pub(crate) steps: Vec<(Box<str>, Box<str>, Step)>,
    pub(super) changes: Vec<DeclarationChange>,
    /// The app of each change.
    causes: Vec<Box<str>>,
    pub(crate) problems: Vec<DeclarationProblem>,
    /// What it has cost to make, in rows.
    pub(crate) rows: usize,
    /// Whether it leaves a queue or a rule deleted, because nobody who is authorized for its app has called.
    pub(crate) omits_repairs: bool,
}

/// Makes a plan.
struct Planner<'a> {
    apps: &'a [&'a App],
    upkeep: &'a Upkeep,
    world: World<'a>,
    plan: Plan,
    /// The names of the rules that take the place of rate limits of renamed tasks, by the ids of the latter.
    successors: BTreeMap<Id, Box<str>>,
    /// The units of shared limits that are no longer declared, and stay for what an operator has set. Their tasks still count under them.
    kept_units: BTreeSet<limiter::Unit>,
    /// The units of the shared limits that exist before and after. No change of a rule shows that a task joins or leaves one.
    lasting_units: BTreeSet<limiter::Unit>,
}

impl Planner<'_> {
    /// Whether this space has the items of the queue.
    fn is_here(&self, queue: &str) -> bool {
        self.upkeep.only_queue.as_deref().map_or_else(|| !self.world.queues.is_isolated(queue), |only| only == queue)
    }

    /// The space of an isolated queue has resources of apps that have not registered there yet. These stay as they are.
    fn app(&self, name: &str) -> Option<&App> {
        self.apps.iter().copied().find(|app| *app.name == *name || app.former_name.as_deref() == Some(name))
    }

    fn note(
        &mut self,
        app: &str,
        kind: DeclaredKind,
        name: &str,
        action: DeclarationAction,
        texts: [Option<String>; 2],
    ) {
        let [before, after] = texts.map(|text| text.filter(|text| !text.is_empty()).map(Into::into));
        self.plan.causes.push(app.into());
        self.plan.changes.push(DeclarationChange { kind, name: name.into(), action, before, after });
    }
}

impl Plan {
    fn of(apps: &[&App], upkeep: &Upkeep, world: World<'_>) -> Self {
        let Desired { mut queues, rules, shapes, problems, .. } = Desired::of(apps, world.version);
        let rows = apps.iter().flat_map(|app| app.in_force()).map(|(_, declaration)| 8 * declaration.size()).sum();
        let plan = Self { problems, rows, ..Self::default() };
        let (successors, kept_units, lasting_units) = Default::default();
        let mut planner = Planner { apps, upkeep, world, plan, successors, kept_units, lasting_units };
        planner.omit_deleted_queues(&mut queues);
        planner.create_queues(&queues);
        if world.version.has(Feature::LastingLimits) {
            let mut rules: Vec<_> = shapes.into_values().collect();
            rules.sort_by(|one, other| (&one.rule.name, &one.app.name).cmp(&(&other.rule.name, &other.app.name)));
            planner.plan_transition(&queues, &rules);
            planner.check_old_names();
            planner.plan.problems.extend(apps.iter().flat_map(|app| pools::problems(app)));
        } else {
            let kept = planner.set_rules(&rules);
            planner.declare_queues(&queues);
            planner.remove_rules(&kept, &queues);
        }
        planner.plan.problems.sort_unstable();
        planner.plan.problems.dedup();
        planner.plan
    }

    /// A plan also mends what other apps declare, which a caller with limited grants must not see.
    pub(super) fn keep_changes_of(&mut self, app: &App) {
        let mut causes = std::mem::take(&mut self.causes).into_iter();
        self.changes.retain(|_| causes.next().is_some_and(|cause| cause == app.name));
    }

    /// The reply for a command on this app.
    pub(super) fn declared(self, app: &App, version: &str, isolated: Vec<Box<str>>) -> Declared {
        let problems = self.problems.into_iter().filter(|problem| problem.apps.contains(&app.name)).collect();
        Declared {
            app: app.name.clone(),
            version: version.into(),
            changes: self.changes,
            problems,
            isolated,
            ..Declared::default()
        }
    }
}

impl Apps {
    /// The plan for the stored state.
    pub(crate) fn plan(&self, world: World<'_>) -> Plan {
        Plan::of(&self.all().collect::<Vec<_>>(), &self.upkeep(), world)
    }

    /// Creates the limits that an earlier release has dropped in a conflict. An app without its queues has been given up.
    pub(crate) fn plan_after_upgrade(&mut self, queues: &Queues, cx: &mut Context) {
        let exists = |name: &str| queues.name_of(&limiter::Selector::Name(name.into())).is_some();
        let in_use = self.all().filter(|app| app.in_force().flat_map(|(_, it)| it.queue_names()).all(|it| exists(it)));
        let repairs_only = self.due_ms().is_none().then(|| in_use.map(|app| app.number).collect());
        self.change_upkeep(|upkeep| upkeep.repairs_only = repairs_only);
        self.plan_at(cx.after(1), cx);
    }

    /// A queue has become isolated, so its rules leave this space. Or the schedules of a lost partition must be created again.
    pub(crate) fn plan_after_move(&mut self, has_lost_schedules: bool, cx: &mut Context) {
        if self.is_empty() || !cx.has(Feature::LastingLimits) {
            return;
        }
        let schedules = self.all().flat_map(App::in_force).flat_map(|(_, it)| &it.schedules);
        let queues: BTreeSet<_> = schedules.filter(|_| has_lost_schedules).map(|it| it.queue.clone()).collect();
        self.change_upkeep(|upkeep| {
            upkeep.restrict_repairs(None);
            upkeep.unchecked_queues.extend(queues);
        });
        self.plan_at(cx.after(1), cx);
    }

    /// The plan if this app and this upkeep were stored.
    pub(super) fn plan_with(&self, app: &App, upkeep: &Upkeep, world: World<'_>) -> Plan {
        let others = self.all().filter(|other| other.number != app.number);
        Plan::of(&others.chain([app]).collect::<Vec<_>>(), upkeep, world)
    }
}
