//! The playbook of a drill: what is restored, where, and what is checked.

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use strongroom_core::error::Code;
use strongroom_core::time::parse_seconds;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::names::Name;
use strongroom_operations::Client;
use strongroom_operations::installation::secret;
use strongroom_platform::text_file;

use crate::{LdapBindCheck, SamlCheck};

const PLAYBOOK_BYTES_MAX: u64 = 1 << 20;
const NAME_BYTES_MAX: usize = 32;
const RECORDS_DEFAULT: u32 = 100;
const RECORDS_MAX: u32 = 10_000;
const TIMEOUT_DEFAULT: Duration = Duration::from_mins(1);

/// What a drill rehearses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// A full restore.
    #[default]
    Full,
    /// A restore of randomly chosen records, with the records that they refer to.
    Records,
    /// A full restore that uses no depot of one region.
    RegionLoss,
}

impl Kind {
    /// Its name in playbooks and in the audit log.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Full => "full",
            Self::Records => "records",
            Self::RegionLoss => "region-loss",
        }
    }
}

/// A drill, as its file describes it. Relative paths start at the file's directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Playbook {
    /// The drill's name: at most 32 lower-case letters, digits and hyphens. A failure stays open until a drill with the
    /// same name passes. Default: the file's name.
    pub name: Option<String>,
    /// The source to restore. Either this or `set` is required.
    pub source: Option<String>,
    /// The recovery set to restore.
    pub set: Option<String>,
    /// What to rehearse. Default: `full`.
    pub kind: Kind,
    /// The snapshot: `latest`, `latest~N`, `last-good`, `tag:TAG`, an id, a time, or `at:TIME` for a point in the journal. The RPO is only checked for `latest`. Default: `latest`.
    pub snapshot: Option<String>,
    /// For the kind `records`: how many records to choose, at most 10000. Default: 100.
    pub records: Option<u32>,
    /// For the kind `region-loss`: the lost region. Default: that of the source's agent.
    pub region: Option<String>,
    /// The longest time that the restore may take, such as `10m`. Default: the source's RTO.
    pub rto: Option<String>,
    /// Restore one tier after the other, and measure each. Default: false, unless `tier_rto` is given.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub tiers: bool,
    /// The longest times until tier 1 and tier 2 are restored, such as `["5m", "1h"]`. Default: `rto`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tier_rto: Vec<String>,
    /// The greatest age that the snapshot may have. Default: the source's RPO.
    pub rpo: Option<String>,
    /// The most broken references that pass. Default: any number passes, with a warning.
    pub broken_references_max: Option<u64>,
    /// The directory in which sandboxes are created. Default: the temporary directory.
    pub directory: Option<PathBuf>,
    /// The directory of the database server's programs. Default: they are searched for.
    pub programs: Option<PathBuf>,
    /// Targets to restore into instead of throwaway servers.
    pub target: Vec<TargetSpec>,
    /// SQL queries that check the restored data.
    pub query: Vec<QueryCheck>,
    /// Programs that check the restored data.
    pub command: Vec<CommandCheck>,
    /// Logins at a directory.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ldap_bind: Vec<LdapBindCheck>,
    /// Comparisons of the restored SAML settings with a provider's metadata.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub saml: Vec<SamlCheck>,
}

/// A target that the operator provides.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TargetSpec {
    /// The member of the recovery set that is restored here. Required for a set.
    pub source: Option<String>,
    /// Its URL. A database or directory must not exist, and is removed afterwards. Required.
    pub url: String,
    /// A file whose first line is its password.
    pub password_file: Option<PathBuf>,
    /// For a service such as LDAP, which is not cleaned up: overwrite the records that it has. Default: false.
    #[serde(default)]
    pub replace: bool,
}

/// A query. Its result is the first column of its first row; without a condition, any value but null passes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct QueryCheck {
    /// What it checks. Required.
    pub name: String,
    /// The member of the recovery set that is queried. Required for a set.
    pub source: Option<String>,
    /// One `SELECT` statement. Required.
    pub sql: String,
    /// The text that the result must be.
    pub equals: Option<String>,
    /// The least number that passes.
    pub min: Option<i64>,
    /// The greatest number that passes.
    pub max: Option<i64>,
    /// How long it may run. Default: `1m`.
    pub timeout: Option<String>,
}

/// A program. Exit status 0 passes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CommandCheck {
    /// What it checks. Required.
    pub name: String,
    /// The member of the recovery set that it checks. Default: all of them.
    pub source: Option<String>,
    /// The program and its arguments. No shell is involved. Required.
    pub run: Vec<String>,
    /// How long it may run. Default: `1m`.
    pub timeout: Option<String>,
}

/// Settings that take precedence over a playbook's.
#[derive(Clone, Debug, Default)]
#[expect(missing_docs, reason = "described by the fields of `Playbook` and `TargetSpec`")]
pub struct Overrides {
    pub name: Option<String>,
    pub kind: Option<Kind>,
    pub snapshot: Option<String>,
    pub records: Option<u32>,
    pub region: Option<String>,
    pub directory: Option<PathBuf>,
    pub url: Option<String>,
    pub password_file: Option<PathBuf>,
}

