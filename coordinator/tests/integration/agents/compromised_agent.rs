//! Tests that a compromised agent cannot act as an operator, depot or member, act for other hosts, or forge history.

use serde_json::json;
use strongroom_coordinator::state::base::text::{CountryCode, JurisdictionName};
use strongroom_coordinator::state::registry::places::PutJurisdiction;
use strongroom_core::id::{HeadHash, PackId};
use strongroom_core::time::WallTime;
use strongroom_platform::rng::SimEntropy;
use strongroom_platform::tls::Role;
use strongroom_proto::agents::v1::agents_client::AgentsClient;
use strongroom_proto::agents::v1::{GetDepotsRequest, get_depots_reply};
use strongroom_proto::depots::v1::depots_client::DepotsClient;
use strongroom_proto::depots::v1::{
    AnnounceRequest, GetChargesRequest, GetHeadRequest, JudgeReadingRequest, JudgeUploadRequest,
    RegisterReceiptRequest, judge_upload_reply,
};
use strongroom_proto::incidents::v1::incidents_client::IncidentsClient;
use strongroom_proto::incidents::v1::{ReportRequest, report_request};
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::operators_client::OperatorsClient;
use strongroom_proto::operators::v1::{
    AddOperator, BackupRequest, Deny, ExecuteRequest, GetSourceRequest, ListEventsRequest, ListRequest, MintToken,
    PauseSource, RegisterSource, RetireAgent, RetireSource, SetContract, SetDepotState,
};
use strongroom_proto::peers::v1::ProposeRequest;
use strongroom_proto::peers::v1::peers_client::PeersClient;
use tonic::Code;

use super::authority::name;
use super::script::{SnapshotClient, head, head_of};
use super::world::{NOON, World, contract, source_id, within};

