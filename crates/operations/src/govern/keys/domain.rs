//! Finds the newest keyring of a key domain, its sources, and the depots that have yet to apply it.

use std::path::{Path, PathBuf};

use strongroom_access::messages::KeySet;
use strongroom_core::error::Code;
use strongroom_core::id::DomainId;
use strongroom_core::seal::Keyring;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_proto::operators::v1::{GetKeysRequest, SourceRow};

use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::depots::depots;

impl Coordinator {
    /// The published keyrings. A leader that is too old has none.
    pub(crate) fn key_sets(&mut self) -> Result<Vec<KeySet>, Failure> {
        Ok(self
            .document("can't read the keys", |mut rpc| async move { rpc.get_keys(GetKeysRequest {}).await })?
            .unwrap_or_default())
    }

    /// The registered and removed sources of a domain.
    pub(super) fn sources_of(&mut self, domain: DomainId) -> Result<Vec<SourceRow>, Failure> {
        let all = self.sources()?.into_values().chain(self.removed_sources()?);
        Ok(all.filter(|row| row.facts.as_ref().is_some_and(|facts| facts.domain == domain.0)).collect())
    }
}

/// The keyring that this host has: in a given file, in its room, or from its join token.
pub(super) struct LocalKeyring {
    pub(super) keyring: Option<Keyring>,
    /// The file from which new sources take it.
    pub(super) file: Option<PathBuf>,
    /// For a room that is not `up`: the revision that its depot has.
    pub(super) room_revision: Option<u64>,
}

impl LocalKeyring {
    /// Call it before a room's coordinator is opened.
    pub(super) fn read(client: &Client, given: Option<&Path>) -> Result<Self, Failure> {
        let file = given.map(Path::to_owned).or_else(|| client.installation().defaults.keyring.clone());
        let of_room = client.installation().depots.keyring(client)?;
        let of_file = file.as_deref().filter(|_| given.is_some() || of_room.is_none()).map(read_keyring).transpose()?;
        let of_room = of_room.filter(|own| of_file.as_ref().is_none_or(|it| it.domain() == own.domain()));
        let room_revision = of_room.as_ref().map(Keyring::revision);
        Ok(Self { keyring: of_file.or(of_room).map(|it| it.without_sources()), file, room_revision })
    }
}

pub(crate) fn published(sets: &[KeySet]) -> impl Iterator<Item = Keyring> {
    sets.iter().filter_map(|set| Keyring::from_json(set.keyring.as_bytes()).ok())
}

/// A keyring, or the published one of its domain unless that is older.
pub(crate) fn newest(sets: &[KeySet], local: Keyring) -> Keyring {
    let age = |it: &Keyring| (it.is_certified().then(|| it.epoch_number()), it.revision());
    published(sets).find(|it| it.domain() == local.domain() && age(it) >= age(&local)).unwrap_or(local)
}

/// The one of a keyring and its domain's published one that has the later epoch. Fails if neither succeeds the other.
pub(crate) fn with_newest_epoch(sets: &[KeySet], local: Keyring) -> Result<Keyring, Failure> {
    let differs = |it: &Keyring| it.domain() == local.domain() && it.newest_epoch() != local.newest_epoch();
    let Some(other) = published(sets).find(|it| differs(it) && (it.is_certified() || local.is_certified())) else {
        return Ok(local);
    };
    let [own, theirs] = [&local, &other].map(|it| it.fingerprint().unwrap_or_else(|| "none".to_owned()));
    local.with_keys_of(&other).or_else(|| other.with_keys_of(&local).map(|_| local)).ok_or_else(|| {
        let what = format!("this host's keyring (authority {own}) contradicts the cluster's (authority {theirs})");
        Failure::new(Code::KeyringModified, what).advise(
            "Compare them with the authority that `key revoke` printed, and give an intact copy with --keyring.",
        )
    })
}

/// The keyring that a `key` command changes.
pub(super) fn chosen(sets: &[KeySet], local: &LocalKeyring) -> Result<Keyring, Failure> {
    let only = || published(sets).next().filter(|_| sets.len() == 1);
    let own = local.keyring.clone().map(|it| with_newest_epoch(sets, it)).transpose()?;
    own.map(|it| newest(sets, it)).or_else(only).ok_or_else(|| {
        Failure::new(Code::Usage, "no key domain was given")
            .advise("Give --keyring FILE: the domain.keyring from `strongroom key create`, or the first host's up/domain.keyring.")
    })
}

/// The depots that have not confirmed a keyring, each with the reason. Call it only for a domain that has sources.
pub(super) fn pending_depots(
    client: &Client,
    coordinator: &mut Coordinator,
    keyring: &Keyring,
    room_revision: Option<u64>,
) -> Result<Vec<String>, Failure> {
    let sets = coordinator.key_sets()?;
    let reports = sets
        .iter()
        .flat_map(|set| &set.reports)
        .filter(|(_, it)| (it.domain, it.revision) == (keyring.domain(), keyring.revision()));
    let mut pending = Vec::new();
    for depot in depots(coordinator)?.into_iter().filter(|depot| depot.state != "lost" && keyring.revision() > 0) {
        let is_current_room = coordinator.embedded_depot(client).as_ref() == Some(&depot.name)
            && room_revision >= Some(keyring.revision());
        match reports.clone().find(|(id, _)| id.to_string() == depot.depot).map(|(_, report)| report.failure) {
            _ if is_current_room => {}
            Some(None) => {}
            Some(Some(code)) => pending.push(format!("{} (failed with SR{code:04})", depot.name)),
            None => pending.push(depot.name),
        }
    }
    Ok(pending)
}

/// Reads a keyring file that the operator names.
pub fn read_keyring(path: &Path) -> Result<Keyring, Failure> {
    let what = || format!("the keyring {} can't be used", path.display());
    let keyring = Keyring::from_json(&std::fs::read(path).attempt(what)?).attempt(what)?;
    if keyring.newest_epoch().is_none() {
        return Err(Failure::new(Code::Usage, what()).advise("Give a keyring created by `strongroom key create`."));
    }
    Ok(keyring)
}
