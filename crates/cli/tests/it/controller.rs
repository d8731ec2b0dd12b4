//! The queue as a controller uses it: every request names an object and its wanted version, and only the newest version
//! matters. The workers, their commands and the three nodes are real processes.
//!
//! ```text
//!  600 requests for 20 objects ─► queue ─► willow item work ─► sh: busy? ─► start ─► work ─► done
//!                                   ▲           ▲ killed                    └── one log for all ──┘
//!              leader killed ───────┘           └ with everything that it runs
//! ```

use std::{
    collections::BTreeMap,
    path::PathBuf,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use tokio::{task::JoinSet, time::sleep};
use willow_api::{
    channel::{PrepareChannelRequest, Taint},
    item::{Item, ItemState, NewItem, RawJson, TaintEffect},
    limiter::Limit,
    queue::{CreateQueueRequest, ItemDefaults},
};
use willow_client::Client;
use willow_harness::Cluster;
use willow_model::{KeyValues, Origin};
use willow_query::Query;

use crate::support;

const PROGRAM: &str = env!("CARGO_BIN_EXE_willow");
const OBJECTS: u32 = 20;
const VERSIONS: u32 = 30;
/// The object with a taint.
const TAINTED: u32 = 7;
/// The worker that tolerates the taint.
const TOLERANT: &str = "tolerant";
/// Longest wait for anything, even on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Pause between two checks.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The system releases the lock on the file when this command ends, however that happens. So if the file is locked, work on
/// the same object is running. There is no version if the worker was killed before it could write it. No command ends
/// while the file `$LOG.hold` exists.
const WORK: &str = r#"
version=$(cat)
[ "$version" ] || exit 1
run="$WORKER $WILLOW_KEY_object $version"
exec 9>>"$LOG.$WILLOW_KEY_object"
flock --nonblock 9 || echo "beside $run" >>"$LOG"
echo "start $run" >>"$LOG"
sleep 0.1 9>&-
while [ -e "$LOG.hold" ]; do sleep 0.1 9>&-; done
echo "done $run" >>"$LOG"
"#;

/// A line that a command has written.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Event {
    what: String,
    worker: String,
    object: u32,
    version: u32,
}

struct Workers {
    servers: String,
    log: PathBuf,
    running: BTreeMap<String, Child>,
    started: u32,
}

impl Workers {
    fn start(&mut self) {
        self.started += 1;
        self.start_as(&format!("worker-{}", self.started), &[]);
    }

    fn start_as(&mut self, name: &str, options: &[&str]) {
        let mut work = Command::new(PROGRAM);
        // If a worker is killed, its objects have to wait for the rest of the lease.
        work.args(["--server", &self.servers, "item", "work", "objects", "--concurrency", "4", "--lease", "5s"]);
        work.args(options).args(["--", "sh", "-c", WORK]).env("WORKER", name).env("LOG", &self.log);
        let work = work.stderr(Stdio::null()).spawn().expect("it runs");
        self.running.insert(name.to_owned(), work);
    }

    fn events(&self) -> Vec<Event> {
        let log = std::fs::read_to_string(&self.log).unwrap_or_default();
        let event = |line: &str| {
            let [what, worker, object, version] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
            let number = |text: &str| text.parse().expect("a number");
            Event { what: what.into(), worker: worker.into(), object: number(object), version: number(version) }
        };
        log.lines().map(event).collect()
    }

    /// The work that has started and is not done, by object.
    fn unfinished(&self) -> BTreeMap<u32, Event> {
        let mut unfinished = BTreeMap::new();
        for event in self.events() {
            match &*event.what {
                "start" => unfinished.insert(event.object, event),
                _ => unfinished.remove(&event.object),
            };
        }
        unfinished
    }

    /// Requests a version, kills a worker in the middle of its work, and starts another one.
    async fn request_and_replace_one(&mut self, client: &Client, version: u32) {
        // Otherwise, the workers could finish everything before one is killed.
        let hold = self.log.with_extension("hold");
        std::fs::write(&hold, "").expect("a file");
        request_all(client, version).await;
        self.replace_one().await;
        std::fs::remove_file(hold).expect("a file");
    }

