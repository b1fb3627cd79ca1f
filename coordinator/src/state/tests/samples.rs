//! One command of each kind.

use std::collections::BTreeSet;

use strongroom_core::audit::{Checkpoint, KeyName, LogSigner, TreeHead, TreeSize, empty_root};
use strongroom_core::id::{AgentId, CertificateSerial, ClientSession, DepotId, HostGroup, TokenId, UploadId};
use strongroom_core::incident::{IncidentKind, Suspect};
use strongroom_core::time::WallTime;
use strongroom_failover::placement::Settings;

use super::world::{
    codes, commit, depot_facts, jurisdiction_name, member, mint, name, new_agent, open_upload, packs, plan, put_member,
    receipt, regain, register, run_id, snapshot_id, source_id, spend, subject,
};
use crate::id::{ClusterEpoch, LogIndex, Position, Term};
use crate::state::audit::incidents::ReportIncident;
use crate::state::audit::signing::{KeepCheckpoint, RegisterAuditKey};
use crate::state::base::text::{ProgramVersion, Reason};
use crate::state::catalog::holdings::ReportInventory;
use crate::state::catalog::retention::{ChangeRetention, ReleaseCopies, ReportCollection, SetTrashPeriod};
use crate::state::catalog::uploads::{CloseUpload, FenceUpload};
use crate::state::cluster::failover::SetFailover;
use crate::state::cluster::forced_bootstrap::{ForcedBootstrapOrigin, Refound, TakeBackup};
use crate::state::cluster::membership::{AskChange, HandOver, MemberStep};
use crate::state::cluster::rules::{CommitRule, PreferRegions, SetCommitRule};
use crate::state::cluster::session::OpenSession;
use crate::state::cluster::time::PassTime;
use crate::state::command::Command;
use crate::state::enrolment::issuance::{IssuanceBasis, IssueCertificate};
use crate::state::enrolment::tokens::{Enrolment, JoinRole, RevokeToken};
use crate::state::identity::denials::{Denial, Deny};
use crate::state::registry::agents::{ReportAgent, RetireAgent};
use crate::state::registry::depots::{ChangeDepot, DepotState, RemoveDepot, SetDepotState};
use crate::state::registry::members::{MemberBooted, RetireMember};
use crate::state::registry::operators::{AddOperator, OperatorRole, RemoveOperator, SetOperatorRoles};
use crate::state::registry::places::{
    PutJurisdiction, PutRegion, PutSite, RemoveJurisdiction, RemoveRegion, RemoveSite,
};
use crate::state::registry::policies::{ChangeResidency, ReportPolicy};
use crate::state::registry::sources::{DisableSource, PauseSource, ReadSource, SetContract};
use crate::state::schedule::runs::commands::{FinishRun, QueueRun, ReportRun, SetHostGroupCap, StartRun};
use crate::state::schedule::runs::{RunOutcome, ScheduleSeen};
use crate::state::schedule::source_lifecycle::{ChangeSource, RetireSource};
use crate::state::schedule::source_move::{MoveSource, MoveStep, Recovery};
use strongroom_retention::change::Change;
use strongroom_retention::order::Report;

pub(super) fn all() -> Vec<Command> {
    [
        places(),
        identity(),
        protection(),
        operators(),
        forced_new_cluster(),
        signing(),
        later(),
        retiring(),
        membership(),
        cluster_rules(),
        vec![
            ReadSource { source: source_id(1), depot: DepotId([1; 16]) }.into(),
            regain(1, 3, packs(&[4], &[1])).into(),
            ReportIncident {
                kind: IncidentKind::FalseCopy,
                suspect: Suspect::Depot(DepotId([1; 16])),
                source: Some(source_id(1)),
                reason: Reason::new("SR0026").unwrap(),
                times: 2,
            }
            .into(),
            crate::state::cluster::features::EnableFeatures { level: strongroom_core::features::FeatureLevel(1) }
                .into(),
            restore().into(),
            crate::state::audit::restores::ReadRemovedSource { source: source_id(1), depot: DepotId([1; 16]) }.into(),
        ],
        failover(),
        retention(),
        residency(),
        access(),
        drills(),
        damage(),
        pruning(),
        vec![point_restore()],
        erasures(),
        vec![disclosure()],
        vec![completed_task()],
    ]
    .concat()
}

