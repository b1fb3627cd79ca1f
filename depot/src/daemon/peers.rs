//! Reads peer depots over the network.

use std::sync::Arc;

use strongroom_core::id::DepotId;
use strongroom_host::DepotDialer;
use tokio::runtime::Handle;

use crate::backend::RemoteBackend;
use crate::backend::remote::ToDepot;
use crate::depot::Depot;
use crate::format::DepotFormat;
use crate::server::{Assignment, Holder, Neighbours};

/// Opens the other depots that hold a source as remote repositories.
pub(super) struct RemotePeers(pub(super) Arc<DepotDialer>);

impl Neighbours for RemotePeers {
    fn holders(&self, charge: &Assignment) -> Vec<(DepotId, Depot)> {
        let format = DepotFormat { profile: charge.welcome.signer.profile(), domain: charge.welcome.domain };
        let open = |holder: &Holder| {
            let way = Arc::new(ToDepot::new(Arc::clone(&self.0), holder.depot, holder.address.clone()));
            (holder.depot, Depot::open_as(Arc::new(RemoteBackend::new(charge.source, way, Handle::current())), format))
        };
        charge.holders.iter().map(open).collect()
    }
}
