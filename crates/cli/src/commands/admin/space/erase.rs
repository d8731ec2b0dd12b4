//! `willow space erase`.

use std::{collections::BTreeSet, time::Instant};

use willow_api::{
    ErrorCode,
    erasure::{EraseRequest, ErasedCounts, Erasure, KeptResource},
};
use willow_client::Client;

use super::{PATIENCE, partitions::one_pair};
use crate::{
    commands::admin::{restore::temporary_spaces, scrub},
    output::{Format, Output, failure::Failure, printable},
};

#[derive(clap::Args)]
pub(crate) struct Erase {
    /// Space name
    name: String,
    /// The value to erase, such as tenant=acme
    #[arg(long = "where", value_name = "KEY=VALUE")]
    pair: String,
    /// Only count what would be erased
    #[arg(long)]
    dry_run: bool,
    /// Scrub the disks of all nodes at once and wait for that, instead of within ten minutes
    #[arg(long, conflicts_with = "dry_run")]
    now: bool,
}

pub(super) async fn run(client: &Client, erase: Erase, output: &Output) -> Result<(), Failure> {
    let Erase { name, pair, dry_run, now } = erase;
    let key_values = one_pair(&pair, "--where takes one key with its value, such as tenant=acme")?.into();
    let request = EraseRequest { key_values, dry_run, now, resume_token: None, request_id: None };
    let erasure = complete(client, &name, request).await?;
    if output.format() == Format::Table {
        output.one(&erasure.erased)?
    } else {
        output.one(&erasure)?
    }
    if erasure.erased == ErasedCounts::default() {
        eprintln!("note: nothing has this value; check its key, and its type: 7 is a number, and '\"7\"' is text");
    }
    if erasure.erased.unreadable_records > 0 {
        eprintln!("note: the unreadable records were lost on all nodes before; those of other values go with them");
    }
    for kept in &erasure.kept {
        eprintln!("note: {}", describe(kept));
    }
    match erasure.scrub {
        None => eprintln!("dry run: nothing was erased"),
        Some(number) if now => drop(scrub::wait(client, number).await?),
        Some(_) => {
            eprintln!("the nodes start to scrub their disks within 10 minutes; see `willow cluster scrub --status`")
        }
    }
    if erasure.in_use {
        let detail = "the old data is erased, but clients still use the value; stop them, and run this command again";
        return Err(anyhow::anyhow!(detail).into());
    }
    let copies = temporary_spaces(client).await.or_else(|error| {
        eprintln!("note: the spaces cannot be listed, so the temporary copy of a restore may still have the value");
        if error.code() == Some(ErrorCode::Forbidden) { Ok(Vec::new()) } else { Err(error) }
    })?;
    let Some(copy) = copies.iter().find(|copy| **copy != name) else { return Ok(()) };
    let detail = format!(
        "{copy} is a temporary copy of `willow cluster restore --queue`, and may have the value, too; remove it with `willow space \
         delete {copy}`, and erase again"
    );
    if !dry_run {
        return Err(anyhow::anyhow!(detail).into());
    }
    eprintln!("note: {detail}");
    Ok(())
}

/// Repeats the request until the erasure is complete.
async fn complete(client: &Client, name: &str, mut request: EraseRequest) -> Result<Erasure, Failure> {
    let (mut kept, mut logged_at) = (BTreeSet::new(), Instant::now());
    loop {
        let mut erasure = client.erase(name, &request).await.inspect_err(|_| {
            if request.resume_token.is_some() && !request.dry_run {
                eprintln!("the erasure is incomplete; run this command again");
            }
        })?;
        kept.extend(erasure.kept.drain(..));
        request.resume_token = erasure.resume_token.take();
        if request.resume_token.is_none() {
            return Ok(Erasure { kept: kept.into_iter().collect(), ..erasure });
        }
        if logged_at.elapsed() >= PATIENCE {
            let ErasedCounts { items, dead_letters, records, .. } = erasure.erased;
            let waiting = erasure.waits_for.map(|space| format!("; waiting until {space} has finished a move"));
            eprintln!(
                "so far {items} items, {dead_letters} dead letters, {records} records{}",
                waiting.unwrap_or_default()
            );
            logged_at = Instant::now();
        }
    }
}

fn describe(KeptResource { kind, name }: &KeptResource) -> String {
    let name = printable(name);
    let (what, cure) = match kind.as_str() {
        "rule" | "override" => (format!("the {kind} {name}"), "delete it"),
        "pause" => (format!("a pause of the queue {name}"), "resume it"),
        "taint" => (format!("a taint of the queue {name}"), "remove it"),
        "declared_schedule" => (format!("a schedule of the queue {name}"), "remove it from its app"),
        "lock" => (format!("the lock {name}"), "let its holders and waiters finish"),
        "isolated_value" => (format!("the partition {name}"), "use `willow space rejoin`"),
        _ => (format!("the {} {name}", printable(kind)), "remove it"),
    };
    format!("{what} names the value, and stays; {cure}, and erase again")
}