fn completed_task() -> Command {
    use crate::state::agent_tasks::{CompletedTask, ConfirmTask};

    ConfirmTask { agent: AgentId([2; 16]), task: CompletedTask::Erasure(source_id(1)) }.into()
}

fn disclosure() -> Command {
    let (kind, summary) = (strongroom_model::evidence::DisclosureKind::Export, "x".to_owned());
    crate::state::audit::disclosures::RecordDisclosure { source: source_id(1), kind, summary, details: vec![7] }.into()
}

fn restore() -> crate::state::audit::restores::ReportRestore {
    crate::state::audit::restores::ReportRestore {
        restore: strongroom_core::id::RestoreId([3; 16]),
        source: crate::state::base::text::SourceName::new("cmdb").unwrap(),
        snapshot: strongroom_core::id::SnapshotId([4; 16]),
        kind: crate::state::audit::restores::RestoreKind::Partial,
        failed: 54,
    }
}

fn point_restore() -> Command {
    let transaction = strongroom_model::names::TransactionName::new("7").unwrap();
    crate::state::audit::restores::ReportPointRestore { report: restore(), transaction, committed: WallTime(1) }.into()
}

fn erasures() -> Vec<Command> {
    use crate::state::catalog::retention::erasures::{ChangeErasure, ImportErasure};

    let entry = strongroom_retention::erasures::ErasureEntry { id: 7, changed: WallTime(1), encrypted: None };
    let (source, encrypted) = (source_id(1), Some("ab".to_owned()));
    vec![ChangeErasure { source, id: 7, encrypted, details: None }.into(), ImportErasure { source, entry }.into()]
}

fn pruning() -> Vec<Command> {
    use crate::state::catalog::retention::pruning::SkipCollected;

    let head = strongroom_core::id::HeadHash([2; 32]);
    vec![SkipCollected { source: source_id(1), last: 9, head, is_stopped_room: false }.into()]
}

fn damage() -> Vec<Command> {
    use strongroom_retention::Sequences;
    use strongroom_retention::integrity::DamageReport;
    use strongroom_retention::suspects::{AnomalyTotals, ComparisonReport, StaleMarks, Suspects};

    use crate::state::catalog::damage::{ReportDamage, RequestCheck};
    use crate::state::catalog::retention::suspects::{AcceptSnapshot, ImportFindings, ReportComparison, WatchRestore};
    use crate::state::cluster::guards::SetGuards;
    use crate::state::drills::ExpectDrill;

    let (source, depot) = (source_id(1), DepotId([1; 16]));
    let report = DamageReport { damaged: Sequences::range(2, 3), intact: Sequences::range(1, 1), request: Some(4) };
    let comparison = ComparisonReport {
        snapshot: strongroom_core::id::SnapshotId([2; 16]),
        sequence: 9,
        is_compared: true,
        anomalies: Some(AnomalyTotals { removed: 1, changed: 2, added: 3, damaged_again: 4, stale: false }),
        open: vec![5],
        repaired: vec![6],
        broken_references: 7,
        is_unconfirmed: true,
        login_expires: None,
        missed_changes: None,
        journal: None,
        tags: None,
    };
    let mut findings = Suspects::default();
    for sequence in [4, 6, 9] {
        findings.add(sequence, Some(3));
    }
    findings.accept(4);
    findings.apply(&comparison);
    vec![
        ReportDamage { depot, source, report }.into(),
        RequestCheck { source, depot: Some(depot) }.into(),
        ExpectDrill { source, name: name("weekly"), deadline: Some(WallTime(5)) }.into(),
        SetGuards { is_on: true, is_initial: false }.into(),
        ReportComparison { source, report: comparison }.into(),
        AcceptSnapshot { source, sequence: 9 }.into(),
        WatchRestore {
            source,
            restore: strongroom_core::id::RestoreId([2; 16]),
            marks: Some(vec![3, 4]),
            target: None,
        }
        .into(),
        ImportFindings { source, findings, stale: StaleMarks::default(), guard: None }.into(),
    ]
}

fn drills() -> Vec<Command> {
    use crate::state::audit::restores::ReviewRestore;
    use crate::state::drills::{Measured, ReportDrill};

    let drill = ReportDrill {
        source: source_id(1),
        name: name("weekly"),
        kind: name("full"),
        snapshot: Some(strongroom_core::id::SnapshotId([4; 16])),
        rto: Measured { ms: Some(90_000), limit_ms: Some(60_000) },
        rpo: Measured { ms: Some(1_000), limit_ms: None },
        failed: vec![name("rto")],
    };
    let restore = strongroom_core::id::RestoreId([3; 16]);
    vec![drill.into(), ReviewRestore { source: source_id(1), restore, is_accepted: true }.into()]
}

