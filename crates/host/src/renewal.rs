//! Renews a host's certificate after half of its lifetime.
//!
//! A renewal also replaces the host's private key. The steps are:
//!
//! 1. Save the new key. This comes first because the coordinator may certify the key and its reply may then be lost.
//!    The host must still be able to prove that it holds the most recently certified key.
//! 2. Send the certificate request to the coordinator.
//! 3. Write the key and the received certificates to disk together, and only then use them.

use std::fs::{File, TryLockError};
use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use strongroom_platform::clock::{Clock, pause};
use strongroom_platform::tls::{CertificateChain, CertificateStatus, Identity, PendingIdentity, SubjectId};
use strongroom_proto::enrolment::v1::renewal_client::RenewalClient;
use strongroom_proto::enrolment::v1::{RenewRequest, certificate_reply};

use crate::dial::{dial, dial_member};
use crate::{Home, HostError, Transport, chain_of};

/// The failure code with which a member refuses a certificate that is too old to renew.
pub const EXPIRED: &str = "expired";

/// Interval between checks whether the certificate is due for renewal.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The delay after the first failed renewal. It doubles up to [`CHECK_INTERVAL`].
const FIRST_RETRY: Duration = Duration::from_secs(1);
/// The timeout for one member's response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(25);

/// Renews the certificate in `home` if a renewal is due, and installs the renewed identity in `transport`.
pub async fn renewed(
    home: &Home,
    transport: &Transport,
    members: &[String],
    clock: &dyn Clock,
) -> Result<(), HostError> {
    let standing = || transport.own.current().standing(clock.wall());
    if standing() == CertificateStatus::Fresh {
        return Ok(());
    }
    // Lock the directory and reload the identity, because CLI commands and `strongroom up` share the directory, and
    // either may renew the certificate. After a long time offline, only the most recently issued certificate can be
    // renewed.
    let directory = File::open(home.path());
    let is_busy = directory.as_ref().is_ok_and(|it| matches!(it.try_lock(), Err(TryLockError::WouldBlock)));
    if let Ok(saved) = home.identity("") {
        transport.own.replace(saved).ok();
    }
    match standing() {
        CertificateStatus::Fresh => return Ok(()),
        CertificateStatus::RenewalDue if is_busy => return Ok(()),
        _ if is_busy => return Err(HostError::NoAnswer { last: "another process is renewing it".to_owned() }),
        _ => {}
    }
    let pending = home.pending("", transport.own.current().id().clone())?;
    // A host that is not a member knows the members' addresses but not their ids, so it accepts any member at each
    // address.
    let members = transport.members.with(members).into_iter().map(|address| (None, address));
    let chain = ask(members, transport.to_renewal()?, &pending).await?;
    take(pending, chain, (home, ""), transport)
}

/// Keeps a daemon's certificate and its list of members current. Never returns.
pub async fn keep_renewed(home: &Home, transport: &Transport, members: &[String], clock: &dyn Clock) {
    let (mut retry, mut logged) = (FIRST_RETRY, None);
    loop {
        let result = renewed(home, transport, members, clock).await;
        let cause = result.as_ref().err().map(|error| chain_of(error));
        match &result {
            _ if cause == logged => {}
            Err(HostError::Expired(failure)) => {
                tracing::error!(
                    error = cause,
                    next = failure.remedy,
                    finding = "certificate_expiring",
                    "this host's certificate has expired"
                );
            }
            Err(_) => tracing::warn!(error = cause, "the certificate was not renewed yet"),
            Ok(()) => tracing::info!("the certificate was renewed"),
        }
        logged = cause;
        if let Err(error) = crate::discovery::refresh(home, transport, members).await {
            tracing::warn!(error = chain_of(&error), "the list of coordinator members was not saved");
        }
        pause(if result.is_ok() { CHECK_INTERVAL } else { retry }).await;
        retry = if result.is_ok() { FIRST_RETRY } else { (retry * 2).min(CHECK_INTERVAL) };
    }
}

/// Saves a new certificate in the host's directory, and then makes `transport` use it for new connections.
pub fn take(
    pending: PendingIdentity,
    chain: CertificateChain,
    (home, folder): (&Home, &str),
    transport: &Transport,
) -> Result<(), HostError> {
    let path = home.path().to_owned();
    let identity: Identity = pending.into_identity(chain).map_err(|source| HostError::Identity { path, source })?;
    home.write_identity(folder, &identity)?;
    let replaced = transport.own.replace(identity);
    replaced.map_err(|_| HostError::Senseless { what: "the new certificate is for a different identity" })?;
    home.forget_pending(folder)
}

/// Requests the renewal from the members in turn. Where a member's id is given, the peer must be that member.
pub async fn ask(
    members: impl Iterator<Item = (Option<SubjectId>, String)>,
    tls: Arc<ClientConfig>,
    pending: &PendingIdentity,
) -> Result<CertificateChain, HostError> {
    let (mut last, mut expired) = ("no other member is known".to_owned(), None);
    for (member, address) in members {
        let dialled = match member {
            Some(member) => dial_member(member, &address, Arc::clone(&tls)).await,
            None => dial(&address, Arc::clone(&tls)).await,
        };
        let channel = match dialled {
            Ok(channel) => channel,
            Err(error) => {
                last = chain_of(&error);
                continue;
            }
        };
        let request = RenewRequest { request: pending.request().as_der().to_vec() };
        let mut client = RenewalClient::new(channel);
        match tokio::time::timeout(RESPONSE_TIMEOUT, client.renew(request)).await {
            Ok(Ok(reply)) => match reply.into_inner().result {
                Some(certificate_reply::Result::Chain(chain)) => {
                    return Ok(CertificateChain::from_der(&chain.leaf, &chain.issuer));
                }
                // This member considers the certificate too old to renew. Try the other members, which may have a
                // longer grace period.
                Some(certificate_reply::Result::Failure(failure)) if failure.code == EXPIRED => expired = Some(failure),
                Some(certificate_reply::Result::Failure(failure)) => last = failure.message,
                None => "an empty answer".clone_into(&mut last),
            },
            Ok(Err(status)) => status.message().clone_into(&mut last),
            Err(_) => last = format!("{address} does not answer"),
        }
    }
    Err(expired.map_or(HostError::NoAnswer { last }, HostError::Expired))
}
