//! Tests of a single Raft node: as a sole leader, and receiving arbitrary messages.

use std::sync::Arc;

use proptest::prelude::*;
use strongroom_platform::disk::{Disk, SimDisk};
use strongroom_proto::peers::v1::{Configuration as WireConfiguration, LogEntry, LogMessage, SnapshotFacts};

use super::log::{CompactionPoint, DurableRaftState, Log, LogError, LogIdentity};
use super::{Group, GroupConfig, Handler, OpenedLog, ProposeError, Role, Timing, Verdict};
use crate::id::{ClusterId, LogIndex, MemberId, Position, Term};
use crate::state::Configuration;

const SEGMENT_BYTES: u64 = 64 * 1024;
const UNCOMMITTED_BYTES_MAX: u64 = 1_000;

fn id(number: u64) -> MemberId {
    MemberId::from_number(number).unwrap()
}

/// A handler that only records effects.
#[derive(Default)]
struct Recorder {
    sent: Vec<(MemberId, LogMessage)>,
    applied: Vec<(LogIndex, Vec<u8>)>,
    reads: Vec<(Vec<u8>, LogIndex)>,
    configurations: Vec<Configuration>,
}

impl Handler for Recorder {
    type Error = LogError;

    fn send(&mut self, to: MemberId, message: LogMessage) {
        self.sent.push((to, message));
    }

    fn command(&mut self, at: Position, bytes: &[u8]) -> Result<(), LogError> {
        self.applied.push((at.index, bytes.to_vec()));
        Ok(())
    }

    fn configuration(&mut self, at: Position, new: Configuration, _context: &[u8]) -> Result<(), LogError> {
        self.applied.push((at.index, Vec::new()));
        self.configurations.push(new);
        Ok(())
    }

    fn read(&mut self, token: &[u8], index: LogIndex) {
        self.reads.push((token.to_vec(), index));
    }

    fn install(&mut self, at: Position) -> Result<CompactionPoint, LogError> {
        Ok(CompactionPoint { position: at, generation: 2 })
    }

    fn installed(&mut self) -> Result<(), LogError> {
        Ok(())
    }
}

/// Creates the Raft node of member 1 in a cluster of `voters` voters, on a new simulated disk.
fn group(voters: u64) -> (Group, Arc<dyn Disk>) {
    let disk: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(1));
    let identity = LogIdentity { cluster: ClusterId([1; 16]), member: id(1) };
    let position = Position { index: LogIndex(1), term: Term(1) };
    let hard = DurableRaftState { term: Term(1), vote: None, commit: LogIndex(1) };
    Log::create(&disk, identity, SEGMENT_BYTES, hard, CompactionPoint { position, generation: 1 }).unwrap();
    let opened = OpenedLog::open(&disk, identity, SEGMENT_BYTES).unwrap();
    let configuration = Configuration { voters: (1..=voters).map(id).collect(), ..Configuration::default() };
    let config = GroupConfig { timing: Timing::LAN, uncommitted_bytes_max: UNCOMMITTED_BYTES_MAX };
    let group = Group::resume(opened, id(1), position, &configuration, config, 7).unwrap();
    (group, disk)
}

fn tick(group: &mut Group, recorder: &mut Recorder, ticks: u32) {
    for _ in 0..ticks {
        group.tick().unwrap();
        group.turn(recorder).unwrap();
    }
}

#[test]
fn a_group_of_one_leads_and_applies_in_order() {
    let (mut group, _disk) = group(1);
    let mut recorder = Recorder::default();
    assert_eq!(group.propose(b"early".to_vec()), Err(ProposeError::NotLeader { leader: None }));
    tick(&mut group, &mut recorder, 25);
    assert_eq!(group.standing().role, Role::Leader);
    let first = group.propose(b"one".to_vec()).unwrap();
    let second = group.propose(b"two".to_vec()).unwrap();
    group.read(b"token".to_vec()).unwrap();
    group.turn(&mut recorder).unwrap();
    let tail: Vec<_> = recorder.applied.iter().rev().take(2).rev().cloned().collect();
    assert_eq!(tail, [(first.index, b"one".to_vec()), (second.index, b"two".to_vec())]);
    assert_eq!(recorder.reads.len(), 1);
    assert!(recorder.sent.is_empty());
}

