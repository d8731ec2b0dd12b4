use willow_model::Revision;

use super::*;
use crate::{
    Batch, Command, Envelope, LogVersion, Machine, Refusal, SpaceNumber,
    command::machine::AddSpace,
    locker::{CreateSession, EndSession},
    machine::{self},
    queue,
    types::{lock::SessionId, outcome::Advanced},
};

const NEWEST: LogVersion = LogVersion::NEWEST;
const DAY_MS: u64 = 24 * 60 * 60 * 1000;
const LOST: CallId = CallId { call: 1, attempt: 0 };
const NEXT: CallId = CallId { call: 2, attempt: 0 };

/// A request with the id `text`. Another `command` with the same id is another request.
fn request(text: &str, command: u64, call: CallId) -> Request {
    let command = EndSession { session: SessionId(command.into()) };
    Request::new(RequestId::new(text).unwrap(), &command.into(), call)
}

fn first(text: &str) -> Request {
    request(text, 1, LOST)
}

fn done() -> RequestStatus {
    RequestStatus::Answered(RecordedAnswer::Whole(Box::new(Outcome::Done)))
}

fn gone(request: &Request) -> CallerGone {
    CallerGone { request: request.id, call: request.call.whole(), for_good: false }
}

#[test]
fn a_repeat_gets_the_answer_and_another_command_is_told_apart() {
    let mut dedup = Dedup::default();
    assert_eq!(dedup.status(&first("a"), NEWEST), RequestStatus::New);
    dedup.record(&first("a"), &Outcome::Done, 0, NEWEST);
    assert_eq!(dedup.status(&first("a"), NEWEST), done());
    assert_eq!(dedup.status(&request("a", 2, LOST), NEWEST), RequestStatus::IdReused);
    assert_eq!(dedup.status(&first("b"), NEWEST), RequestStatus::New);
}

#[test]
fn an_answer_is_kept_for_its_time_and_no_longer() {
    let mut dedup = Dedup::default();
    dedup.record(&first("a"), &Outcome::Done, 1000, NEWEST);
    let unnamed = Request::unnamed(7, LOST, None);
    dedup.record(&unnamed, &Outcome::Done, 1000, NEWEST);
    dedup.expire(1000 + limits::UNNAMED_RETENTION_MS, limits::REQUESTS_FORGOTTEN);
    assert_eq!(dedup.status(&unnamed, NEWEST), RequestStatus::New, "only a node could repeat it");
    dedup.expire(1000 + limits::REQUEST_ID_RETENTION_MS - 1, limits::REQUESTS_FORGOTTEN);
    assert_eq!(dedup.status(&first("a"), NEWEST), done());
    dedup.expire(1000 + limits::REQUEST_ID_RETENTION_MS, limits::REQUESTS_FORGOTTEN);
    assert_eq!(dedup.status(&first("a"), NEWEST), RequestStatus::New);
    assert_eq!((dedup.all_bytes, dedup.bytes.len(), dedup.expiry.len(), dedup.of_client.len()), (0, 0, 0, 0));
}

#[test]
fn forgetting_is_bounded_per_apply_and_goes_on_in_the_next() {
    let mut dedup = Dedup::default();
    for number in 0..=limits::REQUESTS_FORGOTTEN {
        dedup.record(&first(&number.to_string()), &Outcome::Done, 0, NEWEST);
    }
    dedup.expire(DAY_MS, limits::REQUESTS_FORGOTTEN);
    assert_eq!(dedup.records.len(), 1);
    dedup.expire(DAY_MS, limits::REQUESTS_FORGOTTEN);
    assert!(dedup.records.is_empty());
}

