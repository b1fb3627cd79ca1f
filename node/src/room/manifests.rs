//! Reads the manifests in a room's depot, with what its catalog knows of them.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_coordinator::state::catalog::retention::{erasures, suspects};
use strongroom_coordinator::state::placement::damage::impact;
use strongroom_coordinator::state::{query, residency, retention};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_repository::manifests::catalog::{Catalog, CatalogEntry};
use strongroom_repository::manifests::{Manifests, Signers};

use super::Room;
use super::coordinator::{CoordinatorView, state_unreadable};

impl CoordinatorView<'_> {
    fn catalog(&self) -> Result<Catalog, Failure> {
        let mut entries = Vec::new();
        for source in self.sources_with_snapshots()? {
            let (mut after, mut has_more) = (None, true);
            while has_more {
                let page =
                    query::snapshots(self.rows(), source, after, query::PAGE_ROWS_MAX).attempt(state_unreadable)?;
                has_more = page.has_more;
                for (snapshot, row) in page.rows {
                    let taken = retention::taken(self.rows(), &row).attempt(state_unreadable)?;
                    let tags = retention::tags(self.rows(), source, row.facts.sequence).attempt(state_unreadable)?;
                    entries.push(CatalogEntry { snapshot, source, sequence: row.facts.sequence, taken, tags });
                    after = Some(row.facts.sequence);
                }
            }
        }
        Ok(Catalog::new(entries))
    }
}

impl Room {
    fn signers_in(&self, coordinator: &CoordinatorView<'_>) -> Result<Signers, Failure> {
        let keyring = self.depot().read_keyring().attempt(|| "can't read the room's keyring")?;
        let mut known = keyring.as_ref().map_or_default(|keyring| Signers::of_keyring(keyring).known);
        known.extend(coordinator.signers()?);
        Ok(Signers { known })
    }

    /// Reads and checks all heads.
    pub(crate) fn manifests(&self) -> Result<Manifests, Failure> {
        let manifests = self.open_manifests()?;
        manifests.read_all()?;
        Ok(manifests)
    }

    /// Lists the manifests, which are then read on demand.
    pub(crate) fn open_manifests(&self) -> Result<Manifests, Failure> {
        let (reading, coordinator) = (self.begin_read(), self.read_coordinator()?);
        let signers = self.signers_in(&coordinator)?;
        let tombstones =
            |source| Ok((source, retention::tombstones(coordinator.rows(), source).attempt(state_unreadable)?));
        let tombstones =
            coordinator.sources_with_snapshots()?.into_iter().map(tombstones).collect::<Result<_, Failure>>()?;
        let names: BTreeMap<_, _> = coordinator.sources()?.into_iter().map(|(name, (id, _))| (id, name)).collect();
        let protected = coordinator.protected()?;
        let mut elsewhere =
            if self.daemons().is_some() { coordinator.sources_with_snapshots()? } else { BTreeSet::new() };
        let removed = coordinator.removed_sources()?;
        let (mut limited, mut damaged, mut committed) = (BTreeSet::new(), BTreeSet::new(), BTreeMap::new());
        let (mut findings, mut erased) = (BTreeMap::new(), BTreeMap::new());
        for source in coordinator.sources_with_snapshots()? {
            findings.insert(source, suspects::summary(coordinator.rows(), source, None).attempt(state_unreadable)?);
            let list = erasures::list(coordinator.rows(), source).attempt(state_unreadable)?;
            erased.extend((!list.is_empty()).then_some((source, list)));
            let head = query::head(coordinator.rows(), &source).attempt(state_unreadable)?;
            committed.extend(head.map(|head| (source, (head.snapshot, head.sequence))));
            let unrestorable =
                impact(coordinator.rows(), source).attempt(state_unreadable)?.unwrap_or_default().unrestorable;
            damaged.extend(unrestorable.into_iter().map(|sequence| (source, sequence)));
            let rules = residency::of(coordinator.rows(), source).attempt(state_unreadable)?;
            limited.extend((!rules.reader(&BTreeSet::new()).is_allowed()).then_some(source));
        }
        let catalog = coordinator.catalog()?;
        drop(coordinator);
        let runs = names.keys().flat_map(|source| self.runs_of(*source)).collect();
        let mut read = Manifests::open(self.depot(), &signers, self.clock().wall())?;
        read.set_tombstones(tombstones);
        elsewhere.retain(|source| names.contains_key(source) && read.last_stored(*source).is_none());
        (read.catalog, read.erasures) = (catalog, erased);
        (read.names, read.removed, read.runs) = (names, removed, runs);
        (read.protected, read.damaged, read.committed) = (protected, damaged, committed);
        (read.elsewhere, read.limited, read.suspects) = (elsewhere, limited, findings);
        read.read_lock = reading.map(|lock| Box::new(lock) as _);
        Ok(read)
    }

    /// The manifests alone, for a room whose coordinator is in use by `up`.
    pub(crate) fn manifests_without_catalog(&self) -> Result<Manifests, Failure> {
        let mut read =
            Manifests::read(self.depot(), &Signers::of_keyring(&self.trusted_keyring()?), self.clock().wall())?;
        read.runs = read.sources().into_iter().flat_map(|source| self.runs_of(source)).collect();
        Ok(read)
    }
}
