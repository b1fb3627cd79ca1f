//! Join tokens: single-use secrets with which agents, depots, members and operators enrol in the cluster.
//!
//! `MintToken` creates a token for one role and region, and for an agent or depot also one site. Only the hash of the
//! secret is stored, and the secret never appears in a command. The token is *open* until an enrolment spends it, it is
//! revoked, or it expires in cluster time. Spent and revoked tokens are kept as a record of who admitted whom.
//!
//! Exactly one enrolment can spend a token (`SpendToken`). A client that got no response can retry for a limited time.
//! The retry is recognised by its public key, so it needs no client session (see the `spent` module).
//!
//! A token never grants another party's identity:
//!
//! - Normally it admits a new identity. Removed agents and members never return under their old ids.
//! - A token can instead be created to readmit a registered identity that lost its key or was offline for too long.
//!   Spending such a token also revokes that identity's earlier certificates.
//! - An operator must be registered before enrolling. The roles come from the registry, never from the token's bearer.
//!
//! A token also becomes invalid in these cases:
//!
//! - The operator whom it would enrol is removed, even if added again later.
//! - That operator's roles change.
//! - The operator who created the token is removed.

mod open;
mod spent;

pub use open::{TOKENS_OPEN_MAX, TokenEnds};
use serde::{Deserialize, Serialize};
pub(in crate::state) use spent::count_token_certificate;
pub use spent::{
    ANSWERED_MS, BearerDigest, CERTIFICATES_OF_A_TOKEN_MAX, SPENT_TIMES_MAX, Spent, unanswerable, worthless,
};
use strongroom_core::id::TokenId;
use strongroom_platform::mutant::{Mutant, is_active};

use crate::id::MemberId;
use crate::state::base::actor::Actor;
use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect, ROWS_WRITTEN_MAX, Retry};
use crate::state::base::outcome::{Answer, ApplyResult, Fault, Refusal, ResourceKind, require};
use crate::state::base::rows::{Lookup, Unreadable};
use crate::state::base::tables::tables;
use crate::state::base::text::{Name, Subject};
use crate::state::identity::denials::{Denial, refuse_denied};
use crate::state::identity::holders::{REVOCATION_ROWS_MAX, readmit};
use crate::state::identity::subject::{Named, named};
use crate::state::registry::agents::NewAgent;
use crate::state::registry::depots::NewDepot;
use crate::state::registry::members::{MemberDetails, join};
use crate::state::registry::operators::{OperatorRole, Operators, can_operate, has_role, is_registered_since};
use crate::state::registry::places::{Regions, Sites};
use crate::state::registry::subjects;

/// Maximum lifetime of a token in cluster time. An hour suffices, because a join token is created only when the host is
/// ready to enrol.
pub const TOKEN_LIFE_MS_MAX: u64 = 60 * 60 * 1_000;

tables! {
    /// Join tokens, including spent and revoked ones.
    Tokens = TOKENS: TokenId => TokenRow;
}

/// SHA-256 of a token's secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretHash(pub [u8; 32]);

/// SHA-256 of the public key that is enrolled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyDigest(pub [u8; 32]);

/// The role that a token admits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinRole {
    /// An agent.
    Agent,
    /// A depot.
    Depot,
    /// A member of the cluster.
    Member,
    /// An operator.
    Operator,
}

/// The restrictions on who may spend a token, and until when.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenTerms {
    /// The role that the token admits.
    pub role: JoinRole,
    /// The region for which the token is valid.
    pub region: Name,
    /// The site for which the token is valid. Required for agents and depots.
    pub site: Option<Name>,
    /// The name under which the token's holder must enrol, if known when the token is created. Required for operators.
    pub name_hint: Option<Name>,
    /// The agent or depot that enrols again with a new key; `None` for a new identity.
    pub renews: Option<Subject>,
    /// Cluster time at which the token expires.
    pub expires_ms: u64,
}

/// A token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenRow {
    /// The token's restrictions.
    pub terms: TokenTerms,
    /// The hash of its secret.
    pub secret_hash: SecretHash,
    /// The actor that minted the token.
    pub minted_by: Actor,
    /// The Raft log index at which the token was minted.
    pub minted_index: u64,
    /// Whether the token can be spent.
    pub state: TokenState,
}

/// Whether a token can be spent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TokenState {
    /// The token can be spent until it expires.
    Open,
    /// The token was spent.
    Spent(Spent),
    /// The token was revoked.
    Revoked,
}

/// Mints a token. The caller generates the secret, and passes it only to the party that is to enrol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MintToken {
    /// The token.
    pub token: TokenId,
    /// The hash of its secret.
    pub secret_hash: SecretHash,
    /// The token's restrictions.
    pub terms: TokenTerms,
}

/// Revokes an open token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokeToken {
    /// The token.
    pub token: TokenId,
}