/// A client that sends very many requests only displaces its own. Without access control, this is true even if there are
/// several such clients.
#[test]
fn bytes_are_bounded_for_each_client_and_in_all() {
    let mut dedup = Dedup::default();
    let of = |client: &str, number: usize| {
        let id = RequestId::of(Some(client), &number.to_string()).unwrap();
        Request { id, ..first("a") }
    };
    let quiet = of("quiet", 0);
    dedup.record(&quiet, &Outcome::Done, 0, NEWEST);
    let count = limits::REQUEST_BYTES / limits::REQUEST_COST;
    for number in 0..count {
        dedup.record(&of("loud", number), &Outcome::Done, 1, NEWEST);
    }
    assert_eq!(dedup.status(&quiet, NEWEST), done());
    assert_eq!(dedup.status(&of("loud", 0), NEWEST), RequestStatus::New);
    assert_eq!(dedup.status(&of("loud", count - 1), NEWEST), done());
    assert!(dedup.bytes[&of("loud", 0).id.client] <= limits::REQUEST_BYTES_PER_CLIENT);
    for number in 0..count {
        dedup.record(&of("louder", number), &Outcome::Done, 2, NEWEST);
    }
    assert!(dedup.all_bytes <= limits::REQUEST_BYTES);
    assert_eq!(dedup.status(&quiet, NEWEST), done());
    // If no identity has much, the oldest of all leave first.
    for number in 0..2 * count {
        dedup.record(&of(&format!("one of many {number}"), 0), &Outcome::Done, 3, NEWEST);
    }
    assert_eq!(dedup.status(&quiet, NEWEST), RequestStatus::New);
    assert_eq!(dedup.status(&of(&format!("one of many {}", count + 100), 0), NEWEST), done());
}

/// Version 1 does not know identities.
#[test]
fn in_version_1_the_oldest_answers_leave_first() {
    let mut dedup = Dedup::default();
    dedup.record(&first("quiet"), &Outcome::Done, 0, LogVersion::FIRST);
    for number in 0..2 * limits::REQUEST_BYTES / limits::REQUEST_COST {
        let id = RequestId::of(Some(if number % 2 == 0 { "loud" } else { "louder" }), &number.to_string()).unwrap();
        dedup.record(&Request { id, ..first("a") }, &Outcome::Done, 1, LogVersion::FIRST);
    }
    assert_eq!(dedup.status(&first("quiet"), NEWEST), RequestStatus::New);
}

#[test]
fn a_wait_is_found_again_until_it_ends_and_then_its_answer() {
    let mut dedup = Dedup::default();
    dedup.record(&first("a"), &Outcome::Waiting(WaiterId(7)), 0, NEWEST);
    assert_eq!(dedup.status(&first("a"), NEWEST), RequestStatus::Waiting(WaiterId(7)));
    dedup.resolve(WaiterId(8), &Ok(Outcome::Done), 5000, NEWEST);
    dedup.resolve(WaiterId(7), &Ok(Outcome::Done), 5000, NEWEST);
    assert_eq!(dedup.status(&first("a"), NEWEST), done());
    // The time counts from the answer, not from the request.
    dedup.expire(limits::REQUEST_ID_RETENTION_MS, limits::REQUESTS_FORGOTTEN);
    assert_eq!(dedup.status(&first("a"), NEWEST), done());
    assert!(dedup.waiting.is_empty());
}

#[test]
fn a_wait_that_was_refused_or_took_nothing_may_be_tried_afresh() {
    let mut dedup = Dedup::default();
    for reply in [Err(Refusal::WaitCancelled), Ok(Outcome::Queue(queue::Outcome::Dequeued(vec![])))] {
        dedup.record(&first("a"), &Outcome::Waiting(WaiterId(7)), 0, NEWEST);
        dedup.resolve(WaiterId(7), &reply, 10, NEWEST);
        assert_eq!(dedup.status(&first("a"), NEWEST), RequestStatus::New);
        assert!(dedup.expiry.is_empty() && dedup.waiting.is_empty());
    }
}

#[test]
fn only_the_last_call_leaves_something_behind() {
    let mut dedup = Dedup::default();
    dedup.record(&first("a"), &Outcome::Done, 0, NEWEST);
    let again = request("a", 1, NEXT);
    dedup.status(&again, NEWEST);
    assert_eq!(dedup.call_gone(&gone(&first("a"))), None, "the other has heard of it");
    assert_eq!(dedup.call_gone(&gone(&first("a"))), None, "said twice");
    assert_eq!(
        dedup.call_gone(&gone(&again)),
        Some(LeftBehind::Answer(RecordedAnswer::Whole(Box::new(Outcome::Done))))
    );
}

