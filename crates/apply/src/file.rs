//! The file that `apply` reads and `config show` prints.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use strongroom_core::error::Code;
use strongroom_host::settings::describe;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_notify::Destination;
use strongroom_operations::govern::policy::Terms;
use strongroom_operations::govern::residency::defaults::DefaultSettings;
use strongroom_operations::protect::failover::settings::SettingsUpdate;
use strongroom_platform::text_file;
use toml::de::{DeTable, DeValue};

/// Enough for tens of thousands of sources.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The tables of the file.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct Document {
    /// Groups of countries beside EU and EEA, such as `dach = ["DE", "AT", "CH"]`. A group can't be redefined.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) jurisdictions: BTreeMap<String, Texts>,
    /// The sites, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) sites: BTreeMap<String, SiteEntry>,
    /// Residency defaults for the sources of an environment, by its name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) environments: BTreeMap<String, DefaultEntry>,
    /// Residency defaults for the sources with a tag, by that tag.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) tags: BTreeMap<String, DefaultEntry>,
    /// The sources, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) sources: BTreeMap<String, SourceEntry>,
    /// The settings of automatic storage failover.
    pub(super) failover: Option<SettingsUpdate>,
    /// Where coordinator hosts send notifications.
    pub(super) notifications: Option<NotificationsEntry>,
}

/// A list of texts, or one text.
#[derive(Clone, Serialize, Deserialize)]
#[serde(untagged, expecting = "expected a text in quotes, or a list of texts in square brackets")]
pub(super) enum Texts {
    One(String),
    Many(Vec<String>),
}

impl Texts {
    pub(super) fn to_vec(&self) -> Vec<String> {
        match self {
            Self::One(text) => vec![text.clone()],
            Self::Many(texts) => texts.clone(),
        }
    }
}

/// `[sites.NAME]`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SiteEntry {
    /// The region (failure domain) of the site. Required.
    pub(super) region: String,
    /// The jurisdiction of the region: a country code or a group. Required for a new region.
    pub(super) jurisdiction: Option<String>,
}

/// `[environments.NAME]` and `[tags.NAME]`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DefaultEntry {
    /// Where copies may be stored, for sources without their own `jurisdictions`.
    pub(super) jurisdictions: Option<Texts>,
    /// Where no copy may be stored, whatever a source allows.
    pub(super) forbidden: Option<Texts>,
    /// Where snapshots may be decrypted, for sources without their own `restore_in`.
    pub(super) restore_in: Option<Texts>,
}

fn list(texts: Option<&Texts>) -> Vec<String> {
    texts.map_or_default(Texts::to_vec)
}

impl DefaultEntry {
    pub(super) fn settings(&self) -> DefaultSettings {
        let [jurisdictions, forbidden, restore_in] =
            [&self.jurisdictions, &self.forbidden, &self.restore_in].map(Option::as_ref).map(list);
        DefaultSettings { jurisdictions, forbidden, restore_in }
    }
}

/// `[notifications]`.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NotificationsEntry {
    /// The webhook's URL. Prefer `webhook_file` if the URL is a secret, as those of Slack and Teams are.
    pub(super) webhook: Option<String>,
    /// A file whose first line is the webhook's URL.
    pub(super) webhook_file: Option<PathBuf>,
    /// The URL that is pinged every minute while no backup is failing or overdue.
    pub(super) heartbeat: Option<String>,
    /// A file whose first line is that URL.
    pub(super) heartbeat_file: Option<PathBuf>,
    /// The ServiceNow instance that gets incidents, such as `https://USER@NAME.service-now.com`.
    pub(super) servicenow: Option<String>,
    /// A file whose first line is that user's password, or the OAuth client secret if the URL has `client_id` and no user.
    pub(super) servicenow_password_file: Option<PathBuf>,
    /// The Datadog agent that gets events and metrics: `udp://HOST:8125` or `unix:///PATH`.
    pub(super) datadog: Option<String>,
    /// The mail server and the addresses, such as `smtp://USER@HOST?from=ADDRESS&to=ADDRESS`.
    pub(super) email: Option<String>,
    /// A file whose first line is that user's password.
    pub(super) email_password_file: Option<PathBuf>,
    /// The syslog server that gets the audit log: `tls://HOST`, `tcp://HOST` or `udp://HOST`.
    pub(super) syslog: Option<String>,
    /// The URL that takes lineage events for backups and restores, such as `https://HOST/api/v1/lineage`.
    pub(super) openlineage: Option<String>,
    /// A file whose first line is the bearer token for that URL.
    pub(super) openlineage_token_file: Option<PathBuf>,
    /// The address of the web console, to which the alert for a suspect snapshot links.
    pub(super) console_url: Option<String>,
    /// The additional recipients of single sources, by the source's name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) sources: BTreeMap<String, RecipientsEntry>,
}