/// A validated playbook whose paths are absolute.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drill {
    pub(super) name: String,
    pub(super) playbook: Playbook,
    /// The working directory of its commands.
    pub(super) base: PathBuf,
}

fn invalid(what: impl Into<String>, next: &str) -> Failure {
    Failure::new(Code::Usage, what).advise(next)
}

fn absolute(path: &Path) -> Result<PathBuf, Failure> {
    if secret::vault_url(path).is_some() {
        return Ok(path.to_owned());
    }
    std::path::absolute(path).attempt(|| format!("the path {} can't be used", path.display()))
}

impl Drill {
    /// The drill of a playbook, if `subject` ends in `.toml`; otherwise the default drill of that source or recovery set.
    pub fn load(client: &Client, subject: &str, is_set: bool, overrides: Overrides) -> Result<Self, Failure> {
        let path = Path::new(subject);
        let (mut playbook, base, stem) = if !is_set && is_playbook(subject) {
            let base = absolute(path)?.parent().map_or_default(Path::to_owned);
            (read(path, &base)?, base, path.file_stem().map(|stem| name_from(&stem.to_string_lossy())))
        } else {
            let (source, set) =
                if is_set { (None, Some(subject.to_owned())) } else { (Some(subject.to_owned()), None) };
            (Playbook { source, set, ..Playbook::default() }, PathBuf::from("/"), None)
        };
        playbook.kind = overrides.kind.unwrap_or(playbook.kind);
        playbook.snapshot = overrides.snapshot.or(playbook.snapshot);
        playbook.records = overrides.records.or(playbook.records);
        playbook.region = overrides.region.or(playbook.region);
        playbook.directory = overrides.directory.as_deref().map(absolute).transpose()?.or(playbook.directory);
        if let Some(url) = overrides.url {
            let password_file = overrides.password_file.as_deref().map(absolute).transpose()?;
            playbook.target = vec![TargetSpec { url, password_file, ..TargetSpec::default() }];
        }
        for target in &mut playbook.target {
            target.url = client.resolve_url(&target.url)?;
        }
        let name = overrides.name.or(playbook.name.take()).or(stem).unwrap_or_else(|| playbook.kind.word().to_owned());
        let drill = Self { name, playbook, base };
        drill.validate().map(|()| drill)
    }

    /// The same drill by tier. One that is named after its kind gets the suffix `-tiers`.
    pub fn by_tier(mut self) -> Result<Self, Failure> {
        if self.name == self.playbook.kind.word() {
            self.name.push_str("-tiers");
        }
        self.playbook.tiers = true;
        self.validate().map(|()| self)
    }

    pub(super) const fn is_by_tier(&self) -> bool {
        self.playbook.tiers || !self.playbook.tier_rto.is_empty()
    }

    fn validate(&self) -> Result<(), Failure> {
        let Self { name, playbook, .. } = self;
        if Name::new(name).is_err() || name.len() > NAME_BYTES_MAX {
            let next = "Use at most 32 lower-case letters, digits and hyphens, with --name or `name` in the playbook.";
            return Err(invalid(format!("{name:?} is not a valid name for a drill"), next));
        }
        if playbook.source.is_some() == playbook.set.is_some() {
            let next = "Write either source = \"NAME\" or set = \"NAME\" at its top.";
            return Err(invalid("the playbook must name one source or one recovery set", next));
        }
        let own = [
            ("records", playbook.records.is_some(), Kind::Records),
            ("region", playbook.region.is_some(), Kind::RegionLoss),
        ];
        if let Some((key, _, kind)) = own.into_iter().find(|(_, is_given, kind)| *is_given && *kind != playbook.kind) {
            let what = format!("`{key}` has no meaning for a drill of the kind {}", playbook.kind.word());
            return Err(invalid(what, &format!("Remove it, or choose the kind {}.", kind.word())));
        }
        if !(1..=RECORDS_MAX).contains(&self.records()) {
            return Err(invalid(
                format!("a drill can't choose {} records", self.records()),
                "Give a number from 1 to 10000.",
            ));
        }
        if self.is_by_tier() && playbook.kind == Kind::Records {
            return Err(invalid("a drill of the kind records has no tiers", "Choose the kind full or region-loss."));
        }
        if playbook.tier_rto.len() > 2 {
            return Err(invalid(
                "`tier_rto` has more than two limits",
                "Give those of tiers 1 and 2; `rto` limits tier 3.",
            ));
        }
        playbook.tier_rto.iter().try_for_each(|text| duration("tier_rto", Some(text.as_str())).map(drop))?;
        duration("rto", playbook.rto.as_deref()).and(duration("rpo", playbook.rpo.as_deref()))?;
        let timeouts = playbook.query.iter().map(|it| &it.timeout).chain(playbook.command.iter().map(|it| &it.timeout));
        let mut timeouts = timeouts.chain(playbook.saml.iter().map(|it| &it.timeout));
        timeouts.try_for_each(|text| timeout(text.as_deref()).map(drop))?;
        playbook.ldap_bind.iter().try_for_each(LdapBindCheck::validate)?;
        playbook.saml.iter().try_for_each(SamlCheck::validate)?;
        match playbook.command.iter().find(|command| command.run.is_empty()) {
            Some(command) => Err(invalid(
                format!("the command {:?} has no program", command.name),
                "Write run = [\"PROGRAM\", \"ARGUMENT\"].",
            )),
            None => Ok(()),
        }
    }

