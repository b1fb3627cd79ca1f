//! The next certificate of this process, asked for when half of the life of the present one is over.
//!
//! Owns the way to it: a member with an issuer signs for itself, and has it noted like any other; all others ask a member.
//! A member whose issuer has ended asks too, and so does one whose issuer ends before a whole certificate would: it takes
//! what its issuer has left only if nobody else gives it one. That an issuer ends is told weeks before (`issuer`).
//! The new key is made here, and key and certificates are written together before they are used.

use std::sync::Arc;
use std::time::Duration;

use strongroom_host::renewal::{ask, take};
use strongroom_host::{Home, HostError, Transport, chain_of};
use strongroom_platform::clock::{Clock, pause};
use strongroom_platform::tls::{CertificateChain, Identity, PendingIdentity, Standing, SubjectId};

use super::{DaemonError, home};
use crate::server::certifier::{Certifier, serial_of};
use crate::server::engine::subject_of;
use crate::server::peers::Links;

/// How often it is looked whether it is time.
const LOOK: Duration = Duration::from_secs(30);
/// How soon it is tried again while the present certificate opens nothing.
const AGAIN_AFTER: Duration = Duration::from_secs(2);

/// What renewing takes.
pub(super) struct Renewal {
    pub(super) home: Home,
    pub(super) transport: Arc<Transport>,
    pub(super) certifier: Option<Arc<Certifier>>,
    pub(super) links: Arc<Links>,
    pub(super) clock: Arc<dyn Clock>,
}

impl Renewal {
    /// Renews when it is time, as long as the process runs.
    pub(super) async fn keep(self) {
        let mut logged = None;
        loop {
            let standing = self.transport.own.current().standing(self.clock.wall());
            let mut again_after = LOOK;
            if standing != Standing::Fresh {
                match self.renew().await {
                    Ok(()) => {
                        tracing::info!("this member has its next certificate");
                        logged = None;
                    }
                    Err(error) if standing == Standing::RenewalDue => {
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
                        again_after = AGAIN_AFTER;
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

    /// Asks the other members, each by its name.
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
    // If the outcome of an earlier attempt was lost, this key already has the most recent certificate.
    let earlier = certifier.latest(&request).await.ok().flatten().filter(|latest| request.is_key_of(latest.0));
    let chain = certifier.certify(&request, earlier.unwrap_or(serial)).await;
    chain.map_err(|error| HostError::NoAnswer { last: chain_of(&error) })
}

#[cfg(test)]
pub(super) mod tests;
