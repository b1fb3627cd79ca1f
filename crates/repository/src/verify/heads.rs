//! Reads all heads of a depot, source by source along their chains.

use std::collections::BTreeMap;

use strongroom_core::id::SourceId;
use strongroom_core::manifest::{
    ManifestHead, NeededPacks, PackRef, Predecessor, UnverifiedManifest, VerifiedManifest,
};
use strongroom_core::seal::VerifyingKey;
use strongroom_retention::Sequences;
use strongroom_retention::order::Tombstones;

use super::{Finding, Signers};
use crate::backend::{BackendError, Listing, StoredManifest};
use crate::depot::{Depot, DepotError};

/// The manifests of a depot that have valid signatures.
#[derive(Debug, Default)]
pub struct Heads {
    /// By source, then by sequence.
    pub verified: Vec<VerifiedManifest>,
    /// What is wrong with the others, and with the chains.
    pub findings: Vec<Finding>,
    /// The forgotten snapshots of each source, according to the depot.
    pub tombstones: BTreeMap<SourceId, Tombstones>,
}

impl Heads {
    /// Replaces the tombstones, and reports the gaps that the new ones do not explain.
    pub fn set_tombstones(&mut self, tombstones: BTreeMap<SourceId, Tombstones>) {
        self.tombstones = tombstones;
        self.findings.retain(|it| !matches!(it, Finding::MissingManifest { .. }));
        let heads = || self.verified.iter().map(VerifiedManifest::head);
        let (mut stored, mut needed) = (BTreeMap::<_, Vec<u64>>::new(), BTreeMap::<_, Vec<u64>>::new());
        for (source, sequence) in
            heads().map(|it| (it.source, it.sequence)).chain(self.findings.iter().filter_map(position))
        {
            stored.entry(source).or_default().push(sequence);
        }
        for head in heads().filter(|it| !it.restarts_packs && !self.is_collected(it)) {
            needed.entry(head.source).or_default().push(head.sequence.saturating_sub(1));
        }
        for (source, stored) in stored {
            let prunable = self.tombstones.get(&source).map_or_default(Tombstones::prunable);
            // No tombstone explains the gap before an increment that is not collected.
            let explained = prunable.without(&needed.remove(&source).into_iter().flatten().collect());
            self.findings.extend(gaps(source, &stored.into_iter().collect(), &explained));
        }
        self.findings.sort_by_key(position);
    }

    /// Whether a snapshot was forgotten.
    pub fn is_forgotten(&self, head: &ManifestHead) -> bool {
        self.tombstones.get(&head.source).is_some_and(|it| it.forgotten.contains(head.sequence))
    }

    /// Whether a snapshot's packs are deleted, or about to be.
    pub fn is_collected(&self, head: &ManifestHead) -> bool {
        self.tombstones.get(&head.source).is_some_and(|it| it.collected.contains(head.sequence))
    }

    /// Whether a finding is the missing manifest of a collected snapshot. A bundle need not have it.
    pub fn is_collected_gap(&self, finding: &Finding) -> bool {
        let Finding::MissingManifest { source, sequence } = finding else { return false };
        self.tombstones.get(source).is_some_and(|it| it.collected.contains(*sequence))
    }

    /// Every pack that must be there, ascending by id.
    pub fn packs(&self) -> Vec<PackRef> {
        let heads = self.verified.iter().map(VerifiedManifest::head);
        let added = heads.filter(|head| !self.is_collected(head)).flat_map(|head| &head.packs_added);
        added.map(|pack| (pack.pack, *pack)).collect::<BTreeMap<_, _>>().into_values().collect()
    }

    /// The heads of a source along its chain.
    pub fn of_source(&self, source: SourceId) -> impl Iterator<Item = &VerifiedManifest> {
        self.verified.iter().filter(move |manifest| manifest.head().source == source)
    }

    /// The packs that a snapshot needs, according to the manifest chain.
    pub fn needed_packs(&self, head: &ManifestHead) -> Option<NeededPacks> {
        let mut needed = None;
        self.follow_packs(head.source, |manifest, packs| {
            if manifest.head().sequence == head.sequence {
                needed = packs.cloned();
            }
        });
        needed
    }

    /// Walks a source's manifest chain, and yields each snapshot with the packs that it needs.
    pub fn follow_packs<'a>(
        &'a self,
        source: SourceId,
        mut visit: impl FnMut(&'a VerifiedManifest, Option<&NeededPacks>),
    ) {
        let mut packs = NeededPacks::new();
        let (mut next, mut is_known) = (1, true);
        for manifest in self.of_source(source) {
            let head = manifest.head();
            let follows = head.restarts_packs || (is_known && head.sequence == next);
            is_known = packs.apply(head).is_ok() && follows;
            next = head.sequence.saturating_add(1);
            visit(manifest, is_known.then_some(&packs));
        }
    }
}

