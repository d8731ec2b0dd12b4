//! Shows queues, channels and items as text in scripts.

use willow_core::{
    Listing,
    limiter::{Blocking, BucketView},
    queue::{
        Activity, Cause, CauseKind, ChannelExplanation, ChannelView, Counts, HistoryCounts, HistoryEntry, HistoryGroup,
        HistoryView, Holder, HolderKind, ItemResult, ItemView, ItemsAhead, LastDue, Minute, Overview, OverviewTotals,
        PauseKind, QueryTaints, QueueView, Reason, ScheduleView, Taint, WaitingChannel, WaitingConsumer,
    },
};
use willow_model::Value;
use willow_query::Query;

pub(crate) fn queue(view: &QueueView) -> String {
    let QueueView { channels, dead_letters, consumers_waiting, .. } = view;
    let pause = |(kind, query): &(PauseKind, Option<Query>)| {
        let what = if *kind == PauseKind::Dequeue { "paused" } else { "draining" };
        format!(", {what}: {}", of(query.as_ref()))
    };
    let pauses: String = view.pauses.iter().map(pause).collect();
    let counts = counts(view.counts);
    format!("{counts} in {channels} channels, {dead_letters} dead, {consumers_waiting} consumers wait{pauses}")
}

pub(crate) fn channel(view: &ChannelView) -> String {
    let metadata = view.metadata.as_ref().map_or_else(String::new, |pairs| format!(", metadata {{{pairs}}}"));
    let taints = if view.taints.is_empty() { String::new() } else { format!(", taints {}", keys(&view.taints)) };
    let idle = view.idle_ms.map_or_else(String::new, |ms| format!(", delivered {ms} ago"));
    let oldest = view.oldest_waiting_ms.map_or_else(String::new, |ms| format!(", oldest {ms}"));
    format!("{{{}}} {}{oldest}{idle}{metadata}{taints}", view.key_values, counts(view.counts))
}

pub(crate) fn item(view: &ItemView) -> String {
    let ItemView { key_values, state, attempts, .. } = view;
    let data = String::from_utf8_lossy(view.data.as_deref().unwrap_or_default());
    let most = view.options.max_attempts.map_or_else(|| "unlimited".to_owned(), |most| most.to_string());
    let mut text = format!("{{{key_values}}} {data}: {state:?}, attempts {attempts}/{most}");
    let times = [("due in", view.due_in_ms), ("expires in", view.expires_in_ms), ("lease", view.lease_expires_in_ms)];
    for (what, ms) in times {
        text.extend(ms.map(|ms| format!(", {what} {ms}")));
    }
    text.extend((!view.after.is_empty()).then(|| format!(", after {} others", view.after.len())));
    text.extend(view.consumer.as_ref().map(|consumer| format!(", at {consumer}")));
    text.extend(view.progress.as_ref().map(|progress| format!(", as far as {progress}")));
    text.extend(view.death.map(|death| format!(", {death:?}")));
    text.extend(view.reason.as_ref().map(|reason| format!(", because {reason}")));
    text
}

pub(crate) fn result(result: &ItemResult) -> String {
    match result {
        ItemResult::Unfinished { state, progress } => {
            format!(
                "{state:?}{}",
                progress.as_ref().map_or_else(String::new, |progress| format!(", as far as {progress}"))
            )
        }
        ItemResult::Ended { result, output, reason, .. } => {
            let mut text = format!("{result:?}");
            text.extend(output.as_ref().map(|output| format!(", returned {}", String::from_utf8_lossy(output))));
            text.extend(reason.as_ref().map(|reason| format!(", because {reason}")));
            text
        }
    }
}

pub(crate) fn history(page: &Listing<HistoryView>) -> Vec<String> {
    let entry = |view: &HistoryView| {
        let HistoryEntry { key_values, result, attempt, waited_ms, worked_ms, .. } = &view.entry;
        let mut text = format!(
            "{} ago: {{{key_values}}} {result:?}, attempt {attempt}, waited {waited_ms}, worked {worked_ms}",
            view.ended_ago_ms
        );
        text.extend(view.entry.consumer.as_ref().map(|consumer| format!(", at {consumer}")));
        text.extend(view.entry.reason.as_ref().map(|reason| format!(", because {reason}")));
        text
    };
    let mut lines: Vec<String> = page.items.iter().map(entry).collect();
    lines.extend(page.next_page_token.as_ref().map(|_| "more".to_owned()));
    lines.extend(page.count.map(|count| format!("{} in all", count.value)));
    lines.extend(page.unknown_keys.iter().map(|key| format!("nothing has the key {}", key.as_str())));
    if lines.is_empty() { vec!["none".to_owned()] } else { lines }
}

