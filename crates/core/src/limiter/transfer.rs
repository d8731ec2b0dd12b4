//! Copies rules to new partitions, and moves counters, holds, windows and waiters between partitions.
//!
//! What a counter has of holds and items is not exported with it. It is counted again when these arrive.

use willow_model::{Id, Key, KeyValues, Revision};

use super::{
    Command, Demand, FlowControl, Limiter, RuleMode,
    state::{
        counters::Amounts,
        rows::{BucketStarts, Counter, Hold, Override, Rule, RuleWindow, Waiter, WaiterKind, is_for_waiting},
        starts::Starts,
    },
};
use crate::{Feature, limiter::state::window::Charge};
use crate::{
    WaiterId,
    context::{Context, timer::Timer},
    table::Slot,
    time_shift::TimeShift,
    types::{
        partition::PartitionError,
        transfer::{LimitRows, Parcel, RowOwner},
    },
};

impl Limiter {
    pub(crate) fn next_row(&self, kind: LimitRows, from: u64) -> Option<u64> {
        match kind {
            LimitRows::Rules => self.rule_set.rules.next_used(from),
            LimitRows::Overrides => self.rule_set.overrides.next_used(from),
            LimitRows::Counters => self.counters.rows.next_used(from),
            LimitRows::Holds => self.counters.holds.next_used(from),
            LimitRows::Windows => self.starts.next_used(from),
        }
    }

