//! What arguments mean.

pub(crate) mod costs;
pub(crate) mod groups;
pub(crate) mod lock_mode;
pub(crate) mod on_failure;
pub(crate) mod signal;
pub(crate) mod time;

use std::{sync::OnceLock, time::Duration};

use serde_json::json;
use willow_api::{
    QueryInput,
    limiter::{CalendarPeriod, Limit},
    queue::{Backoff, ItemDefaults, Position},
};
use willow_model::{Id, KeyValues, Origin, ValueRef};
use willow_query::Query;

use crate::{
    output::failure::Failure,
    quote::{in_quotes, word},
};

/// `30s`, `5m`, `250ms`, `1h 30m`.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    if text.split(|letter: char| !letter.is_alphabetic()).any(|unit| unit == "M") {
        return Err("M could be minutes or months; write 5m for minutes, or 5months".to_owned());
    }
    humantime::parse_duration(text).map_err(|error| match error {
        humantime::DurationError::NumberOverflow => "the duration is too long or too precise".to_owned(),
        humantime::DurationError::UnknownUnit { unit, .. } if !unit.is_empty() => {
            format!("unknown unit {unit:?}; write it like 30s, 5m or 250ms")
        }
        _ => "expected a number and a unit; write it like 30s, 5m or 250ms".to_owned(),
    })
}

/// The window of a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Window {
    /// Any span of this length.
    Sliding(Duration),
    /// From the beginning of such a period to that of the next.
    Each(CalendarPeriod),
}

impl Window {
    /// As two fields of a request: the length in ms, or the period.
    pub(crate) fn parts(self) -> (Option<u64>, Option<CalendarPeriod>) {
        match self {
            Self::Sliding(length) => (Some(ms(length)), None),
            Self::Each(period) => (None, Some(period)),
        }
    }
}

/// `1m`, `30days`, or `month`.
pub(crate) fn window(text: &str) -> Result<Window, String> {
    use CalendarPeriod::{Day, Hour, Month, Week, Year};
    if let Some(period) =
        [Hour, Day, Week, Month, Year].into_iter().find(|period| text.eq_ignore_ascii_case(period.as_str()))
    {
        return Ok(Window::Each(period));
    }
    if text.trim_start_matches(|letter: char| letter.is_ascii_digit() || letter == ' ').starts_with("month") {
        return Err("months differ in length; write month for a calendar month, or 30days".to_owned());
    }
    let wrong = |error| format!("{error}; or write hour, day, week, month or year for a calendar period");
    duration(text).map(Window::Sliding).map_err(wrong)
}

/// A size, or `unlimited`.
pub(crate) fn size_limit(text: &str) -> Result<Limit, String> {
    if text == "unlimited" { Ok(Limit::Unlimited) } else { bytes(text).map(Limit::At) }
}

/// A number, or `unlimited`.
pub(crate) fn limit(text: &str) -> Result<Limit, String> {
    if text == "unlimited" {
        return Ok(Limit::Unlimited);
    }
    text.parse().map(Limit::At).map_err(|_| "give a number, or \"unlimited\"".to_owned())
}

fn position(text: &str) -> Result<Position, String> {
    match text {
        "front" => Ok(Position::Front),
        "back" => Ok(Position::Back),
        _ => Err("give front or back".to_owned()),
    }
}

