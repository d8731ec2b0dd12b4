//! Tries how the consensus library starts a group from a snapshot, with crashes at each step.

use openraft::AsyncRuntime;
use openraft_rt_sim::SimRuntime;
use willow_core::command::Initialize;
use willow_core::{Batch, Command, Envelope, LogVersion, Outcome, SpaceNumber};
use willow_storage::vfs::CrashMode;

use super::*;
use crate::group::Group;
use crate::net::peers::Peers;
use crate::net::transport::Service;
use crate::net::wire::{self, Answer, Refused, Request};
use crate::testing::commands::{holds, take_lock};
use crate::testing::{Computer, Network, sleep_ms, until};
use crate::write::caller::Caller;
use crate::{NodeId, Start};

const GROUP: GroupId = GroupId(7);
const MODES: [CrashMode; 3] = [CrashMode::KeepAll, CrashMode::LoseUnsynced, CrashMode::Torn];

/// A machine that holds a lock, as if it was taken out of another group.
fn detached() -> (Machine, Outcome) {
    let mut machine = Machine::new(LogVersion::NEWEST);
    let initialize = Command::Initialize(Initialize { cluster: 1, secret: [1; 32] });
    let envelope = |command| Envelope { space: SpaceNumber::DEFAULT, request_id: None, entropy: 7, command };
    let envelopes = vec![envelope(initialize), envelope(take_lock("old"))];
    let mut applied = machine.apply(Batch { time_ms: 1_700_000_000_000, envelopes });
    let lock = applied.replies.pop().expect("one reply for each command").expect("the lock is free");
    (machine, lock)
}

fn members(nodes: u64) -> Members {
    let voters = (1..=nodes).collect();
    Members { configs: vec![voters], nodes: (1..=nodes).map(|node| (node, format!("n{node}:1"))).collect() }
}

/// The service of a process that has only this group.
#[derive(Debug)]
struct OneGroup(std::sync::Weak<Group>);

impl Service for OneGroup {
    fn answer(&self, request: bytes::Bytes) -> futures_util::future::BoxFuture<'static, bytes::Bytes> {
        let group = self.0.upgrade();
        Box::pin(async move {
            let answered = match (group, wire::decode::<Request>(&request)) {
                (Some(group), Ok(Request { from, call, .. })) => group.answer(from, call).await,
                _ => Err(Refused::NoSuchGroup(GROUP.0)),
            };
            wire::encode(wire::layout_of(&request), &answered.unwrap_or_else(Answer::Refused))
        })
    }
}

/// A member of the group on its computer.
struct Member {
    id: NodeId,
    computer: Computer,
    group: Option<Arc<Group>>,
}

impl Member {
    fn new(id: u64, network: &Network) -> Self {
        Self { id: NodeId(id), computer: Computer::new(id, network), group: None }
    }

    /// Starts a process. If it `founds` the group and does not know it, it writes the first snapshot before.
    async fn start(&mut self, founds: bool) -> Result<(), String> {
        let config = self.computer.config(Start::Join { members: vec![] });
        let opened = Log::open(Arc::clone(&config.vfs), &config.data_dir.join("log"), config.log.clone());
        let (log, _) = opened.map_err(|error| error.to_string())?;
        let payloads = Payloads::open(&config, None).map_err(|error| error.to_string())?;
        if founds && !is_known(&config, &log, GROUP) {
            write(&config, GROUP, members(3), &mut detached().0, &payloads).map_err(|error| error.to_string())?;
        }
        let peering = config.peering.clone().expect("a computer has a network");
        let peers = Peers::new(1, self.id, Some(peering.transport), config.runtime.tasks());
        let group = Group::open(GROUP, &config, log, peers, Arc::default(), payloads)
            .await
            .map_err(|error| error.to_string())?;
        peering.service.open(Arc::new(OneGroup(Arc::downgrade(&group))));
        group.run(None).await.map_err(|error| error.to_string())?;
        self.group = Some(group);
        Ok(())
    }

    fn group(&self) -> &Arc<Group> {
        self.group.as_ref().expect("it runs")
    }

    fn leads(&self) -> bool {
        self.group.as_ref().is_some_and(|group| group.leader.is_this_node())
    }

