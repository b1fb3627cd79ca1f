//! Reads a repository with nothing but a key file: for a rescue, and for an operator of a cluster.
//!
//! The repository is only read. The derived index and the spill files of a restore go to a scratch directory that is
//! removed on drop. In a rescue, manifests are checked against the signing keys in the repository's own keyring, which
//! only a signed keyring authenticates; `docs/runbooks/rescue.md` explains the consequences.

pub(crate) mod agent_cache;
pub(crate) mod survey;

use std::collections::BTreeMap;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;

use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::seal::Keyring;
use strongroom_depot::backend::keyring_path;
use strongroom_depot::discover::{self, Repository};
use strongroom_depot::index::Index;
use strongroom_depot::{Depot, DepotError, DepotFormat, FormatError};
use strongroom_platform::disk::{Disk, RealDisk};
use tempfile::TempDir;

use crate::bundle::directory::{Bundles, damaged, is_bundle};
use crate::failure::{Attempt as _, Failure};
use crate::keys::authenticity::Trust;
use crate::keys::open_keyring;
use crate::rescue::RescueRequest;
use crate::room::decryptor::Decryptor;
use crate::room::manifests::{Manifests, Signers};
use crate::{Client, text};

/// The file of the index in the scratch folder.
const INDEX: &str = "depot-index.redb";

/// A depot that was opened with a key file and nothing else.
pub(crate) struct RepositoryReader {
    depot: Depot,
    decryptor: Decryptor,
    manifests: Manifests,
    volume_faults: Vec<String>,
    scratch: TempDir,
}

impl RepositoryReader {
    /// Opens every repository at a path or an object-store URL, or in a directory of bundles. One that can't be opened is left out with a warning,
    /// unless none can.
    pub(crate) fn open_all(request: &RescueRequest<'_>, client: &Client) -> Result<Vec<Self>, Failure> {
        let RescueRequest { depot, key, scratch, trusts_keyring, .. } = *request;
        let trust = || if trusts_keyring { Trust::AnyKeyring } else { Trust::AuthenticKeyring };
        let mut attempts = Vec::new();
        if is_bundle(depot) {
            let bundles = Bundles::open(depot)?;
            let faults = [bundles.check_volumes(client)?, bundles.missing_bases()].concat();
            let sources = bundles.sources();
            if sources.is_empty() {
                return Err(damaged("the bundle can't be read", &faults));
            }
            for source in sources {
                let (name, scratch) =
                    (format!("{} in the bundle", text::shown(&source.name)), make_scratch(scratch, None)?);
                let opened =
                    Self::unlock(source.depot.clone(), &name, (key, trust()), scratch, client).map(|mut it| {
                        it.manifests.set_tombstones(BTreeMap::from([(source.id, source.tombstones())]));
                        Self { volume_faults: faults.clone(), ..it }
                    });
                attempts.push((name, opened));
            }
        } else {
            let found = discover::repositories(&depot.to_string_lossy()).map_err(|error| {
                let next = error.next_step();
                Failure::because(error.code(), "there is no depot to read", error).advise(next)
            })?;
            for repository in found {
                let folder = repository.directory.as_ref().and_then(|folder| folder.canonicalize().ok());
                let scratch = make_scratch(scratch, folder.as_deref())?;
                let opened = open_depot(&repository, client)
                    .and_then(|depot| Self::unlock(depot, &repository.name, (key, trust()), scratch, client));
                attempts.push((repository.name, opened));
            }
        }
        let (mut opened, mut failures) = (Vec::new(), Vec::new());
        for (name, attempt) in attempts {
            match attempt {
                Ok(mut reader) => {
                    // Without a coordinator, nobody can take a snapshot out of the trash.
                    reader.manifests.offers_forgotten = true;
                    opened.push(reader);
                }
                Err(failure) => failures.push((name, failure)),
            }
        }
        if opened.is_empty() && !failures.is_empty() {
            return Err(failures.swap_remove(0).1);
        }
        for (name, failure) in failures {
            client.warn(format!("{name} is skipped: {}", failure.chain().join(": ")));
        }
        Ok(opened)
    }

    /// The same of a depot that is somewhere else, and is called so. Who signs is known from elsewhere: its keyring is not
    /// believed about that.
    pub(crate) fn far(
        depot: Depot,
        called: &str,
        key: &Path,
        signers: Signers,
        client: &Client,
    ) -> Result<Self, Failure> {
        Self::unlock(depot, called, (key, Trust::Coordinator(signers)), make_scratch(None, None)?, client)
    }

