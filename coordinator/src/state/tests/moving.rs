//! Tests of moving a source to another agent, and of removing a depot.

use strongroom_core::id::{AgentId, DepotId, HostGroup};

use super::world::{World, commit, open_upload, packs, plan, register, run_id, snapshot_id, source_id};
use crate::state::base::bytes::PublicKey;
use crate::state::registry::depots::{DepotState, RemoveDepot, SetDepotState};
use crate::state::schedule::open_upload::OpenUpload;
use crate::state::schedule::runs::commands::{QueueRun, StartRun};
use crate::state::schedule::runs::{RunOutcome, RunState, ScheduleSeen};
use crate::state::schedule::source_move::{MoveSource, MoveStep, Recovery};
use crate::state::{Answer, Refusal, ResourceKind, query};

const OLD: AgentId = AgentId([1; 16]);
const NEW: AgentId = AgentId([9; 16]);
const CHANGED: Refusal = Refusal::Changed(ResourceKind::Source);

fn step(step: MoveStep) -> MoveSource {
    MoveSource { source: source_id(1), to: NEW, step }
}

fn adopt() -> MoveSource {
    step(MoveStep::Adopt { signer: PublicKey::new(&[9; 32]).unwrap(), host_group: HostGroup([9; 16]) })
}

/// Returns a cluster whose source was fenced during a run and an upload, together with the epoch of that upload.
fn fenced() -> (World, u64) {
    let mut world = World::installed();
    world.join_agent(9, "paris");
    world.done(StartRun { run: run_id(1), plan: plan(1, 1, 1), seen: ScheduleSeen::default() });
    let epoch = world.upload(1, 1);
    world.done(commit(1, 1, epoch, 1, packs(&[1], &[])));
    world.done(step(MoveStep::Fence { from: OLD, is_failover: true }));
    (world, epoch)
}

#[test]
fn between_fence_and_adoption_no_agent_can_extend_the_history() {
    let (mut world, epoch) = fenced();
    assert_eq!(world.refused(commit(1, 1, epoch, 2, packs(&[2], &[]))), Refusal::Fenced(epoch + 1));
    assert_eq!(world.refused(open_upload(1, 2)), CHANGED);
    assert_eq!(world.refused(OpenUpload { agent: NEW, ..open_upload(1, 2) }), Refusal::Moving);
    assert_eq!(world.refused(QueueRun { run: run_id(2), plan: plan(1, 2, 1) }), Refusal::Disabled);
    let run = query::run(world.machine.rows(), &run_id(1)).unwrap().unwrap();
    assert_eq!(run.state, RunState::Finished(RunOutcome::Abandoned));
    let back = MoveSource { to: OLD, ..step(MoveStep::Fence { from: NEW, is_failover: false }) };
    assert_eq!(world.refused(back), Refusal::Moving);
}

#[test]
fn the_new_agent_continues_the_chain_and_the_former_key_is_kept() {
    let (mut world, _) = fenced();
    let recovery = Recovery { snapshot: snapshot_id(1, 1), rpo_ms: 5, rto_ms: 7 };
    world.done(step(MoveStep::Restored(recovery)));
    world.done(adopt());
    assert_eq!([adopt(), step(MoveStep::Cancel)].map(|it| world.refused(it)), [CHANGED; 2]);
    let Answer::Epoch(epoch) = world.done(OpenUpload { agent: NEW, ..open_upload(1, 2) }) else { panic!() };
    world.done(commit(1, 2, epoch, 2, packs(&[2], &[])));
    let finish = |recovery| step(MoveStep::Finish { name: register(1).facts.name, is_failover: true, recovery });
    assert_eq!(world.refused(finish(Some(Recovery { rto_ms: 1, ..recovery }))), CHANGED);
    world.done(finish(Some(recovery)));
    let row = query::source_moves(world.machine.rows(), &source_id(1)).unwrap().unwrap();
    assert_eq!((row.former_signers, row.former_agent, row.current), (vec![register(1).facts.signer], Some(OLD), None));
}

#[test]
fn a_cancelled_move_leaves_the_source_as_it_was() {
    let (mut world, _) = fenced();
    world.done(step(MoveStep::Cancel));
    assert_eq!(world.refused(adopt()), CHANGED);
    let row = query::source(world.machine.rows(), &source_id(1)).unwrap().unwrap();
    assert_eq!((row.facts, row.is_disabled), (register(1).facts, false));
    let epoch = world.upload(1, 2);
    world.done(commit(1, 2, epoch, 2, packs(&[2], &[])));
}

#[test]
fn only_a_lost_depot_is_removed() {
    let (mut world, depot) = (World::installed(), DepotId([1; 16]));
    assert_eq!(world.refused(RemoveDepot { depot }), Refusal::Referenced(ResourceKind::Depot));
    world.done(SetDepotState { depot, from: DepotState::Active, to: DepotState::Lost });
    world.done(RemoveDepot { depot });
    assert_eq!(query::depot(world.machine.rows(), &depot).unwrap(), None);
    assert_eq!(world.refused(RemoveDepot { depot }), Refusal::Missing(ResourceKind::Depot));
}
