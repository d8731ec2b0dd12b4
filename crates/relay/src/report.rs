//! What the relay tells operators: on stderr, and in its metrics. Each trouble is named once, and so is its end.

use std::{
    collections::HashSet,
    io::Write as _,
    time::{Duration, Instant},
};

use crate::{
    Error,
    backoff::Backoff,
    batch::{Batch, Progress, Settled},
    deliver::DeliveryError,
    metrics::Metrics,
    outbox::Outbox,
};

/// Refused rows that are named at once.
const NAMED: usize = 3;
/// Duplicates that are named between two summaries.
const NAMED_DUPLICATES: usize = 10;
const SUMMARY_EVERY: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
struct Summary {
    rows: usize,
    duplicates: usize,
    updates: usize,
    /// The queues for which held channels were mentioned.
    held: HashSet<String>,
}

#[derive(Debug)]
pub(crate) struct Report {
    pub(crate) metrics: Metrics,
    /// For the next connection.
    pub(crate) backoff: Backoff,
    /// Rows are counted only for the metrics.
    serves_metrics: bool,
    troubles: HashSet<String>,
    has_begun: bool,
    summary: Summary,
    summary_since: Instant,
}

/// If stderr has no reader any more, the relay goes on.
fn say(text: &str) {
    let _written = writeln!(std::io::stderr(), "{text}");
}

impl Report {
    pub(crate) fn new(serves_metrics: bool) -> Self {
        Self {
            metrics: Metrics::default(),
            backoff: Backoff::default(),
            serves_metrics,
            troubles: HashSet::new(),
            has_begun: false,
            summary: Summary::default(),
            summary_since: Instant::now(),
        }
    }

    /// A failure starts, or goes on.
    fn begins(&mut self, what: &str, text: &str) {
        if self.troubles.insert(what.to_owned()) {
            say(text);
        }
    }

    fn ends(&mut self, what: &str, text: &str) {
        if self.troubles.remove(what) {
            say(text);
        }
    }

    pub(crate) fn database_fails(&mut self, error: &Error) {
        self.metrics.is_active(false);
        self.metrics.is_database_up(false);
        self.begins("database", &format!("the database is unavailable, and the relay retries: {error}"));
    }

    pub(crate) fn database_works(&mut self) {
        self.metrics.is_database_up(true);
        self.backoff = Backoff::default();
        self.ends("database", "the database is available again");
    }

    pub(crate) fn stands_by(&mut self, process: i32) {
        let text = format!(
            "another relay is active for this table (process {process} of the database); this one takes over when \
             that one stops. If no other relay runs, a connection pooler has kept its lock: `SELECT \
             pg_terminate_backend({process})` releases it"
        );
        self.begins("other", &text);
    }

    pub(crate) fn takes_over(&mut self) {
        self.metrics.is_active(true);
        self.ends("other", "the other relay has stopped; this one is active now");
        if !std::mem::replace(&mut self.has_begun, true) {
            say("rows of willow_outbox are enqueued as soon as they are committed");
        }
    }

    pub(crate) fn hands_over(&self) {
        self.metrics.is_active(false);
        say("this relay cannot use Willow, and hands over to another one");
    }

    /// Does what is due regularly.
    pub(crate) async fn measure(&mut self, outbox: &mut Outbox) -> Result<(), Error> {
        if self.serves_metrics
            && let Some(measures) = outbox.measure_if_due().await?
        {
            self.metrics.measured(measures);
        }
        let time = self.summary_since.elapsed();
        if time >= SUMMARY_EVERY {
            let Summary { rows, duplicates, updates, .. } = std::mem::take(&mut self.summary);
            self.summary_since = Instant::now();
            let text = format!("{rows} rows were relayed in the last {} s", time.as_secs());
            if duplicates + updates > 0 {
                say(&format!(
                    "{text}; {duplicates} of them were duplicates, and {updates} replaced the data of an item"
                ));
            } else if rows > 0 {
                say(&text);
            }
        }
        Ok(())
    }

    pub(crate) fn delivered(&mut self, batch: &Batch, progress: &Progress, result: Result<(), DeliveryError>) {
        let (queue, topic) = (&batch.queue, format!("queue {}", batch.queue));
        let queue_trouble = match result {
            Err(DeliveryError::Server(reason)) => {
                self.metrics.server_failed();
                return self.begins("server", &format!("Willow does not answer, and the relay retries: {reason}"));
            }
            Err(DeliveryError::Queue(reason)) => Some(reason),
            Ok(()) => progress.held.get(&batch.lane).cloned(),
        };
        self.ends("server", "the server answers again");
        if let Some(reason) = queue_trouble {
            self.begins(&topic, &format!("queue {queue} accepts no items now, and the relay retries: {reason}"));
        } else if !progress.added.is_empty() {
            self.ends(&topic, &format!("queue {queue}: items are added again"));
        }
        if let Some((_, reason)) = progress.held.iter().find(|(lane, _)| **lane != batch.lane)
            && self.summary.held.insert(queue.clone())
        {
            say(&format!("queue {queue}: the rows of some channels are held back, and the relay retries: {reason}"));
        }
    }

    pub(crate) fn settled(&mut self, settled: &Settled) {
        self.metrics.settled(settled);
        for row in settled.refused.iter().take(NAMED) {
            say(&format!(
                "row {} was refused and stays in the table, and its channel waits for it: {}",
                row.id, row.reason
            ));
        }
        if settled.refused.len() > NAMED {
            say(&format!("{} more rows were refused; their column `refused` says why", settled.refused.len() - NAMED));
        }
        for (id, item) in settled.duplicates.iter().take(NAMED_DUPLICATES.saturating_sub(self.summary.duplicates)) {
            say(&format!(
                "row {id} added no item: by its `once_per` or `idempotency_key`, it is a duplicate of item {item}"
            ));
        }
        self.summary.rows += settled.added.len();
        self.summary.duplicates += settled.duplicates.len();
        self.summary.updates += settled.updates;
    }
}
