//! `willow apply`.

use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use willow_api::app::{ApplyRequest, DeclarationProblem};
use willow_client::{Client, Error};

use super::{file, needs_newer_server, show_changes};
use crate::{
    args::{duration, stdin_or},
    document::{Node, Syntax},
    output::{
        Output,
        failure::{Failure, code},
    },
};

const EXAMPLE: &str = "\
A file has the fields of the API, and durations with a unit:
  app: platform
  queues:
    - {name: mail, defaults: {max_attempts: 3, lease: 1m}}
  rules:
    - {name: per-tenant, key_values: {tenant: \"*\"}, limit: 100, per: 1m}
  schedules:
    - {queue: mail, cron: \"0 7 * * MON\", item: {key_values: {kind: digest}}}

Rules and schedules that the app no longer declares are deleted, so give each file its own app.
`willow export` writes such a file.";

#[derive(clap::Args)]
#[command(after_help = EXAMPLE)]
pub(crate) struct Arguments {
    /// Declaration in YAML, TOML or JSON; `-` reads standard input
    file: PathBuf,
    /// App that owns what the file declares [default: `app` in the file; without tasks, otherwise `config`]
    #[arg(long)]
    app: Option<String>,
    /// Print the difference, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Like --dry-run, but exit with 8 if there is a difference, such as a conflict or an operator's value
    #[arg(long)]
    check: bool,
    /// How long to wait until the declaration is in force everywhere, before failing
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "2m")]
    wait: Duration,
    /// Syntax of the file [default: by its extension, otherwise by its content]
    #[arg(long, value_enum)]
    format: Option<Syntax>,
}

pub(crate) async fn run(client: &Client, arguments: Arguments, output: &Output) -> Result<(), Failure> {
    let Arguments { file, app, dry_run, check, wait: timeout, format } = arguments;
    let is_stdin = file.as_os_str() == "-";
    let name = if is_stdin { "standard input".to_owned() } else { file.display().to_string() };
    let wrong = |reason: String| Failure::usage(format!("{name}: {}", crate::output::printable(&reason)));
    let text = if is_stdin {
        stdin_or("-")?
    } else {
        willow_input::text::read(&file).map_err(|error| wrong(error.to_string()))?
    };
    let syntax = format.or_else(|| Syntax::of_name(&file)).unwrap_or_else(|| Syntax::of_text(&text));
    let (mut declaration, root) = file::read(&text, syntax).map_err(wrong)?;
    declaration.app = app.or(declaration.app);
    let request = ApplyRequest { declaration, dry_run: dry_run || check, request_id: None };
    let reply = client.apps().apply(&request).await;
    let mut reply = reply.map_err(|error| in_file(&error, &root).map_or_else(|| needs_newer_server(error), wrong))?;
    if !request.dry_run && reply.problems.iter().any(is_pending) && is_in_force(client, &request, timeout).await? {
        reply.problems.retain(|problem| !is_pending(problem));
    }
    show_changes(&reply, request.dry_run, output)?;
    let differs = !reply.problems.is_empty() || !reply.changes.is_empty();
    if check && differs { Err(Failure::Silent(code::DIFFERENT)) } else { Ok(()) }
}

fn is_pending(problem: &DeclarationProblem) -> bool {
    problem.detail == DeclarationProblem::PENDING
}

/// Waits until a dry run has nothing left to do.
async fn is_in_force(client: &Client, applied: &ApplyRequest, timeout: Duration) -> Result<bool, Failure> {
    let (dry_run, began, mut shown) = (ApplyRequest { dry_run: true, ..applied.clone() }, Instant::now(), None);
    while began.elapsed() < timeout {
        let left = client.apps().apply(&dry_run).await?;
        if left.changes.is_empty() && !left.problems.iter().any(is_pending) {
            return Ok(true);
        }
        if shown.replace(left.changes.len()) != Some(left.changes.len()) {
            eprintln!("waiting until the declaration is in force everywhere; changes left: {}", left.changes.len());
        }
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
    Ok(false)
}

/// A refusal with its line, if the server has named a field of the file.
fn in_file(error: &Error, root: &Node) -> Option<String> {
    let Error::Refused(problem) = error else { return None };
    let field = problem.facts.field.as_deref().filter(|_| problem.status == 400)?;
    let path = field.strip_prefix("declaration.").unwrap_or(field);
    root.get(path.split(['.', '[']).next()?)?;
    // The server may repeat the path, and continue it: `rules[0]: per_ms is out of bounds`.
    let detail = problem.detail.strip_prefix("declaration.").unwrap_or(&problem.detail);
    let reason = detail.strip_prefix(path).map_or(detail, |rest| rest.trim_start_matches([':', ' ']));
    let line = root.line_of(&format!("{path}.{}", reason.split(' ').next().unwrap_or_default()));
    Some(format!("line {line}: {path}: {} ({})", reason.strip_prefix("is ").unwrap_or(reason), problem.code))
}
