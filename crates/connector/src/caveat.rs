//! Findings that limit what a backup or a restore may claim.
//!
//! A caveat is an ordinary finding whose message starts with a fixed label. So it is stored in manifests, sent between
//! hosts and displayed like any other finding, also by earlier releases.

use crate::source::Finding;

/// The start of the reason with which a backup skips a damaged class. A restore of that snapshot is incomplete.
pub const UNREADABLE: &str = "it could not be read";

/// Ends the name of a reference that may lead to a class which is not captured. Restores follow it, but integrity checks
/// can't judge it.
pub const PARTLY_CAPTURED: &str = " (partly captured)";

/// The kinds of caveat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Caveat {
    /// A backup could not confirm that its data is current and complete. `status` reports it.
    NotConfirmed,
    /// The engine or the configuration keeps something out of a snapshot. Restore plans repeat it.
    NotCaptured,
    /// A restore created an object in another form than the snapshot has.
    Adapted,
    /// A restore left something of the snapshot out.
    LeftOut,
    /// A restore could not compare something with the snapshot.
    NotCompared,
    /// A restore gives an account access that it does not have in the target now.
    ReopensAccess,
    /// A record restore or a revert does not take back these changes of its interval.
    LeftAlone,
    /// A record restore re-creates a dropped table or column, or its undo drops that again.
    ChangesDefinition,
}

impl Caveat {
    const ALL: [Self; 8] = [
        Self::NotConfirmed,
        Self::NotCaptured,
        Self::Adapted,
        Self::LeftOut,
        Self::NotCompared,
        Self::ReopensAccess,
        Self::LeftAlone,
        Self::ChangesDefinition,
    ];

    /// The start of the message. Manifests store it, so it must not change.
    pub const fn label(self) -> &'static str {
        match self {
            Self::NotConfirmed => "not confirmed",
            Self::NotCaptured => "not captured",
            Self::Adapted => "adapted",
            Self::LeftOut => "left out",
            Self::NotCompared => "not compared",
            Self::ReopensAccess => "reopens access",
            Self::LeftAlone => "left alone",
            Self::ChangesDefinition => "definition",
        }
    }

    /// A warning of this kind.
    pub fn finding(self, subject: impl Into<String>, message: impl std::fmt::Display) -> Finding {
        Finding::warning(subject, format!("{}: {message}", self.label()))
    }

    /// A note of this kind, for what needs no action.
    pub fn note(self, subject: impl Into<String>, message: impl std::fmt::Display) -> Finding {
        Finding::note(subject, format!("{}: {message}", self.label()))
    }

    /// The kind of a finding's message, if it is a caveat.
    pub fn of(message: &str) -> Option<Self> {
        let (label, _) = message.split_once(": ")?;
        Self::ALL.into_iter().find(|kind| kind.label() == label)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_start_of_a_message_makes_it_a_caveat() {
        for kind in Caveat::ALL {
            assert_eq!(Caveat::of(&kind.finding("host", "adapted: why").message), Some(kind));
        }
        assert_eq!(Caveat::of("the column is adapted: why"), None);
    }
}
