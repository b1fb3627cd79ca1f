//! Lists a depot's snapshots from their manifest heads. Needs no secret key.
//!
//! A head is accepted only if its source signed it. The signing keys come from the coordinator, or from the keyring if
//! there is no coordinator or it does not know the source.

pub mod catalog;
mod loader;
pub mod selector;
pub mod tags;
#[cfg(test)]
mod tests;

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::{Arc, OnceLock};

use catalog::Catalog;
use loader::Loader;
use serde::{Deserialize, Serialize};
use strongroom_core::error::Code;
use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_core::manifest::{ManifestHead, NeededPacks, VerifiedManifest};
use strongroom_core::seal::{Keyring, VerifyingKey};
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_retention::Sequences;
use strongroom_retention::erasures::ErasureList;
use strongroom_retention::order::Tombstones;
use strongroom_retention::suspects::{Assessment, SuspectSummary};

use crate::Depot;
use crate::segments::Segments;
use crate::verify::{Finding, Heads};

const UNREADABLE: &str = "can't read the depot's manifests";

/// The snapshots of a depot.
///
/// Methods that return a `Result` read only the manifests that they need. Those that cover all snapshots and can't fail,
/// such as [`Self::heads`] and [`Self::of_source`], belong after [`Self::read`] or [`Self::read_all`].
pub struct Manifests {
    loader: Loader,
    /// Set when the repository is decrypted, for the tags that the catalog lacks.
    pub(crate) keys: OnceLock<Arc<dyn crate::opened::DepotKeys>>,
    /// The sources' names.
    pub names: BTreeMap<SourceId, String>,
    /// The statistics of the run that took each snapshot, where known.
    pub runs: BTreeMap<SnapshotId, RunFacts>,
    /// The snapshots that have the copies that their policy requires.
    pub protected: BTreeSet<SnapshotId>,
    /// The snapshots without an intact copy, by source and sequence number.
    pub damaged: BTreeSet<(SourceId, u64)>,
    /// Each source's suspect snapshots; absent if no coordinator was consulted.
    pub suspects: BTreeMap<SourceId, SuspectSummary>,
    /// Each source's erasures. Those of an absent source are read from the depot.
    pub erasures: BTreeMap<SourceId, ErasureList>,
    /// The newest snapshot of each source in a room's catalog, with its sequence number.
    pub committed: BTreeMap<SourceId, (SnapshotId, u64)>,
    /// Sources whose snapshots a stopped room can't read: they have another keyring, or are only in other depots.
    pub elsewhere: BTreeSet<SourceId>,
    /// Sources that may not be decrypted everywhere.
    pub limited: BTreeSet<SourceId>,
    /// Removed sources with the names that they had, the most recently removed first.
    pub removed: Vec<(SourceId, String)>,
    /// The coordinator's list of the snapshots.
    pub catalog: Catalog,
    /// When they were read, for relative times.
    pub now: WallTime,
    /// Whether forgotten snapshots are offered for as long as their packs are there.
    pub offers_forgotten: bool,
    /// Keeps a room's garbage collection waiting.
    pub read_lock: Option<Box<dyn Any + Send + Sync>>,
}

/// The signing keys of each source.
pub struct Signers {
    /// The public keys that may have signed the manifests of each source.
    pub known: BTreeMap<SourceId, Vec<VerifyingKey>>,
}

impl Signers {
    /// The signers that a keyring lists.
    pub fn of_keyring(keyring: &Keyring) -> Self {
        Self { known: keyring.sources().map(|source| (source, keyring.signers(source).to_vec())).collect() }
    }

    /// These keys for these sources.
    pub const fn of_sources(known: BTreeMap<SourceId, Vec<VerifyingKey>>) -> Self {
        Self { known }
    }

    /// One source, of which one key is known.
    pub fn only(source: SourceId, key: VerifyingKey) -> Self {
        Self { known: BTreeMap::from([(source, vec![key])]) }
    }

    /// One source with all of its keys.
    pub fn of_source(source: SourceId, keys: Vec<VerifyingKey>) -> Self {
        Self { known: BTreeMap::from([(source, keys)]) }
    }

    /// The keys that may have signed a source's heads.
    pub fn of(&self, source: SourceId) -> Vec<VerifyingKey> {
        self.known.get(&source).cloned().unwrap_or_default()
    }
}

impl Manifests {
    /// Reads and checks all heads of a depot. Sources have no names yet.
    pub fn read(depot: &Depot, signers: &Signers, now: WallTime) -> Result<Self, Failure> {
        let manifests = Self::open(depot, signers, now)?;
        manifests.read_all()?;
        Ok(manifests)
    }

    /// Lists the manifests of a depot, which are then read on demand. Sources have no names yet.
    pub fn open(depot: &Depot, signers: &Signers, now: WallTime) -> Result<Self, Failure> {
        let loader = Loader::open(depot, signers.known.clone()).attempt(|| UNREADABLE)?;
        let (names, runs, protected) = (BTreeMap::new(), BTreeMap::new(), BTreeSet::new());
        Ok(Self {
            loader,
            keys: OnceLock::new(),
            names,
            runs,
            protected,
            damaged: BTreeSet::new(),
            suspects: BTreeMap::new(),
            erasures: BTreeMap::new(),
            committed: BTreeMap::new(),
            elsewhere: BTreeSet::new(),
            limited: BTreeSet::new(),
            removed: Vec::new(),
            catalog: Catalog::default(),
            now,
            offers_forgotten: false,
            read_lock: None,
        })
    }

