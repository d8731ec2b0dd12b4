//! Runs a simulation from a seed.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use futures_util::future::{join, join4};
use openraft_rt::AsyncRuntime;
use openraft_rt_sim::SimRuntime;
use willow_core::{Command, Feature, Refusal};
use willow_node::Start;

use super::damage::Damages;
use super::endpoint::World;
use super::host::{Host, addr};
use super::moves::{self, Mover};
use super::net::Net;
use super::proxy::Proxy;
use super::scenario::{Finale, Scenario};
use super::{
    addresses, client, disks, features, finale, finish, installs, jobs, lifecycle, nemesis, panics, recurring,
    revocations, scaling, spaces,
};
use crate::check::{self, Violation};
use crate::faults::{ZONES, plan};
use crate::history::{Facts, History, Micros};
use crate::time;
use crate::workload::{self, CallError, Endpoint, LEFT, LoadOptions, Proposal, Recorder, SHELF, TURNS, WORK};

/// Longest time for the cluster to form.
const FORM_US: Micros = 30_000_000;
/// Time for which clients continue after all faults have ended.
const AFTER_US: Micros = 4_000_000;
/// Longest time for anything after all faults have ended. Allows for an election, a client's timeout and its pauses.
const BOUND_US: Micros = 6_000_000;
/// How often it is checked whether there is a new leader.
const ELECTIONS_US: Micros = 20_000;
/// A run with fewer answered calls proves nothing.
const ENOUGH: usize = 150;

/// The spaces with clients. Each has a history of its own, and is checked like a cluster of its own.
const SPACES: usize = 2;
/// The name of the second one.
pub(super) const OTHER: &str = "other";
/// The space of a queue that is isolated.
const ISOLATED: &str = "isolated";
/// Keeps the random numbers of the guests apart from others.
const GUESTS: u64 = 0x6775_6573_7473;
/// The name of all spaces that are soon deleted.
const SHORT: &str = "short";

/// Settings of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// Virtual time during which there are faults and clients.
    pub length_us: Micros,
    /// Approximate number of faults.
    pub faults: usize,
    /// Whether to print what happens.
    pub verbose: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self { length_us: 14_000_000, faults: 8, verbose: false }
    }
}

impl Options {
    pub(super) fn say(&self, what: impl FnOnce() -> String) {
        if self.verbose {
            let mut line = what();
            line.push('\n');
            // It does not matter if the output is not read.
            let _unread = std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes());
        }
    }
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Report {
    pub seed: u64,
    /// Everything that is wrong.
    pub violations: Vec<Violation>,
    /// Number of calls.
    pub calls: usize,
    /// Number of successful calls.
    pub done: usize,
    /// Number of messages between nodes.
    pub messages: u64,
    /// A hash of all messages, calls and responses. It is the same for the same seed.
    pub trace: u64,
    /// Duration in virtual time.
    pub virtual_us: Micros,
    /// Number of objects whose linearizability was checked.
    pub objects: u64,
    /// Number of objects for which the search gave up.
    pub undecided: u64,
    /// Statistics about damaged disks.
    pub damages: Damages,
    /// Everything that clients and nodes reported, in the first space in which something is wrong.
    pub history: History,
}

impl Report {
    /// Whether too few calls were answered to prove anything.
    #[must_use]
    pub fn is_void(&self) -> bool {
        self.done < ENOUGH
    }

    /// Whether nothing is wrong, and enough calls were answered.
    #[must_use]
    pub fn is_good(&self) -> bool {
        self.violations.is_empty() && !self.is_void()
    }
}

