//! Lets an agent or a depot check for itself whether a source's residency policy allows a given depot to store the
//! source's data.
//!
//! The host keeps what it needs for this check in its directory, `DIR`:
//!
//! ```text
//!   file                           contents
//!   DIR/residency/site.json        the host's own jurisdiction, as first received
//!   DIR/residency/<source>.json    the source's residency rules, and the policy lock that this host has pinned
//! ```
//!
//! If one of these files can't be read, uploads and replication stop, because the file might hold a policy lock. If a
//! file can't be written, work continues with the copy in memory, and the write is retried.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use strongroom_core::id::{DepotId, SourceId};
use strongroom_platform::disk::{Disk, durable_replace};
use strongroom_proto::common::v1::SourceReport;
use strongroom_residency::local::PolicyCopy;
use strongroom_residency::lock::{LOCK_BYTES_MAX, LockFault};
use strongroom_residency::messages::{HostReport, PolicyUpdate};
use strongroom_residency::{Location, Residency, Ruling};

const DIRECTORY: &str = "residency";

const SITE: &str = "residency/site.json";

/// The maximum size of a stored policy file. The file embeds a policy lock as JSON within JSON, so the limit leaves
/// room for escaping.
const FILE_BYTES_MAX: u64 = 4 * LOCK_BYTES_MAX as u64;

/// A stored residency policy can't be read.
#[derive(Debug, thiserror::Error)]
#[error("{file} in this host's directory can't be read ({cause}); delete it to accept the coordinator's version")]
pub struct PolicyUnreadable {
    file: String,
    cause: String,
}

/// The residency policies that one host has received. A store created with `Default` keeps them in memory only.
#[derive(Default)]
pub struct PolicyStore {
    disk: Option<Arc<dyn Disk>>,
    /// The host's id. A location saved under another id is discarded, because a directory that is enrolled again may be
    /// at another site.
    host: String,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    site: Option<Cached<Option<PinnedSite>>>,
    sources: BTreeMap<SourceId, Cached<PolicyCopy>>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct PinnedSite {
    host: String,
    location: Location,
}

/// The in-memory copy of a residency file, and whether that copy has been saved to disk.
struct Cached<T> {
    value: T,
    is_saved: bool,
}

/// A source's residency policy as this host knows it at one moment.
pub struct LocalPolicy {
    /// The source's residency rules, and the policy lock that this host has pinned.
    pub residency: Residency,
    location: Option<Location>,
    report: HostReport,
}

impl PolicyStore {
    /// Creates a store that saves policies in the host's directory, `disk`. `host` is the host's id.
    pub fn new(disk: Arc<dyn Disk>, host: &[u8]) -> Self {
        Self { disk: Some(disk), host: hex::encode(host), state: Mutex::default() }
    }

    /// Applies the coordinator's update to a source's residency policy, if `update` is given, and returns the effective
    /// policy.
    pub fn update(&self, source: SourceId, update: Option<&PolicyUpdate>) -> Result<LocalPolicy, PolicyUnreadable> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let location = self.location(&mut state, update)?;
        let file = format!("{DIRECTORY}/{source}.json");
        let mut cached = state.sources.remove(&source).map_or_else(|| self.load(&file), Ok)?;
        let before = cached.value.clone();
        let rejected = match update {
            Some(update) => cached.value.update(source, &update.copy),
            None => before.lock.as_ref().map(|_| LockFault::Missing),
        };
        cached.is_saved &= cached.value == before;
        self.save(&file, &mut cached);
        let residency =
            cached.value.residency().map_err(|fault| PolicyUnreadable { file, cause: fault.to_string() })?;
        // Report the policy lock's version to the coordinator only once the lock is saved, so that a restart can't lose
        // an acknowledged lock.
        let lock_version = residency.lock.as_ref().filter(|_| cached.is_saved).map_or(0, |lock| lock.version);
        state.sources.insert(source, cached);
        Ok(LocalPolicy { residency, location, report: HostReport { lock_version, rejected, refused: None } })
    }

    /// The source's residency policy as of the coordinator's last update.
    pub fn current(&self, source: SourceId) -> Result<LocalPolicy, PolicyUnreadable> {
        self.update(source, None)
    }

    fn location(&self, state: &mut State, update: Option<&PolicyUpdate>) -> Result<Option<Location>, PolicyUnreadable> {
        let mut cached = state.site.take().map_or_else(|| self.load(SITE), Ok)?;
        cached.value.take_if(|site: &mut PinnedSite| site.host != self.host);
        if let Some(update) = update.filter(|_| cached.value.is_none()) {
            let site = PinnedSite { host: self.host.clone(), location: update.location.clone() };
            cached = Cached { value: Some(site), is_saved: false };
        }
        self.save(SITE, &mut cached);
        Ok(state.site.insert(cached).value.as_ref().map(|site| site.location.clone()))
    }

    fn load<T: Default + DeserializeOwned>(&self, file: &str) -> Result<Cached<T>, PolicyUnreadable> {
        let unreadable =
            |cause: &dyn std::error::Error| PolicyUnreadable { file: file.to_owned(), cause: cause.to_string() };
        let read = self.disk.as_ref().map_or(Ok(None), |disk| disk.read_if_there(file, FILE_BYTES_MAX));
        let json = read.map_err(|error| unreadable(&error))?;
        let value = json.map(|json| serde_json::from_slice(&json)).transpose().map_err(|error| unreadable(&error))?;
        Ok(Cached { value: value.unwrap_or_default(), is_saved: true })
    }

    fn save<T: Serialize>(&self, file: &str, cached: &mut Cached<T>) {
        let Some(disk) = self.disk.as_ref().filter(|_| !cached.is_saved) else {
            cached.is_saved = true;
            return;
        };
        let Ok(json) = serde_json::to_vec(&cached.value) else { return };
        let saved = disk.create_dir_all(DIRECTORY).and_then(|()| durable_replace(disk, file, &json));
        cached.is_saved = saved.inspect_err(|error| tracing::warn!(file, %error, "failed to save a policy")).is_ok();
    }
}

impl LocalPolicy {
    /// Checks whether the residency policy lets this depot store the source. `depot` is this host's own id.
    pub fn own_storage(&self, depot: DepotId) -> Ruling<'_> {
        self.residency.depot(depot, self.location.as_ref())
    }

    /// Checks whether the residency policy lets this agent upload to `depot`. `location` is the depot's location
    /// according to the coordinator.
    pub fn upload_to(&self, depot: DepotId, location: Option<&Location>) -> Ruling<'_> {
        self.residency.depot(depot, location)
    }

    /// Builds this host's residency report for the coordinator. `refused` names a depot that the coordinator assigned
    /// to the source, but that this host's residency check rejects.
    pub const fn report(&self, refused: Option<DepotId>) -> HostReport {
        HostReport { refused, ..self.report }
    }
}

/// Wraps a host's report about a source, as JSON, in a message for the coordinator.
pub fn source_report(source: SourceId, report: &impl Serialize) -> SourceReport {
    SourceReport { source: source.0.to_vec(), report: serde_json::to_vec(report).unwrap_or_default() }
}