    /// The erasures of a source.
    pub fn erasures_of(&self, source: SourceId) -> Result<ErasureList, Failure> {
        self.erasures.get(&source).cloned().map_or_else(|| self.loader.depot.erasures(source), Ok)
    }

    /// Reads and checks all heads, unless that was done.
    pub fn read_all(&self) -> Result<&Heads, Failure> {
        self.loader.all().attempt(|| UNREADABLE)
    }

    /// Whether all heads have been read.
    pub fn has_read_all(&self) -> bool {
        self.loader.has_all()
    }

    /// The sequence numbers of a source's snapshots that are not forgotten, ascending. It reads nothing, so some of their
    /// manifests may turn out to be invalid.
    pub fn sequences(&self, source: SourceId) -> Vec<u64> {
        let hidden = self.hidden(source);
        self.loader.sequences(source).into_iter().filter(|it| hidden.is_none_or(|all| !all.contains(*it))).collect()
    }

    /// The same with the forgotten snapshots whose packs are still stored.
    pub fn uncollected(&self, source: SourceId) -> Vec<u64> {
        let (mut all, tombstones) = (self.loader.sequences(source), self.loader.tombstones().get(&source));
        all.retain(|sequence| tombstones.is_none_or(|it| !it.collected.contains(*sequence)));
        all
    }

    /// The manifest with a sequence number, also of a forgotten snapshot; `None` if it is missing or invalid.
    pub fn with_sequence(&self, source: SourceId, sequence: u64) -> Result<Option<&VerifiedManifest>, Failure> {
        Ok(self.loader.range(source, sequence..=sequence).attempt(|| UNREADABLE)?.pop())
    }

    /// The highest sequence number of a source's manifests, also of forgotten snapshots. It reads nothing.
    pub fn last_stored(&self, source: SourceId) -> Option<u64> {
        self.loader.sequences(source).pop()
    }

    /// A source's snapshots in a range of sequence numbers that are not forgotten, ascending.
    pub fn range(&self, source: SourceId, range: RangeInclusive<u64>) -> Result<Vec<&VerifiedManifest>, Failure> {
        let read = self.loader.range(source, range).attempt(|| UNREADABLE)?;
        Ok(read.into_iter().filter(|it| !self.is_hidden(it)).collect())
    }

    /// All snapshots of a source that are not forgotten, ascending.
    pub fn history(&self, source: SourceId) -> Result<Vec<&VerifiedManifest>, Failure> {
        self.range(source, 0..=u64::MAX)
    }

    /// A source's snapshots before a sequence number that are not forgotten, the newest first. They are read as the
    /// iterator advances.
    pub fn before(&self, source: SourceId, end: u64) -> impl Iterator<Item = Result<&VerifiedManifest, Failure>> {
        let (mut unread, mut size) = (self.sequences(source), 1_usize);
        unread.retain(|it| *it < end);
        let batches = std::iter::from_fn(move || {
            let batch = unread.split_off(unread.len().saturating_sub(size));
            size = size.saturating_mul(4);
            Some(self.range(source, *batch.first()?..=*batch.last()?))
        });
        batches.flat_map(|batch| {
            batch.map_or_else(|failure| vec![Err(failure)], |it| it.into_iter().rev().map(Ok).collect())
        })
    }

    /// A source's newest snapshot that is not forgotten.
    pub fn newest(&self, source: SourceId) -> Result<Option<&VerifiedManifest>, Failure> {
        self.before(source, u64::MAX).next().transpose()
    }

    /// Lists the journal segments of a source whose base has at least this sequence number. They must be signed with the
    /// same keys as its manifests.
    pub fn segments(&self, source: SourceId, from_base: u64) -> Result<Segments, Failure> {
        Segments::list(
            source,
            self.loader.signers_of(source),
            vec![Arc::clone(self.loader.depot().backend())],
            from_base,
        )
    }

    /// Refuses a source that has snapshots, none of which can be read here.
    pub fn require_here(&self, source: SourceId) -> Result<(), Failure> {
        if !self.elsewhere.contains(&source) {
            return Ok(());
        }
        let name = self.name(source);
        let what = format!("the snapshots of {name} are outside the room's own repository, and the room is stopped");
        Err(Failure::new(Code::DepotUnreachable, what)
            .advise("Start the room with `strongroom up`, or read their depot with `strongroom rescue`."))
    }

    /// Whether a source's policy limits where it is decrypted.
    pub fn limits_readers(&self, source: SourceId) -> bool {
        self.limited.contains(&source)
    }

    /// Sets the sources' names.
    pub fn set_names(&mut self, names: BTreeMap<SourceId, String>) {
        self.names = names;
    }

    /// The sources that have snapshots, ascending by id.
    pub fn sources(&self) -> BTreeSet<SourceId> {
        self.loader.sources()
    }

