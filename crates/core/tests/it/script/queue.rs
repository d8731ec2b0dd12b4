//! The commands for the Queue. Every script starts with a machine that has the queue `q`.
//!
//! ```text
//! create NAME             another queue: `put`, `take`, `ack`, `nack` and `settle` select it with `--queue NAME`
//! settings [--max N] [--dead N] [--lease MS] [--attempts N|unlimited] [--backoff INITIAL/FACTOR/MAX]
//! change                  the same options; keeps what is not given, and `--max none` takes the bound away
//! put KEY=VALUE… --data TEXT [--priority N] [--weight N] [--delay MS] [--expires MS] [--attempts N|unlimited]
//!         [--lease MS] [--updatable] [--in-order] [--at MS] [--postpone MS] [--after ITEM,… | --behind KEY=VALUE] [--anyway]
//!         [--retry front|back] [--once KEY | --period START:END] [--from SOURCE/POSITION [--id ID] [--created MS]]
//!         [+ KEY=VALUE… …]
//!                         a period is given in ms since the beginning of the script
//! resolve KEY=VALUE… --from SOURCE/POSITION [--id ID] [+ …]       whether these items were added
//! take [QUERY] [--max N] [--wait MS] [--lease MS] [--tolerate KEY,…] [--consumer WHO] [--request ID] [--prefetch]
//!         [--order oldest|priority|idle|random|round:CURSOR|by:KEY[:desc]|fair:KEY[:VALUE=WEIGHT,…]]
//!                         each delivery gets a name: d1, d2, …
//! ack | release | extend DELIVERY… [--lease MS]
//! settle DELIVERY ack|again|nack|release|unstarted|extend [--in MS] [+ …] [--next N]
//! stop ITEM              cancels the item of this delivery, or with this data
//! stop-all [QUERY]       also items in flight
//! front | now [QUERY] [--item ITEM]       brings items forward
//! count [QUERY]          how many items wait or are delayed
//! ahead KEY=VALUE… [--item ITEM]          how many are delivered before the next one of this channel, or before this item
//! holders NAME KEY=VALUE…                 who uses this bucket of a rule
//! nack DELIVERY [--delay MS] [--position front|back] [--reason WHY]
//! cancel WAITER|last     ends the wait, or undoes what it was granted; `last` is the last request that has an id
//! label KEY=VALUE… --set KEY=VALUE,… | --unset KEY,…
//! taint KEY=VALUE… [--with KEY,…]
//! prepare KEY=VALUE… [--with KEY,…]       taints a channel that need not exist
//! taint-all [QUERY] [--with KEY,…]        taints all channels that match, now and later
//! pause | drain | resume | purge [QUERY]
//! redrive | bury [QUERY] [--max N]        `bury` removes dead letters for good; `redrive` also takes `--anyway`
//! remove KEY=VALUE…                       the channel
//! repeat KEY=VALUE… --data TEXT [--cron TEXT] --at MS      adds the item again and again, first at this time
//! due KEY=VALUE… --at MS [--next MS] [--skip]              a node says that the item is due
//! repeat-no-more KEY=VALUE…
//! rule | limit NAME KEY=VALUE… --limit N [--per MS]
//! override | edit | delete | headroom …   as `override`, `edit`, `delete` and `explain` of the Limiter
//! begun KEY=VALUE… [--amount N]           sets what has started in the windows of this counter
//! explain KEY=VALUE…
//! remember BYTES                          sets the size of the history; with 0, no finished items are kept either
//! history [QUERY]                         also with `order by`, `limit` and `count`
//! tally KEY,… [in QUERY]                  counts the entries of the history by these keys
//! activity                                the minutes in which something happened
//! consumers QUERY | overview | causes       `causes` is a part of the overview: what is in the way
//! queue | channels | items | dead | counters | schedules | taints
//! ```
//! With `--by NUMBER`, a command comes from the identity with this number.

use std::collections::BTreeMap;

