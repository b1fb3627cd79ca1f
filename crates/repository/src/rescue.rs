//! Opens the repositories in a depot or a bundle with nothing but a key: no room, and no coordinator.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use strongroom_core::seal::Keyring;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;

use crate::bundle::directory::{Bundles, damaged, is_bundle};
use crate::context::ReaderContext;
use crate::decrypted::{OpenRepository, Unlock, make_scratch};
use crate::depot::{Depot, DepotError};
use crate::discover::{self, Repository};
use crate::format::{DepotFormat, FormatError};
use crate::trust::Trust;

/// What to open.
#[derive(Clone, Copy)]
pub struct RescueSource<'a> {
    /// The directory or URL of a depot, or the directory of a bundle.
    pub depot: &'a Path,
    /// The key file, or the URL of a key provider.
    pub key: &'a Path,
    /// The directory for temporary files.
    pub scratch: Option<&'a Path>,
    /// Whether to accept signers that no key holder has endorsed.
    pub trusts_keyring: bool,
}

/// Opens every repository at a path or an object-store URL, or in a directory of bundles. One that can't be opened is left out with a warning,
/// unless none can.
pub fn open_all(request: &RescueSource<'_>, context: &dyn ReaderContext) -> Result<Vec<OpenRepository>, Failure> {
    let RescueSource { depot, key, scratch, trusts_keyring } = *request;
    let trust = || if trusts_keyring { Trust::AnyKeyring } else { Trust::AuthenticKeyring };
    let mut attempts = Vec::new();
    if is_bundle(depot) {
        let bundles = Bundles::open(depot)?;
        let faults = [bundles.check_volumes(context)?, bundles.missing_bases()].concat();
        let sources = bundles.sources();
        if sources.is_empty() {
            return Err(damaged("the bundle can't be read", &faults));
        }
        for source in sources {
            let (name, scratch) =
                (format!("{} in the bundle", text::shown(&source.name)), make_scratch(scratch, None)?);
            let unlock = Unlock { name: &name, key, trust: trust(), scratch };
            let opened = unlock.open(source.depot.clone(), context, |manifests| {
                manifests.offers_forgotten = true;
                manifests.set_tombstones(BTreeMap::from([(source.id, source.tombstones())]));
            });
            let opened = opened.map(|it| it.with_volume_faults(faults.clone()));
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
            let unlock = Unlock { name: &repository.name, key, trust: trust(), scratch };
            let opened = open_depot(&repository, context).and_then(|depot| {
                let tombstones = crate::undeleted::tombstones(&depot).attempt(|| "can't read the depot's manifests")?;
                unlock.open(depot, context, |manifests| {
                    manifests.offers_forgotten = true;
                    manifests.set_tombstones(tombstones);
                })
            });
            attempts.push((repository.name, opened));
        }
    }
    let (mut opened, mut failures) = (Vec::new(), Vec::new());
    for (name, attempt) in attempts {
        match attempt {
            Ok(reader) => opened.push(reader),
            Err(failure) => failures.push((name, failure)),
        }
    }
    if opened.is_empty() && !failures.is_empty() {
        return Err(failures.swap_remove(0).1);
    }
    for (name, failure) in failures {
        context.warn(format!("{name} is skipped: {}", failure.chain().join(": ")));
    }
    Ok(opened)
}

/// Opens a depot by its `format` file or, if that is lost, by its only keyring, which has the same information.
fn open_depot(repository: &Repository, context: &dyn ReaderContext) -> Result<Depot, Failure> {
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
    context.warn(format!("the depot's `format` file can't be used ({lost}); using its keyring instead"));
    Ok(Depot::open_as(Arc::clone(backend), DepotFormat { profile: keyring.profile(), domain }))
}
