//! Finds the URL and the password with which this host connects to a source.

use std::path::Path;
use strongroom_agent_state::folder::AgentFolder;
use strongroom_agent_state::registered::RegisteredSource;

use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};

use crate::Client;
use crate::installation::secret::{Secret, first_line_of_file};
use strongroom_backup::snapshot::profile::AUTO;

/// The agent's state of the named source, which must exist.
pub fn need(folder: &AgentFolder, name: &str) -> Result<RegisteredSource, Failure> {
    let path = folder.path().display();
    let unknown = || {
        let what = format!("the agent in {path} has no source {name}");
        Failure::new(Code::NotFound, what).advise("List its sources: strongroom source ls --agent DIR")
    };
    kept_as(folder, name)?.ok_or_else(unknown)
}

pub(crate) fn kept_as(folder: &AgentFolder, name: &str) -> Result<Option<RegisteredSource>, Failure> {
    folder.named(name).attempt(|| format!("can't list the sources in {}", folder.path().display()))
}

/// What this host needs to connect to a source.
pub struct Login {
    pub(crate) url: Secret,
    pub(crate) password: Option<Secret>,
    pub(crate) profile: String,
}

impl Login {
    /// The login of a registered source. A password in Vault is read now.
    pub(crate) fn of(source: RegisteredSource) -> Result<Self, Failure> {
        source.require_database().attempt(|| "can't connect to the source")?;
        let RegisteredSource { facts, secrets, .. } = source;
        let password = Self::password(facts.password_file.as_deref(), secrets.password.as_ref())?;
        Ok(Self { url: secrets.url, password, profile: facts.profile })
    }

    /// The current password, given where it came from and the stored one.
    pub(crate) fn password(origin: Option<&str>, stored: Option<&Secret>) -> Result<Option<Secret>, Failure> {
        strongroom_keys::password(origin, stored).attempt(|| "can't read the source's password in Vault")
    }

    /// The login for a URL, or for the name of a source in the room or in the agent's directory.
    pub(crate) fn find(client: &Client, source: &str, password_file: Option<&Path>) -> Result<Self, Failure> {
        let given = password_file.map(first_line_of_file).transpose()?;
        if client.is_url(source) {
            return Ok(Self { url: client.resolve_url(source)?.into(), password: given, profile: AUTO.to_owned() });
        }
        let mut known = match client.agent_folder()? {
            Some(folder) => need(&folder, source)?,
            None => client.installation().agents.embedded_source(client, source)?.ok_or_else(|| {
                let what = format!("these options need the URL and the password of {source}, which only its agent has");
                Failure::new(Code::Usage, what)
                    .advise("Run the command on the agent's host with --agent DIR, or give the source's URL.")
            })?,
        };
        if given.is_some() {
            (known.facts.password_file, known.secrets.password) = (None, given);
        }
        Self::of(known)
    }
}