use willow_core::{
    Command, Outcome, Refusal, Reply,
    access::{IdentityNumber, Right},
    limiter::{
        self, CreateRule, GetRule, Limit, NamedBucket, QueryCounters, RuleMode, Selector, SetCounter, UpdateRule,
    },
    queue::{
        self, Ack, AddDueItem, After, CancelItem, ChannelView, ConfigureQueue, Corrected, CountHistory, CountItems,
        CountItemsAhead, CreateQueue, DeleteChannel, DeleteSchedule, Delivered, Delivery, Dequeue, Enqueue,
        ExplainChannel, Extend, FindHolders, GetActivity, GetItemResult, GetOverview, GetQueryTaints, GetQueue,
        GetSchedule, IfMissed, ItemChange, ItemState, ItemView, Nack, NewItem, Other, PatchMetadata, Pause, PauseKind,
        PrepareChannel, Purge, PurgeDeadLetters, QueryChannels, QueryConsumers, QueryDeadLetters, QueryHistory,
        QueryItems, QuerySchedules, Redrive, Release, Reschedule, RescheduleTo, Resume, SetSchedule, Settle,
        SettleReply, Settled, Settlement, Settling, TaintChannels, Timetable,
    },
};
use willow_model::{Id, Key};
use willow_query::{Filter, Query};

use super::{
    Group, Words, queue_text,
    queue_words::{
        change, channel, dequeue, new_item, patch, position, query, resolve, selected, settings, small, taints,
    },
};
use crate::support::{
    EPOCH_MS, Logged, kv, pattern,
    queue::{config, q},
};

#[derive(Default)]
pub(crate) struct Vocabulary {
    /// Deliveries by name.
    deliveries: BTreeMap<String, Delivered>,
    began: bool,
}

impl super::Vocabulary for Vocabulary {
    fn run(&mut self, words: &Words, logged: &mut Logged) -> Result<Vec<String>, String> {
        if !std::mem::replace(&mut self.began, true) {
            let create = CreateQueue { name: "q".into(), key_values: None, config: config() };
            logged.apply(create).map_err(|error| error.to_string())?;
        }
        if let Some(shown) = self.show(words, logged)? {
            return Ok(shown);
        }
        if words.verb == "cancel" {
            return words.cancel(logged);
        }
        let command = match self.limits(words)? {
            Some(command) => Command::Limit(command),
            None if words.verb == "create" => {
                Command::from(CreateQueue { name: words.text().into(), key_values: None, config: config() })
            }
            None if words.verb == "due" => Command::from(due(words, logged)?),
            None if words.verb == "stop" => {
                Command::from(CancelItem { queue: q(), item: self.item(words.text(), logged)?, within: None })
            }
            None if matches!(words.verb.as_str(), "front" | "now") => {
                let item = words.option("item").map(|name| self.item(name, logged)).transpose()?;
                let to = if words.verb == "now" { RescheduleTo::Now } else { RescheduleTo::Front };
                Command::from(Reschedule { queue: q(), item, query: query(words)?, to, change: None, operation: None })
            }
            None if words.verb == "move" => {
                let item = words.option("item").map(|name| self.item(name, logged)).transpose()?;
                let priority =
                    words.option("priority").map(str::parse).transpose().map_err(|_| "--priority: a number")?;
                let due_ms = words.number("at")?.map(|ms| EPOCH_MS + ms);
                let change = Some(ItemChange { delay_ms: words.number("delay")?, due_ms, priority });
                Command::from(Reschedule {
                    queue: q(),
                    item,
                    query: query(words)?,
                    to: RescheduleTo::Now,
                    change,
                    operation: None,
                })
            }
            None if words.verb == "correct" => {
                let data = words.option("data").unwrap_or_default().as_bytes().into();
                let item = self.item(words.text(), logged)?;
                let corrected = Some(Box::new(Corrected { item, data, content_type: "text/plain".into() }));
                Command::from(Redrive { corrected, ..Redrive::new(q(), None, 1) })
            }
            None => Command::Queue(self.command(words, logged)?),
        };
        let identity = words.number("by")?.map(u32::try_from).transpose().map_err(|_| "--by: a smaller number")?;
        let command = match identity.map(IdentityNumber) {
            Some(identity) => command.on_behalf_of(Right { identity, epoch: 0 }),
            None => command,
        };
        let reply = logged.apply_with(words.option("request"), command);
        Ok(self.reply(&reply))
    }

