//! Renews this member's certificate once half of its lifetime has passed.
//!
//! Who signs the new certificate depends on this member's issuer:
//!
//! - With an issuer that outlasts the new certificate, the member signs. The cluster records the certificate as usual.
//! - With no issuer, or one that has expired or would expire first, the member asks another member to sign.
//! - If no other member signs, the member falls back to its own issuer. The certificate then expires with that issuer.
//!
//! The new key is generated locally. The key and certificates are written to disk together before they are used. The
//! `issuer` module warns of an issuer's expiry weeks ahead.

use std::sync::Arc;
use std::time::Duration;

use strongroom_host::renewal::{ask, take};
use strongroom_host::{Home, HostError, Transport, chain_of};
use strongroom_platform::clock::{Clock, pause};
use strongroom_platform::tls::{CertificateChain, CertificateStatus, Identity, PendingIdentity, SubjectId};

use super::{DaemonError, home};
use crate::server::certifier::{Certifier, serial_of};
use crate::server::engine::subject_of;
use crate::server::peers::Links;

/// The interval between checks for whether the member's certificate needs renewal.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The interval between renewal attempts while the member's current certificate is invalid.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The task that renews the member's certificate.
pub(super) struct Renewal {
    pub(super) home: Home,
    pub(super) transport: Arc<Transport>,
    pub(super) certifier: Option<Arc<Certifier>>,
    pub(super) links: Arc<Links>,
    pub(super) clock: Arc<dyn Clock>,
}

impl Renewal {
    /// Renews the certificate whenever it is due, for as long as the process runs.
    pub(super) async fn run(self) {
        let mut logged = None;
        loop {
            let standing = self.transport.own.current().standing(self.clock.wall());
            let mut again_after = CHECK_INTERVAL;
            if standing != CertificateStatus::Fresh {
                match self.renew().await {
                    Ok(()) => {
                        tracing::info!("this member has its next certificate");
                        logged = None;
                    }
                    Err(error) if standing == CertificateStatus::RenewalDue => {
                        tracing::warn!(error = chain_of(&error), "the certificate was not renewed yet");
                    }
                    Err(error) => {
                        let error = chain_of(&error);
                        if logged.replace(error.clone()).as_ref() != Some(&error) {
                            tracing::error!(
                                ?standing,
                                error,
                                finding = "certificate_expiring",
                                "this member's certificate has expired and was not renewed"
                            );
                        }
                        again_after = RETRY_INTERVAL;
                    }
                }
            }
            pause(again_after).await;
        }
    }

    async fn renew(&self) -> Result<(), DaemonError> {
        let own = self.transport.own.current();
        let pending = self.home.pending(home::OWN, own.id().clone())?;
        let chain = match &self.certifier {
            Some(certifier) if certifier.covers(pending.id().role.certificate_ttl(), self.clock.wall()) => {
                sign(certifier, &own, &pending).await?
            }
            Some(certifier) => match self.ask(&pending).await {
                Ok(chain) => chain,
                Err(error) => {
                    tracing::warn!(error = chain_of(&error), "no other member renewed this member's certificate");
                    sign(certifier, &own, &pending).await?
                }
            },
            None => self.ask(&pending).await?,
        };
        Ok(take(pending, chain, (&self.home, home::OWN), &self.transport)?)
    }

    /// Requests a certificate from the other members, verifying the identity of each.
    async fn ask(&self, pending: &PendingIdentity) -> Result<CertificateChain, HostError> {
        let known = self.links.known().into_iter();
        let members = known.map(|(member, address)| (Some(SubjectId(subject_of(member))), address));
        ask(members, self.transport.to_renewal()?, pending).await
    }
}

async fn sign(certifier: &Certifier, own: &Identity, pending: &PendingIdentity) -> Result<CertificateChain, HostError> {
    let request = pending.request().check(pending.id()).map_err(HostError::Request)?;
    let serial = serial_of(&own.certificate().serial);
    let serial = serial.ok_or(HostError::Senseless { what: "the certificate was not issued by this cluster" })?;
    // An earlier attempt may have certified the pending key although its response was lost. That certificate is then
    // the member's most recent, so renew from its serial number.
    let earlier = certifier.latest(&request).await.ok().flatten().filter(|latest| request.is_key_of(latest.0));
    let chain = certifier.certify(&request, earlier.unwrap_or(serial)).await;
    chain.map_err(|error| HostError::NoAnswer { last: chain_of(&error) })
}

#[cfg(test)]
pub(super) mod tests;
