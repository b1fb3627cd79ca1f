//! `coordinator issuer …`: signs certificates with the *root key*, the offline key of the cluster's root certificate.
//!
//! A member's issuer is created in three steps. Each step reads and writes files; none uses the network:
//!
//! 1. The member writes a certificate signing request.
//! 2. The holder of the root key signs the request, which produces the issuer's certificate.
//! 3. The member combines that certificate with the issuer's private key.
//!
//! This module also provides emergency access when no operator can log in: the holder of the root key issues an
//! operator certificate that is valid for 12 hours. The root key signs only issuers, so it signs a temporary issuer,
//! which in turn signs the operator certificate. The temporary issuer's key is dropped after this one signature.
//!
//! An emergency certificate only proves the operator's identity. The cluster grants access only if that operator is
//! already registered.

use std::path::Path;

use strongroom_host::{Home, HostError};
use strongroom_platform::tls::{
    CertificateChain, CertificateRequest, Identity, Issuer, PendingIdentity, Role, RootAuthority, SpiffeId, SubjectId,
};

use super::home;
use super::{DaemonError, Machine};

/// The directory that holds a new issuer's private key until the signed certificate is installed.
const PENDING: &str = "identity/issuer";

/// Generates a key for the member's issuer, and returns the issuer's id and the certificate signing request. Repeated
/// calls reuse the key until the certificate is installed.
pub fn request(path: &Path) -> Result<(SpiffeId, String), DaemonError> {
    let home = Home::open(path)?;
    let pending = home.pending(PENDING, issuer_of(home.identity(home::OWN)?.id()))?;
    Ok((pending.id().clone(), pending.request().to_pem()))
}

/// Signs an issuer's certificate signing request with the root key and returns the certificate.
///
/// # Errors
///
/// Fails if the request names an id other than `issuer`. The holder of the root key obtains that id from the member,
/// separately from the request. Without this check, a request swapped in transit would turn an attacker's key into an
/// issuer.
pub fn sign(root_pem: &str, request_pem: &str, issuer: &SpiffeId, machine: &Machine) -> Result<String, DaemonError> {
    let root = RootAuthority::from_pem(root_pem, root_pem).map_err(DaemonError::Authority)?;
    let request = CertificateRequest::from_pem(request_pem).map_err(HostError::Request)?;
    let asked = request.requested_id().map_err(HostError::Request)?;
    if asked != *issuer {
        return Err(DaemonError::Option { option: "ISSUER", what: format!("the certificate request is for {asked}") });
    }
    let checked = request.check(issuer).map_err(HostError::Request)?;
    let certificate = root.sign_issuer(&checked, machine.clock.wall(), machine.entropy.as_ref());
    certificate.map_err(DaemonError::Authority)
}

/// Installs the signed issuer certificate. If the member is running and had no issuer before, it needs a restart. The
/// next call to `request` generates a new key.
pub fn install(path: &Path, certificate_pem: &str) -> Result<(), DaemonError> {
    let home = Home::open(path)?;
    let id = issuer_of(home.identity(home::OWN)?.id());
    if home.pending_name(PENDING)?.as_ref() != Some(&id) {
        let what = "no certificate request is pending: create one with `issuer request`".to_owned();
        return Err(DaemonError::Option { option: "CERTIFICATE", what });
    }
    let pending = home.pending(PENDING, id)?;
    home::write_issuer(&home, &pending.into_issuer(certificate_pem).map_err(DaemonError::Authority)?)?;
    Ok(home.forget_pending(PENDING)?)
}

/// Issues an emergency certificate from an operator's certificate signing request. The operator's private key is stored
/// elsewhere. Also returns the id that the request names, for the holder of the root key to check.
///
/// The certificate is valid for 12 hours. The cluster has no record of it and will not renew it, so within that time
/// the operator must get a regular certificate with a join token. The emergency certificate grants access only if the
/// id is registered and not on the deny-list.
pub fn operator(
    root_pem: &str,
    request: &CertificateRequest,
    machine: &Machine,
) -> Result<(SpiffeId, CertificateChain), DaemonError> {
    let root = RootAuthority::from_pem(root_pem, root_pem).map_err(DaemonError::Authority)?;
    let id = request.requested_id().map_err(HostError::Request)?;
    if id.role != Role::Operator {
        return Err(DaemonError::Option { option: "SUBJECT", what: format!("{id} is not an operator") });
    }
    let checked = request.check(&id).map_err(HostError::Request)?;
    let (now, entropy) = (machine.clock.wall(), machine.entropy.as_ref());
    let chain = new_issuer(&root, &id, machine)?.issue(&checked, Role::Operator.certificate_ttl(), now, entropy);
    Ok((id, chain.map_err(DaemonError::Authority)?))
}

/// Generates an issuer in the trust domain and region of `place`, and signs it with the root's key.
pub fn new_issuer(root: &RootAuthority, place: &SpiffeId, machine: &Machine) -> Result<Issuer, DaemonError> {
    let subject = SubjectId::mint(machine.entropy.as_ref()).map_err(HostError::Entropy)?;
    let pending = PendingIdentity::new(SpiffeId { role: Role::Issuer, subject, ..place.clone() });
    let pending = pending.map_err(HostError::Request)?;
    let request = pending.request().check(pending.id()).map_err(HostError::Request)?;
    let certificate = root.sign_issuer(&request, machine.clock.wall(), machine.entropy.as_ref());
    pending.into_issuer(&certificate.map_err(DaemonError::Authority)?).map_err(DaemonError::Authority)
}

/// Generates an operator's key and certificate in an empty directory, which commands can then use as an identity.
pub fn operator_folder(
    path: &Path,
    root_pem: &str,
    subject: &SpiffeId,
    machine: &Machine,
) -> Result<Identity, DaemonError> {
    let root = RootAuthority::from_pem(root_pem, root_pem).map_err(DaemonError::Authority)?;
    let pending = PendingIdentity::new(subject.clone()).map_err(HostError::Request)?;
    let (_, chain) = operator(root_pem, pending.request(), machine)?;
    let home = Home::create(path)?;
    if home.has_identity("")? {
        return Err(HostError::IdentityExists { path: path.to_owned() }.into());
    }
    let identity = pending.into_identity(chain);
    let identity = identity.map_err(|source| HostError::Identity { path: path.to_owned(), source })?;
    home.write_roots("", &root.certificate_pem())?;
    home.write_identity("", &identity)?;
    Ok(identity)
}

/// Returns the id of a member's issuer: the member's own id with the issuer role.
fn issuer_of(member: &SpiffeId) -> SpiffeId {
    SpiffeId { role: Role::Issuer, ..member.clone() }
}

#[cfg(test)]
mod tests;