/// Options of an item, or of all items of a queue that do not set them.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ItemOptions {
    /// Retry limit: an item is dead-lettered after this many deliveries; or "unlimited"
    #[arg(long, value_parser = limit)]
    max_attempts: Option<Limit>,
    /// Retry backoff after the first failed attempt; it doubles with each further failure
    #[arg(long, value_parser = duration)]
    backoff: Option<Duration>,
    /// Maximum retry backoff
    #[arg(long, value_parser = duration)]
    max_backoff: Option<Duration>,
    /// Where a retried item is placed in its channel: front or back
    #[arg(long, value_parser = position)]
    retry_position: Option<Position>,
    /// Lease of a delivery (visibility timeout)
    #[arg(long, value_parser = duration)]
    lease: Option<Duration>,
    /// Whether a newer item replaces the waiting item in its channel (coalescing)
    #[arg(long)]
    updatable: Option<bool>,
    /// Items with a higher priority are delivered first
    #[arg(long, allow_hyphen_values = true)]
    priority: Option<i32>,
    /// How much an item counts against limits
    #[arg(long)]
    weight: Option<u32>,
    /// Strict FIFO per channel: one item at a time, and a failed item blocks the items behind it
    #[arg(long)]
    in_order: Option<bool>,
    /// Timeout of one attempt, regardless of heartbeats; 0s means none
    #[arg(long, value_parser = duration)]
    max_runtime: Option<Duration>,
}

impl ItemOptions {
    /// These options, where an item has none of its own.
    pub(crate) fn complete(&self, own: ItemDefaults) -> ItemDefaults {
        let given = self.request();
        ItemDefaults {
            updatable: own.updatable.or(given.updatable),
            max_attempts: own.max_attempts.or(given.max_attempts),
            backoff: own.backoff.or(given.backoff),
            retry_position: own.retry_position.or(given.retry_position),
            lease_ms: own.lease_ms.or(given.lease_ms),
            priority: own.priority.or(given.priority),
            weight: own.weight.or(given.weight),
            in_order: own.in_order.or(given.in_order),
            max_runtime_ms: own.max_runtime_ms.or(given.max_runtime_ms),
        }
    }

    pub(crate) fn request(&self) -> ItemDefaults {
        let (initial_ms, max_ms) = (self.backoff.map(ms), self.max_backoff.map(ms));
        let is_given = initial_ms.is_some() || max_ms.is_some();
        ItemDefaults {
            max_attempts: self.max_attempts,
            backoff: is_given.then_some(Backoff { initial_ms, max_ms, factor: None, jitter: None }),
            retry_position: self.retry_position,
            lease_ms: self.lease.map(ms),
            updatable: self.updatable,
            priority: self.priority,
            weight: self.weight,
            in_order: self.in_order,
            max_runtime_ms: self.max_runtime.map(ms),
        }
    }
}

/// A number of bytes, such as `65536`, `256KiB` or `1 MiB`. The units mean the same as for `dd` and `truncate`.
pub(crate) fn bytes(text: &str) -> Result<u64, String> {
    let end = text.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(text.len());
    let (number, unit) = text.split_at(end);
    let factor = match unit.trim() {
        "" | "B" => 1,
        "KiB" | "K" | "k" => 1 << 10,
        "MiB" | "M" => 1 << 20,
        "GiB" | "G" => 1 << 30,
        "kB" | "KB" => 1_000,
        "MB" => 1_000_000,
        "GB" => 1_000_000_000,
        _ => return Err("write a size such as 65536, 256KiB or 1MiB".to_owned()),
    };
    let number: u64 = number.parse().map_err(|_| "write a size such as 65536, 256KiB or 1MiB".to_owned())?;
    number.checked_mul(factor).ok_or_else(|| "this is too large".to_owned())
}

/// Milliseconds, as the API counts.
pub(crate) fn ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Reads arguments of which each is one pair. An error names the argument.
fn read_pairs(origin: Origin, pairs: &[String]) -> Result<KeyValues, Failure> {
    let read = |at: usize| KeyValues::parse_args(origin, &pairs[at..=at]);
    for at in 0..pairs.len() {
        if let Err(willow_model::Error::Text { reason, .. }) = read(at) {
            let cure = match at.checked_sub(1).map(|before| &pairs[before]) {
                _ if pairs.iter().any(|pair| pair == "=") => "; leave out the spaces around =".to_owned(),
                Some(before) if read(at - 1).is_ok() && !pairs[at].contains('=') => {
                    format!(
                        "; if it belongs to the value before it, write {}",
                        word(&format!("{before} {}", pairs[at]))
                    )
                }
                _ => String::new(),
            };
            return Err(Failure::usage(format!("{:?}: {reason}{cure}", pairs[at])));
        }
    }
    KeyValues::parse_args(origin, pairs).map_err(Failure::usage)
}