/// Runs a simulation and checks it.
#[must_use]
pub fn run(seed: u64, options: &Options) -> Report {
    panics::listen();
    let scenario = Scenario::of(seed);
    options.say(|| format!("{scenario:?}"));
    let first = Recorder::new(workload::setup());
    let recorders = [
        if let Some(queue) = isolated_queue(seed) { first.isolating(queue) } else { first },
        Recorder::new(if scenario.is_partitioned { workload::partitioned_setup() } else { workload::setup() }),
    ];
    let net = Net::new(seed, scenario.founders);
    let world = World::new(net.clone());
    let played = catch_unwind(AssertUnwindSafe(|| {
        let mut runtime = SimRuntime::with_seed(seed);
        runtime.block_on(Box::pin(play(scenario, options, &world, &recorders)))
    }));
    let damages = *world.damages.lock();
    recorders[0].facts(|facts| facts.stuck.append(&mut world.complaints.lock()));
    let isolated = recorders[0].isolated().map(Recorder::take);
    let [history, other] = recorders.map(|recorder| recorder.take());
    let virtual_us = history.facts.ended_us;
    let mut histories = vec![("default", history), (OTHER, other)];
    histories.extend(isolated.map(|history| (ISOLATED, history)));
    let (sent, messages) = net.trace();
    let mut hasher = DefaultHasher::new();
    sent.hash(&mut hasher);
    histories.iter().for_each(|(_, history)| history.to_json().hash(&mut hasher));
    let operations = || histories.iter().flat_map(|(_, history)| &history.operations);
    let (calls, done) = (operations().count(), operations().filter(|operation| operation.is_ok()).count());
    let (mut violations, mut objects, mut undecided, mut shown) = (Vec::new(), 0, 0, 0);
    for (place, (space, history)) in histories.iter().enumerate() {
        let found = check::find_all(history);
        (objects, undecided) = (objects + found.objects, undecided + found.undecided);
        // The violations name operations of the first history with violations.
        shown = if violations.is_empty() && !found.violations.is_empty() { place } else { shown };
        let named = |found: Violation| Violation { what: format!("in {space}: {}", found.what), ..found };
        violations.extend(found.violations.into_iter().map(named));
    }
    let (_, history) = histories.swap_remove(shown);
    let complaint = |what: String| Violation { checker: "no panic", what, operations: vec![] };
    violations.extend(panics::take().into_iter().map(complaint));
    if played.is_err() && violations.is_empty() {
        violations.push(complaint("the run ended in a panic".to_owned()));
    }
    Report {
        seed,
        violations,
        calls,
        done,
        messages,
        trace: hasher.finish(),
        virtual_us,
        objects,
        undecided,
        damages,
        history,
    }
}

/// The queue in `default` that gets a space of its own.
fn isolated_queue(seed: u64) -> Option<&'static str> {
    [None, Some(WORK), Some(SHELF), Some(TURNS), Some(LEFT)][(seed / 2 % 5) as usize]
}

async fn play(scenario: Scenario, options: &Options, world: &World, recorders: &[Recorder; SPACES]) {
    let Scenario { seed, is_partitioned, .. } = scenario;
    start_founders(scenario, world);
    let other = match lifecycle::grows(seed) || finish::formed(world, FORM_US).await {
        true => spaces::create(world, OTHER).await.map(|space| world.in_space(space)),
        false => None,
    };
    let Some(mut other) = other else { return did_not_form(world, recorders) };
    other.is_partitioned = is_partitioned;
    let Some(first_due_ms) = prepare(world, &other).await else { return did_not_form(world, recorders) };
    options.say(|| format!("{} us: the cluster has formed", time::now_us()));
    let has_records = lifecycle::has_version(world, Feature::Records.since(), 0).await;
    let [load, other_load] = Box::pin(work_under_faults(scenario, options, [world, &other], recorders)).await;
    moves::have_arrived(world, &recorders[0]).await;
    client::record(&recorders[1], scaling::has_ended(&other).await);
    moves::waits_go_along(world, &recorders[0]).await;
    finish::all_serve(world).await;
    addresses::are_listed(world, &recorders[0]).await;
    if scenario.finale == Finale::BadDisks {
        disks::stop_nobody(world, &recorders[0], seed).await;
    }
    let settled = finish::settle(world, &recorders[0], load);
    Box::pin(join(settled, finish::settle(&other, &recorders[1], other_load))).await;
    // During an upgrade, each group gets the version at its own time.
    let records_since_us = if has_records { 0 } else { load.until_us - AFTER_US };
    for (space, recorder) in [world, &other].into_iter().zip(recorders) {
        Box::pin(jobs::take_census(space, recorder, records_since_us)).await;
    }
    recurring::count(&other, first_due_ms, &recorders[1]).await;
    note(recorders, |facts| facts.ended_us = time::now_us());
    super::payloads::are_exact(world).await;
    client::record(&recorders[0], Box::pin(finale::run(scenario, world, options)).await);
    recorders[0].facts(|facts| facts.digests.extend(world.members().iter().flat_map(finish::digests)));
    options.say(|| format!("{} us: {}", time::now_us(), standing(world)));
}

