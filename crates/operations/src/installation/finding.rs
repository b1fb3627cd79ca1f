//! A problem that `status` reports.

use serde::Serialize;

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Gravity {
    /// A policy or guarantee is violated.
    Breach,
    /// Needs attention.
    Attention,
}

/// A problem that needs attention.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[expect(missing_docs, reason = "described by the JSON schema of the same document")]
pub struct Finding {
    pub gravity: Gravity,
    /// A stable name for the problem, such as `run_failed`, `rpo_breached` or `policy_unmet`.
    pub kind: &'static str,
    /// What it is about: `source cmdb`.
    pub about: String,
    pub message: String,
    pub next: String,
}

impl Finding {
    /// A finding with the severity [`Gravity::Attention`].
    pub fn attention(kind: &'static str, about: String, message: impl Into<String>, next: impl Into<String>) -> Self {
        Self { gravity: Gravity::Attention, kind, about, message: message.into(), next: next.into() }
    }
}