/// The key values of a lock, an item or a queue. Each argument is one pair.
pub(crate) fn key_values(pairs: &[String]) -> Result<KeyValues, Failure> {
    read_pairs(Origin::User, pairs)
}

/// The key values of a counter.
pub(crate) fn counter(pairs: &[String]) -> Result<KeyValues, Failure> {
    read_pairs(Origin::Counter, pairs)
}

/// Metadata of a channel.
pub(crate) fn metadata(pairs: &[String]) -> Result<KeyValues, Failure> {
    read_pairs(Origin::Metadata, pairs)
}

/// Key values to look for. They may contain keys that Willow sets, because the counters of queues have such keys.
pub(crate) fn probe(pairs: &[String]) -> Result<KeyValues, Failure> {
    read_pairs(Origin::Probe, pairs)
}

/// Key values to look for, where `*` is any value.
pub(crate) fn pairs_or_any(pairs: &[String]) -> Result<KeyValues, Failure> {
    read_pairs(Origin::Pattern, pairs)
}

/// Key values of a rule or an override, where `*` is any value.
pub(crate) fn pattern(pairs: &[String]) -> Result<KeyValues, Failure> {
    for pair in pairs {
        // JSON and queries call the wildcard `any`. If we took this for text, the rule would apply to almost nothing,
        // without any sign of it.
        if let Some(key) = pair.strip_suffix("=any").filter(|key| !key.contains([':', '='])) {
            let hint = format!("write '{key}=*' for any value, or '{key}=\"any\"' for the text");
            return Err(Failure::usage(format!("{pair} is ambiguous: {hint}")));
        }
        if let Some((key, value)) = pair.split_once('=').filter(|(_, value)| value.contains('*') && *value != "*")
            && !value.starts_with('"')
        {
            eprintln!("note: {pair} matches only the text {value:?}; only {key}='*' is a wildcard");
        }
    }
    read_pairs(Origin::Pattern, pairs)
}

/// The variable with the name that the user gave to the worker of a command.
pub(crate) const WORKER: &str = "WILLOW_CONSUMER";
/// A longer name of a worker might leave no space for the rest of a holder's name.
const WORKER_BYTES: usize = 100;

/// The name of a holder, such as `ann@build-7:4711`. Unknown parts are `?`. In the command of a worker that has a name, this comes
/// first, because it still means something when the process has ended.
pub(crate) fn owner(process: u32) -> String {
    let unknown = |_| "?".to_owned();
    let (user, host) = (whoami::username().unwrap_or_else(unknown), whoami::hostname().unwrap_or_else(unknown));
    match std::env::var(WORKER).ok().filter(|worker| (1..=WORKER_BYTES).contains(&worker.len())) {
        Some(worker) => format!("{worker} ({user}@{host}:{process})"),
        None => format!("{user}@{host}:{process}"),
    }
}

/// A query as text, or as JSON with `--json`. `-` reads it from standard input.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct QueryArguments {
    /// Query, such as 'os = "linux" and cpu >= 4 order by cpu desc limit 10'; `-` reads standard input
    #[arg(default_value = "")]
    query: String,
    /// Parse the query as JSON
    #[arg(long)]
    json: bool,
    /// Fetch all pages, up to the `limit` of the query if it has one
    #[arg(long)]
    all: bool,
}

impl QueryArguments {
    /// For a command that takes its query as an option.
    pub(crate) fn new(query: String, all: bool) -> Self {
        Self { query, json: false, all }
    }

    pub(crate) fn all(&self) -> bool {
        self.all
    }

