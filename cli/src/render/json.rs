//! Documents for programs: every one names its schema and the version of it.
//!
//! `reference::schemas` generates their files in `docs/schemas/`.
//! A version changes only when a field goes or changes its meaning;
//! new fields may appear at any time.

use serde::Serialize;

/// What a document is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Schema {
    /// What `init` made.
    Room,
    /// A registered source.
    Source,
    /// The keys of a home domain.
    Keyring,
    /// A source that was forgotten, or would be.
    SourceRemoval,
    /// A source whose host goes on from the depot's newest snapshot, or would.
    SourceReadoption,
    /// What `source inspect` saw.
    Inspection,
    /// The report of `source test`.
    SourceTest,
    /// Its plan.
    SourceTestPlan,
    /// A profile.
    Profile,
    /// A line of a backup.
    Backup,
    /// A snapshot in a list.
    Snapshot,
    /// One snapshot with all that its manifest says.
    Manifest,
    /// Classes or records of a snapshot.
    Listing,
    /// Records that were looked up.
    Find,
    /// What differs between two snapshots.
    Diff,
    /// What differs between a source and its newest snapshot.
    Drift,
    /// What a restore would do.
    RestorePlan,
    /// A line of a restore.
    Restore,
    /// A line of a survey of what can be rescued.
    Rescue,
    /// A line of an export.
    Export,
    /// A line of a verification.
    Verify,
    /// Checks with remedies.
    Doctor,
    /// The version.
    Version,
    /// A line of the demonstration.
    Demo,
    /// A failure.
    Error,
    /// The members of a group.
    Members,
    /// What was done to a member of a group.
    Member,
    /// Those who may ask a group for something.
    Operators,
    /// What was done to an operator.
    Operator,
    /// The agents of a group.
    Agents,
    /// A join token.
    Token,
    /// What was taken back.
    Revoked,
    /// An audit log, or one event of it, that holds.
    AuditVerified,
    /// An audit log that was written to a file.
    AuditExported,
    /// One event of the audit log.
    AuditEvent,
    /// The sites of a group.
    Sites,
    /// What was done about a site.
    Site,
    /// The depots of a group.
    Depots,
    /// What was done about a depot.
    Depot,
    /// A store that was added.
    DepotAddition,
    /// The deletions that a depot is delaying.
    DepotDeletions,
    /// A room that has taken over.
    Takeover,
    /// How far a depot has read everything again.
    Scrub,
    /// The renewal or denial of issuers.
    Issuer,
    /// A copy of a group's state.
    StateBackup,
    /// What is left of a group, and how it is founded anew.
    Recovery,
    /// The rules of a group.
    Rules,
    /// An installation at a glance.
    Status,
    /// How far clocks are from the true time.
    Clocks,
    /// The contracts of all sources.
    Schedules,
    /// The contract of a source.
    Schedule,
    /// What was done about a source's contract or runs.
    ScheduleChange,
    /// The runs that come next.
    ScheduleNext,
    /// The changes that `apply` made, or would make.
    Apply,
    /// An installation as a file for `apply`.
    Config,
    /// A host that has joined.
    Host,
    /// A host's join token.
    HostToken,
    /// Where a host sends notifications.
    Notify,
    /// Recent backup runs.
    Runs,
    /// Records that were found by name.
    Search,
    Set,
    SetChange,
    SetBackup,
    Timeline,
    /// The results of SQL on a snapshot.
    Query,
    Log,
    Bundle,
    BundleImport,
    BundleVerification,
    Workload,
    Console,
    Drill,
    DrillPlan,
    DrillSchedule,
    Drills,
    Report,
    Forget,
    ForgetUndo,
    Accept,
    /// The result of `import`.
    DumpImport,
    Gc,
    Hold,
    HoldChange,
    ErasedRecord,
    ErasureChange,
    Access,
    Request,
    Keys,
    KeyChange,
    Placement,
    Policy,
    PolicyActivation,
    PolicyGuards,
    PolicyDefault,
    PolicyDefaultChange,
    PolicyLock,
    Preset,
    SourceErasure,
    /// What the loss of a region means.
    FailoverPlan,
    /// A failover or a move.
    Failover,
    /// Failovers that were cancelled.
    FailoverStop,
    /// The settings of automatic failover.
    FailoverSettings,
    /// Unsent snapshots that were deleted.
    FailoverDiscard,
    /// An installation as a scenario.
    Scenario,
    /// The result of a simulation.
    Simulation,
    /// Changes to a source.
    SourceChange,
    /// The body of a webhook request; it also has `text`, and a card for Teams.
    #[cfg(test)]
    Notification,
}

