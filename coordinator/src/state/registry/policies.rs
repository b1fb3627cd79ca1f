//! The tables of residency defaults, policy locks and the hosts' reports, with the commands that change them.

use serde::{Deserialize, Serialize};
use strongroom_core::contract::{BackupPolicy, ResidencyDefault};
use strongroom_core::id::SourceId;
use strongroom_core::incident::Suspect;
use strongroom_residency::events::{Event, bounded, widening};
use strongroom_residency::lock::SignedLock;
use strongroom_residency::messages::{Change, HostReport};

use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect, Retry};
use crate::state::base::outcome::{Answer, ApplyResult, Fault, Refusal, ResourceKind, require};
use crate::state::base::tables::tables;
use crate::state::registry::residency::{is_active, lock_of, rules};
use crate::state::registry::settings::wake_depots;
use crate::state::registry::sources::{SourceRow, Sources};

/// Maximum number of residency defaults in a cluster.
const DEFAULTS_MAX: usize = 256;

tables! {
    /// The default residency rules per environment or tag, sorted by scope.
    Defaults = RESIDENCY_DEFAULTS: () => Vec<ResidencyDefault>;
    /// The policy lock of each source that has one.
    Locks = POLICY_LOCKS: SourceId => SignedLock;
    /// For each source, the latest results of the agents' and depots' own checks of its residency policy.
    PolicyReports = POLICY_REPORTS: SourceId => Vec<(Suspect, HostReport)>;
}

/// Applies an operator's request about data residency, such as a new default rule or policy lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeResidency(pub Change);

impl Effect for ChangeResidency {
    fn audited(&self) -> Option<Audited> {
        let (action, object) = match &self.0 {
            Change::Activate => return None,
            Change::SetDefault(default) => ("policy.default", format!("set {}", default.scope)),
            Change::RemoveDefault(scope) => ("policy.default", format!("remove {scope}")),
            Change::Lock { source, lock, .. } => {
                let version = lock.contents().map_or(0, |lock| lock.version);
                let key = lock.key_id().map_or_default(|id| id.to_string());
                ("policy.lock", format!("{source} version={version} key={key}"))
            }
            Change::CrossEnvironment { source, snapshot, from, to } => {
                ("restore.cross-environment", format!("{source} {snapshot} from {} to {}", from.as_str(), to.as_str()))
            }
        };
        Some(Audited { action, object: bounded(object) })
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let mut defaults = cx.change.get::<Defaults>(&())?.unwrap_or_default();
        match &self.0 {
            Change::Activate => wake_depots(cx)?,
            Change::SetDefault(default) => {
                default.check_bounds().map_err(|_| Refusal::BadContract)?;
                defaults.retain(|other| other.scope != default.scope);
                require(defaults.len() < DEFAULTS_MAX, Refusal::TooMany(ResourceKind::Rules))?;
                defaults.insert(defaults.partition_point(|other| other.scope < default.scope), default.clone());
                cx.put::<Defaults>(&(), &defaults)?;
            }
            Change::RemoveDefault(scope) => {
                defaults.retain(|other| other.scope != *scope);
                cx.put::<Defaults>(&(), &defaults)?;
            }
            Change::Lock { source, lock, replaces_key } => {
                let row = cx.need::<Sources>(source, ResourceKind::Source)?;
                let stored = cx.change.get::<Locks>(source)?.filter(|stored| !replaces_key || stored.key == lock.key);
                lock.verify_after(*source, stored.as_ref()).map_err(|_| Refusal::BadLock)?;
                cx.put::<Locks>(source, lock)?;
                // Clear the hosts' reports that they rejected an earlier policy lock. A host that also rejects the new
                // lock will report that again.
                let mut reports = cx.change.get::<PolicyReports>(source)?.unwrap_or_default();
                for (_, report) in &mut reports {
                    report.rejected = None;
                }
                cx.put::<PolicyReports>(source, &reports)?;
                // The policy lock may change which copies are compliant. A new `terms_version` has the packs checked
                // again.
                cx.put::<Sources>(source, &SourceRow { terms_version: row.terms_version.saturating_add(1), ..row })?;
                wake_depots(cx)?;
            }
            Change::CrossEnvironment { .. } => {}
        }
        Ok(Answer::Applied)
    }
}

/// Records the result of a host's own check of a source's policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportPolicy {
    /// The source.
    pub source: SourceId,
    /// The agent or depot.
    pub host: Suspect,
    /// The result of the host's policy check.
    pub report: HostReport,
}

impl Effect for ReportPolicy {
    fn audited(&self) -> Option<Audited> {
        None
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let Self { source, host, report } = *self;
        cx.need::<Sources>(&source, ResourceKind::Source)?;
        let mut reports = cx.change.get::<PolicyReports>(&source)?.unwrap_or_default();
        let before = reports.extract_if(.., |(by, _)| *by == host).last().map_or_default(|(_, it)| it);
        if let Some(fault) = report.rejected.filter(|_| report.rejected != before.rejected) {
            cx.audit(("policy.refuse", format!("{source} by {host}: {fault}")));
        }
        if let Some(depot) = report.refused.filter(|_| report.refused != before.refused) {
            cx.audit(("policy.refuse", format!("{source} by {host}: placement at {depot}")));
        }
        reports.extend((report != HostReport::default()).then_some((host, report)));
        cx.put::<PolicyReports>(&source, &reports)?;
        Ok(Answer::Applied)
    }
}

/// Checks and audits a source's new backup policy. If the source has a policy lock, the residency rules may only change
/// to the rules signed in that lock.
pub(crate) fn policy_changes(
    cx: &mut Context<'_>,
    source: SourceId,
    name: &str,
    before: Option<&BackupPolicy>,
    after: &BackupPolicy,
) -> Result<(), Fault> {
    if !is_active(&cx.change)? {
        return Ok(());
    }
    let (before, after) = (before.map(|it| rules(&cx.change, it)).transpose()?, rules(&cx.change, after)?);
    if before.as_ref() == Some(&after) {
        return Ok(());
    }
    require(lock_of(&cx.change, source)?.is_none_or(|lock| lock.policy == after), Refusal::PolicyLocked)?;
    cx.audit(Event::policy(name, &after).encode(source));
    let Some(difference) = before.map(|before| before.difference(&after)) else { return Ok(()) };
    if difference.widens() {
        cx.audit(("policy.widen", widening(source, &difference)));
    }
    wake_depots(cx)
}
