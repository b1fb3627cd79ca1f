//! Tests that a member whose issuer expires can renew its certificate through another member. The clock is simulated.

use std::collections::BTreeMap;

use strongroom_core::time::WallTime;
use strongroom_platform::clock::SimClock;
use strongroom_platform::disk::{Disk, SimDisk};
use strongroom_platform::rng::SimEntropy;
use strongroom_platform::tls::authority::ISSUER_TTL;
use strongroom_platform::tls::{
    HotIdentity, Issuer, NamedCertificate, Role, RootAuthority, SpiffeId, SubjectId, TrustBundle,
};
use tempfile::TempDir;

use super::*;
use crate::daemon::listeners;
use crate::id::MemberId;
use crate::member::{Answer, Member, MemberConfig, MemberOrigin};
use crate::server::certifier::note_of;
use crate::server::engine::subject_of;
use crate::server::forward::Forwarder;
use crate::server::{IssuanceSettings, NetworkSettings, Running, Settings, run_with};
use crate::state::base::text::{Address, JurisdictionName, Name, Subject};
use crate::state::cluster::session::OpenSession;
use crate::state::enrolment::issuance::IssuanceBasis;
use crate::state::registry::members::{MemberDetails, PutMember};
use crate::state::registry::places::{PutJurisdiction, PutRegion};
use crate::state::{Actor, Command, Decision, Outcome, Request, Sequence, Stamp};

const NOON: WallTime = WallTime(1_700_000_000_000_000);
const SESSION: strongroom_core::id::ClientSession = strongroom_core::id::ClientSession([7; 16]);

/// Returns the time `days` days after the issuers created at the start of the test expire.
fn after_expiry(days: i64) -> WallTime {
    WallTime(NOON.0 + i64::try_from(ISSUER_TTL.as_micros()).unwrap() + days * 86_400_000_000)
}

fn name(role: Role, subject: [u8; 16]) -> SpiffeId {
    let (trust_domain, region) = ("acme.example".parse().unwrap(), "here".parse().unwrap());
    SpiffeId { trust_domain, region, role, subject: SubjectId(subject) }
}

fn issuer(root: &RootAuthority, subject: [u8; 16], at: WallTime) -> Issuer {
    let pending = PendingIdentity::new(name(Role::Issuer, subject)).unwrap();
    let request = pending.request().check(pending.id()).unwrap();
    let certificate = root.sign_issuer(&request, at, &SimEntropy::from_seed(at.0.unsigned_abs())).unwrap();
    pending.into_issuer(&certificate).unwrap()
}

fn leaf(issuer: &Issuer, subject: [u8; 16], at: WallTime) -> Identity {
    let pending = PendingIdentity::new(name(Role::Coordinator, subject)).unwrap();
    let request = pending.request().check(pending.id()).unwrap();
    let entropy = SimEntropy::from_seed(u64::from(subject[15]));
    let chain = issuer.issue(&request, Role::Coordinator.certificate_ttl(), at, &entropy).unwrap();
    pending.into_identity(chain).unwrap()
}

/// Returns a member identity issued at `at`.
pub(in crate::daemon) fn identity_of(at: WallTime) -> Identity {
    let root = RootAuthority::found(&"acme.example".parse().unwrap(), at, &SimEntropy::from_seed(1)).unwrap();
    leaf(&issuer(&root, [1; 16], at), [2; 16], at)
}

/// Returns the id of the issuer that signed `identity`.
fn signer(identity: &Identity) -> SpiffeId {
    NamedCertificate::read(identity.chain().issuer()).unwrap().id
}

/// A running member with a valid issuer, and the directory of a second member.
struct World {
    clock: SimClock,
    root: RootAuthority,
    running: Running,
    first: MemberId,
    folder: TempDir,
}

