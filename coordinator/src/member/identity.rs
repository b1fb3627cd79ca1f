//! A member's identity file.
//!
//! `member.json` stores the ids of the cluster and the member, and the *boot number*, which counts the member's starts.
//! The member's id is generated when its directory is created. If the Raft log is lost, no new log is created under the
//! same id: the member must be replaced by a member with a new id.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use strongroom_core::entropy::{Entropy, EntropyError};
use strongroom_platform::disk::{Disk, DiskError, durable_replace, durable_write};

use super::error::OpenError;
use crate::id::{ClusterEpoch, ClusterId, GroupIdentity, MemberId};

const PATH: &str = "member.json";
const FILE_BYTES_MAX: u64 = 4_096;
const VERSION: u32 = 1;

/// The ids of a member and its cluster, and a boot number that distinguishes each start of the member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberIdentity {
    /// The cluster's id.
    pub cluster: ClusterId,
    /// The cluster's epoch, which increases each time a new cluster is forced.
    pub epoch: ClusterEpoch,
    /// The first member of the current cluster epoch, created when the cluster was bootstrapped or forced.
    pub founder: MemberId,
    /// The member's id.
    pub member: MemberId,
    /// The boot number: how many times the member has been opened.
    pub boot: u64,
}

/// How a new member is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberOrigin {
    /// As the first member of a new cluster.
    Group,
    /// As the first member of a forced new cluster, with the cluster's id and the new epoch.
    Anew(ClusterId, ClusterEpoch),
    /// As a member that will join an existing cluster.
    Joining(GroupIdentity),
}

/// The contents of the identity file, `member.json`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    version: u32,
    cluster: String,
    epoch: u64,
    founder: String,
    member: String,
    boot: u64,
}

impl MemberIdentity {
    /// Generates the identity of a new member.
    pub(super) fn mint(founding: MemberOrigin, entropy: &dyn Entropy) -> Result<Self, EntropyError> {
        let (cluster, epoch, founder) = match founding {
            MemberOrigin::Group => (ClusterId::mint(entropy)?, ClusterEpoch(1), None),
            MemberOrigin::Anew(cluster, epoch) => (cluster, epoch, None),
            MemberOrigin::Joining(GroupIdentity { cluster, epoch, founder }) => (cluster, epoch, Some(founder)),
        };
        let member = MemberId::mint(entropy)?;
        Ok(Self { cluster, epoch, founder: founder.unwrap_or(member), member, boot: 0 })
    }

    /// Returns the cluster and epoch that this member belongs to.
    pub const fn group(&self) -> GroupIdentity {
        GroupIdentity { cluster: self.cluster, epoch: self.epoch, founder: self.founder }
    }

    /// Generates a new member identity and removes any existing identity file. The identity in that file must never
    /// have been used.
    pub(super) fn renew(
        disk: &Arc<dyn Disk>,
        founding: MemberOrigin,
        entropy: &dyn Entropy,
    ) -> Result<Self, OpenError> {
        if Self::read(disk.as_ref())?.is_some() {
            disk.remove(PATH)?;
        }
        Self::mint(founding, entropy).map_err(|_| OpenError::NoIdentity)
    }

    /// Writes the identity file, which must not exist yet.
    pub(super) fn write_new(&self, disk: &Arc<dyn Disk>) -> Result<(), DiskError> {
        durable_write(disk, PATH, &self.encode())
    }

    /// Reads the identity and durably increments the boot number, before any message is sent.
    pub(super) fn start(disk: &Arc<dyn Disk>) -> Result<Self, OpenError> {
        let mut identity = Self::read(disk.as_ref())?.ok_or(OpenError::Absent)?;
        identity.boot += 1;
        match durable_replace(disk, PATH, &identity.encode()) {
            Ok(()) => Ok(identity),
            Err(full @ DiskError::NoSpace { .. }) => Err(OpenError::NoSpace(full)),
            Err(error) => Err(error.into()),
        }
    }

    /// Reads the identity, if the directory has one.
    pub(crate) fn read(disk: &dyn Disk) -> Result<Option<Self>, OpenError> {
        let bytes = disk.read_if_there(PATH, FILE_BYTES_MAX)?;
        bytes.map(|bytes| Self::decode(&bytes).ok_or(OpenError::NoIdentity)).transpose()
    }

    fn encode(&self) -> Vec<u8> {
        let file = File {
            version: VERSION,
            cluster: self.cluster.to_string(),
            epoch: self.epoch.0,
            founder: self.founder.to_string(),
            member: self.member.to_string(),
            boot: self.boot,
        };
        serde_json::to_vec_pretty(&file).unwrap_or_default()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let file: File = serde_json::from_slice(bytes).ok()?;
        let mut cluster = [0; 16];
        hex::decode_to_slice(&file.cluster, &mut cluster).ok()?;
        let (founder, member) = (file.founder.parse().ok()?, file.member.parse().ok()?);
        let (cluster, epoch) = (ClusterId(cluster), ClusterEpoch(file.epoch));
        (file.version == VERSION).then_some(Self { cluster, epoch, founder, member, boot: file.boot })
    }
}
