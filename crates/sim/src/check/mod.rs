//! The checkers. Each file checks one property, and states it formally.
//!
//! If something is unknown, such as whether an unanswered call took effect or when exactly a lease started, checkers
//! assume the case in which the system is correct. So every violation is a real one.

pub mod cancelled;
pub mod census;
pub mod counters;
pub mod digests;
pub mod fifo;
pub mod in_flight;
mod in_order;
mod issued;
pub mod leases;
pub mod linear;
pub mod liveness;
pub mod locks;
pub mod lost;
pub mod nobody;
pub mod over_limit;
pub mod pages;
pub mod payloads;
pub mod per_tenant;
mod probes;
pub mod reads;
pub mod records;
pub mod recurring;
pub mod repeats;
pub mod revoked;
pub mod sessions;
pub mod short_lived;
pub mod stale_reads;
#[cfg(test)]
mod testing;
pub mod tokens;
pub mod turns;
pub mod windows;

use std::collections::BTreeSet;

use crate::history::{History, OpId, Property};

/// A property that does not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Name of the checker.
    pub checker: &'static str,
    /// What happened.
    pub what: String,
    /// The operations that show it.
    pub operations: Vec<OpId>,
}

impl std::fmt::Display for Violation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {} (operations {:?})", self.checker, self.what, self.operations)
    }
}

/// The function of a checker.
#[derive(Clone, Copy, Debug)]
pub enum Check {
    /// Lists everything that is wrong with a history.
    Plain(fn(&History) -> Vec<Violation>),
    /// Searches for an order of the calls on each object. May give up.
    Search(fn(&History) -> Findings),
}

/// The findings for a history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// Everything that is wrong.
    pub violations: Vec<Violation>,
    /// Number of objects whose calls were put in order.
    pub objects: u64,
    /// Number of objects for which the search gave up.
    pub undecided: u64,
}

impl Findings {
    /// Adds the findings of a checker.
    fn run(&mut self, checker: &Checker, history: &History) {
        let found = match checker.check {
            Check::Plain(check) => Self { violations: check(history), ..Self::default() },
            Check::Search(search) => search(history),
        };
        self.violations.extend(found.violations);
        self.objects += found.objects;
        self.undecided += found.undecided;
    }

    /// Adds the result of a search. `impossible` creates the violation.
    fn add(&mut self, verdict: linear::Verdict, impossible: impl FnOnce(OpId) -> Violation) {
        self.objects += 1;
        match verdict {
            linear::Verdict::Linearizable => {}
            linear::Verdict::Undecided => self.undecided += 1,
            linear::Verdict::Impossible(operation) => self.violations.push(impossible(operation)),
        }
    }
}

/// A checker by name.
#[derive(Clone, Copy, Debug)]
pub struct Checker {
    pub name: &'static str,
    /// Its function.
    pub check: Check,
}

/// The checker that reports what probes have found about a property.
macro_rules! probed {
    ($property:ident) => {
        Checker {
            name: Property::$property.name(),
            check: Check::Plain(|history| probes::check(history, Property::$property)),
        }
    };
}

pub const CHECKERS: &[Checker] = &[
    Checker { name: "locks linearizable", check: Check::Search(locks::search) },
    Checker { name: "counters linearizable", check: Check::Search(counters::search) },
    Checker { name: "never over a limit", check: Check::Plain(over_limit::check) },
    Checker { name: "windows are never exceeded", check: Check::Plain(windows::check) },
    Checker { name: "values take turns", check: Check::Plain(turns::check) },
    Checker { name: "work is in order", check: Check::Plain(in_order::check) },
    Checker { name: "tokens increase", check: Check::Plain(tokens::check) },
    Checker { name: "nothing lost", check: Check::Plain(lost::check) },
    Checker { name: Property::Records.name(), check: Check::Plain(records::check) },
    Checker { name: "cancelled work stops", check: Check::Plain(cancelled::check) },
    Checker { name: "once in flight", check: Check::Plain(in_flight::check) },
    Checker { name: "nothing for nobody", check: Check::Plain(nobody::check) },
    Checker { name: "in flight is leased", check: Check::Plain(census::check) },
    Checker { name: "equal digests", check: Check::Plain(digests::check) },
    Checker { name: "pages exactly once", check: Check::Plain(pages::check) },
    Checker { name: "leases last", check: Check::Plain(leases::check) },
    Checker { name: "dead sessions", check: Check::Plain(sessions::check) },
    Checker { name: "lines are fair", check: Check::Plain(fifo::check) },
    Checker { name: "reads are fresh", check: Check::Plain(reads::check) },
    Checker { name: "stale reads go on", check: Check::Plain(stale_reads::check) },
    Checker { name: "payloads are new", check: Check::Plain(payloads::check) },
    Checker { name: "repeats", check: Check::Plain(repeats::check) },
    Checker { name: "spaces go on", check: Check::Plain(short_lived::check) },
    Checker { name: "due times count once", check: Check::Plain(recurring::check) },
    Checker { name: "lost rights stay lost", check: Check::Plain(revoked::check) },
    Checker { name: "liveness", check: Check::Plain(liveness::check) },
    probed!(Progress),
    probed!(Time),
    probed!(OperationsEnd),
    probed!(Tokens),
    probed!(Zones),
    probed!(Health),
    probed!(ItemGroups),
    probed!(Quotas),
    probed!(Capacity),
    probed!(OverlappingAttempts),
    probed!(Declarations),
    probed!(Versions),
    probed!(FailureHandlers),
    probed!(Maps),
    probed!(FlowControl),
    probed!(Erasure),
];

/// Everything that is wrong with a history.
#[must_use]
pub fn all(history: &History) -> Vec<Violation> {
    find_all(history).violations
}

/// Everything that is found in a history.
#[must_use]
pub fn find_all(history: &History) -> Findings {
    let tenants = &history.setup.tenants;
    if !tenants.is_empty() {
        let all: BTreeSet<&str> = tenants.values().map(String::as_str).collect();
        return per_tenant::find_all(history, all, |name, tenant| tenants.get(name).is_some_and(|own| own == tenant));
    }
    let mut all = Findings::default();
    CHECKERS.iter().for_each(|checker| all.run(checker, history));
    all
}

fn violation(checker: &'static str, what: String, operations: impl Into<Vec<OpId>>) -> Violation {
    Violation { checker, what, operations: operations.into() }
}
