//! The limits of the machine, with the reason for each. Those of keys, values and queries are in
//! [`willow_model::limits`].

use crate::LogVersion;

/// Bytes in a request id. Enough for a UUID, a trace id or a path.
pub const REQUEST_ID_BYTES: usize = 128;
/// How long a request id is remembered, in ms. Longer than clients retry a request.
pub const REQUEST_ID_RETENTION_MS: u64 = 10 * 60 * 1000;
/// How long a request without an id is remembered, in ms. During this time, its node may still retry it at a new
/// leader, or report that its caller is gone.
pub const UNNAMED_RETENTION_MS: u64 = 15_000;
/// Total bytes of remembered requests, for each space and for all spaces of a machine. Beyond that, the space that has the most
/// forgets some, and there, the identity that has the most. Enough for more than a million small answers.
pub const REQUEST_BYTES: usize = in_tests(400_000, 256 * 1024 * 1024);
/// Identities are compared in steps of this many bytes of remembered requests. If no identity has a whole step, the oldest
/// requests of all are forgotten. Otherwise, clients that send only a few requests would lose the newest ones.
pub const REQUEST_BYTES_STEP: usize = in_tests(4_000, 256 * 1024);
/// Bytes of remembered requests for each client name. Clients without a name share this space. If a client makes 10,000
/// calls a second, this covers at least 15 s, which is longer than it retries a request.
pub const REQUEST_BYTES_PER_CLIENT: usize = in_tests(300_000, 48 * 1024 * 1024);
/// If all spaces together have too many bytes of remembered requests, this many are freed at once. To find the space that has
/// the most takes up to a millisecond.
pub const REQUEST_BYTES_FREED: usize = in_tests(4_000, 256 * 1024);
/// Bytes that a remembered request needs besides its answer: its row, and its entries in four indexes.
pub const REQUEST_COST: usize = 220;
/// Old requests that are forgotten in one entry. Each takes about 1 µs.
pub const REQUESTS_FORGOTTEN: usize = 500;
/// A space that no client uses forgets its requests at multiples of this time, in ms.
pub const REQUESTS_FORGOTTEN_EVERY_MS: u64 = 60_000;
/// Calls that are tracked for one request. A client usually has one, or two while it retries.
pub const CALLS_PER_REQUEST: usize = 8;
/// How long a wait is kept while its caller is away, in ms. Clients look for another server for the same time.
pub const CALLER_AWAY_MS: u64 = 15_000;
/// How long a caller that has gone keeps its position in the wait queue, in ms. After a restart of a server, clients try again at
/// least every two seconds.
pub const CALLER_RETURNS_MS: u64 = 3_000;
/// Queues in one machine. An empty one takes about 2 KB.
pub const QUEUES: usize = in_tests(100, 100_000);
/// Idempotency keys of one queue. Each is remembered for ten minutes, so this allows 400 per second. Beyond that, the
/// identity with the most loses its oldest.
pub const IDEMPOTENCY_KEYS_OF_QUEUE: usize = in_tests(500, 250_000);
/// Bytes of the idempotency keys of one queue.
pub const IDEMPOTENCY_BYTES_OF_QUEUE: usize = 100 * 1024 * 1024;
/// Idempotency keys of all queues together. Beyond that, the identity with the most loses the oldest in its busiest queue.
pub const IDEMPOTENCY_KEYS: usize = in_tests(2000, 1_000_000);
/// Bytes of the idempotency keys of all queues.
pub const IDEMPOTENCY_BYTES: usize = 400 * 1024 * 1024;
/// Longest period in which an item is added only once, in ms: a month, which can be an hour longer when clocks change.
pub const ONCE_PER_MAX_MS: u64 = 32 * 24 * 60 * 60 * 1000;
/// Items that one queue remembers because they are added once in a period. Each needs 400 bytes. Beyond that, further ones are
/// refused, because a forgotten one would be added twice.
pub const ONCE_PER_KEYS_OF_QUEUE: usize = in_tests(10, 100_000);
/// The same for all queues together.
pub const ONCE_PER_KEYS: usize = in_tests(15, 500_000);
/// Named round-robin cursors of lookups, and as many of dequeues. Beyond that, the identity with the most loses the one that it
/// has not used for the longest time. If it is used again, it starts again.
/// A round robin, and a dequeue that is fair by a key, have one for their query, and one that they share with other queries.
pub const CURSORS: usize = in_tests(64, 100_000);
/// Default for the most bytes of a queue's history: enough for about a thousand entries.
pub const HISTORY_BYTES_DEFAULT: u64 = 256 * 1024;
/// The most that a queue's history may have. To search it takes up to a tenth of a second, in steps.
pub const HISTORY_BYTES_OF_QUEUE: u64 = 16 * 1024 * 1024;
/// Bytes of the histories of all queues in one machine. Beyond that, the space that has the most forgets its oldest entries, and
/// there, the queue that has the most. So 1,000 busy queues can have the default, and 10,000 have a tenth of it.
pub const HISTORY_BYTES: usize = in_tests(100_000, 256 * 1024 * 1024);
/// If there are too many, this many are freed at once. To find the space that has the most takes up to a millisecond.
pub const HISTORY_BYTES_FREED: usize = in_tests(4_000, 256 * 1024);
/// Entries in the journal of a space, which has one for each change that people make: enough for the changes of some months. Beyond
/// that, the identity that has the most loses its oldest.
pub const JOURNAL_ENTRIES: usize = in_tests(10, 1000);
/// Bytes of these entries. Most have 100 to 300, so their number is usually reached first.
pub const JOURNAL_BYTES: usize = in_tests(20_000, 512 * 1024);
/// Bytes that an entry needs besides its row, in three indexes.
pub const JOURNAL_ENTRY_COST: usize = 100;
/// Longer settings, queries or key values are left out of an entry. So the longest entry has some KB.
pub const JOURNAL_DETAIL_BYTES: usize = 1024;
/// Bytes of the last changes of locks that a machine remembers for callers who follow them, and the same for items. This is
/// enough for about 80,000 changes.
pub const CHANGE_BYTES: usize = in_tests(20_000, 8 * 1024 * 1024);
/// After this many changed resources, a caller who follows them gets an answer. It can have more if a single log entry has
/// changed more.
pub const CHANGES_FOUND: usize = in_tests(5, 500);
/// Minutes for which a queue counts what it does. This takes up to 4 KB, besides its history.
pub const ACTIVITY_MINUTES: u64 = 60;
/// Keys by which the entries of a history can be counted at the same time.
pub const HISTORY_GROUP_KEYS: usize = 4;
/// Groups that are counted at the same time. All other entries are counted together.
pub const HISTORY_GROUPS: usize = 1000;
/// Values of each key in one list of keys. With 50 keys, such a list has some hundred kilobytes at most, and seldom more than a few.
pub const FACET_VALUES: u32 = 100;
/// Rows that the commands of one entry may read, besides those that each command needs anyway. Reading a row takes
/// about 0.1 µs. So with [`DEADLINE_ROWS`] and [`JOB_ROWS`], an entry takes some milliseconds at most.
pub const COMMAND_ROWS: usize = 16_000;
/// Rows that each command may read even if earlier commands have used up the budget. So quick commands finish at once.
/// A dequeue gets more, for its items.
pub const COMMAND_ROWS_MIN: usize = 64;
/// Rows that the deadlines of one entry may read. If more deadlines are due, the machine's time waits.
pub const DEADLINE_ROWS: usize = 4_000;
/// The cost of a deadline besides the rows that it reads. An ending lease is removed from some indexes, which takes
/// about 5 µs.
pub const DEADLINE_COST: usize = 40;
/// The cost of granting or releasing a lock, in rows. Both change the index, which takes about 4 µs.
pub const LOCK_COST: usize = 40;
/// Spaces whose deadlines are handled in one entry, besides those that have commands in it. Each takes at least one
/// deadline, or some µs.
pub const SPACES_DUE: usize = in_tests(3, 64);
/// Spaces of one cluster. An empty one takes about 10 KB.
pub const SPACES: usize = in_tests(20, 10_000);
/// Hash partitions of a space. A query without the partition key asks each of them.
pub const PARTITIONS: u32 = 256;
/// Values of a space that have a partition of their own.
pub const ISOLATED_VALUES: usize = 64;
/// Changes of queues and rules that some partition has not applied yet.
pub const PENDING_DEFINITIONS: usize = 256;
/// Buckets of global limits for which a partition keeps borrowed capacity. Beyond that, it borrows more often.
pub const LOANS: usize = 20_000;
/// The buckets for which the home stores what one partition has borrowed.
pub const CEILINGS: usize = 512;
/// Rows that jobs may read in one entry.
pub const JOB_ROWS: usize = 4_000;
/// Pause between two entries that are made only for jobs, in ms. This leaves time for commands.
pub const JOB_EVERY_MS: u64 = 2;
/// Rows that each later step of a read may read before it releases the machine. This takes about half a millisecond, in
/// which nothing can be applied. For the first step, see [`READ_ROWS_FIRST`].
pub const READ_ROWS: usize = in_tests(20, 5_000);
/// Rows in the first step of a read. Most reads need only this step. The others take turns for their next steps.
pub const READ_ROWS_FIRST: usize = in_tests(20, 1_000);
/// Bytes of key values and data on one page, besides its last resource. This limits the memory that slow clients
/// occupy.
pub const PAGE_BYTES: usize = in_tests(4 * 1024, 1024 * 1024);
/// Shortest lease, in ms. With a shorter one, heartbeats would often arrive too late.
pub const LEASE_MIN_MS: u64 = 100;
/// Longest lease, in ms (30 days): a client keeps a device over the holidays. A lease shows that its holder is alive, so it
/// must not last forever.
pub const LEASE_MAX_MS: u64 = 30 * DAY_MS;
/// Default lease, in ms.
pub const LEASE_DEFAULT_MS: u64 = 30_000;
/// Shortest window of a rule, in ms. The time of the log passes in steps of some ms.
pub const WINDOW_MIN_MS: u64 = 100;
/// Longest window of a rule, in ms (366 days). For so long, Willow remembers what has started.
pub const WINDOW_MAX_MS: u64 = 366 * DAY_MS;
/// Starts that are remembered for one bucket, each with its time. So this takes 4 KB at most. If there are more within the
/// window, those of the same [`WINDOW_PARTS`]th part of it count together, until the last of them leaves the window.
pub const STARTS: usize = 256;
/// See [`STARTS`]. A start counts for at most this part of the window too long, so at least 99 % of a limit can be used.
pub const WINDOW_PARTS: u64 = 200;
/// What no request waits for leaves the memory at multiples of this time, in ms. Otherwise, each start would cause an entry in the
/// log of an idle space.
pub const STARTS_FORGOTTEN_EVERY_MS: u64 = 1000;
/// The cost of forgetting what has started in a bucket, in rows.
pub const STARTS_COST: usize = 8;
/// Starts up to which a check lets a bucket grow once the windows of its space have reached their bound.
pub const STARTS_WHEN_FULL: usize = 8;
/// Buckets of a space that have adapted. Each takes up to 1.5 KB. Signals for further ones are ignored until some have expired.
pub const ADAPTED_BUCKETS: usize = 50_000;
/// When a calendar period ends, its buckets leave the memory within this time, in ms. All at once, they would delay other deadlines.
pub const QUOTAS_FORGOTTEN_WITHIN_MS: u64 = 5 * 60 * 1000;
/// Sets of key values in one check. Each has a bit in a `u64`.
pub const CHECK_ENTRIES: usize = 64;
/// Longest wait of one request, in ms (30 days). Its caller may retry the request as often as proxies need it.
pub const WAIT_MAX_MS: u64 = 30 * DAY_MS;
/// Waiting commands in one machine.
pub const WAITERS: usize = in_tests(500, 100_000);
/// Locks in one acquire.
pub const LOCKS_PER_ACQUIRE: usize = 64;
/// Locks that one session may hold or wait for. This limits the time to release them when it ends.
pub const LOCKS_PER_SESSION: usize = 10_000;
/// Sessions in one machine. This limits its memory.
pub const SESSIONS: usize = in_tests(1000, 2_000_000);
/// Locks in use in one machine. This limits its memory.
pub const LOCKS: usize = in_tests(300, 10_000_000);
/// Holders of one shared lock or semaphore. Further requests wait in the wait queue. A force-release removes all holders in one
/// entry.
pub const HOLDERS_PER_LOCK: usize = 10_000;
/// Ended grants that a lock remembers. A snapshot copies them all when one is added.
pub const PAST_HOLDERS: usize = in_tests(4, 100);
/// Memory of a space for the ended grants of all its locks: some ten thousand.
pub const LOCK_HISTORY_BYTES: usize = in_tests(5_000, 4 * 1024 * 1024);
/// Rows that a search for a cycle of waits may read. This is enough for some hundred calls that all wait for each other.
pub const DEADLOCK_ROWS: usize = 12_000;
/// The same if earlier commands have used up the budget of the entry. This is enough for a cycle of five.
pub const DEADLOCK_ROWS_MIN: usize = 256;
/// Permits of a semaphore.
pub const PERMITS_MAX: u32 = 1_000_000;
/// Bytes in the name of an owner or consumer, a reason or a content type.
pub const LABEL_BYTES: usize = 256;
/// Items that one item can wait for.
pub const WAITED_FOR: usize = 100;
/// Items that can wait for one item.
pub const WAITING_FOR_ONE: usize = 1000;
/// The same before [`Feature::ItemGroups`]. So many always learn at once that their dependency has ended.
pub const WAITING_FOR_ONE_AT_ONCE: usize = 100;
/// Items in one batch call.
pub const BATCH_ITEMS: usize = 1000;
/// Longest delay, backoff or expiry of an item, ms (366 days).
pub const ITEM_DELAY_MAX_MS: u64 = 366 * 24 * 60 * 60 * 1000;
/// Pauses of one queue. Each is compared with every new channel.
pub const PAUSES_PER_QUEUE: usize = 64;
/// The cost of comparing a channel with all pauses, in rows. This allows about 256 comparisons.
pub const PAUSE_ROWS_PER_QUEUE: usize = 64;
/// Schedules of a queue.
pub const SCHEDULES_PER_QUEUE: usize = in_tests(20, 10_000);
/// Sources from which the items of one queue come. Each needs up to 200 bytes for as long as the queue exists.
pub const SOURCES_PER_QUEUE: usize = in_tests(20, 1000);
/// Latest items of a source for which a queue keeps a receipt: those of a whole call, whose answer the producer may have lost.
pub const RECEIPTS_PER_SOURCE: usize = BATCH_ITEMS;
/// Receipts of all sources of a queue. Each needs 24 bytes, and a snapshot copies them in one step.
pub const RECEIPTS_PER_QUEUE: usize = 32 * RECEIPTS_PER_SOURCE;
/// Cron expressions of a schedule.
pub const CRON_EXPRESSIONS: usize = 8;
/// Keys by which one queue sorts its channels, so that their values can take turns. By further keys, each dequeue has to
/// look at all channels. A key needs some 50 bytes for each channel.
pub const FAIR_KEYS: usize = 4;
/// A key by which no consumer has asked for turns for this time is forgotten at the next check, in ms. These checks are as
/// far apart.
pub const FAIR_KEY_UNUSED_MS: u64 = 60 * 60 * 1000;
/// Values with a weight in one dequeue.
pub const FAIR_WEIGHTS: usize = 100;
/// The most turns that a value can have in a row. All others have to wait for it.
pub const FAIR_WEIGHT_MAX: u32 = 100;
/// Tolerations in one dequeue.
pub const TOLERATIONS: usize = 32;
/// Taints on one channel.
pub const TAINTS: usize = 32;
/// Taints that one queue has for queries. Each query has at least one. A consumer that does not tolerate them compares each channel
/// with all of these queries.
pub const QUERY_TAINTS_PER_QUEUE: usize = 64;
/// The cost of comparing a channel with all of these queries at once, in rows. This allows about 128 comparisons, as many as in
/// the query of a consumer.
pub const QUERY_TAINT_ROWS_PER_QUEUE: usize = 32;
/// Bytes of all these queries together. This leaves half of the space that match caches have for the query of a consumer.
pub const QUERY_TAINT_BYTES_PER_QUEUE: usize = 2048;
/// Metadata pairs on one channel.
pub const METADATA_PAIRS: usize = 32;
/// Rules in one machine.
pub const RULES: usize = in_tests(200, 1_000_000);
/// Overrides in one machine.
pub const OVERRIDES: usize = in_tests(100, 1_000_000);
/// Overrides of one rule. All of them are visited when the rule changes or is deleted.
pub const OVERRIDES_PER_RULE: u64 = in_tests(40, 20_000) as u64;
/// Shares of one rule. All of them are looked at to find out who is first in a wait queue.
pub const SHARES_PER_RULE: usize = in_tests(8, 64);
/// How long work can still use borrowed capacity after its owner needs it, in ms. It is enough to save what the work has done.
pub const GIVE_BACK_MS: u64 = 30_000;
/// Waiters of a share for which borrowers are preempted at the same time. Each renewal of a borrower looks at them.
pub const RECLAIMED_AT_ONCE: usize = 64;
/// Different sets of keys that rules may have, and the same number for overrides. Each key counts with its value or
/// with `any`. A counter matches at most one rule of each set, so this limits the work of an increment: about 0.2 µs
/// per set.
pub const SHAPES: usize = in_tests(30, 256);
/// Younger requests that may overtake the owner of a share in its other wait queues while it waits for borrowers. After that, capacity is
/// kept free for it. In an older log, this holds for every waiter.
pub const OVERTAKING_MAX: usize = in_tests(5, 100);
/// Unsaved rules in one explanation.
pub const WHAT_IF_RULES: usize = 100;
/// Rows that a background task (deleting a queue, purge, redrive) handles in one entry.
pub const ROWS_PER_STEP: usize = 1000;

