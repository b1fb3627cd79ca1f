//! Tests on real sockets of which connections the listeners accept and refuse.

use strongroom_core::time::WallTime;
use strongroom_host::Transport;
use strongroom_host::dial::{connect, dial};
use strongroom_platform::clock::{SimClock, SystemClock};
use strongroom_platform::rng::SystemEntropy;
use strongroom_platform::tls::{
    DenyWatch, HotIdentity, Identity, Issuer, PendingIdentity, Role, RootAuthority, SpiffeId, TrustBundle,
};
use strongroom_proto::operators::v1::StatusRequest;
use strongroom_proto::operators::v1::operators_client::OperatorsClient;
use strongroom_testkit::wait;
use tokio_stream::StreamExt as _;
use tonic::Code;

use super::*;
use crate::daemon::listeners::door;

/// Longer than any step of a test takes.
const LIMIT: Duration = Duration::from_mins(1);

/// A certificate authority that issues the tests' identities.
struct World {
    root: RootAuthority,
    issuer: Issuer,
}

impl World {
    fn new() -> Self {
        let now = SystemClock.wall();
        let root = RootAuthority::found(&"test.example".parse().unwrap(), now, &SystemEntropy).unwrap();
        let pending = PendingIdentity::new(name(Role::Issuer)).unwrap();
        let request = pending.request().check(pending.id()).unwrap();
        let certificate = root.sign_issuer(&request, now, &SystemEntropy).unwrap();
        Self { issuer: pending.into_issuer(&certificate).unwrap(), root }
    }

    fn transport(&self, role: Role) -> Transport {
        let pending = PendingIdentity::new(name(role)).unwrap();
        let request = pending.request().check(pending.id()).unwrap();
        let now = SystemClock.wall();
        let chain = self.issuer.issue(&request, role.certificate_ttl(), now, &SystemEntropy).unwrap();
        let own: Identity = pending.into_identity(chain).unwrap();
        let bundle = TrustBundle::from_pem(&self.root.certificate_pem()).unwrap();
        Transport::new(Arc::new(HotIdentity::new(own)), bundle, Arc::new(SystemClock))
    }

    fn doors(&self) -> ListenerConfigs {
        ListenerConfigs { main: door(&self.transport(Role::Coordinator)).unwrap(), desk: None }
    }
}

fn name(role: Role) -> SpiffeId {
    format!("spiffe://test.example/here/{role}/{:032x}", 7).parse().unwrap()
}

fn open() -> Arc<OpenConnections> {
    Arc::new(OpenConnections::new(Arc::new(SystemClock), Arc::new(DenyWatch::default())))
}

async fn in_time<T>(step: impl Future<Output = T>) -> T {
    tokio::time::timeout(LIMIT, step).await.expect("it takes too long")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_over_the_limit_is_refused_and_can_retry() {
    let world = World::new();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let Arrivals { mut main, mut hosts, .. } = accept(listener, world.doors(), open());
    let agent = world.transport(Role::Agent).to_members().unwrap();
    let (mut here, mut there) = (Vec::new(), Vec::new());
    for _ in 0..16 {
        there.push(in_time(connect(address.clone(), Arc::clone(&agent))).await.unwrap());
        here.push(in_time(hosts.next()).await.unwrap().unwrap());
    }
    // Retry while the `GOAWAY` arrives before the request is sent, which just cancels the request. Only a request in
    // flight fails with the `GOAWAY`'s message.
    let refused = wait::poll_async(LIMIT, async || {
        let channel = in_time(dial(&address, Arc::clone(&agent))).await.unwrap();
        let refused = in_time(OperatorsClient::new(channel).status(StatusRequest {})).await.unwrap_err();
        (refused.code() != Code::Cancelled).then_some(refused)
    });
    let refused = refused.await.expect("every request was cancelled");
    assert_eq!(refused.code(), Code::ResourceExhausted, "{refused:?}");
    let chain = format!("{refused:?}");
    assert!(chain.contains("limit of 16 connections for this certificate"), "{chain}");
    // Other peers can still connect, and so can the agent once one of its connections has closed.
    let operator = world.transport(Role::Operator).to_members().unwrap();
    there.push(in_time(connect(address.clone(), operator)).await.unwrap());
    drop(in_time(main.next()).await.unwrap().unwrap());
    drop(here.pop());
    there.push(in_time(connect(address, agent)).await.unwrap());
    assert_eq!(in_time(hosts.next()).await.unwrap().unwrap().peer.id, name(Role::Agent));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_authenticated_peer_releases_its_handshake_slot() {
    let world = World::new();
    let (main, _nobody_reads) = mpsc::channel(1);
    let (hosts, _nobody_reads_these) = mpsc::channel(1);
    let (renewal, enrolment) = (mpsc::channel(1).0, mpsc::channel(1).0);
    let open = open();
    let dispatcher = Dispatcher {
        doors: world.doors(),
        open: Arc::clone(&open),
        strangers: Arc::default(),
        waiting: Semaphore::new(1),
        main,
        hosts,
        renewal,
        enrolment,
    };
    let dispatcher = Arc::new(dispatcher);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let agent = world.transport(Role::Agent).to_members().unwrap();
    let mut there = Vec::new();
    for number in 1..=4 {
        let coming = tokio::spawn(connect(address.clone(), Arc::clone(&agent)));
        let (stream, from) = in_time(listener.accept()).await.unwrap();
        let welcomed = Arc::clone(&dispatcher).handle_connection(stream, Origin::of(from.ip()));
        // Wait less than `DELIVERY_TIMEOUT`, so that the test fails if the handshake has to wait for a queued
        // connection to time out.
        tokio::time::timeout(DELIVERY_TIMEOUT / 2, welcomed).await.expect("the handshake must not wait for delivery");
        there.push(in_time(coming).await.unwrap().unwrap());
        assert_eq!(open.count(), number);
    }
}

#[test]
fn accept_backs_off_on_descriptor_exhaustion_but_not_on_a_bad_connection() {
    let clock = SimClock::starting_at(WallTime(0));
    let mut exhaustion = Exhaustion::default();
    let aborted = io::Error::from(io::ErrorKind::ConnectionAborted);
    assert_eq!(exhaustion.after(&aborted, &clock), None);
    let none_left = io::Error::from_raw_os_error(rustix::io::Errno::MFILE.raw_os_error());
    let lengths: Vec<_> = (0..8).filter_map(|_| exhaustion.after(&none_left, &clock)).collect();
    let millis: Vec<_> = lengths.iter().map(Duration::as_millis).collect();
    assert_eq!(millis, [25, 50, 100, 200, 400, 800, 800, 800]);
    exhaustion.reset();
    clock.advance(Duration::from_millis(10));
    assert_eq!(exhaustion.after(&none_left, &clock), Some(Duration::from_millis(35)), "spread by the clock");
}
