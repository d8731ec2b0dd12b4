//! Work that never ends, so that `willow dev` has something to show: checks of code run, fail now and then, and wait for
//! each other under a limit.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use willow_api::{
    item::{DequeueRequest, NewItem, RawJson},
    limiter::{CreateRuleRequest, Limit},
    queue::{CreateQueueRequest, ItemDefaults},
};
use willow_client::{Client, WorkEnd};
use willow_model::{KeyValues, Origin};

use crate::dev::there;

const QUEUE: &str = "checks";
const REPOS: [&str; 4] = ["shop", "shop", "shop", "blog"];
const CHECKS: [&str; 3] = ["format", "lint", "test"];
const RUNNERS: u64 = 4;
/// The time between two new checks. That is more than the runners can do under the limit, so some wait.
const PAUSE: Duration = Duration::from_millis(900);
/// What is wrong with one in eight commits. Their checks fail in each attempt, until they become dead letters.
const MISTAKES: [&str; 3] = ["a test fails", "the code is not formatted", "it does not compile"];
/// When a failed check is tried again.
const RETRY_AFTER: Duration = Duration::from_secs(15);
/// Nothing is added while this many checks wait.
const MOST_WAITING: u64 = 12;

pub(crate) async fn run(client: Client) -> anyhow::Result<()> {
    let mut queue = CreateQueueRequest::new(QUEUE);
    queue.defaults = Some(ItemDefaults { max_attempts: Some(Limit::At(2)), ..ItemDefaults::default() });
    there(client.queues().create(&queue).await)?;
    let pattern = KeyValues::parse(Origin::Pattern, &format!("_willow_queue_name={QUEUE} repo=*"))?;
    there(client.rules().create(&CreateRuleRequest::new("two-checks-per-repo", pattern, Limit::At(2))).await)?;
    let mut tasks = tokio::task::JoinSet::new();
    tasks.spawn(add(client.clone()));
    for number in 1..=RUNNERS {
        tasks.spawn(work(client.clone(), number));
    }
    while let Some(ended) = tasks.join_next().await {
        ended??;
    }
    Ok(())
}

/// The data of a check.
#[derive(Default, Serialize, Deserialize)]
struct Commit {
    #[serde(skip_serializing_if = "Option::is_none")]
    mistake: Option<String>,
}

async fn add(client: Client) -> anyhow::Result<()> {
    for number in 0_usize.. {
        while client.queue(QUEUE).get().await?.counts.waiting >= MOST_WAITING {
            tokio::time::sleep(PAUSE).await;
        }
        let (repo, check) = (REPOS[number % REPOS.len()], CHECKS[number / REPOS.len() % CHECKS.len()]);
        // Any number that looks like a commit.
        let commit = number.wrapping_mul(40_503_721) & 0xfff_ffff;
        let pairs = [format!("repo={repo}"), format!("check={check}"), format!("commit={commit:07x}")];
        let mistake = (number % 8 == 5).then(|| MISTAKES[number / 8 % MISTAKES.len()].to_owned());
        let mut item = NewItem::new(KeyValues::parse_args(Origin::User, pairs)?);
        item.data = Some(RawJson::of(&Commit { mistake })?);
        client.queue(QUEUE).items().enqueue(&item.into_request(None)).await?;
        // The first ones come at once, so that a visitor finds a line.
        if number as u64 >= MOST_WAITING {
            tokio::time::sleep(PAUSE).await;
        }
    }
    Ok(())
}

async fn work(client: Client, runner: u64) -> anyhow::Result<()> {
    let request = DequeueRequest {
        consumer: Some(format!("runner-{runner}")),
        wait_ms: Some(30_000),
        ..DequeueRequest::default()
    };
    let mut worker = client.queue(QUEUE).items().worker(request);
    for number in 0.. {
        let Some(work) = worker.take().await? else { continue };
        // If the check was cancelled, this is refused. That does no harm.
        let _ = work.report(&format!("https://ci.example.com/logs/runner-{runner}/{}", number + 1)).await;
        tokio::time::sleep(Duration::from_millis(1000 + (number * 1700 + runner * 900) % 6000)).await;
        let data = work.delivery().data.as_ref();
        let commit: Commit = data.map(|data| serde_json::from_str(data.0.get())).transpose()?.unwrap_or_default();
        let accident = (number % 7 == 3).then(|| "the test server was unreachable".to_owned());
        let end = match commit.mistake.or(accident) {
            Some(reason) => WorkEnd::Failed { delay: Some(RETRY_AFTER), reason: Some(reason) },
            None => WorkEnd::Done,
        };
        worker.finish(work, end).await?;
    }
    Ok(())
}
