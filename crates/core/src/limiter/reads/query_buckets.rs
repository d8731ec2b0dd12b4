//! Finds buckets: what is used of each limit, for each combination of values.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use willow_model::{Id, Key, KeyValues, Kind, Origin, ValueRef, fields, reserved};
use willow_query::{Direction, Filter, Missing, Op, OrderBy, Query};

use crate::{
    answer::{Answer, Answered, Lookup},
    limiter::{
        BucketId, Limiter, RuleMode, Unit,
        admission::denial::clamp,
        rules::rule_set::Terms,
        state::{
            bucket::{Bucket, pairs, split_values, values_of},
            rows::{BucketStarts, LimitRef},
            stage::CounterVersion,
        },
    },
    limits,
    paging::{
        Listing, PageRead, Shown,
        scanned_rows::{ScannedRow, ScannedRows},
    },
    table::Slot,
    types::limit::{Limit, flow::AdaptiveView},
};

/// Slots of which the adapted rows are looked up together.
const BLOCK: usize = 16;

/// Reads a page of the buckets that count something, have adapted, or that a request waits for. Without another order, the fullest come first.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct QueryBuckets {
    /// The query.
    pub query: Query,
    /// Only buckets of rules whose key values match this.
    pub of_rules: Filter,
}

declare_read! {
    QueryBuckets as it;
    since: LogVersion::FIRST,
    queue: None,
    with_isolated: true,
    route: ReadRoute::Page,
}

/// A bucket.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BucketView {
    /// The rule.
    pub rule: Id,
    /// Its name.
    pub rule_name: Box<str>,
    /// Whether the rule denies requests.
    pub mode: RuleMode,
    /// The override, unless the limit is the rule's own.
    pub override_: Option<Id>,
    /// The override's name.
    pub override_name: Option<Box<str>>,
    /// The values of the limit's keys.
    pub key_values: KeyValues,
    /// The amount that the bucket counts now. If the limit has a window, this has started within it.
    pub used: u64,
    /// What it may hold.
    pub limit: Limit,
    /// How much of the limit is used, in percent. `None` if it is unlimited.
    pub fullness: Option<u64>,
    /// Callers and items that wait for capacity here.
    pub waiting: u64,
    /// Items and callers that wait because there is no capacity.
    #[serde(rename = "+7 held_back")]
    pub held_back: u64,
    /// The isolated queue whose copy of the rule has the bucket. Only the server sets this.
    #[serde(rename = "+11 isolated_queue")]
    pub isolated_queue: Option<Box<str>>,
    /// The unit that the rule counts. `None` is the weight.
    #[serde(rename = "+14 unit")]
    pub unit: Option<Unit>,
    /// Set if the bucket has adapted. `limit` is then its ceiling.
    #[serde(rename = "+22 adaptive")]
    pub adaptive: Option<Box<AdaptiveView>>,
    /// Whether its rule spreads starts evenly.
    #[serde(rename = "+22 is_paced")]
    pub is_paced: bool,
    /// When its pace or its pause lets work start again, in ms.
    #[serde(rename = "+22 opens_in_ms")]
    pub opens_in_ms: Option<u64>,
}

impl BucketView {
    /// The id that orders it among equal buckets.
    #[must_use]
    pub fn id(&self) -> Id {
        let mut values = Vec::new();
        values_of(&self.key_values, &pairs(&self.key_values), &mut values);
        Id::derive(Kind::Bucket, self.override_.or(Some(self.rule)), &values)
    }

    /// Sets the usage, and the fullness that follows from it.
    pub fn set_used(&mut self, used: u64) {
        (self.used, self.fullness) = (used, fullness(used, self.limit, self.adaptive.as_deref()));
    }

