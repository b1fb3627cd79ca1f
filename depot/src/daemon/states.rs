//! Stores backups of the cluster state, for recovery after the loss of all coordinators.
//!
//! The coordinator chooses which depots keep such backups. This module decides when a backup is taken and how many are
//! kept. Before a received backup gets its final name, the depot reads it to check that it is complete. Only a
//! coordinator can validate the state that it contains.
//!
//! A backup is stored in the depot's directory as `DIR/group/states/<cluster id>/<epoch>-<entry>.state`:
//!
//! - `<epoch>` is the cluster epoch (not a key epoch), which increases each time a new cluster is forced.
//! - `<entry>` is the index of the Raft log entry at which the backup was taken.
//!
//! `coordinator recover --depot DIR` finds the newest backup.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use strongroom_core::error::Code;
use strongroom_core::kept_state::{StateBackupHeader, read_to_end};
use strongroom_core::time::WallTime;
use strongroom_host::{Home, chain_of};
use strongroom_platform::clock::{Clock, pause};
use strongroom_platform::disk::{Disk, DiskError, RealDisk};
use strongroom_proto::operators::v1::backup_part::Part;

use super::coordinator_client::CoordinatorClient;
use crate::backend::{BackendError, DirectoryBackend, Sequential, StateName, StateStore as _};
use crate::delay::DeletionDelay;
use crate::server::Refusal;

/// The directory of the cluster state backups, relative to the depot's directory.
pub const FOLDER: &str = "group";
/// The temporary file of a cluster state backup that is being received.
const INCOMING_FILE: &str = "arriving";
/// The file that stores the time of the newest cluster state backup, by this host's clock.
const LAST_BACKUP_FILE: &str = "state-kept";
/// Interval between backups of the cluster state.
const BACKUP_INTERVAL: Duration = Duration::from_hours(1);
/// Number of cluster state backups kept per cluster: one day's worth.
const BACKUPS_KEPT: usize = 24;
/// How often to check whether a cluster state backup is due, and the delay after a failed backup.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_mins(1);
/// Timeout for the next chunk of a cluster state backup. The leader copies its database before it sends the first
/// chunk.
const CHUNK_TIMEOUT: Duration = Duration::from_mins(5);

/// Backs up the cluster state every hour, for as long as the coordinator wants this depot to keep such backups.
pub(super) async fn back_up_cluster_state(
    home: &Home,
    group: &Arc<CoordinatorClient>,
    free_bytes_min: u64,
    delay: Option<&Arc<DeletionDelay>>,
    clock: &dyn Clock,
) {
    loop {
        pause(POLL_INTERVAL).await;
        if !group.keeps_state() || !is_due(home.read_if_there(LAST_BACKUP_FILE).ok().flatten().as_deref(), clock.wall())
        {
            continue;
        }
        match take(&home.path().join(FOLDER), group, free_bytes_min, delay.cloned()).await {
            Ok(state) => {
                tracing::info!(%state, "stored a cluster state backup");
                if let Err(error) = home.write(LAST_BACKUP_FILE, &clock.wall().0.to_string()) {
                    tracing::warn!(
                        error = chain_of(&error),
                        "failed to save the time of the last cluster state backup"
                    );
                    pause(BACKUP_INTERVAL).await;
                }
            }
            Err(refusal) => {
                tracing::warn!(%refusal, "failed to back up the cluster state");
                pause(RETRY).await;
            }
        }
    }
}

/// Whether the newest backup is missing, too old, or dated in the future.
fn is_due(taken: Option<&str>, now: WallTime) -> bool {
    let taken = taken.and_then(|text| text.trim().parse().ok()).map(WallTime);
    let age = taken.and_then(|taken| u64::try_from(now.0.saturating_sub(taken.0)).ok());
    age.is_none_or(|age| Duration::from_micros(age) >= BACKUP_INTERVAL)
}

async fn take(
    folder: &Path,
    group: &CoordinatorClient,
    free_bytes_min: u64,
    delay: Option<Arc<DeletionDelay>>,
) -> Result<StateName, Refusal> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::create(folder).and_then(RealDisk::for_its_owner)?);
    let backups = BackupStore { backend: DirectoryBackend::new(Arc::clone(&disk)), disk, free_bytes_min };
    let mut arriving = backups.begin()?;
    let mut parts = group.request_state_backup().await?;
    let interrupted = |what: String| Refusal::new(Code::NoLeader, format!("the state backup was interrupted: {what}"));
    loop {
        match tokio::time::timeout(CHUNK_TIMEOUT, parts.message()).await {
            Ok(Ok(Some(part))) => match part.part {
                Some(Part::Piece(piece)) => {
                    backups.require_free_space()?;
                    arriving.write_all(&piece)?;
                }
                Some(Part::Failure(failure)) => return Err(interrupted(failure.message)),
                None => return Err(interrupted("it contains an unknown message".to_owned())),
            },
            Ok(Ok(None)) => break,
            Ok(Err(status)) => return Err(interrupted(status.message().to_owned())),
            Err(_) => return Err(interrupted("the leader stopped responding".to_owned())),
        }
    }
    arriving.sync()?;
    drop(arriving);
    let kept = tokio::task::spawn_blocking(move || backups.keep(delay.as_deref())).await;
    kept.unwrap_or_else(|_| Err(Refusal::new(Code::Internal, "an internal error prevented storing the state backup")))
}

