//! Recurring items, with a real server that is killed before they are due, and started again later.
//!
//! The short test is part of every test run. `cargo xtask soak-outage` runs the long one, in which due times are skipped.

use std::time::{Duration, Instant, SystemTime};

use tokio::time::sleep;
use willow_api::{
    item::NewItem,
    queue::CreateQueueRequest,
    schedule::{IfMissed, Schedule, SetScheduleRequest},
};
use willow_client::Client;
use willow_harness::Server;
use willow_model::{KeyValues, Origin};
use willow_query::Query;

/// Number of due times, one second after the other.
const DUE_TIMES: u64 = 3;
/// The time to kill the server before the first one, in seconds. The schedules must exist by then, even on a busy machine.
const LEAD: u64 = 12;
/// Longest wait for anything, even on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Seconds since the Unix epoch.
fn now() -> u64 {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("the clock is right").as_secs()
}

/// Hour, minute and second in UTC.
fn clock(time: u64) -> [u64; 3] {
    [time / 3600 % 24, time / 60 % 60, time % 60]
}

/// How often items were added if the server starts again so many seconds after their last due time.
#[derive(Debug, PartialEq, Eq)]
struct Added {
    one: usize,
    each: usize,
    skip: usize,
    /// Whether the server was killed before the first due time. A very busy machine may be too slow.
    all_missed: bool,
}

async fn after_outage(seconds: u64) -> Added {
    let mut server = Server::willow(env!("CARGO_BIN_EXE_willow")).expect("the server starts");
    let client = Client::new(&server.url()).expect("a URL");
    client.queues().create(&CreateQueueRequest::new("jobs")).await.expect("a new queue");
    let queue = client.queue("jobs");
    let first = now() + LEAD;
    let cron =
        (first..first + DUE_TIMES).map(clock).map(|[hour, minute, second]| format!("{second} {minute} {hour} * * *"));
    let cron: Vec<String> = cron.collect();
    let key_values =
        |if_missed: IfMissed| KeyValues::parse(Origin::User, &format!("if_missed={if_missed:?}")).expect("well-formed");
    for if_missed in [IfMissed::AddOne, IfMissed::AddEach, IfMissed::Skip] {
        let item = NewItem::new(key_values(if_missed));
        let (cron, if_missed) = (cron.clone(), Some(if_missed));
        let set = SetScheduleRequest {
            item,
            cron,
            time_zone: None,
            if_missed,
            request_id: None,
            if_overlapping: Default::default(),
        };
        queue.schedules().set(&set).await.expect("a new schedule");
    }
    server.kill().expect("it runs");
    let all_missed = now() < first;
    sleep(Duration::from_secs((first + DUE_TIMES + seconds).saturating_sub(now()))).await;
    server.restart().expect("it starts again");

    // When everything is done, the items are due tomorrow.
    let [hour, minute, second] = clock(first);
    let tomorrow = format!("T{hour:02}:{minute:02}:{second:02}+00:00");
    let is_done = |schedule: &Schedule| {
        schedule.last.is_some() && schedule.next_at.as_ref().is_some_and(|next| next.ends_with(&tomorrow))
    };
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let schedules = queue.schedules().query_all(Query::default()).collect().await.expect("the schedules");
        if schedules.iter().all(is_done) {
            break;
        }
        assert!(Instant::now() < deadline, "{schedules:?}");
        sleep(Duration::from_millis(20)).await;
    }
    let items = queue.items().query_all(Query::default()).collect().await.expect("the items");
    let count = |if_missed| items.iter().filter(|item| item.key_values == key_values(if_missed)).count();
    Added { one: count(IfMissed::AddOne), each: count(IfMissed::AddEach), skip: count(IfMissed::Skip), all_missed }
}

#[tokio::test(flavor = "multi_thread")]
async fn due_times_during_an_outage_count_once_each_or_once_together() {
    let added = after_outage(0).await;
    assert!(added.one == 1 || !added.all_missed, "{added:?}");
    // They are skipped only if they are more than a minute ago.
    assert_eq!((added.each, added.skip), (3, 3));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "more than a minute: cargo xtask soak-outage"]
async fn soak_outage() {
    assert_eq!(after_outage(65).await, Added { one: 1, each: 3, skip: 0, all_missed: true });
}
