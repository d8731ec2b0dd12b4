//! Recurring items are due in many spaces.

use super::*;
use crate::{
    machine,
    queue::{DueSchedule, IfMissed, SetSchedule},
    types::queue::Timetable,
};

#[test]
fn each_space_is_looked_at_once() {
    let mut world = World::default();
    world.queue();
    let config = world.machine.read(&queue::GetQueue { queue: named("q") }).unwrap().config;
    let spaces: Vec<SpaceNumber> = (0..8).map(SpaceNumber).collect();
    for &space in &spaces {
        if space != SpaceNumber::DEFAULT {
            let after = willow_model::Revision(0);
            let add = machine::AddSpace { space, name: format!("s{}", space.0).into(), after };
            world.apply(machine::Command::AddSpace(add).into()).unwrap();
        }
        let create = CreateQueue { name: "q".into(), key_values: None, config: config.clone() };
        let item = NewItem::new(kv("job=a"), queue::Data::default(), "");
        let timetable = Timetable {
            cron: vec!["* * * * *".into()],
            time_zone: "UTC".into(),
            if_missed: IfMissed::Skip,
            if_overlapping: Default::default(),
        };
        let set = SetSchedule { queue: named("q"), item, timetable, due_ms: Some(10) };
        for command in [Command::from(create), set.into()] {
            let envelope = Envelope { space, request_id: None, entropy: 1, command };
            world.machine.apply(Batch { time_ms: world.now_ms, envelopes: vec![envelope] });
        }
    }
    let look = |now_ms| {
        let (mut found, mut steps, mut next) = (Vec::new(), 0, Some(SpaceNumber::DEFAULT));
        while let Some(first) = next {
            let due: Vec<DueSchedule>;
            (due, next) = world.machine.due_schedules(now_ms, first, 100);
            found.extend(due.into_iter().map(|due| due.space));
            steps += 1;
        }
        (found, steps)
    };
    assert_eq!(look(10), (spaces, 4), "two spaces in each step");
    assert_eq!(look(9).0, []);
}
