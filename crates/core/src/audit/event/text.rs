//! The text fields of an audit event. Each has its own type and a length limit, and rejects characters that could make
//! a displayed event misleading.

use std::fmt;

use serde::Serialize;

pub(super) const ACTOR_BYTES_MAX: usize = 256;
pub(super) const ACTION_BYTES_MAX: usize = 64;
pub(super) const OBJECT_BYTES_MAX: usize = 256;
pub(super) const RESULT_BYTES_MAX: usize = 16;

/// The text is not allowed in this field of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not {what} of an audit event: {rule}, of at most {bytes_max} bytes")]
pub struct TextRefused {
    what: &'static str,
    rule: &'static str,
    bytes_max: usize,
}

macro_rules! text {
    ($(#[$doc:meta])* $name:ident, $what:literal, $rule:literal, $max:expr, $is_allowed:expr) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
        #[serde(transparent)]
        pub struct $name(String);

        impl $name {
            /// Validates a text for this field.
            pub fn new(text: &str) -> Result<Self, TextRefused> {
                let is_allowed: fn(&str) -> bool = $is_allowed;
                if text.len() <= $max && is_allowed(text) {
                    Ok(Self(text.to_owned()))
                } else {
                    Err(TextRefused { what: $what, rule: $rule, bytes_max: $max })
                }
            }

            /// The text.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }
    };
}

text!(
    /// The requester: a SPIFFE id.
    Actor,
    "an actor",
    "non-empty text without line breaks or other control characters",
    ACTOR_BYTES_MAX,
    |text| !text.is_empty() && is_plain(text)
);
text!(
    /// The requested action: `noun.verb`.
    ActionName,
    "an action",
    "words of a-z, 0-9, _ and -, joined by dots",
    ACTION_BYTES_MAX,
    |text| text.contains('.') && text.split('.').all(is_word)
);
text!(
    /// The object of the action: an id or a name, but never a name from inside a source's data. Empty if the action
    /// applies to the whole cluster.
    ObjectName,
    "an object",
    "text without line breaks or other control characters",
    OBJECT_BYTES_MAX,
    is_plain
);
text!(
    /// The outcome: an error code such as `SR0013`, or empty on success.
    ResultCode,
    "a result",
    "text without line breaks or other control characters",
    RESULT_BYTES_MAX,
    is_plain
);

/// Whether `text` has no control, line-breaking or bidirectional characters, which could disguise an event.
fn is_plain(text: &str) -> bool {
    let is_bidi_or_separator =
        |c| matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    !text.contains(|c: char| c.is_control() || is_bidi_or_separator(c))
}

fn is_word(word: &str) -> bool {
    !word.is_empty() && word.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-'))
}
