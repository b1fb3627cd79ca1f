//! Upgrades version 1 rooms, which had a catalog file and no coordinator.
//!
//! ```text
//!   catalog.redb ─► state/agent/<source>/source ─► member built from the depot ─► room.toml, version 2 ─► catalog gone
//! ```
//!
//! The catalog is only read, so an interrupted upgrade restarts, with new agent and depot ids, until `room.toml` has
//! version 2.

mod catalog;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use catalog::Catalog;
use strongroom_agent_state::registered::RegisteredSource;
use strongroom_coordinator::state::query;
use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;
use strongroom_operations::installation::file_lock;
use strongroom_operations::sources::registration::free_name;
use strongroom_platform::disk::{Disk, durable_replace};
use strongroom_repository::manifests::RunFacts;

use super::Room;
use super::coordinator::state_unreadable;
use super::rebuild::remove_folder;
use super::settings::{FirstSettings, Found, Parts, Settings};
use crate::layout::paths;

/// The catalog of a room of the first version, and its lock.
const CATALOG: &str = "state/catalog.redb";
const CATALOG_LOCK: &str = "state/catalog.lock";

/// Upgrades a room, unless another process has done so meanwhile.
pub(super) fn upgrade(
    root: PathBuf,
    disk: &Arc<dyn Disk>,
    first: &FirstSettings,
    client: &Client,
) -> Result<Room, Failure> {
    let what = || "can't upgrade the room to this release's version";
    // A process of the earlier release may be at work in the catalog; one of this release holds the member's lock.
    let _catalog = file_lock::wait_for(&root.join(CATALOG_LOCK))?;
    let mut upgraded =
        Room::assemble(root, Arc::clone(disk), first.with(Parts::mint(client.entropy.as_ref())?)?, client)?;
    let held = upgraded.lock_member()?;
    if let Found::Current(settings) = Settings::read(disk.as_ref())? {
        upgraded.settings = settings;
        return Ok(upgraded);
    }
    remove_folder(&upgraded.root().join(paths::MEMBER))?;
    let (renamed, runs) = upgraded.migrate_sources(disk.exists(CATALOG).attempt(what)?)?;
    let rebuilt = upgraded.rebuild()?;
    drop(held);
    upgraded.sort_runs(&runs)?;
    durable_replace(disk, paths::SETTINGS, upgraded.settings.to_toml()?.as_bytes()).attempt(what)?;
    for left in [CATALOG, CATALOG_LOCK] {
        if disk.exists(left).attempt(what)? {
            disk.remove(left).attempt(what)?;
        }
    }
    upgraded.notices.push("the room was upgraded to version 2: earlier releases can no longer open it".to_owned());
    upgraded.notices.extend(rebuilt);
    upgraded.notices.extend(renamed);
    Ok(upgraded)
}

impl Room {
    /// Copies the catalog's sources into the agent's files. Returns the notices and the runs.
    fn migrate_sources(&self, is_there: bool) -> Result<(Vec<String>, BTreeMap<SnapshotId, RunFacts>), Failure> {
        if !is_there {
            return Ok((Vec::new(), BTreeMap::new()));
        }
        let catalog = Catalog::open(&self.root().join(CATALOG), self.host().clone())?;
        let (mut names, mut renamed) = (BTreeSet::new(), Vec::new());
        for source in catalog.sources()? {
            let name = free_name(&source.name, &names);
            if name != source.name {
                renamed.push(format!("the source {} was renamed to {name}", source.name));
            }
            names.insert(name.clone());
            self.save_source(&RegisteredSource { name, ..source })?;
        }
        Ok((renamed, catalog.runs()?))
    }

    /// Writes the runs of each source beside it.
    fn sort_runs(&self, runs: &BTreeMap<SnapshotId, RunFacts>) -> Result<(), Failure> {
        let mut sorted: BTreeMap<SourceId, Vec<_>> = BTreeMap::new();
        let coordinator = self.open_coordinator()?;
        for (snapshot, facts) in runs {
            if let Some(row) = query::snapshot(coordinator.rows(), snapshot).attempt(state_unreadable)? {
                sorted.entry(row.source).or_default().push((row.facts.sequence, *snapshot, *facts));
            }
        }
        drop(coordinator);
        let kept: BTreeSet<SourceId> = self.stored_source_ids()?.into_iter().collect();
        for (source, mut runs) in sorted {
            runs.sort_by_key(|(sequence, ..)| *sequence);
            if kept.contains(&source) {
                self.put_runs(source, runs.into_iter().map(|(_, snapshot, facts)| (snapshot, facts)).collect())?;
            }
        }
        Ok(())
    }
}
