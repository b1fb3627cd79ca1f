//! The keyring of a source, and its spare.
//!
//! Owns which keyring counts here. One wrong digit in it makes all packs beside it unreadable, and whoever has no key can't
//! tell by looking. So each lies here twice: as readers want it, and as a spare behind its digest, which is written first.
//! The spare mends the keyring; a keyring gets a new spare only when somebody brings the same. No
//! key that was here is ever given up for what somebody else brings.
//!
//! In a shared repository the two files hold all sources: an uploaded keyring is merged in, and a reader gets one source's part.

use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::merkle::labelled_hash;
use strongroom_core::seal::{Keyring, VerifyingKey};
use strongroom_core::upload::KEYRING_FILE_BYTES_MAX;

use super::Refusal;
use crate::backend::BackendError;
use crate::depot::{Depot, DepotError};
use crate::shared::SourceView;

/// What the two files come to.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct KeptKeyring {
    pub(crate) keyring: Keyring,
    pub(crate) files: Files,
}

/// How the two files are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Files {
    /// They say the same.
    Sound,
    /// The keyring was put here by a room or by hand, and has no spare yet.
    Unguarded,
    /// The keyring has rotted or is gone, and the spare counts.
    Rotten,
    /// The spare has rotted, and so may the keyring have.
    Unproven,
}

impl KeptKeyring {
    /// Nothing where no keyring was brought; an error where neither file can be used.
    /// Of a shared repository, only the part of the view's source.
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
        let spare = stored.ok().flatten().and_then(|bytes| {
            let (_, json) = bytes.split_first_chunk().filter(|(said, json)| **said == digest(depot, json))?;
            Keyring::from_json(json).ok()
        });
        let (keyring, files) = match (spare, depot.read_keyring()) {
            (_, Err(DepotError::Backend(error))) if is_request_failure(&error) => return Err(error.into()),
            (Some(spare), Ok(Some(keyring))) if spare == keyring => (keyring, Files::Sound),
            (Some(spare), Ok(Some(keyring))) if spare.grows_into(&keyring) => (keyring, Files::Unguarded),
            (Some(spare), _) => (spare, Files::Rotten),
            (None, Ok(Some(keyring))) => (keyring, if has_spare { Files::Unproven } else { Files::Unguarded }),
            (None, Ok(None)) => return Ok(None),
            (None, Err(error)) => return Err(error),
        };
        Ok(Some(Self { keyring, files }))
    }

    pub(crate) const fn is_damaged(&self) -> bool {
        matches!(self.files, Files::Rotten | Files::Unproven)
    }
}

fn digest(depot: &Depot, json: &[u8]) -> [u8; 32] {
    labelled_hash(depot.profile(), "spare keyring", json)
}

/// Reads a keyring that came, which must be that of a source in this depot and of no other.
pub(super) fn read_keyring(
    depot: &Depot,
    signers: &[VerifyingKey],
    source: SourceId,
    json: &[u8],
) -> Result<Keyring, Refusal> {
    let keyring = Keyring::from_json(json).map_err(DepotError::from)?;
    require_size(&keyring)?;
    let is_its = (keyring.domain(), keyring.profile()) == (depot.domain(), depot.profile())
        && keyring.newest_epoch().is_some()
        && keyring.sources().eq([source])
        && signers.iter().any(|signer| keyring.signers(source).contains(signer));
    let another = || Refusal::new(Code::Damaged, "an uploaded keyring belongs to a different source");
    is_its.then_some(keyring).ok_or_else(another)
}

/// Measures a keyring as it is written, with more white space than it may have arrived with.
fn require_size(keyring: &Keyring) -> Result<(), Refusal> {
    let fits = keyring.to_json().map_err(DepotError::from)?.len() as u64 <= KEYRING_FILE_BYTES_MAX;
    fits.then_some(()).ok_or_else(|| Refusal::new(Code::Damaged, "a keyring is too large"))
}

/// Puts a source's keyring beside its packs. One that is here may only grow: whoever has stolen an agent can't take the keys
/// of earlier snapshots away. Nor does he lock the agent out by adding some: one that brings nothing new changes nothing.
pub(crate) fn keep_keyring(depot: &Depot, keyring: &Keyring) -> Result<(), Refusal> {
    if let Some(view) = depot.view() {
        return merge_into_shared(depot, view, keyring);
    }
    let Some(before) = KeptKeyring::read(depot)? else { return write(depot, keyring) };
    if before.is_damaged() {
        tracing::warn!("a keyring and its spare differ");
    }
    let (has_all, has_no_more) = (before.keyring.grows_into(keyring), keyring.grows_into(&before.keyring));
    match before.files {
        Files::Sound if has_no_more => Ok(()),
        Files::Rotten if has_no_more => write(depot, &before.keyring),
        _ if has_all => write(depot, keyring),
        _ if has_no_more => Ok(()),
        _ => Err(Refusal::new(Code::GroupRefused, "the keyring lacks keys that this depot has for the source")),
    }
}

/// Adds what is new in a source's keyring to that of a shared repository, and repairs its two files.
fn merge_into_shared(depot: &Depot, view: &SourceView, keyring: &Keyring) -> Result<(), Refusal> {
    let _lock = view.lock_keyring()?;
    let Some(before) = KeptKeyring::read_files(depot)? else { return write(depot, keyring) };
    let contradicts = || Refusal::new(Code::GroupRefused, "the keyring contradicts the one in this depot's repository");
    let merged = before.keyring.merged_with(keyring).ok_or_else(contradicts)?;
    if before.files == Files::Sound && merged == before.keyring {
        return Ok(());
    }
    // Repeated uploads must not grow a part beyond what other depots accept.
    merged.part_of(view.source).as_ref().map(require_size).transpose()?;
    write(depot, &merged)
}

fn write(depot: &Depot, keyring: &Keyring) -> Result<(), Refusal> {
    let json = keyring.to_json().map_err(DepotError::from)?;
    depot.backend().put_spare(depot.domain(), &[&digest(depot, &json), json.as_slice()].concat())?;
    Ok(depot.put_keyring(keyring)?)
}