fn access() -> Vec<Command> {
    use strongroom_access::messages::{Change, KeyChange, KeyReport};

    use crate::state::access::{ChangeAccess, GrantRoles};
    use crate::state::keys::{ChangeKeys, ReportKeys};

    let scope = Some(strongroom_access::Scope { sources: BTreeSet::from([source_id(1)]), environments: Vec::new() });
    let roles = BTreeSet::from([OperatorRole::Viewer, OperatorRole::SecurityOfficer]);
    let report = KeyReport { domain: strongroom_core::id::DomainId([1; 16]), revision: 2, failure: Some(26) };
    vec![
        GrantRoles { name: name("bob"), subject: Some(subject("operator", 2)), roles, scope }.into(),
        ChangeAccess(Change::EnrolTotp { secret: [3; 20], code: 123_456 }).into(),
        ChangeKeys(KeyChange::Publish("{}".to_owned())).into(),
        ReportKeys { depot: DepotId([1; 16]), report }.into(),
    ]
}

fn residency() -> Vec<Command> {
    use strongroom_residency::inventory::{Inventory, SignedInventory};
    use strongroom_residency::lock::{LockFault, SignedLock};
    use strongroom_residency::messages::{Change, HostReport};

    let (source, depot) = (source_id(1), DepotId([1; 16]));
    let lock = SignedLock { text: "{}".to_owned(), key: "01".to_owned(), signature: "02".to_owned() };
    let inventory = Inventory { snapshots: 2, newest: 3, packs: 4, bytes: 5_000, locked_until: Some(WallTime(6)) };
    let signed = SignedInventory { inventory, revision: 7, signature: "03".to_owned() };
    let report = HostReport { lock_version: 2, rejected: Some(LockFault::OtherKey), refused: Some(depot) };
    vec![
        ChangeResidency(Change::Lock { source, lock, replaces_key: true }).into(),
        ReportInventory { depot, source, signed }.into(),
        ReportPolicy { source, host: Suspect::Depot(depot), report }.into(),
    ]
}

fn retention() -> Vec<Command> {
    let (source, depot) = (source_id(1), DepotId([1; 16]));
    let change = Change::Forget { sequences: [1, 2, 5].into_iter().collect(), policy_version: Some(3) };
    let report = Report { version: 4, locked_until: None, failure: Some(26) };
    vec![
        ChangeRetention { source, change, is_stopped_room: true }.into(),
        SetTrashPeriod { trash_ms: 60_000 }.into(),
        ReportCollection { depot, source, report, confirms_erasure: true }.into(),
        ReleaseCopies { depot, source, first: 1, last: 2 }.into(),
    ]
}

fn failover() -> Vec<Command> {
    let recovery = Some(Recovery { snapshot: snapshot_id(1, 1), rpo_ms: 90_000, rto_ms: 4_000 });
    let step = MoveStep::Finish { name: register(1).facts.name, is_failover: true, recovery };
    let settings = Settings { is_automatic: true, repair_delay_s: 300, repair_bytes_per_s: 1_000_000 };
    vec![
        MoveSource { source: source_id(1), to: AgentId([2; 16]), step }.into(),
        RemoveDepot { depot: DepotId([1; 16]) }.into(),
        SetFailover { settings }.into(),
    ]
}

fn retiring() -> Vec<Command> {
    vec![RetireSource { source: source_id(1) }.into(), TakeBackup.into()]
}

fn membership() -> Vec<Command> {
    let step = MemberStep::Promote { learner: member(3), removes: Some(member(1)) };
    vec![AskChange { step }.into(), HandOver { from: member(1), to: member(2) }.into()]
}

fn cluster_rules() -> Vec<Command> {
    vec![
        SetCommitRule { seen: 0, rule: CommitRule::AnyMajority }.into(),
        PreferRegions { seen: 0, regions: vec![name("berlin")] }.into(),
    ]
}

fn forced_new_cluster() -> Vec<Command> {
    let put = put_member(2);
    let place = |index| Position { index: LogIndex(index), term: Term(7) };
    let refound = Refound {
        epoch: ClusterEpoch(2),
        member: put.member,
        details: Some(put.details),
        from: ForcedBootstrapOrigin::Survivor(member(1)),
        last: place(900),
        committed: place(880),
        forsaken: [member(3)].into(),
    };
    vec![refound.into()]
}

