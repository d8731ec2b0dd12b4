//! The limits and the order of batches, and what callers are told when the log stops.

use std::sync::Arc;
use std::thread;

use futures_util::FutureExt;
use tokio::sync::oneshot;
use willow_core::command::CallerGone;
use willow_core::partition::Route;
use willow_core::queue::{Dequeue, Order};
use willow_core::{CallId, Request, RequestId, SpaceNumber, limiter};
use willow_model::{Id, KeyValues, Revision};

use super::*;
use crate::Unavailable;
use crate::runtime::clock::LogClock;
use crate::write::command_answer::CommandAnswer;
use crate::write::proposer::Proposer;
use crate::write::receipt::Receipt;

type AnswerReceiver = oneshot::Receiver<Result<CommandAnswer, ProposeError>>;

fn batcher(change: impl FnOnce(&mut Config)) -> Batcher {
    let mut config = Config { early_batch_work: 0, ..Config::new("unused") };
    change(&mut config);
    Batcher::new(BatchLimits::from(&config))
}

fn gone_caller(call: u128) -> GoneCaller {
    let gone = CallerGone { request: RequestId::new("gone").unwrap(), call: CallId::first(call), for_good: true };
    GoneCaller { space: SpaceNumber::DEFAULT, gone, is_deferrable: false }
}

/// A command that is known by its name.
fn command(name: &str) -> EncodedCommand {
    let set = limiter::SetCounter {
        key_values: KeyValues::user([("name", name)]).unwrap(),
        amount: 1,
        only_begun: false,
        unit: None,
    };
    let command = Command::from(set);
    EncodedCommand::new(
        Envelope { space: SpaceNumber::DEFAULT, request_id: None, entropy: 0, command },
        LogVersion::NEWEST,
    )
    .unwrap()
}

/// A command with much work. It has no name.
fn large() -> EncodedCommand {
    let token = willow_core::queue::LeaseToken { revision: Revision(1), nonce: 1 };
    let items = vec![willow_core::queue::Delivered { item: Id::from_u128(1), token }; 1000];
    let ack = willow_core::queue::Ack { queue: limiter::Selector::Name("q".into()), items };
    let command = Command::from(ack);
    EncodedCommand::new(
        Envelope { space: SpaceNumber::DEFAULT, request_id: None, entropy: 0, command },
        LogVersion::NEWEST,
    )
    .unwrap()
}

fn push(batcher: &mut Batcher, name: &str) -> Result<AnswerReceiver, ProposeError> {
    push_from(batcher, 0, name)
}

fn push_from(batcher: &mut Batcher, connection: u64, name: &str) -> Result<AnswerReceiver, ProposeError> {
    push_command(batcher, connection, command(name))
}

fn push_command(
    batcher: &mut Batcher,
    connection: u64,
    command: EncodedCommand,
) -> Result<AnswerReceiver, ProposeError> {
    push_as(batcher, Caller::connection(0, connection), command)
}

fn push_as(batcher: &mut Batcher, caller: Caller, command: EncodedCommand) -> Result<AnswerReceiver, ProposeError> {
    let (answer, mut answered) = oneshot::channel();
    batcher.push(caller, command, AnswerSender::new(answer, Receipt::default())).notify();
    match answered.try_recv() {
        Ok(Err(error)) => Err(error),
        _ => Ok(answered),
    }
}

fn next_batch(batcher: &mut Batcher) -> Option<(BatchId, Proposal)> {
    let (batch_id, builder) = batcher.start_batch(|| 0)?;
    let proposal = builder.build(5).unwrap();
    batcher.attach_proposal(batch_id, &proposal).ok().map(|()| (batch_id, proposal))
}

/// The names of the commands. A command without a name, such as a report of a gone caller, is `-`.
fn names(proposal: &Proposal) -> Vec<String> {
    let batch = record::decode_batch(proposal.encoded()).unwrap();
    let name = |envelope: &Envelope| match &envelope.command {
        Command::Limit(limiter::Command::SetCounter(set)) => {
            let (_, name) = set.key_values.iter().next().unwrap();
            name.to_string().trim_matches('"').to_owned()
        }
        _ => "-".to_owned(),
    };
    batch.envelopes.iter().map(name).collect()
}

