//! Tests of the enrolment, re-enrolment and refusal of agents, depots and operators.

use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use strongroom_coordinator::daemon::ceremony::operator_folder;
use strongroom_coordinator::daemon::{Home, home};
use strongroom_core::error::Code;
use strongroom_host::dial::{connect, dial, dial_through};
use strongroom_host::enrol::{Enrolling, EnrollingParty, enrol};
use strongroom_host::renewal::renewed;
use strongroom_host::transport::ENROLMENT_ALPN;
use strongroom_host::{HostError, Transport};
use strongroom_platform::tls::{
    HotIdentity, Identity, JoinToken, PendingIdentity, PinnedVerifier, Role, SpiffeId, enrolment_client_config,
};
use strongroom_proto::client::Dial as _;
use strongroom_proto::common::v1::Failure;
use strongroom_proto::enrolment::v1::enrol_request::Joins;
use strongroom_proto::enrolment::v1::enrolment_client::EnrolmentClient;
use strongroom_proto::enrolment::v1::renewal_client::RenewalClient;
use strongroom_proto::enrolment::v1::{
    Bearer, EnrolRequest, JoiningAgent, JoiningMember, RenewRequest, certificate_reply,
};
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::operators_client::OperatorsClient;
use strongroom_proto::operators::v1::{
    AddOperator, GetCountsRequest, RemoveOperator, RevokeToken, StatusRequest, get_counts_reply,
};

use super::{Cluster, RENEWAL_DUE, until};

/// Time after which agent certificates are due for renewal but have not expired. They last twice as long as member and
/// operator certificates.
const AGENT_RENEWAL_DUE: Duration = Duration::from_hours(16);

fn agent(name: &str) -> EnrollingParty {
    EnrollingParty::Agent { name: name.to_owned() }
}

impl Cluster {
    async fn enrol(&self, folder: &str, token: &str, newcomer: EnrollingParty) -> Result<Identity, HostError> {
        let token = JoinToken::from_text(token).unwrap();
        let enrolling = Enrolling { token, endpoints: vec![self.address.clone()], newcomer };
        enrol(&self.path(folder), enrolling, &self.machine()).await
    }

    async fn add_operator(&self, name: &str, subject: &str) {
        let roles = vec!["operator".to_owned()];
        let add = AddOperator { name: name.into(), identity: subject.into(), roles };
        self.ask(Command::AddOperator(add)).await;
    }

    /// Returns the numbers of open client sessions and of audit events.
    async fn counts(&self) -> (u64, u64) {
        let (_, operator) = self.operator();
        let channel = operator.dial(&self.address).await.unwrap();
        let reply = OperatorsClient::new(channel).get_counts(GetCountsRequest {}).await.unwrap().into_inner();
        let Some(get_counts_reply::Result::Counts(counts)) = reply.result else { panic!("{reply:?}") };
        let count = |name: &str| counts.counts.iter().find(|it| it.name == name).map(|it| it.value).unwrap();
        (count("client_sessions"), count("audit_events"))
    }

    /// Whether the identity in `folder` may read the cluster's status.
    async fn can_read_status(&self, folder: &str) -> bool {
        let home = Home::open(&self.path(folder)).unwrap();
        let own = Arc::new(HotIdentity::new(home.identity("").unwrap()));
        let transport = Transport::new(own, home.roots("").unwrap(), self.clock());
        let Ok(channel) = transport.dial(&self.address).await else { return false };
        let status = OperatorsClient::new(channel).status(StatusRequest {}).await;
        status.is_ok_and(|status| !status.into_inner().members.is_empty())
    }

    /// Whether the identity in `folder` can renew its certificate.
    async fn renews(&self, folder: &str) -> bool {
        let home = Home::open(&self.path(folder)).unwrap();
        let own = Arc::new(HotIdentity::new(home.identity("").unwrap()));
        let pending = own.current().renewal().unwrap();
        let transport = Transport::new(own, home.roots("").unwrap(), self.clock());
        let Ok(channel) = dial(&self.address, transport.to_renewal().unwrap()).await else { return false };
        let request = RenewRequest { request: pending.request().as_der().to_vec() };
        let Ok(reply) = RenewalClient::new(channel).renew(request).await else { return false };
        matches!(reply.into_inner().result, Some(certificate_reply::Result::Chain(_)))
    }

