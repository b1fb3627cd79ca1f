//! `config.toml`: where a depot listens, and whom it asks.
//!
//! Written by `enrol`, and an operator's to change between two starts. An unknown key is an error that names it. Nothing
//! here is secret.

use serde::{Deserialize, Serialize};
use strongroom_host::settings;

use crate::server::Limits;

const VERSION: u32 = 1;

/// Where a depot listens, and whom it asks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    version: u32,
    /// The depot's name.
    pub name: String,
    /// Where it listens to agents: an address of this machine and a port, for UDP and TCP.
    pub listen: String,
    /// Where agents reach it: host and port.
    pub advertise: String,
    /// Bytes that it may hold.
    pub capacity_bytes: u64,
    /// Members of the coordinator: host and port of each.
    pub members: Vec<String>,
    /// Where it answers for its health, in plain HTTP; nowhere without.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<String>,
    /// Bytes of the volume that packs leave free.
    #[serde(default = "free_bytes_min")]
    pub free_bytes_min: u64,
    /// Bytes of packs that one source may have here; without it, as many as there is room for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_bytes_max: Option<u64>,
    /// The URL of the object store that holds the repositories. Without it they are in the directory `data`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store: Option<String>,
}

/// Enough for manifests, and for whoever has to look after a full volume.
const fn free_bytes_min() -> u64 {
    5 << 30
}

impl Settings {
    /// Settings of this version.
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
        }
    }

    /// How much may come.
    pub const fn limits(&self) -> Limits {
        Limits { free_bytes_min: self.free_bytes_min, source_bytes_max: self.source_bytes_max }
    }
}

impl settings::Settings for Settings {
    const VERSION: u32 = VERSION;

    fn version(&self) -> u32 {
        self.version
    }
}

#[cfg(test)]
mod tests {
    use strongroom_host::settings::{parse, to_text};

    use super::*;

    #[test]
    fn what_is_written_is_read_and_an_unknown_key_is_an_error() {
        let addresses = ("0.0.0.0:7500".to_owned(), "vault.example:7500".to_owned());
        let settings = Settings::new("vault".into(), addresses, 1 << 40, vec!["m1.example:7411".into()]);
        let text = to_text(&settings).unwrap();
        assert_eq!(parse::<Settings>(&text).unwrap(), settings);
        let unknown = parse::<Settings>(&format!("listen_to = \"x\"\n{text}")).unwrap_err();
        assert!(unknown.to_string().contains("listen_to"), "{unknown}");
        assert!(!text.contains("store"), "older releases refuse keys that they do not know: {text}");
        assert!(parse::<Settings>(&text.replace("version = 1", "version = 2")).is_err());
    }
}