    /// The value of a key or a field, for queries on the sums of several partitions.
    #[must_use]
    pub fn value(&self, key: &str) -> Option<ValueRef<'_>> {
        Some(match if key == reserved::RULE_NAME { Some("rule") } else { fields::field(key) } {
            None => self.key_values.get(key)?,
            Some("rule") => ValueRef::String(&self.rule_name),
            Some("unit") => ValueRef::String(self.unit.as_deref()?),
            Some("mode") => ValueRef::String(self.mode.as_str()),
            Some("used") => ValueRef::U64(self.used),
            Some("limit") => self.limit.most().map_or(ValueRef::String("unlimited"), ValueRef::U64),
            Some("fullness") => ValueRef::U64(self.fullness?),
            Some("waiting") => ValueRef::U64(self.waiting),
            Some("held_back") => ValueRef::U64(self.held_back),
            Some("current_limit") => ValueRef::U64(self.adaptive.as_ref()?.limit),
            Some("breaker") => ValueRef::String(self.adaptive.as_ref()?.breaker.as_str()),
            Some(_) => return None,
        })
    }
}

/// In percent of the current limit.
fn fullness(used: u64, limit: Limit, adaptive: Option<&AdaptiveView>) -> Option<u64> {
    let limit = adaptive.map(|it| it.limit).or_else(|| limit.most())?;
    Some((u128::from(used) * 100).checked_div(limit.into()).map_or(100, clamp))
}

impl Shown for BucketView {
    fn bytes(&self) -> usize {
        self.key_values.as_bytes().len() + self.adaptive.as_ref().map_or(0, |it| 32 * it.history.len())
    }
}

/// A bucket, or one that would exist if it had a counter.
pub(in crate::limiter) struct BucketRow<'a> {
    limiter: &'a Limiter,
    queues: &'a dyn BlockedItems,
    limit: LimitRef,
    terms: Terms,
    values: Cow<'a, [u8]>,
    /// Key values that contain the values of which `values` has only a hash.
    long_values: Option<&'a KeyValues>,
    used: u64,
    waiting: u64,
    /// Without its history.
    adaptive: Option<AdaptiveView>,
    now_ms: u64,
}

/// What a list of buckets needs to know of the queues, which are built on the Limiter.
pub trait BlockedItems {
    /// The number of items that wait for capacity in this bucket.
    fn items_blocked_by(&self, bucket: BucketId) -> u64;
}

impl Answer for QueryBuckets {
    type Input<'a> = (&'a Limiter, &'a dyn BlockedItems);
    type Reply = Listing<BucketView>;
    type Progress = PageRead<BucketView>;

    fn answer(
        &self,
        page: &mut PageRead<BucketView>,
        (limiter, queues): Self::Input<'_>,
        lookup: Lookup<'_>,
    ) -> Answered<Self::Reply> {
        self.read(page, (limiter, queues), &Filter::all(), lookup)
    }
}

impl QueryBuckets {
    /// The query with its default order.
    #[must_use]
    pub fn ordered(&self) -> Cow<'_, Query> {
        let has_order = !self.query.order_by.is_empty() || self.query.pick.is_some();
        if has_order { Cow::Borrowed(&self.query) } else { Cow::Owned(fullest_first(&self.query)) }
    }

    /// Continues with a page. The buckets of rate limits must also match `rate_limits`.
    pub(crate) fn read(
        &self,
        page: &mut PageRead<BucketView>,
        (limiter, queues): (&Limiter, &dyn BlockedItems),
        rate_limits: &Filter,
        lookup: Lookup<'_>,
    ) -> Answered<Listing<BucketView>> {
        let is_shown = |row: &BucketRow<'_>| {
            let rule = limiter.rule_set.rule(limiter.rule_set.rule_of(row.limit));
            (self.of_rules.is_all() || self.of_rules.matches(&|key: &str| rule.key_values.get(key)))
                && (rule.limit.per_ms().is_none() || rate_limits.matches(&|key: &str| row.value(key)))
        };
        if needs_adaptation(&self.query.filter) {
            let slots =
                |block: usize| limiter.starts.adapted().range(Slot::at(block * BLOCK)..Slot::at((block + 1) * BLOCK));
            let adapted = ScannedRows {
                scope: b"buckets",
                end: limiter.starts.adapted().last().map_or(0, |last| last.index() / BLOCK + 1),
                rows: |block, now_ms| {
                    slots(block)
                        .flat_map(move |slot| limiter.rows_of_starts(*slot, true, queues, now_ms))
                        .filter(is_shown)
                },
                cost: |block| 1 + slots(block).map(|slot| limiter.cost_of_bucket(2 * slot.index() + 1)).sum::<usize>(),
            };
            return adapted.read(&self.ordered(), page, lookup);
        }
        let buckets = ScannedRows {
            scope: b"buckets",
            end: 2 * limiter.buckets.end().max(limiter.starts.end().index()),
            rows: |number, now_ms| limiter.bucket_rows(number, queues, now_ms).filter(is_shown),
            cost: |number| limiter.cost_of_bucket(number),
        };
        buckets.read(&self.ordered(), page, lookup)
    }
}

