//! Backs up the coordinator's state, and forces a new cluster from a backup or from surviving members.
//!
//! The inputs are only read, and stay open from the plan to the end, so the new cluster is built from what was shown.
//! Nothing is written before the caller has approved the plan's digest. An unreadable directory stops the recovery, because
//! its member may be intact.

mod depot;
mod inputs;
pub mod report;
pub mod state_backup;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use inputs::Remaining;
use report::Shown;
use strongroom_coordinator::daemon::recover::{Recovered, Successor};
use strongroom_coordinator::daemon::{Settings, rebuild};
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use strongroom_host::{Home, Machine};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;
use strongroom_platform::disk::Disk;
use zeroize::Zeroizing;

use crate::layout::daemons::RoomDaemons;

/// What to recover from.
pub struct Inputs<'a> {
    /// Directories of surviving members.
    pub survivor: &'a [PathBuf],
    /// A state backup, if no member survives.
    pub backup: Option<PathBuf>,
    /// A depot's directory: its newest state backup is the last resort, and its snapshots are compared with the catalog.
    pub depot: Option<PathBuf>,
    /// Force a new cluster even though the survivors have a majority.
    pub forsake_majority: bool,
}

/// The first member of the new cluster.
pub struct NewMember<'a> {
    /// Its directory, which must be empty.
    pub folder: &'a Path,
    /// Its settings.
    pub settings: Settings,
    /// The file with the root certificate and its key.
    pub root_key: &'a Path,
    /// The registered operator who gets a new certificate. The default is the only one.
    pub operator: Option<&'a str>,
}

/// A recovery that is planned and has written nothing yet.
pub struct Recovery {
    left: Remaining,
    /// What is left, and what would be lost.
    pub report: Shown,
}

impl Recovery {
    /// Reads the inputs and makes the plan.
    pub fn plan(inputs: &Inputs<'_>) -> Result<Self, Failure> {
        let left = Remaining::gather(inputs)?;
        Ok(Self { report: Shown::of(&left)?, left })
    }

    /// The region of the member whose state is used, if it is known.
    pub fn region(&self) -> Option<String> {
        self.left.region()
    }

    /// Validates the new member, requests approval, and creates it.
    pub fn run(
        &mut self,
        client: &Client,
        member: NewMember<'_>,
        approve: impl FnOnce(&Shown) -> Result<(), Failure>,
    ) -> Result<Recovered, Failure> {
        let root = std::fs::read_to_string(member.root_key).map(Zeroizing::new);
        let root = root.attempt(|| format!("{} can't be read", member.root_key.display()))?;
        let refused = || "can't force a new cluster with these options";
        let successor = Successor::check(self.left.rows(), member.settings, member.operator, &root).attempt(refused)?;
        self.left.require_root(&successor.root_certificate())?;
        approve(&self.report)?;
        let recovered = begin(member.folder, successor, &mut self.left, client)?;
        self.report.is_done(&recovered);
        Ok(recovered)
    }
}

/// Creates a room's member on an empty disk from the newest state backup in its depot. Returns when that was taken, or
/// `None` if there is none.
pub(crate) fn restore_member(
    room: &RoomDaemons,
    disk: &Arc<dyn Disk>,
    machine: &Machine,
) -> Result<Option<WallTime>, Failure> {
    let inputs = Inputs { survivor: &[], backup: None, depot: Some(room.depot()), forsake_majority: false };
    let mut left = match Remaining::gather(&inputs) {
        Err(failure) if matches!(failure.code(), Code::NoRoom | Code::NotFound) => return Ok(None),
        gathered => gathered?,
    };
    let (heritage, what) = (left.heritage()?, || "can't restore the room's coordinator from its state backup");
    let Remaining::Backup { file, header, .. } = &mut left else { return Ok(None) };
    let home = Home::open(&room.coordinator()).attempt(what)?;
    rebuild::from_backup(&home, disk, &heritage, file.reader(header)?.pages(), machine).attempt(what)?;
    Ok(Some(header.taken))
}

fn begin(folder: &Path, successor: Successor, left: &mut Remaining, client: &Client) -> Result<Recovered, Failure> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let runtime = runtime.attempt(|| "failed to start the async runtime")?;
    let machine = Machine { clock: client.clock.clone(), entropy: client.entropy.clone() };
    let heritage = left.heritage()?;
    let what = || format!("can't create the new member in {}", folder.display());
    match left {
        Remaining::Survivors { chosen, .. } => {
            runtime.block_on(successor.begin(folder, &heritage, chosen.pages(), &machine)).attempt(what)
        }
        Remaining::Backup { file, header, .. } => {
            let mut reader = file.reader(header)?;
            runtime.block_on(successor.begin(folder, &heritage, reader.pages(), &machine)).attempt(what)
        }
    }
}
