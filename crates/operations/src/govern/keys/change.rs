//! Adds, rotates and revokes keys.
//!
//! ```text
//!   newest keyring ─► open ─► change and sign ─► prove the keys ─► publish in the log ─► depots rewrite their keyrings
//! ```
//!
//! Publishing is the one atomic step. Before it nothing has changed, and after it every depot and agent catches up by
//! itself. Each stored keyring is at all times one that a proven key opens.

mod epoch;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use strongroom_access::messages::{CHALLENGE_CONTEXT, KeyChange as Message};
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::seal::{
    Authenticity, Endorsement, KeyInfo, Keyring, OpenKeyring, PassphraseCost, Recovery, VerifyingKey, decrypt_message,
};
use strongroom_model::constants::{ENDORSED_MAX, keyring_bytes_max};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_platform::disk::{Disk, RealDisk, durable_replace};
use strongroom_platform::keys::KeyFile;
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::{ChangeKeys, GetKeyChallengeRequest, SourceRow};
use strongroom_repository::key_revision::KeyRevision;

use super::domain::{LocalKeyring, chosen, pending_depots, read_keyring};
use super::epochs::{EpochStatus, Exposure, exposures};
use super::listing::{DomainKeys, ListedKey};
use super::{jurisdiction, placement};
use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::rows::id_of;
use crate::installation::coordinator::sites::require_name;
use crate::installation::keyring::open_keyring;
use crate::installation::secret::provider_url;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const NOT_CHANGED: &str = "the keys were not changed";

/// A key that is to open the keyring.
#[derive(Clone, Copy, Debug)]
pub struct NewKey<'a> {
    /// A key file, or a provider's URL. In a rotation, `None` wraps again with the current key.
    pub key: Option<&'a Path>,
    /// Where it is kept. A rotation takes that of the current key by default.
    pub jurisdiction: Option<&'a str>,
    /// The region whose loss would lose it.
    pub region: Option<&'a str>,
    /// Whether to create the key file if it does not exist.
    pub creates: bool,
}

/// A change of keys.
#[derive(Clone, Copy, Debug)]
pub enum Request<'a> {
    /// Adds a key.
    Add(NewKey<'a>),
    /// Adds the successor of the current key.
    Rotate(NewKey<'a>),
    /// Removes a key.
    Revoke {
        /// Its id or the beginning of that, its file or its URL.
        key: &'a str,
        /// Further remaining keys, which are tried.
        proofs: &'a [PathBuf],
        /// The ids of remaining keys that can't be tried on this host.
        unproven: &'a [String],
    },
}

/// A change of keys that was made, or would be.
#[derive(Serialize, schemars::JsonSchema)]
pub struct KeyReport {
    /// The key that is added, wrapped again or revoked; null in the plan for a key file that does not exist yet.
    pub key: Option<ListedKey>,
    /// The domain's keys afterwards.
    #[serde(flatten)]
    pub after: DomainKeys,
    /// Whether it was done.
    pub done: bool,
}

impl KeyReport {
    /// The failure to report if not every depot has the change yet.
    pub fn pending(&self) -> Option<Failure> {
        let what = format!("these depots do not have the new keyring yet: {}", self.after.pending_depots.join(", "));
        (self.done && !self.after.pending_depots.is_empty()).then(|| Failure::new(Code::KeyChangePending, what))
    }
}

/// A [`KeyReport`] with the effect on the domain's epochs.
#[derive(Serialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct KeyOutcome {
    /// The change.
    #[serde(flatten)]
    pub report: KeyReport,
    /// The newest epoch afterwards. A plan has no authority for a new one.
    #[serde(flatten)]
    pub epoch: EpochStatus,
    /// Whether the change starts that epoch.
    pub starts_epoch: bool,
    /// For a revocation or a new epoch: what a revoked key can still read with an old keyring.
    pub still_readable: Vec<Exposure>,
}

/// How a change is prepared.
#[derive(Clone, Copy, Debug, Default)]
pub struct ChangeOptions {
    /// Whether it is going to be applied. Only then is a missing key file written, or the feature level raised.
    pub will_apply: bool,
    /// Whether to start a new epoch even without a revocation.
    pub starts_epoch: bool,
}

/// A change that is signed, and not published yet.
pub struct KeyChange<'a> {
    client: &'a Client,
    local: LocalKeyring,
    opened: OpenKeyring,
    before: Keyring,
    next: Keyring,
    /// The remaining keys that this host has.
    tried: Vec<PathBuf>,
    key: Option<KeyInfo>,
    /// The key that a room on this host is to use from now on.
    room_key: Option<PathBuf>,
}

