//! Tests of the whole state machine, and of the rules of each command family.

mod world;
mod samples;
mod machine;
mod absence;
mod auditing;
mod signing;
mod sessions;
mod registry;
mod joining;
mod token_invalidation;
mod damage;
mod host_levels;
mod denying;
mod running;
mod retiring;
mod retaining;
mod moving;
mod roster;
mod cluster_rules;
mod prediction;
mod force_new_cluster;
mod snapshot_recovery;
mod planning;
mod protection;
mod placing;
mod sovereignty;
mod approvals;
mod persisted;
mod naive;
mod sequences;

/// One command of each kind, for tests elsewhere in the crate.
pub(crate) fn sample_commands() -> Vec<crate::state::Command> {
    samples::all()
}
