//! The registry of the operations on apps and workers. The log knows each by its position, so new ones go at the end.

use willow_model::Key;

use super::{
    apply::{ApplyDeclaration, DeleteApp, ResetApp},
    plan::World,
    state::Apps,
    workers::{RegisterWorker, UnregisterWorker},
};
use crate::{Context, limiter::Limiter, queue::Queues};

operations! {
    /// Commands on apps and workers.
    App, Apps::apply(apps, queues: Queues, limiter: Limiter, key: Option<Key>, cx: Context);

    /// Stores a declaration.
    ApplyDeclaration(it) => it.apply(apps, World::new(queues, limiter, key.as_ref(), cx), cx),
        Declared = Outcome::Declared(declared) => *declared;
    /// Registers a worker, or renews its lease.
    RegisterWorker(it) => it.apply(apps, World::new(queues, limiter, key.as_ref(), cx), cx),
        Option<Declared> = outcome => if let Outcome::Declared(declared) = outcome { Some(*declared) } else { None };
    /// Ends the lease of a worker.
    UnregisterWorker(it) => it.apply(apps, World::new(queues, limiter, key.as_ref(), cx), cx),
        Option<Declared> = outcome => if let Outcome::Declared(declared) = outcome { Some(*declared) } else { None };
    /// Drops the changes of operators.
    ResetApp(it) => it.apply(apps, World::new(queues, limiter, key.as_ref(), cx), cx),
        Declared = Outcome::Declared(declared) => *declared;
    /// Deletes an app with its rules and schedules.
    DeleteApp(it) => it.apply(apps, World::new(queues, limiter, key.as_ref(), cx), cx),
        Declared = Outcome::Declared(declared) => *declared;
}
