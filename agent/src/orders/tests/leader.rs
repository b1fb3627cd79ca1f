//! Tests against a scripted leader, over a real connection.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use strongroom_core::id::SnapshotId;
use strongroom_platform::disk::{Disk, SimDisk};
use strongroom_platform::rng::SimEntropy;
use strongroom_proto::agents::v1;
use strongroom_proto::agents::v1::agents_server::{Agents, AgentsServer};
use strongroom_proto::agents::v1::from_agent::Message as AgentMessage;
use strongroom_proto::agents::v1::run_ended::Outcome;
use strongroom_proto::agents::v1::to_agent::Message;
use strongroom_proto::agents::v1::{
    CallOffRun, ChangeReply, CloseUploadRequest, CommitSnapshotRequest, EndNoted, EndRefused, FromAgent,
    GetDepotsReply, GetDepotsRequest, GetSourcesReply, GetSourcesRequest, OpenSessionRequest, OpenUploadRequest,
    StartRun, ToAgent, Welcome,
};
use strongroom_proto::common::v1::Failure;
use strongroom_testkit::wait;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tokio_stream::{Stream, StreamExt};
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Request, Response, Status, Streaming};

use super::{order, run};
use crate::orders::{Dial, Follower, Host, RunEnd, RunHandle, RunOrder, RunStore, Runner};

/// A stream that an agent has opened.
struct AgentStream {
    said: Streaming<FromAgent>,
    orders: mpsc::Sender<Result<ToAgent, Status>>,
}

impl AgentStream {
    async fn receive(&mut self) -> AgentMessage {
        let message = within(self.said.message()).await.unwrap().expect("the stream is open");
        message.message.expect("a message")
    }

    /// The next message that is not a heartbeat.
    async fn receive_non_heartbeat(&mut self) -> AgentMessage {
        loop {
            match self.receive().await {
                AgentMessage::Alive(_) => {}
                said => return said,
            }
        }
    }

    async fn send_message(&self, message: Message) {
        self.orders.send(Ok(ToAgent { message: Some(message) })).await.expect("the agent listens");
    }

    async fn send_start(&self, number: u8) {
        let order = order(number);
        let (run, source) = (order.run.0.to_vec(), order.source.0.to_vec());
        self.send_message(Message::Start(StartRun {
            run,
            source,
            period: 7,
            attempt: 1,
            cause: 1,
            fence: order.fence,
        }))
        .await;
    }
}

struct ScriptedLeader(mpsc::Sender<AgentStream>);

type Orders = Pin<Box<dyn Stream<Item = Result<ToAgent, Status>> + Send>>;

#[tonic::async_trait]
impl Agents for ScriptedLeader {
    type FollowStream = Orders;

    async fn follow(&self, request: Request<Streaming<FromAgent>>) -> Result<Response<Orders>, Status> {
        let (orders, queue) = mpsc::channel(16);
        self.0.send(AgentStream { said: request.into_inner(), orders }).await.expect("the test is running");
        Ok(Response::new(Box::pin(ReceiverStream::new(queue))))
    }

    async fn get_sources(&self, _: Request<GetSourcesRequest>) -> Result<Response<GetSourcesReply>, Status> {
        Err(Status::unimplemented("not here"))
    }

    async fn get_depots(&self, _: Request<GetDepotsRequest>) -> Result<Response<GetDepotsReply>, Status> {
        Err(Status::unimplemented("not here"))
    }

    async fn reach_set_step(&self, _: Request<v1::SetStepRequest>) -> Result<Response<v1::SetStepReply>, Status> {
        Err(Status::unimplemented("not here"))
    }

    async fn open_session(&self, _: Request<OpenSessionRequest>) -> Result<Response<ChangeReply>, Status> {
        Err(Status::unimplemented("not here"))
    }

    async fn open_upload(&self, _: Request<OpenUploadRequest>) -> Result<Response<ChangeReply>, Status> {
        Err(Status::unimplemented("not here"))
    }

