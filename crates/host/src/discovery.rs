//! Learns the addresses of coordinator members that joined after this host, so that the host keeps working if all
//! members in its configuration are lost.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use strongroom_proto::discovery::v1::ListMembersRequest;
use strongroom_proto::discovery::v1::discovery_client::DiscoveryClient;

use crate::dial::dial;
use crate::{Home, HostError, Transport};

/// The name of the file that caches the member addresses reported by the cluster, one per line.
pub const FILE: &str = "members";
/// The timeout for one member's response.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// An upper bound on the number of members in a cluster.
const MEMBERS_MAX: usize = 64;

/// The coordinator members' addresses, as the cluster last reported them.
#[derive(Debug, Default)]
pub struct LearnedMembers(Mutex<Vec<String>>);

impl LearnedMembers {
    /// Returns the `configured` member addresses, followed by any other addresses learned from the cluster.
    pub fn with(&self, configured: &[String]) -> Vec<String> {
        let learned = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        configured.iter().chain(learned.iter().filter(|address| !configured.contains(address))).cloned().collect()
    }

    pub(crate) fn replace(&self, addresses: Vec<String>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = addresses;
    }
}

/// Queries the members in turn until one returns the member list, and saves that list if it has changed.
pub async fn refresh(home: &Home, transport: &Transport, configured: &[String]) -> Result<(), HostError> {
    let known = transport.members.with(configured);
    for address in &known {
        let tls = transport.to_members()?;
        let ask = async {
            let mut client = DiscoveryClient::new(dial(address, tls).await.ok()?);
            Some(client.list_members(ListMembersRequest {}).await.ok()?.into_inner().addresses)
        };
        let Ok(Some(mut addresses)) = tokio::time::timeout(ANSWER_TIMEOUT, ask).await else { continue };
        // A member that has just joined returns an empty member list, so ask the next member.
        if addresses.is_empty() {
            continue;
        }
        addresses.truncate(MEMBERS_MAX);
        transport.members.replace(addresses.clone());
        if transport.members.with(configured) != known {
            home.write(FILE, &addresses.join("\n"))?;
        }
        break;
    }
    Ok(())
}
