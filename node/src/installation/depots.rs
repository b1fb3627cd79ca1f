//! Reads and maintains the depot of a stopped room in this process.

use std::sync::Arc;

use strongroom_core::id::SourceId;
use strongroom_core::seal::Keyring;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::installation::damage;
use strongroom_operations::installation::depots::{CatalogSource, Collected, Depots, Located, StoredCopy};
use strongroom_operations::installation::finding::Finding;
use strongroom_operations::protect::status::hosts::own_volume;
use strongroom_operations::read::reader_site::declare;
use strongroom_repository::Depot;
use strongroom_repository::decrypted::OpenRepository;
use strongroom_repository::key_revision::KeyRevision;
use strongroom_repository::manifests::Manifests;
use strongroom_repository::manifests::tags::split_tag;

use crate::room::Room;
use crate::room::integrity::of_room_keyring;

pub(super) struct EmbeddedDepot;

impl Depots for EmbeddedDepot {
    fn locate(&self, client: &Client, selectors: &[&str]) -> Result<Vec<Located>, Failure> {
        let copy = RoomCopy::open(client)?;
        let manifests = &copy.manifests;
        let locate = |selector: &&str| {
            // A tag may need the key, so it is resolved after decryption.
            let newest = split_tag(selector).map(|(name, _)| format!("{name}@latest"));
            let head = manifests.select(newest.as_deref().unwrap_or(selector))?.head();
            require_reader(client, manifests, head.source)?;
            warn_if_newest_is_lost(client, manifests, head.source);
            Ok(Located {
                source: head.source,
                name: manifests.name(head.source),
                wanted: head.snapshot.to_string(),
                listed: Vec::new(),
                copies: vec![Arc::clone(&copy) as _],
            })
        };
        selectors.iter().map(locate).collect()
    }

    fn copies(&self, client: &Client, sources: &[CatalogSource]) -> Result<Vec<Arc<dyn StoredCopy>>, Failure> {
        let copy = RoomCopy::open(client)?;
        for source in sources {
            match copy.manifests.require_here(source.id) {
                Ok(()) => require_reader(client, &copy.manifests, source.id)?,
                Err(failure) => client.warn(format!("{failure}. {}", failure.next())),
            }
        }
        Ok(vec![copy])
    }

    fn check(&self, client: &Client, source: SourceId) -> Result<bool, Failure> {
        Room::of(client)?.check_copy(source).inspect(|_| client.installation().host.notify(client))
    }

    fn garbage_bytes(&self, client: &Client, sources: &[SourceId]) -> Result<Vec<u64>, Failure> {
        let room = Room::of(client)?;
        let idle = room.idle_packs()?;
        sources.iter().map(|source| room.garbage_bytes(*source, idle.as_ref())).collect()
    }

    fn collect(&self, client: &Client, sources: &[SourceId], with_orphans: bool) -> Result<Vec<Collected>, Failure> {
        let room = Room::of(client)?;
        let idle = if with_orphans { room.idle_packs()? } else { None };
        let collect = |source: &SourceId| {
            let swept = room.collect(*source, idle.as_ref())?;
            Ok(Collected { bytes: swept.bytes, is_postponed: swept.is_interrupted, locked_until: swept.locked_until })
        };
        sources.iter().map(collect).collect()
    }

    fn keyring(&self, client: &Client) -> Result<Option<Keyring>, Failure> {
        client.installation().exists.then(|| Room::of(client)?.trusted_keyring()).transpose()
    }

    fn add_keyrings(&self, client: &Client, keyrings: &[(SourceId, Keyring)]) -> Result<(), Failure> {
        if client.installation().exists { Room::of(client)?.add_keyrings(keyrings) } else { Ok(()) }
    }

    fn update_keys(&self, client: &Client, revision: &KeyRevision) -> Result<(), Failure> {
        Room::of(client)?.update_keys(revision)
    }

    fn unreported_problems(&self, client: &Client, sources: &[(&str, &str)]) -> Vec<Finding> {
        own_volume(client).into_iter().chain(of_room_keyring(client, sources)).collect()
    }

    fn unreported_free_bytes(&self, client: &Client) -> Option<u64> {
        Room::of(client).ok().filter(|room| room.store().is_none())?.disk().free_space().ok()
    }
}

/// The room's repository, which all its sources share.
struct RoomCopy {
    room: Room,
    manifests: Arc<Manifests>,
}

impl RoomCopy {
    fn open(client: &Client) -> Result<Arc<Self>, Failure> {
        let room = Room::of(client)?;
        Ok(Arc::new(Self { manifests: Arc::new(room.open_manifests()?), room }))
    }
}

impl StoredCopy for RoomCopy {
    fn depot_name(&self) -> &str {
        self.room.settings().depot_name()
    }

    fn replica_of(&self) -> Option<SourceId> {
        None
    }

    fn connect(&self) -> Result<Depot, Failure> {
        Ok(self.room.depot().clone())
    }

    fn manifests(&self, _: &Client) -> Result<(Depot, Arc<Manifests>), Failure> {
        Ok((self.room.depot().clone(), Arc::clone(&self.manifests)))
    }

    fn decrypt(&self, client: &Client) -> Result<OpenRepository, Failure> {
        let (depot, manifests) = self.manifests(client)?;
        // Updating the room's index would read every pack of a long history.
        let decryptor =
            if manifests.has_read_all() { self.room.decryptor(client) } else { self.room.on_demand_decryptor(client) };
        Ok(OpenRepository::new(depot, decryptor?, manifests, None))
    }
}

/// Refuses a reader that may not decrypt a source of a stopped room.
fn require_reader(client: &Client, manifests: &Manifests, source: SourceId) -> Result<(), Failure> {
    if !manifests.limits_readers(source) {
        return Ok(());
    }
    declare(client, &mut Coordinator::look(client)?, source, &manifests.name(source)).map(drop)
}

/// Warns if a stopped room's depot has lost a source's newest manifest, because `latest` then selects an earlier snapshot.
fn warn_if_newest_is_lost(client: &Client, manifests: &Manifests, source: SourceId) {
    let Some(&(snapshot, sequence)) = manifests.committed.get(&source) else { return };
    let is_recorded = manifests.damaged.contains(&(source, sequence));
    let was_stored = is_recorded || manifests.is_protected(snapshot);
    if was_stored && manifests.last_stored(source) < Some(sequence) {
        let (id, name) = (text::short(snapshot), manifests.name(source));
        client.warn(format!(
            "the manifest of {id}, the newest snapshot of {name}, is corrupt or missing: using earlier snapshots"
        ));
        if !is_recorded {
            damage::check(client, source);
        }
    }
}
