//! Compares a source's stored files with the snapshots that the depot has confirmed. Changes nothing.

use std::collections::BTreeMap;

use strongroom_core::error::Code;
use strongroom_core::id::{PackId, SourceId};
use strongroom_core::manifest::{ManifestError, PackRef, Predecessor};
use strongroom_core::seal::VerifyingKey;
use strongroom_retention::Sequences;
use strongroom_retention::integrity::{Confirmed, Extent};

use crate::backend::BackendError;
use crate::depot::{Depot, DepotError};
use crate::server::Damage;
use crate::server::keyrings::StoredKeyring;
use crate::verify::scrub_pack;

/// A check of one source's files.
pub struct Check {
    /// The source.
    pub source: SourceId,
    /// The keys that sign the source's manifests.
    pub signers: Vec<VerifyingKey>,
    /// Which snapshots `confirmed` covers. The keyring is checked only with [`Extent::All`], because every upload sends
    /// the keyring again.
    pub extent: Extent,
    /// The snapshots that must be stored.
    pub confirmed: Vec<Confirmed>,
    /// The snapshots whose manifests and added packs are read in full. For the other snapshots, only file names and
    /// sizes are compared.
    pub read: Sequences,
}

/// The result of a check.
#[derive(Clone, Debug, Default)]
pub struct Checked {
    /// The snapshots whose manifest or added packs are corrupt or missing.
    pub snapshots: Sequences,
    /// The files to replace. If a snapshot's manifest is missing, its files are not listed here, because replication
    /// copies the whole snapshot.
    pub files: Damage,
}

impl Check {
    /// Checks the source's repository, if it still has one. An outage of an object store is an error, not damage.
    pub fn run(&self, depot: Option<&Depot>) -> Result<Checked, DepotError> {
        let all = || self.confirmed.iter().map(|it| it.sequence).collect();
        let Some(depot) = depot.filter(|_| !self.confirmed.is_empty()) else {
            return Ok(Checked { snapshots: all(), ..Checked::default() });
        };
        let manifests = depot.sequences(self.source)?;
        let sizes: BTreeMap<PackId, u64> = depot.packs_of_all_sources()?.iter().map(|it| (it.pack, it.bytes)).collect();
        let mut files = Damage { keyring: self.extent == Extent::All && !has_keyring(depot)?, ..Damage::default() };
        if files.keyring {
            return Ok(Checked { snapshots: all(), files });
        }
        let (mut snapshots, corrupt_base) = (Vec::new(), self.corrupt_base(depot)?);
        for Confirmed { sequence, packs } in &self.confirmed {
            if manifests.binary_search(sequence).is_err() {
                snapshots.push(*sequence);
                continue;
            }
            let (is_read, known) = (self.read.contains(*sequence), files.files());
            if corrupt_base == Some(*sequence)
                || (is_read && !unless_outage(self.is_manifest_intact(depot, *sequence))?)
            {
                files.manifests.insert(*sequence);
            }
            for &(pack, bytes, root) in
                packs.iter().filter(|(pack, bytes, _)| is_read || sizes.get(pack) != Some(bytes))
            {
                let scrubbed = scrub_pack(depot.backend().as_ref(), pack, Some(root));
                if !unless_outage(scrubbed.map(|finding| finding.is_none()).map_err(DepotError::from))? {
                    files.packs.push(PackRef { pack, bytes, root });
                }
            }
            snapshots.extend((files.files() > known).then_some(*sequence));
        }
        Ok(Checked { snapshots: snapshots.into_iter().collect(), files })
    }

    /// Looks for corruption in the manifests on which a new increment may be based: the newest manifest, and the
    /// manifests that it builds on. Called before the increment is stored. Returns the sequence number of a corrupt
    /// manifest, if any.
    fn corrupt_base(&self, depot: &Depot) -> Result<Option<u64>, DepotError> {
        let Some(newest) = self.confirmed.last().filter(|_| self.extent == Extent::NewestChain) else {
            return Ok(None);
        };
        let mut next = Some(newest.sequence);
        while let Some(sequence) = next.take() {
            let is_intact = depot.read_manifest_alone(self.source, sequence).map(|manifest| {
                let head = manifest.claimed_head();
                let is_in_place = (head.source, head.sequence) == (self.source, sequence);
                next = head.bases().last().copied();
                // An unknown signer is accepted, because the source's former agent had a different key.
                let verified = manifest.verify(&self.signers, Predecessor::Unchecked);
                is_in_place && matches!(verified, Ok(_) | Err(ManifestError::UnknownSigner { .. }))
            });
            if !unless_outage(is_intact)? {
                return Ok(Some(sequence));
            }
        }
        Ok(None)
    }

    fn is_manifest_intact(&self, depot: &Depot, sequence: u64) -> Result<bool, DepotError> {
        let manifest =
            depot.read_manifest_alone(self.source, sequence)?.verify(&self.signers, Predecessor::Unchecked)?;
        Ok((manifest.head().source, manifest.head().sequence) == (self.source, sequence))
    }
}

/// Whether the keyring or its spare copy can be used.
fn has_keyring(depot: &Depot) -> Result<bool, DepotError> {
    match StoredKeyring::read(depot) {
        Err(error @ DepotError::Backend(_)) => Err(error),
        read => Ok(read.is_ok_and(|kept| kept.is_some())),
    }
}

/// Treats an unreadable file as not intact, but returns a failed request to an object store as an error.
fn unless_outage(is_intact: Result<bool, DepotError>) -> Result<bool, DepotError> {
    match is_intact {
        Err(DepotError::Backend(error @ BackendError::Store(_)))
            if !matches!(error.code(), Code::Damaged | Code::NotFound) =>
        {
            Err(error.into())
        }
        read => Ok(read.unwrap_or_default()),
    }
}
