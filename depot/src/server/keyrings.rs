//! Protects a source's keyring against corruption, by storing it twice and deciding which copy is valid.
//!
//! One wrong digit in a keyring makes all of the source's packs unreadable, and a depot has no key with which to detect
//! that. So besides the keyring file that readers use, the depot stores a *spare*: a copy prefixed with its own digest.
//!
//! - The spare is written first, and is used to repair a corrupt keyring file.
//! - A missing or corrupt spare is not rebuilt from the keyring file alone, which may be corrupt too. An agent or a
//!   peer depot must first supply an identical keyring.
//! - A keyring received from an agent or a peer can remove a stored key only if it is a later, signed revision.
//!
//! If several sources share a repository, they also share the keyring file and its spare. An uploaded keyring is then
//! merged into both files, and a reader gets only the part for the source that it reads.

use std::sync::Mutex;

use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::merkle::labelled_hash;
use strongroom_core::seal::{Keyring, KeyringError, VerifyingKey};
use strongroom_core::upload::KEYRING_FILE_BYTES_MAX;

use super::Refusal;
use super::collection::locked;
use super::key_updates::KeyRevision;
use crate::backend::{BackendError, keyring_path};
use crate::depot::{Depot, DepotError};
use crate::shared::SourceView;

/// Striped locks, indexed by the first byte of the source id, that serialise a source's keyring uploads and key
/// changes.
static STRIPES: [Mutex<()>; 256] = [const { Mutex::new(()) }; 256];

/// A repository's effective keyring, and the state of the keyring file and its spare copy.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct StoredKeyring {
    pub(crate) keyring: Keyring,
    pub(crate) files: KeyringState,
}

/// The state of the keyring file and its spare.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyringState {
    /// Both files contain the same keyring.
    Intact,
    /// The keyring was written by a room or by hand, and has no matching spare copy yet.
    NoSpare,
    /// The keyring file is corrupt or missing, so the spare is used.
    KeyringCorrupt,
    /// The keyring's spare copy is corrupt, so the keyring file can't be verified and may be corrupt too.
    SpareCorrupt,
}

impl StoredKeyring {
    /// Reads the keyring. Returns `None` if none was stored, and an error if neither the keyring file nor its spare
    /// copy is usable. If `depot` is one source's view of a shared repository, returns only that source's part of the
    /// keyring.
    pub(crate) fn read(depot: &Depot) -> Result<Option<Self>, DepotError> {
        let Some(view) = depot.view() else { return Self::read_files(depot) };
        let _lock = view.lock_keyring()?;
        let whole = Self::read_files(depot)?;
        Ok(whole.and_then(|Self { keyring, files }| Some(Self { keyring: keyring.part_of(view.source)?, files })))
    }

    fn read_files(depot: &Depot) -> Result<Option<Self>, DepotError> {
        // A failed request to an object store is no evidence of corruption, and must not lead to a repair.
        let is_request_failure =
            |error: &BackendError| matches!(error, BackendError::Store(it) if it.code() != Code::Damaged);
        let stored = match depot.backend().read_spare(depot.domain()) {
            Err(error) if is_request_failure(&error) => return Err(error.into()),
            stored => stored,
        };
        let has_spare = !matches!(stored, Ok(None));
        let stored = stored.ok().flatten().unwrap_or_default();
        let json =
            stored.split_first_chunk().filter(|(hash, json)| **hash == digest(depot, json)).map(|(_, json)| json);
        if let Some(keyring) = json.and_then(|json| shared_if_equal(depot, json)) {
            return Ok(Some(Self { keyring, files: KeyringState::Intact }));
        }
        let spare = json.and_then(|json| Keyring::from_json(json).ok());
        let (keyring, files) = match (spare, depot.read_keyring()) {
            (_, Err(DepotError::Backend(error))) if is_request_failure(&error) => return Err(error.into()),
            (Some(spare), Ok(Some(keyring))) if spare == keyring => (keyring, KeyringState::Intact),
            (Some(spare), Ok(Some(keyring))) if spare.grows_into(&keyring) => (keyring, KeyringState::NoSpare),
            (Some(spare), _) => (spare, KeyringState::KeyringCorrupt),
            (None, Ok(Some(keyring))) => {
                (keyring, if has_spare { KeyringState::SpareCorrupt } else { KeyringState::NoSpare })
            }
            (None, Ok(None)) => return Ok(None),
            (None, Err(error)) => return Err(error),
        };
        Ok(Some(Self { keyring, files }))
    }