fn failure(answered: &mut AnswerReceiver) -> ProposeError {
    match answered.try_recv() {
        Ok(Err(error)) => error,
        other => panic!("{other:?}"),
    }
}

#[test]
fn batches_keep_the_order_and_the_limits() {
    let mut batcher = batcher(|config| {
        config.batch_commands = 2;
        config.batches_in_flight = 9;
    });
    let _callers: Vec<_> = ["a", "b", "c"].map(|id| push(&mut batcher, id).unwrap()).into();
    assert_eq!(batcher.waiting_commands(), 3);
    assert_eq!(names(&next_batch(&mut batcher).unwrap().1), ["a", "b"]);
    assert_eq!(names(&next_batch(&mut batcher).unwrap().1), ["c"]);
    assert!(next_batch(&mut batcher).is_none());
    assert_eq!(batcher.waiting_commands(), 0);
}

/// A wait of a worker that also waits in other partitions.
fn copy_of_wait() -> EncodedCommand {
    let dequeue = Dequeue {
        queue: limiter::Selector::Name("q".into()),
        query: Default::default(),
        order: Order::Oldest,
        tolerations: vec![],
        max_items: 1,
        lease_ms: None,
        wait_ms: 30_000,
        consumer: None,
        is_prefetch: false,
        batch: None,
        version: None,
    };
    let command = Command::from(dequeue).routed(Route { is_copy: true, ..Route::default() });
    let request_id = Some(Request::new(RequestId::new("copy").unwrap(), &command, CallId::first(1)));
    let envelope = Envelope { space: SpaceNumber::DEFAULT, request_id, entropy: 0, command };
    EncodedCommand::new(envelope, LogVersion::NEWEST).unwrap()
}

#[test]
fn only_the_copy_of_a_wait_is_left_out_if_its_caller_is_gone() {
    let mut batcher = batcher(|_| {});
    let _waits = push_command(&mut batcher, 0, copy_of_wait()).unwrap();
    drop(push_command(&mut batcher, 0, copy_of_wait()).unwrap());
    drop(push(&mut batcher, "a").unwrap());
    assert_eq!(names(&next_batch(&mut batcher).unwrap().1), ["-", "a"]);
    assert_eq!(batcher.waiting_commands(), 0);
}

#[test]
fn the_work_of_a_batch_is_limited_except_for_a_single_command() {
    let large = "x".repeat(4000);
    let mut batcher = batcher(|config| (config.batch_work, config.batches_in_flight) = (2, 9));
    let _callers: Vec<_> = ["a", "b", "c", &large, "d"].map(|id| push(&mut batcher, id).unwrap()).into();
    for expected in [&["a", "b"][..], &["c"], &[&large], &["d"]] {
        assert_eq!(names(&next_batch(&mut batcher).unwrap().1), expected);
    }
}

#[test]
fn failure_16_a_caller_passes_by_what_others_have_sent_before() {
    let mut batcher = batcher(|config| (config.batch_commands, config.batches_in_flight) = (3, 9));
    let counts: Vec<String> = (0..100).map(|n| n.to_string()).collect();
    let _busy_callers: Vec<_> = counts.iter().map(|name| push_from(&mut batcher, 1, name).unwrap()).collect();
    let _light: Vec<_> = [2, 3].map(|connection| push_from(&mut batcher, connection, "light").unwrap()).into();
    assert_eq!(names(&next_batch(&mut batcher).unwrap().1), ["0", "light", "light"]);
    assert_eq!(names(&next_batch(&mut batcher).unwrap().1), ["1", "2", "3"], "and the others still have their turn");
}

/// A user gets no more by opening more connections.
#[test]
fn failure_16_a_caller_passes_by_a_thousand_connections_of_another_caller() {
    let mut batcher = batcher(|config| (config.batch_commands, config.batches_in_flight) = (4, 99));
    let mut from = |user, connection, name: &str| {
        push_as(&mut batcher, Caller::connection(user, connection), command(name)).unwrap()
    };
    let _busy_callers: Vec<_> = (0..1000).map(|connection| from(1, connection, "busy")).collect();
    let _light: Vec<_> = ["a", "b", "c"].map(|name| from(2, 0, name)).into();
    assert_eq!(names(&next_batch(&mut batcher).unwrap().1), ["busy", "a", "busy", "b"]);
    assert_eq!(names(&next_batch(&mut batcher).unwrap().1), ["busy", "c", "busy", "busy"]);
}

