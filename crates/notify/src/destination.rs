//! The kinds of destination: their names, their secrets, and the URLs that each accepts.

use serde::{Deserialize, Serialize};
use std::path::Path;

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
}

/// New values for a destination. Without any, it stays as it is.
#[derive(Clone, Copy, Debug)]
pub struct Setting<'a> {
    /// The destination.
    pub destination: Destination,
    /// Its URL, or `none` to remove it.
    pub url: Option<&'a str>,
    /// A file whose first line is its secret: the URL of a webhook or a heartbeat, and otherwise a password or a token.
    pub file: Option<&'a Path>,
}

/// Whether it is a mail address that needs no quotes, in a header or in a command.
pub(super) fn is_mail_address(text: &str) -> bool {
    let is_made_of = |part: &str, signs: &str| {
        !part.is_empty() && part.chars().all(|it| it.is_ascii_alphanumeric() || signs.contains(it))
    };
    text.split_once('@')
        .is_some_and(|(user, domain)| is_made_of(user, ".!#$%&'*+-/=?^_`{|}~") && is_made_of(domain, ".-"))
}