    /// Refuses a target or check that names no member, and two targets for one.
    pub(super) fn require_members(&self, members: &[&str]) -> Result<(), Failure> {
        let Playbook { target, query, command, ldap_bind, saml, .. } = &self.playbook;
        let required =
            target.iter().map(|it| ("target", &it.source)).chain(query.iter().map(|it| ("query", &it.source)));
        let required = required.chain(ldap_bind.iter().map(|it| ("bind check", &it.source)));
        let required = required.chain(saml.iter().map(|it| ("SAML check", &it.source)));
        let optional = command.iter().filter(|it| it.source.is_some()).map(|it| ("command", &it.source));
        let next = format!("In the playbook, give it source = \"NAME\" with one of: {}.", members.join(", "));
        for (table, source) in required.chain(optional) {
            match source {
                Some(name) if !members.contains(&name.as_str()) => {
                    return Err(invalid(format!("a {table} names {name}, which the drill does not restore"), &next));
                }
                None if members.len() > 1 => return Err(invalid(format!("a {table} does not name its source"), &next)),
                _ => {}
            }
        }
        match members.iter().find(|member| target.iter().filter(|it| applies(it.source.as_deref(), member)).count() > 1)
        {
            Some(member) => Err(invalid(format!("{member} has more than one target"), "Keep one [[target]] for it.")),
            None => Ok(()),
        }
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The source or recovery set that it restores.
    pub fn subject(&self) -> &str {
        self.playbook.source.as_deref().or(self.playbook.set.as_deref()).unwrap_or_default()
    }

    pub(super) fn records(&self) -> u32 {
        self.playbook.records.unwrap_or(RECORDS_DEFAULT)
    }

    pub(super) fn selector(&self) -> &str {
        self.playbook.snapshot.as_deref().unwrap_or("latest")
    }

    pub(super) fn target_of(&self, source: &str) -> Option<&TargetSpec> {
        self.playbook.target.iter().find(|target| applies(target.source.as_deref(), source))
    }
}

/// Whether an argument is the path of a playbook, and not the name of a source.
pub(super) fn is_playbook(subject: &str) -> bool {
    subject.contains('/') || Path::new(subject).extension().is_some_and(|it| it == "toml")
}

/// Whether a table with this `source` key is about a member.
pub(super) fn applies(named: Option<&str>, member: &str) -> bool {
    named.is_none_or(|name| name == member)
}

pub(super) fn duration(key: &str, text: Option<&str>) -> Result<Option<Duration>, Failure> {
    let parse = |text| {
        let what = || invalid(format!("{key} = {text:?} is not a duration"), "Write it as 90s, 15m, 4h or 1d.");
        parse_seconds(text).filter(|seconds| *seconds > 0).map(Duration::from_secs).ok_or_else(what)
    };
    text.map(parse).transpose()
}

pub(super) fn timeout(text: Option<&str>) -> Result<Duration, Failure> {
    Ok(duration("timeout", text)?.unwrap_or(TIMEOUT_DEFAULT))
}

fn name_from(stem: &str) -> String {
    stem.to_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "-")
}

fn read(path: &Path, base: &Path) -> Result<Playbook, Failure> {
    let what = || format!("can't read the playbook {}", path.display());
    let next = "Check the path. To drill a source without a playbook, give its name.";
    let text = text_file::read(path, PLAYBOOK_BYTES_MAX)
        .map_err(|error| Failure::because(Code::Usage, what(), error).advise(next))?;
    let mut playbook: Playbook = toml::from_str(&text).map_err(|error| {
        // The parser's own rendering quotes the line, which may hold a password.
        let line = error.span().and_then(|span| text.get(..span.start)).map_or(0, |it| it.matches('\n').count());
        Failure::because(Code::Usage, what(), format!("line {}: {}", line + 1, error.message()))
            .advise("Correct that line; docs/guides/drills.md describes the keys.")
    })?;
    playbook.ldap_bind.iter_mut().for_each(|check| check.resolve(base));
    playbook.saml.iter_mut().for_each(|check| check.resolve(base));
    let files = playbook.target.iter_mut().map(|target| &mut target.password_file);
    let files = files.chain(playbook.saml.iter_mut().map(|check| &mut check.ca_file));
    let files = files.chain([&mut playbook.directory, &mut playbook.programs]).flatten();
    for path in files.chain(playbook.ldap_bind.iter_mut().map(|check| &mut check.password_file)) {
        if secret::vault_url(path).is_none() {
            *path = base.join(&path);
        }
    }
    Ok(playbook)
}