impl<'a> KeyChange<'a> {
    /// Prepares a change, and tries the keys. A missing key file is written only if the change will be applied.
    pub fn plan_with(
        client: &'a Client,
        keyring: Option<&Path>,
        request: Request<'_>,
        options: ChangeOptions,
    ) -> Result<Self, Failure> {
        let (local, may_create) = (LocalKeyring::read(client, keyring)?, options.will_apply);
        let next = chosen(&Coordinator::look(client)?.key_sets()?, &local)?;
        let own_key = client.installation().defaults.key.clone();
        let current = client.location.key.clone().or(own_key.clone()).ok_or_else(|| {
            Failure::new(Code::WrongKey, "no key was given to open the keyring")
                .advise("Give one of its current keys with --key.")
        })?;
        let is_interrupted = local.keyring.as_ref().is_some_and(|own| own.revision() < next.revision());
        let (current, opened) = match (open_keyring(client, &current, &next), request) {
            // The first attempt may have published the revocation of the current key.
            (Err(_), Request::Revoke { proofs: [proof, ..], .. }) if is_interrupted => {
                (proof.clone(), open_keyring(client, proof, &next)?)
            }
            (opened, _) => (current, opened?),
        };
        if let Authenticity::Modified(how) = next.authenticity(&opened) {
            let failure = Failure::new(Code::KeyringModified, format!("the keyring was modified: {how}"));
            return Err(failure.advise("Give an intact copy of it with --keyring."));
        }
        // Another domain has other keys than the room.
        let own_key_applies = keyring.is_none()
            || LocalKeyring::read(client, None)?.keyring.is_some_and(|own| own.domain() == next.domain());
        let mut change =
            Self { client, local, opened, before: next.clone(), next, tried: Vec::new(), key: None, room_key: None };
        change.certify(options.will_apply)?;
        match request {
            Request::Add(new) => change.put(new, &current, false, may_create)?,
            Request::Rotate(new) => {
                change.put(new, &current, true, may_create)?;
                change.room_key = new
                    .key
                    .filter(|_| own_key_applies && own_key.as_ref().is_some_and(|own| is_same_key(own, &current)))
                    .map(Path::to_owned);
            }
            Request::Revoke { key, proofs, unproven } => {
                let revoked = change.find(key)?;
                let proven = change.revoke(&revoked, &current, proofs, unproven)?;
                let is_revoked = |own: &PathBuf| client.open_key(own, "").map_or(true, |own| own.id() == revoked.id);
                change.room_key = own_key.filter(|_| own_key_applies).filter(is_revoked).map(|_| proven);
            }
        }
        change.finish(options.starts_epoch)?;
        require_space(&change.next)?;
        Ok(change)
    }

    fn put(&mut self, new: NewKey<'_>, current: &Path, is_rotation: bool, may_create: bool) -> Result<(), Failure> {
        let (client, old, path) = (self.client, self.opened.key().clone(), new.key.unwrap_or(current));
        let place = new.jurisdiction.map(jurisdiction).transpose()?.or(is_rotation.then(|| old.jurisdiction.clone()));
        let place = place.ok_or_else(|| {
            Failure::new(Code::Usage, "the new key has no jurisdiction").advise("Give --jurisdiction CC.")
        })?;
        new.region.map(|region| require_name("region", region)).transpose()?;
        self.tried.push(current.to_owned());
        if is_rotation {
            self.next.supersede_key(&old);
        }
        if provider_url(path).is_none() && !path.exists() {
            if !new.creates {
                return Err(Failure::new(Code::WrongKey, format!("the key file {} does not exist", path.display()))
                    .advise("Give --create to create it."));
            }
            if !may_create {
                return Ok(());
            }
            let (passphrase, (disk, name)) = (client.passphrase.chosen()?, directory_of(path)?);
            let passphrase =
                passphrase.as_ref().map(|text| (text.as_bytes(), PassphraseCost::standard(self.next.profile())));
            let created = KeyFile::create(&disk, name, self.next.profile(), passphrase, Arc::clone(&client.entropy));
            client.remember_key(path, Arc::new(created.attempt(|| format!("can't create {}", path.display()))?));
        }
        let service = client.open_key(path, &format!("can't open the key file {}", path.display()))?;
        let region =
            new.region.map(str::to_owned).or(old.region.clone().filter(|_| is_rotation && service.id() == old.id));
        let key = KeyInfo { kind: service.kind(), id: service.id(), jurisdiction: place, region, is_superseded: false };
        let mut coordinator = Coordinator::look(client)?;
        let sources = coordinator.sources_of(self.next.domain())?;
        placement::refusals(&mut coordinator, std::slice::from_ref(&key), &sources)?
            .into_iter()
            .next()
            .map_or(Ok(()), Err)?;
        let recovery = Recovery { jurisdiction: &key.jurisdiction, service: service.as_ref() };
        self.next
            .put_key(&self.opened, &recovery, key.region.as_deref())
            .attempt(|| "the new key did not encrypt the keyring")?;
        self.next.open(service.as_ref()).attempt(|| "the new key does not decrypt what it has encrypted")?;
        self.key = Some(key);
        self.prepare(path)
    }

