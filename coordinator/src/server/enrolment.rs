//! The enrolment service, which gives a host or operator a certificate in exchange for a single-use join token.
//!
//! The order of the steps matters:
//!
//! 1. The token's secret and validity are checked before anything is proposed to Raft. So unauthenticated peers can't
//!    fill the Raft log, or use up the client sessions with which the cluster deduplicates requests.
//! 2. The certificate request is checked against the identity that the token grants.
//! 3. The certificate is signed. If this member's issuer can't sign, the token is still usable on another member.
//! 4. One Raft log entry marks the token as spent. So if several enrolments use the same token, exactly one succeeds.
//! 5. The certificate is committed to the state with a reference to the token, and returned.
//!
//! A host that got no response retries with the same public key, on any member. The state records who spent the token.
//! A member that sees this record recognises the retry, and does not spend the token again.
//!
//! An unauthenticated peer only learns that it was refused, and its attempts are rate-limited by address.

mod joining;
mod rate_limit;

use std::sync::Arc;
use strongroom_core::features::FeatureLevel;
use strongroom_proto::enrolment::v1::enrol_request::Joins;

use rate_limit::RateLimiter;
use strongroom_core::id::TokenId;
use strongroom_platform::clock::Clock;
use strongroom_platform::tls::token::secret_hash;
use strongroom_platform::tls::{CertificateChain, CertificateRequest, SpiffeId};
use strongroom_platform::transport::Origin;
use strongroom_proto::common::v1::{Class, Failure};
use strongroom_proto::enrolment::v1::enrolment_server::Enrolment;
use strongroom_proto::enrolment::v1::{
    Bearer, CertificateReply, DescribeReply, DescribeRequest, Description, EnrolRequest, KnownMember, describe_reply,
};
use tonic::{Request, Response, Status};

use super::certifier::{Certifier, PATIENCE};
use super::engine::EngineError;
use super::renewal::{failure, failure_of, forward_failure, refused, reply};
use crate::id::MemberId;
use crate::member::Member;
use crate::raft::Role as RaftRole;
use crate::state::base::text::Subject;
use crate::state::enrolment::issuance::IssuanceBasis;
use crate::state::enrolment::tokens::{
    JoinRole, KeyDigest, SecretHash, SpendToken, Spent, TokenRow, TokenState, TokenTerms, Tokens, unanswerable,
    worthless,
};
use crate::state::{Outcome, Refusal, Rows, Unreadable, query};

/// The gRPC enrolment service.
pub struct EnrolmentService {
    certifier: Arc<Certifier>,
    clock: Arc<dyn Clock>,
    tries: RateLimiter,
}

/// A token that was presented with the correct secret and is still valid.
struct VerifiedToken {
    token: TokenId,
    hash: SecretHash,
    terms: TokenTerms,
    state: TokenState,
    /// The identity that the token's bearer will get, if it is already determined.
    identity: Option<Subject>,
}

/// A join token as stored in the coordinator's state, with its validity and the identity that it grants.
struct TokenLookup {
    row: TokenRow,
    identity: Option<Subject>,
    /// Why the token is no longer valid.
    worthless: Option<Refusal>,
}

impl EnrolmentService {
    /// Creates the service, which signs with this member's issuer.
    pub fn new(certifier: Arc<Certifier>, clock: Arc<dyn Clock>) -> Self {
        Self { certifier, clock, tries: RateLimiter::default() }
    }

    /// Verifies a bearer's token. An address with too many refusals is blocked for a while.
    async fn bearer(&self, bearer: Option<&Bearer>, from: Origin) -> Result<VerifiedToken, Failure> {
        let now = self.clock.monotonic();
        if !self.tries.may_try(from, now) {
            let what = "too many rejected enrolment attempts from this address";
            return Err(failure(Class::Retry, "tries", what, "Wait a minute, then retry."));
        }
        let verified = self.verify_bearer(bearer).await;
        // A transient failure is not the caller's fault, and does not count towards the address's rate limit.
        if verified.as_ref().is_err_and(|failure| failure.class() == Class::Rejected || failure.code == "token") {
            self.tries.count(from, now);
        }
        verified
    }