    pub(crate) const fn is_damaged(&self) -> bool {
        matches!(self.files, KeyringState::KeyringCorrupt | KeyringState::SpareCorrupt)
    }
}

/// Returns a shared repository's keyring if the keyring file equals `spare`, the content of its spare copy.
fn shared_if_equal(depot: &Depot, spare: &[u8]) -> Option<Keyring> {
    let view = depot.view()?;
    let json = depot.backend().read_keyring(depot.domain()).ok()?.filter(|json| json == spare)?;
    view.parse_keyring(&json).filter(|keyring| is_of(depot, keyring))
}

fn is_of(depot: &Depot, keyring: &Keyring) -> bool {
    (keyring.domain(), keyring.profile()) == (depot.domain(), depot.profile())
}

fn digest(depot: &Depot, json: &[u8]) -> [u8; 32] {
    labelled_hash(depot.profile(), "spare keyring", json)
}

/// Parses a received keyring, which must belong to this repository and to `source` alone.
pub(super) fn read_keyring(
    depot: &Depot,
    signers: &[VerifyingKey],
    source: SourceId,
    json: &[u8],
) -> Result<Keyring, Refusal> {
    let keyring = Keyring::from_json(json).map_err(DepotError::from)?;
    require_size(&keyring)?;
    let is_its = is_of(depot, &keyring)
        && keyring.newest_epoch().is_some()
        && keyring.sources().eq([source])
        && signers.iter().any(|signer| keyring.signers(source).contains(signer));
    let another = || Refusal::new(Code::Damaged, "an uploaded keyring belongs to a different source");
    is_its.then_some(keyring).ok_or_else(another)
}

/// Checks a keyring's size in its stored form, which may have more white space than the received form.
fn require_size(keyring: &Keyring) -> Result<(), Refusal> {
    let fits = keyring.to_json().map_err(DepotError::from)?.len() as u64 <= KEYRING_FILE_BYTES_MAX;
    fits.then_some(()).ok_or_else(|| Refusal::new(Code::Damaged, "a keyring is too large"))
}

/// Stores a source's keyring from an agent or a peer.
pub(crate) fn store_keyring(depot: &Depot, keyring: &Keyring) -> Result<(), Refusal> {
    store_keyring_with_revision(depot, keyring, None)
}

/// Like `store_keyring`, but also applies the coordinator's newest revision, so that an outdated agent can't bring back
/// a revoked key.
pub(super) fn store_keyring_with_revision(
    depot: &Depot,
    keyring: &Keyring,
    revision: Option<&KeyRevision>,
) -> Result<(), Refusal> {
    change(depot, keyring.sources().next(), |before| {
        let merged = before.map_or_else(|| Ok(Some(keyring.clone())), |before| merge(depot, before, keyring))?;
        let Some(merged) = merged else { return Ok(None) };
        // Repeated uploads must not grow a source's part of the keyring beyond the size that other depots accept.
        keyring.sources().filter_map(|source| merged.part_of(source)).try_for_each(|part| require_size(&part))?;
        Ok(Some(revision.and_then(|revision| revision.applied_to(&merged)).unwrap_or(merged)))
    })
}

/// Merges a received keyring into the stored keyring. The stored keyring may only grow, so a compromised agent can't
/// remove the keys of earlier snapshots. Nor can that agent lock out the real agent by adding keys: the real agent's
/// keyring then contains nothing new, and is accepted without changing anything.
fn merge(depot: &Depot, kept: &StoredKeyring, keyring: &Keyring) -> Result<Option<Keyring>, Refusal> {
    let before = &kept.keyring;
    if depot.view().is_some() || before.revision() > 0 || keyring.revision() > 0 {
        let is_corrupt = before.revision() > 0 && !before.has_valid_signature();
        let repaired = is_corrupt.then(|| before.with_keys_of(keyring)).flatten();
        let contradicts =
            || Refusal::new(Code::GroupRefused, "the keyring contradicts the one in this depot's repository");
        return repaired.as_ref().unwrap_or(before).merged_with(keyring).map(Some).ok_or_else(contradicts);
    }
    match (keyring.grows_into(before), before.grows_into(keyring)) {
        (true, _) if matches!(kept.files, KeyringState::Intact | KeyringState::KeyringCorrupt) => {
            Ok(Some(before.clone()))
        }
        (_, true) => Ok(Some(keyring.clone())),
        // Write nothing. A missing or invalid spare copy is written only when an agent or peer supplies a keyring
        // identical to the stored keyring.
        (true, false) => Ok(None),
        (false, false) => {
            Err(Refusal::new(Code::GroupRefused, "the keyring lacks keys that this depot has for the source"))
        }
    }
}

