//! `willow export`: the configuration of a space, as a file for `willow apply`.

use std::collections::BTreeSet;

use willow_api::{
    app::{Declaration, DeclaredSchedule},
    limiter::{CreateRuleRequest, Limit, Rule, RuleState},
    queue::{CreateQueueRequest, Queue, QueueState},
    schedule::Schedule,
};
use willow_client::Client;
use willow_query::Query;

use super::{file, needs_newer_server};
use crate::{
    document::{Node, Syntax, Value},
    output::{Format, Output, failure::Failure, printable},
};

/// What the server assumes if a field is absent.
const DEFAULTS: &str = r#"{
    "queues": {
        "max_dead_letters": 10000, "history_bytes": 262144, "keep_results_ms": 86400000, "keep_records_ms": 604800000,
        "max_record_bytes": 268435456, "metric_keys": ["task"],
        "defaults": {
            "updatable": false, "max_attempts": 5, "retry_position": "back", "lease_ms": 30000, "priority": 0, "weight": 1,
            "in_order": false, "max_runtime_ms": 0, "backoff": {"initial_ms": 1000, "factor": 2.0, "max_ms": 60000, "jitter": 0.1}
        }
    },
    "rules": {"mode": "enforce", "time_zone": "UTC"},
    "schedules": {"time_zone": "UTC", "if_missed": "add_one", "if_overlapping": "enqueue"}
}"#;

/// How many names a note lists.
const LISTED: usize = 10;

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Print the declaration of this app, without an operator's changes
    #[arg(long)]
    app: Option<String>,
    /// Syntax of the file [default: yaml; with `--output json`, json]
    #[arg(long, value_enum)]
    format: Option<Syntax>,
}

pub(crate) async fn run(client: &Client, Arguments { app, format }: Arguments, output: &Output) -> Result<(), Failure> {
    let syntax = match (format, output.format()) {
        (Some(syntax), _) => syntax,
        (None, Format::Table) => Syntax::Yaml,
        (None, Format::Json) => Syntax::Json,
        (None, _) => return Err(Failure::usage("a declaration is not a list; use --format yaml, toml or json")),
    };
    let (declaration, defaults): (_, Node) = match app {
        Some(app) => {
            let declaration = client.apps().declaration(&app).await.map_err(needs_newer_server)?;
            note_other_pools(client, &app, &declaration).await?;
            (Declaration { app: Some(app), ..declaration }, Value::Null.into())
        }
        None => (current(client).await?, Syntax::Json.read(DEFAULTS).map_err(anyhow::Error::msg)?),
    };
    Output::new(Format::Table).line(&file::write(declaration, &defaults, syntax)?)
}

async fn note_other_pools(client: &Client, app: &str, declaration: &Declaration) -> Result<(), Failure> {
    let Some(own) = &declaration.pool else { return Ok(()) };
    let versions = client.apps().list().await?.apps.into_iter().filter(|it| it.name == app).flat_map(|it| it.versions);
    let others: BTreeSet<_> =
        versions.filter(|it| it.in_force).filter_map(|it| it.pool).filter(|it| it != own).collect();
    if !others.is_empty() {
        let note = format!("this has only the pool {own}, and not {}", Vec::from_iter(others).join(", "));
        eprintln!("note: {}", printable(&note));
    }
    Ok(())
}

/// An export while it is collected.
#[derive(Default)]
struct Export {
    declaration: Declaration,
    /// The apps with tasks. Their code declares their rules and schedules.
    task_apps: BTreeSet<String>,
    /// The other apps that own something in the export.
    owners: BTreeSet<String>,
    /// What exists but is not exported: its kind, and its name.
    omitted: BTreeSet<(&'static str, String)>,
}

const OF_TASKS: &str = "rules and schedules that tasks declare (see `willow export --app`)";
const OF_OLD_TASKS: &str = "rules and schedules that older task workers maintain";

async fn current(client: &Client) -> Result<Declaration, Failure> {
    let apps = client.apps().list().await.map_err(needs_newer_server)?.apps;
    let task_apps = apps.into_iter().filter(|app| !app.tasks.is_empty()).map(|app| app.name).collect();
    let mut export = Export { task_apps, ..Export::default() };
    let mut queues = client.queues().query_all(Query::default()).collect().await?;
    queues.sort_by(|one, other| one.name.cmp(&other.name));
    for listed in queues.into_iter().filter(|queue| queue.state != QueueState::Deleting) {
        if let Some(space) = listed.space {
            export.omit("isolated queues (export them with --space)", format!("{} in {space}", listed.name));
            continue;
        }
        // A list lacks some settings.
        let queue = client.queue(&listed.name);
        export.add_queue(queue.get().await?);
        let mut schedules = queue.schedules().query_all(Query::default()).collect().await?;
        schedules.sort_by_cached_key(|schedule| schedule.key_values.to_string());
        schedules.into_iter().for_each(|schedule| export.add_schedule(&listed.name, schedule));
    }
    let mut rules = client.rules().query_all(Query::default()).collect().await?;
    rules.sort_by(|one, other| one.name.cmp(&other.name));
    rules.into_iter().filter(|rule| rule.state != RuleState::Deleting).for_each(|rule| export.add_rule(rule));
    Ok(export.finish())
}

impl Export {
    fn omit(&mut self, kind: &'static str, name: String) {
        self.omitted.insert((kind, name));
    }