    async fn verify_bearer(&self, bearer: Option<&Bearer>) -> Result<VerifiedToken, Failure> {
        let bearer = bearer.ok_or_else(|| refused("malformed", "the join token is missing"))?;
        let token = bearer.token.as_slice().try_into().map(TokenId);
        let token = token.map_err(|_| refused("malformed", "a token id must be 8 bytes"))?;
        let secret: [u8; 32] = bearer
            .secret
            .as_slice()
            .try_into()
            .map_err(|_| refused("malformed", "a token's secret must be 32 bytes"))?;
        let TokenLookup { row, identity, worthless } = self.known(token).await?;
        let hash = SecretHash(secret_hash(&secret));
        // Hash both values again, because `blake3::Hash` compares in constant time.
        if blake3::hash(&hash.0) != blake3::hash(&row.secret_hash.0) {
            return Err(refused("token", "unknown join token"));
        }
        match worthless {
            Some(refusal) => Err(refused(refusal.code(), &refusal.to_string())),
            None => Ok(VerifiedToken { token, hash, terms: row.terms, state: row.state, identity }),
        }
    }

    /// Looks up a token. The leader uses a linearisable read. Any other member reads its local state, which may not
    /// have the token yet.
    async fn known(&self, token: TokenId) -> Result<TokenLookup, Failure> {
        let engine = self.certifier.forwarder().engine();
        let again = |error: EngineError| failure(Class::Retry, "busy", &error.to_string(), "Retry the request.");
        let now_ms = engine.inspect(|member| member.machine().stamp().accrued_ms).await.map_err(again)?;
        let is_leader = engine.standing().role == RaftRole::Leader;
        let found = if is_leader {
            match engine.read(move |rows| look_up_token(rows, token, now_ms)).await.map_err(again)? {
                Ok(found) => found,
                Err(_) => {
                    return Err(failure(
                        Class::Retry,
                        "no-leader",
                        "this member is no longer the leader",
                        "Retry the request.",
                    ));
                }
            }
        } else {
            engine.inspect(move |member| look_up_token(member.machine().rows(), token, now_ms)).await.map_err(again)?
        };
        match found {
            Ok(Some(known)) => Ok(known),
            Ok(None) => {
                let class = if is_leader { Class::Rejected } else { Class::Retry };
                Err(failure(class, "token", "unknown join token", "Retry, or request a new token."))
            }
            Err(error) => Err(failure(Class::Retry, "unreadable", &error.to_string(), "Retry on another member.")),
        }
    }

    async fn describe_to(&self, request: &DescribeRequest, from: Origin) -> Result<Description, Failure> {
        let verified = self.bearer(request.bearer.as_ref(), from).await?;
        let engine = self.certifier.forwarder().engine();
        let known = engine.inspect(|member| (*member.identity(), known_members(member), member.is_wan())).await;
        let again = |error: EngineError| failure(Class::Retry, "busy", &error.to_string(), "Retry the request.");
        let (identity, members, is_wan) = known.map_err(again)?;
        let text = |word: Option<String>| word.unwrap_or_default();
        Ok(Description {
            cluster: identity.cluster.0.to_vec(),
            epoch: identity.epoch.0,
            founder: identity.founder.to_string(),
            trust_domain: self.certifier.trust_domain().to_string(),
            region: verified.terms.region.to_string(),
            members,
            is_wan,
            role: joining::role_word(verified.terms.role).to_owned(),
            name: text(verified.terms.name_hint.map(|name| name.to_string())),
            identity: text(verified.identity.map(|subject| subject.to_string())),
        })
    }

    /// Counts a refused enrolment towards the rate limit of the address `from`, and converts the refusal into a
    /// `Failure`.
    fn count_refusal(&self, refusal: Refusal, from: Origin) -> Failure {
        self.tries.count(from, self.clock.monotonic());
        refused(refusal.code(), &refusal.to_string())
    }

