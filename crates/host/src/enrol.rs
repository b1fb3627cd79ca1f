//! Enrolment: exchanges a join token for the first certificate of an agent, a depot or an operator.
//!
//! 1. Trust the root certificate whose hash is in the token.
//! 2. Generate a private key and save it.
//! 3. Request a certificate with the token. It is for the id that the cluster assigns, or else for a newly generated
//!    id.
//! 4. Write the *identity* (the key with its certificates) and the root certificate.
//!
//! An existing identity is replaced only if the token is a renewal token. To resume an interrupted enrolment, run it
//! again in the same directory with the same token.

use std::path::Path;

use strongroom_core::features::FeatureLevel;
use strongroom_platform::tls::spiffe::SpiffeError;
use strongroom_platform::tls::{CertificateStatus, Identity, JoinToken, Role, SpiffeId, SubjectId};
use strongroom_proto::enrolment::v1::enrol_request::Joins;
use strongroom_proto::enrolment::v1::{Description, JoiningAgent, JoiningDepot, JoiningOperator};

use crate::enrolment_client::EnrolmentService;
use crate::{Home, HostError, Machine};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::EnrollingParty as Newcomer;

/// The inputs of an enrolment.
pub struct Enrolling {
    /// The join token.
    pub token: JoinToken,
    /// The addresses of the members to contact.
    pub endpoints: Vec<String>,
    /// The role and details of the enrolling party.
    pub newcomer: EnrollingParty,
}

/// The party that enrols.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EnrollingParty {
    /// An agent.
    Agent {
        /// The agent's name in the cluster.
        name: String,
    },
    /// A depot.
    Depot {
        /// The depot's name in the cluster.
        name: String,
        /// The address at which agents reach the depot.
        address: String,
        /// The depot's capacity, in bytes.
        capacity_bytes: u64,
        /// The public key that verifies the depot's receipts.
        key: Vec<u8>,
    },
    /// An operator. The operator's name and roles are already registered in the cluster.
    Operator,
}

impl EnrollingParty {
    const fn role(&self) -> Role {
        match self {
            Self::Agent { .. } => Role::Agent,
            Self::Depot { .. } => Role::Depot,
            Self::Operator => Role::Operator,
        }
    }

    fn joins(self, SubjectId(number): SubjectId) -> Joins {
        let number = number.to_vec();
        match self {
            Self::Agent { name } => Joins::Agent(JoiningAgent { agent: number, name }),
            Self::Depot { name, address, capacity_bytes, key } => {
                let feature_level = FeatureLevel::SUPPORTED.0;
                Joins::Depot(JoiningDepot { depot: number, name, address, capacity_bytes, key, feature_level })
            }
            Self::Operator => Joins::Operator(JoiningOperator {}),
        }
    }
}

/// Creates an identity in a directory that has none.
pub async fn enrol(path: &Path, enrolling: Enrolling, machine: &Machine) -> Result<Identity, HostError> {
    let home = Home::create(path)?;
    if home.has_identity("")? {
        return Err(HostError::IdentityExists { path: path.to_owned() });
    }
    spend_token(&home, enrolling, None, machine).await
}

/// Replaces the identity in a directory, using a token that was created to renew that identity. Any other token is
/// rejected without being spent.
pub async fn enrol_again(path: &Path, enrolling: Enrolling, machine: &Machine) -> Result<Identity, HostError> {
    let home = Home::open(path)?;
    spend_token(&home, enrolling, Some(home.identity("")?.id()), machine).await
}

/// Whether the directory's certificate has expired and is also past the grace period for renewal. The host may then
/// need a new token.
pub fn has_expired(home: &Home, machine: &Machine) -> bool {
    home.identity("").is_ok_and(|own| own.standing(machine.clock.wall()) == CertificateStatus::Expired)
}

async fn spend_token(
    home: &Home,
    enrolling: Enrolling,
    renewed: Option<&SpiffeId>,
    machine: &Machine,
) -> Result<Identity, HostError> {
    let (Enrolling { token, endpoints, newcomer }, path) = (enrolling, home.path());
    let service = EnrolmentService::new(&token, endpoints, machine)?;
    let description = service.describe().await?;
    if renewed.is_some_and(|own| own.to_string() != description.identity) {
        return Err(HostError::IdentityExists { path: path.to_owned() });
    }
    let id = requested_identity(home, &description, newcomer.role(), machine)?;
    let pending = home.pending("", id)?;
    let joins = newcomer.joins(pending.id().subject);
    let chain = service.enrol(pending.request().as_der(), joins).await?;
    let own = pending.into_identity(chain);
    let own = own.map_err(|source| HostError::Identity { path: path.to_owned(), source })?;
    home.write_roots("", &service.roots()?.to_pem())?;
    home.write_identity("", &own)?;
    home.forget_pending("")?;
    Ok(own)
}

/// Chooses the SPIFFE id for the certificate request. Prefers the id that the cluster has registered for the token,
/// then the id saved by an interrupted enrolment, and otherwise generates a new id.
fn requested_identity(
    home: &Home,
    description: &Description,
    role: Role,
    machine: &Machine,
) -> Result<SpiffeId, HostError> {
    if !description.identity.is_empty() {
        let id: SpiffeId = description.identity.parse().map_err(senseless_name)?;
        let other = HostError::Senseless { what: "the token is for a different role" };
        return if id.role == role { Ok(id) } else { Err(other) };
    }
    let trust_domain = description.trust_domain.parse().map_err(senseless_name)?;
    let region = description.region.parse().map_err(senseless_name)?;
    let before = home.pending_name("")?.filter(|id| id.role == role && id.region == region);
    if let Some(before) = before.filter(|id| id.trust_domain == trust_domain) {
        return Ok(before);
    }
    let subject = SubjectId::mint(machine.entropy.as_ref()).map_err(HostError::Entropy)?;
    Ok(SpiffeId { trust_domain, region, role, subject })
}

/// The error to report when the cluster returns a region, trust domain or identity that is not valid in a SPIFFE id.
pub fn senseless_name(_: SpiffeError) -> HostError {
    HostError::Senseless { what: "the cluster returned a location that is not valid in a certificate" }
}