/// Whether only buckets that have adapted can match. Metrics ask for these, so the others are not scanned.
fn needs_adaptation(filter: &Filter) -> bool {
    match filter {
        Filter::And(parts) => parts.iter().any(needs_adaptation),
        Filter::Term { key, op } => {
            matches!(fields::field(key.as_str()), Some("current_limit" | "breaker")) && *op != Op::Exists(false)
        }
        Filter::Or(_) | Filter::Not(_) => false,
    }
}

fn fullest_first(query: &Query) -> Query {
    let key = Key::new(fields::key_of("fullness")).expect("the name of a field is a key");
    Query { order_by: vec![OrderBy { key, direction: Direction::Desc, missing: Missing::Last }], ..query.clone() }
}

impl Limiter {
    /// Even numbers are slots of buckets. Odd numbers are slots of what has started under limits with a window, because this still
    /// counts when the bucket is gone.
    fn bucket_rows<'a>(
        &'a self,
        number: usize,
        queues: &'a dyn BlockedItems,
        now_ms: u64,
    ) -> impl Iterator<Item = BucketRow<'a>> {
        let (bucket, begun) = if number.is_multiple_of(2) {
            (self.bucket_row(Slot::at(number / 2), queues, now_ms), Vec::new())
        } else {
            (None, self.rows_of_starts(Slot::at(number / 2), false, queues, now_ms))
        };
        bucket.into_iter().chain(begun).filter(|row| row.used > 0 || row.waiting > 0 || row.adaptive.is_some())
    }

    fn cost_of_bucket(&self, number: usize) -> usize {
        let window = if self.rule_set.has_bucket_rows() { limits::STARTS_COST } else { 0 };
        if number.is_multiple_of(2) {
            let Some(bucket) = self.buckets.at(Slot::at(number / 2)) else { return 1 };
            return 2 + window + bucket.line.as_deref().map_or(0, |line| self.callers_in(line).1) / 8;
        }
        match self.starts.get(Slot::at(number / 2)) {
            None => 1,
            // To find the overrides that apply, each set of keys is looked up.
            Some(row) if self.rule_set.overrides_of(row.rule).is_some() => 2 + window + 2 * self.rule_set.shapes(),
            Some(_) => 2 + window,
        }
    }

    fn bucket_row<'a>(
        &'a self,
        slot: Slot<Bucket>,
        queues: &'a dyn BlockedItems,
        now_ms: u64,
    ) -> Option<BucketRow<'a>> {
        let bucket = self.buckets.at(slot).filter(|bucket| self.rule_set.is_in_force(bucket.limit))?;
        Some(BucketRow {
            limiter: self,
            queues,
            limit: bucket.limit,
            terms: self.rule_set.terms(bucket.limit),
            values: Cow::Borrowed(&bucket.values),
            long_values: self.buckets.long_values(slot),
            adaptive: self.adaptive_view((bucket.limit, &bucket.values), false, now_ms),
            now_ms,
            used: clamp(self.begun(bucket.limit, &bucket.values, now_ms).unwrap_or(bucket.used)),
            waiting: bucket.line.as_deref().map_or(0, |line| {
                let items = line.bucket_id.map_or(0, |id| queues.items_blocked_by(id));
                (line.waiting() as u64).max(self.callers_in(line).0 + items)
            }),
        })
    }

    /// A bucket with these values, whether it exists or not.
    pub(in crate::limiter) fn bucket_row_of<'a>(
        &'a self,
        limit: LimitRef,
        (values, long_values): (&'a [u8], Option<&'a KeyValues>),
        queues: &'a dyn BlockedItems,
        now_ms: u64,
    ) -> BucketRow<'a> {
        let slot = self.buckets.find(limit, values);
        slot.and_then(|slot| self.bucket_row(slot, queues, now_ms)).unwrap_or_else(|| BucketRow {
            limiter: self,
            queues,
            limit,
            terms: self.rule_set.terms(limit),
            values: Cow::Borrowed(values),
            long_values,
            used: clamp(self.begun(limit, values, now_ms).unwrap_or(0)),
            waiting: 0,
            adaptive: self.adaptive_view((limit, values), false, now_ms),
            now_ms,
        })
    }

    /// The limits that count what has started. Those that have a bucket are left out, unless it is `with_buckets`.
    fn rows_of_starts<'a>(
        &'a self,
        slot: Slot<BucketStarts>,
        with_buckets: bool,
        queues: &'a dyn BlockedItems,
        now_ms: u64,
    ) -> Vec<BucketRow<'a>> {
        let Some(row) =
            self.starts.get(slot).filter(|row| row.total().is_none() && !self.rule_set.retired.contains(&row.rule))
        else {
            return Vec::new();
        };
        let used = self.window_of(row, now_ms).map_or(0, |window| clamp(row.starts.begun(window, now_ms)));
        let is_shown = used > 0 || self.adaptation_end_ms(row, now_ms).is_some();
        let Some(key_values) = row.key_values.as_ref().filter(|_| is_shown) else { return Vec::new() };
        let limits = match self.rule_set.overrides_of(row.rule) {
            None => vec![LimitRef::Rule(row.rule)],
            Some(_) => {
                let all = self.rule_set.limits_of(key_values, CounterVersion::NEW).into_iter().map(|(limit, _)| limit);
                all.filter(|limit| self.rule_set.rule_of(*limit) == row.rule).collect()
            }
        };
        let pairs = pairs(key_values);
        let row_of = |limit| {
            let mut values = Vec::new();
            values_of(self.rule_set.pattern(limit), &pairs, &mut values);
            let is_counted_here = self.row_key(limit, &values).is_some_and(|key| key.id == row.id);
            if let Some(bucket) = self.buckets.find(limit, &values) {
                return (with_buckets && is_counted_here).then(|| self.bucket_row(bucket, queues, now_ms)).flatten();
            }
            let is_shown = is_counted_here && self.rule_set.is_in_force(limit);
            let adaptive = self.adaptive_view((limit, &values), false, now_ms);
            let (terms, values) = (self.rule_set.terms(limit), Cow::Owned(values));
            let long_values = Some(key_values);
            is_shown.then_some(BucketRow {
                limiter: self,
                queues,
                limit,
                terms,
                values,
                long_values,
                used,
                waiting: 0,
                adaptive,
                now_ms,
            })
        };
        limits.into_iter().filter_map(row_of).collect()
    }
}