    /// The key that a text names. After an interrupted revocation, only this host's keyring has it.
    fn find(&self, text: &str) -> Result<KeyInfo, Failure> {
        let (mut keys, path) = (self.next.keys(), Path::new(text));
        let local = self.local.keyring.iter().flat_map(Keyring::keys);
        keys.extend(local.filter(|key| !keys.iter().any(|it| it.is_same(key))).collect::<Vec<_>>());
        let is_reference = !keys.iter().any(|key| key.id == text) && (provider_url(path).is_some() || path.is_file());
        let id = is_reference
            .then(|| self.client.open_key(path, &format!("can't open the key file {text}")))
            .transpose()?
            .map(|key| key.id());
        let id = id.unwrap_or_else(|| text.to_owned());
        let exact = keys.iter().find(|key| key.id == id);
        let by_prefix: Vec<_> =
            keys.iter().filter(|key| !is_reference && id.len() >= 4 && key.id.starts_with(&id)).collect();
        exact.or(by_prefix.first().copied().filter(|_| by_prefix.len() == 1)).cloned().ok_or_else(|| {
            let known: Vec<&str> = keys.iter().map(|key| key.id.as_str()).collect();
            Failure::new(Code::NotFound, format!("the keyring has no single key {id}"))
                .advise(format!("Give one of: {}.", known.join(", ")))
        })
    }

    /// Removes a key once the remaining ones are proven. Returns one of those.
    fn revoke(
        &mut self,
        revoked: &KeyInfo,
        current: &Path,
        proofs: &[PathBuf],
        unproven: &[String],
    ) -> Result<PathBuf, Failure> {
        let mut accounted = unproven.iter().map(|text| self.find(text)).collect::<Result<Vec<_>, _>>()?;
        self.next.remove_key(revoked);
        self.key = Some(revoked.clone());
        let (mut proven, is_current) = (None, self.opened.key().is_same(revoked));
        for path in proofs.iter().map(PathBuf::as_path).chain((!is_current).then_some(current)) {
            accounted.push(open_keyring(self.client, path, &self.next)?.key().clone());
            self.tried.push(path.to_owned());
            proven = Some(path.to_owned());
        }
        let mut untried = self.next.keys();
        let refused = |what: String| Failure::new(Code::KeyNeeded, format!("{} was not revoked: {what}", revoked.id));
        if untried.is_empty() {
            return Err(
                refused("it is the only key".to_owned()).advise("Add another key first with `strongroom key add`.")
            );
        }
        untried.retain(|key| proven.is_none() || !accounted.iter().any(|it| it.is_same(key)));
        let ids = untried.iter().map(|key| key.id.as_str()).collect::<Vec<_>>().join(", ");
        proven.filter(|_| untried.is_empty()).ok_or_else(|| {
            refused(format!("these remaining keys were not tried: {ids}"))
                .advise("Give each with --prove KEY. If at least one is proven, --unproven ID skips one that this host can't reach.")
        })
    }

    /// The id of the key that it is about; `None` for a key file that is not created yet.
    pub fn key(&self) -> Option<&str> {
        self.key.as_ref().map(|key| key.id.as_str())
    }

    /// What the change would do.
    pub fn report(&self) -> Result<KeyReport, Failure> {
        let mut after = DomainKeys::of(self.client, &mut Coordinator::look(self.client)?, &self.next, None)?;
        after.pending_depots.clear();
        Ok(KeyReport { key: self.key.clone().map(Into::into), after, done: false })
    }

