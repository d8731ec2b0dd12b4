//! The commands of operators, one per file: settings of queues, channels and schedules, and actions on many items.

pub(super) mod cancel;
pub(super) mod change_item;
pub(super) mod configure_queue;
pub(super) mod create_queue;
pub(super) mod dead_letters;
pub(super) mod delete_channel;
pub(super) mod delete_queue;
pub(super) mod delete_schedule;
pub(super) mod options;
pub(crate) mod patch_metadata;
pub(super) mod patch_queue;
pub(crate) mod pause;
pub(super) mod pause_schedule;
pub(super) mod prepare_channel;
pub(super) mod purge;
pub(super) mod purge_dead_letters;
pub(super) mod purge_progress;
pub(super) mod redrive;
pub(super) mod reschedule;
pub(super) mod resume;
pub(super) mod return_dead_letter;
pub(super) mod set_schedule;
pub(super) mod taint_channels;
pub(super) mod update_queue;
