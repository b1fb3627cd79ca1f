//! Reads the snapshots in an agent's local cache, without a depot or a coordinator.
//!
//! The host key decrypts them. Whoever can read the agent's directory also has the source's login. Nothing is written.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use strongroom_agent_state::folder::AgentFolder;
use strongroom_agent_state::registered::RegisteredSource;
use strongroom_backup::snapshot::cache::recent::{Recent, RecentSnapshot};
use strongroom_backup::snapshot::replay::Parts;
use strongroom_core::digest::IdFunctions;
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::manifest::{ManifestBody, ManifestError, ManifestHead, VerifiedManifest};
use strongroom_core::seal::{HostKey, KeyringError, OpeningKey, OpensDataKeys, SealError, WrappedKey};
use strongroom_host::system::raise_descriptors;
use strongroom_journal::segment::{SEGMENT_BYTES_MAX, Segment, SegmentError};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_repository::backend::{Backend, ImageBackend};
use strongroom_repository::decrypted::{INDEX, OpenRepository, make_scratch};
use strongroom_repository::decryptor::Decryptor;
use strongroom_repository::index::Index;
use strongroom_repository::manifests::{Manifests, Signers};
use strongroom_repository::{Depot, DepotFormat, DepotKeys};

use crate::Client;
use crate::installation::agents::open_folder;

/// The host key, and the decrypted keys of one source.
struct HostKeys {
    host: HostKey,
    source: SourceId,
    ids: IdFunctions,
    bodies: BTreeMap<u64, ManifestBody>,
}

impl OpensDataKeys for HostKeys {
    fn open_data_key(&self, wrapped: &WrappedKey, context: &[u8]) -> Result<OpeningKey, SealError> {
        self.host.open_data_key(wrapped, context)
    }
}

impl DepotKeys for HostKeys {
    fn ids(&self, source: SourceId) -> Result<IdFunctions, KeyringError> {
        let is_it = source == self.source;
        is_it.then(|| self.ids.clone()).ok_or(KeyringError::UnknownSource { source_id: source })
    }

    fn body(&self, manifest: &VerifiedManifest) -> Result<ManifestBody, ManifestError> {
        let head = manifest.head();
        let body = self.bodies.get(&head.sequence).cloned();
        body.ok_or(ManifestError::WrongKey { needed: head.key.key_id })
    }
}

/// Opens the agent's caches of all sources, or of the named one.
pub(crate) fn of_agent(
    folder: &AgentFolder,
    name: Option<&str>,
    client: &Client,
) -> Result<Vec<OpenRepository>, Failure> {
    let path = folder.path().display();
    let all = folder.all().attempt(|| format!("can't list the sources in {path}"))?;
    let (mut found, mut known) = (Vec::new(), Vec::new());
    for (source, kept) in all {
        match kept {
            Ok(kept) if name.is_none_or(|name| name == kept.name) => match open_cache(folder, &kept, client) {
                Ok(repository) => found.push(repository),
                Err(failure) if name.is_some() => return Err(failure),
                Err(failure) => client.warn(failure.chain().join(": ")),
            },
            Ok(kept) => known.push(kept.name),
            Err(error) => client.warn(format!("the agent's state for source {source} can't be used: {error}")),
        }
    }
    if found.is_empty() {
        let what = format!("the agent in {path} has no local cache of {}", name.unwrap_or("any source"));
        let failure = Failure::new(Code::NotFound, what);
        return Err(if known.is_empty() {
            failure
        } else {
            failure.advise(format!("It protects: {}.", known.join(", ")))
        });
    }
    Ok(found)
}

