//! Connection strings in the forms that libpq, SQLAlchemy and the JDBC driver accept.
//!
//! ```text
//!   what the user typed ── resolve: service file, PG* variables, defaults ──► URL with server, login, database
//!                                                                                  │ stored with a source
//!                                                     Endpoint::parse: password ◄──┘
//! ```
//!
//! The environment is consulted once, when the string is entered. A stored URL therefore refers to the same database
//! for every user and service; only its password is looked up at each run. Errors never quote a value from the string.

mod environment;
mod syntax;

use std::collections::BTreeMap;

pub(super) use environment::Environment;
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
pub use syntax::{is_connection_string, redacted};

/// The parameters of a connection string by their libpq names. Lists of hosts and ports are separated by commas.
pub(super) type Parameters = BTreeMap<String, String>;

/// The parameters that a string states.
pub(super) fn parse(text: &str) -> Result<Parameters, SourceError> {
    syntax::parse(text).map_err(invalid)
}

/// A connection string that can't be used.
pub(super) fn invalid(message: impl Into<String>) -> SourceError {
    SourceError::engine(Code::Usage, "the connection string", message).advise(
        "Write postgres://USER@HOST:PORT/DATABASE?NAME=VALUE, with special characters percent-encoded, or libpq's \
         'host=HOST dbname=DATABASE user=USER'.",
    )
}

/// The URL that a connection string means in this process's environment. A complete URL is returned as it is.
pub fn resolve(text: &str) -> Result<String, SourceError> {
    resolve_in(text, &Environment::of_process())
}

fn resolve_in(text: &str, environment: &Environment) -> Result<String, SourceError> {
    let stated = parse(text)?;
    let mut parameters = stated.clone();
    environment.complete(&mut parameters).map_err(invalid)?;
    let is_url = text.starts_with("postgres://") || text.starts_with("postgresql://");
    Ok(if is_url && parameters == stated { text.to_owned() } else { syntax::url(&parameters) })
}

#[cfg(test)]
mod tests;
