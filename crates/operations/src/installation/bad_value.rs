//! The error for an invalid value of an option.

use strongroom_core::error::Code;
use strongroom_model::failure::Failure;

/// A value of a policy setting that can't be used.
#[derive(Debug)]
pub struct BadValue {
    /// The setting, as its command-line option.
    pub option: &'static str,
    /// The value in quotes, and what is wrong with it.
    pub problem: String,
}

impl BadValue {
    pub(crate) fn new(option: &'static str, text: &str, why: impl std::fmt::Display) -> Self {
        Self { option, problem: format!("{text:?}: {why}") }
    }
}

impl From<BadValue> for Failure {
    fn from(BadValue { option, problem }: BadValue) -> Self {
        Self::new(Code::Usage, format!("--{option} {problem}"))
            .advise(format!("Correct --{option} as the message says."))
    }
}
