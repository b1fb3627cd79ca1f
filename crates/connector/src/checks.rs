//! The checks that `source test` runs on a user's own server, and their results.
//!
//! Results are meant to be shared, so they are built from string constants and numbers only. Error messages may quote
//! records, and are collected apart from them in [`Checks::details`].

mod write;

use serde::{Deserialize, Serialize};

use crate::source::SourceError;

pub use write::{TABLE_PLAN, TestRecord, existing_record_lifecycle, record_lifecycle, table_lifecycle};

/// What a check found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The server behaves as the connector assumes.
    Passed,
    /// It does not; the text says what it did.
    Failed(&'static str),
    /// It failed because two numbers differ.
    Miscounted {
        /// The number that the connector assumes.
        expected: u64,
        /// The actual number.
        found: u64,
    },
    /// The check could not decide; the text says what it needs.
    NotRun(&'static str),
}

impl Outcome {
    /// The outcome of a check whose prerequisite did not pass.
    pub const BLOCKED: Self = Self::NotRun("an earlier check did not pass");

    /// Passes if a condition holds.
    pub const fn require(condition: bool, failure: &'static str) -> Self {
        if condition { Self::Passed } else { Self::Failed(failure) }
    }

    /// Passes if two numbers are equal.
    pub const fn count(expected: u64, found: u64) -> Self {
        if expected == found { Self::Passed } else { Self::Miscounted { expected, found } }
    }
}

/// The result of a check in one word.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CheckStatus {
    /// The server behaves as the connector assumes.
    Passed,
    /// It behaves otherwise, or a request failed.
    Failed,
    /// The check could not decide.
    NotRun,
}

/// One check. It contains no text from the server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct CheckResult {
    /// A stable name, such as `read.keys`.
    pub check: String,
    /// The behaviour that the connector assumes.
    pub expects: String,
    /// The result.
    pub status: CheckStatus,
    /// Why it did not pass.
    pub reason: Option<String>,
    /// The error code, if a request failed.
    pub code: Option<String>,
}

/// Collects the results of checks.
#[derive(Debug, Default)]
pub struct Checks {
    results: Vec<CheckResult>,
    left_behind: Vec<&'static str>,
    details: Vec<String>,
}

impl Checks {
    /// Runs one check, and returns whether it passed.
    pub fn run(
        &mut self,
        check: &'static str,
        expects: &'static str,
        body: impl FnOnce() -> Result<Outcome, SourceError>,
    ) -> bool {
        let outcome = body();
        let (status, reason) = match &outcome {
            Ok(Outcome::Passed) => (CheckStatus::Passed, None),
            Ok(Outcome::Failed(why)) => (CheckStatus::Failed, Some((*why).to_owned())),
            Ok(Outcome::Miscounted { expected, found }) => {
                (CheckStatus::Failed, Some(format!("expected {expected}, found {found}")))
            }
            Ok(Outcome::NotRun(why)) => (CheckStatus::NotRun, Some((*why).to_owned())),
            Err(error) => {
                self.explain_error(check, error);
                (CheckStatus::Failed, Some(without_content(error)))
            }
        };
        let code = outcome.err().map(|error| error.code().to_string());
        self.results.push(CheckResult { check: check.to_owned(), expects: expects.to_owned(), status, reason, code });
        status == CheckStatus::Passed
    }

    /// Runs a check if `is_ready`, and otherwise lists it as not run.
    pub fn run_if(
        &mut self,
        is_ready: bool,
        check: &'static str,
        expects: &'static str,
        body: impl FnOnce() -> Result<Outcome, SourceError>,
    ) -> bool {
        self.run(check, expects, || if is_ready { body() } else { Ok(Outcome::BLOCKED) })
    }

    /// Declares, in a sentence, something that stays on the test system.
    pub fn leaves(&mut self, what: &'static str) {
        if !self.left_behind.contains(&what) {
            self.left_behind.push(what);
        }
    }

    /// Adds a line to [`Self::details`].
    pub fn explain(&mut self, check: &str, detail: impl std::fmt::Display) {
        self.details.push(format!("{check}: {detail}"));
    }

    /// Adds an error and its causes to [`Self::details`].
    pub fn explain_error(&mut self, check: &str, error: &SourceError) {
        let chain = std::iter::successors(Some(error as &dyn std::error::Error), |cause| cause.source());
        self.explain(check, chain.map(ToString::to_string).collect::<Vec<_>>().join("; "));
    }

    /// The results, in the order in which the checks ran.
    pub fn results(&self) -> &[CheckResult] {
        &self.results
    }

    /// What stays on the test system.
    pub fn left_behind(&self) -> &[&'static str] {
        &self.left_behind
    }

    /// Messages that may contain names and values. They are not part of the report.
    pub fn details(&self) -> &[String] {
        &self.details
    }
}

/// An error's code and its HTTP status, if it has one.
fn without_content(error: &SourceError) -> String {
    let (code, text) = (error.code(), error.to_string());
    let digits = text.split_once("HTTP ").and_then(|(_, rest)| rest.split(|c: char| !c.is_ascii_digit()).next());
    let status = digits.and_then(|digits| digits.parse::<u16>().ok()).filter(|status| (100..600).contains(status));
    let status = status.map_or_default(|status| format!(", HTTP {status}"));
    // Connectors use the same codes for a source and for a test system.
    format!("{} ({code}{status})", code.title().trim_end_matches('.').replace("source", "system"))
}

#[cfg(test)]
mod tests {
    use strongroom_core::error::Code;

    use super::*;

    #[test]
    fn a_result_has_only_the_code_and_status_of_an_error() {
        for (message, end) in [("HTTP 403: planted", "(SR0038, HTTP 403)"), ("planted HTTP 4111111", "(SR0038)")] {
            let mut checks = Checks::default();
            let error = SourceError::engine(Code::SourceFailed, "planted", message).advise("planted");
            assert!(!checks.run("check", "It works", || Err(error)));
            assert!(checks.results()[0].reason.as_ref().unwrap().ends_with(end));
            assert!(!format!("{:?}", checks.results()).contains("planted"));
            assert!(checks.details()[0].contains(message));
        }
    }

    #[test]
    fn a_check_that_could_not_run_has_not_passed() {
        let mut checks = Checks::default();
        assert!(!checks.run_if(false, "check", "It works", || Ok(Outcome::Passed)));
        assert_eq!(checks.results()[0].status, CheckStatus::NotRun);
    }
}
