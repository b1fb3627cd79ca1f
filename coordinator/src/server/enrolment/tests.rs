//! Tests enrolment with a valid token, on members whose issuer can and can't sign.

use std::net::IpAddr;

use strongroom_core::time::WallTime;
use strongroom_platform::clock::SimClock;
use strongroom_platform::rng::{SimEntropy, SystemEntropy};
use strongroom_platform::tls::{Issuer, NamedCertificate, PendingIdentity, Role, RootAuthority, SubjectId};
use strongroom_proto::enrolment::v1::enrol_request::Joins;
use strongroom_proto::enrolment::v1::{CertificateReply, JoiningAgent, certificate_reply};

use super::super::api::tests::installation::{Installation, nobody};
use super::super::certifier::LEFT_FOR_NEWCOMERS_MIN;
use super::super::engine::subject_of;
use super::super::forward::Forwarder;
use super::super::peers::Links;
use super::*;
use crate::member::Answer;
use crate::server::requests::system_request;
use crate::state::base::text::{JurisdictionName, Name};
use crate::state::enrolment::tokens::{Enrolment as Enters, MintToken, TOKEN_LIFE_MS_MAX};
use crate::state::identity::denials::{Denial, Deny};
use crate::state::registry::agents::NewAgent;
use crate::state::registry::places::{PutJurisdiction, PutRegion, PutSite};
use crate::state::{Actor, Command, Request as StateRequest, Sequence};

const NOON: WallTime = WallTime(1_700_000_000_000_000);
const LIFE: std::time::Duration = Role::Issuer.certificate_ttl();
const TOKEN: TokenId = TokenId([3; 8]);
const SECRET: [u8; 32] = [4; 32];

fn name(role: Role, number: u8) -> SpiffeId {
    format!("spiffe://test.example/here/{role}/{}", hex::encode([number; 16])).parse().unwrap()
}

/// A single-member cluster with a site, and a join token for an agent.
struct World {
    it: Installation,
    sequence: u64,
    clock: SimClock,
}

impl World {
    async fn with_token() -> Self {
        let mut world = Self { it: Installation::start().await, sequence: 0, clock: SimClock::starting_at(NOON) };
        let (de, here) = (JurisdictionName::new("DE").unwrap(), Name::new("here").unwrap());
        let codes = [crate::state::base::text::CountryCode::new("DE").unwrap()].into();
        world.done(PutJurisdiction { name: de.clone(), codes }).await;
        world.done(PutRegion { name: here.clone(), jurisdiction: de }).await;
        world.done(PutSite { name: here.clone(), region: here.clone() }).await;
        let now_ms = world.it.engine.inspect(|member| member.machine().stamp().accrued_ms).await.unwrap();
        let terms = TokenTerms {
            role: JoinRole::Agent,
            region: here.clone(),
            site: Some(here),
            name_hint: None,
            renews: None,
            expires_ms: now_ms + TOKEN_LIFE_MS_MAX / 2,
        };
        world.done(MintToken { token: TOKEN, secret_hash: SecretHash(secret_hash(&SECRET)), terms }).await;
        world
    }

    /// Commits a command as the system actor, in the fixture's session.
    async fn done(&mut self, command: impl Into<Command>) {
        self.sequence += 1;
        let session = strongroom_core::id::ClientSession([7; 16]);
        let session = Some((session, Sequence(self.sequence)));
        let request = StateRequest { session, actor: Actor::System, ..system_request(command.into()) };
        let answer = self.it.engine.submit(request).await.unwrap();
        assert!(matches!(answer, Answer::Applied { outcome: Outcome::Done(_), .. }), "{answer:?}");
    }

    async fn token(&self) -> TokenState {
        let row = self.it.engine.inspect(|member| member.machine().rows().get::<Tokens>(&TOKEN)).await;
        row.unwrap().unwrap().unwrap().state
    }

    /// The enrolment service of a member whose issuer certificate was signed `certified_before` ago.
    fn service(&self, certified_before: std::time::Duration) -> EnrolmentService {
        let at = WallTime(NOON.0 - i64::try_from(certified_before.as_micros()).unwrap());
        let root = RootAuthority::found(&"test.example".parse().unwrap(), at, &SimEntropy::from_seed(1)).unwrap();
        let pending = PendingIdentity::new(name(Role::Issuer, 1)).unwrap();
        let request = pending.request().check(pending.id()).unwrap();
        let certificate = root.sign_issuer(&request, at, &SystemEntropy).unwrap();
        let issuer: Issuer = pending.into_issuer(&certificate).unwrap();
        let runtime = tokio::runtime::Handle::current();
        let links = Links::new(self.it.identity.member, nobody(), Arc::clone(&self.it.disk), runtime);
        let own = SpiffeId { subject: SubjectId(subject_of(self.it.identity.member)), ..name(Role::Coordinator, 1) };
        let actor = Actor::Identity(Subject::new(&own.to_string()).unwrap());
        let forwarder = Forwarder::new(self.it.engine.clone(), Arc::new(links), actor, Arc::new(SystemEntropy));
        let clock: Arc<dyn Clock> = Arc::new(self.clock.clone());
        let certifier = Certifier::new(issuer, Arc::new(forwarder), Arc::clone(&clock), Arc::new(SystemEntropy));
        EnrolmentService::new(Arc::new(certifier), clock)
    }
}

