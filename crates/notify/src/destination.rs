//! The kinds of destination: their names, their secrets, and the URLs that each accepts.

use serde::{Deserialize, Serialize};
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;

use crate::settings::Target;
use crate::{datadog, email, openlineage, servicenow, syslog, webhook};

/// A kind of receiver. A host has at most one of each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Destination {
    /// Gets each event as JSON.
    Webhook,
    /// Is pinged while backups work.
    Heartbeat,
    /// Gets an incident for each subject that has a problem.
    ServiceNow,
    /// Gets events and metrics.
    Datadog,
    /// Gets each event as a mail.
    Email,
    /// Gets the audit log.
    Syslog,
    /// Gets backups and restores as lineage events.
    OpenLineage,
}

impl Destination {
    /// All kinds of destination.
    pub const ALL: [Self; 7] =
        [Self::Webhook, Self::Heartbeat, Self::ServiceNow, Self::Datadog, Self::Email, Self::Syslog, Self::OpenLineage];

    /// The name of its flag, and of its key in the `apply` file.
    pub const fn key(self) -> &'static str {
        match self {
            Self::Webhook => "webhook",
            Self::Heartbeat => "heartbeat",
            Self::ServiceNow => "servicenow",
            Self::Datadog => "datadog",
            Self::Email => "email",
            Self::Syslog => "syslog",
            Self::OpenLineage => "openlineage",
        }
    }

    /// Its name in a sentence.
    pub const fn label(self) -> &'static str {
        match self {
            Self::Webhook => "webhook",
            Self::Heartbeat => "heartbeat",
            Self::ServiceNow => "ServiceNow instance",
            Self::Datadog => "Datadog agent",
            Self::Email => "mail server",
            Self::Syslog => "syslog server",
            Self::OpenLineage => "OpenLineage endpoint",
        }
    }

    /// Whether the URL itself is the credential.
    pub const fn has_secret_url(self) -> bool {
        matches!(self, Self::Webhook | Self::Heartbeat)
    }

    /// The name of its secret, beside the URL.
    pub const fn secret_name(self) -> &'static str {
        if matches!(self, Self::OpenLineage) { "token" } else { "password" }
    }

    /// The key of the file with its secret.
    pub fn file_key(self) -> String {
        if self.has_secret_url() {
            format!("{}_file", self.key())
        } else {
            format!("{}_{}_file", self.key(), self.secret_name())
        }
    }

    /// Checks that messages can be addressed to a target. The error never repeats the URL, which may hold a password.
    pub(super) fn validate(self, target: &Target) -> Result<(), Failure> {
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
