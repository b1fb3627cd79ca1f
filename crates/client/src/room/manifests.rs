//! The snapshots of a depot, from the heads in it. Needs no secret.
//!
//! A head counts only if its source signed it. Which key that is, the room's group says, and for sources that it does not
//! know, or without a room, the keyring.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_coordinator::state::placement::damage::impact;
use strongroom_coordinator::state::{query, residency, retention};
use strongroom_core::error::Code;
use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_core::manifest::{ManifestHead, NeededPacks, VerifiedManifest};
use strongroom_core::seal::{Keyring, VerifyingKey};
use strongroom_core::time::WallTime;
use strongroom_depot::Depot;
use strongroom_depot::verify::{Finding, Heads, read_heads};
use strongroom_retention::order::Tombstones;

use super::Room;
use super::group::{Look, unread};
use super::locks::Held;
use super::source_state::RunFacts;
use crate::Client;
use crate::failure::{Attempt as _, Failure};

/// The snapshots of a depot.
pub(crate) struct Manifests {
    heads: Heads,
    names: BTreeMap<SourceId, String>,
    runs: BTreeMap<SnapshotId, RunFacts>,
    protected: BTreeSet<SnapshotId>,
    /// The snapshots without an intact copy, by source and sequence number.
    pub(crate) damaged: BTreeSet<(SourceId, u64)>,
    /// The newest snapshot of each source in a room's catalog, with its sequence number.
    pub(crate) committed: BTreeMap<SourceId, (SnapshotId, u64)>,
    /// Sources whose snapshots a stopped room can't read: they have another keyring, or are only in other depots.
    elsewhere: BTreeSet<SourceId>,
    /// Sources that may not be decrypted everywhere.
    limited: BTreeSet<SourceId>,
    /// Removed sources with the names that they had, the most recently removed first.
    removed: Vec<(SourceId, String)>,
    /// The times that the coordinator lists for snapshots, which differ slightly from those in their manifests.
    pub(crate) listed_times: BTreeMap<SnapshotId, WallTime>,
    /// When they were read, for relative times.
    pub(super) now: WallTime,
    /// Whether forgotten snapshots are offered for as long as their packs are there.
    pub(crate) offers_forgotten: bool,
    /// Keeps a room's garbage collection waiting.
    _reading: Option<Held>,
}

/// Who signs the heads of each source.
pub(crate) struct Signers {
    known: BTreeMap<SourceId, Vec<VerifyingKey>>,
}

impl Signers {
    /// The keyring's word alone.
    pub(crate) fn of_keyring(keyring: &Keyring) -> Self {
        Self { known: keyring.sources().map(|source| (source, keyring.signers(source).to_vec())).collect() }
    }

    /// These keys for these sources.
    pub(crate) const fn of_sources(known: BTreeMap<SourceId, Vec<VerifyingKey>>) -> Self {
        Self { known }
    }

    /// One source, of which one key is known.
    pub(crate) fn only(source: SourceId, key: VerifyingKey) -> Self {
        Self { known: BTreeMap::from([(source, vec![key])]) }
    }

    /// One source with all of its keys.
    pub(crate) fn of_source(source: SourceId, keys: Vec<VerifyingKey>) -> Self {
        Self { known: BTreeMap::from([(source, keys)]) }
    }

    /// The keys that may have signed a source's heads.
    pub(crate) fn of(&self, source: SourceId) -> Vec<VerifyingKey> {
        self.known.get(&source).cloned().unwrap_or_default()
    }
}

impl Room {
    /// Who signs: the keyring's word for sources that the group does not know.
    pub(crate) fn signers(&self) -> Result<Signers, Failure> {
        self.signers_in(&self.look()?)
    }

    fn signers_in(&self, group: &Look<'_>) -> Result<Signers, Failure> {
        let keyring = self.depot().read_keyring().attempt(|| "can't read the room's keyring")?;
        let mut known = keyring.as_ref().map(|keyring| Signers::of_keyring(keyring).known).unwrap_or_default();
        known.extend(group.signers()?);
        Ok(Signers { known })
    }

