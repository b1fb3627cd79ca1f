//! Legal holds, which keep snapshots whatever the rules say.

use serde::{Deserialize, Serialize};
use strongroom_core::audit::ObjectName;
use strongroom_core::time::WallTime;

/// The longest reason. It must fit into an audit event, after the hold's id and scope.
pub const REASON_BYTES_MAX: usize = 120;

/// Why a hold is added or released.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct HoldReason(String);

/// A text that is not a valid reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a reason is one line of 1 to {REASON_BYTES_MAX} bytes")]
pub struct BadReason;

impl TryFrom<String> for HoldReason {
    type Error = BadReason;

    fn try_from(text: String) -> Result<Self, BadReason> {
        let is_valid = !text.trim().is_empty() && text.len() <= REASON_BYTES_MAX && ObjectName::new(&text).is_ok();
        if is_valid { Ok(Self(text)) } else { Err(BadReason) }
    }
}

impl HoldReason {
    /// The text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// The snapshots of a source that a hold covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scope {
    /// All, future ones too.
    Source,
    /// The one with this sequence number.
    Snapshot(u64),
    /// Those taken within a period, both ends included.
    Period {
        /// Its start, if it has one.
        from: Option<WallTime>,
        /// Its end, if it has one.
        until: Option<WallTime>,
    },
}

impl Scope {
    /// Whether it covers a snapshot.
    pub fn covers(self, sequence: u64, taken: WallTime) -> bool {
        match self {
            Self::Source => true,
            Self::Snapshot(held) => held == sequence,
            Self::Period { from, until } => from.is_none_or(|it| it <= taken) && until.is_none_or(|it| taken <= it),
        }
    }
}

/// A hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hold {
    /// A random number, shown as eight hexadecimal digits.
    pub id: u32,
    /// What it covers.
    pub scope: Scope,
    /// Why it was added.
    pub reason: HoldReason,
    /// The identity that added it.
    pub added_by: String,
    /// When it was added.
    pub added: WallTime,
}
