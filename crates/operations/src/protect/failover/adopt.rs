//! Writes the state with which this host's agent continues a source's history.
//!
//! The id key comes from the keyring, and the checkpoint from the newest snapshot that can be read. The signing key is new.
//! The spool starts empty, so the next snapshot is a full one that needs nothing from the former region.
//!
//! The profile, the thresholds and the time zone describe the data, so they come with it, from that snapshot.

use std::sync::Arc;

use strongroom_agent_state::folder::AgentFolder;
use strongroom_agent_state::registered::{RegisteredSource, SourceDescription, SourceFacts, SourceSecrets};
use strongroom_agent_state::standby::StandbyTarget;
use strongroom_backup::capture::checkpoint::CheckpointStore;
use strongroom_backup::capture::settings::{CarriedProfile, carried_profile, thresholds_of};
use strongroom_backup::snapshot::masking::is_masked;
use strongroom_connector::time_zone::POSITION_KEY;
use strongroom_core::error::Code;
use strongroom_core::seal::Keyring;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;

use crate::Client;
use crate::installation::depots::CatalogSource;
use crate::read::profiles;
use crate::read::reader::SelectedSnapshot;
use crate::sources::checkpoint::readoption;
use crate::sources::connection::derived_host_group;
use crate::sources::registration::describe;

/// A source that this host takes over.
pub(super) struct Adoption<'a> {
    pub(super) client: &'a Client,
    pub(super) folder: &'a AgentFolder,
    pub(super) source: &'a CatalogSource,
    pub(super) target: &'a StandbyTarget,
    /// The newest snapshot that can be read.
    pub(super) selected: &'a SelectedSnapshot,
}

impl Adoption<'_> {
    /// Replaces this host's state for the source, and describes it. Repeating it is harmless.
    pub(super) fn write(&self) -> Result<SourceDescription, Failure> {
        let Self { client, folder, source, target, selected } = *self;
        let (id, what) =
            (source.id, || format!("can't save the state of {} in {}", source.name, folder.path().display()));
        let (mut keyring, secrets) = self.keys()?;
        let signer = secrets.signer(folder.profile()).attempt(what)?;
        for key in source.signers.iter().chain([signer.verifying_key()]) {
            keyring.add_signer(id, key).attempt(what)?;
        }
        let reader = &selected.reader;
        // A rescue accepts only endorsed signers of a source that has any.
        let signers: Vec<_> = source.signers.iter().chain([signer.verifying_key()]).cloned().collect();
        keyring.add_endorsements(id, &reader.decryptor().endorse(id, &signers)?);
        let is_masked = profiles::is_masking(&target.profile) || is_masked(&selected.snapshot.body);
        let stored = reader.decryptor().stored_snapshot(reader.manifests(), &selected.snapshot.manifest)?;
        let mut checkpoint = readoption(client, reader.decryptor(), reader.manifests(), &stored)?;
        let mut sequence = selected.head().sequence;
        if let Some(newest) = source.snapshots.first().filter(|newest| newest.sequence > sequence) {
            let invalid = || Failure::new(Code::GroupRefused, "the cluster returned an invalid snapshot");
            let (snapshot, head) = newest.snapshot.parse().ok().zip(newest.head.parse().ok()).ok_or_else(invalid)?;
            sequence = newest.sequence;
            checkpoint.continue_after(sequence, snapshot, head);
        }
        let profile = match self.profile()? {
            CarriedProfile::Unchanged => target.profile.clone(),
            CarriedProfile::Choice(choice) => choice,
            CarriedProfile::File { text, .. } => {
                profiles::remembered(&folder.keep_profile(id, &text).attempt(what)?.display().to_string())?
            }
        };
        let facts = SourceFacts {
            id,
            url: client.redact(&target.url),
            profile: profiles::with_masking(&profile, is_masked),
            added: client.clock.wall(),
            host_group: derived_host_group(client, folder, &target.url)?,
            password_file: target.password_file.clone(),
        };
        let registered = RegisteredSource { name: source.name.clone(), facts, secrets };
        super::unsent::remove_local_snapshots(client, folder, id)?;
        client.installation().agent_files.set_delivered(folder, id, sequence)?;
        folder.keep_keyring(id, &keyring).and_then(|()| folder.keep(&registered)).attempt(what)?;
        if let Some(thresholds) = thresholds_of(&selected.snapshot.body) {
            folder.set_thresholds(&source.name, &thresholds).attempt(what)?;
        }
        if let Some(zone) = selected.snapshot.body.source_position.get(POSITION_KEY)
            && !matches!(folder.time_zone(&source.name), Ok(Some(_)))
        {
            folder.set_time_zone(&source.name, Some(zone)).attempt(what)?;
        }
        let host = folder.ensure_host_key().attempt(what)?;
        let store = CheckpointStore::new(Arc::clone(folder.disk()), &folder.state_of(id), host, id).attempt(what)?;
        checkpoint.write(&store, client.entropy.as_ref()).attempt(what)?;
        describe(client, folder, &registered)
    }

    fn profile(&self) -> Result<CarriedProfile, Failure> {
        let carried = carried_profile(&self.selected.snapshot.view()?, &self.target.profile);
        carried.attempt(|| format!("can't read the profile of {}", self.source.name))
    }

    /// A sentence for each setting of this host that the snapshot's will replace.
    pub(super) fn carried_settings(&self) -> Result<Vec<String>, Failure> {
        let (name, own) = (&self.source.name, &self.target.profile);
        let profile = match self.profile()? {
            CarriedProfile::Unchanged => None,
            CarriedProfile::Choice(choice) | CarriedProfile::File { name: choice, .. } => Some(format!(
                "it keeps the profile of its newest snapshot, {}, instead of this host's {}. To change that afterwards: \
                 strongroom source set {name} --profile NAME",
                text::shown(&choice),
                text::shown(own)
            )),
        };
        let own = self.folder.thresholds(name).unwrap_or_default();
        let thresholds = thresholds_of(&self.selected.snapshot.body).filter(|it| !own.is_empty() && *it != own);
        let thresholds =
            thresholds.map(|_| "it keeps the thresholds of its newest snapshot, not this host's".to_owned());
        Ok(profile.into_iter().chain(thresholds).collect())
    }

    /// The source's keyring, and its secrets with the recovered id key and a new signing key.
    pub(super) fn keys(&self) -> Result<(Keyring, SourceSecrets), Failure> {
        let Self { client, folder, source, target, selected } = *self;
        let what = || format!("can't recover the id key of {}", source.name);
        let missing = || Failure::new(Code::WrongKey, format!("{}: the depot has no keyring for it", what()));
        let repository = &selected.reader.repository;
        let keyring = repository.depot().read_keyring().attempt(what)?.and_then(|it| it.part_of(source.id));
        let (keyring, path) = keyring.zip(client.key_path()).ok_or_else(missing)?;
        if keyring.profile() != folder.profile() {
            let what = format!("{} and this host's agent differ in their use of the FIPS algorithms", source.name);
            return Err(Failure::new(Code::FailoverBlocked, what)
                .advise("Use an agent that was enrolled like the source's own."));
        }
        let opened = keyring.open(client.open_key(&path, &what())?.as_ref()).attempt(what)?;
        let password = target.password.clone().map(Into::into);
        let secrets = SourceSecrets::generate(&target.url, password, client.entropy.as_ref()).attempt(what)?;
        let id_key = keyring.id_key(source.id, &opened).attempt(what)?;
        Ok((keyring, secrets.with_id_key(&id_key)))
    }
}
