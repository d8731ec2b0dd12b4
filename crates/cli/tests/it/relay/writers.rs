//! Programs that write at the same time keep their order.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed},
    thread,
    time::Duration,
};

use postgres::{Client, NoTls};

use crate::relay::world::{World, count, until};

/// Ends the writers, also if the test fails.
struct Over<'a>(&'a AtomicBool);

impl Drop for Over<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

/// Programs that write at the same time. What they have committed is in `ledger`, too.
struct Writers {
    is_over: AtomicBool,
    committed: AtomicI64,
}

impl Writers {
    /// Each transaction of a writer starts after its last one has ended. Some are undone, and some take long.
    fn write(&self, url: &str, writer: i32) {
        let mut number = 0;
        let mut connection = None;
        while !self.is_over.load(Relaxed) {
            let Some(database) = &mut connection else {
                connection = Client::connect(url, NoTls).ok();
                thread::sleep(Duration::from_millis(5));
                continue;
            };
            number += 1;
            if self.commit(database, writer, number).is_err() {
                // Only the ledger shows whether it was committed.
                connection = None;
            }
        }
    }

    fn commit(&self, database: &mut Client, writer: i32, number: i32) -> Result<(), postgres::Error> {
        let mut transaction = database.transaction()?;
        // Writers with an odd number take turns, so their transactions have an order.
        let turn: Option<i32> = match writer % 2 {
            1 => Some(transaction.query_one("UPDATE turns SET number = number + 1 RETURNING number", &[])?.get(0)),
            _ => None,
        };
        for part in 0..1 + number % 3 {
            let number = number * 10 + part;
            transaction.execute("INSERT INTO ledger VALUES ($1, $2, $3)", &[&writer, &number, &turn])?;
            transaction.execute(
                "INSERT INTO willow_outbox (queue, key_values, data)
                 VALUES ('jobs', '{\"all\": \"in one channel\"}', jsonb_build_array($1::int, $2::int, $3::int))",
                &[&writer, &number, &turn],
            )?;
            if number % 7 == 0 {
                thread::sleep(Duration::from_millis(3));
            }
        }
        if number % 5 == 0 {
            return transaction.rollback();
        }
        transaction.commit()?;
        self.committed.fetch_add(1, Relaxed);
        Ok(())
    }
}

#[test]
fn each_committed_row_arrives_once_and_in_order_whichever_process_is_killed() {
    const WRITERS: i32 = 4;
    const ROUNDS: usize = 9;
    /// Transactions between two kills.
    const BETWEEN: i64 = 40;
    let mut world = World::start();
    world.create_tables();
    let tables = "CREATE TABLE ledger (writer int, number int, turn int);
                  CREATE TABLE turns (number int); INSERT INTO turns VALUES (0)";
    world.database().batch_execute(tables).expect("more tables");
    let mut relays = [world.relay(), world.relay()];
    let writers = Writers { is_over: AtomicBool::new(false), committed: AtomicI64::new(0) };
    let url = world.postgres.url();
    thread::scope(|scope| {
        for writer in 0..WRITERS {
            let (writers, url) = (&writers, &url);
            scope.spawn(move || writers.write(url, writer));
        }
        let _over = Over(&writers.is_over);
        for round in 0..ROUNDS {
            let before = writers.committed.load(Relaxed);
            until("the writers go on", || (writers.committed.load(Relaxed) >= before + BETWEEN).then_some(()));
            match round % 3 {
                0 => drop(relays[round / 3 % 2].restart().expect("the relay starts again")),
                1 => drop(world.willow.restart().expect("the server starts again")),
                _ => world.postgres.restart().expect("the database starts again"),
            }
        }
    });
    let mut database = world.database();
    until("all rows arrive", || (count(&mut database, "true") == 0).then_some(()));

    let ledger = database.query("SELECT writer, number FROM ledger ORDER BY writer, number", &[]).expect("the ledger");
    let committed: Vec<(i64, i64)> =
        ledger.iter().map(|row| (i64::from(row.get::<_, i32>(0)), i64::from(row.get::<_, i32>(1)))).collect();
    assert!(committed.len() as i64 > BETWEEN * ROUNDS as i64);
    let items = world.take_all("jobs");
    let (mut arrived, mut last, mut last_turn) = (Vec::new(), BTreeMap::new(), 0);
    for item in &items {
        let [writer, number, turn] = [0, 1, 2].map(|part| item[part].as_i64());
        let (writer, number) = (writer.expect("a number"), number.expect("a number"));
        let before = last.insert(writer, number).unwrap_or(0);
        assert!(before < number, "writer {writer}: {number} came after {before}");
        if let Some(turn) = turn {
            assert!(last_turn <= turn, "turn {turn} came after {last_turn}");
            last_turn = turn;
        }
        arrived.push((writer, number));
    }
    arrived.sort_unstable();
    assert_eq!(arrived, committed, "what was committed, and nothing twice");
}