    fn effects(&mut self, logged: &mut Logged) -> Vec<String> {
        let mut lines = Vec::new();
        for (waiter, reply) in logged.take_resolved() {
            lines.push(format!("w{} => {}", waiter.0, self.reply(&reply).join("; ")));
        }
        lines
    }
}

impl Vocabulary {
    #[expect(clippy::too_many_lines, reason = "one arm for each word of a script")]
    fn command(&self, words: &Words, logged: &Logged) -> Result<queue::Command, String> {
        let queue = selected(words);
        Ok(match words.verb.as_str() {
            "create" => queue::Command::CreateQueue(CreateQueue {
                name: words.text().into(),
                key_values: None,
                config: config(),
            }),
            "settings" => queue::Command::UpdateQueue(settings(words)?),
            "change" => queue::Command::PatchQueue(change(words)?),
            "put" => {
                let items = words.groups.iter().map(|group| self.new_item(group, logged)).collect::<Result<_, _>>()?;
                queue::Command::Enqueue(Enqueue { queue, items })
            }
            "resolve" => queue::Command::ResolveSources(resolve(words)?),
            "take" => queue::Command::Dequeue(dequeue(words)?),
            "ack" => {
                let items = words.text().split(' ').map(|name| self.delivered(name)).collect::<Result<_, _>>()?;
                queue::Command::Ack(Ack { queue, items })
            }
            "nack" => queue::Command::Nack(Nack {
                queue,
                delivered: self.delivered(words.text())?,
                delay_ms: words.number("delay")?,
                position: position(words.option("position"))?,
                reason: words.option("reason").map(Into::into),
            }),
            "settle" => queue::Command::Settle(self.settle(words)?),
            "stop-all" => {
                queue::Command::Cancel(queue::Cancel { queue, query: query(words)?, operation: None, within: None })
            }
            "release" => queue::Command::Release(Release { queue, delivered: self.delivered(words.text())? }),
            "extend" => {
                let delivered = self.delivered(words.text())?;
                queue::Command::Extend(Extend { queue, delivered, lease_ms: words.number("lease")? })
            }
            "prepare" => {
                let PatchMetadata { set, taints, .. } = patch(words)?;
                let key_values = kv(words.text());
                queue::Command::PrepareChannel(PrepareChannel { queue, key_values, set, taints, only_removes: None })
            }
            "label" | "taint" => queue::Command::PatchMetadata(patch(words)?),
            "taint-all" => {
                let (filter, taints) = (query(words)?.unwrap_or_default().filter, taints(words));
                queue::Command::TaintChannels(TaintChannels { queue, filter, taints, only_removes: None })
            }
            "repeat" => {
                let cron = vec![words.option("cron").unwrap_or("0 * * * *").into()];
                let timetable = Timetable {
                    cron,
                    time_zone: "UTC".into(),
                    if_missed: IfMissed::AddOne,
                    if_overlapping: Default::default(),
                };
                let (item, due_ms) = (NewItem { timing: None, ..new_item(&words.groups[0])? }, words.number("at")?);
                queue::Command::SetSchedule(SetSchedule { queue, item, timetable, due_ms })
            }
            "repeat-no-more" => queue::Command::DeleteSchedule(DeleteSchedule { queue, key_values: kv(words.text()) }),
            "pause" => {
                queue::Command::Pause(Pause { queue, query: query(words)?, kind: PauseKind::Dequeue, for_ms: None })
            }
            "drain" => {
                queue::Command::Pause(Pause { queue, query: query(words)?, kind: PauseKind::Enqueue, for_ms: None })
            }
            "resume" => queue::Command::Resume(Resume { queue, query: query(words)? }),
            "purge" => queue::Command::Purge(Purge { queue, query: query(words)?, operation: None, within: None }),
            "redrive" => {
                let max_items = small(words, "max", 100)?;
                let ignores_failures = words.option("anyway").is_some();
                queue::Command::Redrive(Redrive { ignores_failures, ..Redrive::new(queue, query(words)?, max_items) })
            }
            "bury" => {
                let max_items = small(words, "max", 100)?;
                queue::Command::PurgeDeadLetters(PurgeDeadLetters {
                    queue,
                    query: query(words)?,
                    max_items,
                    operation: None,
                })
            }
            "remember" => {
                let history_bytes = words.text().parse().map_err(|_| "remember BYTES")?;
                let mut patch = change(&Words { verb: "change".to_owned(), groups: vec![Group::default()] })?;
                patch.keep_results_ms = (history_bytes == 0).then_some(0);
                let change = queue::QueueChange::Patch(patch);
                queue::Command::ConfigureQueue(ConfigureQueue { change, history_bytes })
            }
            "remove" => {
                queue::Command::DeleteChannel(DeleteChannel { queue, channel: channel(words.text()), within: None })
            }
            other => return Err(format!("{other}: not a word of the Queue's")),
        })
    }

