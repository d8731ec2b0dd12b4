//! `willow item import` and `willow item enqueue-batch`: many items from a file. All of it is read and checked before the first
//! one is added.

mod broken_orders;
mod copies;
mod exported;
mod format;
mod location;
pub(crate) mod merge;
mod present;
mod read;
mod separators;

use std::{
    collections::{HashMap, HashSet},
    iter::Peekable,
    path::PathBuf,
    vec::IntoIter,
};

use indicatif::{ProgressBar, ProgressStyle};
use rustix::process::Signal;
use serde::Serialize;
use willow_api::{
    ErrorCode, Id, KeyValues,
    item::{EnqueueBatchRequest, EnqueueResult, EnqueueStatus, NewItem, RawJson},
    queue::{RescheduleRequest, RescheduleTo},
};
use willow_client::{Client, Error};
use willow_input::table::Hints;
use willow_model::Origin;

use crate::{
    args::{ItemOptions, costs::Cost, on_failure::OnFailure},
    commands::queues::group::Membership,
    exec::signals::Signals,
    output::{
        Columns, Format, Output,
        failure::{Failure, code},
    },
};
use broken_orders::BrokenOrders;
use copies::{Copies, in_order};
use location::Source;
use read::{Choice, ParsedItem, Read};

/// The most items in one call, and about the most bytes.
const CALL_ITEMS: usize = 1000;
const CALL_BYTES: usize = 2 * 1024 * 1024;

/// Rows that a dry run shows.
const SHOWN: usize = 3;

const EXAMPLES: &str = "\
Preview the items first:
  willow item import tests plan.xlsx --keys suite,branch --dry-run
Columns that are not keys become the data of the items. To use only some of them:
  willow item import tests plan.csv --keys suite,branch --data commit

In JSON, each line is an item as the API takes it, with `key_values`, or an object with columns.";

#[derive(clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Import {
    /// Queue name
    queue: String,
    /// JSON lines, CSV, TSV or a spreadsheet; `-` reads standard input
    file: PathBuf,
    /// Columns to use as key values, separated by commas [default: all that are not in --data]
    #[arg(long, value_delimiter = ',', value_name = "COLUMNS")]
    keys: Vec<String>,
    /// Columns to use as data, separated by commas [default: all that are not in --keys]
    #[arg(long, value_delimiter = ',', value_name = "COLUMNS")]
    data: Vec<String>,
    /// Columns to read as text, even if some values look like numbers; their white space is kept
    #[arg(long, value_delimiter = ',', value_name = "COLUMNS")]
    text: Vec<String>,
    /// Preview the items from the first rows, without enqueuing anything
    #[arg(long)]
    dry_run: bool,
    /// Skip deduplication: also enqueue rows imported in the last ten minutes, and exported items that are still in the
    /// queue. Without this flag, a failed import is safe to retry
    #[arg(long)]
    again: bool,
    /// Line number of the header, if it is not detected
    #[arg(long, value_name = "LINE")]
    header: Option<usize>,
    /// Sheet to read from a spreadsheet
    #[arg(long)]
    sheet: Option<String>,
    /// Encoding of a text file, such as windows-1252, if it is not detected
    #[arg(long)]
    encoding: Option<String>,
    #[command(flatten)]
    options: ItemOptions,
    #[command(flatten)]
    on_failure: OnFailure,
    #[command(flatten)]
    cost: Cost,
    #[command(flatten)]
    membership: Membership,
}