    async fn close_upload(&self, _: Request<CloseUploadRequest>) -> Result<Response<ChangeReply>, Status> {
        Err(Status::unimplemented("not here"))
    }

    async fn report_policy(
        &self,
        _: Request<strongroom_proto::common::v1::SourceReport>,
    ) -> Result<Response<ChangeReply>, Status> {
        Err(Status::unimplemented("not here"))
    }

    async fn report_comparison(
        &self,
        _: Request<strongroom_proto::common::v1::SourceReport>,
    ) -> Result<Response<ChangeReply>, Status> {
        Err(Status::unimplemented("not here"))
    }

    async fn get_suspects(&self, _: Request<v1::GetSuspectsRequest>) -> Result<Response<v1::GetSuspectsReply>, Status> {
        Err(Status::unimplemented("not here"))
    }

    async fn commit_snapshot(&self, _: Request<CommitSnapshotRequest>) -> Result<Response<ChangeReply>, Status> {
        Err(Status::unimplemented("not here"))
    }
}

async fn within<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(20), future).await.expect("timed out")
}

async fn listen() -> (SocketAddr, mpsc::Receiver<AgentStream>) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (opened, streams) = mpsc::channel(4);
    let incoming = TcpListenerStream::new(listener).filter(Result::is_ok);
    tokio::spawn(
        Server::builder().add_service(AgentsServer::new(ScriptedLeader(opened))).serve_with_incoming(incoming),
    );
    (address, streams)
}

struct PlainDialer;

impl Dial for PlainDialer {
    type Error = tonic::transport::Error;

    async fn dial(&self, address: &str) -> Result<Channel, Self::Error> {
        Endpoint::from_shared(format!("http://{address}"))?.connect().await
    }
}

/// Passes each run to the test.
struct ForwardingRunner(mpsc::Sender<(RunOrder, RunHandle)>);

impl Runner for ForwardingRunner {
    fn begin(&self, order: RunOrder, handle: RunHandle) {
        self.0.try_send((order, handle)).expect("the test is running");
    }
}

fn host<D: Dial>(
    dial: D,
    handed: mpsc::Sender<(RunOrder, RunHandle)>,
    members: &[SocketAddr],
) -> Host<D, ForwardingRunner> {
    Host {
        dial,
        runner: ForwardingRunner(handed),
        entropy: Arc::new(SimEntropy::from_seed(1)),
        version: "0.1.0".into(),
        members: members.iter().map(ToString::to_string).collect(),
    }
}

struct Agent {
    begun: mpsc::Receiver<(RunOrder, RunHandle)>,
    stop: watch::Sender<bool>,
    task: tokio::task::JoinHandle<()>,
}

impl Agent {
    fn start(disk: &Arc<dyn Disk>, members: &[SocketAddr]) -> Self {
        let (memory, book) = RunStore::open(Arc::clone(disk), "orders").unwrap();
        let (handed, begun) = mpsc::channel(16);
        let host = host(PlainDialer, handed, members);
        let (stop, stopped) = watch::channel(false);
        let task = tokio::spawn(async move { Follower::new(host, memory, book).keep(stopped).await.unwrap() });
        Self { begun, stop, task }
    }

    async fn begins(&mut self) -> (RunOrder, RunHandle) {
        within(self.begun.recv()).await.unwrap()
    }
}

async fn welcome(streams: &mut mpsc::Receiver<AgentStream>) -> (AgentStream, u64, usize) {
    let mut opened = within(streams.recv()).await.unwrap();
    let AgentMessage::Hello(hello) = opened.receive().await else { panic!("a stream must begin with a hello") };
    opened.send_message(Message::Welcome(Welcome { alive_every_ms: 100 })).await;
    (opened, hello.boot, hello.runs.len())
}

fn disk() -> Arc<dyn Disk> {
    Arc::new(SimDisk::from_seed(1))
}

