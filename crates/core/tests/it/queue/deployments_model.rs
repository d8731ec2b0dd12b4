//! Random edits and rollbacks of declarations that all allow a tenant the same. Only deliveries are judged, and no rule of the server.

use std::{collections::BTreeMap, sync::Arc};

use willow_core::{
    LogVersion,
    apps::{
        AppDeclaration, ApplyDeclaration, DeclaredLimit, DeclaredQueue, DeclaredTask, GetApps, IsReconciled,
        RegisterWorker, Rights, TaskName, UnregisterWorker,
    },
    limiter::{CreateOverride, CreateRule, Limit, RuleMode, Selector},
    machine,
    queue::{Delivery, Dequeue, QueueSettings},
};
use willow_model::{Id, Key};

use crate::support::{
    check_replay_and_restore, pattern,
    queue::{Bench, config, dequeue, item},
};

const DAY_MS: u64 = 86_400_000;
/// Every version allows each tenant one job at a time, and so many in a day.
const BUDGET: u64 = 3;
/// An operator allows the tenant `vip` so many.
const OVERRIDE: u64 = 5;
const DEPLOYMENTS: u64 = 8;

struct Run {
    bench: Bench,
    random: u64,
    /// Whether the limits are rules of the file, and not limits of the task.
    has_rules: bool,
    /// The running job and the number of starts of each tenant.
    tenants: BTreeMap<String, (Option<Delivery>, u64)>,
}

impl Run {
    fn below(&mut self, end: u64) -> u64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) % end
    }

    /// The version with this number. Each digit of it chooses one spelling.
    fn declaration(&self, number: u64) -> Arc<AppDeclaration> {
        let [slots, budget, window, task] = [1, 3, 9, 27].map(|digit| number / digit % 3);
        let (mut limits, mut rules) = (Vec::new(), Vec::new());
        for (kind, form, limit, per_ms) in
            [("slots", slots, 1, None), ("budget", budget, BUDGET, Some((1 + window) * DAY_MS))]
        {
            let (per, name) = (vec![Key::new("tenant").expect("valid")], format!("{kind}-{form}").into());
            if self.has_rules {
                let key_values = pattern(if per_ms.is_none() && task == 1 { "tenant=* task=t" } else { "tenant=*" });
                let (limit, mode) = (Limit::new(Some(limit), per_ms), RuleMode::Enforce);
                let (zone, unit, anchor, owner, flow) = Default::default();
                rules.push(CreateRule {
                    name,
                    key_values,
                    limit,
                    mode,
                    zone,
                    beside: true,
                    unit,
                    anchor,
                    spans_queues: false,
                    owner,
                    flow,
                });
            } else {
                let name = (form > 0).then_some(name);
                limits.push(DeclaredLimit { limit, per_ms, per, unit: None, name, flow: Default::default() });
            }
        }
        let (name, aliases) = if task == 2 { ("u", vec!["t".into()]) } else { ("t", Vec::new()) };
        let (name, (fields, schema, settings)) =
            (TaskName { queue: "q".into(), task: name.into() }, Default::default());
        Arc::new(AppDeclaration {
            app: Some("shop".into()),
            version: number.to_string().into(),
            digest: number.into(),
            source: Default::default(),
            pool: None,
            new_queue: config(),
            queues: Vec::new(),
            tasks: vec![DeclaredTask { name, aliases, fields, schema, settings, limits }],
            rules,
            schedules: Vec::new(),
        })
    }

    fn deploy(&mut self, number: u64) {
        let (declaration, worker) = (self.declaration(number), Id::from_u128(self.below(2).into()));
        self.bench.apply(UnregisterWorker { worker, only_queue: None }).expect("valid");
        if self.below(2) == 0 {
            self.bench.apply(ApplyDeclaration { declaration, rights: Rights::All, only_queue: None }).expect("valid");
            return;
        }
        let (name, slots, tasks, only_queue, order, profile, may_grow) = Default::default();
        let declaration = Some((declaration, Rights::All));
        let register = RegisterWorker {
            worker,
            name,
            slots,
            tasks,
            lease_ms: 600_000,
            declaration,
            only_queue,
            order,
            profile,
            may_grow,
        };
        self.bench.apply(register).expect("valid");
    }

    fn add_tenant(&mut self, name: String) {
        self.bench.try_enqueue(vec![item(&format!("task=t tenant={name} seen=true"), ""); 2 * OVERRIDE as usize]);
        self.tenants.insert(name, (None, 0));
    }

    fn take(&mut self, query: &str) -> Vec<Delivery> {
        self.bench.take(Dequeue { lease_ms: Some(3_600_000), ..dequeue(query, 400, 0) })
    }

    /// Takes all jobs that the server hands out, and completes some of those that run.
    fn work(&mut self, one_of: u64) -> Result<(), String> {
        for job in self.take("seen = true") {
            let name = job.key_values.get("tenant").and_then(|it| it.as_str()).expect("valid").to_owned();
            let (running, starts) = self.tenants.get_mut(&name).expect("valid");
            *starts += 1;
            if running.replace(job).is_some() {
                return Err(format!("concurrency: {name} runs two jobs"));
            }
            if *starts > budget_of(&name) {
                return Err(format!("rate: {name} has started {starts} jobs"));
            }
        }
        for name in Vec::from_iter(self.tenants.keys().cloned()) {
            if self.below(one_of) == 0
                && let Some(job) = self.tenants.get_mut(&name).expect("valid").0.take()
            {
                self.bench.ack(&job);
            }
        }
        self.bench.logged.pass(50);
        Ok(())
    }

    fn settle(&mut self) -> Result<(), String> {
        for _ in 0..300 {
            self.work(12)?;
            if self.bench.logged.look(&IsReconciled).is_some() {
                return Ok(());
            }
        }
        Err("the plan does not end".into())
    }
}

