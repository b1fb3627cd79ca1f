//! Opens snapshots for reading: from a room, from a cluster's depots, or from an agent's local cache.
//!
//! In a cluster, the operator's certificate gives access to a depot, and the audit log records it. The key never leaves
//! this host.

pub(crate) mod agent_cache;
pub mod catalog;
pub(crate) mod depot_choice;
mod fallback;
pub mod journal;
mod point;
pub(crate) mod segments;

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_cache::of_agent;
use strongroom_agent_state::folder::AgentFolder;
use strongroom_backup::snapshot::profile::OmittedColumns;
use strongroom_connector::source::SourceMetadata;
use strongroom_core::error::Code;
use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_proto::operators::v1::SnapshotRow;
use strongroom_repository::decrypted::OpenRepository;
use strongroom_repository::decryptor::{Decryptor, OpenSnapshot};
use strongroom_repository::manifests::Manifests;
use strongroom_repository::manifests::tags::split_source;
use strongroom_repository::segments::Segments;
use strongroom_repository::verify::Finding;

use crate::Client;
use crate::installation::agents::open_folder;
use crate::installation::depots::{Located, StoredCopy};
use crate::installation::host::ScratchSpace;

/// The display name of an agent's local cache.
pub(crate) const HERE: &str = "this host";

/// An open repository from which snapshots are read.
pub struct SnapshotReader {
    /// The repository.
    pub repository: OpenRepository,
    /// The catalog's rows by snapshot id; see [`Located::listed`].
    pub listed: BTreeMap<String, SnapshotRow>,
    /// It is dropped last, because it keeps the connection to the depot open.
    origin: Origin,
}

enum Origin {
    /// The copy that is read, and all copies that it was chosen from.
    Depot(Arc<dyn StoredCopy>, Vec<Arc<dyn StoredCopy>>),
    AgentCache,
    Rescue,
}

impl SnapshotReader {
    /// Opens the repository that holds the selected snapshot.
    pub fn open(selector: &str, client: &Client) -> Result<Self, Failure> {
        let selector = &crate::read::point::anchor(selector);
        if let Some(folder) = &client.location.from_agent {
            return Self::of_host(&open_folder(folder, client)?, selector, client);
        }
        client.installation().depots.require_key(client)?;
        let located = locate(client, selector)?;
        let (source, is_exact) = (located.source, depot_choice::is_id_of(selector, &located.wanted));
        let reader = Self::open_copies(client, located, is_exact)?.with_readable_history(client, source, selector);
        reader.warn_of_missing_history(client, source);
        Ok(reader)
    }

    /// Selectors, searches and the journal see only one depot's snapshots, and a new depot gets the newest one first.
    fn warn_of_missing_history(&self, client: &Client, source: SourceId) {
        let Origin::Depot(copy, _) = &self.origin else { return };
        let (depot, name) = (copy.depot_name(), self.manifests().name(source));
        let count = depot_choice::missing_history(self.listed.values(), depot, &self.manifests().sequences(source));
        if count > 0 {
            client.warn(format!(
                "depot {depot} is read, and has not yet copied {} of {name}, so this command does not see them or \
                 their journal. To read one, give only its id from `strongroom snapshots {}`",
                text::plural(count as u64, "earlier snapshot", "earlier snapshots"),
                text::quoted(&name)
            ));
        }
    }

    pub(crate) const fn of_rescue(repository: OpenRepository) -> Self {
        Self { repository, listed: BTreeMap::new(), origin: Origin::Rescue }
    }

    /// Whether it reads a depot of the installation. Other readers must work without a coordinator.
    pub(crate) const fn is_managed(&self) -> bool {
        matches!(self.origin, Origin::Depot(..))
    }

    pub(crate) const fn is_rescue(&self) -> bool {
        matches!(self.origin, Origin::Rescue)
    }

    /// Whether another depot may have the same snapshots.
    pub(crate) fn is_replica(&self) -> bool {
        matches!(&self.origin, Origin::Depot(copy, _) if copy.replica_of().is_some())
    }

    fn of_host(folder: &AgentFolder, selector: &str, client: &Client) -> Result<Self, Failure> {
        let mut kept = of_agent(folder, split_source(selector).map(|(name, _)| name), client)?;
        if selector == "latest" && kept.len() > 1 {
            let failure = Failure::new(Code::Ambiguous, format!("the agent protects {} sources", kept.len()));
            return Err(failure.advise("Name one, as NAME@latest."));
        }
        // The last copy reports why the snapshot is missing.
        let at = kept
            .iter()
            .position(|repository| repository.manifests().select(selector).is_ok())
            .unwrap_or(kept.len() - 1);
        let repository = kept.swap_remove(at);
        repository.manifests().select(selector)?;
        Ok(Self { repository, listed: BTreeMap::new(), origin: Origin::AgentCache })
    }

    /// Whether parts of a snapshot may be missing, as in an agent's cache.
    pub(crate) const fn is_partial(&self) -> bool {
        matches!(self.origin, Origin::AgentCache)
    }