    fn settle(&self, words: &Words) -> Result<Settle, String> {
        let settlement = |group: &Group| {
            let (name, how) = group.text.split_once(' ').ok_or("settle DELIVERY HOW")?;
            let ms = group.options.get("in").map(|ms| ms.parse()).transpose().map_err(|_| "--in MS")?;
            let text = |name: &str| group.options.get(name).map(String::as_str);
            let how = match how {
                "ack" => Settling::Ack { again_in_ms: None, output: text("output").map(|text| text.as_bytes().into()) },
                "again" => Settling::Ack { again_in_ms: Some(ms.unwrap_or(0)), output: None },
                "nack" => Settling::Nack { delay_ms: ms, position: None, reason: None, gives_up: false, output: None },
                "give-up" => {
                    let reason = text("reason").map(Into::into);
                    Settling::Nack { delay_ms: None, position: None, reason, gives_up: true, output: None }
                }
                "release" => Settling::Release,
                "unstarted" => Settling::ReleaseUnstarted,
                "extend" => Settling::Extend { lease_ms: ms, progress: text("progress").map(Into::into) },
                other => return Err(format!("{other}: ack, again, nack, give-up, release or extend")),
            };
            Ok(Settlement { delivered: self.delivered(name)?, how, report: None })
        };
        let next = words.number("next")?.map(|items| {
            let next = dequeue(&Words { verb: "take".to_owned(), groups: vec![Group::default()] })?;
            Ok::<_, String>(Box::new(Dequeue { max_items: u32::try_from(items).map_err(|_| "--next N")?, ..next }))
        });
        let settlements = words.groups.iter().map(settlement).collect::<Result<_, _>>()?;
        Ok(Settle { queue: selected(words), settlements, next: next.transpose()? })
    }

    /// The item of this delivery, or with this data.
    /// A new item, which may wait for others.
    fn new_item(&self, group: &Group, logged: &Logged) -> Result<NewItem, String> {
        let names = group.options.get("after").into_iter().flat_map(|names| names.split(','));
        let mut others = names.map(|name| self.item(name, logged).map(Other::Item)).collect::<Result<Vec<_>, _>>()?;
        others.extend(group.options.get("behind").map(|channel| Other::Channel(kv(channel))));
        let after =
            After { others, ignores_failures: group.options.contains_key("anyway"), ended: Vec::new(), within: None };
        let mut item = new_item(group)?;
        if !after.others.is_empty() {
            item.timing.get_or_insert_default().after = Some(after);
        }
        Ok(item)
    }

    fn item(&self, name: &str, logged: &Logged) -> Result<Id, String> {
        let of_delivery = self.deliveries.get(name).map(|delivered| delivered.item);
        let with_data = |item: ItemView| item.data.is_some_and(|data| *data == *name.as_bytes()).then_some(item.id);
        let (queue, query, with) = (q(), Query::default(), true);
        let items = QueryItems { queue: queue.clone(), query: query.clone(), states: vec![], with_data: with };
        let items = logged.machine.read(&items).map_err(|refusal| refusal.to_string())?.items;
        let dead = QueryDeadLetters { queue, query, with_data: with };
        let dead = logged.machine.read(&dead).map_err(|refusal| refusal.to_string())?.items;
        let item = of_delivery.or_else(|| items.into_iter().chain(dead).find_map(with_data));
        item.ok_or_else(|| format!("no item {name}"))
    }