pub(crate) fn history_counts(counts: &HistoryCounts) -> Vec<String> {
    let group = |group: &HistoryGroup| {
        let value = |value: &Option<Value>| value.as_ref().map_or_else(|| "-".to_owned(), ToString::to_string);
        let values: Vec<String> = group.values.iter().map(value).collect();
        format!("{}: {}, worked {}", values.join(" "), group.count, group.worked_ms)
    };
    counts.groups.iter().map(group).chain([format!("others: {}", counts.others)]).collect()
}

pub(crate) fn activity(activity: &Activity) -> Vec<String> {
    let last = activity.minutes.last().map_or(0, |minute| minute.number);
    let minutes =
        activity.minutes.iter().filter(|minute| **minute != Minute { number: minute.number, ..Minute::default() });
    let line = |minute: &Minute| {
        let Minute { number, enqueued, started, done, failed, dead, cancelled, waited_ms, worked_ms } = minute;
        format!(
            "{} min ago: {enqueued} enqueued, {started} started, {done} done, {failed} failed, {dead} dead, {cancelled} \
             cancelled, waited {waited_ms}, worked {worked_ms}",
            last - number
        )
    };
    minutes.map(line).chain([format!("{} bytes of history", activity.history_bytes)]).collect()
}

pub(crate) fn explanation(explained: &ChannelExplanation) -> Vec<String> {
    let ChannelExplanation { eligible, matching_consumers, reasons, .. } = explained;
    let first = format!("eligible: {eligible}, {matching_consumers} waiting consumers fit");
    std::iter::once(first).chain(reasons.iter().map(|of| format!("  {}", reason(of)))).collect()
}

pub(crate) fn ahead(ahead: ItemsAhead) -> String {
    let ItemsAhead { in_channel, in_queue, more } = ahead;
    format!("{in_queue}{} before it, {in_channel} in its channel", if more { " and more" } else { "" })
}

pub(crate) fn holder(holder: &Holder) -> String {
    let Holder { key_values, amount, kind } = holder;
    match kind {
        HolderKind::Item { queue, consumer, held_for_ms, expires_in_ms, .. } => {
            let since = held_for_ms.map_or_else(String::new, |ms| format!(", for {ms}"));
            let consumer = consumer.as_deref().unwrap_or("somebody");
            format!("{amount}: an item of {queue} {{{key_values}}} at {consumer}{since}, {expires_in_ms} left")
        }
        HolderKind::Hold { expires_in_ms, .. } => {
            format!("{amount}: a hold of {{{key_values}}}, {expires_in_ms} left")
        }
        HolderKind::Counter => format!("{amount}: the counter {{{key_values}}}"),
    }
}

fn reason(reason: &Reason) -> String {
    match reason {
        Reason::Empty => "empty".to_owned(),
        Reason::NotDue { due_in_ms } => format!("not due for {due_in_ms}"),
        Reason::After { items, .. } => {
            let items: Vec<String> = items.iter().map(|item| format!("{{{}}}", item.key_values)).collect();
            format!("to begin after {}", items.join(", "))
        }
        Reason::Paused(queries) => {
            let queries: Vec<String> = queries.iter().map(|query| of(query.as_ref())).collect();
            format!("paused: {}", queries.join(", "))
        }
        Reason::Tainted(taints) => format!("tainted {}", keys(taints)),
        Reason::Limited(limits) => {
            let limit = |of: &Blocking| {
                let Blocking { rule_name, bucket, used, requested, limit, retry, .. } = of;
                let bucket = bucket.as_ref().expect("few limits are in the way");
                let in_window = |per_ms| format!(" per {per_ms}, retry after {:?}", retry.after_ms());
                let window = retry.per_ms().map_or_else(String::new, in_window);
                format!("{rule_name} [{bucket}] {used}+{requested}/{limit}{window}")
            };
            format!("limited by {}", limits.iter().map(limit).collect::<Vec<_>>().join(", "))
        }
        Reason::NoConsumerMatches { waiting } => format!("no consumer fits, of {waiting} waiting"),
        Reason::InFlight { items } => format!("waits for {items} in flight"),
        Reason::TaintedByQuery { taints, queries } => {
            let queries: Vec<String> = queries.iter().map(query_taints).collect();
            format!("tainted {}: {}", keys(taints), queries.join(", "))
        }
    }
}

