//! Apps declare queues, tasks, limits and schedules, and their workers register under a lease.
//!
//! ```text
//!  apply, register, a lease ends ──► which versions are in force ──► desired ──► plan ──► ordinary commands
//!                                    (`state`)                       state       the difference to what exists
//! ```
//! The space executes a plan like the commands of clients, in the same entry. So the journal and partitions need nothing new. What an
//! entry has no time for, or what a transfer holds up, is planned again by a timer. A plan depends only on the state, so it can
//! always be repeated. See docs/adr/0037-the-machine-reconciles-declarations.md.

mod admission;
mod apply;
mod authority;
mod command;
mod declaration;
mod desired;
mod lineage;
mod plan;
mod reads;
mod renamed_limits;
mod shape;
mod state;
mod workers;

pub use crate::types::app::{DeclarationChange, DeclarationProblem, Declared, Error, Outcome};
pub use apply::{ApplyDeclaration, DeleteApp, ResetApp};
pub use authority::{Authority, Rights};
pub use command::Command;
pub use declaration::{AppDeclaration, DeclaredLimit, DeclaredQueue, DeclaredSchedule, DeclaredTask, TaskName};
pub(crate) use plan::{Step, World};
pub use reads::{
    AppView, AppsView, GetAppSource, GetApps, GetWorkerAdvice, GetWorkers, IsReconciled, PlanDeclaration, VersionView,
    WorkerView, WorkersView,
};
pub(crate) use state::Apps;
pub use state::TaskAdvice;
pub use workers::{RegisterWorker, UnregisterWorker};
