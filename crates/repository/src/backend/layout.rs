//! The paths and size limits of the repository format, for all backends.
//!
//! This module does no I/O. Any path that it does not define is reported as foreign.

use strongroom_core::id::{DomainId, PackId, SourceId};
use strongroom_host::segments::SegmentName;

use super::{StateName, StoredFile, StoredManifest, StoredPack, StoredState};

/// The file with the repository's version, profile and key domain.
pub const FORMAT: &str = "format";
/// The directory of packs.
pub(crate) const PACKS: &str = "packs";
/// The directory of manifests.
pub(crate) const MANIFESTS: &str = "manifests";
/// The directory of journal segments.
pub(super) const JOURNAL: &str = "journal";
/// The directory of keyrings.
pub const KEYS: &str = "keys";
/// The directory of coordinators' states.
pub(super) const STATES: &str = "states";
/// The directory that says which snapshots were forgotten.
pub(super) const TOMBSTONES: &str = "tombstones";
/// The directory of packs that were found damaged.
pub(super) const DAMAGED: &str = "damaged";
/// The directory of partially received packs.
const INCOMING: &str = "incoming";
const PART_SUFFIX: &str = ".part";
const STATE_SUFFIX: &str = ".state";
/// The file name suffix of a pack.
pub(super) const PACK_SUFFIX: &str = ".pack";
const MANIFEST_SUFFIX: &str = ".manifest";
const KEYRING_SUFFIX: &str = ".keyring";
/// The `format` file has a few hundred bytes.
pub(super) const FORMAT_BYTES_MAX: u64 = 64 * 1024;
/// A keyring holds a few hundred bytes per source and epoch.
pub(super) const KEYRING_BYTES_MAX: u64 = 64 << 20;
/// A manifest's body is bounded; its head lists packs and classes.
pub(super) const MANIFEST_BYTES_MAX: u64 = 256 << 20;
pub(super) const SEGMENT_BYTES_MAX: u64 = strongroom_journal::segment::SEGMENT_BYTES_MAX as u64;

/// The directory of a pack.
pub(super) fn pack_dir(pack: PackId) -> String {
    let [first, ..] = pack.0;
    format!("{PACKS}/{first:02x}")
}

/// The path of a pack.
pub(super) fn pack_path(pack: PackId) -> String {
    // Formatting would take a tenth of the time in which a pack is looked up.
    let mut digits = [0; 2 * PackId::LEN];
    let name = hex::encode_to_slice(pack.0, &mut digits).ok().and(str::from_utf8(&digits).ok()).unwrap_or_default();
    [PACKS, "/", name.get(..2).unwrap_or_default(), "/", name, PACK_SUFFIX].concat()
}

/// The path of a pack that was found damaged.
pub(super) fn damaged_path(pack: PackId) -> String {
    format!("{DAMAGED}/{pack}{PACK_SUFFIX}")
}

/// The directory of a source's partially received packs.
pub(super) fn part_dir(source: SourceId) -> String {
    format!("{INCOMING}/{source}")
}

/// The path of a partially received pack.
pub(super) fn part_path(source: SourceId, pack: PackId) -> String {
    format!("{}/{pack}{PART_SUFFIX}", part_dir(source))
}

/// The directory of a source's manifests.
pub(super) fn manifest_dir(source: SourceId) -> String {
    format!("{MANIFESTS}/{source}")
}

/// The path of a manifest.
pub(super) fn manifest_path(source: SourceId, sequence: u64) -> String {
    format!("{}/{sequence:020}{MANIFEST_SUFFIX}", manifest_dir(source))
}

/// The directory of a source's journal segments.
pub(super) fn segment_dir(source: SourceId) -> String {
    format!("{JOURNAL}/{source}")
}

/// The path of a journal segment.
pub(super) fn segment_path(source: SourceId, name: SegmentName) -> String {
    format!("{}/{}", segment_dir(source), name.file_name())
}

/// The path of a source's tombstones.
pub(super) fn tombstones_path(source: SourceId) -> String {
    format!("{TOMBSTONES}/{source}.json")
}

/// The path of a source's list of erasures.
pub(crate) fn erasures_path(source: SourceId) -> String {
    format!("{TOMBSTONES}/{source}.erasures.json")
}

/// The path of a file that can be deleted.
pub(super) fn file_path(file: StoredFile) -> String {
    match file {
        StoredFile::Pack(pack) => pack_path(pack),
        StoredFile::Manifest(source, sequence) => manifest_path(source, sequence),
    }
}

/// The directory of a cluster's state backups.
pub(super) fn state_dir(state: StateName) -> String {
    format!("{STATES}/{}", hex::encode(state.cluster))
}

/// The path of a state.
pub(super) fn state_path(state: StateName) -> String {
    format!("{STATES}/{state}{STATE_SUFFIX}")
}

/// Parses the path of a state backup.
pub(super) fn stored_state(path: &str, bytes: u64) -> Option<StoredState> {
    let (folder, name) = path.rsplit_once('/')?;
    let mut cluster = [0; 16];
    hex::decode_to_slice(folder.rsplit('/').next()?, &mut cluster).ok()?;
    let (epoch, index) = name.strip_suffix(STATE_SUFFIX)?.split_once('-')?;
    let state = StateName { cluster, epoch: epoch.parse().ok()?, index: index.parse().ok()? };
    (state_path(state) == path).then_some(StoredState { state, bytes })
}

/// The path of a domain's keyring.
pub fn keyring_path(domain: DomainId) -> String {
    format!("{KEYS}/{domain}{KEYRING_SUFFIX}")
}

/// The path of its spare.
pub(super) fn spare_path(domain: DomainId) -> String {
    format!("{KEYS}/{domain}.spare")
}

/// The path of the keyrings that it has replaced.
pub(super) fn replaced_keyrings_path(domain: DomainId) -> String {
    format!("{KEYS}/{domain}.replaced")
}

/// Parses the file name of a keyring.
pub fn keyring_domain(name: &str) -> Option<DomainId> {
    name.strip_suffix(KEYRING_SUFFIX)?.parse().ok()
}

/// Parses the file name of a pack.
pub(super) fn named_pack(name: &str) -> Option<PackId> {
    name.strip_suffix(PACK_SUFFIX)?.parse().ok()
}

/// Parses the path of a pack.
pub(super) fn stored_pack(path: &str, bytes: u64) -> Option<StoredPack> {
    let (_, name) = path.rsplit_once('/')?;
    let pack = named_pack(name)?;
    (pack_path(pack) == path).then_some(StoredPack { pack, bytes })
}

/// Parses the path of a manifest.
pub(super) fn stored_manifest(path: &str) -> Option<StoredManifest> {
    let (folder, name) = path.rsplit_once('/')?;
    let source: SourceId = folder.rsplit('/').next()?.parse().ok()?;
    let sequence = name.strip_suffix(MANIFEST_SUFFIX)?.parse().ok()?;
    (manifest_path(source, sequence) == path).then_some(StoredManifest { source, sequence })
}
