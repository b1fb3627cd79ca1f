//! Sends depots the signed keyrings, and records which revision each has applied.

use strongroom_access::messages::KeyReport;
use strongroom_core::id::{DepotId, DomainId, SourceId};
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::common::v1::Failure;
use strongroom_proto::depots::v1::Done;

use super::{DepotService, done};
use crate::server::failure::rejected;
use crate::server::requests::{ask, look, sessionless};
use crate::state::keys::{self, KeySets, ReportKeys};
use crate::state::{Rows, Unreadable};

/// Returns the update of a source's keyring as JSON. The result is empty if there is no update, or if the depot
/// `unless_at` has already applied it.
pub(super) fn update(
    rows: &Rows,
    source: SourceId,
    domain: DomainId,
    unless_at: Option<DepotId>,
) -> Result<Vec<u8>, Unreadable> {
    Ok(keys::update(rows, source, domain, unless_at)?.and_then(|it| serde_json::to_vec(&it).ok()).unwrap_or_default())
}

impl DepotService {
    pub(super) async fn record_keys(&self, peer: &PeerIdentity, report: &[u8]) -> Result<Done, Failure> {
        let report: KeyReport =
            serde_json::from_slice(report).map_err(|_| rejected("malformed", "the report is not valid"))?;
        self.registered(peer).await?;
        let depot = DepotId(peer.id.subject.0);
        // If the state has a keyring, all members support the `ReportKeys` command, so no feature level check is
        // needed.
        let set = look(&self.engine, move |rows| rows.get::<KeySets>(&report.domain).map(Ok)).await?;
        if set
            .ok_or_else(|| rejected("missing", "the key domain has no signed keyring"))?
            .reports
            .contains(&(depot, report))
        {
            return Ok(Done::default());
        }
        Ok(done(ask(&self.engine, sessionless(ReportKeys { depot, report }.into(), peer)?).await?))
    }
}