/// Small calls from long ago must not delay a caller when others send large commands.
#[test]
fn failure_16_small_calls_made_long_ago_do_not_count() {
    let mut batcher = batcher(|config| config.batches_in_flight = usize::MAX);
    for _ in 0..10_000 {
        let _light = push_from(&mut batcher, 1, "light").unwrap();
        next_batch(&mut batcher).unwrap();
    }
    let _busy_callers: Vec<_> = (2..=64).map(|caller| push_command(&mut batcher, caller, large()).unwrap()).collect();
    assert_eq!(names(&next_batch(&mut batcher).unwrap().1), ["-"]);
    let _light = push_from(&mut batcher, 1, "light").unwrap();
    let turns = (0..64).position(|_| names(&next_batch(&mut batcher).unwrap().1) == ["light"]);
    assert!(turns.is_some_and(|turns| turns <= 2), "after {turns:?} large ones");
}

/// Each of these callers has its own turn. So with turns alone, all of them would go first.
#[test]
fn failure_16_a_small_call_passes_by_large_ones_of_many_callers() {
    let mut batcher = batcher(|config| config.batches_in_flight = usize::MAX);
    let _busy_callers: Vec<_> = (1..=64).map(|caller| push_command(&mut batcher, caller, large()).unwrap()).collect();
    // At the beginning, and when only a few of them are left.
    for large in [5, 50] {
        for _ in 0..large {
            assert_eq!(names(&next_batch(&mut batcher).unwrap().1), ["-"]);
        }
        let _light = push_from(&mut batcher, 99, "light").unwrap();
        assert_eq!(names(&next_batch(&mut batcher).unwrap().1), ["light"]);
    }
    // If small calls keep coming, the large ones also get their turn.
    let small = (100..).take_while(|caller| {
        let _light = push_from(&mut batcher, *caller, "light").unwrap();
        names(&next_batch(&mut batcher).unwrap().1) == ["light"]
    });
    let small = small.take(100_000).count();
    assert!((1..10_000).contains(&small), "a large one was served after {small} small ones");
}

#[test]
fn failure_16_a_small_call_waits_for_one_long_write_at_most() {
    let mut batcher = batcher(|config| config.batches_in_flight = 9);
    let megabytes = || {
        let data = vec![b'x'; 100_000].into();
        let items =
            vec![
                willow_core::queue::NewItem::new(KeyValues::user([("name", "large")]).unwrap(), data, "text/plain");
                20
            ];
        let command = willow_core::queue::Enqueue { queue: limiter::Selector::Name("q".into()), items };
        let envelope = Envelope { space: SpaceNumber::DEFAULT, request_id: None, entropy: 0, command: command.into() };
        EncodedCommand::new(envelope, LogVersion::NEWEST).unwrap()
    };
    let _busy_callers: Vec<_> =
        (1..=3).map(|caller| push_command(&mut batcher, caller, megabytes()).unwrap()).collect();
    let (first, _) = next_batch(&mut batcher).unwrap();
    assert!(next_batch(&mut batcher).is_none(), "the second waits until the first is written");
    let _light = push_from(&mut batcher, 99, "light").unwrap();
    assert_eq!(names(&next_batch(&mut batcher).unwrap().1), ["light"]);
    batcher.finish(first);
    assert_eq!(names(&next_batch(&mut batcher).unwrap().1), ["-"]);
}

#[test]
fn failure_16_a_full_queue_refuses_the_caller_that_fills_it() {
    let mut batcher = batcher(|config| config.queue_commands = 3);
    let mut busy_callers: Vec<_> = ["a", "b", "c"].map(|id| push_from(&mut batcher, 1, id).unwrap()).into();
    push_from(&mut batcher, 2, "light").expect("there is space for somebody else");
    assert!(matches!(failure(&mut busy_callers[2]), ProposeError::Overloaded { .. }));
    assert!(matches!(push_from(&mut batcher, 1, "d"), Err(ProposeError::Overloaded { .. })));
    assert_eq!(names(&next_batch(&mut batcher).unwrap().1), ["a", "light", "b"]);
}

