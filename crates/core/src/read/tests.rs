//! Checks that reads and their replies can be sent.

use std::collections::BTreeSet;

use serde::{Serialize, de::DeserializeOwned};
use willow_encoding::{Layout, from_bytes, to_vec};
use willow_model::{Id, Key, KeyValues, Kind, Origin, Revision};
use willow_query::{Filter, Query};

use super::{all_spaces::PartOf, *};
use crate::command::request::Attempt;
use crate::limiter::{Check, CheckEntry};
use crate::partition::{Expectation, HashRange, PartitionCommand, RowPosition, Transfer};
use crate::{
    Batch, Command, Envelope, LogVersion, SpaceNumber,
    apps::{AppDeclaration, ApplyDeclaration, Rights},
    changes::Followed,
    ids::id_of,
    limiter::{CreateOverride, CreateRule, NamedBucket, RuleMode, Selector},
    locker::{self, Acquire, LockRequest},
    paging::facets::FacetsOf,
    queue::{
        ChangeItemGroup, CreateItemGroup, CreateQueue, Enqueue, GroupChange, IfMissed, ItemState, Member, OnFailure,
        Position, SetSchedule, StatsOf, TaintChannels, TaintEffect,
    },
    types::{
        item::{Backoff, ItemOptions, NewItem},
        limit::{Increment, Limit},
        lock::Mode,
        queue::{QueueConfig, Taint, Timetable},
    },
};

fn kv(text: &str) -> KeyValues {
    KeyValues::parse(Origin::User, text).unwrap()
}

fn named(name: &str) -> Selector {
    Selector::Name(name.into())
}

fn item_options() -> ItemOptions {
    ItemOptions {
        updatable: false,
        max_attempts: None,
        backoff: Backoff { initial_ms: 0, factor_milli: 1000, max_ms: 0, jitter_milli: 0 },
        retry_position: Position::Back,
        lease_ms: 1000,
        priority: 0,
        weight: 1,
        in_order: false,
        costs: Default::default(),
        max_runtime_ms: None,
        inherited: Default::default(),
        job: None,
    }
}

fn queue_config() -> QueueConfig {
    QueueConfig {
        max_bytes: None,
        max_items: None,
        max_dead_letters: 0,
        defaults: item_options(),
        keep_results_ms: None,
        keep_records_ms: None,
        max_record_bytes: None,
        metric_keys: None,
        on_failure: None,
    }
}

/// A machine with one resource of each kind.
fn machine() -> Machine {
    let rule = CreateRule {
        key_values: KeyValues::parse(Origin::Pattern, "job=*").unwrap(),
        name: "r".into(),
        limit: Limit::At(5),
        mode: RuleMode::Enforce,
        beside: false,
        zone: None,
        anchor: None,
        unit: None,
        owner: None,
        spans_queues: false,
        flow: Default::default(),
    };
    let override_ = CreateOverride {
        rule: named("r"),
        key_values: kv("job=a"),
        name: "o".into(),
        limit: Limit::At(3),
        guarantee: None,
        anchor: None,
    };
    let increment = Increment {
        key_values: kv("job=a"),
        amount: 1,
        hold_ttl_ms: None,
        wait_ms: 0,
        owner: None,
        within: Box::default(),
        costs: Default::default(),
    };
    let locks = vec![LockRequest { key_values: kv("a=1"), mode: Mode::Exclusive }];
    let (ttl_ms, owner) = (Some(1000), Some("me".into()));
    let acquire = Acquire { locks, session: None, ttl_ms, wait_ms: 0, owner, within: Box::default() };
    let queue = CreateQueue { name: "q".into(), key_values: None, config: queue_config() };
    let item = NewItem::new(kv("job=a"), b"data"[..].into(), "text/plain");
    let timetable = Timetable {
        cron: vec!["* * * * *".into()],
        time_zone: "UTC".into(),
        if_missed: IfMissed::Skip,
        if_overlapping: Default::default(),
    };
    let schedule = SetSchedule { queue: named("q"), item: item.clone(), timetable, due_ms: Some(1) };
    let enqueue = Enqueue { queue: named("q"), items: vec![item] };
    let taint = Taint { key: "frozen".into(), value: "".into(), effect: TaintEffect::NoSchedule };
    let taints = TaintChannels { queue: named("q"), filter: Filter::all(), taints: vec![taint], only_removes: None };
    // A new member of a cancelled group is finished at once.
    let group = CreateItemGroup { key_values: kv("g=1"), on_failure: OnFailure::Fail, keep_ms: 60_000 };
    let cancel = ChangeItemGroup { key_values: kv("g=1"), change: GroupChange::Cancel };
    let member = Some(Member { group: kv("g=1"), index: None }.into());
    let member = Enqueue { queue: named("q"), items: vec![NewItem { member, ..enqueue.items[0].clone() }] };
    let commands: [Command; 12] = [
        rule.into(),
        override_.into(),
        increment.into(),
        acquire.into(),
        queue.into(),
        enqueue.into(),
        schedule.into(),
        taints.into(),
        group.into(),
        cancel.into(),
        member.into(),
        app().into(),
    ];
    machine_after(commands)
}

