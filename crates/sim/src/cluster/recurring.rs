//! A schedule that is due every second, while there are faults. No worker takes its items, so they can be counted.

use willow_core::Command;
use willow_core::limiter::Selector;
use willow_core::queue::{CreateQueue, GetQueue, GetSchedule, IfMissed, NewItem, QueueConfig, SetSchedule, Timetable};
use willow_model::KeyValues;

use super::client::Client;
use super::clock::now_ms;
use super::endpoint::World;
use super::run::propose_all;
use super::spaces::TRIES;
use crate::history::{Property, Recurring};
use crate::workload::{Recorder, TENANT, TENANTS, defaults};

const QUEUE: &str = "recurring";
const EVERY_MS: u64 = 1000;
/// No clock of a node is further behind.
const SLOWEST_MS: u64 = 60_000;

/// Creates the schedule, and returns the first due time. `None` if no node responds.
pub(super) async fn begin(world: &World) -> Option<u64> {
    let config = QueueConfig {
        max_bytes: None,
        keep_results_ms: None,
        max_items: None,
        max_dead_letters: 0,
        defaults: defaults(),
        keep_records_ms: None,
        max_record_bytes: None,
        metric_keys: None,
        on_failure: None,
    };
    let create = CreateQueue { name: QUEUE.into(), key_values: None, config };
    // This makes it due immediately, whichever node leads.
    let first_ms = (now_ms() - SLOWEST_MS) / EVERY_MS * EVERY_MS;
    let timetable = Timetable {
        cron: vec!["* * * * * *".into()],
        time_zone: "UTC".into(),
        if_missed: IfMissed::AddEach,
        if_overlapping: Default::default(),
    };
    let item = NewItem::new(key_values(), [].into(), "");
    let set = SetSchedule { queue: queue(), item, timetable, due_ms: Some(first_ms) };
    propose_all(world, vec![Command::from(create), Command::from(set)]).await.then_some(first_ms)
}

/// Counts the items and the due times when everything is quiet.
pub(super) async fn count(world: &World, first_ms: u64, recorder: &Recorder) {
    let client = Client::new(world, Property::Progress);
    let due_times = async || {
        let schedule = client.read(GetSchedule { queue: queue(), key_values: key_values() }).await.ok()?;
        Some(schedule.last.map_or(0, |last| (last.due_ms - first_ms) / EVERY_MS + 1))
    };
    for _ in 0..TRIES {
        let Some(before) = due_times().await else { break };
        let Ok(view) = client.read(GetQueue { queue: queue() }).await else { break };
        // The schedule goes on meanwhile.
        if due_times().await == Some(before) {
            let recurring = Recurring { items: view.counts.waiting, due_times: before };
            return recorder.facts(|facts| facts.recurring = Some(recurring));
        }
    }
    recorder.facts(|facts| facts.stuck.push("nobody can say how often the recurring item was added".to_owned()));
}

fn queue() -> Selector {
    Selector::Name(QUEUE.into())
}

fn key_values() -> KeyValues {
    KeyValues::user([("name", "every second"), (TENANT, TENANTS[1])]).expect("a short name is a valid key value")
}
