//! Reads and writes profiles for `strongroom-backup`.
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

/// Writes a profile as a user would, with the rules that a snapshot stores apart from it.
#[doc(hidden)]
pub fn to_toml(profile: &Profile) -> Result<String, toml::ser::Error> {
    let mut table = toml::Table::try_from(profile)?;
    table.insert("after_partial_restore".to_owned(), toml::Value::try_from(&profile.after_partial_restore)?);
    table.insert("records".to_owned(), toml::Value::try_from(&profile.records)?);
    toml::to_string(&table)
}
