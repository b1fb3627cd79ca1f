//! Updates the keyrings that a depot stores when a key domain publishes a new signed keyring. No pack is modified.
//!
//! The depot trusts a domain's first signed keyring because it comes from the coordinator. The coordinator accepts a
//! keyring only from a client that proves possession of a key. Every later keyring must be signed by the same authority
//! as the first.

use std::collections::BTreeMap;
use std::sync::Arc;

use strongroom_access::messages::{KeyReport, KeyUpdate};
use strongroom_core::error::Code;
use strongroom_core::id::{DomainId, SourceId};
use strongroom_core::seal::Keyring;
pub use strongroom_repository::key_revision::KeyRevision;

use super::{Refusal, Server, SourcePolicy, Stores, beside};
use crate::Depot;

/// The number of repositories whose keyrings are rewritten concurrently. Each rewrite waits for the disk or the object
/// store.
const WORKERS: usize = 8;

impl Server {
    /// Applies the keyring revisions that the coordinator sent with the residency policies, and reports them as
    /// applied. Returns `false` if the call should be repeated soon.
    pub async fn update_keys(&self, policies: &[SourcePolicy]) -> bool {
        let mut revisions: BTreeMap<DomainId, (&str, KeyRevision)> = BTreeMap::new();
        for SourcePolicy { source, welcome, .. } in policies {
            let Some(update) = &welcome.keys else { continue };
            match revisions.get_mut(&welcome.domain) {
                // Two sources of one domain came with different keyrings, so a new revision was published between two
                // pages of the policy listing. Try again later.
                Some((document, _)) if *document != update.keyring => return false,
                Some((_, revision)) => drop(revision.sources.insert(*source, update.endorsements.clone())),
                None => {
                    revisions.extend(read_revision(*source, update).map(|it| (welcome.domain, (&*update.keyring, it))));
                }
            }
        }
        let mut is_done = true;
        for (domain, (_, revision)) in revisions {
            let number = revision.keyring.revision();
            let is_whole = policies.iter().all(|it| it.welcome.domain != domain || it.welcome.keys.is_some());
            let failure = self.rewrite_keyrings(Arc::new(revision)).await.err().map(|refusal| refusal.code.number());
            let report = KeyReport { domain, revision: number, failure };
            if self.delay().is_some() {
                // The next garbage collection starts the wait for the keyrings that were replaced, and announces it.
                policies
                    .iter()
                    .filter(|it| it.welcome.domain == domain)
                    .for_each(|it| self.collections.repeat(it.source));
            }
            is_done &= is_whole && self.site.group.report_keys(report).await.is_ok() && failure.is_none();
        }
        is_done
    }

    async fn rewrite_keyrings(&self, revision: Arc<KeyRevision>) -> Result<(), Refusal> {
        let sources: Vec<SourceId> = revision.sources.keys().copied().collect();
        let workers = sources.chunks(sources.len().div_ceil(WORKERS).max(1)).map(|chunk| {
            let (revision, stores, chunk) = (Arc::clone(&revision), Arc::clone(&self.site.stores), chunk.to_vec());
            async move { beside(move || rewrite_all(&revision, stores.as_ref(), &chunk)).await? }
        });
        futures_util::future::join_all(workers).await.into_iter().collect()
    }
}

pub(super) fn read_revision(source: SourceId, update: &KeyUpdate) -> Option<KeyRevision> {
    let keyring = Keyring::from_json(update.keyring.as_bytes()).ok()?;
    Some(KeyRevision { keyring, sources: [(source, update.endorsements.clone())].into() })
}

/// Applies `revision` to the keyring of one repository: either `source`'s own repository or a shared repository.
pub(crate) fn rewrite(revision: &KeyRevision, depot: &Depot, source: SourceId) -> Result<(), Refusal> {
    super::keyrings::change(depot, Some(source), |stored| {
        let apply = |stored: &Keyring| {
            let (found, offered) = (stored.revision(), revision.keyring.revision());
            let what = format!("revision {offered} does not succeed the stored keyring, which has revision {found}");
            revision.applied_to(stored).ok_or_else(|| Refusal::new(Code::KeyringModified, what))
        };
        stored.map(|kept| apply(&kept.keyring)).transpose()
    })
}

/// Rewrites the keyrings of these sources, and continues after a failure.
pub(crate) fn rewrite_all(revision: &KeyRevision, stores: &dyn Stores, sources: &[SourceId]) -> Result<(), Refusal> {
    let mut result = Ok(());
    for source in sources {
        let found = stores.find(*source, revision.keyring.domain(), revision.keyring.profile()).map_err(Refusal::from);
        let is_shared = found.as_ref().is_ok_and(|found| found.as_ref().is_some_and(|depot| depot.view().is_some()));
        let rewritten = found.and_then(|found| found.map_or(Ok(()), |depot| rewrite(revision, &depot, *source)));
        result = result
            .and(rewritten.inspect_err(|refusal| tracing::error!(%source, %refusal, "failed to update a keyring")));
        if is_shared {
            break;
        }
    }
    result
}
