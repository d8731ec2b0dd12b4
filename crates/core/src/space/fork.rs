//! Turns the copy of a space into the space of one of its queues. This takes no longer for a large queue than for a small one.
//!
//! What stays is the same as in [`crate::queue::QueueCopy`] and [`crate::limiter::RuleCopy`]. Other queues and their rules are deleted
//! as by commands, so large ones disappear in steps.

use std::mem::take;

use crate::{Space, ids::queue_id, limits};

impl Space {
    pub(crate) fn keep_only_queue(&mut self, name: &str) {
        // First, so that nobody is granted what the next steps free.
        loop {
            self.cx.work.allow(limits::JOB_ROWS);
            if self.new_leader() {
                break;
            }
        }
        self.cx.work.allow(limits::COMMAND_ROWS);
        let queue = queue_id(name);
        let waits: Vec<_> = self.cx.callers.away.iter().map(|(_, away)| away.waiter).collect();
        for waiter in waits {
            if !self.queues.is_consumer_of(waiter, queue) {
                self.end_wait(waiter);
                self.follow_up();
            }
        }
        take(&mut self.locker).discard(&mut self.cx);
        self.apps.keep_only_apps_of(name, &mut self.cx);
        self.queues.delete_groups(&mut self.cx);
        self.queues.delete_all_but(queue, &mut self.limiter, &mut self.cx);
        self.follow_up();
        self.limiter.keep_only_limits_of(name, &mut self.cx);
        self.follow_up();

        self.cursors.rows.retain(|cursor| cursor.is_within(queue));
        self.cursors.rebuild();
        self.journal.retain(|entry| entry.queue() == Some(queue));
        // Only `default` has these.
        (self.fences, self.moved_spaces) = Default::default();
    }
}