    pub(crate) fn owner_of_row(&self, kind: LimitRows, row: u64, key: &Key) -> RowOwner<'_> {
        match kind {
            LimitRows::Rules | LimitRows::Overrides => RowOwner::Definition,
            LimitRows::Counters if self.counters.rows.at(row).free == 0 => RowOwner::Nobody,
            LimitRows::Counters => RowOwner::Resource(&self.counters.rows.at(row).key_values),
            LimitRows::Holds => RowOwner::Resource(&self.counters.row(self.counters.holds.at(row).counter).key_values),
            LimitRows::Windows => owner_of_window(self.starts.at(row), key),
        }
    }

    /// The owner of the counter or the hold with this id.
    pub(crate) fn owner_of_id(&self, id: Id) -> Option<RowOwner<'_>> {
        let counter = self.counters.rows.slot(&id).or_else(|| Some(self.counters.holds.by_key(&id)?.counter))?;
        Some(RowOwner::Resource(&self.counters.row(counter).key_values))
    }

    /// Whether a partitioned space can have this row.
    pub(crate) fn check_row(&self, kind: LimitRows, row: u64, key: &Key) -> Result<(), PartitionError> {
        match (kind, self.owner_of_row(kind, row, key)) {
            (LimitRows::Rules, _) => {
                let Rule { name, key_values, mode, flow, .. } = self.rule_set.rules.at(row);
                check_rule(name, key_values, (*mode, *flow), self.rule_set.has_shares(Slot::at(row as usize)), key)
            }
            (_, RowOwner::Resource(counter)) if counter.get(key).is_none() => {
                Err(PartitionError::key_missing(key, "counter", counter))
            }
            _ => Ok(()),
        }
    }

    /// Whether a partitioned space can apply this command.
    pub(crate) fn check_definition(&self, command: &Command, key: &Key) -> Result<(), PartitionError> {
        let (rule, mode, change, has_shares) = match command {
            Command::CreateRule(it) => return check_rule(&it.name, &it.key_values, (it.mode, it.flow), false, key),
            Command::UpdateRule(update) => (&update.rule, update.mode, update.flow, false),
            Command::CreateOverride(create) => (&create.rule, RuleMode::Enforce, None, create.guarantee.is_some()),
            _ => return Ok(()),
        };
        let Some(rule) = self.rule_set.find_rule(rule).map(|rule| self.rule_set.rule(rule)) else { return Ok(()) };
        check_rule(&rule.name, &rule.key_values, (mode, rule.flow.with(change.unwrap_or_default())), has_shares, key)
    }

    /// Whether a definition changes only a rule that has the partition key, and so no global limit.
    pub(crate) fn is_local_definition(&self, command: &Command, key: &Key) -> bool {
        let rule = match command {
            Command::CreateRule(it) => return it.key_values.get_encoded(key).is_some(),
            // A successor gets their usage, and may be global.
            Command::UpdateRule(it) if it.successor.is_none() => &it.rule,
            Command::DeleteRule(it) if it.successor.is_none() => &it.rule,
            Command::CreateOverride(it) => &it.rule,
            Command::UpdateOverride(it) => &it.rule,
            Command::DeleteOverride(it) => &it.rule,
            Command::ResetRule(it) => &it.rule,
            _ => return false,
        };
        self.rule_set.find_rule(rule).is_some_and(|rule| self.rule_set.rule(rule).key_values.get_encoded(key).is_some())
    }

    /// Whether some rule lacks this key. With very many rules, this is assumed.
    pub(crate) fn may_have_rule_without(&self, key: &Key) -> bool {
        let rules = &self.rule_set.rules;
        rules.end().index() > crate::limits::READ_ROWS
            || rules.iter().any(|(_, rule)| !rule.is_retired && rule.key_values.get_encoded(key).is_none())
    }

    /// Whether a rule or an override is still being created or deleted.
    pub(crate) const fn is_changing(&self) -> bool {
        self.rule_set.changing > 0
    }

    /// See `RuleSet::defined_at`.
    pub(crate) fn set_defined_at(&mut self, revision: Option<Revision>) {
        self.rule_set.defined_at = revision;
    }

    pub(crate) fn charge_of_hold(&self, row: u64) -> Option<Charge<'_>> {
        let hold = self.counters.holds.at(row);
        let charged = hold.charged.as_deref()?;
        Some(Charge { windows: &charged.windows, at_ms: charged.at_ms, at: charged.at, demand: hold.demand() })
    }

    pub(crate) fn is_global_window(&self, id: Id, key: &Key) -> bool {
        self.starts.by_key(&id).is_some_and(|row| matches!(owner_of_window(row, key), RowOwner::Partition))
    }

    /// Gives `work` the charge with the windows that have inherited it, because the links to these do not survive a transfer.
    pub(crate) fn with_heirs<T>(&self, charge: Charge<'_>, work: impl FnOnce(Charge<'_>) -> T) -> T {
        let heirs = self.heirs_of(&charge);
        if heirs.is_empty() {
            return work(charge);
        }
        let counts = |id: &Id| self.starts.by_key(id).is_none_or(|row| self.amount_in(row, &charge).is_some());
        let windows: Vec<_> = charge.windows.iter().copied().filter(counts).chain(heirs).collect();
        // None of them has been reset since.
        work(Charge { windows: &windows, at_ms: charge.at_ms, at: Revision(u64::MAX), demand: charge.demand })
    }

    /// What a charge has added to a window. `None` if the window has been reset since.
    pub(in crate::limiter) fn amount_in(&self, row: &BucketStarts, charge: &Charge<'_>) -> Option<u64> {
        let amount = charge.demand.of(self.rule_set.rules.get(row.rule)?.unit.as_deref());
        (amount == 0 || row.reset < charge.at).then_some(amount)
    }

    /// The windows that count a charge after a transfer. One that it has left stays behind, because the shift could move the charge
    /// into the next calendar period.
    pub(crate) fn moving_windows(&self, charge: &Charge<'_>, key: &Key, with_global: bool, now_ms: u64) -> Box<[Id]> {
        let has_left = |row: &BucketStarts| {
            self.window_of(row, now_ms).is_some_and(|window| window.until_ms.is_some() && charge.at_ms < window.from_ms)
        };
        let counts =
            |id: &Id| self.starts.by_key(id).is_none_or(|row| self.amount_in(row, charge).is_some() && !has_left(row));
        charge
            .windows
            .iter()
            .copied()
            .filter(counts)
            .filter(|id| with_global || !self.is_global_window(*id, key))
            .collect()
    }

    /// Each global window of a charge, with only this charge in it.
    pub(crate) fn export_charge(&self, charge: &Charge<'_>, key: &Key, now_ms: u64) -> Vec<Parcel> {
        let export = |id: &Id| {
            let row = self.starts.by_key(id).filter(|_| self.is_global_window(*id, key))?;
            let (window, mut starts) = (self.window_of(row, now_ms)?, Starts::default());
            starts.add(charge.at_ms, self.amount_in(row, charge).filter(|amount| *amount > 0)?, window, now_ms);
            let empty = BucketStarts {
                key_values: row.key_values.clone(),
                starts: Starts::default(),
                awaited_by: Vec::new(),
                throttle: None,
                heirs: None,
                attribution: row.attribution.clone(),
                ..*row
            };
            Some(Parcel::of(&(empty, self.rule_set.rule(row.rule).id, starts.current(window, now_ms))))
        };
        charge.windows.iter().filter_map(export).collect()
    }

    /// `windows` are those of a hold.
    pub(crate) fn export_row(&self, kind: LimitRows, row: u64, windows: &[Id], now_ms: u64) -> Option<Parcel> {
        let rules = &self.rule_set;
        Some(match kind {
            LimitRows::Rules => Parcel::of(&(rules.rules.at(row), rules.windows.by_key(&Slot::at(row as usize)))),
            LimitRows::Overrides => Parcel::of(&(rules.overrides.at(row), rules.rule(rules.overrides.at(row).rule).id)),
            LimitRows::Counters => Parcel::of(self.counters.rows.at(row)),
            LimitRows::Holds => {
                let hold = self.counters.holds.at(row);
                Parcel::of(&(hold, &self.counters.row(hold.counter).key_values, windows))
            }
            LimitRows::Windows => {
                let row = self.starts.at(row);
                let starts = self.window_of(row, now_ms).map(|window| row.starts.current(window, now_ms));
                let starts = starts.or_else(|| self.adaptation_end_ms(row, now_ms).map(|_| Starts::default()))?;
                Parcel::of(&(row, rules.rule(row.rule).id, starts))
            }
        })
    }

    pub(crate) fn import_row(&mut self, kind: LimitRows, parcel: &Parcel, shift: TimeShift, cx: &mut Context) {
        match kind {
            LimitRows::Rules => {
                let (unshifted, _): (Rule, Option<RuleWindow>) = parcel.open(TimeShift::NONE);
                let (rule, window): (Rule, Option<RuleWindow>) = parcel.open(unshifted.shift_of_usage(shift));
                let rule = self
                    .rule_set
                    .insert_rule(Rule { shadow_denials: 0, succession: None, inheritance: None, ..rule }, None);
                window.into_iter().for_each(|window| self.rule_set.windows.replace(RuleWindow { rule, ..window }));
            }
            LimitRows::Overrides => {
                let (override_, rule): (Override, Id) = parcel.open(shift);
                self.rule_set.insert_override(Override { rule: self.imported_rule(rule), ..override_ });
            }
            LimitRows::Counters => {
                let Counter { key_values, free, free_costs, free_since, .. } = parcel.open(shift);
                let slot =
                    self.add(&self.target(&key_values, cx.now_ms), Amounts::free(Demand::new(free, &free_costs)), cx);
                self.counters.row_mut(slot).free_since = free_since;
            }
            LimitRows::Holds => {
                let (mut hold, key_values, windows): (Hold, KeyValues, Box<[Id]>) = parcel.open(shift);
                if let Some(charged) = &mut hold.charged {
                    charged.windows = windows;
                    if cx.has(Feature::MovedCharges) {
                        charged.at = cx.next_revision();
                    }
                }
                let counter = self.add(&self.target(&key_values, cx.now_ms), Amounts::held(hold.demand()), cx);
                let expires_ms = hold.expires_ms.saturating_add(shift.legacy_ms);
                let give_back_ms = self.import_preemption((&key_values, &hold.demand()), hold.give_back_ms, cx);
                let slot = self.counters.holds.insert(Hold { counter, expires_ms, give_back_ms, ..hold });
                self.counters.holds_by_end.insert((counter, expires_ms, slot));
                cx.timers.set(expires_ms, Timer::Hold(slot.tag()));
            }
            LimitRows::Windows => self.import_window(parcel, shift, cx),
        }
    }

    fn imported_rule(&self, rule: Id) -> Slot<Rule> {
        self.rule_set.rules.slot(&rule).expect("both partitions have the same rules")
    }

    fn import_window(&mut self, parcel: &Parcel, shift: TimeShift, cx: &mut Context) {
        let (BucketStarts { throttle, .. }, rule, _): (BucketStarts, Id, Starts) = parcel.open(shift);
        let rule = self.imported_rule(rule);
        let shift = self.rule_set.rule(rule).shift_of_usage(shift);
        let (row, _, starts): (BucketStarts, Id, Starts) = parcel.open(shift);
        let window = self.rule_set.window(rule, row.anchor, cx.now_ms);
        if window.is_none() && throttle.is_none() {
            return;
        }
        let attribution = row.attribution.clone();
        let slot = self.starts.slot(&row.id).unwrap_or_else(|| {
            cx.timers.set(row.due_ms, Timer::Starts(self.starts.vacant().tag()));
            let (starts, awaited_by) = (Starts::default(), Vec::new());
            self.starts.insert(BucketStarts { rule, starts, awaited_by, throttle: None, ..row })
        });
        if let Some((_, window)) = window {
            for slot in self.part_for_import(slot, attribution.as_deref(), cx).into_iter().chain([slot]) {
                self.starts.change(slot, |own| own.add_all(&starts, shift.legacy_ms, window, cx.now_ms));
            }
        }
        self.starts.change_row(slot, |own| own.throttle = own.throttle.take().or(throttle));
    }

    /// Counts an item that arrives in flight, whatever the limits say.
    pub(crate) fn import_claim(&mut self, counter: &KeyValues, demand: Demand, cx: &mut Context) {
        if demand.weight > 0 {
            self.add(&self.target(counter, cx.now_ms), Amounts::held(demand), cx);
        }
    }

    pub(crate) fn remove_row(&mut self, kind: LimitRows, row: u64, cx: &mut Context) {
        match kind {
            LimitRows::Rules | LimitRows::Overrides => {}
            LimitRows::Counters => {
                let freed_buckets =
                    self.subtract(Slot::at(row as usize), Amounts::free(self.counters.rows.at(row).free), cx);
                self.serve_due(freed_buckets, cx);
            }
            LimitRows::Holds => drop(self.release_if_held(self.counters.holds.at(row).id, cx)),
            LimitRows::Windows => {
                let slot = Slot::at(row as usize);
                let due_ms = self.starts.remove(slot).map(|row| row.due_ms);
                cx.timers.reset(Timer::Starts(slot.tag()), due_ms, None);
            }
        }
    }

    pub(crate) fn owner_of_wait(&self, waiter: WaiterId) -> Option<RowOwner<'_>> {
        Some(RowOwner::Resource(&self.waiters.by_key(&waiter)?.key_values))
    }

    pub(crate) fn export_wait(&self, waiter: WaiterId) -> Option<Parcel> {
        self.waiters.by_key(&waiter).map(Parcel::of)
    }

    pub(crate) fn import_wait(&mut self, id: WaiterId, parcel: &Parcel, shift: TimeShift, cx: &mut Context) {
        let mut waiter: Waiter = parcel.open(shift);
        let slot = self.waiters.vacant();
        if let WaiterKind::Increment { deadline_ms, within, .. } = &mut waiter.kind {
            *deadline_ms = deadline_ms.saturating_add(shift.legacy_ms);
            cx.timers.set(*deadline_ms, Timer::IncrementWait(slot.tag()));
            cx.links.add(id, within);
        }
        let is_blocked = self.first_blocking(&self.target_of_waiter(&waiter, cx.now_ms), id).is_some();
        // Limits have other slots here.
        let waiter = Waiter { id, lines: None, waits: Vec::new(), keeps_until_ms: None, ..waiter };
        self.waiters_by_age.insert(id, self.waiters.insert(waiter));
        // Otherwise, it is granted when its caller is back.
        if is_blocked && cx.callers.is_in_line(id) {
            self.join_lines(slot, cx);
        }
    }
}

