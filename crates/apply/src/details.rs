//! The connection details of a file's source entry.

use std::path::PathBuf;
use strongroom_backup::snapshot::profile::is_profile_path;
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::installation::secret;
use strongroom_operations::read::profiles;
use strongroom_operations::sources::NewSource;

use crate::file::{File, SourceEntry};

/// The connection details of an entry, with its paths resolved.
pub(crate) struct Details {
    pub(crate) name: String,
    pub(crate) url: Option<String>,
    pub(crate) password_file: Option<PathBuf>,
    pub(crate) profile: String,
    pub(crate) host_group: Option<String>,
    pub(crate) keyring: Option<PathBuf>,
}

impl Details {
    /// The details on the host of an agent: for a standby, those of its target.
    pub(crate) fn of(file: &File, name: &str, entry: &SourceEntry, agent: &str) -> Self {
        let (url, password_file) = if entry.has_standby(agent) {
            (&entry.standby_url, &entry.standby_password_file)
        } else {
            (&entry.url, &entry.password_file)
        };
        let profile = entry.profile.as_deref().unwrap_or(profiles::AUTO);
        let resolve = |path: &Option<PathBuf>| path.as_deref().map(|path| file.resolve(path));
        Self {
            name: name.to_owned(),
            url: url.clone(),
            password_file: password_file
                .clone()
                .filter(|it| secret::vault_url(it).is_some())
                .or_else(|| resolve(password_file)),
            profile: if is_profile_path(profile) {
                file.resolve(profile.as_ref()).display().to_string()
            } else {
                profile.to_owned()
            },
            host_group: entry.host_group.clone(),
            keyring: resolve(&entry.keyring),
        }
    }

    pub(super) fn as_new(&self) -> Result<NewSource<'_>, Failure> {
        let url = self.url.as_deref().filter(|url| !url.contains("***")).ok_or_else(|| {
            Failure::new(Code::Usage, "a new source needs its complete url")
                .advise("Add `url`, and give the password with `password_file`.")
        })?;
        let (password_file, keyring) = (self.password_file.as_deref(), self.keyring.as_deref());
        let (name, host_group) = (Some(self.name.as_str()), self.host_group.as_deref());
        Ok(NewSource { name, url, password_file, profile: &self.profile, host_group, keyring })
    }
}
