//! The list of the changes that one person may make alone, with the second generation of guards. Every other change needs
//! an approval, so a new command or policy field is safe until someone adds it here.

use strongroom_access::messages::{Change as Access, KeyChange};
use strongroom_core::contract::BackupPolicy;
use strongroom_residency::messages::Change as Residency;
use strongroom_retention::change::Change as Retention;

use super::{changed_keys, keys};
use crate::state::access::ChangeAccess;
use crate::state::base::context::Context;
use crate::state::base::outcome::Fault;
use crate::state::catalog::retention::ChangeRetention;
use crate::state::command::Command;
use crate::state::keys::ChangeKeys;
use crate::state::registry::contracts::Contracts;
use crate::state::registry::places::{Regions, Sites};
use crate::state::registry::policies::ChangeResidency;
use crate::state::registry::sources::Sources;
use crate::state::schedule::source_move::MoveStep;

/// The fields of a backup policy that can't reduce protection, or whose reductions have a description of their own.
const POLICY_FIELDS: [&str; 20] = [
    "blackouts",
    "cadence",
    "copies",
    "defaults",
    "forbidden",
    "full_every_days",
    "jitter_s",
    "jurisdictions",
    "owner",
    "priority",
    "quota_bytes",
    "regions",
    "restore_in",
    "retention",
    "retries",
    "rpo_s",
    "rto_s",
    "set",
    "standby",
    "windows",
];

/// Whether a command is harmless, given that it has none of the effects that [`super::describe`] names.
pub(super) fn is_harmless(cx: &Context<'_>, command: &Command) -> Result<bool, Fault> {
    Ok(match command {
        Command::SetContract(it) => {
            let before = cx.change.get::<Contracts>(&it.source)?;
            before.is_none_or(|before| unlisted_fields(before.contract(), it.contract.contract()).is_empty())
        }
        Command::PutRegion(it) => {
            cx.change.get::<Regions>(&it.name)?.is_none_or(|row| row.jurisdiction == it.jurisdiction)
        }
        Command::PutSite(it) => cx.change.get::<Sites>(&it.name)?.is_none_or(|row| row.region == it.region),
        Command::ChangeSource(it) => cx.change.get::<Sources>(&it.source)?.is_none_or(|row| {
            (&row.facts.name, row.facts.agent, &row.facts.signer) == (&it.facts.name, it.facts.agent, &it.facts.signer)
        }),
        Command::DisableSource(it) => !it.is_disabled,
        // The later steps complete or cancel a move that was approved.
        Command::MoveSource(it) => !matches!(it.step, MoveStep::Fence { .. }),
        Command::ChangeRetention(ChangeRetention { change, is_stopped_room, .. }) => match change {
            Retention::Activate { .. } | Retention::Undo(_) | Retention::AddHold { .. } | Retention::Collect => true,
            // In a stopped room, the client does the leader's work. Elsewhere nobody checks what it claims.
            Retention::Forget { .. } | Retention::CorrectTimes(_) | Retention::Import(_) => *is_stopped_room,
            _ => false,
        },
        Command::ChangeResidency(ChangeResidency(change)) => match change {
            Residency::Lock { replaces_key, .. } => !replaces_key,
            Residency::Activate
            | Residency::SetDefault(_)
            | Residency::RemoveDefault(_)
            | Residency::CrossEnvironment { .. } => true,
        },
        Command::ChangeKeys(ChangeKeys(KeyChange::Endorse(_))) => true,
        Command::ChangeKeys(ChangeKeys(KeyChange::Publish(document))) => keys::added(cx, document)?.is_empty(),
        Command::ChangeAccess(ChangeAccess(change)) => matches!(
            change,
            Access::Configure(_)
                | Access::Approve(_)
                | Access::Reject(_)
                | Access::EnrolTotp { .. }
                | Access::VerifyTotp(_)
                | Access::Expire
                | Access::Request(_)
                | Access::Explain(..)
                | Access::Link { is_linked: true, .. }
        ),
        other => is_always_harmless(other),
    })
}

/// The policy fields that differ, and that are not known to be harmless.
fn unlisted_fields(before: &BackupPolicy, after: &BackupPolicy) -> Vec<String> {
    // The retention rules for tags are stored among the tags.
    let is_rule = |key: &str| key == "tags" && before.snapshot_tags().eq(after.snapshot_tags());
    changed_keys(before, after)
        .into_iter()
        .filter(|key| !POLICY_FIELDS.contains(&key.as_str()) && !is_rule(key))
        .collect()
}

const fn is_always_harmless(command: &Command) -> bool {
    matches!(
        command,
        // Their harmful forms have descriptions.
        Command::PutJurisdiction(_)
            | Command::PauseSource(_)
            | Command::SetDepotState(_)
            | Command::SetFailover(_)
            | Command::SetGuards(_)
            | Command::SetTrashPeriod(_)
            | Command::RemoveOperator(_)
            // They add something, or remove what is unused. Only a depot that was declared lost can be removed.
            | Command::RegisterSource(_)
            | Command::RemoveJurisdiction(_)
            | Command::RemoveRegion(_)
            | Command::RemoveSite(_)
            | Command::RemoveDepot(_)
            | Command::RevokeToken(_)
            // They start or end one run.
            | Command::QueueRun(_)
            | Command::FinishRun(_)
            | Command::FenceUpload(_)
            | Command::RequestCheck(_)
            // They record what has happened.
            | Command::OpenSession(_)
            | Command::SpendToken(_)
            | Command::IssueCertificate(_)
            | Command::TakeBackup(_)
            | Command::ReadSource(_)
            | Command::ReadRemovedSource(_)
            | Command::RecordDisclosure(_)
            | Command::ReportRestore(_)
            | Command::ReportPointRestore(_)
            | Command::ReviewRestore(_)
            | Command::WatchRestore(_)
            | Command::ReportDrill(_)
            | Command::ExpectDrill(_)
            // They move the coordinator's work between members, which have joined with an approved token.
            | Command::PutMember(_)
            | Command::RetireMember(_)
            | Command::AskChange(_)
            | Command::HandOver(_)
            | Command::PreferRegions(_)
    )
}