    fn limits(&self, words: &Words) -> Result<Option<limiter::Command>, String> {
        let (name, rest) = words.text().split_once(' ').unwrap_or_else(|| (words.text(), ""));
        let per_ms = words.number("per")?;
        let limit = || {
            let limit = words.number("limit")?.ok_or_else(|| "--limit is missing".to_owned())?;
            Ok::<_, String>(Limit::new(Some(limit), per_ms))
        };
        let mode = RuleMode::Enforce;
        Ok(match words.verb.as_str() {
            "rule" => {
                let rule = CreateRule {
                    name: name.into(),
                    key_values: pattern(rest),
                    limit: limit()?,
                    mode,
                    beside: false,
                    zone: None,
                    anchor: None,
                    unit: None,
                    owner: None,
                    spans_queues: false,
                    flow: Default::default(),
                };
                Some(limiter::Command::CreateRule(rule))
            }
            "limit" => Some(limiter::Command::UpdateRule(UpdateRule {
                rule: Selector::Name(name.into()),
                name: None,
                key_values: None,
                limit: limit()?,
                mode,
                if_match: None,
                zone: None,
                anchor: None,
                unit: None,
                owner: None,
                successor: None,
                flow: Default::default(),
            })),
            "begun" => {
                let (key_values, amount) = (kv(words.text()), words.number("amount")?.unwrap_or(0));
                Some(limiter::Command::SetCounter(SetCounter { key_values, amount, only_begun: true, unit: None }))
            }
            "override" | "edit" | "delete" => Some(super::limiter::edit(words)?),
            _ => None,
        })
    }

    fn delivered(&self, name: &str) -> Result<Delivered, String> {
        self.deliveries.get(name).copied().ok_or_else(|| format!("no delivery is called {name}"))
    }

    fn show(&self, words: &Words, logged: &Logged) -> Result<Option<Vec<String>>, String> {
        let (machine, all) = (&logged.machine, Query::default());
        let failed = |refusal: Refusal| refusal.to_string();
        let mut lines: Vec<String> = match words.verb.as_str() {
            "queue" => {
                return Ok(machine.read(&GetQueue { queue: q() }).ok().map(|view| vec![queue_text::queue(&view)]));
            }
            "explain" => {
                let explained = machine.read(&ExplainChannel { queue: q(), channel: channel(words.text()) });
                let nothing = |_| vec!["no such channel".to_owned()];
                return Ok(Some(explained.map_or_else(nothing, |explained| queue_text::explanation(&explained))));
            }
            "headroom" => return super::limiter::explain(words, logged).map(Some),
            "count" => {
                let states = vec![ItemState::Waiting, ItemState::Delayed];
                let count = CountItems { queue: q(), query: query(words)?, states };
                vec![machine.read(&count).map_err(failed)?.to_string()]
            }
            "ahead" => {
                let item = words.option("item").map(|name| self.item(name, logged)).transpose()?;
                let count = CountItemsAhead { queue: q(), channel: channel(words.text()), item, query: None };
                let ahead = machine.read(&count).map_err(failed)?;
                vec![ahead.map_or_else(|| "it does not wait".to_owned(), queue_text::ahead)]
            }
            "holders" => holders(words, logged)?,
            "channels" => {
                let page = machine.read(&QueryChannels { queue: q(), query: all }).map_err(failed)?;
                page.items.iter().map(|view: &ChannelView| queue_text::channel(view)).collect()
            }
            "items" => {
                let read = QueryItems { queue: q(), query: all, states: vec![], with_data: true };
                let page = machine.read(&read).map_err(failed)?;
                page.items.iter().map(|view: &ItemView| queue_text::item(view)).collect()
            }
            "dead" => {
                let page =
                    machine.read(&QueryDeadLetters { queue: q(), query: all, with_data: true }).map_err(failed)?;
                debug_assert!(page.items.iter().all(|view| view.state == ItemState::Dead));
                page.items.iter().map(|view: &ItemView| queue_text::item(view)).collect()
            }
            "consumers" => return consumers(words, logged).map(Some),
            "result" => return self.result(words, logged).map(|text| Some(vec![text])),
            "overview" => {
                let overview = machine.read(&GetOverview { queues: None }).map_err(failed)?;
                return Ok(Some(queue_text::overview(&overview)));
            }
            "causes" => {
                let overview = machine.read(&GetOverview { queues: None }).map_err(failed)?;
                return Ok(Some(overview.causes.iter().map(queue_text::cause).collect()));
            }
            "taints" => {
                let taints = machine.read(&GetQueryTaints { queue: q(), within: all.filter }).map_err(failed)?;
                taints.iter().map(queue_text::query_taints).collect()
            }
            "schedules" => {
                let page = machine.read(&QuerySchedules { queue: q(), query: all }).map_err(failed)?;
                page.items.iter().map(queue_text::schedule).collect()
            }
            "counters" => {
                let page = machine.read(&QueryCounters { query: all }).map_err(failed)?;
                let line =
                    |of: &limiter::CounterView| format!("{{{}}} held {} of {}", of.key_values, of.held, of.amount);
                page.items.iter().map(line).collect()
            }
            _ => return show_history(words, logged),
        };
        // Sorted as text, because ids are hashes, and their order means nothing.
        lines.sort();
        if lines.is_empty() {
            lines.push("none".to_owned());
        }
        Ok(Some(lines))
    }

