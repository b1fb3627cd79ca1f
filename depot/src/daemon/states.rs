//! Copies of the group's own state, for the day when all coordinators are gone.
//!
//! ```text
//!   DIR/group/states/<group id>/<epoch>-<entry>.state      `coordinator recover --depot DIR` finds the newest
//! ```
//!
//! Owns when a copy is taken, and how many are kept. The group says which depots are to keep any. A copy is read to its end
//! before it gets its name; what its rows are worth, only a coordinator can tell.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use strongroom_core::error::Code;
use strongroom_core::kept_state::{KeptState, read_to_end};
use strongroom_core::time::WallTime;
use strongroom_host::{Home, chain_of};
use strongroom_platform::clock::{Clock, pause};
use strongroom_platform::disk::{Disk, DiskError, RealDisk};
use strongroom_proto::operators::v1::backup_part::Part;

use super::group::Group;
use crate::backend::{BackendError, DirectoryBackend, Sequential, StateName, StateStore as _};
use crate::server::Refusal;

/// The folder, within that of the depot.
pub const FOLDER: &str = "group";
/// A copy on its way.
const ARRIVING: &str = "arriving";
/// When the newest was taken, by this host's clock.
const FILE: &str = "state-kept";
/// How old the newest copy gets.
const EVERY: Duration = Duration::from_hours(1);
/// Copies that are kept of one group: those of a day.
const KEPT: usize = 24;
/// How often it is looked whether one is due, and how soon it is tried again.
const LOOK_EVERY: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_mins(1);
/// How long the leader may take for the next piece: it copies its database before the first.
const PIECE_TIME_MAX: Duration = Duration::from_mins(5);

/// Takes a copy each hour, as long as the group wants this depot to.
pub(super) async fn keep_states(home: &Home, group: &Arc<Group>, free_bytes_min: u64, clock: &dyn Clock) {
    loop {
        pause(LOOK_EVERY).await;
        if !group.keeps_state() || !is_due(home.read_if_there(FILE).ok().flatten().as_deref(), clock.wall()) {
            continue;
        }
        match take(&home.path().join(FOLDER), group, free_bytes_min).await {
            Ok(state) => {
                tracing::info!(%state, "stored a cluster state backup");
                if let Err(error) = home.write(FILE, &clock.wall().0.to_string()) {
                    tracing::warn!(
                        error = chain_of(&error),
                        "failed to save the time of the last cluster state backup"
                    );
                    pause(EVERY).await;
                }
            }
            Err(refusal) => {
                tracing::warn!(%refusal, "failed to back up the cluster state");
                pause(RETRY).await;
            }
        }
    }
}

/// Whether the newest copy is old, or from a time that has not come yet.
fn is_due(taken: Option<&str>, now: WallTime) -> bool {
    let taken = taken.and_then(|text| text.trim().parse().ok()).map(WallTime);
    let age = taken.and_then(|taken| u64::try_from(now.0.saturating_sub(taken.0)).ok());
    age.is_none_or(|age| Duration::from_micros(age) >= EVERY)
}

async fn take(folder: &Path, group: &Group, free_bytes_min: u64) -> Result<StateName, Refusal> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::create(folder).and_then(RealDisk::for_its_owner)?);
    let keeper = Keeper { backend: DirectoryBackend::new(Arc::clone(&disk)), disk, free_bytes_min };
    let mut arriving = keeper.begin()?;
    let mut parts = group.copy_state().await?;
    let broke_off = |what: String| Refusal::new(Code::NoLeader, format!("the state backup was interrupted: {what}"));
    loop {
        match tokio::time::timeout(PIECE_TIME_MAX, parts.message()).await {
            Ok(Ok(Some(part))) => match part.part {
                Some(Part::Piece(piece)) => {
                    keeper.require_room()?;
                    arriving.write_all(&piece)?;
                }
                Some(Part::Failure(failure)) => return Err(broke_off(failure.message)),
                None => return Err(broke_off("it contains an unknown message".to_owned())),
            },
            Ok(Ok(None)) => break,
            Ok(Err(status)) => return Err(broke_off(status.message().to_owned())),
            Err(_) => return Err(broke_off("the leader stopped responding".to_owned())),
        }
    }
    arriving.sync()?;
    drop(arriving);
    let kept = tokio::task::spawn_blocking(move || keeper.keep()).await;
    kept.unwrap_or_else(|_| Err(Refusal::new(Code::Internal, "an internal error prevented storing the state backup")))
}

