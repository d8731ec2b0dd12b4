//! What keeps work from running.

use willow_api::{
    QueryInput,
    cause::{Cause, CauseKind, QueueOfCause},
};
use willow_core::queue as core;

use super::{limiter::bucket, lock::lock, queue::taint_out};

pub(crate) fn cause(cause: core::Cause) -> Cause {
    let queues = cause.queues.into_iter().map(|(queue, waiting)| QueueOfCause { queue: queue.into(), waiting });
    let nothing = Cause {
        kind: CauseKind::EarlierItem,
        waiting: cause.waiting,
        queues: queues.collect(),
        limit: None,
        holders: Vec::new(),
        lock: None,
        query: None,
        taints: Vec::new(),
        in_flight: None,
        consumers_waiting: None,
    };
    match cause.kind {
        core::CauseKind::Limit(view) => Cause { kind: CauseKind::Limit, limit: Some(bucket(view)), ..nothing },
        core::CauseKind::Lock(view) => Cause { kind: CauseKind::Lock, lock: Some(lock(view)), ..nothing },
        core::CauseKind::Pause(query) => {
            Cause { kind: CauseKind::Pause, query: query.map(QueryInput::from), ..nothing }
        }
        core::CauseKind::Taints(taints) => {
            Cause { kind: CauseKind::Taints, taints: taints.into_iter().map(taint_out).collect(), ..nothing }
        }
        core::CauseKind::EarlierItem => nothing,
        core::CauseKind::NoWorker { in_flight, consumers_waiting } => Cause {
            kind: CauseKind::NoWorker,
            in_flight: Some(in_flight),
            consumers_waiting: Some(consumers_waiting),
            ..nothing
        },
    }
}
