//! Sends this depot's stored erasures, and withdrawals of erasures, back to a cluster that has lost them.

use std::collections::BTreeMap;
use std::sync::Arc;

use strongroom_core::id::SourceId;
use strongroom_retention::erasures::ErasureList;
use strongroom_retention::order::Role;

use super::{Assignment, ExtendedSourceOrder, Refusal, Server, SourceInfo, beside};

/// The maximum number of erasure entries in one request to the coordinator. Each entry becomes one coordinator command.
const ENTRIES_PER_REQUEST: usize = 16;

/// Compares the stored erasure lists with the cluster's, at startup and whenever one of the cluster's lists changes.
#[derive(Default)]
pub(super) struct ErasureRecovery {
    /// For each source, the cluster's erasure list that was last found to contain every entry that this depot stores.
    complete: BTreeMap<SourceId, ErasureList>,
}

impl ErasureRecovery {
    /// Sends the coordinator the stored erasures that it lacks. Returns `false` if the call should be repeated soon.
    pub(super) async fn run(
        &mut self,
        server: &Server,
        orders: &[ExtendedSourceOrder],
        assignments: &[Assignment],
    ) -> bool {
        // The cluster's erasure lists arrive in deletion orders, so a source without an order has an empty list.
        let (empty, mut sources, mut is_done) = (ErasureList::default(), BTreeMap::new(), true);
        for assignment in assignments {
            sources.insert(assignment.source, (&assignment.welcome, &empty));
        }
        for ExtendedSourceOrder { source, welcome, order } in orders {
            if order.role != Role::Erased {
                sources.insert(*source, (welcome, &order.erasures));
            }
        }
        for (source, (welcome, known)) in sources {
            if self.complete.get(&source) == Some(known) {
                continue;
            }
            self.complete.remove(&source);
            if !known.is_empty() {
                // Execute the deletion order again even if its version is unchanged, because a recovered cluster reuses
                // version numbers.
                server.collections.repeat(source);
            }
            match restore(server, source, welcome.clone(), known).await {
                Ok(0) => {
                    self.complete.insert(source, known.clone());
                }
                Ok(entries) => {
                    tracing::warn!(%source, entries, "erasures that the cluster had lost were restored");
                    is_done = false;
                }
                Err(refusal) => {
                    tracing::warn!(%source, %refusal, "failed to restore erasures that the cluster may lack");
                }
            }
        }
        is_done
    }
}

/// Sends the coordinator the stored erasure entries that are missing from its list, `known`. Returns the number of
/// missing entries.
async fn restore(
    server: &Server,
    source: SourceId,
    welcome: SourceInfo,
    known: &ErasureList,
) -> Result<usize, Refusal> {
    let site = Arc::clone(&server.site);
    let read = move || -> Result<ErasureList, Refusal> {
        let Some(depot) = site.stores.find(source, welcome.domain, welcome.signer.profile())? else {
            return Ok(ErasureList::default());
        };
        depot.erasures(source).map_err(|failure| Refusal::new(failure.code(), failure.chain().join(": ")))
    };
    let mut lost = beside(read).await??.entries;
    lost.retain(|entry| !known.covers(entry));
    for entries in lost.chunks(ENTRIES_PER_REQUEST) {
        server.site.group.restore_erasures(source, entries).await?;
    }
    Ok(lost.len())
}