    /// Whether what this app owns belongs in the export.
    fn includes(&mut self, owner: Option<&str>) -> bool {
        let Some(owner) = owner else { return true };
        if self.task_apps.contains(owner) {
            self.omit(OF_TASKS, owner.to_owned());
            return false;
        }
        self.owners.insert(owner.to_owned());
        true
    }

    fn add_queue(&mut self, queue: Queue) {
        if !queue.pauses.is_empty() || !queue.query_taints.is_empty() {
            self.omit("the pauses, drains and taints of queues", queue.name.clone());
        }
        self.declaration.queues.push(CreateQueueRequest {
            name: queue.name,
            key_values: queue.key_values.map(Into::into),
            max_items: queue.max_items.map(Limit::At),
            max_bytes: queue.max_bytes.map(Limit::At),
            max_dead_letters: Some(queue.max_dead_letters),
            history_bytes: queue.history_bytes,
            defaults: Some(queue.defaults),
            request_id: None,
            keep_results_ms: Some(queue.keep_results_ms),
            keep_records_ms: Some(queue.keep_records_ms),
            max_record_bytes: Some(queue.max_record_bytes),
            metric_keys: Some(queue.metric_keys),
            on_failure: queue.on_failure,
        });
    }

    fn add_schedule(&mut self, queue: &str, schedule: Schedule) {
        let Schedule { key_values, item, cron, time_zone, if_missed, if_overlapping, declared, paused, .. } = schedule;
        let name = format!("{key_values} in {queue}");
        if declared.is_none() && ["task", "schedule"].iter().all(|key| key_values.get(key).is_some()) {
            return self.omit(OF_OLD_TASKS, name);
        }
        if !self.includes(declared.as_ref().map(|declared| declared.app.as_str())) {
            return;
        }
        if paused {
            self.omit("the pauses of schedules", name);
        }
        self.declaration.schedules.push(DeclaredSchedule {
            queue: queue.to_owned(),
            item,
            cron,
            time_zone: Some(time_zone),
            if_missed: Some(if_missed),
            if_overlapping,
        });
    }

    fn add_rule(&mut self, rule: Rule) {
        let Rule { name, key_values, limit, per_ms, each, time_zone, mode, unit, anchor_date, declared, .. } = rule;
        if rule.overrides > 0 {
            self.omit("the overrides and shares of rules", name.clone());
        }
        if declared.is_none() && name.rsplit_once(".default-").is_some_and(|(_, limit)| limit.parse::<u64>().is_ok()) {
            return self.omit(OF_OLD_TASKS, name);
        }
        if self.includes(declared.as_ref().map(|declared| declared.app.as_str())) {
            let (plain, mode) = (CreateRuleRequest::new(name, key_values, limit), Some(mode));
            self.declaration.rules.push(CreateRuleRequest {
                per_ms,
                each,
                time_zone,
                mode,
                unit,
                anchor_date,
                adaptive: rule.adaptive,
                pace: rule.pace,
                burst: rule.burst,
                ..plain
            });
        }
    }

    fn finish(mut self) -> Declaration {
        for kind in self.omitted.iter().map(|(kind, _)| *kind).collect::<BTreeSet<_>>() {
            let names = self.omitted.iter().filter(|(other, _)| *other == kind).map(|(_, name)| name);
            eprintln!("note: not exported: {kind}: {}", listed(&names.collect::<Vec<_>>()));
        }
        if self.owners.len() > 1 {
            let apps = listed(&self.owners.iter().collect::<Vec<_>>());
            eprintln!("note: this joins what several apps own: {apps}; to keep them apart, use `willow export --app`");
        } else {
            self.declaration.app = self.owners.pop_first();
        }
        self.declaration
    }
}

fn listed(names: &[&String]) -> String {
    let first: Vec<String> = names.iter().take(LISTED).map(|name| printable(name)).collect();
    let more = if names.len() > LISTED { format!(", and {} more", names.len() - LISTED) } else { String::new() };
    first.join(", ") + &more
}
