//! `config.toml`, whatever daemon it belongs to.
//!
//! Owns how the text is read and written: an unknown key and an unknown version are errors that name them. What the keys mean,
//! each daemon says.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::HostError;

/// The settings of a daemon.
pub trait Settings: Serialize + DeserializeOwned {
    /// The version that this build reads and writes.
    const VERSION: u32;

    /// The version that the file states.
    fn version(&self) -> u32;

    /// Refuses values that make no sense; says what is wrong.
    fn check(&self) -> Result<(), String> {
        Ok(())
    }
}

/// Reads the file's text.
pub fn parse<S: Settings>(text: &str) -> Result<S, HostError> {
    let wrong = |what| HostError::Settings { what };
    let read: S = toml::from_str(text).map_err(|error| wrong(error.to_string()))?;
    if read.version() != S::VERSION {
        return Err(wrong(format!("unsupported version {}", read.version())));
    }
    read.check().map_err(wrong)?;
    Ok(read)
}

/// The file's text.
pub fn to_text<S: Settings>(settings: &S) -> Result<String, HostError> {
    toml::to_string(settings).map_err(|error| HostError::Settings { what: error.to_string() })
}
