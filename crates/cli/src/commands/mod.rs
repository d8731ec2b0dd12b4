//! One module for each noun. Most verbs are one call of the API.

pub(crate) mod admin;
pub(crate) mod apps;
pub(crate) mod diagnose;
pub(crate) mod interrupt;
pub(crate) mod leases;
pub(crate) mod limits;
pub(crate) mod locks;
pub(crate) mod outer;
pub(crate) mod queues;
pub(crate) mod restore;
pub(crate) mod run_command;

use indicatif::ProgressBar;
use serde::Serialize;
use willow_api::{ErrorCode, Id, KeyValues, Page, Problem, item::Item, page::Query};
use willow_client::{Error, Pages};
use willow_model::fields::Fields;
use willow_query::KeyCount;

use crate::{
    args::{QueryArguments, probe, query_of, read_query},
    output::{Columns, Output, Response, erased, failure::Failure},
};
use diagnose::lookalikes::{self, Find, first_match};

/// Sends a query, and prints one page or all pages. `noun` is the name of one result, and `fields` are those of the results.
pub(crate) async fn print_query<T: Serialize>(
    query: &QueryArguments,
    pages: impl Fn(Query) -> Pages<T>,
    output: &Output,
    about: (&str, &Fields),
    columns: Columns,
) -> Result<(), Failure> {
    print_query_as(query, pages, output, about, columns, async |results| results).await
}

/// The same for items. It fails at the end if the data of some is missing, so that nobody purges a queue after such an export.
pub(crate) async fn print_items(
    query: &QueryArguments,
    pages: impl Fn(Query) -> Pages<Item>,
    output: &Output,
    about: (&str, &Fields),
    columns: Columns,
) -> Result<(), Failure> {
    let mut errors = Vec::new();
    let noting = async |items: Vec<Item>| {
        errors.extend(items.iter().filter_map(|item| Some((item.id, item.data_error.clone()?))));
        items
    };
    print_query_as(query, pages, output, about, columns, noting).await?;
    let Some((item, error)) = errors.first() else { return Ok(()) };
    Err(anyhow::anyhow!("the output lacks the data of some items ({}); the first is {item}: {error}", errors.len())
        .into())
}

/// The same, with rows that `rows` makes from the results.
async fn print_query_as<T: Serialize, R: Serialize>(
    query: &QueryArguments,
    pages: impl Fn(Query) -> Pages<T>,
    output: &Output,
    (noun, fields): (&str, &Fields),
    columns: Columns,
    rows: impl AsyncFnOnce(Vec<T>) -> Vec<R>,
) -> Result<(), Failure> {
    let wanted = query.read()?;
    let Some(page) = fetch(query, &wanted, &pages, noun).await? else { return Ok(()) };
    let Page { items, next_page_token, count, plan, unknown_keys, other_values, restricted, missing_queues } = page;
    let rows = rows(items).await;
    let page = Page {
        items: erased(&rows),
        next_page_token,
        count,
        plan,
        unknown_keys,
        other_values,
        restricted,
        missing_queues,
    };
    print_page(query, &page, output, columns)?;
    note_unknown_keys(noun, fields, &page.unknown_keys);
    if page.missing_queues.is_some() {
        eprintln!(
            "note: the {noun}s of unreachable isolated queues are missing; `willow queue list` shows these queues"
        );
    }
    if rows.is_empty() {
        note_other_value(noun, &wanted, &|query| first_match(pages(query))).await;
    }
    Ok(())
}

/// The first page. With `--all`, it also has the results of further pages, up to the `limit` of the query.
async fn fetch<T>(
    query: &QueryArguments,
    wanted: &Query,
    pages: &dyn Fn(Query) -> Pages<T>,
    noun: &str,
) -> Result<Option<Page<T>>, Failure> {
    let most = query.limit()?.map_or(usize::MAX, |limit| usize::try_from(limit).unwrap_or(usize::MAX));
    let Some(mut page) = pages(wanted.clone()).next_page().await? else { return Ok(None) };
    if let Some(token) = page.next_page_token.take_if(|_| query.all()) {
        // The first page has the count and the plan of the whole query.
        let mut rest = pages(Query { page_token: Some(token), count: false, explain: false, ..wanted.clone() });
        let progress = ProgressBar::new_spinner().with_message(format!("{noun}s"));
        while page.items.len() < most
            && let Some(mut next) = rest.next_page().await?
        {
            page.items.append(&mut next.items);
            page.missing_queues = page.missing_queues.max(next.missing_queues);
            progress.set_position(page.items.len() as u64);
        }
        page.items.truncate(most);
        progress.finish_and_clear();
    }
    Ok(Some(page))
}

fn print_page(
    query: &QueryArguments,
    page: &Page<&Response<'_>>,
    output: &Output,
    columns: Columns,
) -> Result<(), Failure> {
    if query.all() {
        output.erased_list(&page.items, columns)?;
        output.about(page)
    } else {
        output.page(page, columns, query.limit()?.is_some())
    }
}

/// Prints a note if a query that finds nothing would find something with a lookalike value.
async fn note_other_value(noun: &str, query: &Query, find: &Find<'_>) {
    if let Some(meant) = lookalikes::meant(query, find).await
        && let Some(other) = query_of(&meant.pairs)
    {
        let article = if noun.starts_with(['a', 'e', 'i', 'o', 'u']) { "an" } else { "a" };
        eprintln!("note: there is {article} {noun} with {other}, {}", meant.how());
    }
}

/// If a query selects nothing, one of its keys or values may be misspelled. This is only a hint, because write permission
/// does not imply read permission.
async fn note_misspelt<T: Serialize>(
    noun: &str,
    fields: &Fields,
    query: &str,
    pages: impl Fn(Query) -> Pages<T>,
) -> Result<(), Failure> {
    let query = Query { limit: 1, ..read_query(query)? };
    let page = pages(query.clone()).next_page().await.unwrap_or_default();
    note_unknown_keys(noun, fields, &page.map(|page| page.unknown_keys).unwrap_or_default());
    note_other_value(noun, &query, &|query| first_match(pages(query))).await;
    Ok(())
}

/// Prints the keys of a query that may be misspelled, or that stand for one of these fields.
fn note_unknown_keys(noun: &str, fields: &Fields, keys: &[String]) {
    for key in keys {
        let dead = if noun == "item" && key == "state" { "; `willow dead-letter list` shows dead items" } else { "" };
        let hint = match key.strip_prefix('@') {
            Some(field) if fields.get(field).is_some() => "; a field works only in a query, as with --query".to_owned(),
            _ if fields.get(key).is_some() => format!("; for the field, write @{key}{dead}"),
            _ => String::new(),
        };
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
    let problem = Problem::new(missing, detail + &lookalikes::hint(&key_values, pages).await);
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