    /// The `limit` that the user has written. It can be larger than a page.
    pub(crate) fn limit(&self) -> Result<Option<u64>, Failure> {
        let text = query_text(&self.query)?;
        if self.json {
            return Ok(serde_json::from_str::<serde_json::Value>(&text).ok().and_then(|query| query["limit"].as_u64()));
        }
        Ok(Query::written_limit(&text))
    }

    pub(crate) fn read(&self) -> Result<Query, Failure> {
        if self.json {
            let text = query_text(&self.query)?;
            return Query::from_json(&text).map_err(|error| match text.parse::<Query>() {
                Ok(_) => Failure::usage("this query is not JSON; leave out --json"),
                Err(_) => Failure::usage(error),
            });
        }
        read_query(&self.query)
    }
}

/// A query as text; `-` reads it from standard input.
pub(crate) fn read_query(text: &str) -> Result<Query, Failure> {
    let text = query_text(text)?;
    text.parse::<Query>().map_err(|error| {
        // Key values are written in another way, as in os=linux.
        let query = as_query(&text);
        let cure = if query == text { String::new() } else { format!("\nas a query: {}", in_quotes(&query)) };
        Failure::usage(format!("{}{cure}", error.render().trim_end()))
    })
}

/// Only '' selects everything. Files and variables can be empty by mistake, and then a command would remove a whole queue.
fn query_text(text: &str) -> Result<String, Failure> {
    let query = stdin_or(text)?;
    if query.trim().is_empty() && !text.is_empty() {
        let origin = if text == "-" { "standard input" } else { "the query" };
        return Err(Failure::usage(format!("{origin} is empty; to select everything, write '' as the query")));
    }
    Ok(query)
}

/// The same for an optional query.
pub(crate) fn some_query(text: Option<&str>) -> Result<Option<QueryInput>, Failure> {
    Ok(text.map(read_query).transpose()?.map(Into::into))
}

/// The query that the user may have meant by an id or by `os=linux`.
pub(crate) fn as_query(argument: &str) -> String {
    if argument.parse::<Id>().is_ok() {
        return format!("ids [{argument}]");
    }
    let (mark, pair) = argument.strip_prefix('@').map_or(("", argument), |pair| ("@", pair));
    let pairs = KeyValues::parse_args(Origin::User, [pair]).ok();
    pairs.and_then(|pairs| query_of(&pairs)).map_or_else(|| argument.to_owned(), |query| format!("{mark}{query}"))
}

/// The query for everything that has these pairs. For a wildcard, any value will do.
pub(crate) fn query_of(pairs: &KeyValues) -> Option<Query> {
    let test = |value: ValueRef<'_>| {
        if value == ValueRef::Any { json!({"exists": true}) } else { json!({"eq": value.to_value()}) }
    };
    let tests = pairs.iter().map(|(key, value)| (key.to_owned(), test(value)));
    let query = json!({"where": tests.collect::<serde_json::Map<_, _>>()});
    Query::from_json(&query.to_string()).ok()
}