/// Agent 5, with a new key.
fn host() -> PendingIdentity {
    PendingIdentity::new(name(Role::Agent, 5)).unwrap()
}

async fn enrol(service: &EnrolmentService, host: &PendingIdentity) -> Result<NamedCertificate, Failure> {
    let SubjectId(number) = host.id().subject;
    let joins = Joins::Agent(JoiningAgent { agent: number.to_vec(), name: "web-1".into() });
    let bearer = Bearer { token: TOKEN.0.to_vec(), secret: SECRET.to_vec() };
    let der = host.request().as_der().to_vec();
    let mut request = Request::new(EnrolRequest { bearer: Some(bearer), request: der, joins: Some(joins) });
    request.extensions_mut().insert(Origin::of(IpAddr::from([10, 0, 0, 1])));
    let CertificateReply { result } = service.enrol(request).await.unwrap().into_inner();
    match result.unwrap() {
        certificate_reply::Result::Chain(chain) => {
            let chain = CertificateChain::from_der(&chain.leaf, &chain.issuer);
            Ok(NamedCertificate::read(chain.leaf()).unwrap())
        }
        certificate_reply::Result::Failure(failure) => Err(failure),
    }
}

/// Whether the failure tells the host to retry on another member.
fn is_retry_elsewhere(result: &Result<NamedCertificate, Failure>) -> bool {
    result.as_ref().is_err_and(|failure| failure.class() == Class::Retry && failure.code == "issuer")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_can_not_sign_spends_no_token() {
    let mut world = World::with_token().await;
    let host = host();
    // One issuer has expired, and the other expires too soon for an enrolment.
    for certified_before in [LIFE * 2, LIFE.checked_sub(LEFT_FOR_NEWCOMERS_MIN / 2).unwrap()] {
        for _ in 0..3 {
            let refused = enrol(&world.service(certified_before), &host).await;
            assert!(is_retry_elsewhere(&refused), "{refused:?}");
        }
    }
    assert_eq!(world.token().await, TokenState::Open);
    let issuer = Subject::new(&name(Role::Issuer, 1).to_string()).unwrap();
    world.done(Deny { denial: Denial::Identity(issuer) }).await;
    let refused = enrol(&world.service(LIFE / 2), &host).await;
    assert!(is_retry_elsewhere(&refused), "no peer would accept its certificates: {refused:?}");
    assert_eq!(world.token().await, TokenState::Open);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_can_sign_takes_the_token_that_another_could_not_use() {
    let world = World::with_token().await;
    let host = host();
    let ended = world.service(LIFE * 2);
    for _ in 0..20 {
        assert!(is_retry_elsewhere(&enrol(&ended, &host).await));
    }
    let certificate = enrol(&world.service(LIFE / 2), &host).await.unwrap();
    assert_eq!(certificate.id, *host.id());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_spent_without_a_certificate_serves_the_same_key_and_is_not_spent_again() {
    let mut world = World::with_token().await;
    let host = host();
    let checked = host.request().check(host.id()).unwrap();
    let subject = Subject::new(&host.id().to_string()).unwrap();
    let agent = strongroom_core::id::AgentId([5; 16]);
    let enrolment = Enters::Agent(NewAgent { agent, name: Name::new("web-1").unwrap(), subject });
    let key = KeyDigest(checked.key_digest());
    // Simulate a member that marked the join token as spent, but stopped before it committed the host's certificate.
    world.done(SpendToken { token: TOKEN, secret_hash: SecretHash(secret_hash(&SECRET)), key, enrolment }).await;
    let service = world.service(LIFE / 2);
    let (first, second) = (enrol(&service, &host).await.unwrap(), enrol(&service, &host).await.unwrap());
    assert_ne!(first.serial, second.serial);
    let TokenState::Spent(spent) = world.token().await else { panic!("the token is not spent") };
    assert_eq!((spent.times, spent.certificates), (1, 2));
    let thief = PendingIdentity::new(host.id().clone()).unwrap();
    assert_eq!(enrol(&service, &thief).await.unwrap_err().code, "token-closed");
}