    /// Reads and checks all heads.
    pub(crate) fn manifests(&self) -> Result<Manifests, Failure> {
        let (reading, group) = (self.begin_read(), self.look()?);
        let signers = self.signers_in(&group)?;
        let tombstones = |source| Ok((source, retention::tombstones(group.rows(), source).attempt(unread)?));
        let tombstones = group.sources_with_snapshots()?.into_iter().map(tombstones).collect::<Result<_, Failure>>()?;
        let names: BTreeMap<_, _> = group.sources()?.into_iter().map(|(name, (id, _))| (id, name)).collect();
        let protected = group.protected()?;
        let mut elsewhere = if self.daemons().is_some() { group.sources_with_snapshots()? } else { BTreeSet::new() };
        let removed = group.removed_sources()?;
        let (mut limited, mut damaged, mut committed) = (BTreeSet::new(), BTreeSet::new(), BTreeMap::new());
        for source in group.sources_with_snapshots()? {
            let head = query::head(group.rows(), &source).attempt(unread)?;
            committed.extend(head.map(|head| (source, (head.snapshot, head.sequence))));
            let unrestorable = impact(group.rows(), source).attempt(unread)?.unwrap_or_default().unrestorable;
            damaged.extend(unrestorable.into_iter().map(|sequence| (source, sequence)));
            let rules = residency::of(group.rows(), source).attempt(unread)?;
            limited.extend((!rules.reader(&BTreeSet::new()).is_allowed()).then_some(source));
        }
        drop(group);
        let runs = names.keys().flat_map(|source| self.runs_of(*source)).collect();
        let mut read = Manifests::read(self.depot(), &signers, self.clock().wall())?;
        read.set_tombstones(tombstones);
        elsewhere.retain(|source| names.contains_key(source) && read.heads.of_source(*source).next().is_none());
        Ok(Manifests {
            names,
            runs,
            protected,
            damaged,
            committed,
            elsewhere,
            limited,
            removed,
            _reading: reading,
            ..read
        })
    }
}

impl Manifests {
    /// Reads and checks all heads of a depot. Sources have no names yet.
    pub(crate) fn read(depot: &Depot, signers: &Signers, now: WallTime) -> Result<Self, Failure> {
        let heads = read_heads(depot, &|source| signers.of(source)).attempt(|| "can't read the depot's manifests")?;
        tracing::info!(manifests = heads.verified.len(), findings = heads.findings.len(), "manifests read");
        let (names, runs, protected) = (BTreeMap::new(), BTreeMap::new(), BTreeSet::new());
        Ok(Self {
            heads,
            names,
            runs,
            protected,
            damaged: BTreeSet::new(),
            committed: BTreeMap::new(),
            elsewhere: BTreeSet::new(),
            limited: BTreeSet::new(),
            removed: Vec::new(),
            listed_times: BTreeMap::new(),
            now,
            offers_forgotten: false,
            _reading: None,
        })
    }

    /// Refuses a source that has snapshots, none of which can be read here.
    pub(crate) fn require_here(&self, source: SourceId) -> Result<(), Failure> {
        if !self.elsewhere.contains(&source) {
            return Ok(());
        }
        let name = self.name(source);
        let what = format!("the snapshots of {name} are outside the room's own repository, and the room is stopped");
        Err(Failure::new(Code::DepotUnreachable, what)
            .advise("Start the room with `strongroom up`, or read their depot with `strongroom rescue`."))
    }

    /// Whether a source's policy limits where it is decrypted.
    pub(crate) fn limits_readers(&self, source: SourceId) -> bool {
        self.limited.contains(&source)
    }

