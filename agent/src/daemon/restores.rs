//! Decides which reported restores have written into a source. The agent has to decide this, because the operator's
//! host does not know the source's address.

use std::sync::Arc;

use strongroom_core::digest::IdFunctions;
use strongroom_retention::suspects::{ComparisonContext, WatchedRestore};

use super::job::JobContext;
use crate::registered::RegisteredSource;

impl JobContext {
    /// Removes from `known` the restores that wrote to a database other than this source's. Restores with no recorded
    /// target are kept. Opens no connection.
    pub fn with_own_restores(&self, source: &RegisteredSource, mut known: ComparisonContext) -> ComparisonContext {
        let own = || {
            let (url, options) = (&source.secrets.url, self.settings.connect_options(Arc::clone(&self.machine.clock)));
            let address = self.connectors.for_url(url).ok()?.live_target(url, &options).ok()?.place();
            let ids = IdFunctions::new(self.folder.profile(), &source.secrets.id_key());
            Some(WatchedRestore::target_digest(&ids, &address))
        };
        known.restores.retain(|it| it.target.is_none() || it.target == own());
        known
    }
}