/// The text itself, or standard input for `-`. Several callers get the same, although it can be read only once.
pub(crate) fn stdin_or(text: &str) -> Result<String, Failure> {
    static STDIN: OnceLock<String> = OnceLock::new();
    if text != "-" {
        return Ok(text.to_owned());
    }
    if let Some(read) = STDIN.get() {
        return Ok(read.clone());
    }
    let read = willow_input::text::read_from(std::io::stdin().lock());
    let read = read.map_err(|error| Failure::usage(format!("standard input: {error}")))?;
    Ok(STDIN.get_or_init(|| read).clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_is_any_only_in_a_pattern() {
        let pairs = ["branch=*".to_owned()];
        assert!(pattern(&pairs).unwrap().contains_any());
        assert!(!key_values(&pairs).unwrap().contains_any());
    }

    #[test]
    fn the_word_any_is_refused_where_it_may_be_meant_for_the_wildcard() {
        let read = |pair: &str| pattern(&[pair.to_owned()]);
        let Err(Failure::Usage(text)) = read("branch=any") else { panic!("it is taken") };
        assert_eq!(text, r#"branch=any is ambiguous: write 'branch=*' for any value, or 'branch="any"' for the text"#);
        for text in ["branch=\"any\"", "branch:string=any", "branch=many", "rule=branch=any"] {
            assert!(!read(text).unwrap().contains_any(), "{text}");
        }
        assert!(key_values(&["branch=any".to_owned()]).is_ok(), "of a counter it is a value like others");
    }

    #[test]
    fn key_values_can_be_written_as_a_query() {
        let id = "0190163d-8694-739b-aea5-966c26f8ad91";
        let written = ["os=linux", "cpu:u8=4", "os = \"linux\" or cpu > 4", id].map(as_query);
        assert_eq!(written, ["os = \"linux\"", "cpu = 4u8", "os = \"linux\" or cpu > 4", &format!("ids [{id}]")]);
        assert_eq!(as_query("@owner=r1"), "@owner = \"r1\"");
    }

    #[test]
    fn who_writes_a_pair_for_a_query_sees_the_query() {
        let Err(Failure::Usage(text)) = read_query("os=linux") else { panic!("it is taken") };
        assert!(text.ends_with("\nas a query: 'os = \"linux\"'"), "{text}");
        let Err(Failure::Usage(text)) = read_query("os = ") else { panic!("it is taken") };
        assert!(!text.contains("as a query"), "{text}");
    }

    #[test]
    fn an_error_names_the_argument() {
        let said = |text: &str| {
            let pairs: Vec<String> = text.split(' ').map(str::to_owned).collect();
            let Err(Failure::Usage(text)) = key_values(&pairs) else { panic!("{text} is taken") };
            text
        };
        let missing = r#"expected "=" and a value after the key, as in os=linux"#;
        assert_eq!(said("deploy = shop"), format!("\"deploy\": {missing}; leave out the spaces around ="));
        let two = said("customer=two words");
        assert_eq!(
            two,
            format!("\"words\": {missing}; if it belongs to the value before it, write 'customer=two words'")
        );
        assert_eq!(said("shop"), format!("\"shop\": {missing}"));
    }

    #[test]
    fn a_shell_reads_a_word_as_it_is() {
        let words = ["builds", "my builds", "it's", "branch=*", "größe=1", ""].map(word);
        assert_eq!(words, ["builds", "'my builds'", r"'it'\''s'", "'branch=*'", "größe=1", "''"]);
    }

    #[test]
    fn limits_and_durations_read() {
        assert_eq!(limit("unlimited"), Ok(Limit::Unlimited));
        assert_eq!(limit("3"), Ok(Limit::At(3)));
        assert!(limit("-1").is_err() && limit("three").is_err());
        assert_eq!(duration("1m 30s").map(ms), Ok(90_000));
        assert!(duration("90").is_err(), "a bare number has no unit");
        assert!(duration("1h 5mn").unwrap_err().starts_with("unknown unit \"mn\""));
        assert!(duration("5M").unwrap_err().contains("5m for minutes") && duration("1h 5M").is_err());
        assert!(duration("2months").is_ok() && duration("1Month").is_err());
        assert_eq!(["65536", "256KiB", "1 MiB"].map(bytes), [Ok(65_536), Ok(262_144), Ok(1_048_576)]);
        assert_eq!(["1M", "64KB", "2G"].map(bytes), [Ok(1_048_576), Ok(64_000), Ok(2_147_483_648)]);
        assert!(["", "MiB", "1TB", "-1", "99999999999GiB"].map(bytes).iter().all(Result::is_err));
    }

    #[test]
    fn only_an_empty_query_selects_everything() {
        assert_eq!(read_query("").ok(), Some(Query::default()));
        for blank in [" ", "\n", "\r\n\t"] {
            let Err(Failure::Usage(text)) = read_query(blank) else { panic!("{blank:?} is taken") };
            assert!(text.contains("write '' as the query"), "{text}");
        }
    }
}
