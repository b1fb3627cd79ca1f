//! The thread that refreshes a host's warm standbys, one at a time. A long drill must not delay them.

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_operations::Client;
use strongroom_operations::protect::failover::warm;

use super::scheduler::unattended;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);

pub(super) fn keep_running(client: &Client) {
    // The last error of each source, so that it is logged once.
    let mut errors: BTreeMap<String, String> = BTreeMap::new();
    loop {
        std::thread::park_timeout(CHECK_INTERVAL);
        let Ok(Some(folder)) = client.agent_folder() else { continue };
        for source in warm::sources(folder.path()) {
            match warm::refresh_if_due(&unattended(client.clone()), &folder, &source) {
                Ok(None) => {}
                Ok(Some(snapshot)) => {
                    errors.remove(&source);
                    tracing::info!(source, %snapshot, "refreshed a warm standby");
                }
                Err(failure) => {
                    let (error, code, next) = (failure.chain().join(": "), failure.code(), failure.next());
                    if errors.insert(source.clone(), error.clone()).as_ref() != Some(&error) {
                        tracing::warn!(source, error, %code, next, "failed to refresh a warm standby");
                    }
                }
            }
        }
    }
}
