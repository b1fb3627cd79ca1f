//! Sends each depot the policies of all sources, and records its inventories and the results of its own checks.

use strongroom_core::id::{DepotId, SourceId};
use strongroom_core::incident::Suspect;
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::common::v1::{Failure, SourceReport};
use strongroom_proto::depots::v1::{Done, Orders, SourceOrder, Welcome};

use super::{DepotService, done, welcome};
use crate::server::agents::key_of;
use crate::server::failure::rejected;
use crate::server::liveness::conditions;
use crate::server::requests::{ask, fixed, look, sessionless};
use crate::server::residency::{policy_for, report_of};
use crate::server::retention::now;
use crate::state::catalog::holdings::ReportInventory;
use crate::state::registry::depots::DepotRow;
use crate::state::registry::policies::ReportPolicy;
use crate::state::registry::sources::SourceFacts;
use crate::state::{Rows, Unreadable, query, residency};

/// The number of sources per page of policies. It is small, because each source's policy lock may be tens of kilobytes.
const PAGE_SOURCES: usize = 16;
/// A page of policies ends early once its keyrings add up to this many bytes, because a depot accepts replies of at
/// most 4 MiB.
const PAGE_KEYRING_BYTES: usize = 2 << 20;

/// The next page of registered and removed sources, merged in id order.
fn sources(rows: &Rows, after: Option<&SourceId>) -> Result<Vec<(SourceId, SourceFacts)>, Unreadable> {
    let registered = query::sources(rows, after, PAGE_SOURCES)?.rows.into_iter().map(|(id, row)| (id, row.facts));
    let removed = query::retired_sources(rows, after, PAGE_SOURCES)?.rows.into_iter().map(|(id, row)| (id, row.facts));
    let mut all: Vec<_> = registered.chain(removed).collect();
    all.sort_by_key(|(id, _)| *id);
    all.truncate(PAGE_SOURCES);
    Ok(all)
}

/// Returns `welcome` with the source's policy added, as it applies to `depot`.
pub(super) fn with_policy(
    rows: &Rows,
    source: SourceId,
    depot: DepotId,
    row: &DepotRow,
    welcome: Welcome,
) -> Result<Welcome, Unreadable> {
    Ok(Welcome { policy: policy_for(rows, source, Suspect::Depot(depot), &row.site)?, ..welcome })
}

impl DepotService {
    pub(super) async fn policies(&self, peer: &PeerIdentity, after: &[u8]) -> Result<Orders, Failure> {
        let after = if after.is_empty() { None } else { Some(SourceId(fixed(after, "a source's id")?)) };
        let (depot, own) = (DepotId(peer.id.subject.0), self.registered(peer).await?);
        let (cluster_ms, conditions) = (now(&self.engine, None).await?.cluster_ms, conditions(self.liveness.as_ref()));
        look(&self.engine, move |rows| {
            let page = if residency::is_enabled(rows)? { sources(rows, after.as_ref())? } else { Vec::new() };
            let mut next = page.last().filter(|_| page.len() == PAGE_SOURCES).map(|(source, _)| source.0.to_vec());
            let (mut orders, mut keyring_bytes) = (Vec::new(), 0);
            for (source, facts) in page {
                let directive = residency::directive(rows, source, depot, cluster_ms, &conditions)?;
                let keys = super::keys::update(rows, source, facts.domain, Some(depot))?;
                keyring_bytes += keys.len();
                let welcome = Welcome { keys, ..welcome(rows, source, &facts)? };
                let welcome = Some(with_policy(rows, source, depot, &own, welcome)?);
                let order = serde_json::to_vec(&directive).unwrap_or_default();
                orders.push(SourceOrder { source: source.0.to_vec(), welcome, order });
                if keyring_bytes >= PAGE_KEYRING_BYTES {
                    next = Some(source.0.to_vec());
                    break;
                }
            }
            Ok(Ok(Orders { orders, next_after: next.unwrap_or_default() }))
        })
        .await
    }

    pub(super) async fn record_inventory(&self, peer: &PeerIdentity, request: &SourceReport) -> Result<Done, Failure> {
        let (depot, row) = (DepotId(peer.id.subject.0), self.registered(peer).await?);
        let (source, signed) = report_of(&self.engine, request).await?;
        let command = ReportInventory { depot, source, signed };
        if !key_of(&row.facts.key).is_some_and(|(_, key)| command.signed.is_signed_by(&key, depot, source)) {
            return Err(rejected("bad-signature", "the depot's key did not sign this inventory"));
        }
        Ok(done(ask(&self.engine, sessionless(command.into(), peer)?).await?))
    }

    pub(super) async fn record_check(&self, peer: &PeerIdentity, request: &SourceReport) -> Result<Done, Failure> {
        self.registered(peer).await?;
        let (source, report) = report_of(&self.engine, request).await?;
        let command = ReportPolicy { source, host: Suspect::Depot(DepotId(peer.id.subject.0)), report };
        Ok(done(ask(&self.engine, sessionless(command.into(), peer)?).await?))
    }
}
