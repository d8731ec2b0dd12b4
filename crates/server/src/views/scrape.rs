//! One scrape: the metrics of the server, and the current values of the node and the queues.

use std::{
    collections::BTreeMap,
    fmt,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use futures_util::{StreamExt as _, stream};
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric, MetricEncoder, NoLabelSet, text},
    metrics::{MetricType, counter::ConstCounter, gauge::ConstGauge},
    registry::{Registry, Unit},
};
use willow_api::{Consistency, ErrorCode};
use willow_core::{
    SpaceNumber,
    queue::{Counts, GetMeters, GetOverview, QueryQueues, QueueView},
    space::GetSpace,
    space_list::QueueOfSpace,
};
use willow_node::{Availability, GroupHealth, GroupReport, Histogram, NodeReport, Role, Stats, Survey, Unavailable};

use super::{
    adaptive_metrics,
    data_usage::{self, DataUsage},
    record_metrics::{self, QueueRecords},
    startable::{self, Backlog, Series},
    token_metrics::TokenMetrics,
    worker_metrics::WorkerMetrics,
};
use crate::{app::App, convert::refusal, os, reply::Failure};

/// The content type of [`scrape`]'s text.
pub(crate) const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The most pages of 1000 queues of a space in one scrape, so that a scrape does not take too long.
const QUEUE_PAGES: usize = 10;
/// How long the spaces of other nodes may take to respond. Prometheus gives a scrape ten seconds.
const OTHER_NODES: Duration = Duration::from_secs(4);
/// Spaces that are read at once.
const MAX_CONCURRENT: usize = 64;

/// All metrics as OpenMetrics text.
pub(crate) async fn scrape(app: &Arc<App>) -> Result<String, Failure> {
    let outage = app.backend.outage();
    let queues = async { if outage.is_none() { queue_totals(app).await.map(Some) } else { Ok(None) } };
    let (queues, survey) = tokio::join!(queues, app.backend.survey());
    let moment = Moment {
        stats: app.backend.stats(),
        ready: app.backend.health().is_ready(),
        report: app.backend.report(),
        is_memory_full: app.backend.memory_use() != willow_node::MemoryUse::Normal,
        outage,
        survey,
        queues: queues?,
    };
    let process = Process { started: app.metrics.started };
    let mut registry = Registry::with_prefix("willow");
    registry.register_collector(Box::new(moment));
    registry.register_collector(Box::new(TokenMetrics::new(&app.backend.directory(), app.backend.now_ms())));
    let mut of_process = Registry::default();
    of_process.register_collector(Box::new(process));
    let mut out = String::with_capacity(16 * 1024);
    let written = text::encode_registry(&mut out, &app.metrics.registry)
        .and_then(|()| text::encode_registry(&mut out, &registry))
        .and_then(|()| text::encode_registry(&mut out, &of_process))
        .and_then(|()| text::encode_eof(&mut out));
    written.map_err(|error| Failure::unexpected(&error))?;
    Ok(out)
}

/// The number of queues, and the sums of their contents.
#[derive(Debug, Default)]
struct QueueTotals {
    queues: u64,
    channels: u64,
    counts: Counts,
    dead: u64,
    consumers: u64,
    data_bytes: u64,
    finished: willow_core::queue::FinishedCounts,
    /// How long the next item of any channel has been due, in ms.
    oldest_waiting_ms: u64,
    /// Spaces that have not responded, and are missing from the other numbers.
    unreachable_spaces: u64,
    of_queues: Vec<DataUsage>,
    of_spaces: Vec<DataUsage>,
    startable: Vec<Series>,
    records: Vec<QueueRecords>,
    of_windows: Vec<DataUsage>,
    workers: WorkerMetrics,
    adaptive: Vec<adaptive_metrics::Series>,
}

impl QueueTotals {
    fn add(&mut self, other: Self) {
        self.queues += other.queues;
        self.channels += other.channels;
        self.counts.waiting += other.counts.waiting;
        self.counts.delayed += other.counts.delayed;
        self.counts.in_flight += other.counts.in_flight;
        self.dead += other.dead;
        self.consumers += other.consumers;
        self.data_bytes += other.data_bytes;
        self.finished.items += other.finished.items;
        self.finished.bytes += other.finished.bytes;
        self.finished.evicted += other.finished.evicted;
        self.oldest_waiting_ms = self.oldest_waiting_ms.max(other.oldest_waiting_ms);
        self.of_queues.extend(other.of_queues);
        self.of_spaces.extend(other.of_spaces);
        self.startable.extend(other.startable);
        self.records.extend(other.records);
        self.of_windows.extend(other.of_windows);
        self.workers.add(other.workers);
        self.adaptive.extend(other.adaptive);
    }
}