/// `[notifications.sources.NAME]`.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RecipientsEntry {
    /// The URL of a webhook that gets this source's events.
    pub(super) webhook: Option<String>,
    /// A file whose first line is that URL.
    pub(super) webhook_file: Option<PathBuf>,
    /// The mail addresses that get this source's events, through the mail server in `[notifications]`.
    pub(super) email: Option<Texts>,
}

impl NotificationsEntry {
    /// The keys of a destination: its URL, and the file of its secret if it can have one.
    pub(super) const fn keys(
        &mut self,
        destination: Destination,
    ) -> (&mut Option<String>, Option<&mut Option<PathBuf>>) {
        match destination {
            Destination::Webhook => (&mut self.webhook, Some(&mut self.webhook_file)),
            Destination::Heartbeat => (&mut self.heartbeat, Some(&mut self.heartbeat_file)),
            Destination::ServiceNow => (&mut self.servicenow, Some(&mut self.servicenow_password_file)),
            Destination::Datadog => (&mut self.datadog, None),
            Destination::Email => (&mut self.email, Some(&mut self.email_password_file)),
            Destination::Syslog => (&mut self.syslog, None),
            Destination::OpenLineage => (&mut self.openlineage, Some(&mut self.openlineage_token_file)),
        }
    }
}

/// `[sources.NAME]`.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SourceEntry {
    /// The name of the agent that backs it up. Default: its current agent, or the only one.
    pub(super) agent: Option<String>,
    /// The source's URL, used on its agent's host only. Required for a new source.
    pub(super) url: Option<String>,
    /// A file on the agent's host whose first line is the password. `apply` stores an encrypted copy. A `vault://` URL
    /// is read at each run instead.
    pub(super) password_file: Option<PathBuf>,
    /// The product profile: a name, a file, `auto` or `none`; append `+masked` to mask at capture. Default: `auto`.
    pub(super) profile: Option<String>,
    /// Thresholds for suspect snapshots, each like `--threshold`, used on the agent's and the standby's hosts. Default: none.
    pub(super) thresholds: Option<Texts>,
    /// The time zone of the source's times that have none, used on the agent's and the standby's hosts. Default: `UTC`.
    pub(super) time_zone: Option<String>,
    /// The host group, whose sources share a concurrency limit. Default: derived from the URL's server.
    pub(super) host_group: Option<String>,
    /// The keyring that a new source is encrypted to. Default: that of the room or of the host's token.
    pub(super) keyring: Option<PathBuf>,
    /// The agent in another region that takes over if the source's region is lost. Default: none.
    pub(super) standby: Option<String>,
    /// The URL of the database that a failover restores into, used on the standby's host only.
    pub(super) standby_url: Option<String>,
    /// A file on the standby's host whose first line is the password for `standby_url`.
    pub(super) standby_password_file: Option<PathBuf>,
    /// The recovery set with whose other members the source is captured. Default: none.
    pub(super) set: Option<String>,
    /// The source's place in the set's restore order, the lowest first. Default: 1.
    pub(super) set_order: Option<u8>,
    /// Whom to contact about the source, as free text.
    pub(super) owner: Option<String>,
    /// Where copies may be stored: country codes and groups. Default: those of its environment or tags, else the agent's.
    pub(super) jurisdictions: Option<Texts>,
    /// Where no copy may be stored, even if `jurisdictions` allows it. Default: nowhere.
    pub(super) forbidden: Option<Texts>,
    /// Where snapshots may be decrypted. Default: as its environment or tags say, else everywhere.
    pub(super) restore_in: Option<Texts>,
    /// The number of copies. Default: 1, and one more for each store of `depot add` in the same jurisdiction.
    pub(super) copies: Option<u8>,
    /// The number of regions over which they are spread. Default: 1.
    pub(super) regions: Option<u8>,
    /// Whether to keep a journal between snapshots. It changes the defaults of `rpo` to `1m` and of `every` to `1h`, and adds
    /// `days_min=7` to that of `keep`. Default: false.
    pub(super) continuous: Option<bool>,
    /// The recovery point objective, such as `4h`. Default: `1d`.
    pub(super) rpo: Option<String>,
    /// The interval between runs. Default: half of `rpo`.
    pub(super) every: Option<String>,
    /// Times of day instead of an interval, such as `mon-fri 2:00 Europe/Berlin`.
    pub(super) at: Option<String>,
    /// The recovery time objective. Default: `1d`.
    pub(super) rto: Option<String>,
    /// The retention, like `--keep`. Default: `daily=30,weekly=12,monthly=12`.
    pub(super) keep: Option<String>,
    /// The age at which a full snapshot starts a new chain. Default: `180d`.
    pub(super) full_every: Option<String>,
    /// The most that the source may store in a depot, or `unlimited`. Default: `100GiB` for a new source.
    pub(super) quota: Option<String>,
    /// Windows in which runs may start, each like `--window`. Default: any time.
    pub(super) windows: Option<Texts>,
    /// Periods in which no run may start, each like `--blackout`. Default: none.
    pub(super) blackouts: Option<Texts>,
    /// The duration after which a run is reported as overdue. Default: `4h`.
    pub(super) run_max: Option<String>,
    /// The maximum delay after the scheduled time. Default: `0s`.
    pub(super) jitter: Option<String>,
    /// The priority among equally overdue sources, from 0 to 100. Default: 50.
    pub(super) priority: Option<u8>,
    /// The attempts for each scheduled run. Default: 3.
    pub(super) attempts: Option<u32>,
    /// The delay after the first failed attempt, which each further failure doubles. Default: `1m`.
    pub(super) backoff: Option<String>,
    /// The longest delay between attempts. Default: `1h`.
    pub(super) backoff_max: Option<String>,
    /// The environment that snapshots are bound to. Default: `production`.
    pub(super) environment: Option<String>,
    /// Tags for every snapshot. Default: none.
    pub(super) tags: Option<Texts>,
}

