//! A real PostgreSQL, a server, and relays between them.

use std::{
    process::{Command, Output},
    thread,
    time::{Duration, Instant},
};

use postgres::{Client, NoTls};
use serde_json::{Value, json};
use willow_harness::{Connection, Postgres, Server, private_address};

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_willow");
/// For everything that happens at its own time. Usually, it takes a moment.
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);
pub(crate) const INSERT: &str = "INSERT INTO willow_outbox (queue, key_values, data, options)";

/// A database, and a server with the queue `jobs`.
pub(crate) struct World {
    pub(crate) willow: Server,
    pub(crate) postgres: Postgres,
    pub(crate) url: String,
}

impl World {
    pub(crate) fn start() -> Self {
        let postgres = Postgres::start().expect("PostgreSQL starts");
        let world = Self { url: postgres.url(), postgres, willow: Server::willow(PROGRAM).expect("the server starts") };
        world.ok(&["queue", "create", "jobs"]);
        world
    }

    pub(crate) fn with_tables() -> Self {
        let world = Self::start();
        world.create_tables();
        world
    }

    pub(crate) fn create_tables(&self) {
        self.execute(&self.ok(&["relay", "--print-sql"]));
    }

    /// Waits until the database answers.
    pub(crate) fn database(&self) -> Client {
        until("the database answers", || Client::connect(&self.url, NoTls).ok())
    }

    #[track_caller]
    pub(crate) fn execute(&self, sql: &str) {
        self.database().batch_execute(sql).expect(sql);
    }

    /// Waits until so many rows of the outbox meet a condition.
    #[track_caller]
    pub(crate) fn until_rows(&self, condition: &str, rows: i64) {
        let mut database = self.database();
        until(&format!("{rows} rows where {condition}"), || (count(&mut database, condition) == rows).then_some(()));
    }

    /// The reasons of the rows that are set aside.
    pub(crate) fn reasons(&self) -> Vec<String> {
        let rows =
            self.database().query("SELECT refused FROM willow_outbox WHERE refused IS NOT NULL ORDER BY id", &[]);
        rows.expect("the table is there").iter().map(|row| row.get(0)).collect()
    }

    pub(crate) fn run(&self, arguments: &[&str]) -> Output {
        let mut command = Command::new(PROGRAM);
        command.env("WILLOW_SERVER", self.willow.url()).args(arguments);
        command.output().expect("the program runs")
    }

    #[track_caller]
    pub(crate) fn ok(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments);
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("text")
    }

    #[track_caller]
    pub(crate) fn post(&self, path: &str, body: &Value) -> Value {
        let mut connection = Connection::open(self.willow.address(), PATIENCE).expect("the server listens");
        let mut answer = Vec::new();
        let status = connection.call("POST", path, body.to_string().as_bytes(), &mut answer).expect("it answers");
        assert!(status < 300, "{path}: {}", String::from_utf8_lossy(&answer));
        serde_json::from_slice(&answer).expect("JSON")
    }

    pub(crate) fn relay(&self) -> Server {
        relay(&self.url, &self.willow.url())
    }

    /// Takes some items of a queue, and acknowledges them.
    pub(crate) fn take(&self, queue: &str) -> Vec<Value> {
        let reply = self.post(&format!("/v1/queues/{queue}/dequeue"), &json!({"max_items": 400, "lease_ms": 600_000}));
        let items = reply["items"].as_array().expect("a list").clone();
        let acks: Vec<_> =
            items.iter().map(|item| json!({"item": item["item"], "lease_token": item["lease_token"]})).collect();
        if !acks.is_empty() {
            self.post(&format!("/v1/queues/{queue}/items/ack"), &json!({"items": acks}));
        }
        items
    }

    /// Takes all items, and returns their data in this order.
    pub(crate) fn take_all(&self, queue: &str) -> Vec<Value> {
        let batches = std::iter::repeat_with(|| self.take(queue)).take_while(|items| !items.is_empty());
        batches.flatten().map(|item| item["data"].clone()).collect()
    }
}

/// A relay that serves its metrics at its address.
pub(crate) fn relay(database: &str, server: &str) -> Server {
    relay_with(database, server, &[])
}

/// As [`relay`], with more options.
pub(crate) fn relay_with(database: &str, server: &str, options: &[&str]) -> Server {
    let relay = Server::launch_at(PROGRAM, private_address().expect("an address"), |_, address| {
        let arguments = ["relay", database, "--metrics", &address.to_string(), "--server", server];
        Ok(arguments.iter().chain(options).map(ToString::to_string).collect())
    });
    let mut relay = relay.expect("the relay starts");
    relay.wait_until_it_listens().expect("the relay listens");
    relay
}

/// The value of a metric, without the prefix `willow_relay_`.
pub(crate) fn metric(relay: &Server, name: &str) -> Option<f64> {
    let mut text = Vec::new();
    Connection::open(relay.address(), PATIENCE).ok()?.call("GET", "/metrics", b"", &mut text).ok()?;
    let start = format!("willow_relay_{name} ");
    String::from_utf8(text).ok()?.lines().find_map(|line| line.strip_prefix(&start)?.parse().ok())
}

#[track_caller]
pub(crate) fn until_metric(relay: &Server, name: &str, value: u32) {
    until(&format!("{name} is {value}"), || (metric(relay, name) == Some(value.into())).then_some(()));
}

#[track_caller]
pub(crate) fn until_said(relay: &Server, text: &str) {
    until(text, || relay.log().contains(text).then_some(()));
}

/// Waits for a condition.
#[track_caller]
pub(crate) fn until<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(found) = condition() {
            return found;
        }
        assert!(Instant::now() < deadline, "not in time: {what}");
        thread::sleep(Duration::from_millis(20));
    }
}

pub(crate) fn count(database: &mut Client, condition: &str) -> i64 {
    let sql = format!("SELECT count(*) FROM willow_outbox WHERE {condition}");
    database.query_one(&sql, &[]).expect("the table is there").get(0)
}
