//! Programs that wait for each other, so that `willow dev` has a chain to show: a rollout waits for the one before it, whose worker
//! waits for a lock.

use std::time::Duration;

use willow_api::{
    ErrorCode,
    item::{DequeueRequest, NewItem},
    limiter::{CreateRuleRequest, Limit},
    queue::CreateQueueRequest,
};
use willow_client::{Client, LockOptions, WorkEnd, within};
use willow_model::{KeyValues, Origin};

use crate::dev::{LOCK, there};

const QUEUE: &str = "rollouts";
const WORKER: &str = "release-bot";
/// How long a rollout takes once it has the lock.
const ROLLOUT: Duration = Duration::from_secs(20);

pub(crate) async fn fill(client: &Client) -> anyhow::Result<()> {
    there(client.queues().create(&CreateQueueRequest::new(QUEUE)).await)?;
    let pattern = KeyValues::parse(Origin::Pattern, &format!("_willow_queue_name={QUEUE} app=*"))?;
    there(client.rules().create(&CreateRuleRequest::new("one-rollout-per-app", pattern, Limit::At(1))).await)?;
    for version in [41, 42] {
        let mut item = NewItem::new(KeyValues::parse(Origin::User, &format!("app=web version={version}"))?);
        item.idempotency_key = Some(format!("sample-{version}"));
        client.queue(QUEUE).items().enqueue(&item.into_request(None)).await?;
    }
    Ok(())
}

pub(crate) async fn run(client: Client) -> anyhow::Result<()> {
    let request = DequeueRequest { consumer: Some(WORKER.into()), wait_ms: Some(30_000), ..DequeueRequest::default() };
    let mut worker = client.queue(QUEUE).items().worker(request);
    let options =
        LockOptions { wait: Duration::from_secs(24 * 3600), owner: Some(WORKER.into()), ..LockOptions::default() };
    loop {
        let Some(work) = worker.take().await? else { continue };
        let lock = within(work.holdings(), client.lock(KeyValues::parse(Origin::User, LOCK)?, options.clone()));
        let lock = tokio::select! {
            lock = lock => lock,
            // The item was cancelled.
            () = work.lost() => continue,
        };
        let end = match lock {
            Ok(_lock) => {
                tokio::time::sleep(ROLLOUT).await;
                WorkEnd::Done
            }
            Err(error) if error.code() == Some(ErrorCode::LockHeld) => WorkEnd::Returned,
            Err(error) => return Err(error.into()),
        };
        worker.finish(work, end).await?;
    }
}
