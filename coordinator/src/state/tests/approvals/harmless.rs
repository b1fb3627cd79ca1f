//! With the newest guards, every command is known to be harmless, or else needs an approval.

use strongroom_core::contract::BackupPolicy;
use strongroom_core::features::FeatureLevel;

use super::*;
use crate::state::cluster::features::EnableFeatures;
use crate::state::cluster::guards::SetGuards;
use crate::state::registry::contracts::BackupPolicyDocument;
use crate::state::registry::sources::DisableSource;
use crate::state::tests::samples;

const HARMLESS: &str = "OpenSession RemoveJurisdiction RemoveRegion RemoveSite PutMember RetireMember RevokeToken \
    SpendToken IssueCertificate RegisterSource QueueRun FinishRun FenceUpload TakeBackup AskChange HandOver PreferRegions \
    ReadSource ReportRestore ReadRemovedSource RemoveDepot ReportDrill ReviewRestore RequestCheck ExpectDrill WatchRestore \
    ReportPointRestore RecordDisclosure";
/// Harmless only in some forms.
const JUDGED: &str = "PutJurisdiction PutRegion PutSite SetDepotState ChangeSource SetContract PauseSource RemoveOperator \
    DisableSource MoveSource SetFailover ChangeRetention SetTrashPeriod ChangeResidency ChangeAccess ChangeKeys SetGuards \
    AddOperator SetOperatorRoles GrantRoles";
/// Most of these are sent only by hosts, which need no approvals.
const APPROVED: &str = "MemberBooted MintToken Deny ChangeDepot ReportAgent RetireAgent StartRun ReportRun SetHostGroupCap \
    OpenUpload CloseUpload CommitSnapshot RegisterReceipt Refound RegisterAuditKey KeepCheckpoint PassTime RetireSource \
    SetCommitRule RegainSnapshot ReportIncident EnableFeatures ReportCollection ReleaseCopies ReportInventory ReportPolicy \
    ReportKeys ReportDamage ReportComparison AcceptSnapshot ImportFindings SkipCollected ChangeErasure ImportErasure \
    ConfirmTask";

fn guarded(level: FeatureLevel) -> World {
    let mut world = with_operators(settings(true));
    world.done(EnableFeatures { level });
    world.done(SetGuards { is_on: true, is_initial: false });
    world
}

fn needs_approval(world: &World, command: impl Into<Command>) -> bool {
    let preview = world.machine.preview(&Actor::Identity(subject("operator", ADA)), &[command.into()], true);
    !preview.unwrap().unwrap().unapproved.is_empty()
}

#[test]
fn every_command_is_in_one_group_and_is_treated_so() {
    let (world, has) =
        (guarded(FeatureLevel::CONTROLS), |group: &str, name: &str| group.split_whitespace().any(|it| it == name));
    for name in Command::NAMES {
        let groups = [HARMLESS, JUDGED, APPROVED].iter().filter(|group| has(group, name)).count();
        assert_eq!(groups, 1, "decide whether {name} is harmless");
    }
    for command in samples::all() {
        let name = format!("{command:?}").split('(').next().unwrap().to_owned();
        if !has(JUDGED, &name) {
            assert_eq!(needs_approval(&world, command), has(APPROVED, &name), "{name}");
        }
    }
}

#[test]
fn a_policy_field_that_is_not_listed_needs_an_approval() {
    let (world, current) = (guarded(FeatureLevel::CONTROLS), allow(&["de"]));
    let with =
        |policy: BackupPolicy| SetContract { contract: BackupPolicyDocument::new(policy).unwrap(), ..current.clone() };
    let policy =
        crate::state::query::contract(world.machine.rows(), &current.source).unwrap().unwrap().contract().clone();
    assert!(!needs_approval(&world, with(BackupPolicy { priority: policy.priority + 1, ..policy.clone() })));
    assert!(needs_approval(&world, with(BackupPolicy { run_minutes_max: 1, ..policy })));
}

#[test]
fn an_upgraded_cluster_keeps_its_guards_until_they_are_turned_on_again() {
    let (mut world, disable) =
        (guarded(FeatureLevel::GOVERNANCE), DisableSource { source: source_id(1), is_disabled: true });
    world.done(EnableFeatures { level: FeatureLevel::CONTROLS });
    assert!(!needs_approval(&world, disable));
    world.done(SetGuards { is_on: true, is_initial: false });
    assert!(needs_approval(&world, disable));
}
