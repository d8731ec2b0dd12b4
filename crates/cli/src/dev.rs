//! `willow dev`: a server with sample data.

pub(crate) mod sample_chain;
pub(crate) mod sample_deadlock;
pub(crate) mod sample_videos;
pub(crate) mod sample_work;

use std::{net::SocketAddr, path::PathBuf};

use tokio::signal::unix::SignalKind;
use willow_api::{
    ErrorCode,
    item::{EnqueueBatchRequest, NewItem, RawJson},
    limiter::{CreateOverrideRequest, CreateRuleRequest, Limit},
    lock::{AcquireRequest, CreateSessionRequest},
    queue::CreateQueueRequest,
};
use willow_client::{Client, is_signal_ignored};
use willow_model::{KeyValues, Origin};
use willow_server::LogFormat;

use crate::{
    connection::{DEFAULT_SERVER, contexts::Contexts},
    server,
};

/// The lock that a sample client holds for an hour.
pub(crate) const LOCK: &str = "deploy=web env=prod";
/// The rule that allows one build of each branch.
pub(crate) const BRANCH_RULE: &str = "one-build-per-branch";

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Keep the data in this directory [default: a temporary directory]
    #[arg(long)]
    data_dir: Option<PathBuf>,
    /// Listen address for clients; must be a loopback address
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:7070", value_parser = willow_server::resolve)]
    listen: SocketAddr,
}

pub(crate) fn run(arguments: Arguments) -> anyhow::Result<()> {
    anyhow::ensure!(
        arguments.listen.ip().is_loopback(),
        "`willow dev` is only for this machine; give --listen a loopback address, or use `willow server`"
    );
    server::log(LogFormat::Text, None, "warn,openraft=error")?;
    let (data_dir, temporary) = match arguments.data_dir {
        Some(folder) => (folder, None),
        None => {
            let folder = tempfile::Builder::new().prefix("willow-dev-").tempdir()?;
            (folder.path().to_path_buf(), Some(folder))
        }
    };
    let config = willow_server::Config { listen: arguments.listen, data_dir, ..willow_server::Config::default() };
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut signals = vec![SignalKind::interrupt(), SignalKind::terminate()];
        // Its terminal was closed. Otherwise, it would go on without one.
        if !is_signal_ignored(SignalKind::hangup().as_raw_value()) {
            signals.push(SignalKind::hangup());
        }
        let shutdown = server::shutdown_at(&signals)?;
        let server = willow_server::Server::start(config).await?;
        let url = server.url();
        let client = Client::new(&url)?;
        let filled = tokio::spawn(async move {
            if let Err(error) = fill(&client).await {
                eprintln!("the sample data is not complete: {error:#}");
                return;
            }
            welcome(&url);
            tokio::join!(
                reported("checks", sample_work::run(client.clone())),
                reported("videos", sample_videos::run(client.clone())),
                reported("rollouts", sample_chain::run(client)),
                reported("builds", sample_deadlock::run(&url)),
            );
        });
        server.run(shutdown).await?;
        filled.abort();
        match temporary {
            Some(folder) => {
                folder.close()?;
                eprintln!("stopped; its data is gone");
            }
            None => eprintln!("stopped; its data is kept"),
        }
        Ok(())
    })
}

/// A visitor may delete what a part of the sample needs. The other parts then go on.
async fn reported(part: &str, work: impl Future<Output = anyhow::Result<()>>) {
    if let Err(error) = work.await {
        eprintln!("the sample work on {part} has ended: {error:#}");
    }
}

fn welcome(url: &str) {
    // Commands without a server call that of the context in use, which may be anything but a toy.
    let has_context = Contexts::load().is_ok_and(|contexts| contexts.in_use.is_some());
    let is_default = url == DEFAULT_SERVER && !has_context;
    let elsewhere = if is_default { String::new() } else { format!("  export WILLOW_SERVER={url}\n") };
    eprintln!(
        "Willow runs with sample data. Open {url} in a browser to see the console. Or try, in another shell:

{elsewhere}  willow overview
  willow queue list
  willow channel query builds 'os = \"linux\" order by branch'
  willow item dequeue builds --query 'os = \"linux\"' --wait 5s
  willow limit explain repo=willow branch=main os=windows
  willow why rollouts app=web version=42
  willow deadlock list
  willow whatif rule two-checks-per-repo --limit 3
  willow lock list
  willow lock run deploy=web -- echo 'one at a time'

Ctrl-C ends it."
    );
}

/// Creates the data that a CI system could have. If the data directory was used before, most of it exists already.
async fn fill(client: &Client) -> anyhow::Result<()> {
    there(client.queues().create(&CreateQueueRequest::new("builds")).await)?;
    let rules = [(BRANCH_RULE, "repo=* branch=*", 1), ("no-windows-builds", "os=windows", 0)];
    for (name, key_values, limit) in rules {
        let pattern = KeyValues::parse(Origin::Pattern, key_values)?;
        there(client.rules().create(&CreateRuleRequest::new(name, pattern, Limit::At(limit))).await)?;
        let narrower = format!("{} branch=main", key_values.replace(" branch=*", ""));
        let pattern = KeyValues::parse(Origin::Pattern, &narrower)?;
        let lifted = CreateOverrideRequest::new("main-is-free", pattern, Limit::Unlimited);
        there(client.overrides(name).create(&lifted).await)?;
    }
    let mut items = Vec::new();
    for branch in ["main", "fix-typo", "new-parser"] {
        for os in ["linux", "mac", "windows"] {
            let pairs = ["repo=willow".to_owned(), format!("branch={branch}"), format!("os={os}")];
            let mut item = NewItem::new(KeyValues::parse_args(Origin::User, pairs)?);
            item.data = Some(RawJson::of(&serde_json::json!({"commit": "3f2a91c", "branch": branch, "os": os}))?);
            item.idempotency_key = Some(format!("sample-{branch}-{os}"));
            items.push(item);
        }
    }
    client.queue("builds").items().enqueue_batch(&EnqueueBatchRequest { items, request_id: None }).await?;
    let session = CreateSessionRequest { ttl_ms: Some(3_600_000), owner: Some("deployer-7".into()), request_id: None };
    let session = client.sessions().create(&session).await?.session;
    let key_values = KeyValues::parse(Origin::User, LOCK)?;
    let acquire =
        AcquireRequest { key_values: Some(key_values.into()), session: Some(session), ..AcquireRequest::default() };
    there(client.locks().acquire(&acquire).await)?;
    sample_videos::fill(client).await?;
    sample_chain::fill(client).await
}

/// Something that exists already counts as created.
pub(crate) fn there<T>(made: Result<T, willow_client::Error>) -> anyhow::Result<()> {
    match made {
        Ok(_) => Ok(()),
        Err(error) => match error.code() {
            Some(ErrorCode::AlreadyExists | ErrorCode::LockHeld | ErrorCode::LimitReached) => Ok(()),
            _ => Err(error.into()),
        },
    }
}
