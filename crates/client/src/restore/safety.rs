//! Where the safety copies of partial restores are stored.

use std::path::Path;
use std::sync::Arc;

use strongroom_agent::folder::AgentFolder;
use strongroom_agent::host_key::ensure_host_key;
use strongroom_core::digest::Profile;
use strongroom_core::error::Code;
use strongroom_core::seal::HostKey;
use strongroom_platform::disk::{Disk, RealDisk};

use crate::Client;
use crate::failure::{Attempt as _, Failure};
use crate::repository::agent_cache::open_folder;
use crate::room::daemons::UpRoom;
use crate::room::locks::Held;
use crate::room::{self, paths};

/// Where safety copies of an operator lie, within the folder of its identity, and what they are sealed under.
const RESTORES: &str = "restores";

const HOST_KEY: &str = "restores/host.key";

/// Where what a restore overwrites is kept, so that it can be undone.
pub(crate) struct Safety {
    /// The volume.
    pub(crate) disk: Arc<dyn Disk>,
    /// The folder there.
    pub(crate) folder: &'static str,
    /// What it is sealed under.
    pub(crate) host: HostKey,
    /// The algorithms in use.
    pub(crate) profile: Profile,
    /// Keeps others out; nothing for those who only look.
    pub(crate) held: Option<Held>,
}

impl Safety {
    /// The place for safety copies: the room's, or that of an operator of a group, or of an agent.
    pub(crate) fn open(is_alone: bool, client: &Client) -> Result<Self, Failure> {
        if let Some(folder) = &client.location.from_agent {
            return Self::beside(&open_folder(folder, client)?, is_alone);
        }
        let mut folder = client.identity();
        if client.location.endpoints.is_empty() && !client.is_joined_host() {
            let root = room::existing(&client.room_path()?)?;
            // Release 0.1.0 kept the copies of a room that was `up` with the operator's identity.
            let owner = UpRoom::of(&root)?.map(|daemons| daemons.identity());
            folder = client.location.identity.clone().filter(|_| client.is_cluster()).or(owner);
            if !folder.as_ref().is_some_and(|folder| folder.join(RESTORES).exists()) {
                return Self::in_room(&root, is_alone);
            }
        }
        let folder = folder.ok_or_else(|| {
            let failure =
                Failure::new(Code::WrongKey, "there is no directory for a safety copy: no identity was given");
            failure.advise("Give --identity DIR, the directory of the operator's identity.")
        })?;
        let what = || format!("can't keep safety copies in {}", folder.display());
        let disk: Arc<dyn Disk> = Arc::new(RealDisk::open(&folder).attempt(what)?);
        let host = ensure_host_key(&disk, HOST_KEY, Profile::Blake3, client.entropy.as_ref()).attempt(what)?;
        let held = if is_alone { Some(Held::restores(&folder.join(RESTORES).join("lock"))?) } else { None };
        Ok(Self { disk, folder: RESTORES, host, profile: Profile::Blake3, held })
    }

    fn in_room(root: &Path, is_alone: bool) -> Result<Self, Failure> {
        let (disk, host, profile) = room::open_host_key(root)?;
        let held = if is_alone { Some(Held::restores(&root.join("state/restores.lock"))?) } else { None };
        Ok(Self { disk, folder: paths::RESTORES, host, profile, held })
    }

    fn beside(folder: &AgentFolder, is_alone: bool) -> Result<Self, Failure> {
        let what = || format!("can't keep safety copies in {}", folder.path().display());
        let (disk, host) = (Arc::clone(folder.disk()), folder.ensure_host_key().attempt(what)?);
        disk.create_dir_all(RESTORES).attempt(what)?;
        let lock = folder.path().join(RESTORES).join("lock");
        let held = if is_alone { Some(Held::restores(&lock)?) } else { None };
        Ok(Self { disk, folder: RESTORES, host, profile: folder.profile(), held })
    }
}