    /// Opens a source's repository in the first of these depots that has a snapshot.
    pub(crate) fn of_copies(client: &Client, located: Located) -> Result<Self, Failure> {
        Self::open_copies(client, located, false)
    }

    /// With `is_exact`, earlier snapshots are of no use to the caller.
    fn open_copies(client: &Client, located: Located, is_exact: bool) -> Result<Self, Failure> {
        let Located { source, name, wanted, listed, copies } = located;
        let listed: BTreeMap<_, _> = listed.into_iter().map(|row| (row.snapshot.clone(), row)).collect();
        let mut last = Failure::new(Code::DepotUnreachable, format!("no depot holds snapshots of {name}"));
        let mut older: Option<(OpenRepository, _)> = None;
        let mut damaged = None;
        let lacks_base =
            |it: &OpenRepository| it.manifests().select(&wanted).is_ok_and(|it| it.missing_base().is_some());
        for copy in copies.clone() {
            let opened = copy.decrypt(client).and_then(|repository| match repository.manifests().select(&wanted) {
                Ok(_) => Ok((repository, true)),
                Err(failure) if matches!(failure.code(), Code::NotFound | Code::Forgotten) => Ok((repository, false)),
                Err(failure) => Err(failure),
            });
            match opened {
                Ok((repository, true)) if copy.replica_of().is_some() && lacks_base(&repository) => {
                    if damaged.replace((repository, copy)).is_none() {
                        crate::installation::damage::check(client, source);
                    }
                }
                Ok((repository, true)) => {
                    return Ok(Self { repository, listed, origin: Origin::Depot(copy, copies) });
                }
                Ok((repository, false))
                    if older.as_ref().is_none_or(|(older, _)| newest(older) < newest(&repository)) =>
                {
                    older = Some((repository, copy));
                }
                Ok(_) => {}
                Err(failure) if copy.replica_of().is_none() => return Err(failure),
                Err(failure) if failure.code() == Code::KeyProviderUnavailable => return Err(failure),
                // A refusal by a depot that answered explains more than one that is down.
                Err(failure) if failure.code() == Code::DepotUnreachable && last.code() != Code::DepotUnreachable => {}
                // Another depot may have it. If the key decrypts none, the last attempt reports that.
                Err(failure) => last = failure,
            }
        }
        // Opening the snapshot then names the manifest that it lacks.
        if let Some((repository, copy)) = damaged {
            return Ok(Self { repository, listed, origin: Origin::Depot(copy, copies) });
        }
        if let Some((repository, copy)) = older {
            // The depot may hold a corrupt manifest, which no listing shows.
            if repository
                .manifests()
                .findings()
                .iter()
                .any(|it| it.is_fault() && !matches!(it, Finding::MissingManifest { .. }))
            {
                crate::installation::damage::check(client, source);
            }
            if is_exact
                && let Some(failure) = listed.get(&wanted).and_then(|it| depot_choice::lack_of_copies(it, &name))
            {
                return Err(failure);
            }
            client.warn(format!("snapshot {wanted} of {name} is not in any reachable depot: using earlier snapshots"));
            return Ok(Self { repository, listed, origin: Origin::Depot(copy, copies) });
        }
        if last.code().exit() == Code::WrongKey.exit() || last.code() == Code::ResidencyRefused {
            return Err(last);
        }
        if last.code() == Code::GroupRefused {
            return Err(last.advise("Reading snapshots takes the role operator or restore-operator for this source; see `strongroom operator ls`."));
        }
        Err(last
            .advise("Check the depots with `strongroom depot ls`; `rescue` can read a copy of a depot's directory."))
    }

    /// The snapshots.
    pub fn manifests(&self) -> &Manifests {
        self.repository.manifests()
    }

    /// Who opens them.
    pub const fn decryptor(&self) -> &Decryptor {
        self.repository.decryptor()
    }

    /// The journal segments of a source whose base has at least this sequence number, from all reachable depots. They can be
    /// read for as long as this reader exists.
    pub fn segments(&self, client: &Client, source: SourceId, from_base: u64) -> Result<Segments, Failure> {
        let mut listed = self.repository.segments(source, from_base)?;
        if let Origin::Depot(open, copies) = &self.origin {
            let others = copies.iter().filter(|copy| !Arc::ptr_eq(copy, open));
            segments::add_replicas(client, &mut listed, others, source, from_base);
        }
        Ok(listed)
    }

    /// Whether a snapshot is protected, and the depots that hold it.
    pub(crate) fn protection(&self, snapshot: SnapshotId) -> (bool, Vec<String>) {
        match (self.listed.get(&snapshot.to_string()), &self.origin) {
            (Some(row), _) => (row.is_protected, row.places.clone()),
            (None, Origin::Depot(copy, _)) => {
                (self.manifests().is_protected(snapshot), vec![copy.depot_name().to_owned()])
            }
            (None, _) => (false, vec![HERE.to_owned()]),
        }
    }

    /// A directory for the temporary files of a restore.
    pub fn spool(&self, client: &Client) -> Result<ScratchSpace, Failure> {
        match self.repository.scratch()? {
            Some(disk) => Ok(ScratchSpace::on(disk, None)),
            None => client.installation().agents.scratch(client),
        }
    }
}

