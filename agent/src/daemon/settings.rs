//! The agent's `config.toml`.
//!
//! `enrol` writes it, and changes take effect at the next start. It holds no secrets. An unknown key is an error.

mod file;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use strongroom_connector::ConnectOptions;
use strongroom_host::settings;
use strongroom_platform::clock::Clock;

use self::file::SettingsFile;
use crate::hooks::{AfterRestoreHook, HookTable, Hooks};
use crate::spool::SpoolLimits;

const VERSION: u32 = 1;
/// How long a backup waits for space in a full spool that is not draining. The timeout is short because the backup's
/// open consistent view burdens the database.
const SPOOL_FULL_TIMEOUT: Duration = Duration::from_mins(2);

/// The agent's configuration: coordinator addresses, resource limits and hooks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "SettingsFile", into = "SettingsFile")]
pub struct Settings {
    /// Version of the file format. Must be 1.
    version: u32,
    /// Name of the agent. Required.
    pub name: String,
    /// Addresses (`HOST:PORT`) of the coordinator members. Required.
    pub members: Vec<String>,
    /// Address (`IP:PORT`) of the plain HTTP endpoint for health checks and metrics. Default: disabled.
    pub health: Option<String>,
    /// Maximum size of the spool, in bytes. Default: 17179869184 (16 GiB).
    pub spool_bytes_max: u64,
    /// Space that the spool leaves free on its volume, in bytes. Default: 2147483648 (2 GiB).
    pub spool_free_bytes_min: u64,
    /// Seconds without a coordinator after which the agent schedules snapshots itself, using the last known backup
    /// policies. Default: 600.
    pub alone_after_s: u32,
    /// Number of connections that read from a source in parallel. Default: 2.
    pub readers: usize,
    /// Path of the `pg_dump` program. Default: search for one that matches the server's version.
    pub pg_dump: Option<PathBuf>,
    /// Maximum replication lag of a standby from which a snapshot is taken, in seconds. Default: no limit.
    pub standby_behind_s_max: Option<u32>,
    /// Maximum total read rate from all sources, in bytes per second. Default: no limit.
    pub read_bytes_s_max: Option<u64>,
    /// Maximum total upload rate to all depots, in bytes per second. Default: no limit.
    pub bandwidth_bytes_s_max: Option<u64>,
    /// Use BBR instead of CUBIC congestion control for uploads, for links that lose packets without being congested.
    /// Default: `false`.
    pub bbr: bool,
    /// Programs to run around snapshots and restores, by source name. `*` applies to sources without their own entry. Default: none.
    pub hooks: BTreeMap<String, Hooks>,
    /// The `after_restore` commands, with the keys of `hooks`.
    #[serde(skip)]
    after_restore: BTreeMap<String, Vec<String>>,
}

/// The default spool size is enough for several days of increments, and for the first snapshot of most databases.
const fn spool_bytes_max() -> u64 {
    16 << 30
}

/// By default, the spool leaves this much space free, because a database on the same volume may need it at short
/// notice.
const fn spool_free_bytes_min() -> u64 {
    2 << 30
}

/// The default wait before the agent schedules snapshots itself. It is longer than a leader election or a restart
/// takes.
const fn alone_after_s() -> u32 {
    600
}

/// Enough readers to keep one core busy.
const fn readers() -> usize {
    2
}

impl Settings {
    /// Default settings in the current format version.
    pub const fn new(name: String, members: Vec<String>) -> Self {
        Self {
            version: VERSION,
            name,
            members,
            health: None,
            spool_bytes_max: spool_bytes_max(),
            spool_free_bytes_min: spool_free_bytes_min(),
            alone_after_s: alone_after_s(),
            readers: readers(),
            pg_dump: None,
            standby_behind_s_max: None,
            read_bytes_s_max: None,
            bandwidth_bytes_s_max: None,
            bbr: false,
            hooks: BTreeMap::new(),
            after_restore: BTreeMap::new(),
        }
    }

    /// How long the agent waits for a coordinator before it schedules snapshots itself.
    pub const fn alone_after(&self) -> Duration {
        Duration::from_secs(self.alone_after_s as u64)
    }

