//! Inspects a source without capturing it.

use std::path::Path;

use strongroom_agent::registered::RegisteredSource;
use strongroom_backup::inspection::InspectionReport;
use strongroom_backup::profile::ProfiledSource;
use strongroom_connector::source::Source as _;

use super::{cluster, registry};
use crate::failure::{Attempt as _, Failure};
use crate::secret::{Secret, first_line_of_file};
use crate::{Client, profiles};

/// What this host needs to connect to a source.
pub(crate) struct Login {
    pub(crate) url: Secret,
    pub(crate) password: Option<Secret>,
    pub(crate) profile: String,
}

impl From<RegisteredSource> for Login {
    fn from(source: RegisteredSource) -> Self {
        Self { url: source.secrets.url, password: source.secrets.password, profile: source.facts.profile }
    }
}

impl Login {
    /// The login for a URL, or for the name of a source in the room or in the agent's directory.
    pub(crate) fn find(client: &Client, source: &str, password_file: Option<&Path>) -> Result<Self, Failure> {
        let given = password_file.map(first_line_of_file).transpose()?;
        if client.is_url(source) {
            return Ok(Self {
                url: client.resolve_url(source)?.into(),
                password: given,
                profile: profiles::AUTO.to_owned(),
            });
        }
        let known = Self::from(match client.agent_folder()? {
            Some(folder) => cluster::need(&folder, source)?,
            None => registry::named(&client.room()?, source)?,
        });
        Ok(Self { password: given.or(known.password), ..known })
    }

    /// Opens the source, with its own profile unless another is given.
    pub(crate) fn open(&self, client: &Client, profile: Option<&str>) -> Result<ProfiledSource, Failure> {
        let choice = profiles::choice(profile.unwrap_or(&self.profile))?;
        let options = client.connect_options(self.password.as_ref().map(|text| text.as_str()));
        Ok(ProfiledSource::new(client.open_source(&self.url, &options)?, choice))
    }

    pub(crate) fn inspect(&self, client: &Client, profile: Option<&str>) -> Result<InspectionReport, Failure> {
        let seen = self.open(client, profile)?.inspect();
        seen.map(InspectionReport::from).attempt(|| format!("can't inspect {}", client.redact(&self.url)))
    }
}

/// Inspects a source, given by name or URL.
pub fn inspect(
    client: &Client,
    source: &str,
    profile: Option<&str>,
    password_file: Option<&Path>,
) -> Result<InspectionReport, Failure> {
    Login::find(client, source, password_file)?.inspect(client, profile)
}