    async fn enrol_bearer(&self, request: EnrolRequest, from: Origin) -> Result<CertificateChain, Failure> {
        let verified = self.bearer(request.bearer.as_ref(), from).await?;
        let joins =
            request.joins.ok_or_else(|| refused("malformed", "the request does not specify what is joining"))?;
        if let Joins::Member(member) = &joins {
            super::features::admit(self.certifier.forwarder().engine(), FeatureLevel(member.feature_level)).await?;
        }
        if let Joins::Depot(depot) = &joins {
            super::features::admit_depot(self.certifier.forwarder().engine(), FeatureLevel(depot.feature_level))
                .await?;
        }
        let name = joining::name_of(&joins, &verified, self.certifier.trust_domain())?;
        let enrolment = joining::enrolment_of(joins, &verified, &name)?;
        let checked = CertificateRequest::from_der(&request.request).check(&name);
        let checked = checked.map_err(|error| refused("malformed", &error.to_string()))?;
        let key = KeyDigest(checked.key_digest());
        let spend = SpendToken { token: verified.token, secret_hash: verified.hash, key, enrolment };
        // Don't propose a command that would be refused: it would stay in the log and the audit log forever.
        if let TokenState::Spent(spent) = verified.state
            && let Some(refusal) = self.unanswerable(spent, &spend, &name).await?
        {
            return Err(self.count_refusal(refusal, from));
        }
        let signed = self.certifier.sign_for_newcomer(&checked).await.map_err(|error| failure_of(&error))?;
        if verified.state == TokenState::Open {
            let outcome = self.certifier.forwarder().ask_plain(spend.into(), PATIENCE).await;
            match outcome.map_err(forward_failure)? {
                Outcome::Done(_) => {}
                // The leader accepts enrolments only from voters. This member has just joined the cluster, and is still
                // a learner.
                Outcome::Rejected(Refusal::Forbidden) => {
                    return Err(failure(
                        Class::Retry,
                        "forbidden",
                        "this member has no vote yet",
                        "Try another member.",
                    ));
                }
                Outcome::Rejected(refusal) => return Err(self.count_refusal(refusal, from)),
            }
        }
        let ground = IssuanceBasis::Token { token: verified.token, key };
        self.certifier.give(signed, ground).await.map_err(|error| failure_of(&error))
    }

    /// Checks, against this member's local state, whether the caller may get another certificate with a join token that
    /// is already spent. Returns the refusal if not.
    async fn unanswerable(
        &self,
        spent: Spent,
        asked: &SpendToken,
        name: &SpiffeId,
    ) -> Result<Option<Refusal>, Failure> {
        let subject = Subject::new(&name.to_string()).map_err(|error| refused("malformed", &error.to_string()))?;
        let (engine, by) = (self.certifier.forwarder().engine(), asked.bearer());
        let found = engine.inspect(move |member| unanswerable(member.machine().rows(), &spent, &by, &subject)).await;
        let again =
            |code, error: &dyn std::error::Error| failure(Class::Retry, code, &error.to_string(), "Retry the request.");
        found.map_err(|error| again("busy", &error))?.map_err(|error| again("unreadable", &error))
    }
}

/// The source address of a request, as recorded by the listener.
fn origin<T>(request: &Request<T>) -> Result<Origin, Status> {
    let origin = request.extensions().get::<Origin>().copied();
    origin.ok_or_else(|| Status::internal("the request's source address is unknown"))
}

#[deny(clippy::missing_trait_methods)]
#[tonic::async_trait]
impl Enrolment for EnrolmentService {
    async fn describe(&self, request: Request<DescribeRequest>) -> Result<Response<DescribeReply>, Status> {
        let from = origin(&request)?;
        let result = match self.describe_to(request.get_ref(), from).await {
            Ok(description) => describe_reply::Result::Description(description),
            Err(failure) => describe_reply::Result::Failure(failure),
        };
        Ok(Response::new(DescribeReply { result: Some(result) }))
    }

    async fn enrol(&self, request: Request<EnrolRequest>) -> Result<Response<CertificateReply>, Status> {
        let from = origin(&request)?;
        Ok(Response::new(reply(self.enrol_bearer(request.into_inner(), from).await)))
    }
}

/// Reads a token's validity at a cluster time, and the identity that its bearer will get.
fn look_up_token(rows: &Rows, token: TokenId, now_ms: u64) -> Result<Option<TokenLookup>, Unreadable> {
    let Some(row) = rows.get::<Tokens>(&token)? else { return Ok(None) };
    let identity = match (&row.terms.role, &row.terms.name_hint) {
        (JoinRole::Operator, Some(name)) => query::operator(rows, name)?.map(|operator| operator.subject),
        _ => row.terms.renews.clone(),
    };
    let worthless = worthless(rows, &row, now_ms)?;
    Ok(Some(TokenLookup { row, identity, worthless }))
}

/// The addresses of the cluster's members, according to the registry.
pub(super) fn known_members(member: &Member) -> Vec<KnownMember> {
    let machine = member.machine();
    let details = |id: &MemberId| query::member(machine.rows(), id).ok().flatten().and_then(|row| row.details);
    let members = machine.configuration().members().into_iter();
    let known = members.filter_map(|id| details(&id).map(|details| (id, details)));
    known
        .map(|(id, details)| KnownMember {
            member: id.to_string(),
            peer_address: details.peer_address.to_string(),
            api_address: details.api_address.to_string(),
        })
        .collect()
}

#[cfg(test)]
mod tests;
