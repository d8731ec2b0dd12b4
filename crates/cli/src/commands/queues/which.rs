//! Which items of a queue to take, and in which order.

use clap::ValueEnum;
use willow_api::item::{DequeueOrder, DequeueRequest, Fair, FairWeight, RoundRobin, Toleration, TolerationOperator};
use willow_client::{Client, Error};
use willow_query::{Pick, Query};

use crate::{
    args::{key_values, read_query},
    commands::{NO_FIELDS, diagnose::lookalikes::first_match, note_other_value, note_unknown_keys},
    output::failure::Failure,
};

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum Order {
    /// Highest priority first, then oldest first
    Priority,
    /// FIFO: oldest item first, regardless of priority
    Oldest,
    /// Round robin across channels
    RoundRobin,
    /// Random order
    Random,
    /// The channel that has gone longest without a delivery
    LongestIdle,
}

/// Which items to take, and in which order.
#[derive(clap::Args)]
pub(crate) struct Which {
    /// Only channels that match this query, in its order
    #[arg(long, default_value = "")]
    pub(crate) query: String,
    /// Order in which channels are served [default: that of the query, otherwise priority]
    #[arg(long, value_enum)]
    order: Option<Order>,
    /// Fair queuing: round robin across the values of this key, such as one item per namespace, regardless of its
    /// backlog
    #[arg(long, value_name = "KEY", conflicts_with = "order")]
    fair: Option<String>,
    /// Weight of a value of the --fair key, in consecutive turns, such as prod=3; can be repeated
    #[arg(long = "fair-weight", value_name = "VALUE=TURNS", requires = "fair")]
    fair_weights: Vec<String>,
    /// Cursor that stores the position of --order round-robin [default: that of the query, otherwise cli]
    #[arg(long)]
    cursor: Option<String>,
    /// Also dequeue from channels with this taint: KEY or KEY=VALUE; can be repeated
    #[arg(long = "tolerate")]
    tolerations: Vec<String>,
}

impl Which {
    /// Items that match this query, in its order.
    pub(crate) fn of(query: String) -> Self {
        Self { query, order: None, cursor: None, fair: None, fair_weights: vec![], tolerations: vec![] }
    }

    /// A dequeue of these items.
    pub(crate) fn request(self) -> Result<DequeueRequest, Failure> {
        let mut query = read_query(&self.query)?;
        let tolerations = self.tolerations.iter().map(|text| toleration(text)).collect();
        if let Some(key) = self.fair {
            if !query.order_by.is_empty() || query.pick.is_some() {
                let clause = if query.pick.is_some() { "pick" } else { "order by" };
                return Err(Failure::usage(format!("--fair and `{clause}` are two different orders; use one of them")));
            }
            let weights = self.fair_weights.iter().map(|text| fair_weight(text)).collect::<Result<_, _>>()?;
            let order = Some(DequeueOrder::Fair(Fair { key, weights }));
            return Ok(DequeueRequest { query: Some(query.into()), order, tolerations, ..DequeueRequest::default() });
        }
        let (order, cursor) = match (&query.pick, self.order) {
            (None, order) => (order.unwrap_or(Order::Priority), "cli"),
            (Some(Pick::Random), None | Some(Order::Random)) => (Order::Random, "cli"),
            (Some(Pick::RoundRobin { cursor }), None | Some(Order::RoundRobin)) => (Order::RoundRobin, &**cursor),
            (Some(_), Some(_)) => {
                return Err(Failure::usage("--order and `pick` are two different orders; use one of them"));
            }
        };
        let cursor = self.cursor.unwrap_or_else(|| cursor.to_owned());
        let order = match order {
            Order::RoundRobin => DequeueOrder::RoundRobin(RoundRobin { cursor }),
            Order::Random => DequeueOrder::Random,
            Order::LongestIdle => DequeueOrder::LongestIdle,
            Order::Oldest if query.order_by.is_empty() => DequeueOrder::Oldest,
            Order::Priority if query.order_by.is_empty() => DequeueOrder::Priority,
            Order::Oldest | Order::Priority => {
                let keys =
                    serde_json::to_value(&query).and_then(|mut query| serde_json::from_value(query["order_by"].take()));
                query.order_by.clear();
                DequeueOrder::OrderBy(keys.map_err(anyhow::Error::from)?)
            }
        };
        Ok(DequeueRequest { query: Some(query.into()), order: Some(order), tolerations, ..DequeueRequest::default() })
    }
}

/// `prod=3`, or `"7"=3` for the text 7.
fn fair_weight(text: &str) -> Result<FairWeight, Failure> {
    let hint = || Failure::usage(format!("--fair-weight {text}: write a value and its turns in a row, such as prod=3"));
    let (value, weight) = text.rsplit_once('=').ok_or_else(hint)?;
    let weight = weight.parse().map_err(|_| hint())?;
    let pair = key_values(&[format!("value={value}")])?;
    Ok(FairWeight { value: pair.get("value").ok_or_else(hint)?.to_value(), weight })
}

fn toleration(text: &str) -> Toleration {
    let (key, operator, value) = match text.split_once('=') {
        Some((key, value)) => (key, TolerationOperator::Equal, Some(value.to_owned())),
        None => (text, TolerationOperator::Exists, None),
    };
    Toleration { key: Some(key.to_owned()), operator, value, effect: None }
}

/// If no channel matches, says which keys of the query none has, or which value has another type.
pub(crate) async fn note_misspelt_query(client: &Client, queue: &str, query: &Query) -> Result<(), Error> {
    let channels = client.queue(queue).channels();
    let page = channels.query_all(Query { limit: 1, ..query.conditions() }).next_page().await?;
    let Some(page) = page else { return Ok(()) };
    note_unknown_keys("channel", &NO_FIELDS, &page.unknown_keys);
    if page.items.is_empty() {
        note_other_value("channel", query, &|query| first_match(channels.query_all(query))).await;
    }
    Ok(())
}
