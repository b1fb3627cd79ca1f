//! Records on which servers the agent has created replication slots.
//!
//! A record is written before its slot is created, and removed after the slot is dropped. It has its own copy of the login,
//! so it outlives a changed URL and the removal of its source: `sources/slots/<source>-<keyed hash of the URL>`.

use std::collections::BTreeSet;

use strongroom_core::id::SourceId;
use strongroom_host::problems::{Kind, Problem};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_platform::disk::durable_replace;

use crate::folder::AgentFolder;
use crate::registered::{RegisteredSource, SourceSecrets};

const RECORD_BYTES_MAX: u64 = 1 << 20;

/// Drops a source's slot on the server of a login.
pub type DropSlot<'a> = &'a dyn Fn(&RegisteredSource) -> Result<(), Failure>;

/// The statement with which an administrator drops a source's slot. Only PostgreSQL has slots.
pub fn drop_statement(source: SourceId) -> String {
    format!("SELECT pg_drop_replication_slot('strongroom_{source}');")
}

impl AgentFolder {
    /// The directory of a source's open journal interval.
    pub fn journal_of(source: SourceId) -> String {
        format!("{}/journal", Self::cache_of(source))
    }

    /// The file of one part of that interval: an unchained segment under the host key.
    pub fn journal_part(source: SourceId, base: u64, number: u64) -> String {
        format!("{}/{base}-{number}", Self::journal_of(source))
    }

    /// Records that a source has a slot at its current URL, or updates the password in that record.
    pub fn record_slot(&self, source: &RegisteredSource) -> Result<(), Failure> {
        let what = || "can't record the replication slot";
        let RegisteredSource { name, facts, secrets } = source;
        // The source's own keys must not survive its removal.
        let secrets = SourceSecrets::generate(&secrets.url, secrets.password.clone(), self.entropy()).attempt(what)?;
        let login = RegisteredSource { name: name.clone(), facts: facts.clone(), secrets };
        let bytes = login.seal(&self.ensure_host_key().attempt(what)?, self.entropy()).attempt(what)?;
        self.disk().create_dir_all(&self.slots_dir()).attempt(what)?;
        durable_replace(self.disk(), &self.slot_file(source)?, &bytes).attempt(what)
    }

    /// The sources that have a slot.
    pub fn sources_with_slots(&self) -> BTreeSet<SourceId> {
        self.slot_files().map(|(source, _)| source).collect()
    }

    /// The problem of a source whose slot is no longer used.
    pub fn slot_problem(&self, id: SourceId) -> Problem {
        let mut files = self.slot_files().filter(|(source, _)| *source == id);
        let name = files.find_map(|(_, file)| self.slot_login(id, &file).ok()?).map_or(id.to_string(), |it| it.name);
        let statement = drop_statement(id);
        Kind::SLOT_NOT_DROPPED
            .problem(format!("an unused replication slot of {name} is not dropped yet (`{statement}`)"))
    }

    /// Drops the slots at a source's former URLs.
    pub fn release_former_slots(&self, source: &RegisteredSource, drop_slot: DropSlot<'_>) -> Result<(), Failure> {
        self.refresh_slot_login(source)?;
        self.release_except(source.facts.id, Some(&self.slot_file(source)?), drop_slot)
    }

    /// Updates the login in the record of the slot at a source's current URL, if there is one.
    pub fn refresh_slot_login(&self, source: &RegisteredSource) -> Result<(), Failure> {
        let current = self.slot_file(source)?;
        if self.disk().exists(&current).unwrap_or(false) && !self.has_login(source, &current) {
            self.record_slot(source)?;
        }
        Ok(())
    }

    /// Drops all slots of a source, and deletes this host's copy of its open interval.
    pub fn release_slots(&self, id: SourceId, drop_slot: DropSlot<'_>) -> Result<(), Failure> {
        let journal = Self::journal_of(id);
        for name in self.disk().file_names(&journal).unwrap_or_default() {
            self.disk().remove(&format!("{journal}/{name}")).ok();
        }
        self.release_except(id, None, drop_slot)
    }

    /// Drops all slots of a source, and keeps that copy.
    #[doc(hidden)]
    pub fn release_only_slots(&self, id: SourceId, drop_slot: DropSlot<'_>) -> Result<(), Failure> {
        self.release_except(id, None, drop_slot)
    }

    fn has_login(&self, source: &RegisteredSource, file: &str) -> bool {
        self.slot_login(source.facts.id, file).ok().flatten().is_some_and(|login| login.has_login_of(source))
    }

    /// Tries every slot, and returns the last failure.
    fn release_except(&self, id: SourceId, kept: Option<&str>, drop_slot: DropSlot<'_>) -> Result<(), Failure> {
        let (current, mut result) = (self.source(id).ok().flatten(), Ok(()));
        for (_, file) in self.slot_files().filter(|(source, file)| *source == id && Some(file.as_str()) != kept) {
            let dropped = self.slot_login(id, &file).and_then(|login| {
                // The password may have been corrected since the record was written.
                login.map_or(Ok(()), |it| {
                    drop_slot(current.as_ref().filter(|now| now.facts.url == it.facts.url).unwrap_or(&it))
                })
            });
            if let Err(failure) = dropped {
                result = Err(failure.advise(format!(
                    "It is retried while the agent runs, and with each backup. To drop it yourself, run `{}`. If the \
                     server no longer exists, delete {}",
                    drop_statement(id),
                    self.path().join(&file).display()
                )));
            } else {
                // A record that remains only causes another attempt.
                self.disk().remove(&file).ok();
            }
        }
        result
    }

    fn slot_login(&self, id: SourceId, file: &str) -> Result<Option<RegisteredSource>, Failure> {
        let what = || "can't read the record of a replication slot";
        let (bytes, host) = (self.disk().read_if_there(file, RECORD_BYTES_MAX), self.ensure_host_key().attempt(what)?);
        bytes.attempt(what)?.map(|bytes| RegisteredSource::open(id, &bytes, &host).attempt(what)).transpose()
    }

    fn slot_files(&self) -> impl Iterator<Item = (SourceId, String)> + use<> {
        let directory = self.slots_dir();
        let names = self.disk().file_names(&directory).unwrap_or_default().into_iter().filter(|it| !it.contains('.'));
        names.filter_map(move |name| Some((name.split_once('-')?.0.parse().ok()?, format!("{directory}/{name}"))))
    }

    fn slot_file(&self, source: &RegisteredSource) -> Result<String, Failure> {
        let host = self.ensure_host_key().attempt(|| "can't read the host key")?;
        Ok(format!("{}/{}-{}", self.slots_dir(), source.facts.id, host.host_group(&source.facts.url)))
    }

    fn slots_dir(&self) -> String {
        format!("{}/slots", self.sources_dir())
    }
}

impl RegisteredSource {
    /// Whether both have the same URL and password.
    pub fn has_login_of(&self, other: &Self) -> bool {
        self.secrets.url == other.secrets.url
            && self.secrets.password == other.secrets.password
            && self.facts.password_file == other.facts.password_file
    }
}