#[test]
fn a_report_about_an_attempt_does_not_affect_the_next_one() {
    let mut dedup = Dedup::default();
    dedup.record(&first("a"), &Outcome::Waiting(WaiterId(7)), 0, NEWEST);
    dedup.status(&request("a", 1, LOST.again()), NEWEST);
    assert_eq!(dedup.call_gone(&CallerGone { call: LOST, ..gone(&first("a")) }), None);
    assert_eq!(dedup.call_gone(&gone(&first("a"))), Some(LeftBehind::Wait(WaiterId(7))));
}

#[test]
fn a_cancelled_request_is_refused_also_if_it_comes_only_then() {
    let mut dedup = Dedup::default();
    assert_eq!(dedup.left_behind(&first("a").id), None);
    dedup.cancel(first("a").id, 0, NEWEST);
    assert_eq!(dedup.status(&first("a"), NEWEST), RequestStatus::Cancelled);
    dedup.record(&first("b"), &Outcome::Waiting(WaiterId(7)), 0, NEWEST);
    assert_eq!(dedup.left_behind(&first("b").id), Some(LeftBehind::Wait(WaiterId(7))));
    dedup.cancel(first("b").id, 0, NEWEST);
    assert_eq!(dedup.status(&first("b"), NEWEST), RequestStatus::Cancelled);
    assert!(dedup.waiting.is_empty());
}

#[test]
fn derived_data_can_be_rebuilt() {
    let mut dedup = Dedup::default();
    dedup.record(&first("a"), &Outcome::Waiting(WaiterId(7)), 0, NEWEST);
    dedup.record(&first("b"), &Outcome::Cursor(Advanced::default()), 0, NEWEST);
    dedup.cancel(first("c").id, 0, NEWEST);
    let mut restored = Dedup { records: std::mem::take(&mut dedup.records), ..Dedup::default() };
    restored.rebuild();
    assert_eq!((restored.expiry, restored.waiting), (dedup.expiry, dedup.waiting));
    assert_eq!((restored.of_client, restored.bytes), (dedup.of_client, dedup.bytes));
    assert_eq!((restored.capacity, restored.all_bytes), (dedup.capacity, dedup.all_bytes));
}

/// A batch of 1000 takes only a few kilobytes, and is restored correctly.
#[test]
fn failure_20_batches_are_remembered_compactly() {
    let new = |job: &str| {
        let key_values = willow_model::KeyValues::user([("job", job)]).unwrap();
        queue::NewItem::new(key_values, queue::Data::default(), "")
    };
    let items: Vec<queue::NewItem> = (0..1000).map(|number| new(if number % 2 == 0 { "a" } else { "b" })).collect();
    let command = queue::Enqueue { queue: crate::limiter::Selector::Name("q".into()), items };
    let queue = crate::ids::id_of(&command.queue);
    let answer = |(number, item): (u64, &queue::NewItem)| {
        let channel = willow_model::Id::derive(willow_model::Kind::Channel, Some(queue), item.key_values.as_bytes());
        let revision = Revision(1_000_000 + number);
        let how = if number < 500 { queue::How::Created } else { queue::How::Updated };
        let created = if number < 500 { revision } else { Revision(7) };
        match number {
            100 => Err(queue::Error::Draining),
            _ => Ok(queue::Enqueued {
                waits_for: (number == 200).then_some(3),
                unknown_after: (number == 200).then(|| [1].into()),
                ..queue::Enqueued::new(queue::item_id(channel, created, None, 0), channel, revision, how)
            }),
        }
    };
    let answers: Vec<_> = (0..).zip(&command.items).map(answer).collect();
    let bytes = RecordedAnswer::of(&Outcome::Queue(queue::Outcome::Enqueued(answers.clone())), NEWEST).encode(NEWEST);
    // In half of the updates, the item differs from the one before.
    assert!(bytes.len() < 12_000, "{} bytes", bytes.len());
    let RecordedAnswer::Enqueued(recorded) = RecordedAnswer::decode(&bytes) else { panic!("another answer") };
    assert_eq!(enqueued(recorded, &command, None), answers);

    let acks: Vec<_> =
        (0..1000).map(|number| if number == 7 { Err(queue::Error::NoSuchItem) } else { Ok(()) }).collect();
    let bytes = RecordedAnswer::of(&Outcome::Queue(queue::Outcome::Acked(acks.clone())), NEWEST).encode(NEWEST);
    assert!(bytes.len() < 10, "{} bytes", bytes.len());
    let RecordedAnswer::Acked(recorded) = RecordedAnswer::decode(&bytes) else { panic!("another answer") };
    assert_eq!(recorded.list(), acks);
}

