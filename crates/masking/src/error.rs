//! The errors of masking.

use strongroom_core::codec::Malformed;
use strongroom_core::error::Code;
use strongroom_core::record::KeyError;

/// Why data can't be masked.
#[derive(Debug, thiserror::Error)]
pub enum MaskError {
    /// A pattern is no regular expression.
    #[error("the pattern {pattern:?} is not a valid regular expression")]
    Pattern {
        /// The pattern.
        pattern: String,
        /// The cause.
        #[source]
        source: regex::Error,
    },
    /// A column's values can neither be replaced nor be removed.
    #[error("{column} has the type {source_type}, which can't be masked, and does not allow NULL")]
    Unsupported {
        /// The class and the column.
        column: String,
        /// Its type.
        source_type: String,
    },
    /// A record can't be decoded.
    #[error(transparent)]
    Record(#[from] Malformed),
    /// A masked record has no usable key.
    #[error(transparent)]
    Key(#[from] KeyError),
}

impl MaskError {
    /// The stable code.
    pub const fn code(&self) -> Code {
        match self {
            Self::Record(_) => Code::Damaged,
            _ => Code::MaskingFailed,
        }
    }
}
