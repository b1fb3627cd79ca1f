//! Connects to other members, identified by their ids.

use std::sync::Arc;

use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use strongroom_host::dial::{self, DialError, OF_A_MEMBER, connect_to, dial_as};
use strongroom_platform::tls::SubjectId;
use tonic::transport::Channel;

use super::engine::subject_of;
use super::open::{ConnectionLifetime, OpenConnections};
use crate::id::MemberId;

/// Connects to a member at `host:port`. Fails if the server there has another identity.
pub async fn dial_member(member: MemberId, address: &str, tls: Arc<ClientConfig>) -> Result<Channel, DialError> {
    dial::dial_member(SubjectId(subject_of(member)), address, tls).await
}

/// Connects to a member, and closes the connection once that member is no longer authorised.
pub async fn dial_member_watched(
    member: MemberId,
    address: &str,
    tls: Arc<ClientConfig>,
    open: Arc<OpenConnections>,
) -> Result<Channel, DialError> {
    let member = SubjectId(subject_of(member));
    let connect = move |to| {
        let (tls, open) = (Arc::clone(&tls), Arc::clone(&open));
        async move {
            let (stream, peer) = connect_to(member, to, tls).await?;
            open.require_current(&peer).map_err(std::io::Error::other)?;
            Ok(TokioIo::new(open.watch(stream, peer, ConnectionLifetime::WhileCertified)))
        }
    };
    dial_as(address, OF_A_MEMBER, connect).await
}