/// Asserts that the audit log has an event containing each of `texts`.
async fn assert_audited(world: &World, texts: &[&str]) {
    let events = world.audited().await;
    for text in texts {
        assert!(events.iter().any(|event| event.contains(text)), "{text} is not in {events:#?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_compromised_agent_cannot_act_in_another_role() {
    let mut world = World::new().await;
    world.register(1, 1, 1, &contract(&json!({}))).await;
    let channel = world.channel(Role::Agent, "berlin", 1).await;
    let mut operators = OperatorsClient::new(channel.clone());
    let commands = [
        Command::SetContract(SetContract::default()),
        Command::RetireSource(RetireSource::default()),
        Command::PauseSource(PauseSource::default()),
        Command::RegisterSource(RegisterSource::default()),
        Command::MintToken(MintToken::default()),
        Command::SetDepotState(SetDepotState::default()),
        Command::Deny(Deny::default()),
        Command::RetireAgent(RetireAgent::default()),
        Command::AddOperator(AddOperator::default()),
    ];
    for command in commands {
        let asked = ExecuteRequest { session: None, command: Some(command.clone()) };
        let status = within(operators.execute(asked)).await.unwrap_err();
        assert_eq!(status.code(), Code::PermissionDenied, "{command:?}");
    }
    let refused = [
        within(operators.list(ListRequest::default())).await.err(),
        within(operators.get_source(GetSourceRequest::default())).await.err(),
        within(operators.list_events(ListEventsRequest::default())).await.err(),
        within(operators.backup(BackupRequest::default())).await.err(),
    ];
    assert!(refused.into_iter().all(|status| status.is_some_and(|it| it.code() == Code::PermissionDenied)));

    let mut depots = DepotsClient::new(channel.clone());
    let refused = [
        within(depots.register_receipt(RegisterReceiptRequest::default())).await.err(),
        within(depots.announce(AnnounceRequest::default())).await.err(),
        within(depots.judge_upload(JudgeUploadRequest::default())).await.err(),
        within(depots.judge_reading(JudgeReadingRequest::default())).await.err(),
        within(depots.get_charges(GetChargesRequest::default())).await.err(),
        within(depots.get_head(GetHeadRequest::default())).await.err(),
    ];
    assert!(refused.into_iter().all(|status| status.is_some_and(|it| it.code() == Code::PermissionDenied)));
    let proposed = within(PeersClient::new(channel).propose(ProposeRequest::default())).await.unwrap_err();
    assert_eq!(proposed.code(), Code::PermissionDenied, "{proposed:?}");
    let thief = format!("incident.report refused-call by agent {}: ", "01".repeat(16));
    assert_audited(&world, &[&format!("{thief}Operators/Execute/wrong-role (8)"), &format!("{thief}Peers/Propose")])
        .await;
    let event_count = world.audited().await.iter().filter(|event| event.contains(&thief)).count();
    assert_eq!(event_count, 4 + 11, "nine identical refusals produce four events");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_compromised_agent_can_only_append_to_its_own_chain() {
    let mut world = World::new().await;
    for source in [1, 2] {
        world.register(source, source, 1, &contract(&json!({}))).await;
    }
    let entropy = SimEntropy::from_seed(3);
    let mut work =
        SnapshotClient::new(&world, AgentsClient::new(world.channel(Role::Agent, "berlin", 1).await), 1).await;
    let epoch = work.open(1, &[]).await.unwrap().epoch;
    let (first, hash, _, _) = head(1, 1, None, 1, &entropy);
    work.commit(0, epoch, first.clone()).await.unwrap();

    let (second, second_hash, _, _) = head(1, 2, Some(hash), 1, &entropy);
    let attempts = [
        ("the same snapshot again", 0, epoch, first),
        ("another one in the first's place", 0, epoch, head(1, 1, None, 1, &SimEntropy::from_seed(4)).0),
        ("one that follows nothing", 0, epoch, head(1, 2, Some(HeadHash([9; 32])), 1, &entropy).0),
        ("one that leaves a place out", 0, epoch, head(1, 3, Some(hash), 1, &entropy).0),
        ("one of another source", 0, epoch, head(2, 1, None, 1, &entropy).0),
        ("one that another key signed", 0, epoch, head(1, 2, Some(hash), 2, &entropy).0),
        ("one under another upload", 9, epoch, second.clone()),
        ("one under an upload that is still to come", 0, epoch + 1, second.clone()),
    ];
    for (what, upload, epoch, signed) in attempts {
        let before = world.audited().await.len();
        let refusal = work.commit(upload, epoch, signed).await.expect_err(what);
        assert!(world.audited().await[before..].iter().any(|event| event.contains(&refusal.code)), "{what}");
    }
    for source in [2, 3] {
        assert!(work.open(source, &[]).await.is_err(), "an upload for source {source}");
        let asked = GetDepotsRequest { base: 0, source: source_id(source).0.to_vec() };
        let reply = within(work.agents.get_depots(asked)).await.unwrap().into_inner().result;
        assert!(matches!(reply, Some(get_depots_reply::Result::Failure(_))), "{reply:?}");
    }
    // A receipt counts only with the depot's own signature and a valid upload epoch.
    assert!(work.receipt(1, epoch, PackId([1; 16]), 1).await.is_err());
    assert!(work.receipt(1, epoch + 7, PackId([1; 16]), 9).await.is_err());
    assert_audited(&world, &["OpenUpload/not-yours (2)", "GetDepots/not-yours (2)", "RegisterReceipt/bad-signature"])
        .await;
    work.commit(0, epoch, second).await.unwrap();
    let (third, _, _, _) = head(1, 3, Some(second_hash), 1, &entropy);
    work.commit(0, epoch, third).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forged_snapshot_times_are_detected() {
    const YEAR_US: i64 = 365 * 86_400 * 1_000_000;
    let mut world = World::new().await;
    world.pass(20).await;
    world.register(1, 1, 1, &contract(&json!({}))).await;
    let mut work =
        SnapshotClient::new(&world, AgentsClient::new(world.channel(Role::Agent, "berlin", 1).await), 1).await;
    let (epoch, mut previous) = (work.open(1, &[]).await.unwrap().epoch, None);
    for (sequence, (years, found)) in (1..).zip([(0, 0), (10, 1), (0, 1), (-1, 2)]) {
        let time = WallTime(NOON.0 + years * YEAR_US);
        let (signed, hash, _, _) = head_of(time, 1, (sequence, previous), 1, &SimEntropy::from_seed(sequence));
        work.commit(0, epoch, signed).await.unwrap();
        previous = Some(hash);
        assert_eq!(world.audited().await.iter().filter(|event| event.contains("false-time by agent")).count(), found);
    }
    assert_audited(&world, &["CommitSnapshot/postdated", "CommitSnapshot/backdated"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_compromised_agent_cannot_upload_to_a_forbidden_site_or_claim_another_region() {
    let mut world = World::new().await;
    let codes = [CountryCode::new("FR").unwrap()].into();
    world.done(PutJurisdiction { name: JurisdictionName::new("FR").unwrap(), codes }).await;
    world.register(1, 1, 1, &contract(&json!({"jurisdictions": ["FR"]}))).await;
    let mut work =
        SnapshotClient::new(&world, AgentsClient::new(world.channel(Role::Agent, "berlin", 1).await), 1).await;
    let (epoch, source) = (work.open(1, &[]).await.unwrap().epoch, source_id(1).0.to_vec());
    let names = vec![name(Role::Agent, "berlin", [1; 16]).to_string()];
    let asked = JudgeUploadRequest { source: source.clone(), upload: vec![0; 16], epoch, names, serials: Vec::new() };
    let mut depot = DepotsClient::new(world.channel(Role::Depot, "berlin", 9).await);
    let judged = within(depot.judge_upload(asked)).await.unwrap().into_inner().result;
    assert!(matches!(&judged, Some(judge_upload_reply::Result::Failure(it)) if it.code == "unlawful"), "{judged:?}");
    assert_eq!(work.receipt(1, epoch, PackId([1; 16]), 9).await.unwrap_err().code, "unlawful");
    let mut elsewhere = AgentsClient::new(world.channel(Role::Agent, "paris", 1).await);
    within(elsewhere.get_depots(GetDepotsRequest { base: 0, source })).await.unwrap();
    assert_audited(&world, &[" unlawful", "GetDepots/unknown-agent"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_reports_only_incidents_it_can_observe_under_its_own_identity() {
    let mut world = World::new().await;
    world.register(1, 1, 1, &contract(&json!({}))).await;
    let reports = [
        (Role::Agent, 1, "false-receipt", true),
        (Role::Agent, 2, "false-receipt", false),
        (Role::Agent, 1, "missing-copy", false),
        (Role::Depot, 9, "missing-copy", true),
        (Role::Depot, 8, "missing-copy", false),
        (Role::Depot, 9, "refused-call", false),
        (Role::Depot, 9, "slander", false),
    ];
    for (role, number, kind, is_taken) in reports {
        let suspect = Some(report_request::Suspect::Depot(vec![5; 16]));
        let asked = ReportRequest { kind: kind.into(), suspect, source: source_id(1).0.to_vec(), code: 99 };
        let mut client = IncidentsClient::new(world.channel(role, "berlin", number).await);
        let failure = within(client.report(asked)).await.unwrap().into_inner().failure;
        let event = format!("{} incident.report {kind} by depot 0505", name(role, "berlin", [number; 16]));
        let is_written = world.audited().await.iter().any(|it| it.starts_with(&event));
        assert_eq!((failure.is_none(), is_written), (is_taken, is_taken), "{event}: {failure:?}");
    }
}
