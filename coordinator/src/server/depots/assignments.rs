//! Lists the sources assigned to a depot, and the peer depots from which it can replicate missing data.

use std::collections::BTreeSet;

use strongroom_core::digest::CipherSuite;
use strongroom_core::id::{DepotId, PackId, SourceId};
use strongroom_core::merkle::labelled_hash;
use strongroom_failover::placement::repair_urgency;
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::common::v1::Failure;
use strongroom_proto::depots::v1::{Charge, Charges, GetChargesRequest, Holder};

use super::{DepotService, welcome};
use crate::server::liveness::conditions;
use crate::server::requests::{fixed, look};
use crate::state::catalog::snapshots::may_be_regained;
use crate::state::cluster::failover::settings;
use crate::state::placement::{
    ActiveDepots, DepotConditions, Placement, confirmed_by, confirming, holders_of, keepers, lacks_receipts,
    snapshot_holders, unconfirmed, unsigned,
};
use crate::state::registry::contracts::Journals;
use crate::state::registry::depots::{DepotRow, DepotState};
use crate::state::registry::sources::SourceRow;
use crate::state::{Rows, Unreadable, query, residency};

/// Sources examined per page. Each costs a few hundred row reads.
const PAGE_SOURCES: usize = 64;

/// A depot's request for the list of sources that it must store or verify.
struct Query {
    depot: DepotId,
    own: DepotRow,
    is_for_verification: bool,
    conditions: DepotConditions,
    /// The pack id at which to start sampling for packs that lack a receipt from this depot. It differs for each
    /// request, so that every pack is eventually checked.
    from: PackId,
}

impl DepotService {
    pub(super) async fn charges(&self, peer: &PeerIdentity, request: &GetChargesRequest) -> Result<Charges, Failure> {
        let after = &request.after;
        let after = if after.is_empty() { None } else { Some(SourceId(fixed(after, "a source's id")?)) };
        let hash = labelled_hash(CipherSuite::Blake3, "look", &self.clock.monotonic().nanos().to_be_bytes());
        let query = Query {
            depot: DepotId(peer.id.subject.0),
            own: self.registered(peer).await?,
            is_for_verification: request.is_for_verification,
            conditions: conditions(self.liveness.as_ref()),
            from: PackId(hash.first_chunk().copied().unwrap_or_default()),
        };
        look(&self.engine, move |rows| query.page(rows, after.as_ref()).map(Ok)).await
    }
}

impl Query {
    fn page(&self, rows: &Rows, after: Option<&SourceId>) -> Result<Charges, Unreadable> {
        let page = query::sources(rows, after, PAGE_SOURCES)?;
        let next = page.rows.last().filter(|_| page.has_more).map(|(source, _)| source.0.to_vec());
        let (depots, mut charges) = (ActiveDepots::read(rows)?, Vec::new());
        for (source, row) in page.rows {
            charges.extend(if self.is_for_verification {
                self.stored(rows, source, &row)?
            } else {
                self.assigned(&depots, rows, source, &row)?
            });
        }
        Ok(Charges {
            charges,
            next_after: next.unwrap_or_default(),
            keeps_state: keepers(rows)?.contains(&self.depot),
            repair_bytes_per_s: settings(rows)?.repair_bytes_per_s,
        })
    }

    /// Returns the depot's assignment to verify a source, if the depot has confirmed that it stores any of the source's
    /// manifests.
    fn stored(&self, rows: &Rows, source: SourceId, row: &SourceRow) -> Result<Option<Charge>, Unreadable> {
        if !confirming(rows, source)?.contains(&self.depot) {
            return Ok(None);
        }
        let charge = describe(rows, source, row)?;
        Ok(Some(Charge { confirmed: confirmed_by(rows, source, self.depot, charge.newest)?, ..charge }))
    }

