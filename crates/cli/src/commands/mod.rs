//! One module for each noun. Most verbs are one call of the API.

pub(crate) mod admin;
pub(crate) mod diagnose;
pub(crate) mod interrupt;
pub(crate) mod limits;
pub(crate) mod locks;
pub(crate) mod outer;
pub(crate) mod queues;
pub(crate) mod run_command;

use indicatif::ProgressBar;
use serde::Serialize;
use willow_api::{ErrorCode, Id, KeyValues, Page, Problem, page::Query};
use willow_client::{Error, Pages};
use willow_model::fields::Fields;
use willow_query::KeyCount;

use crate::{
    args::{QueryArguments, probe, query_of, read_query},
    output::{Columns, Output, failure::Failure},
};

/// Sends a query, and prints one page or all pages. `noun` is the name of one result, and `fields` are those of the results.
pub(crate) async fn answer<T: Serialize>(
    query: &QueryArguments,
    pages: impl Fn(Query) -> Pages<T>,
    output: &Output,
    about: (&str, &Fields),
    columns: Columns,
) -> Result<(), Failure> {
    answer_as(query, pages, output, about, columns, async |results| results).await
}

/// The same, with more about each result than the pages say.
async fn answer_as<T: Serialize, R: Serialize>(
    query: &QueryArguments,
    pages: impl Fn(Query) -> Pages<T>,
    output: &Output,
    (noun, fields): (&str, &Fields),
    columns: Columns,
    rows: impl AsyncFnOnce(Vec<T>) -> Vec<R>,
) -> Result<(), Failure> {
    let (wanted, limit) = (query.read()?, query.limit()?);
    let Some(mut page) = pages(wanted.clone()).next_page().await? else { return Ok(()) };
    if let Some(token) = page.next_page_token.take_if(|_| query.all()) {
        let most = limit.map_or(usize::MAX, |limit| usize::try_from(limit).unwrap_or(usize::MAX));
        // The first page has the count and the plan of the whole query.
        let rest = Query { page_token: Some(token), count: false, explain: false, ..wanted.clone() };
        add_pages(&mut page.items, pages(rest), most, noun).await?;
    }
    let Page { items, next_page_token, count, plan, unknown_keys, other_values, restricted } = page;
    let page = Page { items: rows(items).await, next_page_token, count, plan, unknown_keys, other_values, restricted };
    if query.all() {
        output.list(&page.items, columns)?;
        output.about(&page)?;
    } else {
        output.page(&page, columns, limit.is_some())?;
    }
    note_unknown_keys(noun, fields, &page.unknown_keys);
    if page.items.is_empty() {
        note_other_value(noun, &wanted, pages).await;
    }
    Ok(())
}

/// Adds the results of further pages, until there are `most`.
async fn add_pages<T>(results: &mut Vec<T>, mut pages: Pages<T>, most: usize, noun: &str) -> Result<(), Failure> {
    let progress = ProgressBar::new_spinner().with_message(format!("{noun}s"));
    while results.len() < most
        && let Some(next) = pages.next_page().await?
    {
        results.extend(next.items);
        progress.set_position(results.len() as u64);
    }
    results.truncate(most);
    progress.finish_and_clear();
    Ok(())
}

/// Says if a query that finds nothing would find something with another value that looks like this one.
async fn note_other_value<T: Serialize>(noun: &str, query: &Query, pages: impl FnOnce(Query) -> Pages<T>) {
    if let Some(meant) = diagnose::twins::meant(query, pages).await
        && let Some(other) = query_of(&meant.pairs)
    {
        let article = if noun.starts_with(['a', 'e', 'i', 'o', 'u']) { "an" } else { "a" };
        eprintln!("note: there is {article} {noun} with {other}, {}", meant.how());
    }
}

/// If a query selects nothing, one of its keys or values may be misspelled. This is only a hint: not everybody who may change something
/// may look at it.
async fn note_misspelt<T: Serialize>(
    noun: &str,
    fields: &Fields,
    query: &str,
    pages: impl Fn(Query) -> Pages<T>,
) -> Result<(), Failure> {
    let query = Query { limit: 1, ..read_query(query)? };
    let page = pages(query.clone()).next_page().await.unwrap_or_default();
    note_unknown_keys(noun, fields, &page.map(|page| page.unknown_keys).unwrap_or_default());
    note_other_value(noun, &query, pages).await;
    Ok(())
}

/// Prints the keys of a query that may be misspelled, or that stand for one of these fields.
fn note_unknown_keys(noun: &str, fields: &Fields, keys: &[String]) {
    for key in keys {
        let dead = if noun == "item" && key == "state" { "; `willow dead-letter list` shows dead items" } else { "" };
        let hint =
            if fields.get(key).is_some() { format!("; for the field, write @{key}{dead}") } else { String::new() };
        eprintln!("note: no {noun} has the key {key:?}{hint}");
    }
}

/// Locks, rules, overrides and schedules have only keys.
pub(crate) const NO_FIELDS: Fields = Fields::none("these resources");

/// The id of a resource. The arguments are this id, or the key values of the resource. `pages` finds resources by a
/// query, and `of` returns the id and the key values of one.
pub(crate) async fn id_of<T: Serialize>(
    named: &[String],
    pages: impl Fn(Query) -> Pages<T>,
    of: impl Fn(&T) -> (Id, &KeyValues),
    missing: ErrorCode,
) -> Result<Id, Failure> {
    if let [only] = named
        && let Ok(id) = only.parse()
    {
        return Ok(id);
    }
    let key_values = probe(named)?;
    if let Some(found) = find(&key_values, &pages, |one| of(one).1).await? {
        return Ok(of(&found).0);
    }
    let none = |noun, list| format!("there is no {noun} {key_values}; give all its key values, as `{list}` shows them");
    let detail = match missing {
        ErrorCode::ChannelNotFound => none("channel", "willow channel list QUEUE"),
        ErrorCode::CounterNotFound => none("counter", "willow counter list"),
        _ => format!("the lock {key_values} is not held; `willow lock list` shows all held locks"),
    };
    let problem = Problem::new(missing, detail + &diagnose::twins::hint(&key_values, pages).await);
    Err(Error::Refused(Box::new(problem)).into())
}

/// The resource that has exactly these key values.
pub(crate) async fn find<T>(
    key_values: &KeyValues,
    pages: impl FnOnce(Query) -> Pages<T>,
    of: impl Fn(&T) -> &KeyValues,
) -> Result<Option<T>, Failure> {
    Ok(find_all(key_values, pages, of, 1).await?.pop())
}

/// The first resources that have exactly these key values.
pub(crate) async fn find_all<T>(
    key_values: &KeyValues,
    pages: impl FnOnce(Query) -> Pages<T>,
    of: impl Fn(&T) -> &KeyValues,
    most: usize,
) -> Result<Vec<T>, Failure> {
    // This finds resources with the same pairs and the same number of pairs. The counter of a queue can have one more,
    // which Willow has set.
    let key_count = Some(as_many_keys(key_values));
    let mut pages = pages(Query { matching: Some(key_values.clone()), key_count, ..Query::default() });
    let mut found = Vec::new();
    while found.len() < most
        && let Some(one) = pages.next().await?
    {
        if of(&one) == key_values {
            found.push(one);
        }
    }
    Ok(found)
}

/// For a query that finds only resources with as many pairs.
fn as_many_keys(key_values: &KeyValues) -> KeyCount {
    let count = u32::try_from(key_values.user_len()).ok();
    KeyCount { min: count, max: count }
}