/// An isolated queue, and the space through which it is used.
struct Isolated {
    queue: Box<str>,
    from: Box<str>,
}

/// The totals of all spaces. An isolated queue counts in its own space, but keeps its labels.
async fn queue_totals(app: &Arc<App>) -> Result<QueueTotals, Failure> {
    let mut totals = totals_of_space(app, SpaceNumber::DEFAULT, "default".into(), None).await?;
    let spaces = app.backend.spaces(Consistency::Stale).await.map_err(refusal::read_error)?;
    let isolated = |queue: &QueueOfSpace| {
        let from = spaces.iter().find(|space| space.space == queue.space).map_or("default", |space| &space.name);
        Isolated { queue: queue.queue.clone(), from: from.into() }
    };
    let others: Vec<_> = spaces
        .iter()
        .filter(|space| space.space != SpaceNumber::DEFAULT)
        .map(|space| (space.space, space.name.clone(), space.made_for.as_deref().map(isolated)))
        .collect();
    let deadline = tokio::time::Instant::now() + OTHER_NODES;
    let read = |(space, name, isolated)| tokio::time::timeout_at(deadline, totals_of_space(app, space, name, isolated));
    let mut answers = stream::iter(others).map(read).buffer_unordered(MAX_CONCURRENT);
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(Ok(of_space)) => totals.add(of_space),
            // It is being created or deleted.
            Ok(Err(failure)) if failure.0.code == ErrorCode::SpaceNotFound => {}
            Ok(Err(_)) | Err(_) => totals.unreachable_spaces += 1,
        }
    }
    data_usage::limit_cardinality(&mut totals.of_queues);
    data_usage::limit_cardinality(&mut totals.of_spaces);
    record_metrics::limit_cardinality(&mut totals.records);
    startable::count_all(app, &mut totals.startable).await;
    data_usage::limit_cardinality(&mut totals.of_windows);
    adaptive_metrics::limit_cardinality(&mut totals.adaptive);
    Ok(totals)
}

async fn totals_of_space(
    app: &Arc<App>,
    space: SpaceNumber,
    name: Box<str>,
    isolated: Option<Isolated>,
) -> Result<QueueTotals, Failure> {
    let view = app.read(space, GetSpace, Consistency::Stale).await?;
    let labels = vec![data_usage::label("space", &name)];
    let usage = DataUsage { labels, bytes: view.data_bytes, max_bytes: view.max_bytes };
    let windows =
        DataUsage { bytes: view.window_bytes, max_bytes: Some(app.window_bound().max_bytes), ..usage.clone() };
    let mut totals = QueueTotals { of_spaces: vec![usage], of_windows: vec![windows], ..QueueTotals::default() };
    totals.adaptive = adaptive_metrics::of_space(app, space, &name).await;
    if isolated.is_none() {
        totals.workers = WorkerMetrics::of_space(app, space, &name).await;
    }
    let mut query = willow_query::Query { limit: willow_model::limits::PAGE_LIMIT, ..Default::default() };
    let mut meters = BTreeMap::<_, Vec<_>>::new();
    // During an upgrade, there are none yet.
    for (queue, meter) in app.read(space, GetMeters, Consistency::Stale).await.unwrap_or_default() {
        meters.entry(queue).or_default().push(meter);
    }
    for _ in 0..QUEUE_PAGES {
        let page = app.read(space, QueryQueues { query: query.clone() }, Consistency::Stale).await?;
        for queue in page.items.into_iter().filter(|queue| queue.moved_to.is_none()) {
            let QueueView { channels, counts, dead_letters: dead, consumers_waiting: consumers, data_bytes, .. } =
                queue;
            let from =
                isolated.as_ref().filter(|isolated| *isolated.queue == *queue.name).map(|isolated| &isolated.from);
            let labels =
                vec![data_usage::label("space", from.unwrap_or(&name)), data_usage::label("queue", &queue.name)];
            totals.add(QueueTotals {
                records: vec![QueueRecords::new(&labels, &queue, meters.remove(&queue.id).unwrap_or_default())],
                startable: vec![Series::new(labels.clone(), Backlog::of(space, &queue))],
                of_queues: vec![DataUsage { labels, bytes: data_bytes, max_bytes: queue.config.max_bytes }],
                queues: 1,
                channels,
                counts,
                dead: dead + queue.records.archived_dead_letters,
                consumers,
                data_bytes,
                finished: queue.finished,
                ..QueueTotals::default()
            });
        }
        data_usage::limit_cardinality(&mut totals.of_queues);
        startable::limit_cardinality(&mut totals.startable);
        record_metrics::limit_cardinality(&mut totals.records);
        match page.next_page_token {
            Some(token) => query.page_token = Some(token),
            None => break,
        }
    }
    if totals.counts.waiting > 0 {
        let overview = app.read(space, GetOverview { queues: None }, Consistency::Stale).await?;
        totals.oldest_waiting_ms = overview.oldest_waiting.first().map_or(0, |channel| channel.waits_ms);
    }
    Ok(totals)
}

