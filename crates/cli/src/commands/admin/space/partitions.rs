//! The verbs of `willow space` for partitions. Their client is one of the space that the command names.

use std::time::{Duration, Instant};

use clap::builder::RangedI64ValueParser;
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use serde_json::{Value, json};
use willow_api::{
    ErrorCode, KeyValues,
    partition::{
        IsolateValueRequest, Partition, Partitions, RejoinValueRequest, Scaling, SetPartitionsRequest, TransferAborts,
    },
    space::CreateSpaceRequest,
};
use willow_client::Client;
use willow_model::reserved::WILLOW_PREFIX;
use willow_query::{Filter, Op, Query};

use super::{PATIENCE, Place};
use crate::{
    args,
    commands::admin::cluster::live_replicas,
    output::{Columns, Format, Output, failure::Failure, printable},
    quote::word,
};

const PARTITIONS: Columns = &["index", "share", "group", "nodes", "leader", "isolated", "availability", "?live"];
const VALUES: Columns = &["key_values", "operations_per_minute", "items", "partition", "isolated"];
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Parses a partition key. The server would refuse a bad one only after `create` has made the space.
pub(super) fn key(text: &str) -> Result<String, String> {
    // Such a key is valid, but far more likely a mistake, and the key of a space cannot change.
    if text.contains(['=', ',']) {
        return Err("give one key without a value, such as tenant".to_owned());
    }
    if text.starts_with(WILLOW_PREFIX) {
        return Err(format!(
            "keys that start with {WILLOW_PREFIX} cannot be partition keys; choose one of your own that all locks, counters \
             and items have, such as tenant; to move a queue to other nodes, use `willow queue isolate`"
        ));
    }
    KeyValues::user([(text, true)]).map(|_| text.to_owned()).map_err(|error| error.to_string())
}

pub(super) fn value(text: &str) -> Result<KeyValues, Failure> {
    one_pair(text, "--where takes one value of the partition key, such as tenant=acme")
}

/// Parses `--where`: a pair, or the query that means the same, because other commands take a query there.
pub(super) fn one_pair(text: &str, cure: &str) -> Result<KeyValues, Failure> {
    let pair = args::key_values(&[text.to_owned()]);
    if let Some(key) = text.strip_suffix("=*").filter(|key| pair.is_ok() && !key.contains([':', '='])) {
        return Err(Failure::usage(format!("{cure}, not a wildcard; for the text *, write '{key}=\"*\"'")));
    }
    // Without white space, it is a pair: `tenant=1.10` is text there, but a number in a query.
    let query = text.parse::<Query>().ok().filter(|_| text.contains(char::is_whitespace));
    match (query.map(|query| query.filter), pair) {
        (Some(Filter::Term { key, op: Op::Eq(value) }), _) => {
            KeyValues::user([(key.as_str(), value)]).map_err(Failure::usage)
        }
        (Some(_), _) => Err(Failure::usage(format!("{cure}, not other conditions"))),
        (None, Err(Failure::Usage(cause))) => Err(Failure::usage(format!("{cause}; {cure}"))),
        (None, pair) => pair,
    }
}

/// Parses a number of partitions, with the bounds of the server.
pub(super) fn count() -> RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(1..=256)
}

/// Creates a partitioned space, unless it exists with this partitioning. Any other existing space is left alone, because
/// partitioning cannot be undone.
pub(super) async fn create(client: &Client, name: &str, key: String, count: u32) -> Result<(), Failure> {
    let command = format!("willow space partition {} --by {} --partitions {count}", word(name), word(&key));
    match client.create_space(&CreateSpaceRequest { name: name.to_owned(), request_id: None }).await {
        Ok(_) => set(client, Some(key), count).await.inspect_err(|_| {
            eprintln!("note: the space was created, but may have no partitions; add them with `{command}`");
        }),
        Err(error) if error.code() == Some(ErrorCode::AlreadyExists) => {
            match client.partitions().await.map(|map| (map.key, map.hash_partitions)) {
                Ok((Some(its_key), its_count)) if its_key == key && its_count == count => return Ok(()),
                Ok((Some(key), count)) => {
                    eprintln!("note: the space has --partition-by {} --partitions {count}", printable(&key))
                }
                Ok((None, _)) if name != "default" => {
                    eprintln!("note: the space has no partitions; add them with `{command}`")
                }
                _ => {}
            }
            Err(error.into())
        }
        Err(error) => Err(error.into()),
    }
}

pub(super) async fn set(client: &Client, key: Option<String>, partitions: u32) -> Result<(), Failure> {
    if key.is_none() && client.partitions().await?.key.is_none() {
        return Err(Failure::usage("the space has no partition key yet; name one with --by"));
    }
    client.set_partitions(&SetPartitionsRequest { key, partitions, request_id: None }).await?;
    Ok(())
}