/// How far the mirror of a space may fall behind, in bytes of commands. They stay in memory with their data until it has repeated them.
pub const TAPE_BYTES: usize = in_tests(1_000_000, 256 * 1024 * 1024);

/// Different units in the increments of one counter. Each reply lists them all.
pub const UNITS_PER_COUNTER: usize = 32;
/// Timed pauses of one value of a key, such as a tenant, in one queue. They are indexed, and do not count as other pauses.
pub const VALUE_PAUSES_PER_QUEUE: usize = 1000;
/// The longest time for which a batch is filled, in ms.
pub const BATCH_FILL_MAX_MS: u64 = 60 * 60 * 1000;
/// Failed attempts that an item remembers.
pub const ATTEMPTS_KEPT: usize = 10;
/// How long a new queue keeps results, and a new item group those of its members, in ms.
pub const KEEP_RESULTS_DEFAULT_MS: u64 = DAY_MS;
/// The largest result that the history has besides its finished item. Before [`Feature::KeptResults`], no result was larger.
pub const HISTORY_OUTPUT_BYTES: usize = 16 * 1024;
/// Finished items without a result that a queue keeps before [`Feature::Records`]. Keeping all would fill the memory of a busy queue within minutes.
pub const RECENT_ITEMS: usize = 200;
/// The bytes of their data.
pub const RECENT_ITEM_BYTES: u64 = 2 * 1024 * 1024;
/// If a space has so many of them, each queue keeps only its last one.
pub const RECENT_ITEMS_OF_SPACE: usize = 20_000;
/// Item groups in one space.
pub const ITEM_GROUPS: usize = in_tests(100, 1_000_000);
/// The shortest time for which an item group is kept, in ms. A group in use is checked this often at most.
pub const GROUP_KEEP_MIN_MS: u64 = 60_000;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// The longest lease in this version of the log, in ms.
#[must_use]
pub const fn lease_max_ms(version: LogVersion) -> u64 {
    if version.0 < 3 { DAY_MS } else { LEASE_MAX_MS }
}

