//! The paths within a room.

use strongroom_agent_state::folder;

/// The depot's directory.
pub(crate) const DEPOT: &str = "depot";
/// The key file.
pub(crate) const KEY_FILE: &str = "keys/room.key";
/// The path or URL of the key that the room uses instead of that file, if any.
pub(crate) const DEFAULT_KEY: &str = "keys/default";
/// The room's settings.
pub(crate) const SETTINGS: &str = "state/room.toml";
/// Marks an unfinished room, whose files the next attempt may remove.
pub(crate) const MAKING: &str = "state/making";
/// The key of this host.
pub(crate) const HOST_KEY: &str = folder::ROOM_HOST_KEY;
/// The key that the depot's receipts are signed with.
pub(crate) const DEPOT_KEY: &str = "state/depot.key";
/// The directory of the coordinator member.
pub(crate) const MEMBER: &str = "state/coordinator";
/// Where a member is built before it takes its place.
pub(crate) const MEMBER_NEW: &str = "state/coordinator.new";
/// Held while the member is open.
pub(crate) const MEMBER_LOCK: &str = "state/coordinator.lock";
/// Held exclusively by `up`, and shared by commands that host the room themselves.
pub(crate) const UP_LOCK: &str = "state/up.lock";
/// Shared by commands that read snapshots, so that nothing is deleted meanwhile.
pub(crate) const READERS_LOCK: &str = "state/readers.lock";
/// Held while the depot's keyring is changed.
pub(crate) const KEYRING_LOCK: &str = "state/keyring.lock";
/// The directory of the room's private state.
pub(crate) const STATE: &str = "state";
/// The derived index of the depot.
pub(crate) const DEPOT_INDEX: &str = "cache/depot-index.redb";
/// Safety copies of partial restores.
pub(crate) const RESTORES: &str = "state/restores";
/// The directory for pending uploads and temporary files.
pub(crate) const SPOOL: &str = "spool";
/// The directory of each further store's depot daemon, by its name.
pub(crate) const STORES: &str = "stores";
/// Exists in a room that has taken over from a lost host.
pub(crate) const TAKEN_OVER: &str = "state/taken-over";
/// The scheduled drills.
pub(crate) const DRILLS: &str = "drills";
/// For each store that `up` can't use now: the reason, by the depot's name.
pub(crate) const OUTAGES: &str = "state/outages";
/// For each store: a digest of what its recovery file describes, by the depot's name.
pub(crate) const RECOVERY_SAVED: &str = "state/recovery-saved";
/// The advice that was dismissed, and whether the key has a copy.
pub(crate) const ADVICE: &str = "state/advice.json";
/// Every directory that a room has.
pub(crate) const FOLDERS: [&str; 6] = [DEPOT, "keys", "state", "cache", SPOOL, "logs"];
