//! `willow app`, and the other commands for declared state: `apply`, `export` and `worker`.

pub(crate) mod apply;
pub(crate) mod export;
mod file;
pub(crate) mod owner;
pub(crate) mod worker;

use clap::Subcommand;
use serde_json::json;
use willow_api::{
    ErrorCode, Problem,
    app::{
        App, AppList, AppVersion, ApplyReply, ApplyRequest, Declaration, DeclarationProblem, DeclarationProblemKind,
        ResetRequest,
    },
};
use willow_client::{Client, Error};

use crate::output::{
    APP_TASKS, APP_VERSIONS, APPS, DECLARATION_CHANGES, Format, Output,
    failure::{Failure, code},
    printable, table_of,
};

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// List apps with their versions in force, and problems of their declarations
    List,
    /// Show the versions and tasks of an app; `willow export --app` prints its declaration
    Get {
        /// App name
        app: String,
    },
    /// Drop an operator's changes, so that the declared values apply again
    Reset {
        /// App name
        app: String,
        /// Only the changes of this rule
        #[arg(long)]
        rule: Option<String>,
        /// Only the changes of this queue's settings and schedules
        #[arg(long)]
        queue: Option<String>,
    },
    /// Delete an app without workers, and its rules and schedules; its queues and their jobs remain
    Delete {
        /// App name
        app: String,
        /// Only this pool; what its live workers declare stays until they stop
        #[arg(long)]
        pool: Option<String>,
    },
}

pub(crate) async fn run(client: &Client, verb: Verb, output: &Output) -> Result<(), Failure> {
    let apps = client.apps();
    let reply = match verb {
        Verb::List => return list(&apps.list().await.map_err(needs_newer_server)?, output),
        Verb::Get { app } => return get(&apps.list().await.map_err(needs_newer_server)?, &app, output),
        Verb::Reset { app, rule, queue } => apps.reset(&app, &ResetRequest { rule, queue, request_id: None }).await,
        Verb::Delete { app, pool: None } => apps.delete(&app).await,
        Verb::Delete { app, pool: Some(pool) } => {
            check_pool(&apps.list().await.map_err(needs_newer_server)?, &app, &pool)?;
            let declaration = Declaration { app: Some(app), pool: Some(pool), ..Declaration::default() };
            apps.apply(&ApplyRequest { declaration, ..ApplyRequest::default() }).await
        }
    };
    show_changes(&reply.map_err(needs_newer_server)?, false, output)
}

/// Explains the error of a server that does not have the calls for apps.
fn needs_newer_server(error: Error) -> Failure {
    match error.code() {
        Some(ErrorCode::RouteNotFound) => {
            anyhow::anyhow!("this server has no declarations; upgrade the server first").into()
        }
        _ => error.into(),
    }
}

fn list(list: &AppList, output: &Output) -> Result<(), Failure> {
    if output.format() == Format::Json {
        return output.one(list);
    }
    let row = |app: &App| {
        let versions = |in_force: bool| {
            let versions = app.versions.iter().filter(|version| version.in_force == in_force);
            let name = |AppVersion { version, pool, .. }: &AppVersion| {
                pool.as_ref().map_or_else(|| version.clone(), |pool| format!("{version} ({pool})"))
            };
            let names: Vec<_> = versions.map(name).collect();
            (!names.is_empty()).then(|| names.join(", "))
        };
        let workers: u64 = app.versions.iter().map(|version| u64::from(version.workers)).sum();
        json!({"name": app.name, "in_force": versions(true), "other_versions": versions(false), "workers": workers,
               "tasks": app.tasks.len()})
    };
    match output.format() {
        Format::Jsonl => output.list(&list.apps, APPS)?,
        _ => output.list(&list.apps.iter().map(row).collect::<Vec<_>>(), APPS)?,
    }
    warn(&list.problems);
    if !list.pending.is_empty() {
        eprintln!("note: these changes are pending:\n{}", table_of(&list.pending, DECLARATION_CHANGES));
    }
    Ok(())
}

fn not_found(detail: String) -> Failure {
    Error::Refused(Box::new(Problem::new(ErrorCode::AppNotFound, detail))).into()
}

fn find<'a>(list: &'a AppList, name: &str) -> Result<&'a App, Failure> {
    let app = list.apps.iter().find(|app| app.name == name);
    app.ok_or_else(|| not_found(format!("there is no app {name:?}; `willow app list` shows all")))
}

/// After a failure, an isolated queue may still have the pool.
fn check_pool(list: &AppList, app: &str, pool: &str) -> Result<(), Failure> {
    let app = find(list, app)?;
    if list.problems.iter().any(is_error) || app.versions.iter().any(|version| version.pool.as_deref() == Some(pool)) {
        return Ok(());
    }
    Err(not_found(format!("the app {:?} has no pool {pool:?}; `willow app get` shows its pools", app.name)))
}

fn get(list: &AppList, name: &str, output: &Output) -> Result<(), Failure> {
    let app = find(list, name)?;
    if output.format() != Format::Table {
        return output.one(app);
    }
    output.list(&app.versions, APP_VERSIONS)?;
    if !app.tasks.is_empty() {
        output.line("")?;
        output.list(&app.tasks, APP_TASKS)?;
    }
    Ok(())
}

/// Prints what a call has changed, or would change. It fails if a part of the declaration is not applied.
fn show_changes(reply: &ApplyReply, is_dry_run: bool, output: &Output) -> Result<(), Failure> {
    match output.format() {
        Format::Json => output.one(reply)?,
        Format::Table if reply.changes.is_empty() => {}
        _ => output.list(&reply.changes, DECLARATION_CHANGES)?,
    }
    warn(&reply.problems);
    let changes = match reply.changes.len() {
        0 => "no changes".to_owned(),
        1 => "1 change".to_owned(),
        count => format!("{count} changes"),
    };
    eprintln!("app {}: {changes}{}", printable(&reply.app), if is_dry_run { " (dry run)" } else { "" });
    if reply.problems.iter().any(is_error) { Err(Failure::Silent(code::FAILED)) } else { Ok(()) }
}

fn warn(problems: &[DeclarationProblem]) {
    for problem in problems {
        eprintln!("{}: {}", if is_error(problem) { "error" } else { "warning" }, printable(&problem.detail));
    }
}

fn is_error(problem: &DeclarationProblem) -> bool {
    matches!(problem.kind, DeclarationProblemKind::Failed | DeclarationProblemKind::Unauthorized)
}