/// Spends a token and registers its bearer, atomically.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpendToken {
    /// The token.
    pub token: TokenId,
    /// The hash of the secret that was presented.
    pub secret_hash: SecretHash,
    /// The key that the certificate is for.
    pub key: KeyDigest,
    /// The party that enrols.
    pub enrolment: Enrolment,
}

/// The party that enrols with a token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Enrolment {
    /// An agent.
    Agent(NewAgent),
    /// A depot.
    Depot(NewDepot),
    /// A member. It joins the Raft group through a configuration change.
    Member {
        /// The member.
        member: MemberId,
        /// The member's name, region and addresses.
        details: MemberDetails,
    },
    /// An operator, who must already be registered.
    Operator {
        /// The name.
        name: Name,
        /// The identity in the certificate.
        subject: Subject,
    },
}

impl Enrolment {
    const fn role(&self) -> JoinRole {
        match self {
            Self::Agent(_) => JoinRole::Agent,
            Self::Depot(_) => JoinRole::Depot,
            Self::Member { .. } => JoinRole::Member,
            Self::Operator { .. } => JoinRole::Operator,
        }
    }

    const fn name(&self) -> &Name {
        match self {
            Self::Agent(agent) => &agent.name,
            Self::Depot(depot) => &depot.name,
            Self::Member { details, .. } => &details.name,
            Self::Operator { name, .. } => name,
        }
    }

    /// The identity to certify; `None` for a member, whose identity is derived from its id.
    const fn subject(&self) -> Option<&Subject> {
        match self {
            Self::Agent(agent) => Some(&agent.subject),
            Self::Depot(depot) => Some(&depot.subject),
            Self::Operator { subject, .. } => Some(subject),
            Self::Member { .. } => None,
        }
    }

    /// The identity as bytes that are unique within its role.
    fn identity(&self) -> Vec<u8> {
        match self {
            Self::Agent(agent) => agent.subject.as_str().into(),
            Self::Depot(depot) => depot.subject.as_str().into(),
            Self::Member { member, .. } => member.number().to_be_bytes().into(),
            Self::Operator { subject, .. } => subject.as_str().into(),
        }
    }

    /// Registers a new identity, or readmits a known one.
    fn admit(&self, cx: &mut Context<'_>, terms: &TokenTerms) -> Result<(), Fault> {
        let site = || terms.site.clone().ok_or(Refusal::Missing(ResourceKind::Site));
        match (self, &terms.renews) {
            (Self::Agent(agent), None) => agent.register(cx, site()?),
            (Self::Depot(depot), None) => depot.register(cx, site()?),
            (Self::Agent(agent), Some(known)) => {
                let row = cx.active_agent(agent.agent)?;
                require(agent.subject == *known && row.subject == *known, Refusal::TokenMismatch)?;
                readmit(cx, known)
            }
            (Self::Depot(depot), Some(known)) => {
                let row = cx.need::<crate::state::registry::depots::Depots>(&depot.depot, ResourceKind::Depot)?;
                require(depot.subject == *known && row.subject == *known, Refusal::TokenMismatch)?;
                readmit(cx, known)
            }
            (Self::Member { member, details }, _) => {
                require(details.region == terms.region, Refusal::TokenMismatch)?;
                join(cx, *member, details)
            }
            (Self::Operator { name, subject }, _) => {
                let row = cx.need::<Operators>(name, ResourceKind::Operator)?;
                require(row.subject == *subject, Refusal::TokenMismatch)?;
                readmit(cx, subject)
            }
        }
    }
}

impl SpendToken {
    /// The digest of the enrolling party's key and identity. A second use of the token counts as a retry only if this
    /// digest matches.
    pub fn bearer(&self) -> BearerDigest {
        BearerDigest::new(&self.key, self.enrolment.role(), &self.enrolment.identity())
    }

    /// Marks an unused join token as spent, and registers the party that presented it.
    fn spend(&self, cx: &mut Context<'_>, row: &TokenRow) -> Result<Spent, Fault> {
        require(row.terms.expires_ms > cx.now_ms, Refusal::TokenExpired)?;
        // A join token is valid only while its creator is still allowed to create tokens.
        let may_mint =
            can_operate(cx, &row.minted_by)? || has_role(cx, &row.minted_by, &[OperatorRole::SecurityOfficer])?;
        let has_minter = may_mint && is_registered_since(cx, &row.minted_by, row.minted_index)?;
        require(has_minter, Refusal::TokenClosed)?;
        if let Actor::Identity(minter) = &row.minted_by {
            refuse_denied(cx, &Denial::Identity(minter.clone()))?;
        }
        require(row.terms.role == self.enrolment.role(), Refusal::TokenMismatch)?;
        let has_name = row.terms.name_hint.as_ref().is_none_or(|hint| hint == self.enrolment.name());
        require(has_name, Refusal::TokenMismatch)?;
        require(row.is_operator_unchanged(&cx.change)?, Refusal::TokenClosed)?;
        self.enrolment.admit(cx, &row.terms)?;
        open::closed(cx, row.terms.expires_ms, self.token)?;
        let (log_index, at_ms) = (cx.at.index.0, cx.now_ms);
        Ok(Spent { log_index, at_ms, by: self.bearer(), times: 1, certificates: 0 })
    }
}

