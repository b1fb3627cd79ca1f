//! Checks an installation, its host and its sources. Each failed check has a remedy.

mod checks;
mod checkpoints;
mod cluster;
mod coordinator;
mod exposure;
mod recovery;
mod sockets;

use serde::Serialize;
use strongroom_core::error::Code;
use strongroom_operations::Client;

/// The result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// The check passed.
    Ok,
    /// It works, but needs attention.
    Warning,
    /// It does not work.
    Failed,
}

/// One check.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct Check {
    #[serde(rename = "check")]
    pub name: &'static str,
    pub state: State,
    pub message: String,
    pub remedy: Option<String>,
    /// The code to end with if it failed, instead of the default.
    #[serde(skip)]
    pub code: Option<Code>,
}

impl Check {
    fn ok(name: &'static str, message: impl Into<String>) -> Self {
        Self { name, state: State::Ok, message: message.into(), remedy: None, code: None }
    }

    fn warning(name: &'static str, message: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { name, state: State::Warning, message: message.into(), remedy: Some(remedy.into()), code: None }
    }

    fn failed(name: &'static str, message: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { name, state: State::Failed, message: message.into(), remedy: Some(remedy.into()), code: None }
    }
}

/// The result of all checks.
#[derive(Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct Report {
    pub ok: bool,
    pub checks: Vec<Check>,
}

impl Report {
    /// The code to end with, if a check failed.
    pub fn code(&self) -> Option<Code> {
        (!self.ok).then(|| self.checks.iter().find_map(|check| check.code).unwrap_or(Code::VolumeFailed))
    }
}

/// Runs all checks.
pub fn run(client: &Client) -> Report {
    let checks = checks::all(client);
    Report { ok: checks.iter().all(|check| check.state != State::Failed), checks }
}