/// Runs the clients of both spaces, the operators and the faults, until all have ended. Returns the load of each space.
async fn work_under_faults(
    scenario: Scenario,
    options: &Options,
    [world, other]: [&World; SPACES],
    recorders: &[Recorder; SPACES],
) -> [LoadOptions; SPACES] {
    let seed = scenario.seed;
    let grown_us = time::now_us() + if lifecycle::grows(seed) { lifecycle::GROWTH_US } else { 0 };
    let healed_us = grown_us + options.length_us;
    let until_us = healed_us + BOUND_US + AFTER_US;
    let loads = scenario.loads(until_us);
    let faults = plan(seed, scenario.founders, options.faults, grown_us + 500_000, healed_us);
    // The clients of the other space reach it through a proxy. They must not notice those of `default`.
    let proxy = Proxy::new(other.clone(), !seed, healed_us);
    let endpoints: [Arc<dyn Endpoint>; SPACES] = [Arc::new(world.clone()), Arc::new(proxy)];
    let least = if faults.loses_a_disk() { 3 } else { 1 };
    let isolate = async {
        let Some(queue) = isolated_queue(seed) else { return 0 };
        Mover::new(world, ISOLATED, !seed, least, healed_us).of_queue(queue).wander().await
    };
    let move_other = async {
        let mover = Mover::new(other, OTHER, seed, least, healed_us);
        if scenario.is_partitioned { scaling::wander(mover).await } else { mover.wander().await }
    };
    let operators = join4(
        spaces::come_and_go(Mover::new(world, SHORT, !seed, least, healed_us), &recorders[0]),
        move_other,
        isolate,
        revocations::run([world.clone(), other.clone()], seed ^ GUESTS, healed_us, &recorders[0]),
    );
    let calm_us = healed_us + BOUND_US;
    let clients = join4(
        workload::run(loads[0], &recorders[0], &endpoints[0], seed),
        workload::run(loads[1], &recorders[1], &endpoints[1], !seed),
        time::task(features::run(other.clone(), recorders[1].clone(), seed, healed_us, calm_us)),
        time::task(features::beside_isolation(world.clone(), recorders[0].clone(), seed, [healed_us, calm_us])),
    );
    let trouble = async {
        lifecycle::grow(world, seed).await;
        time::spawn(installs::disturb(world.clone(), seed, healed_us));
        join(nemesis::run(world, &faults, seed, options, healed_us), lifecycle::upgrade(world, healed_us)).await;
        time::sleep_until_us(healed_us).await;
        nemesis::heal(world);
        // Faults that should end later have ended by then, and must not come back.
        time::sleep_us(1).await;
        options.say(|| format!("{} us: healed", time::now_us()));
        note(recorders, |facts| (facts.healed_us, facts.bound_us) = (Some(healed_us), BOUND_US));
    };
    let monitors = join4(
        scaling::note_transfers(other, &recorders[1], until_us),
        compare_digests(world, &recorders[0], options, until_us),
        elections(world, recorders, until_us),
        super::payloads::none_is_missing(world, until_us),
    );
    let ((tokens, moves, moves_of_queue, guests), ..) = join4(operators, clients, trouble, monitors).await;
    options.say(|| {
        let (now_us, moves) = (time::now_us(), moves + moves_of_queue);
        format!("{now_us} us: the clients are done; {tokens} short-lived spaces gave out a token, {moves} moves, {guests} guests")
    });
    loads
}

/// Records the digests of all replicas every second.
async fn compare_digests(world: &World, recorder: &Recorder, options: &Options, until_us: Micros) {
    while time::now_us() < until_us {
        time::sleep_us(1_000_000).await;
        options.say(|| format!("{} us: {}", time::now_us(), standing(world)));
        let digests: Vec<_> = world.members().iter().flat_map(finish::digests).collect();
        recorder.facts(|facts| facts.digests.extend(digests));
    }
}