/// Replaces a repository's whole keyring with the result of `next`, and repairs the keyring file and its spare copy.
/// `source` is the source that owns the repository.
pub(super) fn change(
    depot: &Depot,
    source: Option<SourceId>,
    next: impl FnOnce(Option<&StoredKeyring>) -> Result<Option<Keyring>, Refusal>,
) -> Result<(), Refusal> {
    let _own = source.and_then(stripe).map(locked);
    let _shared = depot.view().map(SourceView::lock_keyring).transpose()?;
    let before = StoredKeyring::read_files(depot).map_err(|error| match error {
        DepotError::Keyring(KeyringError::NotAKeyring | KeyringError::Damaged { .. }) => {
            let what = format!(
                "{} is corrupt and has no intact spare: move it elsewhere, and the agent supplies a new one",
                keyring_path(depot.domain())
            );
            Refusal::new(Code::Damaged, what)
        }
        error => error.into(),
    })?;
    if before.as_ref().is_some_and(StoredKeyring::is_damaged) {
        tracing::warn!("a keyring and its spare differ");
    }
    match next(before.as_ref())? {
        Some(keyring) if before.as_ref().is_none_or(|it| it.files != KeyringState::Intact || it.keyring != keyring) => {
            if let Some(before) = before.filter(|it| depot.keeps_replaced_files() && loses_keys(&it.keyring, &keyring))
            {
                let mut replaced = depot.replaced_keyrings()?;
                replaced.extend((!replaced.contains(&before.keyring)).then_some(before.keyring));
                depot.put_replaced_keyrings(&replaced)?;
            }
            write(depot, keyring)
        }
        _ => Ok(()),
    }
}

fn stripe(source: SourceId) -> Option<&'static Mutex<()>> {
    STRIPES.get(usize::from(*source.0.first()?))
}

/// Whether a key that could read a snapshot with `before` may be unable to with `after`.
fn loses_keys(before: &Keyring, after: &Keyring) -> bool {
    let lacks_signer = |source| before.signers(source).iter().any(|it| !after.signers(source).contains(it));
    !before.keeps_wraps_in(after) || before.sources().any(lacks_signer)
}

/// Deletes some of the keyrings that the depot has kept after they were replaced.
pub(super) fn delete_replaced(
    depot: &Depot,
    source: SourceId,
    is_due: impl Fn(&Keyring) -> bool,
) -> Result<(), Refusal> {
    let _own = stripe(source).map(locked);
    let _shared = depot.view().map(SourceView::lock_keyring).transpose()?;
    let mut replaced = depot.replaced_keyrings()?;
    replaced.retain(|it| !is_due(it));
    Ok(depot.put_replaced_keyrings(&replaced)?)
}

/// The signing keys whose manifests and segments a depot with a deletion delay never overwrites. They come from its own
/// keyrings, because the coordinator could make an intact file look corrupt by naming other keys.
pub(super) fn protected_signers(depot: &Depot, source: SourceId) -> Result<Vec<VerifyingKey>, Refusal> {
    if !depot.keeps_replaced_files() {
        return Ok(Vec::new());
    }
    let keyrings = StoredKeyring::read(depot)?.map(|it| it.keyring).into_iter().chain(depot.replaced_keyrings()?);
    Ok(keyrings.flat_map(|it| it.signers(source).to_vec()).collect())
}

fn write(depot: &Depot, keyring: Keyring) -> Result<(), Refusal> {
    if !is_of(depot, &keyring) {
        return Err(DepotError::ForeignDomain { found: keyring.domain() }.into());
    }
    let json = keyring.to_json().map_err(DepotError::from)?;
    depot.backend().put_spare(depot.domain(), &[&digest(depot, &json), json.as_slice()].concat())?;
    depot.backend().put_keyring(depot.domain(), &json).map_err(DepotError::from)?;
    if let Some(view) = depot.view() {
        view.cache_keyring(json, keyring);
    }
    Ok(())
}
