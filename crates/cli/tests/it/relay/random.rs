//! Random rows and random faults: every committed row becomes exactly one item, in the order of its channel, or is set aside with a
//! reason.
//!
//! The seed decides the rows and the faults, but not the moments at which they hit the processes. `SEED=7` chooses another one.

use std::{collections::BTreeMap, thread, time::Duration};

use serde_json::{Value, json};
use willow_harness::Server;

use crate::relay::{
    proxy::Proxy,
    world::{World, count, relay, until},
};

const STEPS: usize = 30;
/// `small` is often full, `tenants` has a backlog limit for each channel, and `missing` does not exist.
const QUEUES: [&str; 3] = ["jobs", "small", "tenants"];

/// SplitMix64.
struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % end as u64) as usize
    }
}

struct Row {
    queue: &'static str,
    key_values: Value,
    data: Option<Value>,
    options: Value,
    is_bad: bool,
}

impl Row {
    /// Its number is in its trace, because it may have no data.
    fn new(number: usize, random: &mut Random) -> Self {
        let queue = QUEUES[random.below(QUEUES.len())];
        let key = if queue == "tenants" { "tenant" } else { "job" };
        let data = match random.below(100) {
            0..25 => None,
            25 => Some(json!("x".repeat(1_000_000))),
            26..32 => Some(json!("é".repeat(random.below(40_000)))),
            _ => Some(json!({"number": number})),
        };
        let options = json!({"traceparent": format!("00-{:032x}-0000000000000001-01", number + 1)});
        let mut row = Self { queue, key_values: json!({key: random.below(6)}), data, options, is_bad: true };
        // The relay, the API and the machine each find other mistakes.
        match random.below(200) {
            0 => row.queue = "missing",
            1 => row.options["prio"] = json!(1),
            2 => row.key_values = json!({"": 1}),
            3 => row.key_values = json!({}),
            4 => row.options["expires_in_ms"] = json!(0),
            _ => row.is_bad = false,
        }
        row
    }
}

struct Run {
    relays: [Server; 2],
    proxy: Proxy,
    world: World,
    random: Random,
    written: usize,
    /// The committed rows that have neither arrived nor been set aside.
    open: BTreeMap<usize, Row>,
    last_of_channel: BTreeMap<String, usize>,
}

fn number_of(traceparent: &str) -> usize {
    usize::from_str_radix(&traceparent[3..35], 16).expect("a trace") - 1
}

impl Run {
    fn new(seed: u64) -> Self {
        let world = World::with_tables();
        world.ok(&["queue", "create", "small", "--max-items", "40"]);
        world.ok(&["queue", "create", "tenants"]);
        world.ok(&["rule", "create", "backlog", "tenant=*", "--waiting", "8"]);
        let proxy = Proxy::to(world.willow.address());
        let relays = [(); 2].map(|()| relay(&world.url, &format!("http://{}", proxy.address)));
        let (open, last_of_channel) = (BTreeMap::new(), BTreeMap::new());
        Self { relays, proxy, world, random: Random(seed), written: 0, open, last_of_channel }
    }

    fn write(&mut self) {
        let numbers = self.written..self.written + [1, 5, 20, 100][self.random.below(4)];
        self.written = numbers.end;
        let rows: Vec<_> = numbers.map(|number| (number, Row::new(number, &mut self.random))).collect();
        let mut database = self.world.database();
        let mut transaction = database.transaction().expect("a transaction");
        let insert = "INSERT INTO willow_outbox (queue, key_values, data, options)
                      VALUES ($1, $2::text::jsonb, $3::text::jsonb, $4::text::jsonb)";
        for (_, Row { queue, key_values, data, options, .. }) in &rows {
            let (key_values, data, options) =
                (key_values.to_string(), data.as_ref().map(Value::to_string), options.to_string());
            transaction.execute(insert, &[queue, &key_values, &data, &options]).expect("a row");
        }
        if self.random.below(8) != 0 {
            transaction.commit().expect("it is committed");
            self.open.extend(rows);
        }
    }

    fn restart_relays(&mut self) {
        self.relays.iter_mut().for_each(|relay| relay.relaunch().expect("the relay starts again"));
    }

    fn step(&mut self) {
        let (fault, pause) = (self.random.below(10), Duration::from_millis(self.random.below(300) as u64));
        self.proxy.drop_replies(fault < 2);
        self.write();
        thread::sleep(pause);
        match fault {
            0..3 => self.restart_relays(),
            3 => drop(self.world.willow.restart().expect("the server starts again")),
            4 => self.world.postgres.restart().expect("the database starts again"),
            _ => {}
        }
        self.proxy.drop_replies(false);
        if self.random.below(2) == 0 {
            self.consume();
            self.remove_refused_rows();
        }
    }

    fn consume(&mut self) {
        for (queue, item) in
            QUEUES.iter().flat_map(|queue| self.world.take(queue).into_iter().map(move |item| (queue, item)))
        {
            let number = number_of(item["traceparent"].as_str().expect("a trace"));
            let row =
                self.open.remove(&number).unwrap_or_else(|| panic!("row {number} came twice, or was not committed"));
            assert!(
                !row.is_bad && row.queue == *queue && row.key_values == item["key_values"],
                "row {number} is another"
            );
            assert!(row.data.as_ref() == item.get("data"), "row {number} has other data");
            let before = self.last_of_channel.insert(format!("{queue} {}", row.key_values), number);
            assert!(before < Some(number), "row {number} came after {before:?}");
        }
    }

    /// As an operator does, so that their channels go on.
    fn remove_refused_rows(&mut self) {
        let delete = "DELETE FROM willow_outbox WHERE refused IS NOT NULL RETURNING options ->> 'traceparent', refused";
        for refused in self.world.database().query(delete, &[]).expect("rows") {
            let (number, reason): (_, &str) = (number_of(refused.get(0)), refused.get(1));
            let row = self.open.remove(&number).unwrap_or_else(|| panic!("row {number} has arrived, and: {reason}"));
            assert!(row.is_bad && !reason.is_empty(), "row {number} is good, but: {reason}");
        }
    }
}

#[test]
fn failure_70_each_random_row_becomes_one_item_or_is_set_aside() {
    let seed = std::env::var("SEED").map_or(1, |seed| seed.parse().expect("SEED is a number"));
    println!("SEED={seed}");
    let mut run = Run::new(seed);
    (0..STEPS).for_each(|_| run.step());
    let mut database = run.world.database();
    until("the table is empty", || {
        run.consume();
        run.remove_refused_rows();
        (count(&mut database, "true") == 0).then_some(())
    });
    while !run.open.is_empty() {
        let left = run.open.len();
        run.consume();
        assert!(run.open.len() < left, "these rows are lost: {:?}", run.open.keys());
    }
    // Whatever is left now would be there twice.
    run.consume();
}
