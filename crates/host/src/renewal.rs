//! The next certificate of a host, asked for when half of the life of the present one is over.
//!
//! Owns the question. The new key is made here, and key and certificates are written together before they are used.

use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use strongroom_platform::clock::{Clock, pause};
use strongroom_platform::tls::{CertificateChain, Identity, PendingIdentity, Standing, SubjectId};
use strongroom_proto::enrolment::v1::renewal_client::RenewalClient;
use strongroom_proto::enrolment::v1::{RenewRequest, certificate_reply};

use crate::dial::{dial, dial_member};
use crate::{Home, HostError, Transport, chain_of};

/// How often it is looked whether a certificate is to be renewed.
const LOOK_EVERY: Duration = Duration::from_secs(30);
/// How long one member may take to answer.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(25);

/// Renews an identity in a folder, if it is time; gives the one that is to be used.
pub async fn renewed(
    home: &Home,
    transport: &Transport,
    members: &[String],
    clock: &dyn Clock,
) -> Result<(), HostError> {
    let own = transport.own.current();
    if own.standing(clock.wall()) == Standing::Fresh {
        return Ok(());
    }
    let pending = own.renewal().map_err(HostError::Request)?;
    // Whoever asks from outside knows addresses, and takes whichever member answers there.
    let members = transport.members.with(members).into_iter().map(|address| (None, address));
    let chain = ask(members, transport.to_renewal()?, &pending).await?;
    take(pending, chain, (home, ""), transport)
}

/// Keeps a daemon's certificate and its list of members current. Never returns.
pub async fn keep_renewed(home: &Home, transport: &Transport, members: &[String], clock: &dyn Clock) {
    loop {
        if let Err(error) = renewed(home, transport, members, clock).await {
            tracing::warn!(error = chain_of(&error), "the certificate was not renewed yet");
        }
        if let Err(error) = crate::discovery::refresh(home, transport, members).await {
            tracing::warn!(error = chain_of(&error), "the list of coordinator members was not saved");
        }
        pause(LOOK_EVERY).await;
    }
}

/// Puts a new certificate in the place of the one before: in the folder, then for the next connections.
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
    replaced.map_err(|_| HostError::Senseless { what: "the new certificate is for a different identity" })
}

/// Asks one member after the other, some of them by name.
pub async fn ask(
    members: impl Iterator<Item = (Option<SubjectId>, String)>,
    tls: Arc<ClientConfig>,
    pending: &PendingIdentity,
) -> Result<CertificateChain, HostError> {
    let mut last = "no other member is known".to_owned();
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
        match tokio::time::timeout(ANSWER_TIME_MAX, client.renew(request)).await {
            Ok(Ok(reply)) => match reply.into_inner().result {
                Some(certificate_reply::Result::Chain(chain)) => {
                    return Ok(CertificateChain::from_der(&chain.leaf, &chain.issuer));
                }
                Some(certificate_reply::Result::Failure(failure)) => last = failure.message,
                None => "an empty answer".clone_into(&mut last),
            },
            Ok(Err(status)) => status.message().clone_into(&mut last),
            Err(_) => last = format!("{address} does not answer"),
        }
    }
    Err(HostError::NoAnswer { last })
}