impl Rule {
    /// The usage of a quota must stay in its calendar period.
    fn shift_of_usage(&self, shift: TimeShift) -> TimeShift {
        if self.limit.calendar().is_some() { TimeShift::NONE } else { shift }
    }
}

/// A window with very long values does not store them. A copy too many can only refuse more.
fn owner_of_window<'a>(row: &'a BucketStarts, key: &Key) -> RowOwner<'a> {
    match &row.key_values {
        Some(key_values) if key_values.get_encoded(key).is_some() => RowOwner::Resource(key_values),
        Some(_) => RowOwner::Partition,
        None => RowOwner::Everyone,
    }
}

/// Loans cannot make these kinds of rules exact.
pub(super) fn check_rule(
    name: &str,
    key_values: &KeyValues,
    (mode, flow): (RuleMode, FlowControl),
    has_shares: bool,
    key: &Key,
) -> Result<(), PartitionError> {
    let feature = match () {
        () if key_values.get_encoded(key).is_some() => return Ok(()),
        () if has_shares => "shares of a global limit",
        () if flow != FlowControl::OFF => "a global limit that is adaptive or paced",
        () if mode == RuleMode::Shadow => "a global limit in shadow mode",
        () if is_for_waiting(key_values) => "a global limit on waiting items",
        () => return Ok(()),
    };
    Err(PartitionError::inexact(feature, &format!("add the partition key `{key}` to the rule {name:?}")))
}
