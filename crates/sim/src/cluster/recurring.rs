//! A schedule that is due every second, while there are faults. No worker takes its items, so they can be counted.

use willow_core::limiter::Selector;
use willow_core::queue::{CreateQueue, GetQueue, GetSchedule, IfMissed, NewItem, QueueConfig, SetSchedule, Timetable};
use willow_core::{Command, Space};
use willow_model::KeyValues;

use super::clock::now_ms;
use super::endpoint::World;
use super::run::propose_all;
use crate::history::Recurring;
use crate::time;
use crate::workload::{Recorder, defaults};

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
    };
    let create = CreateQueue { name: QUEUE.into(), key_values: None, config };
    // This makes it due immediately, whichever node leads.
    let first_ms = (now_ms() - SLOWEST_MS) / EVERY_MS * EVERY_MS;
    let timetable =
        Timetable { cron: vec!["* * * * * *".into()], time_zone: "UTC".into(), if_missed: IfMissed::AddEach };
    let item = NewItem::new(key_values(), [].into(), "");
    let set = SetSchedule { queue: queue(), item, timetable, due_ms: Some(first_ms) };
    propose_all(world, vec![Command::from(create), Command::from(set)]).await.then_some(first_ms)
}

/// Counts the items and the due times when everything is quiet.
pub(super) async fn count(world: &World, first_ms: u64, recorder: &Recorder) {
    let counted = move |space: &Space| {
        let items = space.read(&GetQueue { queue: queue() }).ok()?.counts.waiting;
        let schedule = space.read(&GetSchedule { queue: queue(), key_values: key_values() }).ok()?;
        let due_times = schedule.last.map_or(0, |last| (last.due_ms - first_ms) / EVERY_MS + 1);
        Some(Recurring { items, due_times })
    };
    for host in world.members() {
        let Some((node, life)) = host.node() else { continue };
        let space = world.space;
        let read = life.run(async move { node.read_space(space, false, counted).await.ok().flatten().flatten() });
        if let Some(Some(Some(recurring))) = time::within_us(3_000_000, read).await {
            return recorder.facts(|facts| facts.recurring = Some(recurring));
        }
    }
    recorder.facts(|facts| facts.stuck.push("nobody can say how often the recurring item was added".to_owned()));
}

fn queue() -> Selector {
    Selector::Name(QUEUE.into())
}

fn key_values() -> KeyValues {
    KeyValues::user([("name", "every second")]).expect("a short name is a valid key value")
}