    /// Warns about each source whose snapshots are left out for that reason.
    pub(crate) fn warn_of_omitted(&self, client: &Client) {
        for failure in self.elsewhere.iter().filter_map(|source| self.require_here(*source).err()) {
            client.warn(format!("{failure}. {}", failure.next()));
        }
    }

    /// Gives the sources their names.
    pub(crate) fn call(&mut self, names: BTreeMap<SourceId, String>) {
        self.names = names;
    }

    /// The sources that have snapshots, ascending by id.
    pub(crate) fn sources(&self) -> BTreeSet<SourceId> {
        self.heads.verified.iter().map(|manifest| manifest.head().source).collect()
    }

    /// Replaces the depot's tombstones, which nobody has signed, with the coordinator's.
    pub(crate) fn set_tombstones(&mut self, tombstones: BTreeMap<SourceId, Tombstones>) {
        self.heads.tombstones = tombstones;
    }

    /// All manifests, those of forgotten snapshots too.
    pub(crate) const fn heads(&self) -> &Heads {
        &self.heads
    }

    pub(crate) fn is_hidden(&self, manifest: &VerifiedManifest) -> bool {
        if self.offers_forgotten {
            self.heads.is_collected(manifest.head())
        } else {
            self.heads.is_forgotten(manifest.head())
        }
    }

    /// All snapshots that are not forgotten, the oldest first.
    pub(crate) fn by_time(&self) -> Vec<&VerifiedManifest> {
        let mut all: Vec<_> = self.heads.verified.iter().filter(|it| !self.is_hidden(it)).collect();
        all.sort_by_key(|manifest| (manifest.head().started, manifest.head().sequence));
        all
    }

    /// The snapshots of a source that are not forgotten, by sequence number.
    pub(crate) fn of_source(&self, source: SourceId) -> impl Iterator<Item = &VerifiedManifest> {
        self.heads.of_source(source).filter(|it| !self.is_hidden(it))
    }

    /// What is wrong with manifests and chains.
    pub(crate) fn findings(&self) -> &[Finding] {
        &self.heads.findings
    }

    /// What a source is called here; its id, if the group does not know it.
    pub(crate) fn name(&self, source: SourceId) -> String {
        self.names.get(&source).cloned().unwrap_or_else(|| source.to_string())
    }

    /// The source with a name or id.
    pub(crate) fn source_named(&self, name: &str) -> Option<SourceId> {
        let by_name = self.names.iter().find(|(_, known)| *known == name).map(|(source, _)| *source);
        let by_id = || name.parse().ok().filter(|id| self.heads.of_source(*id).next().is_some());
        let by_former_name = || self.removed.iter().find(|(_, former)| former == name).map(|(source, _)| *source);
        by_name.or_else(by_id).or_else(by_former_name)
    }

    /// The name that a removed source had. A rebuilt coordinator knows only its id.
    pub(crate) fn former_name(&self, source: SourceId) -> Option<String> {
        self.removed.iter().find(|(id, name)| *id == source && *name != id.to_string()).map(|(_, name)| name.clone())
    }

    /// What is remembered of the run that took a snapshot.
    pub(crate) fn run(&self, snapshot: SnapshotId) -> Option<RunFacts> {
        self.runs.get(&snapshot).copied()
    }

    /// Whether the group says that a snapshot has the copies that its contract asks for.
    pub(crate) fn is_protected(&self, snapshot: SnapshotId) -> bool {
        self.protected.contains(&snapshot)
    }

    /// The packs that a snapshot needs, as far as the chain of heads tells.
    pub(crate) fn needed_packs(&self, head: &ManifestHead) -> Option<NeededPacks> {
        self.heads.needed_packs(head)
    }

    /// Follows a source's chain: each snapshot with the packs that it needs, as far as the heads up to it tell.
    pub(crate) fn follow_packs<'a>(
        &'a self,
        source: SourceId,
        visit: impl FnMut(&'a VerifiedManifest, Option<&NeededPacks>),
    ) {
        self.heads.follow_packs(source, visit);
    }
}