impl Schema {
    /// The name in documents, and of the file under `docs/schemas/`.
    #[expect(clippy::too_many_lines, reason = "one line for each schema")]
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Room => "strongroom.room",
            Self::Bundle => "strongroom.bundle",
            Self::BundleImport => "strongroom.bundle-import",
            Self::BundleVerification => "strongroom.bundle-verification",
            Self::Workload => "strongroom.workload",
            Self::Drill => "strongroom.drill",
            Self::DrillPlan => "strongroom.drill-plan",
            Self::DrillSchedule => "strongroom.drill-schedule",
            Self::Drills => "strongroom.drills",
            Self::Report => "strongroom.report",
            Self::Console => "strongroom.console",
            Self::Forget => "strongroom.forget",
            Self::ForgetUndo => "strongroom.forget-undo",
            Self::DumpImport => "strongroom.import",
            Self::Accept => "strongroom.accept",
            Self::Gc => "strongroom.gc",
            Self::Access => "strongroom.access",
            Self::Request => "strongroom.request",
            Self::Keys => "strongroom.keys",
            Self::KeyChange => "strongroom.key-change",
            Self::ErasedRecord => "strongroom.erased-record",
            Self::ErasureChange => "strongroom.erasure-change",
            Self::Hold => "strongroom.hold",
            Self::HoldChange => "strongroom.hold-change",
            Self::Placement => "strongroom.placement",
            Self::Policy => "strongroom.policy",
            Self::PolicyActivation => "strongroom.policy-activation",
            Self::PolicyGuards => "strongroom.policy-guards",
            Self::PolicyDefault => "strongroom.policy-default",
            Self::PolicyDefaultChange => "strongroom.policy-default-change",
            Self::PolicyLock => "strongroom.policy-lock",
            Self::Preset => "strongroom.preset",
            Self::SourceErasure => "strongroom.source-erasure",
            Self::FailoverPlan => "strongroom.failover-plan",
            Self::Failover => "strongroom.failover",
            Self::FailoverStop => "strongroom.failover-stop",
            Self::FailoverSettings => "strongroom.failover-settings",
            Self::FailoverDiscard => "strongroom.failover-discard",
            Self::Source => "strongroom.source",
            Self::Keyring => "strongroom.keyring",
            Self::SourceRemoval => "strongroom.source-removal",
            Self::SourceReadoption => "strongroom.source-readoption",
            Self::Inspection => "strongroom.inspection",
            Self::SourceTest => "strongroom.source-test",
            Self::SourceTestPlan => "strongroom.source-test-plan",
            Self::Profile => "strongroom.profile",
            Self::Backup => "strongroom.backup",
            Self::Snapshot => "strongroom.snapshot",
            Self::Manifest => "strongroom.manifest",
            Self::Listing => "strongroom.listing",
            Self::Find => "strongroom.find",
            Self::Diff => "strongroom.diff",
            Self::Drift => "strongroom.drift",
            Self::RestorePlan => "strongroom.restore-plan",
            Self::Restore => "strongroom.restore",
            Self::Rescue => "strongroom.rescue",
            Self::Export => "strongroom.export",
            Self::Verify => "strongroom.verify",
            Self::Doctor => "strongroom.doctor",
            Self::Version => "strongroom.version",
            Self::Demo => "strongroom.demo",
            Self::Error => "strongroom.error",
            Self::Members => "strongroom.members",
            Self::Member => "strongroom.member",
            Self::Operators => "strongroom.operators",
            Self::Operator => "strongroom.operator",
            Self::Agents => "strongroom.agents",
            Self::Token => "strongroom.token",
            Self::Revoked => "strongroom.revoked",
            Self::AuditVerified => "strongroom.audit-verified",
            Self::AuditEvent => "strongroom.audit-event",
            Self::AuditExported => "strongroom.audit-exported",
            Self::Sites => "strongroom.sites",
            Self::Site => "strongroom.site",
            Self::Depots => "strongroom.depots",
            Self::Depot => "strongroom.depot",
            Self::DepotDeletions => "strongroom.depot-deletions",
            Self::DepotAddition => "strongroom.depot-addition",
            Self::Takeover => "strongroom.takeover",
            Self::Scrub => "strongroom.scrub",
            Self::Issuer => "strongroom.issuer",
            Self::StateBackup => "strongroom.state-backup",
            Self::Recovery => "strongroom.recovery",
            Self::Rules => "strongroom.rules",
            Self::Status => "strongroom.status",
            Self::Clocks => "strongroom.clocks",
            Self::Schedules => "strongroom.schedules",
            Self::Schedule => "strongroom.schedule",
            Self::ScheduleChange => "strongroom.schedule-change",
            Self::ScheduleNext => "strongroom.schedule-next",
            Self::Apply => "strongroom.apply",
            Self::Config => "strongroom.config",
            Self::Host => "strongroom.host",
            Self::HostToken => "strongroom.host-token",
            Self::Notify => "strongroom.notify",
            Self::Runs => "strongroom.runs",
            Self::Scenario => "strongroom.scenario",
            Self::Simulation => "strongroom.simulation",
            Self::Search => "strongroom.search",
            Self::Set => "strongroom.set",
            Self::SetChange => "strongroom.set-change",
            Self::SetBackup => "strongroom.set-backup",
            Self::Query => "strongroom.query",
            Self::Timeline => "strongroom.timeline",
            Self::Log => "strongroom.log",
            Self::SourceChange => "strongroom.source-change",
            #[cfg(test)]
            Self::Notification => "strongroom.notification",
        }
    }
}

/// What a line of a long run is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum MessageType {
    /// How far it is.
    Status,
    /// Why it failed.
    Error,
    /// How it ended.
    Summary,
}

/// A document with its schema in front.
#[derive(Serialize)]
pub(crate) struct Document<'a, T> {
    #[serde(skip_serializing_if = "Option::is_none")]
    message_type: Option<MessageType>,
    schema: &'static str,
    schema_version: u32,
    #[serde(flatten)]
    body: &'a T,
}

impl<'a, T> Document<'a, T> {
    /// Puts the schema in front.
    pub(crate) const fn new(schema: Schema, message_type: Option<MessageType>, body: &'a T) -> Self {
        Self { message_type, schema: schema.name(), schema_version: 1, body }
    }
}