/// The values of the node and the queues at one moment.
#[derive(Debug)]
struct Moment {
    stats: Stats,
    ready: bool,
    report: NodeReport,
    is_memory_full: bool,
    outage: Option<Unavailable>,
    survey: Arc<Survey>,
    /// `None` while the node is out of service.
    queues: Option<QueueTotals>,
}

impl Collector for Moment {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Self { stats, ready, report, is_memory_full, outage, survey, queues } = self;
        let mut out = Out(&mut encoder);
        out.gauge("node_ready", "1 when the node takes writes", u64::from(*ready))?;
        out.gauge("node_applied_index", "Index of the last log entry applied", stats.applied_index)?;
        out.counter("node_commands", "Commands applied", stats.commands)?;
        out.histogram("node_batch_commands", "Commands of each batch", None, &stats.batch_commands, 1.0)?;
        let seconds = Some(&Unit::Seconds);
        out.histogram("node_durable", "From proposing a batch until it was on disk", seconds, &stats.durable_us, 1e6)?;
        out.histogram("node_apply", "From being on disk until a batch was answered", seconds, &stats.apply_us, 1e6)?;
        out.gauge("node_queue_depth", "Commands waiting to be proposed", stats.queue_depth)?;
        out.gauge("node_waiters", "Requests that are waiting", stats.waiting_callers)?;
        out.counter("node_overloaded", "Proposals refused because too many were queued", stats.overloaded)?;
        out.counter("node_transfers_aborted", "Stalled transfers between partitions", stats.transfers_aborted)?;
        Self::encode_files(&mut out, stats)?;
        out.gauge(
            "node_memory_full",
            "1 when new items or all new data are rejected, to save memory",
            u64::from(*is_memory_full),
        )?;
        out.gauge(
            "node_groups_in_repair",
            "Raft groups whose lost data the node has not recovered yet",
            stats.groups_in_repair,
        )?;
        out.counter("node_repairs", "Times that the node has lost data and needed the others", stats.repairs)?;
        out.gauge(
            "node_diverged",
            "1 when the node has stopped because its state contradicts others",
            u64::from(matches!(outage, Some(Unavailable::Diverged(_)))),
        )?;
        let is_fenced = matches!(outage, Some(Unavailable::Fenced(_)));
        out.gauge("node_fenced", "1 when a restored cluster has replaced that of the node", u64::from(is_fenced))?;
        out.counter(
            "node_digest_checks",
            "Comparisons of the digests of replicas, as their leader",
            stats.digest_checks,
        )?;
        out.counter("node_digest_mismatches", "Comparisons in which the digests differed", stats.digest_mismatches)?;
        out.seconds(
            "node_round_trip",
            "The longest round-trip time to another node",
            stats.round_trip_ms as f64 / 1000.0,
        )?;
        out.counter(
            "node_leader_stalls",
            "Times that this node led a group that could not commit",
            stats.leader_stalls,
        )?;
        out.gauge("cluster_groups_at_risk", "Raft groups that the loss of one zone would stop", stats.groups_at_risk)?;
        out.gauge(
            "cluster_nodes_away",
            "Nodes whose replicas are rebuilt because they stay unreachable",
            stats.nodes_away,
        )?;
        if let Some(free_bytes) = report.free_bytes {
            out.gauge("node_disk_free_bytes", "Free bytes on the disk of the data directory", free_bytes)?;
        }
        // Prometheus compares it with its own clock.
        out.seconds("node_time", "The clock of this machine, as Unix time", since_1970(SystemTime::now()))?;
        let lag = Duration::from_millis(stats.log_time_lag_ms).as_secs_f64();
        out.seconds(
            "log_time_lag",
            "How far log time is behind the wall clock, in the groups that this node leads",
            lag,
        )?;
        out.groups(&report.groups)?;
        out.survey(survey)?;
        queues.as_ref().map_or(Ok(()), |queues| Self::encode_queues(&mut out, queues))
    }
}