#[tokio::test]
async fn run_starts_reports_progress_and_ends_over_one_stream() {
    let (address, mut streams) = listen().await;
    let mut agent = Agent::start(&disk(), &[address]);
    let (mut stream, boot, held) = welcome(&mut streams).await;
    assert_eq!((boot, held), (1, 0));
    stream.send_start(1).await;
    let (order, handle) = agent.begins().await;
    assert_eq!(order, super::order(1));
    handle.progress(10, 2);
    let AgentMessage::Progress(progress) = stream.receive_non_heartbeat().await else { panic!("no progress") };
    assert_eq!((progress.bytes, progress.records), (10, 2));
    handle.end(RunEnd::Snapshot(SnapshotId([5; 16])));
    let AgentMessage::Ended(ended) = stream.receive_non_heartbeat().await else { panic!("no end") };
    assert_eq!((ended.run, ended.outcome), (run(1).0.to_vec(), Some(Outcome::Snapshot(vec![5; 16]))));
    stream.send_message(Message::EndNoted(EndNoted { run: run(1).0.to_vec() })).await;
    drop(stream);
    let (_, _, held) = welcome(&mut streams).await;
    assert_eq!(held, 0, "acknowledged runs are dropped");
    agent.stop.send_replace(true);
    within(agent.task).await.unwrap();
}

#[tokio::test]
async fn run_continues_while_disconnected_and_its_result_is_sent_on_reconnect() {
    let (address, mut streams) = listen().await;
    let mut agent = Agent::start(&disk(), &[address]);
    let (stream, _, _) = welcome(&mut streams).await;
    stream.send_start(1).await;
    let (_, handle) = agent.begins().await;
    drop(stream);
    drop(handle);
    let (mut stream, _, held) = welcome(&mut streams).await;
    assert_eq!(held, 1);
    stream.send_start(1).await;
    let AgentMessage::Ended(ended) = stream.receive_non_heartbeat().await else { panic!("no end") };
    assert_eq!(ended.outcome, Some(Outcome::Failed(74)), "a handle that is dropped has failed");
    assert!(agent.begun.try_recv().is_err(), "it is not begun again");
}

#[tokio::test]
async fn cancellation_reaches_the_run() {
    let (address, mut streams) = listen().await;
    let mut agent = Agent::start(&disk(), &[address]);
    let (mut stream, _, _) = welcome(&mut streams).await;
    stream.send_start(1).await;
    let (_, handle) = agent.begins().await;
    stream.send_message(Message::CallOff(CallOffRun { run: run(1).0.to_vec() })).await;
    within(handle.stop().wait_for(|stop| *stop)).await.unwrap();
    handle.end(RunEnd::Failed(60));
    let AgentMessage::Ended(ended) = stream.receive_non_heartbeat().await else { panic!("no end") };
    assert!(matches!(ended.outcome, Some(Outcome::CalledOff(_))));
}

/// A dialer that never connects.
struct HangingDialer;

impl Dial for HangingDialer {
    type Error = tonic::transport::Error;

    async fn dial(&self, _: &str) -> Result<Channel, Self::Error> {
        std::future::pending().await
    }
}

#[tokio::test]
async fn result_is_saved_while_the_agent_dials() {
    let (disk, address) = (disk(), SocketAddr::from(([127, 0, 0, 1], 1)));
    let (memory, mut book) = RunStore::open(Arc::clone(&disk), "orders").unwrap();
    book.heard(crate::orders::LeaderMessage::Start(order(1)));
    memory.keep(&book).unwrap();
    let (handed, mut begun) = mpsc::channel(1);
    let mut follower = Follower::new(host(HangingDialer, handed, &[address]), memory, book);
    follower.begin(order(1));
    let (_stop, stopped) = watch::channel(false);
    let task = tokio::spawn(follower.keep(stopped));
    let (_, handle) = within(begun.recv()).await.unwrap();
    handle.end(RunEnd::Snapshot(SnapshotId([5; 16])));
    let is_kept = || {
        let bytes = disk.read("orders", 1 << 20).unwrap();
        String::from_utf8(bytes).unwrap().contains("Snapshot")
    };
    wait::until_async("the stored result", async || {
        assert!(!task.is_finished());
        is_kept()
    })
    .await;
    task.abort();
}