pub(super) async fn isolate(client: &Client, value: KeyValues, Place { nodes, no_wait }: Place) -> Result<(), Failure> {
    let request = IsolateValueRequest { key_values: value.clone().into(), nodes: nodes.clone(), request_id: None };
    let mut map = client.isolate_value(&request).await?;
    if no_wait {
        return Ok(());
    }
    // If the value is isolated already, `scaling` appears only once its group has been told to move.
    let has_arrived = |own: &Partition| {
        let has_all = |these: &[u64], those: &[u64]| those.iter().all(|node| these.contains(node));
        nodes.is_empty() || has_all(&own.nodes, &nodes) && has_all(&nodes, &own.nodes)
    };
    let mut progress = Progress::new();
    while map.scaling.is_some() || !partition_of(&map, &value).is_none_or(has_arrived) {
        progress.pause(map.scaling).await;
        map = client.partitions().await?;
    }
    drop(progress);
    if let Some(Partition { index, group, nodes, .. }) = partition_of(&map, &value) {
        eprintln!("{value} has partition {index} on the nodes {} (group {group})", node_list(nodes));
    }
    Ok(())
}

pub(super) async fn rejoin(client: &Client, value: KeyValues, no_wait: bool) -> Result<(), Failure> {
    let before = client.partitions().await?;
    let request = RejoinValueRequest { key_values: value.clone().into(), request_id: None };
    let mut map = client.rejoin_value(&request).await?;
    if before.scaling.is_none() && partition_of(&before, &value).is_none() {
        eprintln!("note: {value} was not isolated");
    } else if no_wait {
        eprintln!("{value} is returning to its hash partition");
    } else {
        let mut progress = Progress::new();
        while map.scaling.is_some() {
            progress.pause(map.scaling).await;
            map = client.partitions().await?;
        }
        drop(progress);
        eprintln!("{value} is back in its hash partition");
    }
    Ok(())
}

/// The progress of scaling on stderr: a bar on a terminal, and otherwise an occasional line.
pub(super) struct Progress {
    bar: ProgressBar,
    logged_at: Instant,
    logged_percent: Option<u64>,
}

impl Progress {
    const HINT: &str = "Ctrl-C ends only this command";

    pub(super) fn new() -> Self {
        let bar = ProgressBar::new(100).with_message(Self::HINT).with_finish(ProgressFinish::AndClear);
        if let Ok(style) = ProgressStyle::with_template("scaling {pos:>2}% {bar:30} {msg}") {
            bar.set_style(style);
        }
        Self { bar, logged_at: Instant::now(), logged_percent: None }
    }

    /// Shows the progress, and sleeps until the next poll.
    pub(super) async fn pause(&mut self, scaling: Option<Scaling>) {
        let percent = scaling.map_or_else(|| self.bar.position(), |scaling| scaling.percent.into());
        self.bar.set_position(percent);
        if self.bar.is_hidden() && self.logged_at.elapsed() > PATIENCE && self.logged_percent != Some(percent) {
            eprintln!("scaling {percent}%; {}", Self::HINT);
            (self.logged_at, self.logged_percent) = (Instant::now(), Some(percent));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

pub(super) async fn list(client: &Client, name: &str, output: &Output) -> Result<(), Failure> {
    let map = client.partitions().await?;
    match output.format() {
        Format::Json => return output.one(&map),
        Format::Table => output.list(&map.partitions.iter().map(row).collect::<Vec<_>>(), PARTITIONS)?,
        Format::Jsonl | Format::Csv => output.list(&map.partitions, PARTITIONS)?,
    }
    let scaling = map.scaling.map(|scaling| format!("; scaling {}%", scaling.percent)).unwrap_or_default();
    match map.key {
        Some(key) => eprintln!("{name} is partitioned by {}{scaling}", printable(&key)),
        None => eprintln!("note: {name} is not partitioned; see `willow space partition --help`"),
    }
    if let Some(TransferAborts { count, sender, receiver, reason }) = map.aborts {
        let next = if map.scaling.is_some() { "; Willow retries what is left of the move" } else { "" };
        let last = format!("from partition {sender} to {receiver}, because {}", printable(&reason));
        match count {
            1 => eprintln!("note: a transfer was aborted {last}{next}"),
            _ => eprintln!("note: {count} transfers were aborted, the last one {last}{next}"),
        }
    }
    Ok(())
}

pub(super) async fn top(client: &Client, limit: Option<u32>, output: &Output) -> Result<(), Failure> {
    let top = client.top_values(limit).await?;
    if output.format() == Format::Json { output.one(&top) } else { output.list(&top.values, VALUES) }
}

/// The partition of an isolated value.
fn partition_of<'a>(map: &'a Partitions, value: &KeyValues) -> Option<&'a Partition> {
    map.partitions.iter().find(|partition| partition.isolated.as_ref() == Some(value))
}

fn row(partition: &Partition) -> Value {
    let mut row = json!(partition);
    row["nodes"] = node_list(&partition.nodes).into();
    row["live"] = live_replicas(partition.live_replicas, partition.replicas).into();
    row["share"] = partition.isolated.is_none().then(|| format!("{:.1}%", partition.share * 100.0)).into();
    row
}

/// `1,2,3`, as --nodes takes it.
fn node_list(nodes: &[u64]) -> String {
    nodes.iter().map(u64::to_string).collect::<Vec<_>>().join(",")
}
