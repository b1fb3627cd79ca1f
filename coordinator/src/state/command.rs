//! The list of all commands.
//!
//! Its order is part of the persisted format: commands are only appended, never removed or reordered. Each command's
//! fields and effect are defined in the module of its subject.

use crate::state::access::{ChangeAccess, GrantRoles};
use crate::state::agent_tasks::ConfirmTask;
use crate::state::catalog::damage::{ReportDamage, RequestCheck};
use crate::state::cluster::features::EnableFeatures;
use crate::state::keys::{ChangeKeys, ReportKeys};
use serde::{Deserialize, Serialize};
use strongroom_access::messages::Change as Access;
use strongroom_core::features::FeatureLevel;
use strongroom_core::id::SourceId;
use strongroom_model::evidence::DisclosureKind;
use strongroom_residency::messages::Change;
use strongroom_retention::change::Change as Retention;

use crate::state::audit::disclosures::RecordDisclosure;
use crate::state::audit::incidents::ReportIncident;
use crate::state::audit::restores::{ReadRemovedSource, ReportPointRestore, ReportRestore, ReviewRestore};
use crate::state::audit::signing::{KeepCheckpoint, RegisterAuditKey};
use crate::state::base::effect::Effect;
use crate::state::catalog::holdings::ReportInventory;
use crate::state::catalog::receipts::RegisterReceipt;
use crate::state::catalog::retention::erasures::{ChangeErasure, ImportErasure};
use crate::state::catalog::retention::pruning::SkipCollected;
use crate::state::catalog::retention::suspects::{AcceptSnapshot, ImportFindings, ReportComparison, WatchRestore};
use crate::state::catalog::retention::{ChangeRetention, ReleaseCopies, ReportCollection, SetTrashPeriod};
use crate::state::catalog::snapshots::{CommitSnapshot, RegainSnapshot};
use crate::state::catalog::uploads::{CloseUpload, FenceUpload};
use crate::state::cluster::failover::SetFailover;
use crate::state::cluster::forced_bootstrap::{Refound, TakeBackup};
use crate::state::cluster::guards::SetGuards;
use crate::state::cluster::membership::{AskChange, HandOver};
use crate::state::cluster::rules::{PreferRegions, SetCommitRule};
use crate::state::cluster::session::OpenSession;
use crate::state::cluster::time::PassTime;
use crate::state::drills::{ExpectDrill, ReportDrill};
use crate::state::enrolment::issuance::IssueCertificate;
use crate::state::enrolment::tokens::{MintToken, RevokeToken, SpendToken};
use crate::state::identity::denials::Deny;
use crate::state::registry::agents::{ReportAgent, RetireAgent};
use crate::state::registry::depots::{ChangeDepot, RemoveDepot, SetDepotState};
use crate::state::registry::members::{MemberBooted, PutMember, RetireMember};
use crate::state::registry::operators::{AddOperator, OperatorRole, RemoveOperator, SetOperatorRoles};
use crate::state::registry::places::{
    PutJurisdiction, PutRegion, PutSite, RemoveJurisdiction, RemoveRegion, RemoveSite,
};
use crate::state::registry::policies::{ChangeResidency, ReportPolicy};
use crate::state::registry::sources::{DisableSource, PauseSource, ReadSource, RegisterSource, SetContract};
use crate::state::schedule::open_upload::OpenUpload;
use crate::state::schedule::runs::commands::{FinishRun, QueueRun, ReportRun, SetHostGroupCap, StartRun};
use crate::state::schedule::source_lifecycle::{ChangeSource, RetireSource};
use crate::state::schedule::source_move::MoveSource;

/// The action name that the access policy evaluates for a command without an audit event.
const fn unprivileged(command: &Command) -> &'static str {
    match command {
        Command::OpenSession(_) => "session.open",
        Command::ReportAgent(_) => "agent.report",
        Command::QueueRun(_) => "run.queue",
        Command::ReportRun(_) | Command::ReportComparison(_) => "run.report",
        Command::OpenUpload(_) => "upload.open",
        Command::CloseUpload(_) => "upload.close",
        Command::KeepCheckpoint(_) => "audit.sign",
        // No policy permits this action.
        _ => "unnamed",
    }
}