    fn result(&self, words: &Words, logged: &Logged) -> Result<String, String> {
        let item = self.item(words.text(), logged)?;
        let read = GetItemResult { queue: q(), item, wait_ms: 0, within: Filter::all() };
        let result = logged.machine.read(&read);
        Ok(result.map_or_else(|refusal| format!("refused: {refusal}"), |of| queue_text::result(&of)))
    }

    fn reply(&mut self, reply: &Reply) -> Vec<String> {
        match reply {
            Ok(Outcome::Waiting(waiter)) => vec![format!("waiting as w{}", waiter.0)],
            Ok(Outcome::Queue(queue::Outcome::Dequeued(deliveries))) if deliveries.is_empty() => {
                vec!["nothing".to_owned()]
            }
            Ok(Outcome::Queue(queue::Outcome::Dequeued(deliveries))) => {
                deliveries.iter().map(|delivery| self.delivery(delivery)).collect()
            }
            Ok(Outcome::Queue(queue::Outcome::Enqueued(answers))) => answers
                .iter()
                .map(|answer| match answer {
                    Ok(enqueued) => queue_text::enqueued(enqueued),
                    Err(error) => format!("refused: {error}"),
                })
                .collect(),
            Ok(Outcome::Queue(queue::Outcome::Acked(answers))) => answers
                .iter()
                .map(|answer| answer.as_ref().map_or_else(|error| format!("refused: {error}"), |()| "done".to_owned()))
                .collect(),
            Ok(Outcome::Queue(queue::Outcome::Settled(SettleReply { results, next }))) => {
                let result = |result: &Result<Settled, _>| {
                    result.as_ref().map_or_else(|error| format!("refused: {error}"), |settled| format!("{settled:?}"))
                };
                let results: Vec<_> = results.iter().map(result).collect();
                results.into_iter().chain(next.iter().map(|delivery| self.delivery(delivery))).collect()
            }
            Ok(Outcome::Queue(queue::Outcome::Channel(view))) => {
                vec![view.as_ref().map_or_else(|| "the channel is gone".to_owned(), queue_text::channel)]
            }
            Ok(Outcome::Queue(queue::Outcome::Queue(view))) => vec![queue_text::queue(view)],
            Ok(Outcome::Queue(queue::Outcome::Removed(removed))) => vec![format!("{removed:?}")],
            Ok(Outcome::Queue(queue::Outcome::Redriven(redriven))) => {
                vec![format!("{redriven:?}").replace(", blocked: 0", "")]
            }
            Ok(Outcome::Queue(outcome)) => vec![format!("{outcome:?}")],
            Ok(Outcome::Limit(_)) => vec!["set".to_owned()],
            Ok(outcome) => vec![format!("{outcome:?}")],
            Err(Refusal::Queue(error)) => vec![format!("refused: {error}")],
            Err(refusal) => vec![format!("refused: {refusal}")],
        }
    }