/// The longest window of a rule in this version of the log, in ms.
#[must_use]
pub const fn window_max_ms(version: LogVersion) -> u64 {
    if version.0 < 6 { DAY_MS } else { WINDOW_MAX_MS }
}

/// The longest wait in this version of the log, in ms.
#[must_use]
pub const fn wait_max_ms(version: LogVersion) -> u64 {
    if version.0 < 3 { 5 * 60 * 1000 } else { WAIT_MAX_MS }
}

/// Default for how long a queue keeps records, in ms.
pub const KEEP_RECORDS_DEFAULT_MS: u64 = 7 * 24 * 60 * 60 * 1000;
/// Default for the most bytes of a queue's records: about three million jobs.
pub const RECORD_BYTES_DEFAULT: u64 = 256 * 1024 * 1024;
/// If the records of a space have more bytes, its queues with the default limit get equal shares of this.
pub const RECORD_BYTES_OF_SPACE: u64 = 1024 * 1024 * 1024;
/// The bytes of records that a space keeps even on a full disk.
pub const RECORD_BYTES_ON_FULL_DISK: u64 = 4 * 1024 * 1024;
/// A segment is sealed when its records and their payloads have so many bytes. A transfer puts all of them into one log entry.
pub const SEGMENT_BYTES: u64 = 1024 * 1024;
/// Fewer records stay open, because a summary would not take much less memory.
pub const SEGMENT_ROWS_MIN: usize = 32;
/// So many records are sealed after this time, in ms.
pub const SEAL_AFTER_MS: u64 = 10 * 60 * 1000;
/// If the open records of a space have more bytes, they are sealed as soon as there are [`SEGMENT_ROWS_MIN`].
pub const OPEN_RECORD_BYTES: u64 = 8 * 1024 * 1024;
/// The attempts of an item whose logs a read returns.
pub const LOGGED_ATTEMPTS: usize = 20;
/// Groups of statistics that are counted at the same time. All other records are counted together.
pub const STATS_GROUPS: usize = 10_000;
/// The bytes of their values.
pub const STATS_VALUE_BYTES: usize = 4 * 1024 * 1024;
/// Groups times steps.
pub const STATS_ROWS: usize = 50_000;
/// Finished bulk operations whose counts a queue remembers.
pub const BULK_OPERATIONS: usize = 32;
/// The keys that label the metrics of a queue.
pub const METRIC_KEYS: usize = 3;
/// Their sets of values in one queue, and in one space. Each is about 30 time series in Prometheus. A queue can have as many
/// again with only the first key.
pub const METRIC_SERIES: usize = 50;
/// See [`METRIC_SERIES`].
pub const METRIC_SERIES_OF_SPACE: usize = 1000;
/// A longer value gets no series of its own.
pub const METRIC_VALUE_BYTES: usize = 200;
/// A series that has not changed for this time, in ms, gives way to new ones.
pub const METRIC_UNUSED_MS: u64 = 24 * 60 * 60 * 1000;