fn budget_of(tenant: &str) -> u64 {
    if tenant == "vip" { OVERRIDE } else { BUDGET }
}

fn run(version: LogVersion, seed: u64) -> Result<(), String> {
    let mut run = Run {
        bench: Bench::with_version(version, config()),
        random: seed,
        has_rules: seed % 3 == 1,
        tenants: BTreeMap::new(),
    };
    run.deploy(0);
    let (rule, keys) = match run.has_rules {
        true => ("budget-0".to_owned(), "tenant=vip"),
        false => (format!("q.t.rate-{DAY_MS}ms.per-tenant"), "_willow_queue_name=q task=t tenant=vip"),
    };
    let (rule, key_values, limit) = (Selector::Name(rule.into()), pattern(keys), Limit::new(Some(OVERRIDE), None));
    run.bench
        .apply(CreateOverride { rule, name: "vip".into(), key_values, limit, guarantee: None, anchor: None })
        .expect("valid");
    // With so many running jobs, each change spans several entries.
    let is_large = seed % 20 < 2;
    for part in (0..3).filter(|_| is_large) {
        run.bench.try_enqueue((0..400).map(|n| item(&format!("task=t tenant=x{part}x{n}"), "")).collect());
        while !run.take("task = \"t\"").is_empty() {}
    }
    let mut history = vec![0];
    for step in 0..DEPLOYMENTS {
        run.add_tenant(if step == DEPLOYMENTS / 2 { "vip".into() } else { format!("t{step}") });
        run.work(3)?;
        let number = if run.below(3) == 0 { history[run.below(step + 1) as usize] } else { run.below(81) };
        history.push(number);
        run.deploy(number);
        if run.below(3) > 0 {
            run.settle()?;
        }
    }
    run.settle()?;
    (0..=OVERRIDE).try_for_each(|_| run.work(1))?;
    if let Some((name, (_, starts))) = run.tenants.iter().find(|(name, (_, starts))| *starts < budget_of(name)) {
        return Err(format!("{name} got only {starts} jobs in {history:?}"));
    }
    let view = run.bench.logged.look(&GetApps::default());
    if !view.pending.is_empty() || !view.problems.is_empty() {
        return Err(format!("{history:?} leaves {:?} and {:?}", view.pending, view.problems));
    }
    check_replay_and_restore(&mut run.bench.logged, run.random >> 33);
    Ok(())
}

#[test]
fn limits_outlive_deployments() {
    let seeds =
        std::env::var_os("DEPLOYMENT_SEEDS").map_or(20, |seeds| seeds.to_str().expect("valid").parse().expect("valid"));
    let faults: Vec<_> = (0..seeds).filter_map(|seed| Some((seed, run(LogVersion::NEWEST, seed).err()?))).collect();
    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn the_check_finds_the_faults_of_log_version_22() {
    for (kind, seeds) in [("concurrency", [1, 0, 40, 61, 20, 21]), ("rate", [2, 3, 4, 5, 6, 7])] {
        assert!(
            seeds.into_iter().any(|seed| run(LogVersion(22), seed).is_err_and(|it| it.starts_with(kind))),
            "{kind}"
        );
    }
}

#[test]
fn an_upgrade_adds_a_limit_that_a_conflict_has_dropped_and_reverts_no_setting() {
    let mut run = Run {
        bench: Bench::with_version(LogVersion(22), config()),
        random: 0,
        has_rules: true,
        tenants: BTreeMap::new(),
    };
    for (digest, (app, keys, max_dead_letters)) in
        (0..).zip([("a", "tenant=*", Some(7)), ("a", "tenant=*", None), ("b", "host=*", None)])
    {
        let mut file =
            AppDeclaration { app: Some(app.into()), digest, tasks: Vec::new(), ..(*run.declaration(0)).clone() };
        file.rules.iter_mut().for_each(|rule| rule.key_values = pattern(keys));
        let settings = QueueSettings { max_dead_letters, ..Default::default() };
        file.queues.push(DeclaredQueue { name: "q".into(), key_values: None, settings });
        run.bench
            .apply(ApplyDeclaration { declaration: file.into(), rights: Rights::All, only_queue: None })
            .expect("valid");
        run.bench.logged.pass(1000);
    }
    run.bench
        .logged
        .apply(machine::Command::RaiseVersion { to: LogVersion::NEWEST })
        .expect("there are no older nodes");
    run.bench.logged.pass(1000);
    run.settle().expect("no job runs");
    run.bench.try_enqueue(["tenant=t", "tenant=t", "host=h", "host=h"].map(|keys| item(keys, "")).into());
    assert_eq!((run.take("").len(), run.bench.view().config.max_dead_letters), (2, 7));
}
