//! Tells a depot which files it must have, and records the damage that it finds.

use strongroom_core::features::FeatureLevel;
use strongroom_core::id::{DepotId, SourceId};
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::common::v1::{Failure, SourceReport};
use strongroom_proto::depots::v1::{Done, GetConfirmedRequest, Orders, SourceOrder};
use strongroom_retention::integrity::Extent;

use super::{DepotService, done, welcome};
use crate::server::features;
use crate::server::requests::{ask, fixed, look, sessionless};
use crate::server::residency::report_of;
use crate::state::catalog::damage::ReportDamage;
use crate::state::placement::damage::{confirmed_page, copy_state};
use crate::state::query;

const PAGE_SOURCES: usize = 256;

impl DepotService {
    pub(super) async fn checks(&self, peer: &PeerIdentity, after: &[u8]) -> Result<Orders, Failure> {
        let after = if after.is_empty() { None } else { Some(SourceId(fixed(after, "a source's id")?)) };
        let depot = self.registered(peer).await.map(|_| DepotId(peer.id.subject.0))?;
        look(&self.engine, move |rows| {
            let page = query::sources(rows, after.as_ref(), PAGE_SOURCES)?;
            let next = page.rows.last().filter(|_| page.has_more).map(|(source, _)| source.0.to_vec());
            let mut orders = Vec::new();
            for (source, row) in page.rows {
                let Some(state) = copy_state(rows, source, depot)? else { continue };
                let (welcome, order) =
                    (welcome(rows, source, &row.facts)?, serde_json::to_vec(&state).unwrap_or_default());
                orders.push(SourceOrder { source: source.0.to_vec(), welcome: Some(welcome), order });
            }
            Ok(Ok(Orders { orders, next_after: next.unwrap_or_default() }))
        })
        .await
    }

    pub(super) async fn confirmed(
        &self,
        peer: &PeerIdentity,
        request: GetConfirmedRequest,
    ) -> Result<Vec<u8>, Failure> {
        let source = SourceId(fixed(&request.source, "a source's id")?);
        let depot = self.registered(peer).await.map(|_| DepotId(peer.id.subject.0))?;
        let extent = if request.is_newest_chain { Extent::NewestChain } else { Extent::All };
        let page = look(&self.engine, move |rows| confirmed_page(rows, source, depot, extent, request.after).map(Ok));
        Ok(serde_json::to_vec(&page.await?).unwrap_or_default())
    }

    pub(super) async fn record_damage(&self, peer: &PeerIdentity, request: &SourceReport) -> Result<Done, Failure> {
        self.registered(peer).await?;
        features::ensure_implicitly(&self.engine, self.members.as_deref(), FeatureLevel::DAMAGE).await?;
        let (source, report) = report_of(&self.engine, request).await?;
        let command = ReportDamage { depot: DepotId(peer.id.subject.0), source, report };
        Ok(done(ask(&self.engine, sessionless(command.into(), peer)?).await?))
    }
}