/// If a caller is gone, this is reported to the batcher, which must not be locked then.
#[test]
fn a_gone_caller_can_be_reported_while_commands_fail() {
    let config = Config::new("unused");
    let clock = Arc::new(LogClock::new(Arc::clone(&config.clock)));
    let proposer = Arc::new(Proposer::new(&config, clock));
    let (answer, receiver) = oneshot::channel();
    let receipt = Receipt::new(gone_caller(1), Arc::clone(&proposer) as _);
    proposer.push(Caller::default(), command("a"), AnswerSender::new(answer, receipt));
    let _in_flight = proposer.next(|_| Capacity::Enough).now_or_never().expect("it is ready");
    drop(receiver);
    proposer.stop_leading(&ProposeError::OutcomeUnknown { reason: String::new() });
    assert_eq!(proposer.take_gone_callers().now_or_never().expect("it was reported"), [gone_caller(1)]);
}

#[test]
fn no_more_batches_are_in_flight_than_allowed() {
    let mut batcher = batcher(|config| {
        config.batch_commands = 1;
        config.batches_in_flight = 2;
    });
    let _callers: Vec<_> = ["a", "b", "c"].map(|id| push(&mut batcher, id).unwrap()).into();
    let (first, _) = next_batch(&mut batcher).unwrap();
    next_batch(&mut batcher).unwrap();
    assert!(next_batch(&mut batcher).is_none());
    batcher.finish(first);
    assert_eq!(names(&next_batch(&mut batcher).unwrap().1), ["c"]);
}

#[test]
fn a_full_batcher_refuses_commands_and_says_when_to_retry() {
    let mut batcher = batcher(|config| config.queue_commands = 2);
    let _callers: Vec<_> = ["a", "b"].map(|id| push(&mut batcher, id).unwrap()).into();
    let refused = push(&mut batcher, "c").unwrap_err();
    let ProposeError::Overloaded { retry_after } = refused else { panic!("{refused:?}") };
    assert!((RETRY_AFTER_MIN..=RETRY_AFTER_MAX).contains(&retry_after));
    next_batch(&mut batcher).unwrap();
    push(&mut batcher, "c").unwrap();
}

#[test]
fn the_bytes_are_limited_except_for_a_single_command() {
    let mut batcher = batcher(|config| config.queue_bytes = 1);
    let _caller = push(&mut batcher, "a").unwrap();
    assert!(matches!(push(&mut batcher, "b"), Err(ProposeError::Overloaded { .. })));
}

#[test]
fn gone_callers_are_always_accepted_and_come_first_in_a_batch() {
    let mut batcher = batcher(|config| {
        config.queue_commands = 1;
        config.batch_commands = 3;
    });
    let _caller = push(&mut batcher, "a").unwrap();
    for call in 0..4 {
        batcher.push_gone_caller(gone_caller(call));
    }
    assert_eq!(names(&next_batch(&mut batcher).unwrap().1), ["-", "-", "a"]);
    assert_eq!(names(&next_batch(&mut batcher).unwrap().1), ["-", "-"]);
    assert_eq!(batcher.waiting_commands(), 0);
}

#[test]
fn a_tick_is_an_empty_batch_unless_there_is_another() {
    let mut batcher = batcher(|config| config.batches_in_flight = 9);
    batcher.request_tick();
    assert!(names(&next_batch(&mut batcher).unwrap().1).is_empty());
    assert!(next_batch(&mut batcher).is_none());
    batcher.request_tick();
    let _caller = push(&mut batcher, "a").unwrap();
    assert_eq!(names(&next_batch(&mut batcher).unwrap().1), ["a"]);
    assert!(next_batch(&mut batcher).is_none());
}

