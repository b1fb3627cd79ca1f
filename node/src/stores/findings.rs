//! Names a store's outage in `status` and in alerts, in place of the symptoms that the coordinator sees.

use std::path::Path;

use strongroom_operations::Client;
use strongroom_operations::installation::finding::Finding;

use super::watch::Outage;
use super::{FurtherStore, own_room};
use crate::room::settings::Settings;
use crate::room::store::{Store, is_url, owner_id};
use crate::selection::shares_credentials;

/// The kinds of finding about a source that lacks a copy.
const MISSING_COPY: [&str; 3] = ["policy_unmet", "unprotected", "never_protected"];

/// Why a store can't be used, and the next step. Without `up`, only directories are checked: a bucket may be slow to fail.
fn outage(client: &Client, root: &Path, name: &str, location: &str) -> Option<(String, String)> {
    if client.has_scheduler() || is_url(location) {
        return Outage::of(root, name).recorded();
    }
    let failure = Store::open(location).ok()?.require_owner(&owner_id(root).ok()?).err()?;
    Some((failure.chain().join(": "), failure.next().to_owned()))
}

pub(crate) fn explain(client: &Client, findings: &mut Vec<Finding>) {
    // The thread that sends alerts reaches its own room by an endpoint.
    let by_endpoint =
        || client.location.room.clone().filter(|it| shares_credentials(it, client.location.identity.as_deref()));
    let Some(root) = own_room(client).or_else(by_endpoint) else { return };
    let own = Settings::of_room(&root).ok().flatten().and_then(|it| Some((it.own_depot().name, it.depot?)));
    let further = FurtherStore::all(&root);
    let mut next = (!further.is_empty() && !client.has_scheduler())
        .then(|| "Start `strongroom up`, which fills this host's further stores.".to_owned());
    for (name, location) in own.into_iter().chain(further.into_iter().map(|it| (it.place.name, it.location))) {
        let Some((what, remedy)) = outage(client, &root, &name, &location) else { continue };
        let about = format!("depot {name}");
        findings.retain(|it| it.kind != "no_compliant_depot" && (it.about != about || it.kind == "depot_lost"));
        findings.insert(0, Finding::attention("store_unavailable", about, what, &remedy));
        next = Some(remedy);
    }
    let Some(next) = next else { return };
    for finding in findings.iter_mut().filter(|it| MISSING_COPY.contains(&it.kind)) {
        finding.next.clone_from(&next);
    }
}