pub(crate) fn query_taints(QueryTaints { filter, taints }: &QueryTaints) -> String {
    let query = Some(filter).filter(|filter| !filter.is_all()).cloned().map(Query::of);
    format!("{} for {}", keys(taints), of(query.as_ref()))
}

fn of(query: Option<&Query>) -> String {
    query.map_or_else(|| "all".to_owned(), ToString::to_string)
}

fn keys(taints: &[Taint]) -> String {
    taints.iter().map(|taint| &*taint.key).collect::<Vec<_>>().join(",")
}

fn counts(counts: Counts) -> String {
    let Counts { waiting, delayed, in_flight } = counts;
    format!("{waiting} waiting, {delayed} delayed, {in_flight} in flight")
}

pub(crate) fn schedule(view: &ScheduleView) -> String {
    let ScheduleView { item, timetable, due_ms, last, .. } = view;
    let (data, cron) = (String::from_utf8_lossy(&item.data), timetable.cron.join(", "));
    let next = due_ms.map_or_else(|| "never again".to_owned(), |due_ms| format!("due at {due_ms}"));
    let last = last.as_ref().map_or_else(String::new, |LastDue { due_ms, added }| {
        let added = match added {
            Some(Ok(_)) => "added".to_owned(),
            Some(Err(error)) => format!("refused: {error}"),
            None => "skipped".to_owned(),
        };
        format!(", at {due_ms} {added}")
    });
    format!("{{{}}} {data}: {cron}, {next}{last}", item.key_values)
}

pub(super) fn consumer(consumer: &WaitingConsumer) -> String {
    let WaitingConsumer { consumer, query, max_items, waits_ms, ends_in_ms } = consumer;
    let name = consumer.as_deref().unwrap_or("somebody");
    format!("{name} wants {max_items} of ({query}), waits {waits_ms}, ends in {ends_in_ms}")
}

pub(super) fn overview(overview: &Overview) -> Vec<String> {
    let OverviewTotals { queues, counts, dead_letters, consumers_waiting } = overview.queues;
    let Counts { waiting, delayed, in_flight } = counts;
    let done: u32 = overview.minutes.iter().map(|minute| minute.done).sum();
    let first = format!(
        "{queues} queues: {waiting} waiting, {delayed} delayed, {in_flight} in flight, {dead_letters} dead, \
         {consumers_waiting} consumers wait, {done} done in {} minutes",
        overview.minutes.len()
    );
    let channel = |of: &WaitingChannel| format!("{} {{{}}} waits {}", of.queue, of.key_values, of.waits_ms);
    std::iter::once(first).chain(overview.oldest_waiting.iter().map(channel)).collect()
}

pub(super) fn cause(cause: &Cause) -> String {
    let what = match &cause.kind {
        CauseKind::Limit(BucketView { rule_name, key_values, used, limit, .. }) => {
            format!("limit {rule_name} {{{key_values}}} {used}/{}", limit.most().unwrap_or_default())
        }
        CauseKind::Lock(lock) => format!("lock {{{}}}", lock.key_values),
        CauseKind::Pause(query) => format!("pause of ({})", query.clone().unwrap_or_default()),
        CauseKind::Taints(taints) => {
            format!("taints {}", taints.iter().map(|taint| &*taint.key).collect::<Vec<_>>().join(","))
        }
        CauseKind::EarlierItem => "an earlier item".to_owned(),
        CauseKind::NoWorker { in_flight, consumers_waiting } => {
            format!("no worker; {in_flight} in flight, {consumers_waiting} wait")
        }
    };
    let queues: Vec<_> = cause.queues.iter().map(|(queue, items)| format!("{items} of {queue}")).collect();
    format!("{}: {what} [{}]", cause.waiting, queues.join(", "))
}

pub(super) fn enqueued(enqueued: &willow_core::queue::Enqueued) -> String {
    let waits_for = enqueued.waits_for.map(|items| format!(", waits for {items}"));
    let max_weight = enqueued.max_weight.map(|weight| format!(", heavier than a limit of {weight}"));
    let unknown = enqueued.unknown_after.as_ref().map(|positions| format!(", unknown {positions:?}"));
    format!("{:?}{}", enqueued.how, [waits_for, unknown, max_weight].into_iter().flatten().collect::<String>())
}
