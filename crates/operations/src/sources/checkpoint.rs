//! Rebuilds a source checkpoint from the source's snapshots.

use strongroom_backup::capture::backup::Readoption;
use strongroom_core::manifest::VerifiedManifest;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::decryptor::{Decryptor, OpenSnapshot};
use strongroom_repository::manifests::Manifests;

use crate::Client;

/// The new checkpoint: the newest snapshot, plus the classes that only earlier snapshots have.
pub fn readoption(
    client: &Client,
    decryptor: &Decryptor,
    manifests: &Manifests,
    newest: &OpenSnapshot,
) -> Result<Readoption, Failure> {
    let head = newest.manifest.head();
    let what = || format!("can't continue from snapshot {}", head.snapshot);
    let mut readoption = Readoption::of(&newest.manifest, &newest.view()?).attempt(what)?;
    let mut earlier: Vec<&VerifiedManifest> = manifests.history(head.source)?;
    earlier.reverse();
    let mut failures = Vec::new();
    for manifest in earlier {
        if !readoption.lacks_any_of(manifest.head()) {
            continue;
        }
        let snapshot = manifest.head().snapshot;
        let recalled = decryptor.stored_snapshot(manifests, manifest).and_then(|open| {
            let view = open.view()?;
            readoption.recall(&view).attempt(|| format!("can't read the classes of snapshot {snapshot}"))
        });
        failures.extend(recalled.err());
    }
    if let Some(first) = failures.first() {
        let (number, why) =
            (text::plural(failures.len() as u64, "earlier snapshot", "earlier snapshots"), first.chain());
        client.warn(format!(
            "{number} can't be read ({}). Classes that exist only there start a new history if they reappear",
            why.join(": ")
        ));
    }
    Ok(readoption)
}
