//! What the work on an item has returned.

use std::{io::Write as _, time::Duration};

use willow_api::{
    Id, Revision,
    item::{EnqueueReply, ItemResult, ItemState},
};
use willow_client::{Client, Items};
use willow_model::words::WorkResult;

use crate::commands::diagnose::explain;
use crate::{
    commands::interrupt,
    exec::exit_code::ExitCode,
    output::{
        Format, Output,
        failure::{Failure, code},
    },
};

/// Waits for the result of an item that was just added.
pub(in crate::commands) async fn wait(
    client: &Client,
    (queue, items): (&str, &Items),
    added: &EnqueueReply,
    wait: Duration,
    output: &Output,
) -> Result<(), Failure> {
    eprintln!("note: waiting for item {}", added.item);
    let result = result(client, items, (queue, added.item), wait).await?;
    if result.revision.is_some_and(|Revision(done)| done > added.revision.0) {
        eprintln!("note: newer data has replaced yours, and this is its result");
    }
    print(&result, added.item, output)
}

/// Shows the result of an item.
pub(in crate::commands) async fn show(
    client: &Client,
    (queue, items): (&str, &Items),
    item: Id,
    wait: Duration,
    output: &Output,
) -> Result<(), Failure> {
    print(&result(client, items, (queue, item), wait).await?, item, output)
}

async fn result(
    client: &Client,
    items: &Items,
    (queue, item): (&str, Id),
    wait: Duration,
) -> Result<ItemResult, Failure> {
    let call = async |left| items.result(item, left).await;
    let reason = async || {
        let now = items.result(item, Duration::ZERO).await?;
        if now.ended {
            return Ok(String::new());
        }
        // Permission to enqueue items does not imply permission to read them.
        let explained = if now.state == Some(ItemState::Waiting) { items.explain(item).await.ok() } else { None };
        let why = explained.and_then(|explained| explain::in_short(&explained.channel?, queue));
        Ok(format!("waiting: {}{}", so_far(&now), why.map(|why| format!(" ({why})")).unwrap_or_default()))
    };
    interrupt::wait(client, wait, call, reason).await
}

/// How far the work is, for people.
fn so_far(result: &ItemResult) -> String {
    let state = match result.state {
        Some(ItemState::Waiting) => "no worker has started it yet",
        Some(ItemState::Delayed) => "it waits for its due time or its dependencies",
        _ => "it is in flight",
    };
    let progress = result.progress.as_ref().map_or_else(String::new, |progress| format!(", {progress}"));
    format!("{state}{progress}")
}

/// Prints what the work has returned: a text as it is, and everything else as JSON. The exit code says how it has ended.
fn print(result: &ItemResult, item: Id, output: &Output) -> Result<(), Failure> {
    if output.format() != Format::Table {
        output.one(result)?;
    } else if let Some(json) = &result.output {
        let text = serde_json::from_str(json.get()).unwrap_or_else(|_| json.get().to_owned());
        writeln!(std::io::stdout(), "{text}").map_err(anyhow::Error::from)?;
    }
    let because = result.reason.as_ref().map_or_else(String::new, |reason| format!(": {reason}"));
    match result.result {
        None => {
            eprintln!("item {item} is not done: {}", so_far(result));
            Err(Failure::Silent(code::REFUSED))
        }
        Some(WorkResult::Done) => result.output_error.as_ref().map_or(Ok(()), |reason| {
            eprintln!("error: item {item} is done, but its result was not stored: {reason}");
            Err(Failure::Silent(code::FAILED))
        }),
        Some(ended) => {
            let how = match ended {
                WorkResult::Cancelled => "was cancelled",
                WorkResult::Failed => "was replaced by a newer one",
                _ => "has failed, and is a dead letter",
            };
            eprintln!("error: item {item} {how}{because}");
            let exit_code = result.reason.as_deref().and_then(|reason| reason.parse().ok()).map(|ExitCode(code)| code);
            Err(Failure::Silent(exit_code.unwrap_or(code::FAILED)))
        }
    }
}