/// Starts the first nodes, which form the cluster.
fn start_founders(scenario: Scenario, world: &World) {
    let Scenario { seed, founders, .. } = scenario;
    let skews = plan(seed, founders, 0, 0, 1).skew_ms;
    for (place, skew_ms) in skews.into_iter().enumerate().take(founders) {
        let others = (0..founders).filter(|other| *other != place).map(|other| addr(other, 1)).collect();
        let start = if place == 0 { Start::Bootstrap { others } } else { Start::Join { members: others } };
        let host = Host::new(scenario, place, place % ZONES, start, skew_ms, world.net.clone());
        world.add(host.clone());
        host.set_version(lifecycle::first_version(seed));
        host.set_alone(place == 0 && lifecycle::grows(seed));
        if place == 0 || !lifecycle::grows(seed) {
            host.start();
        }
    }
}

/// Records when a group with data has a new leader.
async fn elections(world: &World, recorders: &[Recorder; SPACES], until_us: Micros) {
    let mut newest = BTreeMap::new();
    while time::now_us() < until_us {
        time::sleep_us(ELECTIONS_US).await;
        let mut has_risen = false;
        for (group, term) in world.members().iter().flat_map(finish::terms) {
            let known = newest.entry(group).or_insert(0);
            has_risen |= term > *known;
            *known = term.max(*known);
        }
        if has_risen {
            note(recorders, |facts| facts.leaders_us.push(time::now_us()));
        }
    }
}

/// Records a fact about the cluster, which concerns all spaces.
fn note(recorders: &[Recorder; SPACES], write: impl Fn(&mut Facts)) {
    let isolated = recorders.iter().filter_map(Recorder::isolated);
    recorders.iter().chain(isolated).for_each(|recorder| recorder.facts(&write));
}

fn did_not_form(world: &World, recorders: &[Recorder; SPACES]) {
    let failures: Vec<_> = world.members().iter().map(Host::failure).collect();
    recorders[0].facts(|facts| {
        facts.healed_us = Some(0);
        facts.stuck.push(format!("the cluster did not form: {failures:?}"));
    });
}

/// Describes the nodes in one line.
fn standing(world: &World) -> String {
    let mut line = String::new();
    for host in world.members() {
        let Some((node, _)) = host.node() else {
            line.push_str(&format!("n{} {} {:?}; ", host.place(), host.is_up(), host.failure()));
            continue;
        };
        let report = node.report();
        line.push_str(&format!("n{}={} {:?}", host.place(), node.id(), report.health));
        for group in report.groups {
            line.push_str(&format!(
                " {}:{:?} t{} l{:?} {}/{}/{}/s{}",
                group.group,
                group.role,
                group.term,
                group.leader.map(|leader| leader.0),
                group.applied_index,
                group.committed_index,
                group.last_index,
                group.snapshot_index
            ));
        }
        line.push_str("; ");
    }
    line
}

/// Creates the resources that the clients use, and a scheduled item in the space that moves. Returns its first due time.
async fn prepare(world: &World, other: &World) -> Option<u64> {
    for space in [world, other] {
        let mut commands = workload::prepare();
        commands.extend(space.is_partitioned.then(workload::global_rule));
        if !propose_all(space, commands).await {
            return None;
        }
    }
    recurring::begin(other).await
}

/// Sends commands, one after the other, until they have succeeded.
pub(super) async fn propose_all(world: &World, commands: Vec<Command>) -> bool {
    for command in commands {
        let mut tries = 0;
        loop {
            let node = tries % world.nodes().max(1);
            let proposed = time::within_us(3_000_000, world.propose(node, Proposal::new(command.clone(), None))).await;
            match proposed {
                // The new nodes have not raised the version of the log yet.
                Some(Err(CallError::Refused(Refusal::NodeTooOld { .. }))) => {}
                // An earlier attempt succeeded, but its response was lost.
                Some(Ok(_) | Err(CallError::Refused(_))) => break,
                Some(Err(_)) | None => {}
            }
            if tries == 20 {
                return false;
            }
            tries += 1;
            time::sleep_us(200_000).await;
        }
    }
    true
}