pub(crate) async fn import(client: &Client, arguments: Import, output: &Output) -> Result<(), Failure> {
    let Import {
        queue,
        file,
        keys,
        data,
        text,
        dry_run,
        again,
        header,
        sheet,
        encoding,
        options,
        cost,
        membership,
        on_failure,
    } = arguments;
    let name = if file.as_os_str() == "-" { "standard input".to_owned() } else { file.display().to_string() };
    let wrong = |reason: String| Failure::usage(format!("{name}: {reason}"));
    let bytes = read_bytes(&file).map_err(|error| wrong(error.to_string()))?;
    format::check(&file, &bytes, encoding.as_deref()).map_err(wrong)?;
    let [keys, data, text] = [keys, data, text].map(|names| names.iter().map(|name| name.trim().to_owned()).collect());
    let Read { mut items, read_as, notes, source } =
        read::items(&bytes, &Choice { keys, data, text }, &Hints { header, sheet, encoding }).map_err(wrong)?;
    notes.iter().for_each(|note| eprintln!("note: {note}"));
    membership.apply(items.iter_mut().map(|found| &mut found.item))?;
    let named = if again { HashSet::new() } else { name_repeats(&mut items)? };
    for found in &mut items {
        found.item.set_options(options.complete(found.item.options()));
        found.item.on_failure = found.item.on_failure.take().or_else(|| on_failure.handler());
        for (unit, amount) in cost.amounts()? {
            found.item.costs.entry(unit).or_insert(amount);
        }
    }
    eprintln!("{name}: {read_as}; {} items{source}", items.len());
    if dry_run {
        eprintln!("nothing was added; the first ones are:");
        let shown = items.iter().take(SHOWN).map(Preview::of).collect::<Result<Vec<_>, _>>()?;
        return output.list(&shown, PREVIEW);
    }
    if !again {
        items = present::leave_out(client, &queue, items).await?;
    }
    present::note_lost_dependencies(client, &queue, &items).await;
    let is_indexed = items.iter().all(|found| found.item.group_index.is_some());
    let advice = if is_indexed {
        &INDEXED
    } else if again {
        &AGAIN
    } else {
        &REPEATABLE
    };
    report(&add(client, &queue, items, &named, &source, advice).await?, advice, output)
}

/// `willow item enqueue-batch`. Running it again adds the items again.
pub(crate) async fn enqueue_batch(client: &Client, queue: &str, output: &Output) -> Result<(), Failure> {
    let wrong = |reason: String| Failure::usage(format!("standard input: {reason}"));
    let bytes = read_bytes("-".as_ref()).map_err(|error| wrong(error.to_string()))?;
    let items = read::json_items(&bytes).map_err(wrong)?;
    report(&add(client, queue, items, &HashSet::new(), &Source::default(), &AGAIN).await?, &AGAIN, output)
}

fn read_bytes(file: &std::path::Path) -> std::io::Result<Vec<u8>> {
    if file.as_os_str() != "-" {
        return std::fs::read(file);
    }
    let mut bytes = Vec::new();
    std::io::Read::read_to_end(&mut std::io::stdin().lock(), &mut bytes)?;
    Ok(bytes)
}

/// What to say, depending on what a rerun of the command does.
struct Advice {
    if_stopped: &'static str,
    if_repeated: &'static str,
}

const REPEATABLE: Advice = Advice {
    if_stopped: "if you retry the command within ten minutes, it resumes from there",
    if_repeated: "were added in the last ten minutes (--again adds them again)",
};
const AGAIN: Advice = Advice {
    if_stopped: "a retry adds everything again, so leave these lines out",
    if_repeated: "were added in the last ten minutes",
};
const INDEXED: Advice = Advice {
    if_stopped: "if you retry the command, it resumes from there",
    if_repeated: "are already in their group (`willow group retry` reruns failed and cancelled members)",
};

/// What a row becomes.
#[derive(Serialize)]
struct Preview<'a> {
    line: usize,
    key_values: KeyValues,
    data: Option<&'a RawJson>,
}

const PREVIEW: Columns = &["line", "key_values", "data"];

impl<'a> Preview<'a> {
    fn of(found: &'a ParsedItem) -> Result<Self, Failure> {
        let key_values = found.item.key_values.check(Origin::User).map_err(Failure::usage)?;
        Ok(Self { line: found.line, key_values, data: found.item.data.as_ref() })
    }
}

/// Gives each item an idempotency key that says what is in it, and how many equal ones were before it. So a rerun adds only what is
/// not there yet, even if the file was corrected in between. Returns these keys, without those that the file has itself.
fn name_repeats(items: &mut [ParsedItem]) -> Result<HashSet<String>, Failure> {
    let mut seen: HashMap<blake3::Hash, u32> = HashMap::new();
    let mut named = HashSet::new();
    for ParsedItem { item, .. } in items.iter_mut().filter(|found| !is_named(&found.item)) {
        let hash = blake3::hash(&serde_json::to_vec(item).map_err(anyhow::Error::from)?);
        let before = seen.entry(hash).or_default();
        let key = format!("import-{}-{before}", &hash.to_hex()[..32]);
        named.insert(key.clone());
        item.idempotency_key = Some(key);
        *before += 1;
    }
    Ok(named)
}

