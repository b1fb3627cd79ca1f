//! Inspects a source without capturing it.

use std::path::Path;

use strongroom_backup::capture::inspection::InspectionReport;
use strongroom_backup::capture::profiled_source::ProfiledSource;
use strongroom_backup::snapshot::profile::is_profile_path;
use strongroom_connector::source::Source as _;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_proto::common::v1::JobKind;

use crate::Client;
use crate::installation::agent_job::{Need, RemoteJob};
use crate::installation::login::Login;
use crate::read::profiles;

/// Inspects a source, given by name or URL.
pub fn inspect(
    client: &Client,
    source: &str,
    profile: Option<&str>,
    password_file: Option<&Path>,
) -> Result<InspectionReport, Failure> {
    if is_for_agent(client, source) && password_file.is_none() && !profile.is_some_and(is_profile_path) {
        return through_agent(client, source, profile, Need::Wanted);
    }
    Login::find(client, source, password_file)?.inspect(client, profile)
}

/// Whether a source is read by its agent. With a URL or an explicit agent directory, this process connects to it.
pub(crate) fn is_for_agent(client: &Client, source: &str) -> bool {
    client.has_scheduler() && !client.is_url(source) && client.location.agent.is_none()
}

/// Has the source's agent inspect it.
pub fn through_agent(
    client: &Client,
    name: &str,
    profile: Option<&str>,
    need: Need,
) -> Result<InspectionReport, Failure> {
    profile.map(profiles::choice).transpose()?;
    let mut job = RemoteJob::new(client, name, JobKind::Inspect)?.with_options(None, profile)?;
    let (redacted, full) = job.run(&format!("can't inspect {name}"), need)?;
    Ok(full.unwrap_or(redacted))
}

impl Login {
    /// Opens the source, with its own profile unless another is given.
    pub(crate) fn open(&self, client: &Client, profile: Option<&str>) -> Result<ProfiledSource, Failure> {
        let choice = profiles::choice(&profiles::with_masking(
            profile.unwrap_or(&self.profile),
            profiles::is_masking(&self.profile),
        ))?;
        let options = client.connect_options(self.password.as_ref().map(|text| text.as_str()));
        Ok(ProfiledSource::new(client.open_source(&self.url, &options)?, choice))
    }
}
impl Login {
    pub(crate) fn inspect(&self, client: &Client, profile: Option<&str>) -> Result<InspectionReport, Failure> {
        let seen = self.open(client, profile)?.inspect();
        let seen = seen.attempt(|| format!("can't inspect {}", client.redact(&self.url)))?;
        Ok(InspectionReport::from(seen).with_access_rules(profile.unwrap_or(&self.profile)))
    }
}
