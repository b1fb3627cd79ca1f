//! A repository that was opened with a key: its files, its manifests and its decryptor.

pub mod survey;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_platform::disk::{Disk, RealDisk};

use crate::Depot;
use crate::backend::keyring_path;
use crate::context::ReaderContext;
use crate::decryptor::Decryptor;
use crate::index::Index;
use crate::manifests::Manifests;
use crate::scratch::ScratchDirectory;
use crate::segments::Segments;
use crate::trust::Trust;

/// The file of the index in the scratch directory.
pub const INDEX: &str = "depot-index.redb";

/// A depot that was opened with a key file and nothing else.
pub struct OpenRepository {
    depot: Depot,
    decryptor: Decryptor,
    manifests: Arc<Manifests>,
    volume_faults: Vec<String>,
    scratch: Option<ScratchDirectory>,
}

impl OpenRepository {
    /// Combines the parts of a repository that the caller has opened.
    pub fn new(
        depot: Depot,
        decryptor: Decryptor,
        manifests: Arc<Manifests>,
        scratch: Option<ScratchDirectory>,
    ) -> Self {
        manifests.keys.get_or_init(|| decryptor.shared_keys());
        Self { depot, decryptor, manifests, volume_faults: Vec::new(), scratch }
    }

    pub(crate) fn with_volume_faults(self, volume_faults: Vec<String>) -> Self {
        Self { volume_faults, ..self }
    }

    /// The volumes that are missing or damaged, if it is read from bundles.
    pub fn volume_faults(&self) -> &[String] {
        &self.volume_faults
    }

    /// The depot.
    pub const fn depot(&self) -> &Depot {
        &self.depot
    }

    /// The decryptor.
    pub const fn decryptor(&self) -> &Decryptor {
        &self.decryptor
    }

    /// The snapshots.
    pub fn manifests(&self) -> &Manifests {
        &self.manifests
    }

    /// The journal segments of a source whose base has at least this sequence number.
    pub fn segments(&self, source: SourceId, from_base: u64) -> Result<Segments, Failure> {
        self.manifests.segments(source, from_base)
    }

    /// The scratch directory, if the repository was opened with one.
    pub fn scratch(&self) -> Result<Option<Arc<dyn Disk>>, Failure> {
        let Some(scratch) = &self.scratch else { return Ok(None) };
        Ok(Some(Arc::new(RealDisk::open(scratch.path()).attempt(|| "can't use the scratch directory")?)))
    }
}

/// Creates the scratch directory. It must be outside the depot, which is never written.
pub fn make_scratch(chosen: Option<&Path>, depot: Option<&Path>) -> Result<ScratchDirectory, Failure> {
    let place = chosen.map_or_else(std::env::temp_dir, Path::to_path_buf);
    let what = || format!("can't use {} for temporary files", place.display());
    let place =
        place.canonicalize().attempt(what).map_err(|failure| failure.advise("Name a directory with --scratch."))?;
    if depot.is_some_and(|depot| place.starts_with(depot)) {
        let what = format!("the scratch directory {} is inside the depot, which is opened read-only", place.display());
        return Err(Failure::new(Code::Usage, what).advise("Name another directory with --scratch."));
    }
    ScratchDirectory::create(&place)
        .attempt(what)
        .map_err(|failure| failure.advise("Give --scratch with a writable directory that has free space."))
}

/// Each source's name, from its newest readable manifest. Duplicate names get a prefix of the source's id.
fn names(manifests: &Manifests, decryptor: &Decryptor) -> Result<BTreeMap<SourceId, String>, Failure> {
    let mut names = BTreeMap::new();
    for source in manifests.sources() {
        let mut body = manifests.newest(source)?.and_then(|manifest| decryptor.body(manifest).ok());
        if body.is_none() {
            let of_source: Vec<_> = manifests.read_all()?.of_source(source).collect();
            body = of_source.iter().rev().find_map(|manifest| decryptor.body(manifest).ok());
        }
        names.extend(body.map(|it| (source, it.source_name)));
    }
    let often: Vec<String> = names.values().cloned().collect();
    for (source, name) in &mut names {
        if often.iter().filter(|other| *other == name).count() > 1 {
            *name = format!("{name}-{}", text::short(*source));
        }
    }
    Ok(names)
}

/// How to decrypt a repository.
pub struct Unlock<'a> {
    /// The repository's name in messages.
    pub name: &'a str,
    /// The key file, or the URL of a key provider.
    pub key: &'a Path,
    /// Which signers to accept.
    pub trust: Trust,
    /// The directory for the index.
    pub scratch: ScratchDirectory,
}

impl Unlock<'_> {
    /// Opens the repository. `describe` adds what the caller knows about its manifests.
    pub fn open(
        self,
        depot: Depot,
        context: &dyn ReaderContext,
        describe: impl FnOnce(&mut Manifests),
    ) -> Result<OpenRepository, Failure> {
        let Self { name, key, trust, scratch } = self;
        let backend = Arc::clone(depot.backend());
        let keyring = depot.read_keyring().attempt(|| format!("can't read the keyring of {name}"));
        let missing = || Failure::new(Code::WrongKey, format!("the depot {name} has no keyring"));
        let keyring = keyring.and_then(|found| found.ok_or_else(missing)).map_err(|failure| {
            let path = keyring_path(depot.domain());
            failure
                .advise(format!("Restore {path} from another copy of the depot: packs can't be decrypted without it."))
        })?;
        let (keyring, keys) = match context.open_keyring(key, &keyring) {
            Ok(keys) => (keyring, keys),
            Err(failure) if failure.code() == Code::WrongKey => {
                let replaced = depot.replaced_keyrings().unwrap_or_default().into_iter().rev();
                let mut opened = replaced.filter_map(|it| context.open_keyring(key, &it).ok().map(|keys| (it, keys)));
                let found = opened.next().ok_or(failure)?;
                context.warn(format!(
                    "this key was revoked in {name}; using the earlier keyring that the depot still keeps, which reads no later snapshot"
                ));
                found
            }
            Err(failure) => return Err(failure),
        };
        let signers = trust.signers(context, &keyring, &keys, name)?;
        let index =
            Index::open(&scratch.path().join(INDEX)).attempt(|| "can't create an index in the scratch directory")?;
        let decryptor = Decryptor::on_demand(backend, keyring, keys, index);
        let mut manifests = Manifests::open(&depot, &signers, context.now())?;
        describe(&mut manifests);
        if manifests.names.is_empty() {
            manifests.set_names(names(&manifests, &decryptor)?);
        }
        Ok(OpenRepository::new(depot, decryptor, Arc::new(manifests), Some(scratch)))
    }
}