/// The state backups in one directory.
struct BackupStore {
    disk: Arc<dyn Disk>,
    backend: DirectoryBackend,
    free_bytes_min: u64,
}

impl BackupStore {
    /// Creates an empty temporary file, replacing any that an earlier attempt left behind.
    fn begin(&self) -> Result<Box<dyn strongroom_platform::disk::DiskFile>, Refusal> {
        match self.disk.remove(INCOMING_FILE) {
            Ok(()) | Err(DiskError::NotFound { .. }) => Ok(self.disk.create_new(INCOMING_FILE)?),
            Err(error) => Err(error.into()),
        }
    }

    /// Fails if the volume is low on space, because packs have priority over cluster state backups.
    fn require_free_space(&self) -> Result<(), Refusal> {
        let has_room = self.disk.free_space().map_or(true, |free| free > self.free_bytes_min);
        has_room.then_some(()).ok_or_else(|| Refusal::new(Code::NoSpace, "the volume has no more space for it"))
    }

    /// Gives the received backup its final name if it is complete, and removes the oldest backups beyond the limit.
    fn keep(&self, delay: Option<&DeletionDelay>) -> Result<StateName, Refusal> {
        let file = self.disk.open_read(INCOMING_FILE)?;
        let read_at = |at, bytes: &mut [u8]| file.read_at(at, bytes).map_err(io::Error::other);
        let read = read_to_end(Sequential::new(file.len()?, read_at));
        let StateBackupHeader { cluster, epoch, index } =
            read.map_err(|error| Refusal::new(Code::StateBackupDamaged, chain_of(&error)))?;
        let state = StateName { cluster, epoch, index };
        match self.backend.adopt_state(INCOMING_FILE, state) {
            // An existing backup of this name is not an error: backups taken at the same Raft log entry contain the
            // same state.
            Ok(()) | Err(BackendError::StateExists { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        let all = self.backend.list_states()?.items;
        let ours: Vec<StateName> = all.iter().map(|it| it.state).filter(|it| it.cluster == cluster).collect();
        let outdated = || ours.iter().take(ours.len().saturating_sub(BACKUPS_KEPT));
        let names: Vec<String> = outdated().map(ToString::to_string).collect();
        let delayed = delay.map_or_default(|it| it.state_backups_to_keep(&names));
        for old in outdated().filter(|it| !delayed.contains(&it.to_string())) {
            self.backend.drop_state(*old)?;
        }
        Ok(state)
    }
}

#[cfg(test)]
mod tests {
    use strongroom_core::kept_state::write_header;
    use strongroom_platform::disk::SimDisk;

    use super::*;

    fn state(index: u64) -> Vec<u8> {
        let json = format!(r#"{{"cluster":"{}","epoch":1,"position":{{"index":{index},"term":1}}}}"#, "0b".repeat(16));
        let mut file = Vec::new();
        write_header(&mut file, json.as_bytes()).unwrap();
        file.extend(zstd::encode_all(&b"rows"[..], 1).unwrap());
        file
    }

    fn arrive(backups: &BackupStore, bytes: &[u8]) -> Result<StateName, Refusal> {
        let mut arriving = backups.begin().unwrap();
        arriving.write_all(bytes).unwrap();
        arriving.sync().unwrap();
        backups.keep(None)
    }

    #[test]
    fn only_the_newest_complete_backups_are_kept() {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(1));
        let backups = BackupStore {
            backend: DirectoryBackend::new(Arc::clone(&disk)),
            disk: Arc::clone(&disk),
            free_bytes_min: 0,
        };
        for index in 0..30 {
            assert_eq!(arrive(&backups, &state(index)).unwrap().index, index);
        }
        arrive(&backups, &state(29)).unwrap();
        let cut = state(30);
        assert_eq!(arrive(&backups, &cut[..cut.len() - 1]).unwrap_err().code, Code::StateBackupDamaged);
        let kept: Vec<u64> = backups.backend.list_states().unwrap().items.iter().map(|it| it.state.index).collect();
        assert_eq!(kept, (6..30).collect::<Vec<_>>());
    }

    #[test]
    fn a_backup_is_due_after_an_hour_or_if_the_clock_was_set_back() {
        let hour = i64::try_from(BACKUP_INTERVAL.as_micros()).unwrap();
        let now = WallTime(10 * hour);
        assert!(is_due(None, now) && is_due(Some("?"), now));
        assert!(is_due(Some(&(9 * hour).to_string()), now) && is_due(Some(&(11 * hour).to_string()), now));
        assert!(!is_due(Some(&(9 * hour + 1).to_string()), now));
    }
}
