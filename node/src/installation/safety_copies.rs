//! Where the safety copies of restores are stored.

use std::path::Path;
use std::sync::Arc;

use strongroom_agent_state::folder::AgentFolder;
use strongroom_agent_state::host_key::ensure_host_key;
use strongroom_core::digest::CipherSuite;
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;
use strongroom_operations::installation::agents::open_folder;
use strongroom_operations::installation::file_lock::FileLock;
use strongroom_operations::installation::host::SafetyDirectory;
use strongroom_platform::disk::{Disk, RealDisk};

use crate::layout::daemons::RoomDaemons;
use crate::layout::{HostLayout, paths};
use crate::room;

/// The directory of the copies within an identity's or an agent's directory, and the key that encrypts an operator's.
pub(super) const RESTORES: &str = "restores";
const HOST_KEY: &str = "restores/host.key";

/// Opens the directory of the room, of a cluster's operator, or of an agent.
pub(crate) fn open(is_exclusive: bool, client: &Client) -> Result<SafetyDirectory, Failure> {
    if let Some(folder) = &client.location.from_agent {
        return beside(&open_folder(folder, client)?, is_exclusive);
    }
    let mut folder = client.identity();
    if client.location.endpoints.is_empty() && !HostLayout::of(&client.location).is_joined() {
        let root = room::existing(&client.room_path()?)?;
        // Release 0.1.0 kept the copies of a room that was `up` with the operator's identity.
        let owner = RoomDaemons::of(&root)?.map(|daemons| daemons.identity());
        folder = client.location.identity.clone().filter(|_| client.has_scheduler()).or(owner);
        if !folder.as_ref().is_some_and(|folder| folder.join(RESTORES).exists()) {
            return in_room(&root, is_exclusive);
        }
    }
    let folder = folder.ok_or_else(|| {
        let failure = Failure::new(Code::WrongKey, "there is no directory for a safety copy: no identity was given");
        failure.advise("Give --identity DIR, the directory of the operator's identity.")
    })?;
    let what = || format!("can't keep safety copies in {}", folder.display());
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::open(&folder).attempt(what)?);
    let host = ensure_host_key(&disk, HOST_KEY, CipherSuite::Blake3, client.entropy.as_ref()).attempt(what)?;
    let held = if is_exclusive { Some(FileLock::restores(&folder.join(RESTORES).join("lock"))?) } else { None };
    Ok(SafetyDirectory { disk, root: folder, folder: RESTORES, host, profile: CipherSuite::Blake3, held })
}

fn in_room(root: &Path, is_exclusive: bool) -> Result<SafetyDirectory, Failure> {
    let (disk, host, profile) = room::open_host_key(root)?;
    let held = if is_exclusive { Some(FileLock::restores(&root.join("state/restores.lock"))?) } else { None };
    Ok(SafetyDirectory { disk, root: root.to_owned(), folder: paths::RESTORES, host, profile, held })
}

fn beside(folder: &AgentFolder, is_exclusive: bool) -> Result<SafetyDirectory, Failure> {
    let what = || format!("can't keep safety copies in {}", folder.path().display());
    let (disk, host) = (Arc::clone(folder.disk()), folder.ensure_host_key().attempt(what)?);
    disk.create_dir_all(RESTORES).attempt(what)?;
    let lock = folder.path().join(RESTORES).join("lock");
    let held = if is_exclusive { Some(FileLock::restores(&lock)?) } else { None };
    Ok(SafetyDirectory {
        disk,
        root: folder.path().to_owned(),
        folder: RESTORES,
        host,
        profile: folder.profile(),
        held,
    })
}
