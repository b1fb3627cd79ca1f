//! The plan and the result of a drill.

use serde::Serialize;
use strongroom_core::error::Code;
use strongroom_core::id::SnapshotId;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::read::point::RecoveryPoint;

use crate::Kind;

/// The kinds of check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CheckKind {
    /// A complete snapshot can be opened.
    Snapshot,
    /// The restore runs to its end.
    Restore,
    /// The restored records equal the snapshot's.
    Roots,
    /// Tables, indexes and other definitions equal the snapshot's.
    Definitions,
    /// Owners and grants are restored.
    Privileges,
    /// References lead to records.
    References,
    /// The source can fail over.
    Failover,
    /// The recovery time.
    Rto,
    /// The snapshot's age.
    Rpo,
    /// A query of the playbook.
    Query,
    /// A command of the playbook.
    Command,
    /// The sandbox is removed.
    Cleanup,
    /// An account can bind at a directory.
    Ldap,
    /// The restored SAML settings match the provider's metadata.
    Saml,
}

impl CheckKind {
    /// Its name in the audit log.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Snapshot => "snapshot",
            Self::Restore => "restore",
            Self::Roots => "roots",
            Self::Definitions => "definitions",
            Self::Privileges => "privileges",
            Self::References => "references",
            Self::Failover => "failover",
            Self::Rto => "rto",
            Self::Rpo => "rpo",
            Self::Query => "query",
            Self::Command => "command",
            Self::Cleanup => "cleanup",
            Self::Ldap => "ldap",
            Self::Saml => "saml",
        }
    }
}

/// The result of one check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// It passed.
    Passed,
    /// It found something that does not fail the drill.
    Warning,
    /// It failed.
    Failed,
}

/// One check.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
pub struct Check {
    /// Its kind.
    pub check: CheckKind,
    /// Its name in the playbook.
    pub name: Option<String>,
    /// Its result.
    pub result: Verdict,
    /// What was found.
    pub message: String,
    /// What to do about a failure, if that is known.
    pub next: Option<String>,
}

impl Check {
    pub(super) fn new(check: CheckKind, result: Verdict, message: impl Into<String>) -> Self {
        Self { check, name: None, result, message: message.into(), next: None }
    }

    pub(super) fn of(check: CheckKind, is_passed: bool, message: impl Into<String>) -> Self {
        Self::new(check, if is_passed { Verdict::Passed } else { Verdict::Failed }, message)
    }

    pub(super) fn error(check: CheckKind, failure: &Failure) -> Self {
        let message = format!("{} ({})", failure.chain().join(": "), failure.code());
        Self { next: Some(failure.next().to_owned()), ..Self::of(check, false, message) }
    }

    /// Passes with `passed` if there are no problems, and otherwise names the first ones.
    pub(super) fn without(check: CheckKind, problems: &[String], passed: impl Into<String>) -> Self {
        let shown = problems.iter().take(3).cloned().collect::<Vec<_>>().join("; ");
        match problems.len() {
            0 => Self::of(check, true, passed),
            1..=3 => Self::of(check, false, shown),
            all => Self::of(check, false, format!("{shown}; and {} more", all - 3)),
        }
    }

    pub(super) fn named(self, name: &str) -> Self {
        Self { name: Some(name.to_owned()), ..self }
    }

    /// Its kind, with its name if it has one.
    pub fn label(&self) -> String {
        let kind = self.check.word();
        self.name.as_ref().map_or_else(|| kind.to_owned(), |name| format!("{kind} {name}"))
    }
}

/// The result of a drill for one source.
#[derive(Clone, Debug, Default, Serialize, schemars::JsonSchema)]
pub struct SourceResult {
    /// The source's name.
    pub source: String,
    /// The snapshot; null if none could be opened.
    pub snapshot: Option<SnapshotId>,
    /// The point in the journal; `snapshot` is then its base.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub point: Option<RecoveryPoint>,
    /// Where it was restored.
    pub sandbox: Option<String>,
    /// The number of records that were restored.
    pub records: u64,
    /// The time from the start of the drill to this source's verified restore, without the time of checks.
    pub rto_ms: Option<u64>,
    /// The limit for that time.
    pub rto_limit_ms: u64,
    /// The age of the snapshot or the point at the start of the drill.
    pub rpo_ms: Option<u64>,
    /// The limit for that age; null if an earlier snapshot was chosen on purpose.
    pub rpo_limit_ms: Option<u64>,
    /// In a drill by tier: when each tier was restored.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tiers: Vec<TierResult>,
    /// The checks, in the order in which they ran.
    pub checks: Vec<Check>,
}

/// The recovery time of one tier.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct TierResult {
    /// The tier: 1, 2 or 3.
    pub tier: u8,
    /// The records that were restored with it.
    pub records: u64,
    /// The time from the start of the drill until they were verified.
    pub rto_ms: u64,
    /// The limit for that time.
    pub rto_limit_ms: u64,
}

impl SourceResult {
    /// The checks that failed.
    pub fn failed(&self) -> impl Iterator<Item = &Check> {
        self.checks.iter().filter(|check| check.result == Verdict::Failed)
    }
}

/// The result of a drill.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
pub struct DrillReport {
    /// The drill's name.
    pub drill: String,
    /// Its kind.
    pub kind: Kind,
    /// Whether every check passed.
    pub passed: bool,
    /// Whether the result is in the audit log.
    pub recorded: bool,
    /// How long it took, including checks and clean-up.
    pub duration_ms: u64,
    /// The sources, in restore order.
    pub sources: Vec<SourceResult>,
    /// Why the result was not recorded.
    #[serde(skip)]
    pub(super) unrecorded: Option<std::sync::Arc<Failure>>,
}

impl DrillReport {
    /// The error with which the drill ends, if it failed or its result was not recorded.
    pub fn failure(&self) -> Option<Failure> {
        let mut failed = self.sources.iter().flat_map(|it| it.failed().map(move |check| (&it.source, check)));
        let Some((source, check)) = failed.next() else {
            let failure = self.unrecorded.as_ref()?;
            let what = format!("the drill {} passed, but its result was not recorded", self.drill);
            return Some(Failure::because(failure.code(), what, failure.causes()).advise(failure.next()));
        };
        let others = match failed.count() as u64 {
            0 => String::new(),
            others => format!(", and {}", text::plural(others, "other check", "other checks")),
        };
        let what = format!("the drill {} failed: the check {} of {source}{others}", self.drill, check.label());
        let failure = Failure::because(Code::DrillFailed, what, check.message.clone());
        Some(match &check.next {
            Some(next) => failure.advise(format!("{next} Then run the drill again.")),
            None => failure,
        })
    }
}

/// What a drill would do.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
pub struct DrillPlan {
    /// The drill's name.
    pub drill: String,
    /// Its kind.
    pub kind: Kind,
    /// The sources, in restore order.
    pub sources: Vec<PlannedSource>,
    /// The names of the playbook's checks.
    pub checks: Vec<String>,
}

/// What a drill would do with one source.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
pub struct PlannedSource {
    /// The source's name.
    pub source: String,
    /// The snapshot.
    pub snapshot: SnapshotId,
    /// The point in the journal; `snapshot` is then its base.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub point: Option<RecoveryPoint>,
    /// Where it would be restored.
    pub sandbox: String,
    /// The limit for the recovery time.
    pub rto_limit_ms: u64,
    /// The limit for the snapshot's age.
    pub rpo_limit_ms: Option<u64>,
}