impl SourceEntry {
    /// The settings of its policy.
    pub(super) fn terms(&self) -> Terms {
        let list = |texts: &Option<Texts>| list(texts.as_ref());
        Terms {
            rpo: self.rpo.clone(),
            rto: self.rto.clone(),
            keep: self.keep.clone(),
            full_every: self.full_every.clone(),
            quota: self.quota.clone(),
            jurisdictions: list(&self.jurisdictions),
            forbidden: list(&self.forbidden),
            restore_in: list(&self.restore_in),
            copies: self.copies,
            regions: self.regions,
            every: self.every.clone(),
            at: self.at.clone(),
            window: list(&self.windows),
            blackout: list(&self.blackouts),
            run_max: self.run_max.clone(),
            jitter: self.jitter.clone(),
            priority: self.priority,
            attempts: self.attempts,
            environment: self.environment.clone(),
            tags: list(&self.tags),
            backoff: self.backoff.clone(),
            backoff_max: self.backoff_max.clone(),
            owner: self.owner.clone(),
            standby: self.standby.clone(),
            set: self.set.clone(),
            set_order: self.set_order,
        }
    }

    /// Whether an agent is the standby, and not the source's regular agent.
    pub(super) fn has_standby(&self, agent: &str) -> bool {
        self.standby.as_deref() == Some(agent) && self.agent.as_deref() != Some(agent)
    }

    /// The key for a command-line option of the policy.
    pub(super) fn key_of(option: &str) -> String {
        match option {
            "window" | "blackout" => format!("{option}s"),
            "snapshot-tag" => "tags".to_owned(),
            _ => option.replace('-', "_"),
        }
    }
}

/// A file that has been parsed.
pub(super) struct File {
    path: PathBuf,
    text: String,
    pub(super) document: Document,
}

impl File {
    pub(super) fn read(path: &Path) -> Result<Self, Failure> {
        let text = text_file::read(path, FILE_BYTES_MAX);
        let start = "Give the path of a TOML file; `strongroom config show` prints one to start from.";
        let text = text.attempt(|| format!("can't read {}", path.display())).map_err(|it| it.advise(start))?;
        let document = toml::from_str(&text).map_err(|error| {
            Failure::new(Code::Usage, format!("{}, {}", path.display(), describe(&error, &text)))
                .advise("Correct that line; docs/reference/configuration.md lists the keys.")
        })?;
        Ok(Self { path: path.to_owned(), text, document })
    }

    /// A path in the file, which is relative to the file's directory.
    pub(super) fn resolve(&self, path: &Path) -> PathBuf {
        self.path.parent().unwrap_or(Path::new("")).join(path)
    }

    /// Adds the key and its line to a failure.
    pub(super) fn at(&self, keys: &[&str], failure: Failure) -> Failure {
        let line = self.line_of(keys).map_or_default(|line| format!("line {line}, "));
        let (code, next) = (failure.code(), failure.next().to_owned());
        Failure::because(
            code,
            format!("{}, {line}key {} can't be applied", self.path.display(), keys.join(".")),
            failure,
        )
        .advise(next)
    }

    /// The line of the innermost of these nested keys that the file has.
    fn line_of(&self, keys: &[&str]) -> Option<usize> {
        let root = DeTable::parse(&self.text).ok()?;
        let (mut table, mut start) = (Some(root.get_ref()), None);
        for wanted in keys {
            let Some((key, value)) = table.and_then(|it| it.iter().find(|(key, _)| key.get_ref() == wanted)) else {
                break;
            };
            start = Some(key.span().start);
            table = if let DeValue::Table(inner) = value.get_ref() { Some(inner) } else { None };
        }
        Some(self.text.get(..start?)?.matches('\n').count() + 1)
    }
}
