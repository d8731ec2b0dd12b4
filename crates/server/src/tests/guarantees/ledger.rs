//! What producers, workers and operators know of their jobs, and whether a delivery or a record agrees with it.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{
    lines::{self, Checks},
    run::{DAY_MS, TENANTS, number, text},
};

/// Each version of the app allows a tenant one job of each of these tasks at a time.
pub(super) const DECLARED_TASKS: [&str; 2] = ["build", "bill"];
/// And so many starts of `bill` in a day.
pub(super) const BUDGET: u64 = 3;
/// An operator's budget for the last tenant.
pub(super) const OVERRIDE: u64 = 5;
/// A rule allows a tenant so many `plain` jobs at a time.
pub(super) const SLOTS: usize = 2;
/// The maximum runtime of `plain` jobs, which is shorter than their lease.
pub(super) const RUNTIME_MS: u64 = DAY_MS / 2;
/// The task of failure handlers.
pub(super) const HANDLER: &str = "mourn";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Fate {
    #[default]
    Open,
    Done,
    Dead,
    /// Cancelled, purged or superseded.
    Removed,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Job {
    pub(super) id: String,
    pub(super) queue: &'static str,
    /// As it was enqueued. Its data is a number that grows from job to job.
    pub(super) item: Value,
    pub(super) fate: Fate,
    /// It may have ended without a client seeing it: with a dependency, its group or a newer version.
    pub(super) is_uncertain: bool,
    pub(super) after: Vec<String>,
    /// The token, while it runs.
    pub(super) lease: Option<Value>,
    pub(super) old_lease: Option<Value>,
    pub(super) failures: u64,
    pub(super) deaths: usize,
    pub(super) is_handler_due: bool,
}

impl Job {
    pub(super) fn keys(&self) -> &Value {
        &self.item["key_values"]
    }

    pub(super) fn task(&self) -> &str {
        text(&self.keys()["task"])
    }

    fn has_handler(&self) -> bool {
        self.item["on_failure"].is_object()
    }

    /// Its attempt has ended with this status.
    pub(super) fn settle(&mut self, status: &str) {
        self.old_lease = self.lease.take();
        match status {
            "done" => self.fate = Fate::Done,
            "retry" => self.failures += 1,
            "dead_letter" => {
                (self.fate, self.deaths, self.is_handler_due) = (Fate::Dead, self.deaths + 1, self.has_handler())
            }
            "superseded" | "cancelled" if self.is_uncertain => self.fate = Fate::Removed,
            _ => {}
        }
    }

    pub(super) const fn reopen(&mut self) {
        (self.fate, self.failures, self.is_handler_due) = (Fate::Open, 0, false);
    }
}

#[derive(Default)]
pub(super) struct Ledger {
    /// In the order of their enqueues.
    pub(super) jobs: Vec<Job>,
    /// The starts of `bill`, by tenant.
    starts: BTreeMap<String, u64>,
    /// The data that each updatable channel has delivered last.
    versions: BTreeMap<String, u64>,
    /// The tenants with a refund.
    declined: BTreeSet<String>,
}

impl Ledger {
    pub(super) fn position(&self, id: &str) -> usize {
        let at = self.jobs.iter().position(|job| job.id == id);
        at.unwrap_or_else(|| panic!("{}: nobody has enqueued {id}", lines::ONE_RECORD))
    }

    pub(super) fn add(&mut self, queue: &'static str, item: Value, reply: &Value) -> &mut Job {
        let id = text(&reply["item"]).to_owned();
        if item["updatable"] == true {
            self.jobs.retain(|job| job.id != id);
            self.jobs
                .iter_mut()
                .filter(|job| *job.keys() == item["key_values"])
                .for_each(|job| job.is_uncertain = true);
        }
        let after = Vec::from_iter(item["after"][0]["item"].as_str().map(str::to_owned));
        self.jobs.push(Job { id, queue, item, is_uncertain: !after.is_empty(), after, ..Job::default() });
        self.jobs.last_mut().unwrap()
    }

    /// Whether a budget allows so many more starts.
    fn may_start(&self, keys: &Value, count: u64) -> bool {
        let budget = if keys["tenant"] == TENANTS[2] { OVERRIDE } else { BUDGET };
        keys["task"] != "bill" || self.starts.get(text(&keys["tenant"])).is_none_or(|starts| *starts + count <= budget)
    }

    /// A job that was declined has not started.
    pub(super) fn refund(&mut self, at: usize) {
        let job = &self.jobs[at];
        if job.task() == "bill" {
            self.declined.insert(text(&job.keys()["tenant"]).to_owned());
            *self.starts.get_mut(text(&job.keys()["tenant"])).unwrap() -= 1;
        }
    }

    /// A rule that has inherited a start does not refund it, and can count one twice that coincides with the change.
    pub(super) fn must_start(&self, keys: &Value) -> bool {
        self.may_start(keys, 2) && (keys["task"] != "bill" || !self.declined.contains(text(&keys["tenant"])))
    }

    pub(super) fn deliver_handler(&mut self, delivery: &Value, checks: &mut Checks) {
        let at = self.position(text(&delivery["failure"]["item"]));
        let failed = &mut self.jobs[at];
        let has_cause = delivery["data"] == failed.item["data"] && delivery["failure"]["reason"].is_string();
        checks.ensure(lines::HANDLER, std::mem::take(&mut failed.is_handler_due) && has_cause, delivery);
    }

    pub(super) fn deliver(&mut self, delivery: &Value, checks: &mut Checks) {
        let at = self.position(text(&delivery["item"]));
        let job = &self.jobs[at];
        let (keys, task, data) = (job.keys(), job.task(), number(&delivery["data"]));
        let mut ensure = |line, holds| checks.ensure(line, holds, &format_args!("{delivery} after {job:?}"));
        ensure(lines::ONCE_IN_FLIGHT, job.lease.is_none());
        ensure(lines::CANCELLED, job.fate != Fate::Removed);
        ensure(lines::DELIVERED, job.fate == Fate::Open && job.item["data"] == data);
        ensure(lines::RUNTIME, task != "plain" || number(&delivery["expires_in_ms"]) <= RUNTIME_MS);
        ensure(lines::FIELDS, task == "latest" || delivery["attempt"] == job.failures + 1);
        ensure(lines::FIELDS, delivery["defaults"] == job.item["declared"]["defaults"]);
        ensure(lines::DEPENDENCIES, job.after.iter().all(|id| self.jobs[self.position(id)].fate == Fate::Done));
        let mut older = self.jobs[..at].iter().filter(|other| other.keys() == keys);
        ensure(lines::ORDER, task != "ordered" || older.all(|other| other.fate != Fate::Open));
        ensure(lines::NEWEST, task != "latest" || self.versions.insert(keys.to_string(), data) <= Some(data));
        let shares_limit = |other: &&Job| other.task() == task && other.keys()["tenant"] == keys["tenant"];
        let running = self.jobs.iter().filter(|other| other.lease.is_some()).filter(shares_limit).count();
        ensure(lines::CONCURRENCY, task != "plain" || running < SLOTS);
        ensure(lines::DECLARED, !DECLARED_TASKS.contains(&task) || running == 0);
        ensure(lines::RATE, self.may_start(keys, 1));
        *self.starts.entry(text(&keys["tenant"]).to_owned()).or_default() += u64::from(task == "bill");
        self.jobs[at].lease = Some(delivery["lease_token"].clone());
    }

    pub(super) fn compare(&self, records: &[Value], checks: &mut Checks) {
        let count = records.iter().filter(|record| record["failure"].is_null()).count();
        for job in &self.jobs {
            let states: Vec<_> = records.iter().filter(|it| it["id"] == job.id).map(|it| text(&it["state"])).collect();
            let is_right = match (job.fate, &states[..]) {
                (_, states) if job.lease.is_some() => states == ["in_flight"],
                (Fate::Done, states) => states == ["done"],
                (Fate::Open, ["waiting" | "delayed"])
                | (Fate::Dead, ["dead"])
                | (Fate::Removed, ["cancelled" | "purged"]) => true,
                (_, ["dead" | "cancelled" | "purged" | "superseded"]) => job.is_uncertain,
                _ => false,
            };
            checks.ensure(lines::ONE_RECORD, is_right, &format_args!("{states:?} for {job:?}"));
            let handlers = records.iter().filter(|record| record["failure"]["item"] == job.id).count();
            let expected = if job.has_handler() { job.deaths } else { 0 };
            checks.ensure(lines::HANDLER, handlers == expected, &format_args!("{handlers} for {job:?}"));
        }
        checks.ensure(
            lines::ONE_RECORD,
            count == self.jobs.len(),
            &format_args!("{count} for {} jobs", self.jobs.len()),
        );
    }
}