fn app() -> ApplyDeclaration {
    let declaration = AppDeclaration {
        app: Some("shop".into()),
        version: "1".into(),
        digest: 1,
        source: b"{}"[..].into(),
        pool: None,
        new_queue: queue_config(),
        queues: vec![],
        tasks: vec![],
        rules: vec![],
        schedules: vec![],
    };
    ApplyDeclaration { declaration: declaration.into(), rights: Rights::All, only_queue: None }
}

fn machine_after(commands: impl IntoIterator<Item = Command>) -> Machine {
    let mut machine = Machine::new(LogVersion::NEWEST);
    for (time_ms, command) in (1..).zip(commands) {
        let envelope = Envelope { space: SpaceNumber::DEFAULT, request_id: None, entropy: time_ms.into(), command };
        let applied = machine.apply(Batch { time_ms, envelopes: vec![envelope] });
        assert!(applied.replies[0].is_ok(), "{:?}", applied.replies);
        while machine.has_jobs() {
            machine.apply(Batch { time_ms, envelopes: Vec::new() });
        }
    }
    machine
}

fn sent<T: Serialize + DeserializeOwned>(value: &T) -> T {
    from_bytes(Layout::Growing, &to_vec(Layout::Growing, value)).unwrap()
}

fn part<Q>(query: Q) -> PartOf<Q> {
    PartOf { query, after: None, until: None }
}

const TRANSFER: Transfer = Transfer {
    epoch: 1,
    range: HashRange::ALL,
    from: (1, SpaceNumber::DEFAULT),
    to: (2, SpaceNumber(2)),
    is_first: true,
    is_last: true,
    moves_charges: true,
    copies_dequeues: true,
    is_abortable: true,
    lost: None,
};

fn frozen_partition() -> Machine {
    let (mut machine, pause) = (machine(), PartitionCommand::Pause(TRANSFER, Key::new("job").unwrap()));
    while !machine.default.is_frozen() {
        let envelope =
            Envelope { space: SpaceNumber::DEFAULT, request_id: None, entropy: 0, command: pause.clone().into() };
        machine.apply(Batch { time_ms: 0, envelopes: vec![envelope] });
    }
    machine
}

fn routed(read: Read) -> Read {
    RoutedRead { expects: Expectation::Any, read: read.into(), page: None, totals: Vec::new() }.into()
}

fn reads_of_partitions() -> Vec<Read> {
    vec![
        routed(GetSpace.into()),
        GetPartition.into(),
        Locate::default().into(),
        FindWork { queue: id_of(&named("q")), requests: vec![], poll: None }.into(),
        GetSharedCursor([0; 16]).into(),
        GetLoad.into(),
        GetLoans::default().into(),
        ListBorrowed.into(),
        GetCeilings(crate::partition::MappedPartition { space: SpaceNumber::DEFAULT, epoch: 0 }).into(),
        PreviewCheck {
            check: Check {
                entries: vec![CheckEntry {
                    key_values: KeyValues::user([("a", true)]).unwrap(),
                    amount: 1,
                    costs: Default::default(),
                    is_used: false,
                }],
                bound: Default::default(),
            },
            request: None,
        }
        .into(),
        MeasureRange { range: HashRange::ALL, max_rows: 1 }.into(),
        ExportRows { transfer: TRANSFER, from: RowPosition::default(), max_rows: 100 }.into(),
    ]
}

