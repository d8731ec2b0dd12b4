//! Groups, batches, checkpoints and timeouts in the Rust client.

use std::time::Duration;

use willow_api::{
    history::WorkResult,
    item::{DequeueRequest, NewItem, RawJson},
    limiter::Limit,
};
use willow_client::{BatchOptions, Item, WorkEnd};

use super::Jobs;

const PATIENCE: Duration = Duration::from_secs(120);

fn page(number: u32) -> NewItem {
    NewItem { data: RawJson::of(&number).ok(), lease_ms: Some(3_600_000), .."tenant=a".parse().expect("pairs") }
}

#[tokio::test]
async fn a_repeated_fan_out_is_processed_once_in_batches() -> anyhow::Result<()> {
    let jobs = Jobs::start().await;
    let group = jobs.client.item_group("doc=7".parse()?);
    for _ in 0..2 {
        group.create().await?;
        assert_eq!(group.add("jobs", 0, (0..1100).map(page)).await?, 1100);
    }
    group.seal(Some(1100)).await?;
    let options = BatchOptions { size: 300, wait: Duration::from_millis(10), key: Some("tenant".to_owned()) };
    let worker = jobs.client.queue("jobs").items().worker(DequeueRequest::default()).batches(options);
    let double = |item: &Item| match item.json::<u32>()? {
        5 => Ok(WorkEnd::GivenUp("unreadable".to_owned())),
        number => RawJson::of(&(2 * number)).map(WorkEnd::DoneWith),
    };
    worker
        .run(
            2,
            group.wait(PATIENCE),
            move |items| async move { items.iter().map(double).collect::<Result<Vec<_>, _>>() },
        )
        .await?;
    let done = group.results(Some(WorkResult::Done)).collect().await?;
    assert_eq!((done.len(), group.get().await?.failed), (1099, 1));
    assert!(done.iter().all(|member| member.output == RawJson::of(&(2 * member.index)).ok()));
    Ok(())
}

#[tokio::test]
async fn a_snooze_costs_no_attempt_and_keeps_the_checkpoint() -> anyhow::Result<()> {
    let jobs = Jobs::start().await;
    let items = jobs.client.queue("jobs").items();
    let id = items
        .enqueue(&NewItem { costs: [("tokens".to_owned(), 900)].into(), ..page(1) }.into_request(None))
        .await?
        .item;
    let work = |item: Item| async move {
        let Some(state) = item.checkpoint::<u64>()? else {
            item.save_checkpoint(&212).await?;
            return anyhow::Ok(WorkEnd::Snooze { delay: Duration::from_millis(10), pause_key: None });
        };
        item.report_usage("tokens", state);
        Ok(WorkEnd::Done)
    };
    items.worker(DequeueRequest::default()).run(1, items.result(id, PATIENCE), work).await?;
    let finished = jobs.client.queue("jobs").finished_items().get(id).await?;
    assert_eq!((finished.attempts, finished.used["tokens"]), (1, 212));
    Ok(())
}

#[tokio::test]
async fn a_timeout_frees_the_slot_of_hung_work() -> anyhow::Result<()> {
    let jobs = Jobs::start().await;
    let items = jobs.client.queue("jobs").items();
    let hung =
        NewItem { max_runtime_ms: Some(500), max_attempts: Some(Limit::At(1)), updatable: Some(false), ..page(1) };
    let hung = items.enqueue(&hung.into_request(None)).await?.item;
    let next = items.enqueue(&page(2).into_request(None)).await?.item;
    let work = |item: Item| async move {
        if item.timeout_at().is_some() {
            std::future::pending::<()>().await;
        }
        // Invalid usage must not keep the item from being completed.
        item.report_usage("not a unit", 1);
        anyhow::Ok(WorkEnd::Done)
    };
    items.worker(DequeueRequest::default()).run(1, items.result(next, PATIENCE), work).await?;
    assert!(items.result(next, Duration::ZERO).await?.ended);
    assert!(items.result(hung, PATIENCE).await?.reason.is_some_and(|reason| reason.starts_with("timed out")));
    Ok(())
}