    /// Replaces the depot's tombstones, which nobody has signed, with the coordinator's.
    pub fn set_tombstones(&mut self, tombstones: BTreeMap<SourceId, Tombstones>) {
        self.loader.set_tombstones(tombstones);
    }

    /// All manifests, those of forgotten snapshots too.
    pub fn heads(&self) -> &Heads {
        self.loader.all_or_findings()
    }

    /// Whether a snapshot is excluded from listings and selectors, because it was forgotten or collected.
    pub fn is_hidden(&self, manifest: &VerifiedManifest) -> bool {
        self.hidden(manifest.head().source).is_some_and(|it| it.contains(manifest.head().sequence))
    }

    /// The number of a source's snapshots that are excluded so, the pruned ones too.
    pub fn hidden_count(&self, source: SourceId) -> u64 {
        let taken = Sequences::range(1, self.last_stored(source).unwrap_or_default());
        self.hidden(source).map_or(0, |it| it.within(&taken).count())
    }

    fn hidden(&self, source: SourceId) -> Option<&Sequences> {
        self.loader
            .tombstones()
            .get(&source)
            .map(|it| if self.offers_forgotten { &it.collected } else { &it.forgotten })
    }

    /// All snapshots that are not forgotten, the oldest first.
    pub fn by_time(&self) -> Vec<&VerifiedManifest> {
        let mut all: Vec<_> = self.heads().verified.iter().filter(|it| !self.is_hidden(it)).collect();
        all.sort_by_key(|manifest| (manifest.head().started, manifest.head().sequence));
        all
    }

    /// The snapshots of a source that are not forgotten, by sequence number.
    pub fn of_source(&self, source: SourceId) -> impl Iterator<Item = &VerifiedManifest> {
        self.heads().of_source(source).filter(|it| !self.is_hidden(it))
    }

    /// What is wrong with manifests and chains.
    pub fn findings(&self) -> &[Finding] {
        &self.heads().findings
    }

    /// What is wrong with the listing, and with the manifests that have been read.
    pub fn known_findings(&self) -> Vec<Finding> {
        self.loader.known_findings()
    }

    /// The sequence numbers of a source's manifests that are known to be corrupt or missing, and are not forgotten.
    #[doc(hidden)]
    pub fn unreadable(&self, source: SourceId) -> Vec<u64> {
        let sequence = |finding| match finding {
            Finding::BadManifest { source: of, sequence, .. } | Finding::MissingManifest { source: of, sequence } => {
                (of == source && self.hidden(source).is_none_or(|it| !it.contains(sequence))).then_some(sequence)
            }
            _ => None,
        };
        self.known_findings().into_iter().filter_map(sequence).collect()
    }

    /// A source's name, or its id if the coordinator does not know it.
    pub fn name(&self, source: SourceId) -> String {
        self.names.get(&source).cloned().unwrap_or_else(|| source.to_string())
    }

    /// The source with a name or id.
    pub fn source_named(&self, name: &str) -> Option<SourceId> {
        let by_name = self.names.iter().find(|(_, known)| *known == name).map(|(source, _)| *source);
        let by_id = || name.parse().ok().filter(|id| self.last_stored(*id).is_some());
        let by_former_name = || self.removed.iter().find(|(_, former)| former == name).map(|(source, _)| *source);
        by_name.or_else(by_id).or_else(by_former_name)
    }

    /// The name that a removed source had. A rebuilt coordinator knows only its id.
    pub fn former_name(&self, source: SourceId) -> Option<String> {
        self.removed.iter().find(|(id, name)| *id == source && *name != id.to_string()).map(|(_, name)| name.clone())
    }

    /// The statistics of the run that took a snapshot.
    pub fn run(&self, snapshot: SnapshotId) -> Option<RunFacts> {
        self.runs.get(&snapshot).copied()
    }

    /// Whether the coordinator reports that a snapshot has the copies that its policy requires.
    pub fn is_protected(&self, snapshot: SnapshotId) -> bool {
        self.protected.contains(&snapshot)
    }

    /// What the coordinator knows of a snapshot's comparison with earlier ones.
    pub fn assess(&self, head: &ManifestHead) -> Assessment {
        self.suspects.get(&head.source).map_or_default(|it| it.state.assess(head.sequence))
    }

    /// The packs that a snapshot needs, according to the manifest chain.
    pub fn needed_packs(&self, head: &ManifestHead) -> Option<NeededPacks> {
        self.loader.needed_packs(head)
    }

    /// Walks a source's manifest chain, and yields each snapshot with the packs that it needs.
    pub fn follow_packs<'a>(&'a self, source: SourceId, visit: impl FnMut(&'a VerifiedManifest, Option<&NeededPacks>)) {
        self.heads().follow_packs(source, visit);
    }
}

/// The statistics of a backup run, for listings.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct RunFacts {
    /// Bytes read from the source.
    pub bytes_read: u64,
    /// Bytes that reached the depot, overhead included.
    pub bytes_stored: u64,
    /// From the start of the command to the commit.
    pub duration_ms: u64,
}