    /// The same, with the effect on the epochs.
    pub fn preview(&self) -> Result<KeyOutcome, Failure> {
        let (mut epoch, starts_epoch) = (EpochStatus::of(&self.next), self.starts_epoch());
        epoch.authority.take_if(|_| starts_epoch);
        if self.key.is_none() && !starts_epoch {
            // The planned keyring lacks the key that is yet to be created.
            epoch.needs_new_epoch = EpochStatus::of(&self.before).needs_new_epoch;
        }
        let report = self.report()?;
        Ok(KeyOutcome {
            report,
            epoch,
            starts_epoch,
            still_readable: self.still_readable(&mut Coordinator::look(self.client)?),
        })
    }

    /// A revocation must not depend on this forecast.
    fn still_readable(&self, coordinator: &mut Coordinator) -> Vec<Exposure> {
        if !self.starts_epoch() && !self.is_revocation() {
            return Vec::new();
        }
        let warn = |failure: &Failure| self.client.warn(format!("can't list what stays readable: {failure}"));
        exposures(coordinator, self.next.domain()).inspect_err(warn).unwrap_or_default()
    }

    /// Publishes the change, and waits for the depots and agents until the client's timeout.
    pub fn apply(self) -> Result<KeyReport, Failure> {
        self.execute().map(|outcome| outcome.report)
    }

    /// The same, with the effect on the epochs.
    pub fn execute(self) -> Result<KeyOutcome, Failure> {
        let (client, mut coordinator) = (self.client, Coordinator::open(self.client)?);
        let sources = coordinator.sources_of(self.next.domain())?;
        let revision = KeyRevision { sources: self.endorsements(&sources)?, keyring: self.next.clone() };
        // Once a revocation is published, any backup takes it to the depot. So the room must have its next key by then.
        let former_key =
            client.installation().defaults.key.clone().filter(|_| self.is_revocation() && self.room_key.is_some());
        self.set_room_key(self.room_key.as_deref().filter(|_| self.is_revocation()))?;
        self.publish(&mut coordinator, &revision).inspect_err(|failure| {
            if matches!(failure.code(), Code::GroupRefused | Code::ApprovalNeeded) {
                self.set_room_key(former_key.as_deref()).ok();
            }
        })?;
        drop(coordinator);
        self.update_this_host(&revision).map_err(|failure| {
            failure.advise(
                "The change is published. Correct the cause, then repeat the command to complete it on this host.",
            )
        })?;
        let (mut coordinator, began) = (Coordinator::look(client)?, client.clock.monotonic());
        while client.may_wait(began)
            && !sources.is_empty()
            && !(EpochStatus::read(client, &mut coordinator, &self.next)?.pending_agents.is_empty()
                && pending_depots(client, &mut coordinator, &self.next, None)?.is_empty())
        {
            coordinator.pause(POLL_INTERVAL);
        }
        let after = DomainKeys::of(
            client,
            &mut coordinator,
            &self.next,
            self.local.room_revision.map(|_| self.next.revision()),
        )?;
        Ok(KeyOutcome {
            epoch: EpochStatus::read(client, &mut coordinator, &self.next)?,
            starts_epoch: self.starts_epoch(),
            still_readable: self.still_readable(&mut coordinator),
            report: KeyReport { key: self.key.map(Into::into), after, done: true },
        })
    }

    fn endorsements(&self, sources: &[SourceRow]) -> Result<BTreeMap<SourceId, Vec<Endorsement>>, Failure> {
        let endorse = |row: &SourceRow| {
            let keys = row.former_signers.iter().chain(row.facts.iter().map(|facts| &facts.signer));
            let (id, signers): (_, Vec<_>) =
                (id_of(row)?, keys.filter_map(|key| VerifyingKey::read(key).ok()).collect());
            // They are stored first, and the former authority stays if the keyring is then not published.
            let keyrings = self.starts_epoch().then_some(&self.before).into_iter().chain([&self.next]);
            let signed: Result<Vec<_>, _> = keyrings.map(|it| it.endorse(&self.opened, id, &signers)).collect();
            Ok((id, signed.attempt(|| "can't endorse the sources' signing keys")?.concat()))
        };
        sources.iter().map(endorse).collect()
    }