/// The action name that the access policy evaluates, where it can't be taken from the command's audit event. Such a
/// command either shares a permission with other commands, or has several audit actions.
const fn grouped(command: &Command) -> Option<&'static str> {
    Some(match command {
        Command::RecordDisclosure(RecordDisclosure { kind: DisclosureKind::Reveal, .. }) => "secret.reveal",
        Command::ReportRestore(_)
        | Command::ReportPointRestore(_)
        | Command::RecordDisclosure(_)
        | Command::RequestCheck(_)
        | Command::WatchRestore(_) => "restore.report",
        Command::AcceptSnapshot(_) | Command::ImportFindings(_) => "retention.change",
        Command::ReportDrill(_) | Command::ExpectDrill(_) => "drill.report",
        Command::ChangeResidency(ChangeResidency(Change::CrossEnvironment { .. }))
        | Command::ChangeAccess(ChangeAccess(Access::Restore { .. })) => "source.read",
        Command::ChangeErasure(_) => "source.erase",
        Command::MoveSource(_) => "source.move",
        Command::SkipCollected(_) | Command::ImportErasure(_) => "snapshot.regain",
        Command::RemoveDepot(_) | Command::SetFailover(_) => "depot.lose",
        Command::ChangeRetention(ChangeRetention { change, .. }) => match change {
            Retention::AddHold { .. } => "hold.add",
            Retention::ReleaseHold { .. } => "hold.release",
            Retention::Erase => "source.erase",
            _ => "retention.change",
        },
        Command::ChangeResidency(ChangeResidency(Change::Activate))
        | Command::SetGuards(SetGuards { is_on: true, is_initial: true }) => "contract.set",
        Command::SetTrashPeriod(_) | Command::SetGuards(_) | Command::ChangeResidency(_) => "policy.change",
        Command::ReportPolicy(_) => "incident.report",
        Command::ReportCollection(_)
        | Command::ReleaseCopies(_)
        | Command::ReportInventory(_)
        | Command::ReportDamage(_)
        | Command::ReportKeys(_) => "depot.change",
        Command::ChangeKeys(_) => "key.change",
        Command::ConfirmTask(_) => "agent.report",
        Command::ChangeAccess(ChangeAccess(Access::EnrolTotp { .. } | Access::VerifyTotp(_))) => "totp.verify",
        // Filing or explaining an approval request needs the same permission as withdrawing a request:
        // `approval.reject`.
        Command::ChangeAccess(ChangeAccess(Access::Request(_) | Access::Explain(..))) => "approval.reject",
        Command::ChangeAccess(ChangeAccess(Access::Link { .. })) => "operator.change",
        _ => return None,
    })
}

macro_rules! commands {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// One command.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum Command { $($(#[$doc])* $name($name),)* }

        impl Command {
            pub(in crate::state) fn effect(&self) -> &dyn Effect {
                match self { $(Self::$name(command) => command,)* }
            }

            /// The action that access policies evaluate, as `noun.verb`. For most commands it is also the audit action.
            pub fn action(&self) -> &'static str {
                let audited = || self.effect().audited().map(|audited| audited.action);
                grouped(self).or_else(audited).unwrap_or_else(|| unprivileged(self))
            }

            /// Whether the command is recorded in the audit log.
            pub fn is_audited(&self) -> bool {
                self.effect().audited().is_some()
            }

            #[cfg(test)]
            pub(in crate::state) const NAMES: &'static [&'static str] = &[$(stringify!($name)),*];
        }

        $(impl From<$name> for Command {
            fn from(command: $name) -> Self {
                Self::$name(command)
            }
        })*
    };
}

