//! Filters replies for operators whose roles are limited to certain sources, so that they see only those sources.

use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::common::v1::Failure;
use strongroom_proto::operators::v1::row::Row;
use strongroom_proto::operators::v1::{Outlook, Page};

use super::access::{self, is_in_scope, require_scope};
use crate::server::engine::Engine;
use crate::state::Rows;

/// Performs a read about a source, if the access policy permits it and the caller's roles apply to that source.
pub(super) async fn read<T: Send + 'static>(
    engine: &Engine,
    peer: PeerIdentity,
    action: &'static str,
    source: String,
    look: impl FnOnce(&Rows, &PeerIdentity) -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    let caller = peer.clone();
    access::read(engine, peer, action, move |rows| {
        require_scope(rows, &caller, &source).and_then(|()| look(rows, &caller))
    })
    .await
}

/// Keeps the items that concern no source, or a source that the caller may see.
fn visible<T>(rows: &Rows, peer: &PeerIdentity, items: Vec<T>, source: impl Fn(&T) -> &str) -> Result<Vec<T>, Failure> {
    let mut kept = Vec::with_capacity(items.len());
    for item in items {
        if source(&item).parse().map_or(Ok(true), |id| is_in_scope(rows, peer, id))? {
            kept.push(item);
        }
    }
    Ok(kept)
}

pub(super) fn page(rows: &Rows, peer: &PeerIdentity, page: Page) -> Result<Page, Failure> {
    let shown =
        visible(rows, peer, page.rows, |it| if let Some(Row::Source(row)) = &it.row { &row.source } else { "" })?;
    Ok(Page { rows: shown, ..page })
}

pub(super) fn outlook(rows: &Rows, peer: &PeerIdentity, outlook: Outlook) -> Result<Outlook, Failure> {
    Ok(Outlook { sources: visible(rows, peer, outlook.sources, |it| &it.source)?, ..outlook })
}