    fn unlock(
        depot: Depot,
        called: &str,
        (key, trust): (&Path, Trust),
        scratch: TempDir,
        client: &Client,
    ) -> Result<Self, Failure> {
        let backend = Arc::clone(depot.backend());
        let keyring = depot.read_keyring().attempt(|| format!("can't read the keyring of {called}"));
        let missing = || Failure::new(Code::WrongKey, format!("the depot {called} has no keyring"));
        let keyring = keyring.and_then(|found| found.ok_or_else(missing)).map_err(|failure| {
            let path = keyring_path(depot.domain());
            failure
                .advise(format!("Restore {path} from another copy of the depot: packs can't be decrypted without it."))
        })?;
        let keys = open_keyring(client, key, &keyring)?;
        let signers = trust.signers(client, &keyring, &keys, called)?;
        let index =
            Index::open(&scratch.path().join(INDEX)).attempt(|| "can't create an index in the scratch directory")?;
        let decryptor = Decryptor::over(backend, keyring, keys, index)?;
        let mut manifests = Manifests::read(&depot, &signers, client.clock.wall())?;
        manifests.call(names(&manifests, &decryptor));
        Ok(Self { depot, decryptor, manifests, volume_faults: Vec::new(), scratch })
    }

    /// The snapshots, to add what the coordinator knows of them.
    pub(crate) const fn manifests_mut(&mut self) -> &mut Manifests {
        &mut self.manifests
    }

    /// The volumes that are missing or damaged, if it is read from bundles.
    pub(crate) fn volume_faults(&self) -> &[String] {
        &self.volume_faults
    }

    /// The depot.
    pub(crate) const fn depot(&self) -> &Depot {
        &self.depot
    }

    /// Who opens what was sealed.
    pub(crate) const fn decryptor(&self) -> &Decryptor {
        &self.decryptor
    }

    /// The snapshots.
    pub(crate) const fn manifests(&self) -> &Manifests {
        &self.manifests
    }

    /// A folder for what is needed meanwhile.
    pub(crate) fn scratch(&self) -> Result<Arc<dyn Disk>, Failure> {
        let disk = RealDisk::open(self.scratch.path()).attempt(|| "can't use the scratch directory")?;
        Ok(Arc::new(disk))
    }
}

/// The scratch folder, which must not lie in the depot: nothing is written there.
fn make_scratch(chosen: Option<&Path>, depot: Option<&Path>) -> Result<TempDir, Failure> {
    let place = chosen.map_or_else(std::env::temp_dir, Path::to_path_buf);
    let what = || format!("can't use {} for temporary files", place.display());
    let place =
        place.canonicalize().attempt(what).map_err(|failure| failure.advise("Name a directory with --scratch."))?;
    if depot.is_some_and(|depot| place.starts_with(depot)) {
        let what = format!("the scratch directory {} is inside the depot, which is opened read-only", place.display());
        return Err(Failure::new(Code::Usage, what).advise("Name another directory with --scratch."));
    }
    let made = tempfile::Builder::new()
        .prefix("strongroom-rescue-")
        .permissions(Permissions::from_mode(0o700))
        .tempdir_in(&place);
    made.attempt(what)
        .map_err(|failure| failure.advise("Give --scratch with a writable directory that has free space."))
}

/// The depot by its file `format`; where that is lost, by its one keyring, which says the same.
fn open_depot(repository: &Repository, client: &Client) -> Result<Depot, Failure> {
    let Repository { name, backend, keyring_domains, .. } = repository;
    let lost = match Depot::open(Arc::clone(backend)) {
        Err(DepotError::Format(error @ (FormatError::NoDepot | FormatError::NotADepot | FormatError::Damaged))) => {
            error
        }
        opened => return opened.attempt(|| format!("can't open the depot {name}")),
    };
    let [domain] = keyring_domains[..] else {
        return Err(Failure::because(lost.code(), format!("can't open the depot {name}"), lost));
    };
    let json = backend.read_keyring(domain).attempt(|| format!("can't read the keyring of {name}"))?;
    let keyring = Keyring::from_json(&json.unwrap_or_default()).attempt(|| "can't read the depot's keyring")?;
    client.warn(format!("the depot's `format` file can't be used ({lost}); using its keyring instead"));
    Ok(Depot::open_as(Arc::clone(backend), DepotFormat { profile: keyring.profile(), domain }))
}

/// What each source is called, by its newest manifest that opens. Where several have one name, it goes with the
/// beginning of their ids.
fn names(manifests: &Manifests, decryptor: &Decryptor) -> BTreeMap<SourceId, String> {
    let mut names = BTreeMap::new();
    for source in manifests.sources() {
        let of_source: Vec<_> = manifests.heads().of_source(source).collect();
        if let Some(body) = of_source.iter().rev().find_map(|manifest| decryptor.body(manifest).ok()) {
            names.insert(source, body.source_name);
        }
    }
    let often: Vec<String> = names.values().cloned().collect();
    for (source, name) in &mut names {
        if often.iter().filter(|other| *other == name).count() > 1 {
            *name = format!("{name}-{}", text::short(*source));
        }
    }
    names
}