/// The apps of a space.
pub const APPS: usize = 200;
/// The versions that an app remembers.
pub const APP_VERSIONS: usize = 100;
/// The versions of an app that have workers or are in force.
pub const LIVE_VERSIONS: usize = 32;
/// The length of a version's name, and of a schema's.
pub const VERSION_BYTES: usize = 128;
/// The size of a declaration, as JSON.
pub const DECLARATION_BYTES: usize = 1024 * 1024;
/// The tasks of a declaration, and likewise its queues.
pub const DECLARED_TASKS: usize = 2000;
/// Its rules, with the limits of its tasks.
pub const DECLARED_RULES: usize = 1000;
/// Its schedules.
pub const DECLARED_SCHEDULES: usize = 200;
/// The sum of these over all apps of a space. Each plan reads them all.
pub const DECLARED_IN_SPACE: usize = 5000;
/// The name of a task and its aliases.
pub const TASK_NAMES: usize = 8;
/// The fields of a task's input, and of a job's.
pub const TASK_FIELDS: usize = 512;
/// The defaults of a job's input, and its equivalent data.
pub const JOB_DEFAULTS_BYTES: usize = 64 << 10;
/// The registered workers of a space.
pub const WORKERS: usize = 10_000;
/// The tasks of one worker whose running jobs are stored by name. The others are added up.
pub const RUNNING_TASKS: usize = 64;
/// The declarations and task lists that workers may register in a space while memory or disk is full. Only workers free these.
pub const REGISTRATION_RESERVE_BYTES: u64 = 4 << 20;
/// The shortest and the longest lease of a worker, in ms.
pub const WORKER_LEASE_MS: (u64, u64) = (1000, 600_000);

/// The most records in a segment. Sealing them takes about a millisecond.
#[must_use]
pub fn segment_rows() -> usize {
    willow_model::visits::bound(8, 2048)
}

/// The same for archived dead letters. One entry redrives all of them.
#[must_use]
pub fn archive_segment_rows() -> usize {
    willow_model::visits::bound(4, 128)
}

/// Uses the smaller limit in this crate's own tests, so that they can reach it.
const fn in_tests(small: usize, real: usize) -> usize {
    if cfg!(test) { small } else { real }
}

#[cfg(test)]
mod tests;