impl Moment {
    fn encode_files(out: &mut Out<'_, '_>, stats: &Stats) -> fmt::Result {
        out.counter("node_snapshots", "Snapshots written", stats.snapshots)?;
        out.counter("node_snapshots_failed", "Snapshots that could not be written", stats.snapshots_failed)?;
        out.gauge("node_snapshot_bytes", "Bytes of the last snapshot", stats.snapshot_bytes)?;
        out.gauge("node_payload_bytes", "Bytes of the files of the payload store", stats.payloads.file_bytes)?;
        out.gauge("node_payloads_missing", "Payloads without an intact copy on this node", stats.payloads.missing)?;
        out.gauge("node_log_bytes", "Bytes of log since the last snapshot", stats.log_bytes)?;
        out.counter("node_spaces_restored", "Spaces restored into the running cluster", stats.spaces_restored)?;
        out.counter("node_groups_restarted", "Groups restarted from a replica of this node", stats.groups_restarted)?;
        out.counter("node_erasures", "Completed erasures of a value", stats.erasures)?;
        let overdue = Duration::from_millis(stats.scrub_overdue_ms).as_secs_f64();
        out.seconds("scrub_overdue", "How long deleted data has been due for removal from this disk", overdue)
    }

    fn encode_queues(out: &mut Out<'_, '_>, queues: &QueueTotals) -> fmt::Result {
        out.gauge("queues", "Queues", queues.queues)?;
        out.gauge("queue_spaces_unreachable", "Spaces that the metrics of queues lack", queues.unreachable_spaces)?;
        out.gauge("queue_channels", "Channels of all queues", queues.channels)?;
        out.gauge("queue_data_bytes", "Bytes of data in all items and dead letters", queues.data_bytes)?;
        out.gauge("queue_finished_items", "Finished items that are kept", queues.finished.items)?;
        out.gauge("queue_finished_bytes", "Bytes of their data, results and tracebacks", queues.finished.bytes)?;
        out.gauge(
            "queue_evicted_results",
            "Results that existing queues have removed early for a byte limit",
            queues.finished.evicted,
        )?;
        startable::encode(out.0, &queues.startable)?;
        record_metrics::encode(out.0, &queues.records)?;
        queues.workers.encode(out.0)?;
        adaptive_metrics::encode(out.0, &queues.adaptive)?;
        data_usage::encode(out.0, "queue", "one queue", &queues.of_queues)?;
        data_usage::encode(out.0, "space", "one space", &queues.of_spaces)?;
        data_usage::encode(out.0, "window", "the rate limit windows of one space", &queues.of_windows)?;
        out.gauge("queue_consumers_waiting", "Workers waiting for an item", queues.consumers)?;
        let oldest = queues.oldest_waiting_ms as f64 / 1e3;
        out.seconds("queue_oldest_waiting", "How long the oldest item has waited; paused ones do not count", oldest)?;
        let by_state = [
            ("waiting", queues.counts.waiting),
            ("delayed", queues.counts.delayed),
            ("in_flight", queues.counts.in_flight),
            ("dead", queues.dead),
        ];
        let by_state = by_state.map(|(state, items)| (state.to_owned(), items));
        out.labelled("queue_items", "Items of all queues, by state", "state", by_state)
    }
}

fn since_1970(time: SystemTime) -> f64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64()
}

/// What tools expect to know about every process. The names are those of the Prometheus client libraries.
#[derive(Debug)]
struct Process {
    started: SystemTime,
}

