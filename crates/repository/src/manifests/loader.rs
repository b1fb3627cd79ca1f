//! Reads the manifests of a depot when they are first needed, one chain at a time.
//!
//! A snapshot needs the manifests from the last full snapshot up to its own. The next one is read too, because its head
//! authenticates them. If any of these is damaged or missing, all manifests are read, so that damage is reported and
//! handled in one way.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::OnceLock;

use strongroom_core::id::SourceId;
use strongroom_core::manifest::{ManifestHead, NeededPacks, UnverifiedManifest, VerifiedManifest};
use strongroom_core::seal::VerifyingKey;
use strongroom_retention::order::Tombstones;

use crate::Depot;
use crate::backend::{BackendError, Listing, StoredManifest};
use crate::verify::heads::{Chain, gaps, read_listed, read_tombstones};
use crate::verify::{Finding, Heads};

/// Up to this many manifests are read all at once, which takes no longer than finding the needed ones.
const READ_AT_ONCE_MAX: usize = 16;

/// A depot's listing, and the manifests that have been read.
pub(super) struct Loader {
    pub(super) depot: Depot,
    signers: BTreeMap<SourceId, Vec<VerifyingKey>>,
    listing: Listing<StoredManifest>,
    tombstones: BTreeMap<SourceId, Tombstones>,
    /// One for each listed manifest. If it is filled, so are those before it in its chain.
    slots: BTreeMap<(SourceId, u64), OnceLock<Box<VerifiedManifest>>>,
    all: OnceLock<Heads>,
    /// Stands in for `all` if reading failed where no error can be returned.
    unreadable: OnceLock<Heads>,
}

impl Loader {
    /// Lists the manifests.
    pub(super) fn open(depot: &Depot, signers: BTreeMap<SourceId, Vec<VerifyingKey>>) -> Result<Self, BackendError> {
        let listing = depot.backend().list_manifests()?;
        let tombstones = read_tombstones(depot, &listing)?;
        let slots = listing.items.iter().map(|it| ((it.source, it.sequence), OnceLock::new())).collect();
        let (all, unreadable) = (OnceLock::new(), OnceLock::new());
        let loader = Self { depot: depot.clone(), signers, listing, tombstones, slots, all, unreadable };
        if loader.slots.len() <= READ_AT_ONCE_MAX {
            loader.all()?;
        }
        Ok(loader)
    }

    pub(super) const fn depot(&self) -> &Depot {
        &self.depot
    }

    pub(super) fn has_all(&self) -> bool {
        self.all.get().is_some()
    }

    pub(super) const fn tombstones(&self) -> &BTreeMap<SourceId, Tombstones> {
        &self.tombstones
    }

    pub(super) fn set_tombstones(&mut self, tombstones: BTreeMap<SourceId, Tombstones>) {
        if let Some(all) = self.all.get_mut() {
            all.set_tombstones(tombstones.clone());
        }
        self.tombstones = tombstones;
    }

    pub(super) fn signers_of(&self, source: SourceId) -> Vec<VerifyingKey> {
        self.signers.get(&source).cloned().unwrap_or_default()
    }

    /// Reads all manifests.
    pub(super) fn all(&self) -> Result<&Heads, BackendError> {
        if let Some(all) = self.all.get() {
            return Ok(all);
        }
        let mut heads = read_listed(&self.depot, &self.listing, &|source| self.signers_of(source))?;
        heads.set_tombstones(self.tombstones.clone());
        tracing::info!(manifests = heads.verified.len(), findings = heads.findings.len(), "manifests read");
        Ok(self.all.get_or_init(|| heads))
    }

    /// The same, with a failure as a finding of each source.
    pub(super) fn all_or_findings(&self) -> &Heads {
        self.all().unwrap_or_else(|error| {
            let finding = |source| Finding::BadManifest { source, sequence: 1, why: error.to_string() };
            let findings = self.sources().into_iter().map(finding).collect();
            self.unreadable.get_or_init(|| Heads { findings, ..Heads::default() })
        })
    }

    /// The findings that need no further read.
    pub(super) fn known_findings(&self) -> Vec<Finding> {
        let of_listing = |source| {
            let prunable = self.tombstones.get(&source).map_or_default(Tombstones::prunable);
            gaps(source, &self.sequences(source).into_iter().collect(), &prunable)
        };
        self.all
            .get()
            .map_or_else(|| self.sources().into_iter().flat_map(of_listing).collect(), |it| it.findings.clone())
    }