commands! {
    /// Opens a client session.
    OpenSession,
    /// Defines a jurisdiction.
    PutJurisdiction,
    /// Removes a jurisdiction.
    RemoveJurisdiction,
    /// Defines a region.
    PutRegion,
    /// Removes a region.
    RemoveRegion,
    /// Defines a site.
    PutSite,
    /// Removes a site.
    RemoveSite,
    /// Registers a member, or changes its addresses.
    PutMember,
    /// Retires a member that is not in the Raft configuration.
    RetireMember,
    /// Records a member's boot.
    MemberBooted,
    /// Mints a join token.
    MintToken,
    /// Revokes a join token.
    RevokeToken,
    /// Marks a join token as used, and registers the host or operator that presented it.
    SpendToken,
    /// Records an issued certificate.
    IssueCertificate,
    /// Adds a certificate or an identity to the deny-list.
    Deny,
    /// Moves a depot from one state to another.
    SetDepotState,
    /// Changes a depot's capacity, key or address.
    ChangeDepot,
    /// Records an agent's version and boot number.
    ReportAgent,
    /// Retires an agent.
    RetireAgent,
    /// Registers a source.
    RegisterSource,
    /// Changes a source's metadata.
    ChangeSource,
    /// Changes a source's backup policy.
    SetContract,
    /// Pauses a source, or resumes it.
    PauseSource,
    /// Queues a run.
    QueueRun,
    /// Starts a run.
    StartRun,
    /// Records a run's progress.
    ReportRun,
    /// Ends a run.
    FinishRun,
    /// Limits the concurrent runs of a host group.
    SetHostGroupCap,
    /// Opens an upload session.
    OpenUpload,
    /// Closes an upload session.
    CloseUpload,
    /// Fences an upload session.
    FenceUpload,
    /// Appends a snapshot to its source's chain.
    CommitSnapshot,
    /// Registers a receipt.
    RegisterReceipt,
    /// Adds an operator.
    AddOperator,
    /// Changes an operator's roles.
    SetOperatorRoles,
    /// Removes an operator.
    RemoveOperator,
    /// Forces a new cluster.
    Refound,
    /// Registers the key with which a member signs the audit log.
    RegisterAuditKey,
    /// Stores a signed checkpoint of the audit log.
    KeepCheckpoint,
    /// Disables a source, or enables it.
    DisableSource,
    /// Advances cluster time.
    PassTime,
    /// Retires a source.
    RetireSource,
    /// Records a backup of the whole state.
    TakeBackup,
    /// Records who requested a membership change.
    AskChange,
    /// Records who requested a leadership transfer.
    HandOver,
    /// Sets whether committing a Raft log entry needs members in two regions.
    SetCommitRule,
    /// Sets the preferred leader regions.
    PreferRegions,
    /// Records a read of a source's packs.
    ReadSource,
    /// Recovers a snapshot that a depot holds into its source's chain.
    RegainSnapshot,
    /// Reports observed misbehaviour of an agent or a depot.
    ReportIncident,
    /// Raises the feature level.
    EnableFeatures,
    /// Records a restore.
    ReportRestore,
    /// Records a read of a removed source's packs.
    ReadRemovedSource,
    /// Takes one step of moving a source to another agent.
    MoveSource,
    /// Removes a lost depot.
    RemoveDepot,
    /// Configures automatic storage failover.
    SetFailover,
    /// Forgets, holds or collects a source's snapshots.
    ChangeRetention,
    /// Sets the trash period.
    SetTrashPeriod,
    /// Records what a depot has deleted.
    ReportCollection,
    /// Removes from the catalog a depot's copies that the backup policy does not need.
    ReleaseCopies,
    /// Sets a residency default, locks a policy, or records a restore into another environment.
    ChangeResidency,
    /// Records what a depot stores of a source.
    ReportInventory,
    /// Records the result of an agent's or depot's own check of a source's residency policy.
    ReportPolicy,
    /// Gives an operator roles together with their scope.
    GrantRoles,
    /// Changes the settings of access control, approves or rejects an approval request, or verifies a one-time
    /// password.
    ChangeAccess,
    /// Publishes a signed keyring, or stores endorsements.
    ChangeKeys,
    /// Records that a depot has applied a signed keyring.
    ReportKeys,
    /// Records the result of a drill.
    ReportDrill,
    /// Records the review of restored records.
    ReviewRestore,
    /// Records which of a depot's snapshots are damaged.
    ReportDamage,
    /// Requests that depots verify their copies of a source.
    RequestCheck,
    /// Records the deadline of a scheduled drill.
    ExpectDrill,
    /// Turns guards (safety checks that earlier releases lacked) on or off.
    SetGuards,
    /// Records how a snapshot compares with the one before it.
    ReportComparison,
    /// Confirms that a suspect change was intended.
    AcceptSnapshot,
    /// Makes backups check the result of a restore.
    WatchRestore,
    /// Imports a source's findings about suspect snapshots into a room's rebuilt coordinator.
    ImportFindings,
    /// Skips collected snapshots whose manifests were deleted, while a source's catalog is recovered from depots.
    SkipCollected,
    /// Records a restore to a point in the journal.
    ReportPointRestore,
    /// Adds or withdraws the erasure of a record.
    ChangeErasure,
    /// Copies an entry of a source's list of erased records from a depot to a recovered coordinator.
    ImportErasure,
    /// Records an export, a bundle, revealed secrets, or the details of a restore.
    RecordDisclosure,
    /// Records that an agent has switched to a key epoch, or has erased a source.
    ConfirmTask,
}