/// Adds a space, and creates sessions in it until their requests need that many bytes.
fn space_with_requests(machine: &mut Machine, number: u64, bytes: usize) {
    let space = SpaceNumber(number);
    let add = machine::Command::AddSpace(AddSpace { space, name: number.to_string().into(), after: Revision(0) });
    let mut entropy = 0;
    let mut apply = |machine: &mut Machine, request_id, command: Command| {
        entropy += 1 << 64;
        let envelope = Envelope { space, request_id, entropy, command };
        machine.apply(Batch { time_ms: DAY_MS, envelopes: vec![envelope] }).replies.pop().unwrap().unwrap();
    };
    apply(machine, None, add.into());
    for n in 0..bytes / limits::REQUEST_COST {
        let create = Command::from(CreateSession { ttl_ms: 1000, owner: None });
        apply(machine, Some(Request::new(RequestId::new(&n.to_string()).unwrap(), &create, LOST)), create);
    }
}

/// No client uses the space any more, so nothing but its own deadlines makes it forget.
#[test]
fn an_idle_space_forgets_its_requests() {
    let mut machine = Machine::new(LogVersion::NEWEST);
    space_with_requests(&mut machine, 1, 10 * limits::REQUEST_COST);
    let records = |machine: &Machine| machine.space(SpaceNumber(1)).unwrap().dedup.records.len();
    assert_eq!(records(&machine), 10);
    while let Some(time_ms) = machine.next_deadline_ms() {
        machine.apply(Batch { time_ms, envelopes: vec![] });
    }
    assert_eq!(records(&machine), 0);
}

#[test]
fn bytes_are_bounded_for_all_spaces_together_and_the_largest_one_pays() {
    let mut machine = Machine::new(LogVersion::NEWEST);
    let (small, large) = (limits::REQUEST_BYTES / 10, limits::REQUEST_BYTES / 2);
    for (number, bytes) in [(1, small), (2, large), (3, large)] {
        space_with_requests(&mut machine, number, bytes);
    }
    let of = |machine: &Machine, number| machine.space(SpaceNumber(number)).unwrap().dedup.bytes();
    let bytes = [1, 2, 3].map(|number| of(&machine, number));
    assert!(bytes[0] >= small && bytes[1].abs_diff(bytes[2]) <= 2 * limits::REQUEST_BYTES_FREED, "{bytes:?}");
    assert!(bytes.iter().sum::<usize>() <= limits::REQUEST_BYTES, "{bytes:?}");
    // What is derived stays right if a space leaves.
    machine.take_out(SpaceNumber(2));
    assert_eq!(machine.shared.request_bytes, of(&machine, 1) + of(&machine, 3));
}

/// A caller that waits long comes back again and again. If only the first calls counted, the caller would soon be taken for gone.
#[test]
fn the_newest_calls_of_a_request_are_known() {
    let mut dedup = Dedup::default();
    let calls = limits::CALLS_PER_REQUEST as u64 + 5;
    let call = |number: u64| CallId { call: number, attempt: 0 };
    dedup.record(&request("a", 1, call(0)), &Outcome::Waiting(WaiterId(7)), 0, NEWEST);
    for number in 1..=calls {
        assert_eq!(dedup.status(&request("a", 1, call(number)), NEWEST), RequestStatus::Waiting(WaiterId(7)));
    }
    for number in 0..calls {
        assert_eq!(dedup.call_gone(&gone(&request("a", 1, call(number)))), None, "a later call still waits");
    }
    assert_eq!(dedup.call_gone(&gone(&request("a", 1, call(calls)))), Some(LeftBehind::Wait(WaiterId(7))));
}