impl TokenRow {
    /// Whether the operator whom this token enrols is unchanged since the token was created: neither registered again
    /// nor given other roles. Always true for a host's token.
    fn is_operator_unchanged(&self, rows: &impl Lookup) -> Result<bool, Unreadable> {
        let (JoinRole::Operator, Some(name)) = (self.terms.role, &self.terms.name_hint) else { return Ok(true) };
        let row = rows.row::<Operators>(name)?;
        // A removed operator is reported as missing by a later check.
        Ok(row.is_none_or(|row| row.changed_index <= self.minted_index))
    }
}

/// Checks that a token with these terms could be spent.
fn check_terms(cx: &Context<'_>, terms: &TokenTerms) -> Result<(), Fault> {
    cx.need::<Regions>(&terms.region, ResourceKind::Region)?;
    match (&terms.site, terms.role) {
        (Some(site), _) => {
            let site = cx.need::<Sites>(site, ResourceKind::Site)?;
            require(site.region == terms.region, Refusal::TokenMismatch)?;
        }
        (None, JoinRole::Agent | JoinRole::Depot) => return Err(Refusal::Missing(ResourceKind::Site).into()),
        (None, JoinRole::Member | JoinRole::Operator) => {}
    }
    if terms.role == JoinRole::Operator {
        let name = terms.name_hint.as_ref().ok_or(Refusal::Missing(ResourceKind::Operator))?;
        cx.need::<Operators>(name, ResourceKind::Operator)?;
    }
    if let Some(known) = &terms.renews {
        let is_host = matches!(terms.role, JoinRole::Agent | JoinRole::Depot);
        require(is_host && role(known) == Some(terms.role), Refusal::TokenMismatch)?;
        subjects::require_registered(cx, known)?;
    }
    Ok(())
}

impl Effect for MintToken {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("token.mint", &self.token))
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        cx.need_none::<Tokens>(&self.token, ResourceKind::Token)?;
        check_terms(cx, &self.terms)?;
        require(self.terms.expires_ms > cx.now_ms, Refusal::TokenExpired)?;
        require(self.terms.expires_ms - cx.now_ms <= TOKEN_LIFE_MS_MAX, Refusal::TooLong)?;
        open::opened(cx, self.terms.expires_ms, self.token)?;
        let (terms, minted_by, minted_index) = (self.terms.clone(), cx.actor.clone(), cx.at.index.0);
        let row = TokenRow { terms, secret_hash: self.secret_hash, minted_by, minted_index, state: TokenState::Open };
        cx.put::<Tokens>(&self.token, &row)?;
        Ok(Answer::Applied)
    }
}

impl Effect for RevokeToken {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("token.revoke", &self.token))
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let row = cx.need::<Tokens>(&self.token, ResourceKind::Token)?;
        require(row.state == TokenState::Open, Refusal::TokenClosed)?;
        require(row.terms.expires_ms > cx.now_ms, Refusal::TokenExpired)?;
        open::closed(cx, row.terms.expires_ms, self.token)?;
        cx.put::<Tokens>(&self.token, &TokenRow { state: TokenState::Revoked, ..row })?;
        Ok(Answer::Applied)
    }
}

impl Effect for SpendToken {
    fn audited(&self) -> Option<Audited> {
        Some(Audited::new("token.spend", &self.token))
    }

    fn retry(&self) -> Retry {
        // The token records who spent it, so a retry gets the same result.
        Retry::Idempotent
    }

    fn rows_written_max(&self) -> usize {
        ROWS_WRITTEN_MAX + REVOCATION_ROWS_MAX
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let row = cx.need::<Tokens>(&self.token, ResourceKind::Token)?;
        require(row.secret_hash == self.secret_hash, Refusal::TokenMismatch)?;
        let spent = match row.state {
            TokenState::Open => self.spend(cx, &row)?,
            TokenState::Spent(_) if is_active(Mutant::TokenSpentAgain) => self.spend(cx, &row)?,
            TokenState::Spent(spent) => spent.retried(cx, self.bearer(), self.enrolment.subject())?,
            TokenState::Revoked => return Err(Refusal::TokenClosed.into()),
        };
        let state = TokenState::Spent(spent);
        cx.put::<Tokens>(&self.token, &TokenRow { state, ..row })?;
        Ok(Answer::Applied)
    }
}

/// The role in an identity's SPIFFE id; `None` for an identity that can't enrol.
pub(in crate::state) fn role(subject: &Subject) -> Option<JoinRole> {
    named(subject).map(|named| match named {
        Named::Agent(_) => JoinRole::Agent,
        Named::Depot(_) => JoinRole::Depot,
        Named::Member(_) => JoinRole::Member,
        Named::Operator => JoinRole::Operator,
    })
}