    /// The sources with a manifest that is not known to be invalid.
    pub(super) fn sources(&self) -> BTreeSet<SourceId> {
        match self.all.get() {
            Some(all) => all.verified.iter().map(|it| it.head().source).collect(),
            None => self.listing.items.iter().map(|it| it.source).filter(|it| self.signers.contains_key(it)).collect(),
        }
    }

    /// The sequence numbers of a source's manifests that are not known to be invalid, ascending.
    pub(super) fn sequences(&self, source: SourceId) -> Vec<u64> {
        match self.all.get() {
            Some(all) => within(all, source, &(0..=u64::MAX)).map(|it| it.head().sequence).collect(),
            None => self.listed(source, 0..=u64::MAX).collect(),
        }
    }

    fn listed(&self, source: SourceId, range: RangeInclusive<u64>) -> impl DoubleEndedIterator<Item = u64> {
        self.slots.range((source, *range.start())..=(source, *range.end())).map(|((_, sequence), _)| *sequence)
    }

    fn loaded(&self, source: SourceId, sequence: u64) -> Option<&VerifiedManifest> {
        self.slots.get(&(source, sequence))?.get().map(Box::as_ref)
    }

    /// A source's valid manifests in a range, ascending.
    pub(super) fn range(
        &self,
        source: SourceId,
        range: RangeInclusive<u64>,
    ) -> Result<Vec<&VerifiedManifest>, BackendError> {
        if range.is_empty() {
            return Ok(Vec::new());
        }
        let unread = || self.listed(source, range.clone()).filter(|it| self.loaded(source, *it).is_none());
        let bounds = unread().next().zip(unread().next_back());
        if self.has_all() || !bounds.map_or(Ok(true), |(first, last)| self.load(source, first, last))? {
            return Ok(within(self.all()?, source, &range).collect());
        }
        Ok(self.listed(source, range).filter_map(|it| self.loaded(source, it)).collect())
    }

    /// Reads the manifests from the start of the chain of `first` up to `last`. Returns `false` if they are not intact.
    fn load(&self, source: SourceId, first: u64, last: u64) -> Result<bool, BackendError> {
        let mut files = Vec::new();
        for (sequence, read) in self.depot.read_manifests(source, self.listed(source, 0..=last.saturating_add(1)).rev())
        {
            let bytes = match read {
                Err(BackendError::NoManifest { .. }) => return Ok(false),
                read => read?,
            };
            let is_start =
                sequence <= first && UnverifiedManifest::parse(&bytes).is_ok_and(|it| it.claimed_head().restarts_packs);
            files.push((sequence, bytes));
            if is_start {
                break;
            }
        }
        let (mut chain, mut heads) = (Chain::new(source, self.signers_of(source)), Heads::default());
        for (sequence, bytes) in files.into_iter().rev() {
            chain.add(sequence, &bytes, &mut heads);
        }
        let is_collected = |sequence| self.tombstones.get(&source).is_some_and(|it| it.collected.contains(sequence));
        let mut is_intact = heads.findings.is_empty();
        heads.follow_packs(source, |it, packs| is_intact &= packs.is_some() || is_collected(it.head().sequence));
        tracing::info!(manifests = heads.verified.len(), findings = heads.findings.len(), "manifests read");
        for manifest in heads.verified.into_iter().filter(|it| is_intact && it.head().sequence <= last) {
            if let Some(slot) = self.slots.get(&(source, manifest.head().sequence)) {
                slot.get_or_init(|| Box::new(manifest));
            }
        }
        Ok(is_intact)
    }

    /// The packs that a snapshot needs; `None` if a manifest of its chain is lost.
    pub(super) fn needed_packs(&self, head: &ManifestHead) -> Option<NeededPacks> {
        let mut chain = Vec::new();
        for sequence in (1..=head.sequence).rev() {
            let earlier = self.range(head.source, sequence..=sequence).ok()?.pop()?.head();
            chain.push(earlier);
            if earlier.restarts_packs {
                break;
            }
        }
        let mut packs = NeededPacks::new();
        chain.into_iter().rev().try_for_each(|it| packs.apply(it)).ok().map(|()| packs)
    }
}

fn within<'a>(all: &'a Heads, source: SourceId, range: &RangeInclusive<u64>) -> std::slice::Iter<'a, VerifiedManifest> {
    let key = |it: &VerifiedManifest| (it.head().source, it.head().sequence);
    let start = all.verified.partition_point(|it| key(it) < (source, *range.start()));
    let end = all.verified.partition_point(|it| key(it) <= (source, *range.end()));
    all.verified.get(start..end).unwrap_or_default().iter()
}