/// The source and sequence number of a finding about a manifest.
const fn position(finding: &Finding) -> Option<(SourceId, u64)> {
    match *finding {
        Finding::BadManifest { source, sequence, .. } | Finding::MissingManifest { source, sequence } => {
            Some((source, sequence))
        }
        _ => None,
    }
}

/// One finding for each range of manifests that is neither stored nor explained.
pub(crate) fn gaps(source: SourceId, stored: &Sequences, explained: &Sequences) -> Vec<Finding> {
    let missing = Sequences::range(1, stored.last().unwrap_or_default()).without(stored).without(explained);
    missing.ranges().iter().map(|&(sequence, _)| Finding::MissingManifest { source, sequence }).collect()
}

/// Reads and checks every manifest. A bad head, or a gap that no tombstone explains, is a finding; reading continues after
/// it, with that link unverified.
pub fn read_heads(depot: &Depot, signers: Signers<'_>) -> Result<Heads, DepotError> {
    let listing = depot.backend().list_manifests()?;
    let mut heads = read_listed(depot, &listing, signers)?;
    heads.set_tombstones(read_tombstones(depot, &listing)?);
    Ok(heads)
}

/// The tombstones of the sources in a listing.
pub(crate) fn read_tombstones(
    depot: &Depot,
    listing: &Listing<StoredManifest>,
) -> Result<BTreeMap<SourceId, Tombstones>, BackendError> {
    let firsts = listing.items.chunk_by(|a, b| a.source == b.source).filter_map(<[_]>::first);
    firsts.map(|it| Ok((it.source, depot.tombstones(it.source)?))).collect()
}

/// Reads and checks the listed manifests. Gaps are reported when the caller sets the tombstones.
pub(crate) fn read_listed(
    depot: &Depot,
    listing: &Listing<StoredManifest>,
    signers: Signers<'_>,
) -> Result<Heads, BackendError> {
    let mut heads = Heads::default();
    heads.findings.extend(listing.foreign.iter().cloned().map(|path| Finding::ForeignFile { path }));
    for manifests in listing.items.chunk_by(|a, b| a.source == b.source) {
        let Some(&StoredManifest { source, .. }) = manifests.first() else { continue };
        let mut chain = Chain::new(source, signers(source));
        for (sequence, read) in depot.read_manifests(source, manifests.iter().map(|it| it.sequence)) {
            match read {
                // It was pruned after the listing.
                Err(BackendError::NoManifest { .. }) if depot.tombstones(source)?.collected.contains(sequence) => {}
                read => chain.add(sequence, &read?, &mut heads),
            }
        }
    }
    Ok(heads)
}

/// The progress through one source's chain.
pub(crate) struct Chain {
    source: SourceId,
    signers: Vec<VerifyingKey>,
    next: u64,
    after: Predecessor,
    /// The packs needed so far, while every head from the last restart on was good.
    packs: Option<NeededPacks>,
}

impl Chain {
    pub(crate) const fn new(source: SourceId, signers: Vec<VerifyingKey>) -> Self {
        Self { source, signers, next: 1, after: Predecessor::None, packs: None }
    }

    pub(crate) fn add(&mut self, sequence: u64, bytes: &[u8], heads: &mut Heads) {
        let source = self.source;
        if sequence != self.next {
            self.lose_track();
        }
        self.next = sequence.saturating_add(1);
        let verified = match UnverifiedManifest::parse(bytes) {
            Ok(manifest) if manifest.claimed_head().source != source => Err("it belongs to another source".to_owned()),
            Ok(manifest) => manifest.verify(&self.signers, self.after).map_err(|error| error.to_string()),
            Err(error) => Err(error.to_string()),
        };
        let why = match verified {
            Ok(manifest) if manifest.head().sequence != sequence => {
                "its sequence number does not match its file name".to_owned()
            }
            Ok(mut manifest) => match self.apply(&manifest) {
                Ok(()) => {
                    self.after = manifest.as_predecessor();
                    manifest.link_base(&heads.verified);
                    heads.verified.push(manifest);
                    return;
                }
                Err(why) => why,
            },
            Err(why) => why,
        };
        heads.findings.push(Finding::BadManifest { source, sequence, why });
        self.lose_track();
    }

    /// Updates the list of packs. A restart clears it first.
    fn apply(&mut self, manifest: &VerifiedManifest) -> Result<(), String> {
        let head = manifest.head();
        if head.restarts_packs {
            self.packs = Some(NeededPacks::new());
        }
        match &mut self.packs {
            Some(packs) => packs.apply(head).map_err(|error| error.to_string()),
            None => Ok(()),
        }
    }

    fn lose_track(&mut self) {
        self.after = Predecessor::Unchecked;
        self.packs = None;
    }
}