    fn has(&self, lock: &Outcome) -> bool {
        let group = self.group.as_ref();
        group.is_some_and(|group| group.replica.blocking_read(|state| holds(&state.machine, lock)))
    }

    fn crash(&mut self, mode: CrashMode) {
        self.computer.crash(mode);
        self.group = None;
    }
}

fn three() -> [Member; 3] {
    let network = Network::default();
    [1, 2, 3].map(|id| Member::new(id, &network))
}

/// Waits for a leader, lets it take a lock, and waits until all `members` that run have both locks.
async fn serves(members: &[Member], name: &str) -> Outcome {
    until("somebody leads", || members.iter().any(Member::leads)).await;
    let leader = members.iter().find(|member| member.leads()).expect("just found").group();
    let proposed = leader.propose(take_lock(name), None, Caller::default()).await.expect("it leads");
    let new = proposed.outcome().await.expect("it leads");
    let running = || members.iter().filter(|member| member.group.is_some());
    let old = detached().1;
    until("all have the data", || running().all(|member| member.has(&new) && member.has(&old))).await;
    new
}

#[test]
fn members_with_the_same_first_snapshot_elect_a_leader_and_go_on() {
    SimRuntime::with_seed(1).block_on(async {
        let mut members = three();
        for member in &mut members {
            member.start(true).await.unwrap();
        }
        let new = serves(&members, "new").await;
        // After the first election, nothing is special about this group.
        for member in &mut members {
            member.crash(CrashMode::LoseUnsynced);
        }
        for member in &mut members {
            member.start(true).await.unwrap();
        }
        serves(&members, "newer").await;
        assert!(members.iter().all(|member| member.has(&new)));
    });
}

/// Two of three members have no snapshot. They never lead, however long they wait, and get the data from the third.
#[test]
fn members_that_come_late_wait_for_the_data() {
    SimRuntime::with_seed(2).block_on(async {
        let mut members = three();
        members[1].start(false).await.unwrap();
        members[2].start(false).await.unwrap();
        sleep_ms(20_000).await;
        for member in &members[1..] {
            let report = member.group().report();
            assert_eq!((report.term, report.leader, report.last_index), (0, None, 0), "it has nothing to stand for");
        }
        members[0].start(true).await.unwrap();
        serves(&members, "new").await;
        assert!(members[0].leads());
    });
}

/// Crashes the first member at each operation of its disk, from the first snapshot to the first entries of the group.
#[test]
fn a_founder_that_crashes_at_any_step_goes_on() {
    for (number, mode) in MODES.into_iter().enumerate() {
        for step in 1.. {
            let is_done = SimRuntime::with_seed(step).block_on(async {
                let mut members = three();
                members[1].start(false).await.unwrap();
                members[0].computer.disk.crash_after(step);
                // Only the first member can lead. So this ends with an entry in its log, or with a crash.
                if members[0].start(true).await.is_ok() {
                    let disk = members[0].computer.disk.clone();
                    until("it leads or crashes", || members[0].leads() || disk.has_crashed()).await;
                    sleep_ms(200).await;
                }
                let is_done = !members[0].computer.disk.has_crashed();
                members[0].crash(mode);
                // The entry that detached the machine is applied again.
                members[0].start(true).await.unwrap();
                members[2].start(true).await.unwrap();
                serves(&members, "new").await;
                is_done
            });
            if is_done {
                assert!(step > 10, "mode {number}: there were crashes before, while and after it was elected");
                break;
            }
        }
    }
}

/// All members crash at once, each at its own step.
#[test]
fn founders_that_all_crash_have_the_data_afterwards() {
    for seed in 1..60 {
        SimRuntime::with_seed(seed).block_on(async {
            let mut members = three();
            for (member, stride) in members.iter_mut().zip([1, 3, 7]) {
                member.computer.disk.crash_after(1 + seed * stride % 29);
                let _crashed = member.start(true).await;
            }
            sleep_ms(seed * 20).await;
            for member in &mut members {
                member.crash(MODES[(seed % 3) as usize]);
            }
            for member in &mut members {
                member.start(true).await.unwrap();
            }
            serves(&members, "new").await;
        });
    }
}
