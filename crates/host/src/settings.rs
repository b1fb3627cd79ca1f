//! Reads and writes the `config.toml` of any daemon.
//!
//! An unknown key or version is rejected, and named in the error. Each daemon defines its own keys.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::HostError;

/// The settings of a daemon.
pub trait Settings: Serialize + DeserializeOwned {
    /// The version that this build reads and writes.
    const VERSION: u32;

    /// The version that the file states.
    fn version(&self) -> u32;

    /// Validates the values. The error describes the problem.
    fn check(&self) -> Result<(), String> {
        Ok(())
    }
}

/// Parses and validates the file's text.
pub fn parse<S: Settings>(text: &str) -> Result<S, HostError> {
    let wrong = |what| HostError::Settings { what };
    let read: S = toml::from_str(text).map_err(|error| wrong(describe(&error, text)))?;
    if read.version() != S::VERSION {
        return Err(wrong(format!("unsupported version {}", read.version())));
    }
    read.check().map_err(wrong)?;
    Ok(read)
}

/// Serialises the settings.
pub fn to_text<S: Settings>(settings: &S) -> Result<String, HostError> {
    toml::to_string(settings).map_err(|error| HostError::Settings { what: error.to_string() })
}

/// The message of an error in a TOML text, without the names of Rust types.
pub fn plain_message(error: &toml::de::Error) -> String {
    let mut message = error.message().lines().next().unwrap_or_default().to_owned();
    for (rust, plain) in [
        ("u8", "a whole number from 0 to 255"),
        ("u16", "a whole number from 0 to 65535"),
        ("u32", "a whole number that is not negative"),
        ("u64", "a whole number that is not negative"),
        ("usize", "a whole number that is not negative"),
        ("a sequence", "a list in square brackets"),
        ("a map", "a table"),
        ("path string", "a path in quotes"),
        ("a string", "a text in quotes"),
    ] {
        message = message.replace(&format!("expected {rust}"), &format!("expected {plain}"));
    }
    message.replace("unknown field", "unknown key").replace("missing field", "missing key")
}

/// Describes an error in a TOML text on one line: its line number, its key and the problem. Values are not quoted from
/// the text, because a line may hold a password.
pub fn describe(error: &toml::de::Error, text: &str) -> String {
    let message = plain_message(error);
    let Some(before) = error.span().and_then(|span| text.get(..span.start)) else { return message };
    let line = before.matches('\n').count() + 1;
    let key = text.lines().nth(line - 1).and_then(|line| line.split_once('=')).map(|(key, _)| key.trim());
    key.map_or_else(|| format!("line {line}: {message}"), |key| format!("line {line}, key {key}: {message}"))
}
