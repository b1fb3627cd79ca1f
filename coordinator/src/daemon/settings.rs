//! The member's `config.toml`.
//!
//! `init` and `join` write it, and changes take effect at the next start. It holds no secrets. An unknown key is an
//! error.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use strongroom_host::{HostError, settings};
use strongroom_platform::tls::identity::ABSENCE_DEFAULT;

use crate::id::MemberId;
use crate::member::MemberConfig;
use crate::state::identity::denials::EXTENSION_DAYS;

const VERSION: u32 = 1;

/// A coordinator member's configuration: name, addresses and Raft timing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    /// Version of the file format. Must be 1.
    version: u32,
    /// Name of the member. Required.
    pub name: String,
    /// Region (failure domain) of the member. Required.
    pub region: String,
    /// Local address (`IP:PORT`) on which the member listens for other members and clients. Required.
    pub listen: String,
    /// Address (`HOST:PORT`) that other members and clients use to reach this member. Required.
    pub advertise: String,
    /// Address (`IP:PORT`) of the plain HTTP endpoint for health checks and metrics. Default: disabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<String>,
    /// Raft heartbeat and election timing: `lan` or `wan`. Must be the same on all members. Default: `lan`.
    #[serde(default)]
    pub timing: Timing,
    /// Addresses (`HOST:PORT`) of the other members when this one joined, by member id. Written by `join`. Default:
    /// none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub known: BTreeMap<String, String>,
    /// Address overrides: maps an advertised address to the address that this machine connects to instead, such as a
    /// tunnel. Default: none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub routes: BTreeMap<String, String>,
    /// Days after its expiry in which a certificate can be renewed, from 7 to 1826. After seven days only the most recent
    /// certificate of an identity can. Set the same value on all members. Default: 400.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub renewal_grace_days: Option<u64>,
}

/// Raft heartbeat and election timing. Must be the same on all members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Timing {
    /// For members with a few milliseconds of latency between them.
    #[default]
    Lan,
    /// For members with up to 200 ms of latency between them.
    Wan,
}

impl Timing {
    /// Returns the member configuration for this timing.
    pub const fn member(self) -> MemberConfig {
        match self {
            Self::Lan => MemberConfig::LAN,
            Self::Wan => MemberConfig::WAN,
        }
    }

    /// The interval between Raft ticks.
    pub const fn tick(self) -> Duration {
        match self {
            Self::Lan => Duration::from_millis(50),
            Self::Wan => Duration::from_millis(100),
        }
    }
}

impl Settings {
    /// Creates settings with defaults for all optional keys.
    pub fn new(name: &str, region: &str, listen: &str, advertise: &str) -> Self {
        Self {
            version: VERSION,
            name: name.to_owned(),
            region: region.to_owned(),
            listen: listen.to_owned(),
            advertise: advertise.to_owned(),
            health: None,
            timing: Timing::default(),
            known: BTreeMap::new(),
            routes: BTreeMap::new(),
            renewal_grace_days: None,
        }
    }

    /// How long after its expiry a certificate can be renewed.
    pub fn renewal_grace(&self) -> Duration {
        self.renewal_grace_days.map_or(ABSENCE_DEFAULT, |days| Duration::from_secs(days.saturating_mul(24 * 60 * 60)))
    }

    /// Returns the addresses that the other members had when this member joined.
    pub fn members(&self) -> Result<BTreeMap<MemberId, String>, HostError> {
        self.read_members().map_err(|what| HostError::Settings { what })
    }

    fn read_members(&self) -> Result<BTreeMap<MemberId, String>, String> {
        let member = |(id, address): (&String, &String)| match id.parse() {
            Ok(id) => Ok((id, address.clone())),
            Err(_) => Err(format!("{id} is not a valid member id")),
        };
        self.known.iter().map(member).collect()
    }
}

impl settings::Settings for Settings {
    const VERSION: u32 = VERSION;

    fn version(&self) -> u32 {
        self.version
    }

    fn check(&self) -> Result<(), String> {
        if self.renewal_grace_days.is_some_and(|days| !(7..=EXTENSION_DAYS).contains(&days)) {
            return Err(format!("renewal_grace_days must be between 7 and {EXTENSION_DAYS}"));
        }
        self.read_members().map(drop)
    }
}

#[cfg(test)]
mod tests {
    use strongroom_host::settings::{parse, to_text};

    use super::*;

    #[test]
    fn settings_round_trip() {
        let mut settings = Settings::new("m1", "here", "0.0.0.0:7411", "m1.example:7411");
        settings.health = Some("127.0.0.1:7412".into());
        settings.known.insert("00000000000000ff".into(), "m2.example:7411".into());
        settings.routes.insert("m2.example:7411".into(), "127.0.0.1:9".into());
        assert_eq!(parse::<Settings>(&to_text(&settings).unwrap()).unwrap(), settings);
    }

    #[test]
    fn an_unknown_key_and_an_unknown_version_are_errors() {
        let text = to_text(&Settings::new("m1", "here", "a:1", "a:1")).unwrap();
        let unknown = parse::<Settings>(&format!("{text}\nlisten_to = \"x\"\n")).unwrap_err();
        assert!(unknown.to_string().contains("listen_to"), "{unknown}");
        let later = parse::<Settings>(&text.replace("version = 1", "version = 2")).unwrap_err();
        assert!(later.to_string().contains("version 2"), "{later}");
        assert!(parse::<Settings>(&format!("{text}\n[known]\nx = \"a:1\"\n")).is_err());
    }
}