#[test]
fn a_stall_distinguishes_commands_without_effect_from_unknown_outcomes() {
    let mut batcher = batcher(|config| {
        config.batch_commands = 1;
        config.batches_in_flight = 1;
    });
    let mut in_flight = push(&mut batcher, "a").unwrap();
    let mut batcherd = push(&mut batcher, "b").unwrap();
    let (batch_id, _proposal) = next_batch(&mut batcher).unwrap();
    let refusal = ProposeError::Unavailable(Unavailable::DiskFull);
    let unknown = ProposeError::OutcomeUnknown { reason: "disk".to_owned() };
    batcher.stall(refusal.clone(), &unknown).notify();
    assert_eq!(failure(&mut in_flight), unknown);
    assert_eq!(failure(&mut batcherd), refusal);
    assert_eq!(push(&mut batcher, "c").unwrap_err(), refusal);
    // Gone callers are still accepted, but nothing is proposed.
    batcher.push_gone_caller(gone_caller(1));
    batcher.finish(batch_id);
    assert!(next_batch(&mut batcher).is_none());
    batcher.resume();
    assert_eq!(names(&next_batch(&mut batcher).unwrap().1), ["-"]);
    assert!(push(&mut batcher, "d").is_ok());
}

/// Otherwise, operators could not free space.
#[test]
fn failure_49_a_full_disk_takes_what_frees_space() {
    let mut batcher = batcher(|_| {});
    let mut adds = push(&mut batcher, "a").unwrap();
    let _frees = push_command(&mut batcher, 0, large()).unwrap();
    batcher.request_tick();
    let refusal = ProposeError::Unavailable(Unavailable::DiskFull);
    batcher.limit(Capacity::Freeing, refusal.clone()).notify();
    assert_eq!(failure(&mut adds), refusal);
    assert_eq!(push(&mut batcher, "b").unwrap_err(), refusal);
    let (batch_id, builder) = batcher.start_batch(|| 0).unwrap();
    assert_eq!(builder.needs(), Capacity::Freeing);
    assert_eq!(names(&builder.build(5).unwrap()).len(), 1);
    assert_eq!(batcher.give_up(batch_id), refusal);
    batcher.request_tick();
    assert!(!batcher.is_ready(), "time alone is not worth the space");
    batcher.resume();
    assert!(batcher.is_ready() && push(&mut batcher, "c").is_ok());
    // Without capacity on most nodes, nothing could be committed.
    batcher.limit_cluster(Capacity::Upkeep).notify();
    assert_eq!(push(&mut batcher, "d").unwrap_err(), refusal);
    batcher.limit_cluster(Capacity::Enough).notify();
    assert!(push(&mut batcher, "e").is_ok());
}

#[test]
fn a_batch_is_not_proposed_if_the_log_stalls_meanwhile() {
    let mut batcher = batcher(|_| {});
    let mut caller = push(&mut batcher, "a").unwrap();
    let (batch_id, builder) = batcher.start_batch(|| 0).unwrap();
    let refusal = ProposeError::Unavailable(Unavailable::DiskFull);
    batcher.stall(refusal.clone(), &ProposeError::OutcomeUnknown { reason: String::new() }).notify();
    let proposal = builder.build(5).unwrap();
    assert_eq!(batcher.attach_proposal(batch_id, &proposal), Err(refusal.clone()));
    proposal.fail(&refusal);
    assert_eq!(failure(&mut caller), refusal);
    assert!(batcher.is_idle());
}

#[test]
fn commands_from_before_a_refusal_are_still_proposed() {
    let mut batcher = batcher(|_| {});
    let _caller = push(&mut batcher, "a").unwrap();
    batcher.refuse_commands(ProposeError::ShuttingDown);
    assert_eq!(push(&mut batcher, "b").unwrap_err(), ProposeError::ShuttingDown);
    let (batch_id, proposal) = next_batch(&mut batcher).unwrap();
    assert_eq!(names(&proposal), ["a"]);
    assert!(!batcher.is_idle());
    batcher.finish(batch_id);
    assert!(batcher.is_idle());
}

/// The next leader needs the report, because it is unknown whether the entry will be in the log.
#[test]
fn gone_callers_are_reported_to_the_next_leader() {
    let mut batcher = batcher(|_| {});
    batcher.push_gone_caller(gone_caller(1));
    let _in_flight = next_batch(&mut batcher).unwrap();
    batcher.push_gone_caller(gone_caller(2));
    batcher.stop_leading(&ProposeError::OutcomeUnknown { reason: String::new() }).notify();
    let calls: Vec<CallId> = batcher.take_gone_callers().into_iter().map(|gone| gone.gone.call).collect();
    assert_eq!(calls, [2, 1].map(CallId::first));
}