    /// The options for connectors.
    pub fn connect_options(&self, clock: Arc<dyn Clock>) -> ConnectOptions {
        ConnectOptions {
            tools: self.pg_dump.iter().map(|path| ("pg_dump".to_owned(), path.clone())).collect(),
            replica_lag_max: self.standby_behind_s_max.map(|most| Duration::from_secs(most.into())),
            ..ConnectOptions::new(clock)
        }
    }

    /// The hooks of a source.
    pub fn hooks_of(&self, source: &str) -> Hooks {
        self.hooks.get(source).or_else(|| self.hooks.get("*")).cloned().unwrap_or_default()
    }

    /// The `after_restore` hook of a source, if it has one.
    pub fn after_restore_of(&self, source: &str) -> Option<AfterRestoreHook> {
        let (table, hooks) = self.hooks.get_key_value(source).or_else(|| self.hooks.get_key_value("*"))?;
        Some(AfterRestoreHook::new(self.after_restore.get(table)?.clone(), hooks))
    }

    /// Replaces all hooks of each source that is named in `tables`.
    pub fn set_hooks(&mut self, tables: BTreeMap<String, HookTable>) {
        for (source, table) in tables {
            let (hooks, after_restore) = table.split();
            self.hooks.insert(source.clone(), hooks);
            self.after_restore.insert(source, after_restore);
        }
        self.after_restore.retain(|_, command| !command.is_empty());
    }

    /// The size limits of the spool.
    pub const fn spool_limits(&self) -> SpoolLimits {
        let (bytes_max, free_bytes_min) = (self.spool_bytes_max, self.spool_free_bytes_min);
        SpoolLimits { bytes_max, free_bytes_min, patience: SPOOL_FULL_TIMEOUT }
    }
}

impl settings::Settings for Settings {
    const VERSION: u32 = VERSION;

    fn version(&self) -> u32 {
        self.version
    }

    fn check(&self) -> Result<(), String> {
        let mut faults = self.hooks.iter().filter_map(|(source, hooks)| Some((source, hooks.fault()?)));
        faults.next().map_or(Ok(()), |(source, fault)| Err(format!("invalid hooks for {source}: {fault}")))
    }
}

#[cfg(test)]
mod tests {
    use strongroom_host::settings::{parse, to_text};

    use super::*;

    #[test]
    fn after_restore_survives_a_rewrite_and_follows_the_table_of_its_source() {
        let text = "version = 1\nname = 'a'\nmembers = []\n[hooks.'*']\nafter_restore = ['reindex']\n[hooks.crm]\n";
        let written = to_text(&parse::<Settings>(text).unwrap()).unwrap();
        assert_eq!(written.matches("after_restore").count(), 1, "older releases refuse the key");
        let settings: Settings = parse(&written).unwrap();
        assert_eq!(settings.after_restore_of("cmdb").unwrap().command(), ["reindex"]);
        assert!(settings.after_restore_of("crm").is_none());
    }

    #[test]
    fn settings_round_trip_and_an_unknown_key_is_an_error() {
        let settings = Settings::new("web-1".into(), vec!["m1.example:7411".into()]);
        let text = to_text(&settings).unwrap();
        assert_eq!(parse::<Settings>(&text).unwrap(), settings);
        let unknown = parse::<Settings>(&format!("spool_size = 1\n{text}")).unwrap_err();
        assert!(unknown.to_string().contains("spool_size"), "{unknown}");
        let short = "version = 1\nname = \"web-1\"\nmembers = [\"m1.example:7411\"]\n";
        assert_eq!(parse::<Settings>(short).unwrap(), settings);
        let hooked = format!("{short}[hooks.\"*\"]\nfreeze = [\"/bin/a\", \"on\"]\nthaw = [\"/bin/a\", \"off\"]\n");
        let hooked: Settings = parse(&hooked).unwrap();
        assert_eq!(hooked.hooks_of("crm").freeze, ["/bin/a", "on"]);
        assert_eq!(parse::<Settings>(&to_text(&hooked).unwrap()).unwrap(), hooked);
        assert!(
            parse::<Settings>(&format!("{short}[hooks.crm]\nfreeze = [\"/bin/a\"]\n")).is_err(),
            "a freeze hook needs a thaw hook"
        );
    }
}
