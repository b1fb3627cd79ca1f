//! Applies changed settings to a destination, and checks that messages can be addressed to it.

use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::installation::secret::first_line_of_file;

use crate::Destination;
use crate::destination::Setting;
use crate::settings::Target;
use crate::{datadog, email, openlineage, servicenow, syslog, webhook};

impl Target {
    /// The target after a change.
    pub fn updated(current: Option<&Self>, setting: Setting<'_>) -> Result<Option<Self>, Failure> {
        let Setting { destination, url, file } = setting;
        let (key, label) = (destination.key(), destination.label());
        let mut target = match (url, file) {
            (None, None) => return Ok(current.cloned()),
            (Some("none"), None) => return Ok(None),
            (Some(url), Some(_)) if url == "none" || destination.has_secret_url() => {
                return Err(usage(format!("both {key} and {} are set", destination.file_key()), "Remove one of them."));
            }
            (Some(url), _) => Self::at(url),
            (None, Some(_)) if destination.has_secret_url() => Self::at(""),
            (None, Some(_)) => current.cloned().ok_or_else(|| {
                let what = format!("the {label} has a {} file, but no URL", destination.secret_name());
                usage(what, format!("Give the URL too, with --{key} ({key} in a file for `apply`)."))
            })?,
        };
        if let Some(file) = file {
            let line = first_line_of_file(file)?;
            if line.trim().is_empty() {
                return Err(usage(format!("the first line of {} is empty", file.display()), "Write the secret on it."));
            }
            target.file = Some(std::path::absolute(file).unwrap_or_else(|_| file.to_owned()).display().to_string());
            if destination.has_secret_url() {
                line.trim().clone_into(&mut target.url);
            } else {
                target.secret = Some(line.to_string());
            }
        } else if let Some(current) = current.filter(|it| it.secret.is_some() && it.login() == target.login()) {
            target = Self { url: target.url, ..current.clone() };
        }
        if target.url.contains(char::is_control) {
            return Err(usage(format!("the URL of the {label} has a control character"), "Give it on one line."));
        }
        destination.validate(&target).map(|()| Some(target))
    }
}

impl Target {
    /// A source's own target after a change: a webhook, or mail addresses for the cluster's mail server.
    pub fn updated_for_source(current: Option<&Self>, setting: Setting<'_>) -> Result<Option<Self>, Failure> {
        match (setting.destination, setting.url, setting.file) {
            (Destination::Webhook, ..) | (Destination::Email, None | Some("none"), None) => {
                Self::updated(current, setting)
            }
            (Destination::Email, Some(list), None) => {
                let addresses: Vec<&str> = list.split(',').map(str::trim).collect();
                if !addresses.iter().all(|it| crate::destination::is_mail_address(it)) {
                    let next = "Give addresses only, such as dba@example.net,noc@example.net. The cluster's mail server is used.";
                    return Err(usage("a source's email is not a list of mail addresses".to_owned(), next));
                }
                Ok(Some(Self::at(&addresses.join(","))))
            }
            (other, ..) => Err(usage(
                format!("a source can't have its own {}", other.label()),
                "Set it without --source. A source takes --webhook, --webhook-file and --email ADDRESSES.",
            )),
        }
    }
}

fn usage(what: String, next: impl Into<String>) -> Failure {
    Failure::new(Code::Usage, what).advise(next)
}

impl Destination {
    /// Checks that messages can be addressed to a target. The error never repeats the URL, which may hold a password.
    fn validate(self, target: &Target) -> Result<(), Failure> {
        let (checked, next) = match self {
            Self::Webhook | Self::Heartbeat => (webhook::validate(target), webhook::USAGE),
            Self::ServiceNow => (servicenow::Instance::of(target).map(drop), servicenow::USAGE),
            Self::Datadog => (datadog::Agent::of(target).map(drop), datadog::USAGE),
            Self::Email => (email::Mailer::of(target).map(drop), email::USAGE),
            Self::Syslog => (syslog::Server::of(target).map(drop), syslog::USAGE),
            Self::OpenLineage => (openlineage::Endpoint::of(target).map(drop), openlineage::USAGE),
        };
        checked
            .map_err(|why| Failure::new(Code::Usage, format!("the {} can't be used: {why}", self.label())).advise(next))
    }
}
