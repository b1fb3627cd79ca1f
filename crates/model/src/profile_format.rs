//! Deserialises profiles for `strongroom-backup`.
//!
//! The generated deserialisers are large and rarely run. These functions are not generic, so that code is compiled once,
//! and in a crate that is optimised for size.

use serde::Deserialize as _;
use strongroom_core::profile::Profile;

/// Reads a profile as a user writes it.
pub fn from_toml(document: toml::Deserializer<'_>) -> Result<Profile, toml::de::Error> {
    Profile::deserialize(document)
}

/// Reads a profile as a snapshot stores it.
pub fn from_json(json: &[u8]) -> Result<Profile, serde_json::Error> {
    serde_json::from_slice(json)
}
