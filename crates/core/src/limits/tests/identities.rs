//! One identity uses up what all share. It loses its own, and the others keep theirs.

use super::*;
use crate::{
    Feature, LogVersion,
    access::{Right, identity::IdentityNumber},
    apps::{AppDeclaration, DeclaredLimit, DeclaredTask, RegisterWorker, Rights, TaskName},
};

const LOUD: IdentityNumber = IdentityNumber(1);
const QUIET: IdentityNumber = IdentityNumber(2);

/// A machine with identities.
fn world() -> World {
    let mut world = World::default();
    world.queue();
    world
}

/// Applies the commands to the machine, and to one that is restored from a snapshot. Both must do the same.
fn apply_restored(world: &mut World, commands: impl IntoIterator<Item = Command>) {
    let mut restored = World { now_ms: world.now_ms, entropy: world.entropy, machine: world.restored() };
    for command in commands {
        assert_eq!(world.apply(command.clone()), restored.apply(command));
    }
    assert_eq!(world.machine.digest(), restored.machine.digest());
}

fn how(world: &mut World, command: Command) -> How {
    match world.apply(command) {
        Ok(Outcome::Queue(queue::Outcome::Enqueued(answers))) => answers[0].as_ref().unwrap().how,
        other => panic!("{other:?}"),
    }
}

#[test]
fn failure_19_no_identity_pushes_out_the_idempotency_keys_of_others() {
    let mut world = world();
    let add = |identity: IdentityNumber, key: usize| enqueue("job=a", Some(&identity.own_name(&key.to_string())));
    assert_eq!(how(&mut world, add(QUIET, 0)), How::Created);
    assert_eq!(how(&mut world, enqueue("job=a", Some("of everybody"))), How::Created);
    for key in 0..IDEMPOTENCY_KEYS_OF_QUEUE {
        assert_eq!(how(&mut world, add(LOUD, key)), How::Created);
    }
    apply_restored(&mut world, (0..9).map(|key| add(LOUD, IDEMPOTENCY_KEYS_OF_QUEUE + key)));
    assert_eq!(how(&mut world, add(QUIET, 0)), How::Duplicate);
    assert_eq!(how(&mut world, enqueue("job=a", Some("of everybody"))), How::Duplicate);
    assert_eq!(how(&mut world, add(LOUD, 20)), How::Duplicate);
    assert_eq!(how(&mut world, add(LOUD, 10)), How::Created, "its oldest had left");
}

/// The busiest queue must not pay if a client fills many others.
#[test]
fn failure_19_nor_by_filling_other_queues() {
    let mut world = world();
    let names: Vec<String> = (0..20).map(|number| format!("q{number}")).collect();
    names.iter().for_each(|name| drop(world.create_queue(name).unwrap()));
    let add = |queue: &str, key: String| {
        let Command::Queue(queue::Command::Enqueue(enqueue)) = enqueue("job=a", Some(&key)) else { panic!("items") };
        Command::from(queue::Command::Enqueue(Enqueue { queue: named(queue), ..enqueue }))
    };
    let busy = IDEMPOTENCY_KEYS_OF_QUEUE / 2;
    for key in 0..busy {
        how(&mut world, add("q", QUIET.own_name(&key.to_string())));
    }
    for key in 0..IDEMPOTENCY_KEYS / names.len() {
        names.iter().for_each(|name| {
            how(&mut world, add(name, LOUD.own_name(&key.to_string())));
        });
    }
    assert!(IDEMPOTENCY_KEYS / names.len() < busy);
    for key in 0..busy {
        assert_eq!(how(&mut world, add("q", QUIET.own_name(&key.to_string()))), How::Duplicate);
    }
    assert_eq!(how(&mut world, add("q0", LOUD.own_name("0"))), How::Created);
}