impl Command {
    /// The feature level that must be enabled before this command is proposed. Every command that is added to
    /// `Command`, and every new backup policy field, needs an entry here.
    pub fn feature_level(&self) -> FeatureLevel {
        match self {
            Self::RegisterSource(RegisterSource { contract, .. }) | Self::SetContract(SetContract { contract, .. }) => {
                contract.contract().feature_level()
            }
            Self::ReportRestore(_) | Self::ReadRemovedSource(_) => FeatureLevel::RESTORE_AUDIT,
            Self::MoveSource(_) | Self::RemoveDepot(_) | Self::SetFailover(_) => FeatureLevel::FAILOVER,
            Self::ChangeRetention(_) | Self::SetTrashPeriod(_) | Self::ReportCollection(_) | Self::ReleaseCopies(_) => {
                FeatureLevel::RETENTION
            }
            // `Activate` is sent for each new source. It requires the feature level `DRILLS` so that the results of the
            // source's runs are recorded from the start.
            Self::ChangeResidency(ChangeResidency(Change::Activate))
            | Self::ReportDrill(_)
            | Self::ReviewRestore(_) => FeatureLevel::DRILLS,
            Self::ChangeResidency(_) | Self::ReportInventory(_) | Self::ReportPolicy(_) => FeatureLevel::RESIDENCY,
            Self::ChangeAccess(ChangeAccess(Access::Request(_) | Access::Explain(..) | Access::Link { .. }))
            | Self::RecordDisclosure(_)
            | Self::ChangeErasure(_)
            | Self::ConfirmTask(_)
            | Self::ImportErasure(_) => FeatureLevel::GOVERNANCE,
            Self::ChangeKeys(change) if change.is_certified() => FeatureLevel::GOVERNANCE,
            Self::GrantRoles(_) | Self::ChangeAccess(_) | Self::ChangeKeys(_) | Self::ReportKeys(_) => {
                FeatureLevel::ACCESS
            }
            Self::AddOperator(AddOperator { roles, .. }) | Self::SetOperatorRoles(SetOperatorRoles { roles, .. })
                if roles.iter().any(|role| *role > OperatorRole::Auditor) =>
            {
                FeatureLevel::ACCESS
            }
            Self::ReportDamage(_)
            | Self::RequestCheck(_)
            | Self::ExpectDrill(_)
            | Self::SetGuards(_)
            | Self::ReportComparison(_)
            | Self::AcceptSnapshot(_)
            | Self::ImportFindings(_)
            | Self::WatchRestore(_) => FeatureLevel::DAMAGE,
            Self::ReportPointRestore(_) => FeatureLevel::CONTINUOUS,
            Self::SkipCollected(_) => FeatureLevel::COMPACT_HISTORY,
            _ => FeatureLevel::BASE,
        }
    }

    /// The source that an operator's command names.
    pub const fn source(&self) -> Option<SourceId> {
        match self {
            Self::RegisterSource(RegisterSource { source, .. })
            | Self::ChangeSource(ChangeSource { source, .. })
            | Self::SetContract(SetContract { source, .. })
            | Self::PauseSource(PauseSource { source, .. })
            | Self::DisableSource(DisableSource { source, .. })
            | Self::RetireSource(RetireSource { source })
            | Self::ReadSource(ReadSource { source, .. })
            | Self::ReadRemovedSource(ReadRemovedSource { source, .. })
            | Self::ReportDrill(ReportDrill { source, .. })
            | Self::ExpectDrill(ExpectDrill { source, .. })
            | Self::RequestCheck(RequestCheck { source, .. })
            | Self::AcceptSnapshot(AcceptSnapshot { source, .. })
            | Self::ChangeErasure(ChangeErasure { source, .. })
            | Self::WatchRestore(WatchRestore { source, .. })
            | Self::ReviewRestore(ReviewRestore { source, .. })
            | Self::RecordDisclosure(RecordDisclosure { source, .. })
            | Self::FenceUpload(FenceUpload { source, .. })
            | Self::MoveSource(MoveSource { source, .. })
            | Self::ChangeRetention(ChangeRetention { source, .. })
            | Self::ChangeResidency(ChangeResidency(
                Change::Lock { source, .. } | Change::CrossEnvironment { source, .. },
            ))
            | Self::ChangeAccess(ChangeAccess(Access::Restore { source, .. })) => Some(*source),
            Self::QueueRun(it) => Some(it.plan.source),
            _ => None,
        }
    }
}
