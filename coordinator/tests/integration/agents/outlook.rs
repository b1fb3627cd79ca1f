//! Tests of the upcoming runs that are reported to operators, and of when a source becomes overdue.

use serde_json::json;
use strongroom_coordinator::state::schedule::runs::RunOutcome;
use strongroom_platform::clock::Clock as _;
use strongroom_proto::operators::v1::operators_client::OperatorsClient;
use strongroom_proto::operators::v1::row::Row as One;
use strongroom_proto::operators::v1::{
    GetOutlookRequest, GetSourceRequest, ListRequest, Listing, Outlook, SourceDetails, get_outlook_reply,
    get_source_reply, list_reply,
};
use tonic::transport::Channel;

use super::script::{Agent, RunBehaviour};
use super::world::{World, contract, source_id, within};

async fn operators(world: &World) -> OperatorsClient<Channel> {
    OperatorsClient::new(world.own_channel().await)
}

async fn outlook(client: &mut OperatorsClient<Channel>, request: GetOutlookRequest) -> Outlook {
    let reply = within(client.get_outlook(request)).await.unwrap().into_inner();
    let Some(get_outlook_reply::Result::Outlook(outlook)) = reply.result else { panic!("{reply:?}") };
    outlook
}

async fn source(client: &mut OperatorsClient<Channel>, name: &str) -> SourceDetails {
    let reply = within(client.get_source(GetSourceRequest { source: name.into() })).await.unwrap().into_inner();
    let Some(get_source_reply::Result::Source(source)) = reply.result else { panic!("{reply:?}") };
    source
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn outlook_lists_each_source_with_its_next_start_or_wait_reason() {
    let mut world = World::new().await;
    world.register(1, 1, 1, &contract(&json!({}))).await;
    world.register(2, 2, 2, &contract(&json!({}))).await;
    let _agent = Agent::follow(&world, 1, 1, RunBehaviour::Succeeds, &[]).await;
    world.until(async || matches!(world.outcomes(1).await[..], [RunOutcome::Succeeded { .. }])).await;
    world.pass(8).await;
    let mut client = operators(&world).await;
    let all = outlook(&mut client, GetOutlookRequest::default()).await;
    let reasons: Vec<_> = all.sources.iter().map(|it| (it.source.as_str(), it.because.as_str())).collect();
    let (first, second) = (source_id(1).to_string(), source_id(2).to_string());
    assert_eq!(reasons, [(first.as_str(), "not-due"), (second.as_str(), "unattended")]);
    assert!(all.as_of_ms > 0 && all.sources[0].next_start_wall_us > all.now_wall_us);
    assert_eq!((all.sources[1].next_start_wall_us, all.next.as_str()), (0, ""));
    assert_eq!(all.agents.len(), 1, "the other one has no stream");

    let page = outlook(&mut client, GetOutlookRequest { limit: 1, ..GetOutlookRequest::default() }).await;
    assert_eq!((page.sources.len(), &page.next), (1, &first));
    let request = GetOutlookRequest { limit: 1, after: page.next, ..GetOutlookRequest::default() };
    let page = outlook(&mut client, request).await;
    assert_eq!((page.sources[0].source.as_str(), page.agents.len()), (second.as_str(), 0));
    let one = GetOutlookRequest { source: "source-2".into(), ..GetOutlookRequest::default() };
    assert_eq!(outlook(&mut client, one).await.sources[0].source, second);
    let hostile = GetOutlookRequest { after: "x".repeat(1_000), ..GetOutlookRequest::default() };
    let reply = within(client.get_outlook(hostile)).await.unwrap().into_inner();
    assert!(matches!(reply.result, Some(get_outlook_reply::Result::Failure(_))), "{reply:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_age_counts_from_the_snapshot_time_not_the_commit() {
    let mut world = World::new().await;
    world.register(1, 1, 1, &contract(&json!({}))).await;
    let _agent = Agent::follow(&world, 1, 1, RunBehaviour::Succeeds, &[]).await;
    world.until(async || !world.outcomes(1).await.is_empty()).await;
    let mut client = operators(&world).await;
    let request = ListRequest {
        listing: Listing::Snapshots.into(),
        limit: 1,
        source: "source-1".into(),
        ..ListRequest::default()
    };
    let reply = within(client.list(request)).await.unwrap().into_inner();
    let Some(list_reply::Result::Page(page)) = reply.result else { panic!("{reply:?}") };
    let Some(One::Snapshot(snapshot)) = page.rows[0].row.clone() else { panic!("{page:?}") };
    let details = source(&mut client, "source-1").await;
    let (row, now_ms) = (details.row.unwrap(), details.now_ms);
    // The snapshot's age is measured by cluster time and by the wall clock, and the greater value is reported.
    // `World::until` may have advanced the wall clock.
    let by_wall_ms = u64::try_from(world.clock.wall().0 - snapshot.committed_wall_us).unwrap() / 1_000;
    // The agent reports a snapshot time of one second before the commit.
    assert_eq!(row.cut_age_ms, by_wall_ms.max(now_ms - snapshot.committed_ms) + 1_000);
}