    /// Sends a raw enrolment request, without the checks of the real client.
    async fn enrol_raw(&self, token: &str, request: &PendingIdentity, joins: Joins) -> Result<Vec<u8>, Failure> {
        let token = JoinToken::from_text(token).unwrap();
        let pinned = Arc::new(PinnedVerifier::new(token.pin()));
        let tls = enrolment_client_config(pinned, self.clock(), &[ENROLMENT_ALPN]).unwrap();
        let tls: Arc<ClientConfig> = Arc::new(tls);
        let channel = dial_through(&self.address, move |to| connect(to, Arc::clone(&tls))).await.unwrap();
        let bearer = Bearer { token: token.id().0.to_vec(), secret: token.secret().to_vec() };
        let request = request.request().as_der().to_vec();
        let asked = EnrolRequest { bearer: Some(bearer), request, joins: Some(joins) };
        match EnrolmentClient::new(channel).enrol(asked).await.unwrap().into_inner().result.unwrap() {
            certificate_reply::Result::Chain(chain) => Ok(chain.leaf),
            certificate_reply::Result::Failure(failure) => Err(failure),
        }
    }
}

fn name(role: Role, number: u8) -> SpiffeId {
    format!("spiffe://acme.example/here/{role}/{}", hex::encode([number; 16])).parse().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn agents_and_depots_enrol_under_unique_names() {
    let cluster = Cluster::new().await;
    let token = cluster.token_for("agent", "", "").await;
    let first = cluster.enrol("a1", &token, agent("web-1")).await.unwrap();
    assert_eq!(first.id().role, Role::Agent);
    let again = cluster.enrol("a1", &token, agent("web-1")).await.unwrap_err();
    assert_eq!(again.code(), Code::IdentityExists);
    let token = cluster.token_for("agent", "", "").await;
    let twin = cluster.enrol("a2", &token, agent("web-1")).await.unwrap_err();
    assert!(matches!(&twin, HostError::Refused(failure) if failure.code == "exists"), "{twin:?}");
    let depot = EnrollingParty::Depot {
        name: "vault-1".into(),
        address: "vault-1.acme.example:7500".into(),
        capacity_bytes: 1 << 40,
        key: vec![7; 32],
    };
    let mismatched = cluster.enrol("d1", &token, depot.clone()).await.unwrap_err();
    assert!(matches!(&mismatched, HostError::Refused(failure) if failure.code == "token-mismatch"));
    let token = cluster.token_for("depot", "vault-1", "").await;
    assert_eq!(cluster.enrol("d1", &token, depot).await.unwrap().id().role, Role::Depot);
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_a_reinstalled_host_keeps_its_identity_and_its_old_certificate_is_denied() {
    let cluster = Cluster::new().await;
    let token = cluster.token_for("agent", "", "").await;
    let first = cluster.enrol("a1", &token, agent("web-1")).await.unwrap();
    let token = cluster.token_for("agent", "web-1", &first.id().to_string()).await;
    let second = cluster.enrol("a1-anew", &token, agent("web-1")).await.unwrap();
    assert_eq!(second.id(), first.id());
    cluster.set_ahead(AGENT_RENEWAL_DUE);
    until(async || cluster.renews("a1-anew").await.then_some(())).await;
    // TLS handshakes start to reject a denied certificate within seconds. Until then the handshake succeeds, but the
    // cluster refuses the renewal request.
    assert!(!cluster.renews("a1").await);
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_same_key_and_identity_may_retry_with_a_spent_token() {
    let cluster = Cluster::new().await;
    let token = cluster.token_for("agent", "", "").await;
    let joins = |number: u8| Joins::Agent(JoiningAgent { agent: vec![number; 16], name: format!("web-{number}") });
    let pending = PendingIdentity::new(name(Role::Agent, 1)).unwrap();
    let first = cluster.enrol_raw(&token, &pending, joins(1)).await.unwrap();
    // Enrol again with the same key but a newly signed certificate request, as a restarted process would.
    let resumed = PendingIdentity::resume(name(Role::Agent, 1), &pending.key_pem()).unwrap();
    let second = cluster.enrol_raw(&token, &resumed, joins(1)).await.unwrap();
    assert_ne!(first, second);
    let thief = PendingIdentity::new(name(Role::Agent, 1)).unwrap();
    assert_eq!(cluster.enrol_raw(&token, &thief, joins(1)).await.unwrap_err().code, "token-closed");
    let other = PendingIdentity::resume(name(Role::Agent, 2), &pending.key_pem()).unwrap();
    assert_eq!(cluster.enrol_raw(&token, &other, joins(2)).await.unwrap_err().code, "token-closed");
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_token_cannot_take_over_a_live_member() {
    let cluster = Cluster::new().await;
    let token = cluster.token().await;
    let member = cluster.status().await.unwrap().members.first().unwrap().member.clone();
    let victim = Home::open(&cluster.path("m1")).unwrap().identity(home::OWN).unwrap().id().clone();
    let pending = PendingIdentity::new(victim).unwrap();
    let address = "attacker.example:1".to_owned();
    let joins = JoiningMember {
        member,
        name: "m9".into(),
        peer_address: address.clone(),
        api_address: address,
        feature_level: 0,
    };
    let refused = cluster.enrol_raw(&token, &pending, Joins::Member(joins)).await.unwrap_err();
    assert_eq!(refused.code, "exists");
    let status = cluster.status().await.unwrap();
    assert!(status.members.iter().all(|member| !member.api_address.contains("attacker")), "{status:?}");
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_below_the_enabled_feature_level_does_not_join() {
    let cluster = Cluster::new().await;
    let contract = br#"{"rpo_s": 3600, "rto_s": 3600, "retention": {"daily": 1}, "jurisdictions": ["DE"], "copies": 1,
        "regions": 1, "cadence": {"every": {"minutes": 60}}, "tags": ["nightly"]}"#;
    assert_eq!(cluster.status().await.unwrap().feature_level, 0);
    // This request enables feature level 1, even though it then fails because the source does not exist.
    let set = strongroom_proto::operators::v1::SetContract { source: vec![1; 16], contract: contract.to_vec() };
    let mut client =
        strongroom_proto::client::Client::new(cluster.operator().1, vec![cluster.address.clone()], [7; 16]);
    client.execute(Command::SetContract(set), super::TIMEOUT).await.unwrap_err();
    assert_eq!(cluster.status().await.unwrap().feature_level, 1);
    let pending = PendingIdentity::new(name(Role::Coordinator, 9)).unwrap();
    let joins = Joins::Member(JoiningMember { member: "09".repeat(8), ..JoiningMember::default() });
    assert_eq!(cluster.enrol_raw(&cluster.token().await, &pending, joins).await.unwrap_err().code, "member-too-old");
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revoked_token_is_refused_before_anything_is_committed() {
    let cluster = Cluster::new().await;
    let token = cluster.token_for("agent", "", "").await;
    let id = JoinToken::from_text(&token).unwrap().id().0.to_vec();
    cluster.ask(Command::RevokeToken(RevokeToken { token: id })).await;
    let before = cluster.counts().await;
    let refused = cluster.enrol("a1", &token, agent("web-1")).await.unwrap_err();
    assert!(matches!(&refused, HostError::Refused(failure) if failure.code == "token-closed"), "{refused:?}");
    for number in 0..20 {
        let pending = PendingIdentity::new(name(Role::Agent, number)).unwrap();
        let joins = Joins::Agent(JoiningAgent { agent: vec![number; 16], name: format!("web-{number}") });
        assert_eq!(cluster.enrol_raw(&token, &pending, joins).await.unwrap_err().code, "token-closed");
    }
    // Allow a small increase in both counts, because the cluster itself may open a session and sign its audit log
    // meanwhile.
    let after = cluster.counts().await;
    let is_calm = after.0 < before.0 + 10 && after.1 < before.1 + 10;
    assert!(is_calm, "a revoked token opened sessions or filled the audit log: {before:?}, then {after:?}");
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_registered_operator_enrols_and_re_enrols() {
    let cluster = Cluster::new().await;
    let bob = name(Role::Operator, 2);
    cluster.add_operator("bob", &bob.to_string()).await;
    let token = cluster.token_for("operator", "bob", "").await;
    assert_eq!(*cluster.enrol("bob", &token, EnrollingParty::Operator).await.unwrap().id(), bob);
    assert!(cluster.can_read_status("bob").await);
    let token = cluster.token_for("operator", "bob", "").await;
    cluster.enrol("bob-anew", &token, EnrollingParty::Operator).await.unwrap();
    assert!(cluster.can_read_status("bob-anew").await);
    until(async || (!cluster.can_read_status("bob").await).then_some(())).await;
    // A removed operator cannot renew their certificate.
    cluster.ask(Command::RemoveOperator(RemoveOperator { name: "bob".into() })).await;
    let home = Home::open(&cluster.path("bob-anew")).unwrap();
    let own = Arc::new(HotIdentity::new(home.identity("").unwrap()));
    let transport = Transport::new(own, home.roots("").unwrap(), cluster.clock());
    cluster.set_ahead(RENEWAL_DUE);
    until(async || {
        let refused = renewed(&home, &transport, std::slice::from_ref(&cluster.address), cluster.clock.as_ref()).await;
        refused.unwrap_err().to_string().contains("there is no such Operator").then_some(())
    })
    .await;
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_root_key_gives_access_only_to_a_registered_operator() {
    let cluster = Cluster::new().await;
    let root = std::fs::read_to_string(cluster.path("m1").join(home::ROOT_KEY)).unwrap();
    let ann = Home::open(&cluster.path("m1").join(home::OPERATOR)).unwrap().identity("").unwrap().id().clone();
    operator_folder(&cluster.path("ann"), &root, &ann, &cluster.machine()).unwrap();
    assert!(cluster.can_read_status("ann").await);
    operator_folder(&cluster.path("nobody"), &root, &name(Role::Operator, 9), &cluster.machine()).unwrap();
    assert!(!cluster.can_read_status("nobody").await);
    cluster.end().await;
}