/// Opens the agent's cache of a source.
fn open_cache(folder: &AgentFolder, kept: &RegisteredSource, client: &Client) -> Result<OpenRepository, Failure> {
    let (id, name) = (kept.facts.id, &kept.name);
    let what = || format!("can't read the agent's local cache of {name}");
    let host = folder.host_key().attempt(what)?.ok_or_else(|| Failure::new(Code::WrongKey, what()))?;
    let (cache, disk) = (AgentFolder::cache_of(id), folder.disk());
    let recent = Recent::new(Arc::clone(disk), &cache, host.clone(), id).all().attempt(what)?;
    let (mut manifests, mut bodies) = (BTreeMap::new(), BTreeMap::new());
    for (sequence, snapshot) in recent {
        match snapshot {
            Ok(RecentSnapshot { manifest, body }) => {
                manifests.insert(sequence, manifest);
                bodies.insert(sequence, body);
            }
            Err(error) => client.warn(format!("snapshot {sequence} of {name} can't be read here: {error}")),
        }
    }
    if manifests.is_empty() {
        let failure = Failure::new(Code::NotFound, format!("the agent has no cached snapshot of {name}"));
        return Err(failure.advise("The agent caches the next snapshot that it takes. Until then, read from a depot."));
    }
    let keyring = folder.keyring(id).attempt(what)?;
    let keyring =
        keyring.ok_or_else(|| Failure::new(Code::WrongKey, format!("the agent has no keyring for {name}")))?;
    let signer = kept.secrets.signer(folder.profile()).attempt(what)?;
    // A cache may have thousands of small packs, all of which are held open.
    raise_descriptors();
    let image: Arc<dyn Backend> =
        Arc::new(ImageBackend::open(disk.as_ref(), &format!("{cache}/image"), id, manifests).attempt(what)?);
    let ids = IdFunctions::new(folder.profile(), &kept.secrets.id_key());
    let keys = Arc::new(HostKeys { host, source: id, ids, bodies });
    let scratch = make_scratch(None, None)?;
    let index =
        Index::open(&scratch.path().join(INDEX)).attempt(|| "can't create an index in the scratch directory")?;
    let decryptor = Decryptor::of_host(Arc::clone(&image), keys, index)?;
    let depot = Depot::open_as(image, DepotFormat { profile: folder.profile(), domain: keyring.domain() });
    let mut manifests =
        Manifests::read(&depot, &Signers::only(id, signer.verifying_key().clone()), client.clock.wall())?;
    manifests.erasures.insert(id, crate::read::erasure_cache::of_agent(client, folder, id)?);
    manifests.set_names(BTreeMap::from([(id, name.clone())]));
    Ok(OpenRepository::new(depot, decryptor, Arc::new(manifests), Some(scratch)))
}

/// Reads the agent's own copy of the journal after a snapshot. `keys` are those of its cache.
pub(super) fn open_interval<'a>(
    client: &Client,
    directory: &Path,
    base: &ManifestHead,
    keys: &'a dyn OpensDataKeys,
) -> Result<Parts<'a>, Failure> {
    const WHAT: &str = "can't read the agent's copy of the journal";
    let (folder, &ManifestHead { source, sequence, snapshot, .. }) = (open_folder(directory, client)?, base);
    let registered = folder.source(source).attempt(|| WHAT)?.ok_or_else(|| Failure::new(Code::NotFound, WHAT))?;
    let signers = [registered.secrets.signer(folder.profile()).attempt(|| WHAT)?.verifying_key().clone()];
    let read = move |number| -> Result<Option<Vec<u8>>, Failure> {
        let path = AgentFolder::journal_part(source, sequence, number);
        let Some(bytes) = folder.disk().read_if_there(&path, SEGMENT_BYTES_MAX as u64).attempt(|| WHAT)? else {
            return Ok(None);
        };
        let invalid = |error: SegmentError| Failure::because(error.code(), WHAT, error);
        let segment = Segment::verify(&bytes, &signers).map_err(invalid)?;
        (segment.head().base == snapshot).then(|| segment.open(keys).map_err(invalid)).transpose()
    };
    Ok(Box::new((1..).map_while(move |number| read(number).transpose())))
}
