//! The depot's `config.toml`.
//!
//! `enrol` writes it, and changes take effect at the next start. It holds no secrets. An unknown key is an error.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use strongroom_core::digest::CipherSuite;
use strongroom_core::input;
use strongroom_host::settings;

use crate::server::Limits;

const VERSION: u32 = 1;

/// The depot's configuration: addresses, storage and limits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// Version of the file format. Must be 1.
    version: u32,
    /// Name of the depot. Required.
    pub name: String,
    /// Local address (`IP:PORT`) on which the depot listens, for both UDP and TCP. Required.
    pub listen: String,
    /// Address (`HOST:PORT`) that agents use to reach the depot. Required.
    pub advertise: String,
    /// Storage capacity of the depot, in bytes. Packs beyond it are refused and go to other depots. Required.
    #[serde(deserialize_with = "input::bytes")]
    pub capacity_bytes: u64,
    /// Addresses (`HOST:PORT`) of the coordinator members. Required.
    pub members: Vec<String>,
    /// Address (`IP:PORT`) of the plain HTTP endpoint for health checks and metrics. Default: disabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<String>,
    /// Space that packs must leave free on the volume, in bytes. Default: 5368709120 (5 GiB).
    #[serde(default = "free_bytes_min", deserialize_with = "input::bytes")]
    pub free_bytes_min: u64,
    /// Maximum total size of one source's packs in this depot, in bytes. Default: no limit.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "input::bytes")]
    pub source_bytes_max: Option<u64>,
    /// URL of the object store that holds the repositories. Can't be combined with `directory`. Default: none, so the
    /// repositories are stored in a local directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store: Option<String>,
    /// Existing directory that holds the repositories. A relative path is resolved against the depot's directory.
    /// Default: `data`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub directory: Option<PathBuf>,
    /// How sources are divided into repositories: `per-source` or `shared`. Default: `per-source`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub layout: Layout,
    /// Sign receipts with a key of the FIPS profile. Can't change after enrolment. Default: `false`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub fips: bool,
    /// How long the depot keeps a file after any order to delete or replace it, in seconds or as a duration such as
    /// `"7d"`. Only the time in which the depot runs counts. Default: no delay.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "input::seconds")]
    pub delete_after_s: Option<u32>,
}

/// How a depot divides sources into repositories.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Layout {
    /// Each source has a repository under `<domain>/<source>/`.
    #[default]
    PerSource,
    /// An existing repository at the top holds all sources of its domain. Other domains are stored per source below it.
    Shared,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The default free-space minimum. It leaves enough space for manifests, and for an operator to deal with a full
/// volume.
const fn free_bytes_min() -> u64 {
    5 << 30
}

impl Settings {
    /// Creates settings in the current format version, with defaults for the optional fields.
    pub fn new(name: String, (listen, advertise): (String, String), capacity_bytes: u64, members: Vec<String>) -> Self {
        let (free_bytes_min, source_bytes_max) = (free_bytes_min(), None);
        Self {
            version: VERSION,
            name,
            listen,
            advertise,
            capacity_bytes,
            members,
            health: None,
            free_bytes_min,
            source_bytes_max,
            store: None,
            directory: None,
            layout: Layout::PerSource,
            fips: false,
            delete_after_s: None,
        }
    }

    /// The cipher suite of the key that signs receipts.
    pub const fn profile(&self) -> CipherSuite {
        if self.fips { CipherSuite::Fips } else { CipherSuite::Blake3 }
    }

    /// Returns the directory in which the depot at `home` stores its repositories, unless it uses an object store.
    pub fn data_directory(&self, home: &Path) -> PathBuf {
        home.join(self.directory.as_deref().unwrap_or(Path::new("data")))
    }

    /// Returns the limits on incoming data.
    pub const fn limits(&self) -> Limits {
        Limits { free_bytes_min: self.free_bytes_min, source_bytes_max: self.source_bytes_max }
    }
}

impl settings::Settings for Settings {
    const VERSION: u32 = VERSION;

    fn version(&self) -> u32 {
        self.version
    }

    fn check(&self) -> Result<(), String> {
        if self.store.is_some() && self.directory.is_some() {
            return Err("`store` and `directory` are both set: remove one of them".to_owned());
        }
        if self.delete_after_s == Some(0) {
            return Err("`delete_after_s` is 0: give a duration such as \"7d\", or remove the key".to_owned());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use strongroom_host::settings::{parse, to_text};

    use super::*;

    #[test]
    fn settings_round_trip_and_an_unknown_key_is_an_error() {
        let addresses = ("0.0.0.0:7500".to_owned(), "vault.example:7500".to_owned());
        let settings = Settings::new("vault".into(), addresses, 1 << 40, vec!["m1.example:7411".into()]);
        let text = to_text(&settings).unwrap();
        assert_eq!(parse::<Settings>(&text).unwrap(), settings);
        let unknown = parse::<Settings>(&format!("listen_to = \"x\"\n{text}")).unwrap_err();
        assert!(unknown.to_string().contains("listen_to"), "{unknown}");
        for key in ["store", "directory", "layout", "fips"] {
            assert!(!text.contains(key), "older releases refuse keys that they do not know: {text}");
        }
        let room = parse::<Settings>(&format!("{text}fips = true\nlayout = \"shared\"\ndirectory = \"d\"\n")).unwrap();
        assert_eq!((room.profile(), room.layout), (CipherSuite::Fips, Layout::Shared));
        assert!(parse::<Settings>(&format!("{text}store = \"s3://b\"\ndirectory = \"d\"\n")).is_err());
        assert!(parse::<Settings>(&text.replace("version = 1", "version = 2")).is_err());
    }
}