impl Collector for Process {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut out = Out(&mut encoder);
        out.seconds("process_start_time", "Start of the process, as Unix time", since_1970(self.started))?;
        let bytes = os::resident_memory().unwrap_or_default();
        out.gauge("process_resident_memory_bytes", "Memory that the process needs", bytes)?;
        if let Some(open) = os::open_files() {
            out.gauge("process_open_fds", "Open files, which include connections", open as u64)?;
        }
        match os::open_files_limit() {
            Some(most) => out.gauge("process_max_fds", "The most open files that the system allows", most),
            None => Ok(()),
        }
    }
}

/// Writes single metrics.
struct Out<'a, 'e>(&'a mut DescriptorEncoder<'e>);

impl Out<'_, '_> {
    fn gauge(&mut self, name: &str, help: &str, value: u64) -> fmt::Result {
        ConstGauge::new(value).encode(self.0.encode_descriptor(name, help, None, MetricType::Gauge)?)
    }

    fn counter(&mut self, name: &str, help: &str, value: u64) -> fmt::Result {
        ConstCounter::new(value).encode(self.0.encode_descriptor(name, help, None, MetricType::Counter)?)
    }

    /// The values are in parts of a unit. We divide them, and do not multiply by a fraction. So 50 µs is written as
    /// 0.00005, and not as 0.000049999999999999999.
    fn histogram(&mut self, name: &str, help: &str, unit: Option<&Unit>, from: &Histogram, parts: f64) -> fmt::Result {
        let bounds = from.bounds.iter().map(|bound| *bound as f64 / parts).chain([f64::INFINITY]);
        let buckets: Vec<(f64, u64)> = bounds.zip(from.buckets.iter().copied()).collect();
        let mut encoder: MetricEncoder<'_> = self.0.encode_descriptor(name, help, unit, MetricType::Histogram)?;
        encoder.encode_histogram::<NoLabelSet>(from.sum as f64 / parts, from.count(), &buckets, None)
    }

    fn seconds(&mut self, name: &str, help: &str, value: f64) -> fmt::Result {
        let encoder = self.0.encode_descriptor(name, help, Some(&Unit::Seconds), MetricType::Gauge)?;
        ConstGauge::new(value).encode(encoder)
    }

    /// A gauge with one label.
    fn labelled(
        &mut self,
        name: &str,
        help: &str,
        label: &str,
        values: impl IntoIterator<Item = (String, u64)>,
    ) -> fmt::Result {
        let mut encoder = self.0.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (of, value) in values {
            ConstGauge::new(value).encode(encoder.encode_family(&[(label, of.as_str())])?)?;
        }
        Ok(())
    }

    /// All nodes and groups of the cluster. Every node reports all of them, because those that have failed report nothing.
    fn survey(&mut self, survey: &Survey) -> fmt::Result {
        let members = survey.nodes.iter().map(|node| (node.id.to_string(), u64::from(node.report.is_ok())));
        self.labelled("member_reachable", "1 if the member of the cluster answers this node", "member", members)?;
        let begun = || survey.groups.iter().filter(|group| group.availability != Availability::Starting);
        let mut each = |name: &str, help: &str, value: fn(&GroupHealth) -> u64| {
            self.labelled(name, help, "group", begun().map(|group| (group.group.to_string(), value(group))))
        };
        each("group_available", "1 if the group can commit, as this node sees it", |group| {
            u64::from(group.availability != Availability::Unavailable)
        })?;
        each("group_replicas", "Replicas that the group should have", |group| group.replicas as u64)?;
        each("group_live_replicas", "Voters that answer, can write, and follow the leader", |group| {
            group.live_replicas as u64
        })
    }

    /// This node's view of its Raft groups. The label is the id of the group, as in `willow cluster status`.
    fn groups(&mut self, groups: &[GroupReport]) -> fmt::Result {
        let mut each = |name: &str, help: &str, value: fn(&GroupReport) -> u64| {
            self.labelled(name, help, "group", groups.iter().map(|group| (group.group.0.to_string(), value(group))))
        };
        // A leader that is cut off does not know this yet. But `group_available` does.
        each("group_leading", "1 if this node leads the group, as far as it knows", |group| {
            u64::from(group.role == Role::Leader)
        })?;
        each("group_voters", "Nodes that vote in the group", |group| group.voters.len() as u64)?;
        each("group_term", "Grows with each election", |group| group.term)?;
        each("group_committed_index", "Last entry that is committed", |group| group.committed_index)?;
        each("group_applied_index", "Last entry that this node has applied", |group| group.applied_index)
    }
}