/// Otherwise, a node that has lost its leadership without knowing it would propose the reports again and again.
#[test]
fn gone_callers_of_a_failed_batch_are_only_resent_with_another_batch() {
    let mut batcher = batcher(|_| {});
    batcher.push_gone_caller(gone_caller(1));
    let (batch_id, _proposal) = next_batch(&mut batcher).unwrap();
    batcher.resend_gone_callers(batch_id);
    batcher.finish(batch_id);
    assert!(next_batch(&mut batcher).is_none());
    batcher.request_tick();
    assert_eq!(names(&next_batch(&mut batcher).unwrap().1), ["-"]);
}

/// A thread that is alone proposes its batch itself. If others are on their way, the proposing task collects them.
#[test]
fn only_a_lone_thread_claims_a_batch() {
    let (here, other) = (thread::current().id(), thread::spawn(|| {}).thread().id());
    let mut batcher = batcher(|config| config.batches_in_flight = 2);
    let _first = push(&mut batcher, "first").unwrap();
    assert!(batcher.claim(here));
    let _joins = push(&mut batcher, "joins").unwrap();
    assert!(!batcher.claim(here) && !batcher.is_ready(), "both commands are claimed");
    let _second = push(&mut batcher, "second").unwrap();
    assert!(!batcher.claim(other));
    assert!(batcher.is_ready(), "the proposing task can take them all");
    batcher.end_claim();
    let (id, _builder) = batcher.start_batch(|| 0).unwrap();
    assert_eq!(batcher.waiting_commands(), 0);

    let _third = push(&mut batcher, "third").unwrap();
    assert!(!batcher.claim(here), "a batch is in flight");
    assert!(batcher.is_ready());
    batcher.finish(id);
    let _fourth = push(&mut batcher, "fourth").unwrap();
    assert!(!batcher.claim(here), "another command waits");
    assert!(batcher.is_ready());
}

#[tokio::test]
async fn a_caller_that_goes_away_leaves_its_batch_to_the_proposing_task() {
    let config = Config::new("unused");
    let clock = Arc::new(LogClock::new(Arc::clone(&config.clock)));
    let proposer = Arc::new(Proposer::new(&config, clock));
    let (answer, _answered) = oneshot::channel();
    let claimed = proposer.push(Caller::default(), command("a"), AnswerSender::new(answer, Receipt::default()));
    assert!(proposer.next(|_| Capacity::Enough).now_or_never().is_none(), "its caller proposes it");
    drop(claimed.expect("nothing else is on its way"));
    let (_id, proposal) = proposer.next(|_| Capacity::Enough).await;
    assert_eq!(record::decode_batch(proposal.encoded()).unwrap().envelopes.len(), 1);
}

#[test]
fn a_claim_ends_with_too_much_work() {
    let mut batcher = batcher(|_| {});
    for work in 1..=CLAIMED_WORK + 1 {
        assert!(!batcher.is_ready());
        let _caller = push(&mut batcher, "a").unwrap();
        assert_eq!(batcher.claim(thread::current().id()), work == 1);
    }
    assert!(batcher.is_ready());
}

#[test]
fn a_second_batch_starts_early_only_for_enough_work() {
    let mut batcher = batcher(|config| config.early_batch_work = 2);
    let add = |batcher: &mut Batcher| {
        let _caller = push(batcher, "a").unwrap();
        batcher.start_batch(|| 0).map(|(id, _)| id)
    };
    let first = add(&mut batcher).expect("nothing is in flight");
    assert_eq!(add(&mut batcher), None);
    let second = add(&mut batcher).expect("now there are two");
    batcher.finish(first);
    assert_eq!(add(&mut batcher), None);
    batcher.finish(second);
    assert!(batcher.is_ready(), "little work waits only for the batches in flight");
}

#[test]
fn callers_take_turns_only_if_their_commands_do_not_fit_into_one_batch() {
    for (batch_commands, first_batch) in [(3, vec!["a1", "a2", "b1"]), (2, vec!["a1", "b1"])] {
        let mut batcher = batcher(|config| config.batch_commands = batch_commands);
        let _callers = [(1, "a1"), (1, "a2"), (2, "b1")].map(|(caller, name)| push_from(&mut batcher, caller, name));
        assert_eq!(names(&next_batch(&mut batcher).unwrap().1), first_batch);
    }
}
