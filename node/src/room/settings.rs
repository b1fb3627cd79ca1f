//! `state/room.toml`: a room's settings. The file is written at creation, and again at each format upgrade.
//!
//! ```text
//!   version 1    a catalog of sources in one file, and no coordinator
//!   version 2    a coordinator of one member; the ids of the room's agent and depot
//! ```
//!
//! It pins the public key that backups are encrypted to, so that a depot can't substitute another.

use serde::{Deserialize, Serialize};
use std::path::Path;
use strongroom_core::codec::Hex;
use strongroom_core::digest::CipherSuite;
use strongroom_core::entropy::{Entropy, random_array};
use strongroom_core::error::Code;
use strongroom_core::id::{AgentId, DepotId, DomainId};
use strongroom_core::seal::{EpochNumber, EpochPublicKey};
use strongroom_model::constants::LOCAL;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_platform::disk::{Disk, RealDisk};

use crate::layout::paths;

/// The version that is written.
const VERSION: u32 = 2;
/// The version without a coordinator.
const FIRST: u32 = 1;
/// The file has a few hundred bytes.
const SETTINGS_BYTES_MAX: u64 = 64 * 1024;

/// The room's settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Settings {
    /// The name of the one site.
    pub(crate) site: String,
    /// The site's region.
    pub(crate) region: String,
    /// Where the data may be stored.
    pub(crate) jurisdiction: String,
    /// Production, test, and so on.
    pub(crate) environment: String,
    /// The key domain of all its sources.
    pub(crate) domain: DomainId,
    /// The algorithms in use.
    pub(crate) profile: CipherSuite,
    /// The key that packs are encrypted to.
    pub(crate) epoch: EpochPublicKey,
    /// The URL or the absolute path of the depot, unless it is in the room.
    pub(crate) depot: Option<String>,
    /// The depot's name and location, if it was a further store of a host that this one has taken over from.
    pub(crate) depot_place: Option<DepotPlace>,
    /// The ids of the room's agent and depot.
    pub(crate) parts: Parts,
}

/// A depot's name, and where it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DepotPlace {
    pub(crate) name: String,
    pub(crate) site: String,
    pub(crate) region: String,
    pub(crate) jurisdiction: String,
}

/// The ids of the room's agent and depot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Parts {
    /// The agent.
    pub(crate) agent: AgentId,
    /// The depot.
    pub(crate) depot: DepotId,
}

impl Parts {
    /// New ids.
    pub(crate) fn mint(entropy: &dyn Entropy) -> Result<Self, Failure> {
        let what = || "can't generate ids for the room's components";
        let agent = AgentId(random_array(entropy).attempt(what)?);
        Ok(Self { agent, depot: DepotId(random_array(entropy).attempt(what)?) })
    }
}

/// The stored settings, in either version.
pub(super) enum Found {
    /// Of the present version.
    Current(Settings),
    /// Of the first version.
    First(FirstSettings),
}

impl Found {
    /// The algorithms in use.
    pub(super) const fn profile(&self) -> CipherSuite {
        match self {
            Self::Current(settings) => settings.profile,
            Self::First(first) => first.0.profile,
        }
    }
}

/// Settings of the first version, which lack the parts.
pub(super) struct FirstSettings(Document);

impl FirstSettings {
    /// The settings with ids for the parts.
    pub(super) fn with(&self, parts: Parts) -> Result<Settings, Failure> {
        Settings::of(&self.0, parts)
    }
}

#[derive(Clone, Serialize, Deserialize)]
struct Document {
    version: u32,
    site: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    region: Option<String>,
    jurisdiction: String,
    environment: String,
    domain: DomainId,
    profile: CipherSuite,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    depot: Option<String>,
    epoch: Epoch,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    parts: Option<Parts>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    depot_place: Option<DepotPlace>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Epoch {
    number: EpochNumber,
    public_key: Hex,
}

#[derive(Deserialize)]
struct Envelope {
    version: u32,
}

impl Settings {
    /// The name and the location of the room's own depot.
    pub(crate) fn own_depot(&self) -> DepotPlace {
        self.depot_place.clone().unwrap_or_else(|| DepotPlace {
            name: self.site.clone(),
            site: self.site.clone(),
            region: self.region.clone(),
            jurisdiction: self.jurisdiction.clone(),
        })
    }

    /// The name of that depot.
    pub(crate) fn depot_name(&self) -> &str {
        self.depot_place.as_ref().map_or(&self.site, |place| &place.name)
    }

    /// The settings of the room in a directory, without opening its depot. `None` for the first version.
    pub(crate) fn of_room(root: &Path) -> Result<Option<Self>, Failure> {
        let disk = RealDisk::open(root).attempt(|| format!("can't open the room {}", root.display()))?;
        Ok(if let Found::Current(settings) = Self::read(&disk)? { Some(settings) } else { None })
    }

    /// The file's content.
    pub(crate) fn to_toml(&self) -> Result<String, Failure> {
        let document = Document {
            version: VERSION,
            site: self.site.clone(),
            region: Some(self.region.clone()).filter(|region| region != LOCAL),
            jurisdiction: self.jurisdiction.clone(),
            environment: self.environment.clone(),
            domain: self.domain,
            profile: self.profile,
            depot: self.depot.clone(),
            epoch: Epoch { number: self.epoch.epoch(), public_key: Hex(self.epoch.as_bytes().to_vec()) },
            parts: Some(self.parts),
            depot_place: self.depot_place.clone(),
        };
        toml::to_string(&document)
            .map_err(|error| Failure::because(Code::Internal, "the room's settings can't be written", error))
    }

    /// Reads the file.
    pub(super) fn read(disk: &dyn Disk) -> Result<Found, Failure> {
        Self::parse(&disk.read(paths::SETTINGS, SETTINGS_BYTES_MAX).attempt(|| "can't read the room's settings")?)
    }

    /// Reads the file's content.
    fn parse(content: &[u8]) -> Result<Found, Failure> {
        let damaged = |error| Failure::because(Code::Damaged, "the room's settings can't be read", error);
        let text = String::from_utf8_lossy(content);
        let envelope: Envelope = toml::from_str(&text).map_err(damaged)?;
        if ![FIRST, VERSION].contains(&envelope.version) {
            let what = format!("the room has version {}, which this release does not support", envelope.version);
            return Err(Failure::new(Code::UnknownFormat, what));
        }
        let document: Document = toml::from_str(&text).map_err(damaged)?;
        match document.parts {
            Some(parts) if envelope.version == VERSION => Ok(Found::Current(Self::of(&document, parts)?)),
            None if envelope.version == FIRST => Ok(Found::First(FirstSettings(document))),
            _ => Err(Failure::new(Code::Damaged, "the room's settings are not valid for their version")),
        }
    }

    fn of(document: &Document, parts: Parts) -> Result<Self, Failure> {
        let Document { site, region, jurisdiction, environment, domain, profile, depot, epoch, depot_place, .. } =
            document.clone();
        let epoch = EpochPublicKey::new(profile, epoch.number, epoch.public_key.0);
        let epoch = epoch.attempt(|| "the room's settings can't be read")?;
        let region = region.unwrap_or_else(|| LOCAL.to_owned());
        Ok(Self { site, region, jurisdiction, environment, domain, profile, epoch, depot, depot_place, parts })
    }
}