    /// Returns the depot's assignment for a source, if the depot is chosen to store that source. If the coordinator's
    /// catalog may have lost snapshots of the source, every compliant depot that is not marked as lost gets an
    /// assignment too.
    fn assigned(
        &self,
        depots: &ActiveDepots,
        rows: &Rows,
        source: SourceId,
        row: &SourceRow,
    ) -> Result<Option<Charge>, Unreadable> {
        let Self { depot, ref own, .. } = *self;
        let placement = Placement::among(depots, rows, source, row, &self.conditions)?;
        let chosen: BTreeSet<DepotId> = placement.replicas().into_iter().map(|(id, _)| id).collect();
        let is_chosen = chosen.contains(&depot);
        let is_asked = is_chosen
            || (own.state != DepotState::Lost
                && may_be_regained(rows, source)?
                && residency::is_compliant(rows, source, depot, own)?);
        if !is_asked {
            return Ok(None);
        }
        let charge = describe(rows, source, row)?;
        Ok(Some(Charge {
            is_uncounted: is_chosen && lacks_receipts(rows, source, depot, own)?,
            // Don't request missing receipts from a depot that was once marked as lost (`generation > 0`). Such a depot
            // signs receipts only for packs that it has read again.
            unsigned: if own.generation == 0 { unsigned(rows, source, depot, self.from)? } else { Vec::new() },
            unconfirmed: if is_chosen { unconfirmed(rows, source, depot, charge.newest)? } else { Vec::new() },
            is_elsewhere: !is_chosen,
            holders: self.holders(rows, source, chosen.into_iter().chain(placement.reactivated()).collect())?,
            urgency: self.urgency(rows, source)?,
            ..charge
        }))
    }

    /// Returns the other reachable depots that may hold any of a source's data. Depots that are known to be up come
    /// first.
    fn holders(&self, rows: &Rows, source: SourceId, mut all: BTreeSet<DepotId>) -> Result<Vec<Holder>, Unreadable> {
        all.extend(holders_of(rows, source)?.into_iter().map(|(id, _)| id).chain(confirming(rows, source)?));
        if rows.get::<Journals>(&source)?.is_some() {
            // Journal segments have no receipts, so use the depots' inventories to find the depots that may hold them.
            let holdings = residency::holdings(rows, source)?;
            all.extend(holdings.into_iter().filter(|(_, it)| it.removed.is_none()).map(|(id, _)| id));
        }
        let mut others: Vec<DepotId> =
            all.into_iter().filter(|id| *id != self.depot && self.conditions.of(id).is_reachable()).collect();
        others.sort_by_key(|id| self.conditions.of(id).liveness);
        let mut holders = Vec::new();
        for id in others {
            holders.extend(query::depot(rows, &id)?.map(|row| Holder {
                depot: id.0.to_vec(),
                name: row.name.to_string(),
                address: row.facts.address.to_string(),
            }));
        }
        Ok(holders)
    }

    fn urgency(&self, rows: &Rows, source: SourceId) -> Result<u32, Unreadable> {
        let Some((id, newest)) = query::snapshots(rows, source, None, 1)?.rows.pop() else { return Ok(0) };
        let holders = snapshot_holders(rows, &id, &newest)?;
        let reachable = holders.iter().filter(|depot| self.conditions.of(depot).is_reachable()).count();
        Ok(repair_urgency(reachable, query::contract(rows, &source)?.map_or(0, |it| it.contract().priority)))
    }
}

/// Builds the fields of a source's assignment that are the same for all depots.
fn describe(rows: &Rows, source: SourceId, row: &SourceRow) -> Result<Charge, Unreadable> {
    let welcome = welcome(rows, source, &row.facts)?;
    Ok(Charge {
        source: source.0.to_vec(),
        signer: welcome.signer,
        former_signers: welcome.former_signers,
        domain: welcome.domain,
        newest: query::head(rows, &source)?.map_or(0, |head| head.sequence),
        epoch: query::epoch(rows, &source)?.unwrap_or_default().epoch,
        ..Charge::default()
    })
}
