//! The serialised form of [`Settings`], in which `after_restore` is a key of `[hooks.SOURCE]`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use strongroom_core::input;

use super::{Settings, alone_after_s, readers, spool_bytes_max, spool_free_bytes_min};
use crate::hooks::HookTable;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SettingsFile {
    version: u32,
    name: String,
    members: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    health: Option<String>,
    #[serde(default = "spool_bytes_max", deserialize_with = "input::bytes")]
    spool_bytes_max: u64,
    #[serde(default = "spool_free_bytes_min", deserialize_with = "input::bytes")]
    spool_free_bytes_min: u64,
    #[serde(default = "alone_after_s", deserialize_with = "input::seconds")]
    alone_after_s: u32,
    #[serde(default = "readers")]
    readers: usize,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pg_dump: Option<PathBuf>,
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "input::seconds")]
    standby_behind_s_max: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "input::bytes")]
    read_bytes_s_max: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "input::bytes")]
    bandwidth_bytes_s_max: Option<u64>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    bbr: bool,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    hooks: BTreeMap<String, HookTable>,
}

impl From<SettingsFile> for Settings {
    fn from(file: SettingsFile) -> Self {
        let mut settings = Self {
            version: file.version,
            name: file.name,
            members: file.members,
            health: file.health,
            spool_bytes_max: file.spool_bytes_max,
            spool_free_bytes_min: file.spool_free_bytes_min,
            alone_after_s: file.alone_after_s,
            readers: file.readers,
            pg_dump: file.pg_dump,
            standby_behind_s_max: file.standby_behind_s_max,
            read_bytes_s_max: file.read_bytes_s_max,
            bandwidth_bytes_s_max: file.bandwidth_bytes_s_max,
            bbr: file.bbr,
            hooks: BTreeMap::new(),
            after_restore: BTreeMap::new(),
        };
        settings.set_hooks(file.hooks);
        settings
    }
}

impl From<Settings> for SettingsFile {
    fn from(mut settings: Settings) -> Self {
        let tables = settings.hooks.into_iter().map(|(source, hooks)| {
            let after_restore = settings.after_restore.remove(&source).unwrap_or_default();
            (source, HookTable::new(hooks, after_restore))
        });
        Self {
            version: settings.version,
            name: settings.name,
            members: settings.members,
            health: settings.health,
            spool_bytes_max: settings.spool_bytes_max,
            spool_free_bytes_min: settings.spool_free_bytes_min,
            alone_after_s: settings.alone_after_s,
            readers: settings.readers,
            pg_dump: settings.pg_dump,
            standby_behind_s_max: settings.standby_behind_s_max,
            read_bytes_s_max: settings.read_bytes_s_max,
            bandwidth_bytes_s_max: settings.bandwidth_bytes_s_max,
            bbr: settings.bbr,
            hooks: tables.collect(),
        }
    }
}
