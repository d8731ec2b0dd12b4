//! The records of a queue: its jobs, its history, statistics, logs and archived dead letters.

mod archive;
mod endings;
mod erasure;
mod format;
mod ids;
mod logs;
mod meters;
mod model;
mod retention;

use willow_core::{
    Listing, ReadOperation,
    queue::{
        CreateQueue, Delivery, GetJob, JobState, JobView, NewItem, PatchQueue, QueryJobs, QueueConfig, Report, Settle,
        Settlement, Settling, SomeItemOptions,
    },
    snapshot::payloads::named_in,
};
use willow_model::{Id, visits};
use willow_query::{Filter, Query};

use crate::support::{
    Logged,
    isolation::{restored, snapshot_of},
    queue::{Bench, config, dequeue, item, of, q},
};

/// A queue whose segments have 8 records, or 4 dead letters.
fn bench(config: QueueConfig) -> Bench {
    visits::use_small_bounds(true);
    let mut logged = Logged::default();
    logged.call(CreateQueue { name: "q".into(), key_values: None, config });
    Bench { logged }
}

fn query(text: &str) -> Query {
    text.parse().unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn ack(output: Option<&str>) -> Settling {
    Settling::Ack { again_in_ms: None, output: output.map(|text| text.as_bytes().into()) }
}

fn nack(reason: &str, gives_up: bool) -> Settling {
    Settling::Nack { delay_ms: None, position: None, reason: Some(reason.into()), gives_up, output: None }
}

/// An item whose data is in the payload store, and in no other item.
fn large(key_values: &str, number: usize) -> NewItem {
    item(key_values, &format!("{number:>2000}"))
}

impl Bench {
    fn settle(&mut self, delivery: &Delivery, how: Settling, report: Option<Report>) {
        let settlements = vec![Settlement { delivered: of(delivery), how, report: report.map(Box::new) }];
        let reply = self.logged.call(Settle { queue: q(), settlements, next: None });
        assert!(reply.results.iter().all(Result::is_ok), "{reply:?}");
    }

    /// Enqueues an item into a queue in which no other waits, and ends its first attempt.
    fn run(&mut self, item: NewItem, how: Settling) -> Id {
        let id = self.enqueue(item).item;
        let delivery = self.take_one("");
        assert_eq!(delivery.item, id);
        self.settle(&delivery, how, None);
        id
    }

    /// The same for many small items.
    fn end_many(&mut self, count: usize, how: &Settling) {
        for first in (0..count).step_by(100) {
            self.try_enqueue((first..count.min(first + 100)).map(|at| item(&format!("n={}", at % 5), "x")).collect());
            let settlement = |taken: &Delivery| Settlement { delivered: of(taken), how: how.clone(), report: None };
            let settlements = self.take(dequeue("", 100, 0)).iter().map(settlement).collect();
            self.logged.call(Settle { queue: q(), settlements, next: None });
        }
        self.logged.finish_jobs();
    }

    fn configure(&mut self, change: impl FnOnce(&mut PatchQueue)) {
        let mut patch = PatchQueue {
            queue: q(),
            max_items: None,
            max_dead_letters: None,
            defaults: SomeItemOptions::default(),
            if_match: None,
            max_bytes: None,
            keep_results_ms: None,
            keep_records_ms: None,
            max_record_bytes: None,
            metric_keys: None,
            on_failure: None,
        };
        change(&mut patch);
        self.logged.call(patch);
        self.logged.finish_jobs();
    }

    /// The items of all pages. If the query asks for a count, each page must have theirs.
    fn pages<V, R: ReadOperation<Reply = Listing<V>>>(&mut self, query: &Query, read: impl Fn(Query) -> R) -> Vec<V> {
        let (mut all, mut counts, mut page_token) = (Vec::new(), Vec::new(), None);
        loop {
            let page = self.logged.read(read(Query { page_token, ..query.clone() }));
            assert!(page.items.len() <= query.page_limit(), "{query}");
            all.extend(page.items);
            counts.push(page.count.map(|count| count.value));
            page_token = page.next_page_token;
            if page_token.is_none() {
                assert_eq!(counts, vec![query.count.then_some(all.len() as u64); counts.len()], "{query}");
                return all;
            }
        }
    }

    fn jobs(&mut self, text: &str) -> Vec<JobView> {
        self.pages(&query(text), |query| QueryJobs { queue: q(), query, with_data: true })
    }

    /// The ids of these jobs, oldest first.
    fn job_ids(&mut self, text: &str) -> Vec<Id> {
        self.jobs(text).iter().rev().map(|job| job.item.id).collect()
    }

    fn job(&self, item: Id) -> Option<JobView> {
        self.logged.try_look(&GetJob { queue: q(), item, within: Filter::all() }).ok()
    }

    fn state_of(&self, item: Id) -> Option<JobState> {
        self.job(item).map(|job| job.state)
    }

    /// Continues on a node that has only a snapshot, and the payloads that it names.
    fn restart(&mut self) {
        let Logged { machine, payloads, .. } = &mut self.logged;
        let chunks = snapshot_of(machine);
        let named: Vec<_> = chunks.iter().flat_map(|chunk| named_in(chunk).expect("it is intact")).collect();
        payloads.retain(|payload, _| named.contains(payload));
        let digest = machine.digest();
        *machine = restored(&chunks);
        assert_eq!(machine.digest(), digest);
    }
}

fn without_dead_letters_in_memory() -> QueueConfig {
    QueueConfig { max_dead_letters: 0, ..config() }
}