impl BucketRow<'_> {
    /// The values of the limit's keys. A long one that is not known is shown as an ellipsis.
    fn pairs(&self) -> impl Iterator<Item = (&[u8], ValueRef<'_>)> {
        let keys = self.limiter.rule_set.pattern(self.limit).key_values.byte_pairs().map(|(key, _)| key);
        keys.zip(split_values(&self.values)).map(|(key, value)| {
            let long = || self.long_values?.byte_pairs().find(|(other, _)| *other == key).map(|(_, value)| value);
            let value = value.or_else(long).and_then(|value| ValueRef::decode(value).ok());
            (key, value.unwrap_or(ValueRef::String("…")))
        })
    }

    /// In percent.
    fn fullness(&self) -> Option<u64> {
        fullness(self.used, self.terms.limit, self.adaptive.as_ref())
    }

    /// Items and callers that wait because there is no capacity.
    fn held_back(&self) -> u64 {
        let slot = self.limiter.buckets.find(self.limit, &self.values);
        let line = slot.and_then(|slot| self.limiter.buckets.get(slot).line.as_deref());
        let callers = line.map_or(0, |line| self.limiter.callers_in(line).0);
        let id = self.limiter.derive_bucket_id(self.limit, &self.values);
        callers + self.queues.items_blocked_by(id)
    }
}

