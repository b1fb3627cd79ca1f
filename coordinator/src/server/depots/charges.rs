//! What a depot is to hold.
//!
//! Owns the list of sources whose packs go to a depot, and of those that hold them besides: what it lacks, it can copy there.

use std::collections::BTreeMap;

use strongroom_core::digest::Profile;
use strongroom_core::id::{DepotId, PackId, SourceId};
use strongroom_core::merkle::labelled_hash;
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::common::v1::Failure;
use strongroom_proto::depots::v1::{Charge, Charges, Holder};

use super::{DepotService, welcome};
use crate::server::asking::{fixed, look};
use crate::state::catalog::snapshots::may_be_regained;
use crate::state::placement::{depots_for, holders_of, is_lawful, keepers, lacks_receipts, unconfirmed, unsigned};
use crate::state::registry::depots::{DepotRow, DepotState};
use crate::state::registry::sources::SourceRow;
use crate::state::{Rows, Unreadable, query};

/// Sources that are looked at for one page. Each costs some hundred rows.
const SOURCES_A_PAGE: usize = 64;

impl DepotService {
    pub(super) async fn charges(&self, peer: &PeerIdentity, after: &[u8]) -> Result<Charges, Failure> {
        let after = if after.is_empty() { None } else { Some(SourceId(fixed(after, "a source's id")?)) };
        let own = self.registered(peer).await?;
        let depot = DepotId(peer.id.subject.0);
        // Each time elsewhere, so that all packs are looked at in the end, and few at once.
        let hash = labelled_hash(Profile::Blake3, "look", &self.clock.monotonic().nanos().to_be_bytes());
        let from = PackId(hash.first_chunk().copied().unwrap_or_default());
        look(&self.engine, move |rows| page(rows, (depot, &own), after.as_ref(), from).map(Ok)).await
    }
}

fn page(
    rows: &Rows,
    (depot, own): (DepotId, &DepotRow),
    after: Option<&SourceId>,
    from: PackId,
) -> Result<Charges, Unreadable> {
    let page = query::sources(rows, after, SOURCES_A_PAGE)?;
    let next = page.rows.last().filter(|_| page.has_more).map(|(source, _)| source.0.to_vec());
    let mut charges = Vec::new();
    for (source, row) in page.rows {
        charges.extend(charge(rows, (depot, own), (source, &row), from)?);
    }
    Ok(Charges { charges, next_after: next.unwrap_or_default(), keeps_state: keepers(rows)?.contains(&depot) })
}

/// What a depot has to know of a source that goes to it; nothing if it goes elsewhere. Where the group may have lost snapshots
/// of a source, each depot hears of it that may hold any.
fn charge(
    rows: &Rows,
    (depot, own): (DepotId, &DepotRow),
    (source, row): (SourceId, &SourceRow),
    from: PackId,
) -> Result<Option<Charge>, Unreadable> {
    let newest = query::head(rows, &source)?.map_or(0, |head| head.sequence);
    let chosen = depots_for(rows, source, row)?;
    let is_chosen = chosen.iter().any(|(id, _)| *id == depot);
    let is_asked = is_chosen
        || (own.state != DepotState::Lost && is_lawful(rows, &row.terms, own)? && may_be_regained(rows, source)?);
    if !is_asked {
        return Ok(None);
    }
    // One that was lost once signs for nothing that it has not read again.
    let unsigned = if own.generation == 0 { unsigned(rows, source, depot, from)? } else { Vec::new() };
    let welcome = welcome(&row.facts);
    let others: BTreeMap<DepotId, DepotRow> =
        chosen.into_iter().chain(holders_of(rows, source)?).filter(|(id, _)| *id != depot).collect();
    Ok(Some(Charge {
        source: source.0.to_vec(),
        signer: welcome.signer,
        domain: welcome.domain,
        newest,
        is_uncounted: is_chosen && lacks_receipts(rows, source, depot, own)?,
        unsigned,
        unconfirmed: if is_chosen { unconfirmed(rows, source, depot, newest)? } else { Vec::new() },
        is_elsewhere: !is_chosen,
        epoch: query::epoch(rows, &source)?.unwrap_or_default().epoch,
        holders: others
            .into_iter()
            .map(|(id, row)| Holder {
                depot: id.0.to_vec(),
                name: row.name.to_string(),
                address: row.facts.address.to_string(),
            })
            .collect(),
    }))
}
