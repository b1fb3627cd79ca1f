//! TLS configurations of a member's listeners, and the peers that each accepts.

use std::sync::Arc;

use rustls::ServerConfig;
use strongroom_host::transport::{ALPN, ENROLMENT_ALPN, RENEWAL_ALPN};
use strongroom_host::{HostError, Transport};
use strongroom_platform::tls::{Role, enrolment_server_config};

use crate::server::listen::IssuanceListenerConfigs;

/// The roles that may connect to a member.
const CLIENTS: [Role; 4] = [Role::Coordinator, Role::Agent, Role::Depot, Role::Operator];

/// Returns the TLS configuration of the main listener, which accepts other members, and clients with a valid
/// certificate.
pub fn door(transport: &Transport) -> Result<Arc<ServerConfig>, HostError> {
    transport.server(transport.expect(&CLIENTS).with_grace_for_members(), ALPN)
}

/// Returns the TLS configurations of the listeners for enrolment and certificate renewal.
pub fn desk_doors(transport: &Transport) -> Result<IssuanceListenerConfigs, HostError> {
    // The renewal service, not TLS, checks the certificate's validity dates, because a failed handshake can't tell the
    // client what to do.
    let renewal = transport.server(transport.expect(&CLIENTS).whenever(), RENEWAL_ALPN)?;
    let (own, clock) = (Arc::clone(&transport.own), Arc::clone(&transport.clock));
    // While the root CA is being rotated, the trust bundle has several root certificates. Join tokens pin the first of
    // them.
    let root = transport.bundle.certificates().first().cloned();
    let root = root.ok_or(HostError::Senseless { what: "no root certificate was found" })?;
    let enrolment = enrolment_server_config(own, root, clock, &[ENROLMENT_ALPN]).map_err(HostError::Tls)?;
    Ok(IssuanceListenerConfigs { renewal, enrolment: Arc::new(enrolment) })
}