#[tokio::test]
async fn a_newer_run_of_a_source_waits_for_the_older_one() {
    let (address, mut streams) = listen().await;
    let mut agent = Agent::start(&disk(), &[address]);
    let (mut stream, _, _) = welcome(&mut streams).await;
    stream.send_start(1).await;
    let (_, older) = agent.begins().await;
    let (newer, source) = (run(2).0.to_vec(), order(1).source.0.to_vec());
    stream
        .send_message(Message::Start(StartRun { run: newer, source, period: 8, attempt: 1, cause: 1, fence: 2 }))
        .await;
    within(older.stop().wait_for(|stop| *stop)).await.unwrap();
    assert!(agent.begun.try_recv().is_err());
    older.end(RunEnd::CalledOff);
    assert_eq!(agent.begins().await.0.run, run(2));
    let AgentMessage::Ended(ended) = stream.receive_non_heartbeat().await else { panic!("no end") };
    assert_eq!(ended.run, run(1).0.to_vec());
}

#[tokio::test]
async fn result_rejected_by_the_cluster_becomes_a_failure() {
    let (address, mut streams) = listen().await;
    let mut agent = Agent::start(&disk(), &[address]);
    let (mut stream, _, _) = welcome(&mut streams).await;
    stream.send_start(1).await;
    let (_, handle) = agent.begins().await;
    handle.end(RunEnd::Snapshot(SnapshotId([5; 16])));
    stream.receive_non_heartbeat().await;
    let refused = EndRefused { run: run(1).0.to_vec(), code: "missing".into(), ..EndRefused::default() };
    stream.send_message(Message::EndRefused(refused.clone())).await;
    let AgentMessage::Ended(ended) = stream.receive_non_heartbeat().await else { panic!("no end") };
    assert_eq!(ended.outcome, Some(Outcome::Failed(71)));
    stream.send_message(Message::EndRefused(EndRefused { is_over: true, ..refused })).await;
    drop(stream);
    let (_, _, held) = welcome(&mut streams).await;
    assert_eq!(held, 0, "it is forgotten");
}

#[tokio::test]
async fn agent_follows_a_redirect_to_the_leader() {
    let (first, mut of_first) = listen().await;
    let (second, mut of_second) = listen().await;
    let _agent = Agent::start(&disk(), &[first]);
    let opened = within(of_first.recv()).await.unwrap();
    let failure = Failure { code: "not-leader".into(), leader: second.to_string(), ..Failure::default() };
    opened.send_message(Message::Failure(failure)).await;
    welcome(&mut of_second).await;
}

#[tokio::test]
async fn restarted_agent_reports_its_run_as_lost() {
    let (address, mut streams) = listen().await;
    let disk = disk();
    let mut agent = Agent::start(&disk, &[address]);
    let (stream, _, _) = welcome(&mut streams).await;
    stream.send_start(1).await;
    let (_, _handle) = agent.begins().await;
    agent.task.abort();
    drop(within(agent.task).await);
    let mut agent = Agent::start(&disk, &[address]);
    let (mut stream, boot, held) = welcome(&mut streams).await;
    assert_eq!((boot, held), (2, 1));
    let AgentMessage::Ended(ended) = stream.receive_non_heartbeat().await else { panic!("no end") };
    assert_eq!(ended.outcome, Some(Outcome::Failed(74)));
    stream.send_start(1).await;
    let AgentMessage::Ended(_) = stream.receive_non_heartbeat().await else { panic!("no end") };
    assert!(agent.begun.try_recv().is_err());
}