impl World {
    async fn at(now: WallTime) -> Self {
        let clock = SimClock::starting_at(now);
        let root = RootAuthority::found(&"acme.example".parse().unwrap(), NOON, &SimEntropy::from_seed(1)).unwrap();
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(5));
        Member::create(&disk, MemberOrigin::Group, &MemberConfig::LAN, &SimEntropy::from_seed(3)).unwrap();
        let member = Member::open(&disk, MemberConfig::LAN, &SimEntropy::from_seed(4)).unwrap();
        let first = member.identity().member;
        let issuer = issuer(&root, subject_of(first), WallTime(now.0 - 1_000_000));
        let own = leaf(&issuer, subject_of(first), now);
        let actor = Actor::Identity(Subject::new(&own.id().to_string()).unwrap());
        let transport = transport(&root, own, &clock);
        let settings = Settings {
            tick: Duration::from_millis(2),
            disk,
            clock: Arc::new(clock.clone()),
            server: listeners::door(&transport).unwrap(),
            client: transport.to_members().unwrap(),
            listener: tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap(),
            known: BTreeMap::new(),
        };
        let entropy = Arc::new(SimEntropy::from_seed(9));
        let served = IssuanceSettings { doors: listeners::desk_doors(&transport).unwrap(), issuer, actor, entropy };
        let running =
            run_with(member, settings, NetworkSettings { desk: Some(served), ..NetworkSettings::default() }).unwrap();
        let mut standing = running.engine().watch();
        while standing.borrow_and_update().role != crate::raft::Role::Leader {
            clock.advance(Duration::from_millis(50));
            running.engine().wake().unwrap();
            drop(tokio::time::timeout(Duration::from_millis(1), standing.changed()).await);
        }
        Self { clock, root, running, first, folder: TempDir::new().unwrap() }
    }

    async fn done(&self, sequence: u64, command: impl Into<Command>) {
        let request = Request {
            session: (sequence > 0).then_some((SESSION, Sequence(sequence))),
            acknowledged_below: Sequence(sequence),
            actor: Actor::System,
            decision: Decision::default(),
            stamp: Stamp::default(),
            command: command.into(),
        };
        let answer = self.running.engine().submit(request).await.unwrap();
        assert!(matches!(answer, Answer::Applied { outcome: Outcome::Done(_), .. }), "{answer:?}");
    }

    /// Creates the certificate renewal task of the second member, whose issuer is `own`, and records `identity` in the
    /// cluster. The task knows the first member's address only if `is_known` is set.
    async fn second(&self, own: Issuer, identity: Identity, is_known: bool) -> Renewal {
        let second = MemberId::from_number(2).unwrap();
        self.done(0, OpenSession { session: SESSION }).await;
        let (germany, here) = (JurisdictionName::new("DE").unwrap(), Name::new("here").unwrap());
        let codes = [crate::state::base::text::CountryCode::new("DE").unwrap()].into();
        self.done(1, PutJurisdiction { name: germany.clone(), codes }).await;
        self.done(2, PutRegion { name: here.clone(), jurisdiction: germany }).await;
        let address = Address::new("m2:7000").unwrap();
        let (peer_address, api_address) = (address.clone(), address);
        let details = MemberDetails { name: Name::new("m2").unwrap(), region: here, peer_address, api_address };
        self.done(3, PutMember { member: self.first, details: details.clone() }).await;
        self.done(4, PutMember { member: second, details }).await;
        self.done(5, note_of(identity.chain(), IssuanceBasis::Founding).unwrap()).await;

        let transport = Arc::new(transport(&self.root, identity, &self.clock));
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(6));
        let links = Links::new(second, transport.to_members().unwrap(), disk, tokio::runtime::Handle::current());
        let links = Arc::new(links);
        if is_known {
            links.know(&BTreeMap::from([(self.first, self.running.address().to_string())]));
        }
        let entropy = Arc::new(SimEntropy::from_seed(21));
        let actor = Actor::Identity(Subject::new(&transport.own.current().id().to_string()).unwrap());
        let clock: Arc<dyn Clock> = Arc::new(self.clock.clone());
        let engine = self.running.engine().clone();
        let forwarder = Forwarder::new(engine, Arc::clone(&links), actor, Arc::<SimEntropy>::clone(&entropy));
        let certifier = Certifier::new(own, Arc::new(forwarder), Arc::clone(&clock), entropy);
        let home = Home::create(&self.folder.path().join("m2")).unwrap();
        Renewal { home, transport, certifier: Some(Arc::new(certifier)), links, clock }
    }
}

fn transport(root: &RootAuthority, own: Identity, clock: &SimClock) -> Transport {
    let bundle = TrustBundle::from_pem(&root.certificate_pem()).unwrap();
    Transport::new(Arc::new(HotIdentity::new(own)), bundle, Arc::new(clock.clone()))
}

fn second() -> [u8; 16] {
    subject_of(MemberId::from_number(2).unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_with_expired_issuer_renews_through_another() {
    let world = World::at(after_expiry(1)).await;
    let ended = issuer(&world.root, second(), NOON);
    let identity = leaf(&ended, second(), WallTime(after_expiry(0).0 - 3_600_000_000));
    assert!(
        !identity.certificate().validity.holds_at(after_expiry(1)),
        "the certificate should be over, and in its grace"
    );
    let renewal = world.second(ended, identity, true).await;
    renewal.renew().await.unwrap();
    let renewed = renewal.transport.own.current();
    assert_eq!(signer(&renewed), name(Role::Issuer, subject_of(world.first)));
    assert_eq!(renewed.standing(world.clock.wall()), CertificateStatus::Fresh);
    assert_eq!(signer(&renewal.home.identity(home::OWN).unwrap()).subject.0, subject_of(world.first));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_with_expiring_issuer_tries_another_before_signing_itself() {
    let now = WallTime(after_expiry(0).0 - 3_600_000_000);
    for is_known in [true, false] {
        let world = World::at(now).await;
        let ending = issuer(&world.root, second(), NOON);
        let identity = leaf(&ending, second(), WallTime(after_expiry(-1).0));
        let renewal = world.second(ending, identity, is_known).await;
        renewal.renew().await.unwrap();
        let renewed = renewal.transport.own.current();
        let expected = if is_known { subject_of(world.first) } else { second() };
        assert_eq!(signer(&renewed), name(Role::Issuer, expected));
        assert!(renewed.certificate().validity.holds_at(world.clock.wall()));
    }
}