fn is_named(item: &NewItem) -> bool {
    item.idempotency_key.is_some() || item.once_per.is_some() || item.group_index.is_some()
}

/// What became of a line.
#[derive(Serialize)]
struct Done {
    line: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    item: Option<Id>,
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<EnqueueStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

const DONE: Columns = &["line", "item", "status", "error"];

/// The items of one call, with their lines and old ids.
#[derive(Default)]
struct Part {
    items: Vec<NewItem>,
    lines: Vec<usize>,
    ids: Vec<Option<Id>>,
}

fn next_part(
    rest: &mut Peekable<IntoIter<ParsedItem>>,
    copies: &mut Copies,
    orders: &mut BrokenOrders,
    done: &mut Vec<Done>,
) -> Part {
    let (mut part, mut bytes) = (Part::default(), 0);
    while let Some(ParsedItem { line, mut item, bytes: of_item, id, .. }) = rest.next_if(|next| {
        let has_capacity = part.items.len() < CALL_ITEMS && bytes + next.bytes <= CALL_BYTES;
        part.items.is_empty() || has_capacity && !copies.must_wait(&next.item)
    }) {
        let renamed = copies.rename(&mut item);
        let error = renamed.err().map(|refused| format!("it depends on the item in line {refused}, which was refused"));
        if let Some(error) = error.or_else(|| orders.objection(&item)) {
            orders.refuse(&item, line);
            copies.note(id, line, None);
            done.push(Done { line, item: None, status: None, error: Some(error) });
            continue;
        }
        bytes += of_item;
        part.items.push(item);
        part.lines.push(line);
        part.ids.push(id);
    }
    part
}

/// `named` has the idempotency keys that only say what is in an item. Any other key is the user's word that a rerun adds nothing.
async fn add(
    client: &Client,
    queue: &str,
    items: Vec<ParsedItem>,
    named: &HashSet<String>,
    source: &Source,
    advice: &Advice,
) -> Result<Vec<Done>, Failure> {
    let progress = ProgressBar::new(items.len() as u64);
    if let Ok(style) = ProgressStyle::with_template("{human_pos} of {human_len} items {wide_bar} {eta} left") {
        progress.set_style(style);
    }
    let mut signals = Signals::listen(&[Signal::INT, Signal::TERM])?;
    let (mut done, mut repeated) = (Vec::<Done>::with_capacity(items.len()), Vec::new());
    let (mut copies, mut too_heavy) = (Copies::of(&items), Vec::new());
    // Permission to enqueue items does not imply permission to read the queue.
    let defaults = client.queue(queue).get().await.ok().and_then(|queue| queue.defaults.in_order);
    let (mut orders, mut unknown) = (BrokenOrders::new(defaults == Some(true)), Vec::new());
    let in_front: HashSet<usize> = items.iter().filter(|found| found.is_in_front).map(|found| found.line).collect();
    let mut rest = in_order(items).into_iter().peekable();
    while rest.peek().is_some() {
        let Part { items: part, lines, ids } = next_part(&mut rest, &mut copies, &mut orders, &mut done);
        if part.is_empty() {
            continue;
        }
        let request = EnqueueBatchRequest { items: part, request_id: None };
        let items = client.queue(queue).items();
        let sent = tokio::select! {
            reply = items.enqueue_batch(&request) => reply.map_err(|error| match error {
                Error::Refused(problem) => Error::Refused(Box::new(source.locate(*problem, &lines))).into(),
                error => Failure::from(error),
            }),
            signal = signals.next() => Err(Failure::Interrupted(signal.as_raw())),
        };
        let results = match sent {
            Ok(reply) => reply.results,
            Err(failure @ Failure::Call(_)) if done.is_empty() && failure.code() != code::UNAVAILABLE => {
                return Err(failure);
            }
            Err(failure) => {
                progress.finish_and_clear();
                eprintln!("{}; {}", how_far(&done, &lines, &failure), advice.if_stopped);
                return Err(failure);
            }
        };
        progress.inc(results.len() as u64);
        for (((line, id), result), item) in lines.iter().copied().zip(ids).zip(results).zip(request.items) {
            let result = match result {
                EnqueueResult::Added(reply) => {
                    too_heavy.extend((reply.max_weight.is_some() || reply.cost_exceeds_limit).then_some(line));
                    unknown.extend((!reply.unknown_after.is_empty()).then_some(line));
                    let says_content = item.idempotency_key.as_ref().is_some_and(|key| named.contains(key));
                    if reply.status == EnqueueStatus::Duplicate && says_content {
                        repeated.push((done.len(), reply.item, item));
                    }
                    Done { line, item: Some(reply.item), status: Some(reply.status), error: None }
                }
                EnqueueResult::Refused(refused) => {
                    orders.refuse(&item, line);
                    // This has another index if one item is the reason why others were refused.
                    let problem = source.locate(*refused.error, &lines);
                    Done { line, item: None, status: None, error: Some(source.reason(&problem)) }
                }
            };
            copies.note(id, line, result.item);
            done.push(result);
        }
    }
    progress.finish_and_clear();
    note_lines("items that exceed a limit cannot start until it is raised", &too_heavy);
    note_lines("items do not wait for a channel in `after` that is neither in the queue nor in its history", &unknown);
    move_to_front(client, queue, done.iter().filter(|done| in_front.contains(&done.line))).await;
    // Permission to enqueue items does not imply permission to read them.
    for index in present::restore(client, queue, &repeated).await.unwrap_or_default() {
        done[index].status = Some(EnqueueStatus::Updated);
    }
    Ok(done)
}

/// Moves the copies of items that were at the front of their queue there again.
async fn move_to_front(client: &Client, queue: &str, copies: impl Iterator<Item = &Done>) {
    for Done { line, item, .. } in copies.filter(|done| done.item.is_some()) {
        let request =
            RescheduleRequest { to: RescheduleTo::Front, item: *item, query: None, dry_run: false, request_id: None };
        match client.queue(queue).reschedule(&request).await {
            // A worker may have finished it already.
            Err(error) if error.code() != Some(ErrorCode::ItemNotFound) => {
                return eprintln!("note: from line {line} on, items were not moved to the front again: {error}");
            }
            _ => {}
        }
    }
}

/// Says what was added before the request for these lines failed.
fn how_far(done: &[Done], lines: &[usize], failure: &Failure) -> String {
    let unsure = lines.last().map_or(0, |last| *last);
    let is_refused = [code::USAGE, code::REFUSED, code::NOT_FOUND, code::NOT_ALLOWED].contains(&failure.code());
    match done.last() {
        Some(last) if is_refused => format!("everything up to line {} was added", last.line),
        Some(last) => format!("everything up to line {} was added, and perhaps up to line {unsure}", last.line),
        None => format!("perhaps everything up to line {unsure} was added"),
    }
}

/// Says of how many lines this is true, if of any.
fn note_lines(what: &str, lines: &[usize]) {
    if let Some(first) = lines.first() {
        eprintln!("note: {what}: {}, the first in line {first}", lines.len());
    }
}

fn report(done: &[Done], advice: &Advice, output: &Output) -> Result<(), Failure> {
    if output.format() != Format::Table {
        output.list(done, DONE)?;
    }
    let count = |status| done.iter().filter(|done| done.status == Some(status)).count();
    let (updated, repeated) = (count(EnqueueStatus::Updated), count(EnqueueStatus::Duplicate));
    let refused = done.iter().filter(|done| done.error.is_some()).count();
    for Done { line, error, .. } in done {
        if let Some(error) = error {
            eprintln!("line {line} refused: {error}");
        }
    }
    let mut text = format!("{} added, {refused} refused", count(EnqueueStatus::Created));
    if updated > 0 {
        text += &format!(", {updated} updated");
    }
    if repeated > 0 {
        text += &format!(", {repeated} {}", advice.if_repeated);
    }
    eprintln!("{text}");
    match refused {
        0 => Ok(()),
        1 => Err(Failure::Other(anyhow::anyhow!("1 item was refused"))),
        _ => Err(Failure::Other(anyhow::anyhow!("{refused} items were refused"))),
    }
}