    /// Describes a delivery by its name. New deliveries get a name.
    fn delivery(&mut self, delivery: &Delivery) -> String {
        let delivered = Delivered { item: delivery.item, token: delivery.token };
        let known = self.deliveries.iter().find(|(_, known)| **known == delivered).map(|(name, _)| name.clone());
        let name = known.unwrap_or_else(|| format!("d{}", self.deliveries.len() + 1));
        self.deliveries.insert(name.clone(), delivered);
        let Delivery { key_values, attempt, expires_in_ms, .. } = delivery;
        let data = String::from_utf8_lossy(&delivery.data);
        format!("{name}: {data} of {{{key_values}}}, attempt {attempt}, {expires_in_ms} left")
    }
}

/// What the queue did lately.
fn show_history(words: &Words, logged: &Logged) -> Result<Option<Vec<String>>, String> {
    let machine = &logged.machine;
    let refused = |refusal: Refusal| vec![format!("refused: {refusal}")];
    match words.verb.as_str() {
        "history" => {
            let query = query(words)?.unwrap_or_default();
            let page = machine.read(&QueryHistory { queue: q(), query });
            Ok(Some(page.map_or_else(refused, |page| queue_text::history(&page))))
        }
        "tally" => {
            let (keys, query) = words.text().split_once(" in ").unwrap_or_else(|| (words.text(), ""));
            let query = query.parse().map_err(|error| format!("{error:?}"))?;
            let group_by: Result<_, _> = keys.split(',').map(Key::new).collect();
            let group_by = group_by.map_err(|error| error.to_string())?;
            let counts = machine.read(&CountHistory { queue: q(), query, group_by });
            Ok(Some(counts.map_or_else(refused, |counts| queue_text::history_counts(&counts))))
        }
        "activity" => {
            let activity = machine.read(&GetActivity { queue: q() }).map_err(|refusal| refusal.to_string())?;
            Ok(Some(queue_text::activity(&activity)))
        }
        _ => Ok(None),
    }
}

/// A node says that an item is due, for the schedule as it is now.
fn due(words: &Words, logged: &Logged) -> Result<AddDueItem, String> {
    let read = GetSchedule { queue: q(), key_values: kv(words.text()) };
    let revision = logged.machine.read(&read).map_err(|refusal| refusal.to_string())?.revision;
    let (due_ms, next_ms) = (words.number("at")?.ok_or("--at MS")?, words.number("next")?);
    let (channel, is_skipped) = (channel(words.text()), words.option("skip").is_some());
    Ok(AddDueItem { queue: q(), channel, revision, due_ms, next_ms, is_skipped })
}

fn consumers(words: &Words, logged: &Logged) -> Result<Vec<String>, String> {
    let query = words.text().parse().map_err(|error| format!("{error}"))?;
    let page = logged.machine.read(&QueryConsumers { queue: q(), query }).map_err(|refusal| refusal.to_string())?;
    Ok(super::limiter::shown(&page, queue_text::consumer))
}

/// Who uses this bucket of a rule.
fn holders(words: &Words, logged: &Logged) -> Result<Vec<String>, String> {
    let (name, values) = words.text().split_once(' ').ok_or("holders NAME KEY=VALUE…")?;
    let failed = |refusal: Refusal| refusal.to_string();
    let rule = logged.machine.read(&GetRule { rule: Selector::Name(name.into()) }).map_err(failed)?.id;
    let bucket = NamedBucket { rule, override_: None, values: pattern(values) };
    Ok(logged.machine.read(&FindHolders { bucket }).map_err(failed)?.iter().map(queue_text::holder).collect())
}
