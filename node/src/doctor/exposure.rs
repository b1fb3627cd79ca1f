//! Checks what one stolen host or identity could read or destroy.

use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::protect::status::model::Overview;

use super::Check;
use crate::readiness::key_file;
use crate::room::settings::Settings;
use crate::stores::{FurtherStore, own_room};
use crate::takeover::has_passphrase;

const NAME: &str = "exposure";
const GUIDE: &str = "See docs/operations/hardening.md.";
/// Where `up` creates the cluster's root key.
const ROOT_KEY: &str = "up/coordinator/root/root-key.pem";

pub(super) fn all(client: &Client, overview: &Overview) -> Result<Vec<Check>, Failure> {
    let (mut checks, root) = (Vec::new(), own_room(client));
    if let Some(key) = key_file(client).filter(|key| !has_passphrase(client, key)) {
        let what = format!("{} has no passphrase, so whoever takes this host reads all snapshots", key.display());
        checks.push(Check::warning(NAME, what, format!("Backups need no key: move it off this host. {GUIDE}")));
    }
    if let Some(key) = root.iter().map(|it| it.join(ROOT_KEY)).find(|it| it.is_file()) {
        let what = format!("{} is on this host, so whoever takes it can act as any operator", key.display());
        checks.push(Check::warning(NAME, what, format!("Keep the root key offline. {GUIDE}")));
    }
    let own = root.as_deref().map(Settings::of_room).transpose()?.flatten().and_then(|it| it.depot);
    let mut locations = root.iter().flat_map(|it| FurtherStore::all(it)).map(|it| it.location).chain(own);
    let has_lock = locations.any(|it| it.split(['?', '&']).skip(1).any(|it| it.starts_with("lock=")));
    let (mut coordinator, mut deletable) = (Coordinator::look(client)?, Vec::new());
    for source in overview.sources.iter().filter(|_| !has_lock) {
        deletable.extend((coordinator.deletion_delay_ms(&source.source)? == 0).then_some(source.name.as_str()));
    }
    if !deletable.is_empty() {
        let what = format!(
            "no depot reports a deletion delay for {}, so one operator can delete every copy at once",
            deletable.join(", ")
        );
        let next = format!(
            "Unless a bucket with Object Lock has a copy, add a depot with --delete-after 7d on `join` or `depot add`. {GUIDE}"
        );
        checks.push(Check::warning(NAME, what, next));
    }
    for sandbox in strongroom_connector::sandbox::abandoned(&std::env::temp_dir()) {
        let path = sandbox.display().to_string();
        let what = format!("a crash has left the sandbox {path}, with decrypted records");
        checks.push(Check::warning(NAME, what, format!("rm -rf {}", text::quoted(&path))));
    }
    Ok(checks)
}