fn places() -> Vec<Command> {
    vec![
        OpenSession { session: ClientSession([1; 16]) }.into(),
        PutJurisdiction { name: jurisdiction_name("eu"), codes: codes(&["DE", "FR"]) }.into(),
        RemoveJurisdiction { name: jurisdiction_name("eu") }.into(),
        PutRegion { name: name("berlin"), jurisdiction: jurisdiction_name("eu") }.into(),
        RemoveRegion { name: name("berlin") }.into(),
        PutSite { name: name("berlin-1"), region: name("berlin") }.into(),
        RemoveSite { name: name("berlin-1") }.into(),
        put_member(1).into(),
        RetireMember { member: member(1) }.into(),
        MemberBooted { member: member(1), boot: 3 }.into(),
    ]
}

fn identity() -> Vec<Command> {
    let (agent, depot) = (AgentId([1; 16]), DepotId([1; 16]));
    let issue = IssueCertificate {
        serial: CertificateSerial([2; 16]),
        subject: subject("agent", 1),
        not_after: WallTime(1_700_000_000_000_000),
        ground: IssuanceBasis::Certificate(CertificateSerial([1; 16])),
    };
    vec![
        mint(1, JoinRole::Agent, "berlin", 1_000).into(),
        RevokeToken { token: TokenId([1; 8]) }.into(),
        spend(1, Enrolment::Agent(new_agent(1))).into(),
        issue.into(),
        Deny { denial: Denial::Identity(subject("agent", 1)) }.into(),
        SetDepotState { depot, from: DepotState::Active, to: DepotState::Lost }.into(),
        ChangeDepot { depot, facts: depot_facts(1) }.into(),
        ReportAgent { agent, version: ProgramVersion::new("0.1.0").unwrap(), boot: 2 }.into(),
        RetireAgent { agent }.into(),
    ]
}

fn protection() -> Vec<Command> {
    let registered = register(1);
    let (source, facts) = (registered.source, registered.facts.clone());
    let contract = SetContract { source, contract: registered.contract.clone() };
    let finish = FinishRun { run: run_id(1), outcome: RunOutcome::Succeeded { snapshot: snapshot_id(1, 1) } };
    vec![
        registered.into(),
        ChangeSource { source, facts }.into(),
        contract.into(),
        PauseSource { source, is_paused: true }.into(),
        QueueRun { run: run_id(1), plan: plan(1, 7, 1) }.into(),
        StartRun { run: run_id(1), plan: plan(1, 7, 1), seen: ScheduleSeen::default() }.into(),
        ReportRun { run: run_id(1), bytes: 1 << 30, records: 600_000 }.into(),
        finish.into(),
        SetHostGroupCap { host_group: HostGroup([1; 16]), cap: 2 }.into(),
        open_upload(1, 1).into(),
        CloseUpload { source: source_id(1), upload: UploadId([1; 16]), epoch: 1 }.into(),
        FenceUpload { source: source_id(1), epoch: 1 }.into(),
        commit(1, 1, 1, 2, packs(&[1, 2], &[3])).into(),
        receipt(1, 1, 1, &[1, 2]).into(),
    ]
}

fn signing() -> Vec<Command> {
    let signer = signer();
    let head = TreeHead { size: TreeSize(0), root: empty_root() };
    let checkpoint = Checkpoint::new(signer.verifier_key().name().clone(), head).sign(&signer).unwrap();
    vec![
        RegisterAuditKey { member: member(1), key: signer.verifier_key().clone() }.into(),
        KeepCheckpoint { checkpoint }.into(),
    ]
}

/// A signing key for the audit log.
pub(super) fn signer() -> LogSigner {
    LogSigner::from_seed(KeyName::new("example.org/strongroom/audit").unwrap(), &[1; 32]).unwrap()
}

fn operators() -> Vec<Command> {
    let roles = BTreeSet::from([OperatorRole::Operator, OperatorRole::Auditor]);
    vec![
        AddOperator { name: name("ada"), subject: subject("operator", 1), roles: roles.clone() }.into(),
        SetOperatorRoles { name: name("ada"), roles }.into(),
        RemoveOperator { name: name("ada") }.into(),
    ]
}

fn later() -> Vec<Command> {
    vec![DisableSource { source: source_id(1), is_disabled: true }.into(), PassTime.into()]
}
