//! Finds the slowest single command while the machine fills up: `cargo bench -p willow-core --bench growth`. Add `--
//! 4000000` for another number of resources, or `-- locks` (or another part's name) to run only that part.
//!
//! If a data structure moves all its content when it grows, it shows here. Times are CPU times of the thread, so other
//! programs do not affect them.
#![expect(clippy::print_stdout, clippy::unwrap_used, reason = "a benchmark talks and may fail")]

use rustix::time::{ClockId, clock_gettime};
use willow_core::{
    Batch, Command, Envelope, LogVersion, Machine, SpaceNumber,
    limiter::{CreateRule, Increment, Limit, RuleMode, Selector},
    limits,
    locker::{Acquire, LockRequest, Mode},
    queue::{Backoff, CreateQueue, Enqueue, ItemOptions, NewItem, Position, QueueConfig},
};
use willow_model::KeyValues;

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).filter(|argument| !argument.starts_with('-')).collect();
    let count = arguments.iter().find_map(|argument| argument.parse().ok()).unwrap_or(1_000_000);
    type Part = (&'static str, fn(u64) -> Command);
    let parts: [Part; 5] = [
        ("locks", |number| lock(&[("n", number)])),
        ("locks_with_keys_of_their_own", |number| lock(&[(&format!("k{number}"), 1)])),
        ("counters_under_a_rule", counter),
        ("channels", |number| enqueue(number, None)),
        ("idempotency_keys", |number| enqueue(0, Some(number))),
    ];
    println!("{:<32} {:>10} {:>12} {:>12}", "", "resources", "slowest ms", "at");
    for (name, command) in parts {
        // Each lock has a session of its own, so there cannot be more locks than sessions.
        let count = if name.starts_with("locks") { count.min(limits::SESSIONS as u64) } else { count };
        if arguments.iter().all(|argument| argument.parse::<u64>().is_ok()) || arguments.iter().any(|part| part == name)
        {
            fill(name, count, command);
        }
    }
}

/// Applies `count` commands. Whenever the number has doubled, prints the slowest command since the last time.
fn fill(name: &str, count: u64, command: fn(u64) -> Command) {
    let mut machine = Machine::new(LogVersion::NEWEST);
    apply(&mut machine, 0, create_queue());
    apply(&mut machine, 0, create_rule());
    let (mut slowest, mut at, mut until) = (0, 0, count.min(125_000));
    for number in 0..count {
        let took = apply(&mut machine, number + 1, command(number));
        if took > slowest {
            (slowest, at) = (took, number);
        }
        if number + 1 == until {
            println!("{name:<32} {until:>10} {:>12.2} {at:>12}", slowest as f64 / 1e6);
            (slowest, until) = (0, (until * 2).min(count));
        }
    }
}

/// Applies a command, and returns the CPU time of the thread in ns.
fn apply(machine: &mut Machine, number: u64, command: Command) -> i64 {
    let entropy = u128::from(number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
    let envelopes = vec![Envelope { space: SpaceNumber::DEFAULT, request_id: None, entropy, command }];
    let before = clock_gettime(ClockId::ThreadCPUTime);
    let applied = machine.apply(Batch { time_ms: 1_700_000_000_000, envelopes });
    let after = clock_gettime(ClockId::ThreadCPUTime);
    applied.replies[0].as_ref().unwrap();
    (after.tv_sec - before.tv_sec) * 1_000_000_000 + after.tv_nsec - before.tv_nsec
}

fn key_values(pairs: &[(&str, u64)]) -> KeyValues {
    KeyValues::user(pairs.iter().copied()).unwrap()
}

fn lock(pairs: &[(&str, u64)]) -> Command {
    let locks = vec![LockRequest { key_values: key_values(pairs), mode: Mode::Exclusive }];
    Command::from(Acquire { locks, session: None, ttl_ms: None, wait_ms: 0, owner: None, within: Box::default() })
}

fn create_rule() -> Command {
    let key_values = KeyValues::pattern([("n", willow_model::Value::Any)]).unwrap();
    let rule = CreateRule {
        name: "r".into(),
        key_values,
        limit: Limit::At(10),
        mode: RuleMode::Enforce,
        beside: false,
        zone: None,
        anchor: None,
        unit: None,
        owner: None,
        spans_queues: false,
        flow: Default::default(),
    };
    Command::from(rule)
}

fn counter(number: u64) -> Command {
    let increment = Increment {
        key_values: key_values(&[("n", number)]),
        amount: 1,
        hold_ttl_ms: None,
        wait_ms: 0,
        owner: None,
        within: Box::default(),
        costs: Default::default(),
    };
    Command::from(increment)
}

fn create_queue() -> Command {
    let defaults = ItemOptions {
        updatable: false,
        max_attempts: None,
        backoff: Backoff { initial_ms: 0, factor_milli: 1000, max_ms: 0, jitter_milli: 0 },
        retry_position: Position::Back,
        lease_ms: 30_000,
        priority: 0,
        weight: 1,
        in_order: false,
        costs: Default::default(),
        max_runtime_ms: None,
        inherited: Default::default(),
        job: None,
    };
    let config = QueueConfig {
        max_bytes: None,
        max_items: None,
        max_dead_letters: 0,
        defaults,
        keep_results_ms: None,
        keep_records_ms: None,
        max_record_bytes: None,
        metric_keys: None,
        on_failure: None,
    };
    Command::from(CreateQueue { name: "q".into(), key_values: None, config })
}

fn enqueue(channel: u64, key: Option<u64>) -> Command {
    let item = NewItem::new(key_values(&[("channel", channel)]), willow_core::queue::Data::default(), "");
    let items = vec![NewItem { idempotency_key: key.map(|key| key.to_string().into()), ..item }];
    Command::from(Enqueue { queue: Selector::Name("q".into()), items })
}
