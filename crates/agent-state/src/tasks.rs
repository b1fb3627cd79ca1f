//! Switches a source to a new key epoch, and deletes the files of an erased one.

use std::collections::BTreeSet;
use std::io::ErrorKind;

use strongroom_core::id::SourceId;
use strongroom_core::seal::{Endorsement, EpochNumber, Keyring, KeyringError};
use strongroom_platform::disk::{DiskError, DiskOp};

use crate::folder::{AgentFolder, FolderError, failed};

impl AgentFolder {
    /// The epoch to which a source is encrypted; 0 if its keyring can't be read.
    pub fn epoch_of(&self, source: SourceId) -> EpochNumber {
        self.keyring(source).ok().flatten().map_or(EpochNumber(0), |it| it.epoch_number())
    }

    /// Takes a published keyring if it has a later epoch. Its certificates must lead to it from the stored one.
    pub fn switch_epoch(
        &self,
        id: SourceId,
        published: &Keyring,
        endorsements: &[Endorsement],
    ) -> Result<(), FolderError> {
        let stored = self.keyring(id)?.ok_or(FolderError::NoKeyring { id })?;
        if !published.is_certified() || stored.epoch_number() >= published.epoch_number() {
            return Ok(());
        }
        let source = KeyringError::Damaged { what: "its authority has not certified the coordinator's new epoch" };
        let mut next = stored.with_keys_of(published).ok_or(FolderError::Keyring { id, source })?;
        next.add_endorsements(id, endorsements);
        self.keep_keyring(id, &next)
    }

    /// The directories that have a subdirectory for each source.
    const fn parents(&self) -> [&'static str; 4] {
        ["cache", "cache/copies", "spool", self.sources_dir()]
    }

    /// The sources that have any file here.
    pub fn sources_with_files(&self) -> Result<BTreeSet<SourceId>, FolderError> {
        let mut sources = BTreeSet::new();
        for parent in self.parents() {
            let entries = match self.disk().list(parent) {
                Err(DiskError::NotFound { .. }) => continue,
                entries => entries.map_err(failed(parent))?,
            };
            sources.extend(entries.iter().filter_map(|entry| entry.name.parse::<SourceId>().ok()));
        }
        Ok(sources)
    }

    /// Deletes a source's cache, spool, credentials and history durably. Nothing may use them meanwhile.
    pub fn erase(&self, source: SourceId) -> Result<(), FolderError> {
        self.parents().into_iter().try_for_each(|parent| self.remove_directory(&format!("{parent}/{source}")))
    }

    /// Deletes a source's cache durably. Nothing may use it meanwhile.
    #[doc(hidden)]
    pub fn remove_cache(&self, source: SourceId) -> Result<(), FolderError> {
        self.remove_directory(&Self::cache_of(source))
    }

    fn remove_directory(&self, directory: &str) -> Result<(), FolderError> {
        let (path, parent) = (self.path().join(directory), directory.rsplit_once('/').unwrap_or_default().0);
        match std::fs::remove_dir_all(&path) {
            Ok(()) => self.disk().sync_dir(parent).map_err(failed(parent))?,
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(failed(directory)(DiskError::from_io(DiskOp::Remove, &path, error))),
        }
        Ok(())
    }
}