fn answer(machine: &Machine, read: Read) -> ReadReply {
    let read = if machine.default.is_partitioned() { routed(read) } else { read };
    let mut reading = Reading::new(read, 0);
    loop {
        match reading.step(machine, 0).unwrap() {
            Step::Continue => {}
            Step::Done(reply) => return reply,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
#[expect(clippy::too_many_lines, reason = "one line for each read")]
fn every_read_and_its_reply_come_through_unchanged() {
    let (machine, frozen) = (machine(), frozen_partition());
    let lock = locker::id(&kv("a=1"));
    let members = GetGroupResults { key_values: kv("g=1"), from: 0, limit: 1, result: None };
    let finished = machine.read(&members).unwrap().members[0].item;
    let (queue, rule) = (named("q"), named("r"));
    let query = || Query { count: true, explain: true, ..Query::default() };
    let queue_id = machine.read(&GetQueue { queue: queue.clone() }).unwrap().id;
    let channel = Id::derive(Kind::Channel, Some(queue_id), kv("job=a").as_bytes());
    let items = QueryItems { queue: queue.clone(), query: query(), states: vec![], with_data: true };
    let item = machine.read(&items).unwrap().items[0].id;
    let (rule_id, values) = (machine.read(&GetRule { rule: rule.clone() }).unwrap().id, kv("job=a"));
    let bucket = NamedBucket { rule: rule_id, override_: None, values };
    let buckets = QueryBuckets { query: query(), of_rules: Filter::all() };
    let reads: Vec<Read> = vec![
        GetSpace.into(),
        GetLock { lock }.into(),
        QueryLocks { query: query() }.into(),
        ValidateLock { lock, token: Revision(1) }.into(),
        GetRule { rule: rule.clone() }.into(),
        QueryRules { query: query() }.into(),
        GetOverride { rule: rule.clone(), override_: named("o") }.into(),
        QueryOverrides { rule, query: query() }.into(),
        GetCounter { counter: Id::derive(Kind::Counter, None, kv("job=a").as_bytes()) }.into(),
        QueryCounters { query: query() }.into(),
        ExplainLimits { key_values: kv("job=a"), amount: 9, rules: vec![], costs: Default::default() }.into(),
        GetQueue { queue: queue.clone() }.into(),
        QueryQueues { query: query() }.into(),
        GetChannel { queue: queue.clone(), channel }.into(),
        QueryChannels { queue: queue.clone(), query: query() }.into(),
        ExplainChannel { queue: queue.clone(), channel }.into(),
        GetItem { queue: queue.clone(), item }.into(),
        GetItemResult { queue: queue.clone(), item, wait_ms: 0, within: Filter::all() }.into(),
        WatchDeliveries { queue: queue.clone(), items: vec![], wait_ms: 0, within: Filter::all() }.into(),
        GetItemChain { queue: queue.clone(), item }.into(),
        GetLockChain { lock }.into(),
        FindDeadlocks.into(),
        GetHoldingChain { holding: crate::chain::Holding::Item(item) }.into(),
        GetIsolatedQueues.into(),
        CountersAfter { read: QueryCounters { query: query() }, after: None }.into(),
        BucketsAfter { read: buckets.clone(), after: None, rate_limits: Filter::all() }.into(),
        QueryLockHistory { query: query() }.into(),
        items.into(),
        GetRecentConsumers { queue: queue.clone(), joins_partitions: false }.into(),
        QueryDeadLetters { queue: queue.clone(), query: query(), with_data: false }.into(),
        part(QueryLocks { query: query() }).into(),
        part(QueryRules { query: query() }).into(),
        part(QueryCounters { query: query() }).into(),
        part(QueryQueues { query: query() }).into(),
        GetPageTokenKey.into(),
        members.into(),
        GetItemGroup { key_values: kv("g=1"), wait_ms: 0 }.into(),
        QueryItemGroups { query: query() }.into(),
        GetFinishedItem { queue: queue.clone(), item: finished, within: Filter::all() }.into(),
        QueryFinishedItems { queue: queue.clone(), query: query(), with_data: true }.into(),
        GetJob { queue: queue.clone(), item: finished, within: Filter::all() }.into(),
        QueryJobs { queue: queue.clone(), query: query(), with_data: true }.into(),
        GetJobLogs { queue: queue.clone(), item: finished, within: Filter::all() }.into(),
        GetStats { queue: queue.clone(), of: StatsOf::Jobs, query: query(), group_by: vec![], steps: Some((1, 9)) }
            .into(),
        FindEndedItems { items: vec![finished], within: None }.into(),
        GetBulkOperation { queue: queue.clone(), operation: Id::from_u128(1) }.into(),
        CountArchivedLetters { queue: queue.clone(), query: query(), redrives: false }.into(),
        FindEnqueuedCopy {
            queue: id_of(&queue),
            attempt: Attempt { id: crate::RequestId::new("a").unwrap(), command: Default::default() },
        }
        .into(),
        GetMeters.into(),
        PlanDeclaration(app()).into(),
        GetApps::default().into(),
        GetAppSource { app: "shop".into() }.into(),
        IsReconciled.into(),
        GetWorkerAdvice { worker: item }.into(),
        GetWorkers.into(),
        FindErasable {
            selection: crate::erasure::Selection { key: Key::new("job").unwrap(), value: "a".into() },
            from: Default::default(),
            is_dry_run: false,
        }
        .into(),
        FindUnknownKeys { queue: queue.clone(), query: "jbo = \"a\"".parse().unwrap() }.into(),
        CountItemsAhead { queue: queue.clone(), channel, item: Some(item), query: None }.into(),
        FindHolders { bucket }.into(),
        CountItems { queue: queue.clone(), query: Some(query()), states: vec![ItemState::Waiting] }.into(),
        CountStartable { queue: queue.clone(), max_rows: 1000, totals: [].into() }.into(),
        GetActivity { queue: queue.clone() }.into(),
        GetSchedule { queue: queue.clone(), key_values: kv("job=a") }.into(),
        QuerySchedules { queue: queue.clone(), query: query() }.into(),
        CheckSession { session: locker::SessionId(1), condition: Filter::all() }.into(),
        GetSession { session: locker::SessionId(1) }.into(),
        CheckHold { hold: Id::from_u128(1), condition: Filter::all() }.into(),
        QueryHistory { queue: queue.clone(), query: query() }.into(),
        CountHistory { queue: queue.clone(), query: query(), group_by: vec![Key::new("job").unwrap()] }.into(),
        GetQueryTaints { queue: queue.clone(), within: Filter::all() }.into(),
        buckets.into(),
        QueryHolds { query: query() }.into(),
        QuerySessions { query: query() }.into(),
        QueryConsumers { queue: queue.clone(), query: query() }.into(),
        GetOverview { queues: None }.into(),
        FindChanges { followed: Followed::Items(queue.clone()), query: query(), after: None, wait_ms: 0 }.into(),
        FindFacets { of: FacetsOf::Items(queue), query: query(), key: None, prefix: "".into(), values: 10 }.into(),
        QueryJournal { limit: 9, ..QueryJournal::default() }.into(),
        GetCursor::new(b"locks", &query(), "c").into(),
        PartByFields {
            read: Box::new(QueryLocks { query: query() }.into()),
            page: partitions::PageStart { after: None, at_ms: 1, clocks: Default::default() },
        }
        .into(),
    ];
    let (check, empty) = (Read::from(CheckPartitioning(Key::new("job").unwrap())), Machine::new(LogVersion::NEWEST));
    let reads = [reads, reads_of_partitions(), vec![check.clone()]].concat();
    let kinds = reads.iter().filter_map(|read| format!("{read:?}").split('(').next().map(str::to_owned));
    assert_eq!(kinds.collect::<BTreeSet<_>>().len(), Read::KINDS, "one of each");
    for read in reads {
        assert_eq!(sent(&read), read);
        let reply = answer(
            if reads_of_partitions().contains(&read) {
                &frozen
            } else if read == check {
                &empty
            } else {
                &machine
            },
            read,
        );
        assert_eq!(sent(&reply), reply);
    }
}