/// Warns that a snapshot is not read as it is stored.
pub(crate) fn note_erasures(client: &Client, snapshot: &OpenSnapshot) {
    if snapshot.erased_records() > 0 {
        let (count, name) = (text::plural(snapshot.erased_records(), "record", "records"), &snapshot.body.source_name);
        client.warn(format!("erasures mask the personal data in {count} of {name}; see `strongroom erasure ls`"));
    }
}

/// Warns of the omitted columns of the classes that are shown, because their NULL is not the source's value.
pub fn note_omitted_columns(client: &Client, snapshot: &OpenSnapshot, is_shown: impl Fn(&str) -> bool) {
    let omitted = OmittedColumns::of(&snapshot.body);
    let columns = omitted.columns().filter(|(class, _)| is_shown(class));
    let names: Vec<_> = columns.map(|(class, column)| text::shown(&format!("{class}.{column}"))).collect();
    if !names.is_empty() {
        client.warn(format!("the snapshot omits the values of {}, so they appear as NULL", names.join(", ")));
    }
}

/// The sequence number of the newest snapshot.
fn newest(repository: &OpenRepository) -> u64 {
    repository.manifests().by_time().iter().map(|manifest| manifest.head().sequence).max().unwrap_or_default()
}

/// An open snapshot, ready to be restored or exported.
pub struct SelectedSnapshot {
    /// The decrypted snapshot.
    pub snapshot: OpenSnapshot,
    /// The name of its source.
    pub source: String,
    /// Whether any depot may supply it, if this copy turns out to be damaged.
    pub(crate) may_switch_depot: bool,
    /// Keeps the connection and the scratch directory alive, so it is dropped last.
    pub reader: SnapshotReader,
}

impl SelectedSnapshot {
    /// Opens the snapshot or the point that a selector names.
    pub fn open(client: &Client, selector: &str) -> Result<Self, Failure> {
        Ok(Self { may_switch_depot: true, ..Self::select(client, SnapshotReader::open(selector, client)?, selector)? })
    }

    /// Opens the snapshot or the point that a selector names in an open repository.
    pub fn select(client: &Client, mut reader: SnapshotReader, selector: &str) -> Result<Self, Failure> {
        let snapshot = reader.snapshot(client, selector).or_else(|failure| {
            reader = reader.after_damage(client, selector, failure)?;
            reader.snapshot(client, selector)
        })?;
        note_erasures(client, &snapshot);
        let source = reader.manifests().name(snapshot.manifest.head().source);
        Ok(Self { snapshot, source, may_switch_depot: false, reader })
    }

    /// What the snapshot records of its server and database, with its caveats.
    #[doc(hidden)]
    pub fn metadata(&self) -> Result<SourceMetadata, Failure> {
        let what = || "can't read the snapshot's metadata";
        let blobs = self.snapshot.view()?.native_blobs().attempt(what)?;
        let metadata = blobs.iter().find(|blob| blob.role == "facts").map(|blob| serde_json::from_slice(&blob.content));
        let (steady, body) = (metadata.transpose().attempt(what)?.unwrap_or_default(), &self.snapshot.body);
        let findings = strongroom_backup::snapshot::caveats::of_snapshot(body);
        Ok(SourceMetadata { position: body.source_position.clone(), findings, ..steady })
    }

    /// Opens the snapshot that a selector names.
    pub fn of(reader: SnapshotReader, selector: &str) -> Result<Self, Failure> {
        let manifests = reader.manifests();
        let manifest = manifests.select(selector)?;
        let snapshot = reader.decryptor().snapshot(manifests, manifest)?;
        Ok(Self { snapshot, source: manifests.name(manifest.head().source), may_switch_depot: false, reader })
    }

    /// The signed head of its manifest.
    pub fn head(&self) -> &strongroom_core::manifest::ManifestHead {
        self.snapshot.manifest.head()
    }
}

/// Finds the source of a selector, and its copies.
pub(crate) fn locate(client: &Client, selector: &str) -> Result<Located, Failure> {
    let located = client.installation().depots.locate(client, &[selector])?.pop();
    located.ok_or_else(|| Failure::new(Code::NotFound, format!("there is no snapshot {selector}")))
}

/// The selector of the newest snapshot of the source that a text names; `None` if it is no source's name. Only commands
/// that change nothing accept a source in the place of a snapshot.
#[doc(hidden)]
pub fn newest_of_source(client: &Client, text: &str) -> Option<String> {
    const ID_DIGITS_PRINTED: usize = 10;
    let is_id = text.len() >= ID_DIGITS_PRINTED && text.bytes().all(|it| it.is_ascii_hexdigit());
    if is_id || strongroom_repository::manifests::selector::steps_back(text).is_some() {
        return None;
    }
    strongroom_model::names::SourceName::new(text).ok()?;
    let is_source = match &client.location.from_agent {
        Some(folder) => open_folder(folder, client).ok()?.named(text).ok()?.is_some(),
        None => crate::installation::coordinator::Coordinator::look(client).ok()?.source_rows(Some(text)).is_ok(),
    };
    is_source.then(|| format!("{text}@latest"))
}