#[test]
fn pre_vote_does_not_persist_a_new_term() {
    let (mut group, disk) = group(3);
    let mut recorder = Recorder::default();
    tick(&mut group, &mut recorder, 60);
    assert_eq!(group.standing().role, Role::Candidate);
    // The candidate has only requested pre-votes, so no new term is on disk yet.
    drop(group);
    let identity = LogIdentity { cluster: ClusterId([1; 16]), member: id(1) };
    assert_eq!(OpenedLog::open(&disk, identity, SEGMENT_BYTES).unwrap().hard().term, Term(1));
}

#[test]
fn heartbeats_of_an_idle_leader_reveal_lost_entries() {
    let (mut group, _disk) = group(3);
    let mut recorder = Recorder::default();
    let heartbeat = LogMessage { kind: 6, term: 2, commit: 9, ..LogMessage::default() };
    assert_eq!(group.receive(id(2), heartbeat.clone(), true), Ok(()));
    group.turn(&mut recorder).unwrap();
    let standing = group.standing();
    assert_eq!((standing.leader, standing.committed), (Some(id(2)), LogIndex(1)));
    let amnesia = Verdict::Amnesia { known: LogIndex(9), last: LogIndex(1) };
    assert_eq!(group.receive(id(2), heartbeat, true), Err(amnesia));
}

fn numbers() -> impl Strategy<Value = u64> {
    prop_oneof![4 => 0..6_u64, 1 => any::<u64>(), 1 => Just(u64::MAX)]
}

fn entries() -> impl Strategy<Value = Vec<LogEntry>> {
    let entry = (numbers(), 0..5_u32, proptest::collection::vec(any::<u8>(), 0..12));
    let entry = entry.prop_map(|(term, kind, data)| LogEntry { term, kind, data: data.into(), ..LogEntry::default() });
    proptest::collection::vec(entry, 0..4)
}

fn snapshots() -> impl Strategy<Value = SnapshotFacts> {
    let members = || proptest::collection::vec(0..5_u64, 0..4);
    (numbers(), numbers(), members(), members(), members(), any::<bool>()).prop_map(
        |(index, term, voters, learners, voters_outgoing, auto_leave)| SnapshotFacts {
            index,
            term,
            configuration: Some(WireConfiguration {
                voters,
                learners,
                voters_outgoing,
                auto_leave,
                ..WireConfiguration::default()
            }),
            ..SnapshotFacts::default()
        },
    )
}

prop_compose! {
    fn messages()(
        kind in 0..13_u32,
        (term, log_term, index, commit, commit_term, reject_hint) in
            (numbers(), numbers(), numbers(), numbers(), numbers(), numbers()),
        (reject, priority, request_snapshot) in (any::<bool>(), -3..3_i64, prop_oneof![9 => Just(0_u64), 1 => numbers()]),
        entries in entries(),
        context in proptest::collection::vec(any::<u8>(), 0..70),
        snapshot in proptest::option::weighted(0.2, snapshots()),
    ) -> LogMessage {
        LogMessage {
            kind, term, log_term, index, entries, commit, commit_term, reject, reject_hint,
            context: context.into(), priority, request_snapshot, snapshot,
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    /// The test's handler installs any Raft snapshot that the node accepts. The node must reject or handle every other
    /// message without panicking.
    #[test]
    fn no_peer_message_causes_a_panic(
        voters in 1..4_u64,
        steps in proptest::collection::vec((1..5_u64, messages(), 0..12_u32, any::<bool>()), 1..40),
    ) {
        let (mut group, _disk) = group(voters);
        let mut recorder = Recorder::default();
        for (from, message, ticks, proposes) in steps {
            tick(&mut group, &mut recorder, ticks);
            if proposes {
                group.propose(b"x".to_vec()).ok();
                group.read(b"r".to_vec()).ok();
            }
            if from != 1 && group.receive(id(from), message, true).is_err() {
                continue;
            }
            group.turn(&mut recorder).unwrap();
        }
    }
}
