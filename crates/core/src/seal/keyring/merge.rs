//! Compares and merges keyrings, without needing a recovery key.
//!
//! Entries can be added to an unsigned keyring, but never removed. A signed keyring's keys are replaced as a whole by a
//! later revision. That revision must be signed by the keyring's authority, or by a successor that the authority has
//! certified.

use std::collections::{BTreeMap, BTreeSet};

use super::{Epoch, Keyring, Source, Wrap};
use crate::seal::VerifyingKey;

fn is_subset<T: Ord>(some: impl IntoIterator<Item = T>, all: impl IntoIterator<Item = T>) -> bool {
    let all = BTreeSet::from_iter(all);
    some.into_iter().all(|one| all.contains(&one))
}

impl Source {
    fn signer_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.signers.iter().map(VerifyingKey::as_bytes)
    }

    fn has_id_key_of(&self, other: &Self) -> bool {
        (self.epoch, &self.id_key) == (other.epoch, &other.id_key)
    }
}

impl Keyring {
    fn is_of_domain(&self, other: &Self) -> bool {
        (self.profile, self.domain) == (other.profile, other.domain)
    }

    /// Whether the signed epochs and wraps of `other` may replace those of this keyring.
    ///
    /// An unsigned `self` names no authority, so it can't show who is entitled to sign `other`. Certificates in `other`
    /// can still prove that. If there are none, the caller must have obtained `other` from an origin that it trusts.
    fn accepts_keys_of(&self, other: &Self) -> bool {
        self.is_of_domain(other)
            && self.first_epoch() == other.first_epoch()
            && other.generation() >= self.generation()
            && (other.is_certified() || !self.is_certified())
            && self.authority().is_none_or(|own| other.authorities().any(|it| it == own.as_bytes()))
            && other.has_valid_signature()
    }

    /// Combines this keyring's sources with the signed epochs and wraps of `other`. Returns `None` if `other` is older,
    /// or is signed by an unrelated authority.
    pub fn with_keys_of(&self, other: &Self) -> Option<Self> {
        self.accepts_keys_of(other).then(|| Self { sources: self.sources_under(other), ..other.without_sources() })
    }

    /// The sort key that decides which of two keyrings is newer: the number of authorities so far, then the revision.
    ///
    /// A revocation adds an epoch with a new authority. The resulting keyring therefore outranks every revision that
    /// the holder of the revoked key can sign.
    fn generation(&self) -> (usize, u64) {
        (self.authorities().count(), self.revision())
    }

    /// Whether `other` has a different authority than this keyring. If so, this keyring's endorsements are invalid in
    /// `other`.
    fn is_succeeded_by(&self, other: &Self) -> bool {
        self.authority().is_some_and(|own| other.authority() != Some(own))
    }

    fn sources_under(&self, other: &Self) -> Vec<Source> {
        let mut sources = self.sources.clone();
        for source in sources.iter_mut().filter(|_| self.is_succeeded_by(other)) {
            source.endorsements.clear();
        }
        sources
    }

    /// Whether `next` may replace this keyring. `next` must contain all of this keyring's sources. It must also contain
    /// all of this keyring's wraps, or be a later signed revision.
    pub fn grows_into(&self, next: &Self) -> bool {
        // Use maps for the lookups, because either keyring could come from a compromised agent and have tens of
        // thousands of entries.
        let epochs: BTreeMap<_, _> = next.epochs.iter().map(|epoch| (epoch.public.epoch(), epoch)).collect();
        let sources: BTreeMap<_, _> = next.sources.iter().map(|source| (source.id, source)).collect();
        let has_epoch = |epoch: &Epoch| {
            let found = epochs.get(&epoch.public.epoch());
            found.is_some_and(|found| found.public == epoch.public && is_subset(&epoch.wraps, &found.wraps))
        };
        let has_source = |source: &Source| {
            sources.get(&source.id).is_some_and(|found| {
                found.has_id_key_of(source)
                    && is_subset(source.signer_keys(), found.signer_keys())
                    && (self.is_succeeded_by(next) || is_subset(&source.endorsements, &found.endorsements))
            })
        };
        let has_keys = if self.signature.is_some() || next.signature.is_some() {
            self.accepts_keys_of(next)
        } else {
            self.is_of_domain(next) && self.epochs.iter().all(has_epoch)
        };
        has_keys && self.sources.iter().all(has_source)
    }

    /// Merges the sources and signing keys of both keyrings. Returns `None` if the keyrings disagree on the domain, the
    /// cipher suite, an epoch's public key or a source's id key.
    ///
    /// The result's wraps and signature depend on which keyrings are signed:
    ///
    /// - If neither is signed, their wraps are combined.
    /// - If `self` is signed, its wraps are kept unless `other` is a later revision. That revision must be signed by
    ///   the same authority or a successor.
    /// - If only `other` is signed, its wraps and signature are adopted only if it has certificates for its authority.
    pub fn merged_with(&self, other: &Self) -> Option<Self> {
        let mut merged = if self.signature.is_none() && other.signature.is_none() {
            Self { epochs: self.pooled_epochs(other)?, ..self.without_sources() }
        } else if (self.signature.is_some() || other.is_certified())
            && other.generation() > self.generation()
            && self.accepts_keys_of(other)
        {
            other.without_sources()
        } else {
            (self.first_epoch() == other.first_epoch()).then(|| self.without_sources())?
        };
        let mut sources: BTreeMap<_, _> = self.sources_under(&merged).into_iter().map(|it| (it.id, it)).collect();
        for source in &other.sources {
            let unendorsed = || Source { endorsements: BTreeMap::new(), ..source.clone() };
            let entry = sources.entry(source.id).or_insert_with(unendorsed);
            entry.has_id_key_of(source).then_some(())?;
            let known: BTreeSet<Vec<u8>> = entry.signer_keys().map(<[u8]>::to_vec).collect();
            entry.signers.extend(source.signers.iter().filter(|key| !known.contains(key.as_bytes())).cloned());
        }
        merged.sources = sources.into_values().collect();
        for source in &other.sources {
            merged.add_endorsements(source.id, &source.listed_endorsements());
        }
        self.is_of_domain(other).then_some(merged)
    }

    fn pooled_epochs(&self, other: &Self) -> Option<Vec<Epoch>> {
        let mut epochs: BTreeMap<_, _> = self.epochs.iter().map(|it| (it.public.epoch(), it.clone())).collect();
        for epoch in &other.epochs {
            let entry = epochs.entry(epoch.public.epoch()).or_insert_with(|| epoch.clone());
            (entry.public == epoch.public).then_some(())?;
            let known: BTreeSet<Wrap> = entry.wraps.iter().cloned().collect();
            entry.wraps.extend(epoch.wraps.iter().filter(|wrap| !known.contains(wrap)).cloned());
        }
        Some(epochs.into_values().collect())
    }
}