/// The copies in one folder.
struct Keeper {
    disk: Arc<dyn Disk>,
    backend: DirectoryBackend,
    free_bytes_min: u64,
}

impl Keeper {
    /// An empty file for what comes, in the place of what is left of an earlier one.
    fn begin(&self) -> Result<Box<dyn strongroom_platform::disk::DiskFile>, Refusal> {
        match self.disk.remove(ARRIVING) {
            Ok(()) | Err(DiskError::NotFound { .. }) => Ok(self.disk.create_new(ARRIVING)?),
            Err(error) => Err(error.into()),
        }
    }

    /// Packs need the space more.
    fn require_room(&self) -> Result<(), Refusal> {
        let has_room = self.disk.free_space().map_or(true, |free| free > self.free_bytes_min);
        has_room.then_some(()).ok_or_else(|| Refusal::new(Code::NoSpace, "the volume has no more space for it"))
    }

    /// Gives what has arrived its name, if it is whole, and removes the oldest copies beyond those that are kept.
    fn keep(&self) -> Result<StateName, Refusal> {
        let file = self.disk.open_read(ARRIVING)?;
        let read_at = |at, bytes: &mut [u8]| file.read_at(at, bytes).map_err(io::Error::other);
        let read = read_to_end(Sequential::new(file.len()?, read_at));
        let KeptState { cluster, epoch, index } =
            read.map_err(|error| Refusal::new(Code::StateBackupDamaged, chain_of(&error)))?;
        let state = StateName { cluster, epoch, index };
        match self.backend.adopt_state(ARRIVING, state) {
            // As of one entry there is one state.
            Ok(()) | Err(BackendError::StateExists { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        let all = self.backend.list_states()?.items;
        let ours: Vec<StateName> = all.iter().map(|it| it.state).filter(|it| it.cluster == cluster).collect();
        for old in ours.iter().take(ours.len().saturating_sub(KEPT)) {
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

    fn arrive(keeper: &Keeper, bytes: &[u8]) -> Result<StateName, Refusal> {
        let mut arriving = keeper.begin().unwrap();
        arriving.write_all(bytes).unwrap();
        arriving.sync().unwrap();
        keeper.keep()
    }

    #[test]
    fn the_newest_copies_are_kept_and_none_that_is_not_whole() {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(1));
        let keeper =
            Keeper { backend: DirectoryBackend::new(Arc::clone(&disk)), disk: Arc::clone(&disk), free_bytes_min: 0 };
        for index in 0..30 {
            assert_eq!(arrive(&keeper, &state(index)).unwrap().index, index);
        }
        arrive(&keeper, &state(29)).unwrap();
        let cut = state(30);
        assert_eq!(arrive(&keeper, &cut[..cut.len() - 1]).unwrap_err().code, Code::StateBackupDamaged);
        let kept: Vec<u64> = keeper.backend.list_states().unwrap().items.iter().map(|it| it.state.index).collect();
        assert_eq!(kept, (6..30).collect::<Vec<_>>());
    }

    #[test]
    fn a_copy_is_due_after_an_hour_and_where_the_clock_was_put_back() {
        let hour = i64::try_from(EVERY.as_micros()).unwrap();
        let now = WallTime(10 * hour);
        assert!(is_due(None, now) && is_due(Some("?"), now));
        assert!(is_due(Some(&(9 * hour).to_string()), now) && is_due(Some(&(11 * hour).to_string()), now));
        assert!(!is_due(Some(&(9 * hour + 1).to_string()), now));
    }
}