impl ScannedRow for BucketRow<'_> {
    type View = BucketView;

    fn id(&self) -> Id {
        let rules = &self.limiter.rule_set;
        let limit = match self.limit {
            LimitRef::Rule(slot) => rules.rule(slot).id,
            LimitRef::Override(slot) => rules.override_(slot).id,
        };
        Id::derive(Kind::Bucket, Some(limit), &self.values)
    }

    fn key_values(&self) -> Cow<'_, KeyValues> {
        let pairs = self.pairs().filter_map(|(key, value)| Some((std::str::from_utf8(key).ok()?, value.to_value())));
        Cow::Owned(KeyValues::collect(Origin::Willow, pairs).unwrap_or_else(|_| KeyValues::none()))
    }

    fn value(&self, key: &str) -> Option<ValueRef<'_>> {
        let field = if key == reserved::RULE_NAME { Some("rule") } else { fields::field(key) };
        Some(match field {
            None => self.pairs().find(|(other, _)| *other == key.as_bytes())?.1,
            Some("rule") => {
                let rules = &self.limiter.rule_set;
                ValueRef::String(&rules.rule(rules.rule_of(self.limit)).name)
            }
            Some("unit") => ValueRef::String(self.limiter.rule_set.unit(self.limit)?),
            Some("mode") => ValueRef::String(self.terms.mode.as_str()),
            Some("used") => ValueRef::U64(self.used),
            Some("limit") => self.terms.limit.most().map_or(ValueRef::String("unlimited"), ValueRef::U64),
            Some("fullness") => ValueRef::U64(self.fullness()?),
            Some("waiting") => ValueRef::U64(self.waiting),
            Some("held_back") => ValueRef::U64(self.held_back()),
            Some("current_limit") => ValueRef::U64(self.adaptive.as_ref()?.limit),
            Some("breaker") => ValueRef::String(self.adaptive.as_ref()?.breaker.as_str()),
            Some(_) => return None,
        })
    }

    fn view(&self) -> BucketView {
        let rules = &self.limiter.rule_set;
        let rule = rules.rule(rules.rule_of(self.limit));
        let override_ = match self.limit {
            LimitRef::Rule(_) => None,
            LimitRef::Override(slot) => Some(rules.override_(slot)),
        };
        BucketView {
            rule: rule.id,
            rule_name: rule.name.clone(),
            mode: self.terms.mode,
            override_: override_.map(|override_| override_.id),
            override_name: override_.map(|override_| override_.name.clone()),
            key_values: self.key_values().into_owned(),
            used: self.used,
            limit: self.terms.limit,
            fullness: self.fullness(),
            waiting: self.waiting,
            held_back: self.held_back(),
            isolated_queue: None,
            unit: rule.unit.clone(),
            opens_in_ms: self.limiter.bucket_opens_in_ms(self.limit, &self.values, self.now_ms),
            is_paced: self.terms.limit.per_ms().is_some() && rules.flow_terms(self.limit).is_some(),
            adaptive: self.limiter.adaptive_view((self.limit, &self.values), true, self.now_ms).map(Box::new),
        }
    }
}
