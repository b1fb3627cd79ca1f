//! Converts the API requests that move a source or configure failover into commands of the state machine.

use strongroom_core::id::SnapshotId;
use strongroom_failover::placement::Settings;
use strongroom_proto::operators::v1::move_source::Step;
use strongroom_proto::operators::v1::{self as wire, FailoverSettings};

use super::{Malformed, fixed, id};
use crate::server::agents::key_of;
use crate::state::Command;
use crate::state::base::bytes::PublicKey;
use crate::state::base::text::SourceName;
use crate::state::cluster::failover::SetFailover;
use crate::state::schedule::source_move::{MoveSource, MoveStep, Recovery};

pub(super) fn move_source(message: wire::MoveSource) -> Result<Command, Malformed> {
    let step = match message.step.ok_or("the step of the move is missing")? {
        Step::Fence(it) => MoveStep::Fence { from: id(&it.from)?, is_failover: it.is_failover },
        Step::Restored(it) => MoveStep::Restored(recovery(&it)?),
        Step::Adopt(it) => {
            let signer = PublicKey::new(&it.signer).ok().filter(|key| key_of(key).is_some());
            MoveStep::Adopt { signer: signer.ok_or("the signer's key is invalid")?, host_group: id(&it.host_group)? }
        }
        Step::Finish(it) => MoveStep::Finish {
            name: SourceName::new(&it.name).map_err(|_| "the source's name is not valid")?,
            is_failover: it.is_failover,
            recovery: it.recovery.as_ref().map(recovery).transpose()?,
        },
        Step::Cancel(_) => MoveStep::Cancel,
    };
    Ok(MoveSource { source: id(&message.source)?, to: id(&message.to)?, step }.into())
}

fn recovery(it: &wire::Recovery) -> Result<Recovery, Malformed> {
    let snapshot = SnapshotId(fixed(&it.snapshot, "a snapshot id must be 16 bytes")?);
    Ok(Recovery { snapshot, rpo_ms: it.rpo_ms, rto_ms: it.rto_ms })
}

pub(super) fn set(FailoverSettings { is_automatic, repair_delay_s, repair_bytes_per_s }: FailoverSettings) -> Command {
    SetFailover { settings: Settings { is_automatic, repair_delay_s, repair_bytes_per_s } }.into()
}