    fn publish(&self, coordinator: &mut Coordinator, revision: &KeyRevision) -> Result<(), Failure> {
        let what = NOT_CHANGED;
        let document = self.next.to_json().attempt(|| what)?;
        let request = &GetKeyChallengeRequest { keyring: document.clone() };
        let challenge: Option<Vec<u8>> =
            coordinator.document(what, |mut rpc| async move { rpc.get_key_challenge(request.clone()).await })?;
        let (challenge, epoch) =
            challenge.zip(self.next.first_epoch()).ok_or_else(crate::installation::coordinator::leader_too_old)?;
        let proof = decrypt_message(epoch, &self.opened, CHALLENGE_CONTEXT, &challenge).attempt(|| what)?;
        for batch in revision.sources.clone().into_iter().collect::<Vec<_>>().chunks(ENDORSED_MAX / 2) {
            coordinator.execute(command(&Message::Endorse(batch.to_vec()), Vec::new())?, what)?;
        }
        coordinator.execute(command(&Message::Publish(String::from_utf8_lossy(&document).into_owned()), proof)?, what)
    }

    /// Updates the room's default key and this host's keyrings, in the order in which that key opens them at all times.
    fn update_this_host(&self, revision: &KeyRevision) -> Result<(), Failure> {
        self.update_keyrings(revision)?;
        self.set_room_key(self.room_key.as_deref().filter(|_| !self.is_revocation()))
    }

    fn set_room_key(&self, key: Option<&Path>) -> Result<(), Failure> {
        let reference = self.client.installation().defaults.key_reference.clone();
        let Some((key, reference)) = key.zip(reference) else { return Ok(()) };
        let url = provider_url(key).map(strongroom_keys::with_absolute_paths);
        let key = url.map_or_else(|| std::path::absolute(key), |url| Ok(url.into()));
        let key = key.attempt(|| "can't update the room's default key")?;
        replace_file(&reference, format!("{}\n", key.display()).as_bytes())
    }

    /// The keyring that [`LocalKeyring`] reads is last, so that an interrupted revocation still finds its key there.
    fn update_keyrings(&self, revision: &KeyRevision) -> Result<(), Failure> {
        let (client, what) = (self.client, || "can't update this host's copies of the keyring");
        // A daemon's directory may belong to another user.
        if let Some(agent) = client.local_agent().ok().flatten() {
            for source in revision.sources.keys() {
                let next = agent.keyring(*source).ok().flatten().and_then(|stored| revision.applied_to(&stored));
                next.map(|next| agent.keep_keyring(*source, &next)).transpose().attempt(what)?;
            }
        }
        if let Some(file) = &self.local.file {
            let next = revision.applied_to(&read_keyring(file)?).map(|it| it.to_json()).transpose().attempt(what)?;
            next.map(|json| replace_file(file, &json)).transpose()?;
        }
        if self.local.room_revision.is_some() {
            client.installation().depots.update_keys(client, revision)?;
        }
        Ok(())
    }
}

fn require_space(keyring: &Keyring) -> Result<(), Failure> {
    let (bytes, limit) = (keyring.to_json().attempt(|| NOT_CHANGED)?.len(), keyring_bytes_max(keyring.is_certified()));
    if bytes <= limit {
        return Ok(());
    }
    let what = format!("{NOT_CHANGED}: the keyring would have {bytes} bytes; the limit is {limit}");
    Err(Failure::new(Code::GroupRefused, what).advise(
        "Revoke keys that you don't need. If that is refused too, create a new domain with `strongroom key create`, and \
         register the sources again with its --keyring. Keep the present keys for the existing snapshots.",
    ))
}

fn command(message: &Message, proof: Vec<u8>) -> Result<Command, Failure> {
    Ok(Command::ChangeKeys(ChangeKeys { change: serde_json::to_vec(message).attempt(|| NOT_CHANGED)?, proof }))
}

fn is_same_key(one: &Path, other: &Path) -> bool {
    one == other || one.canonicalize().is_ok_and(|one| other.canonicalize().is_ok_and(|other| one == other))
}

fn directory_of(path: &Path) -> Result<(Arc<dyn Disk>, &str), Failure> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let disk = RealDisk::open(parent).attempt(|| format!("can't write {}", path.display()))?;
    Ok((Arc::new(disk), path.file_name().and_then(|name| name.to_str()).unwrap_or_default()))
}

fn replace_file(path: &Path, content: &[u8]) -> Result<(), Failure> {
    let (disk, name) = directory_of(path)?;
    durable_replace(&disk, name, content).attempt(|| format!("can't write {}", path.display()))
}