    async fn replace_one(&mut self) {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            assert!(Instant::now() < deadline, "no worker was killed in the middle of its work");
            let busy = self.unfinished().into_values().find_map(|run| self.running.remove_entry(&run.worker));
            let Some((name, mut worker)) = busy else {
                sleep(POLL_INTERVAL).await;
                continue;
            };
            worker.kill().expect("it runs");
            worker.wait().expect("it ends");
            self.start();
            // Otherwise, the work was done just before.
            if self.unfinished().values().any(|run| run.worker == name) {
                return;
            }
        }
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        for worker in self.running.values_mut() {
            // If one has ended already, the test has failed for this reason.
            let _ended = worker.kill().and_then(|()| worker.wait());
        }
    }
}

fn key_values(object: u32) -> KeyValues {
    KeyValues::parse(Origin::User, &format!("object={object}")).expect("well-formed")
}

/// Creates the queue, in which the newest version of each object replaces the others.
async fn prepare(client: &Client) {
    let defaults =
        ItemDefaults { updatable: Some(true), max_attempts: Some(Limit::Unlimited), ..ItemDefaults::default() };
    let create = CreateQueueRequest { defaults: Some(defaults), ..CreateQueueRequest::new("objects") };
    client.queues().create(&create).await.expect("a new queue");
    let taint = Taint { key: "broken".into(), value: String::new(), effect: TaintEffect::NoSchedule };
    let channel = PrepareChannelRequest {
        key_values: key_values(TAINTED).into(),
        set: BTreeMap::new(),
        taints: Some(vec![taint]),
        request_id: None,
        keep_other_taints: false,
        remove_taints: Vec::new(),
    };
    client.queue("objects").channels().prepare(&channel).await.expect("it gets its taint before its first item");
}

/// Requests a version for all objects at the same time.
async fn request_all(client: &Client, version: u32) {
    let mut requests = JoinSet::new();
    for object in 0..OBJECTS {
        let data = Some(RawJson::of(&version).expect("a number"));
        let item = NewItem { data, ..NewItem::new(key_values(object)) }.into_request(None);
        let items = client.queue("objects").items();
        requests.spawn(async move { items.enqueue(&item).await });
    }
    for reply in requests.join_all().await {
        reply.expect("it is added");
    }
}

/// Waits until the queue has these items.
async fn wait_for(client: &Client, what: &str, is_so: impl Fn(&[Item]) -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let items = client.queue("objects").items().query_all(Query::default()).collect().await.expect("the items");
        if is_so(&items) {
            return;
        }
        assert!(Instant::now() < deadline, "{what}: {items:?}");
        sleep(POLL_INTERVAL).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_newest_version_of_each_object_wins_and_nothing_runs_beside_it() {
    let mut cluster = Cluster::start(PROGRAM).expect("three nodes");
    let client = support::client(&cluster.urls());
    prepare(&client).await;
    let log = cluster.node(0).dir().join("work");
    let mut workers = Workers { servers: cluster.urls(), log, running: BTreeMap::new(), started: 0 };
    for _ in 0..3 {
        workers.start();
    }
    for version in 1..=VERSIONS {
        match version {
            8 | 16 | 24 => workers.request_and_replace_one(&client, version).await,
            _ => request_all(&client, version).await,
        }
        if version == 12 {
            let leader = cluster.leader().expect("one leads");
            cluster.node(leader).kill().expect("it runs");
        }
    }
    let only_tainted = |items: &[Item]| matches!(items, [item] if item.key_values == key_values(TAINTED) && item.state == ItemState::Waiting);
    wait_for(&client, "only the tainted object waits", only_tainted).await;
    workers.start_as(TOLERANT, &["--tolerate", "broken"]);
    wait_for(&client, "the tainted one is done, too", <[Item]>::is_empty).await;

    let events = workers.events();
    assert!(events.iter().all(|event| event.what != "beside"), "two ran at the same time: {events:?}");
    for object in 0..OBJECTS {
        let of_object: Vec<&Event> = events.iter().filter(|event| event.object == object).collect();
        assert!(of_object.is_sorted_by_key(|event| event.version), "an older version came back: {of_object:?}");
        assert!(
            matches!(of_object[..], [.., Event { what, version: VERSIONS, .. }] if what == "done"),
            "the newest version did not win: {of_object:?}"
        );
        let by_tolerant = of_object.iter().all(|event| event.worker == TOLERANT);
        assert_eq!(by_tolerant, object == TAINTED, "{of_object:?}");
    }
}