/// Items are returned at once, so that only the cursors decide which one comes next.
#[test]
fn failure_19_no_identity_pushes_out_the_cursors_of_others() {
    let mut world = world();
    for job in ["a", "b", "c"] {
        world.apply(enqueue(&format!("job={job}"), None)).unwrap();
    }
    let own = QUIET.own_name("mine");
    let cursors = [&*own, "of everybody"];
    let first = cursors.map(|cursor| next_in_turn(&mut world, cursor));
    for number in 0..2 * CURSORS {
        next_in_turn(&mut world, &LOUD.own_name(&number.to_string()));
    }
    apply_restored(&mut world, (0..3).map(|number| take_turn(&LOUD.own_name(&format!("more {number}")))));
    // The leases end.
    world.now_ms += 1000;
    world.apply(increment("a=1", 0)).unwrap();
    let second = cursors.map(|cursor| next_in_turn(&mut world, cursor));
    assert_eq!(first[0], first[1]);
    assert!(second[0] > first[0] && second[1] > first[1], "they go on");
}

#[test]
fn failure_19_no_identity_pushes_out_the_answers_of_others() {
    let mut world = world();
    let add = |world: &mut World, identity: IdentityNumber, client: usize, request: usize| {
        world.now_ms += 1;
        world.entropy += 1;
        let command = increment("a=1", 0);
        let id = RequestId::of(Some(&client.to_string()), &request.to_string()).unwrap().of_identity(identity);
        let request_id = Some(Request::new(id, &command, CallId::first(world.entropy)));
        let envelope = Envelope { space: SpaceNumber::DEFAULT, request_id, entropy: world.entropy, command };
        let applied = world.machine.apply(Batch { time_ms: world.now_ms, envelopes: vec![envelope] });
        match &applied.replies[0] {
            Ok(Outcome::Limit(limiter::Outcome::Incremented(incremented))) => incremented.counter.amount,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(add(&mut world, QUIET, 0, 0), 1);
    let count = 2 * REQUEST_BYTES / REQUEST_COST;
    for client in 0..count {
        add(&mut world, LOUD, client, 0);
    }
    assert!(world.machine.default.dedup.bytes() <= REQUEST_BYTES);
    let mut restored = World { now_ms: world.now_ms, entropy: world.entropy, machine: world.restored() };
    for world in [&mut world, &mut restored] {
        (1..9).for_each(|request| {
            add(world, LOUD, 0, request);
        });
        assert_eq!(add(world, QUIET, 0, 0), 1, "it is not done again");
        assert_eq!(add(world, LOUD, count - 1, 0), count as u64 + 1);
        assert!(add(world, LOUD, 0, 0) > count as u64 + 1, "its oldest had left");
    }
    assert_eq!(world.machine.digest(), restored.machine.digest());
}

/// A worker whose version declares this limit.
fn register(limit: u64, lease_ms: u64) -> Command {
    let limits =
        vec![DeclaredLimit { limit, per_ms: None, per: Vec::new(), unit: None, name: None, flow: Default::default() }];
    let name = TaskName { queue: "q".into(), task: "send".into() };
    let task =
        DeclaredTask { name, aliases: Vec::new(), fields: None, schema: None, settings: Default::default(), limits };
    let declaration = AppDeclaration {
        app: None,
        version: limit.to_string().into(),
        digest: limit.into(),
        source: b"{}"[..].into(),
        pool: None,
        new_queue: queue_config(),
        queues: Vec::new(),
        tasks: vec![task],
        rules: Vec::new(),
        schedules: Vec::new(),
    };
    let register = RegisterWorker {
        worker: Id::from_u128(limit.into()),
        name: "worker".into(),
        slots: 1,
        tasks: Vec::new(),
        lease_ms,
        declaration: Some((declaration.into(), Rights::All)),
        only_queue: None,
        order: Vec::new(),
        profile: None,
        may_grow: false,
    };
    Command::from(register).on_behalf_of(Right { identity: LOUD, epoch: 0 })
}

#[test]
fn a_rollback_at_a_deadline_does_not_belong_to_the_sender_of_the_last_command() {
    let replicas_agree = |version: LogVersion| {
        let mut world = World::with_version(version);
        world.apply(register(1, 60_000)).unwrap();
        world.apply(register(2, 5_000)).unwrap();
        let digests = [world.restored(), world.machine].map(|mut machine| {
            drop(machine.apply(Batch { time_ms: 20_000, envelopes: Vec::new() }));
            machine.digest()
        });
        digests[0] == digests[1]
    };
    assert!(replicas_agree(LogVersion::NEWEST));
    assert!(!replicas_agree(Feature::Declarations.since()), "an older log keeps its meaning");
}
