//! The reasons for which records are counted in a finding about a change set.

use strongroom_connector::source::Severity;

/// A reason to count records for a finding.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Note {
    Reused,
    Related,
    Neighbour,
    NoAuthor,
    Hidden,
    EditedBefore,
    LastEditor,
}

impl Note {
    /// The finding's severity, subject and message.
    pub(super) const fn describe(self) -> (Severity, &'static str, &'static str) {
        match self {
            Self::Reused => (
                Severity::Warning,
                "reused keys",
                "these records were renamed, or deleted and replaced under the same key; \
                 a diff of the snapshots lists them as changed",
            ),
            Self::Related => (Severity::Info, "related records", "included, because they belong to selected changes"),
            Self::Neighbour => (Severity::Warning, "related records", "missing too, and not selected"),
            Self::NoAuthor => {
                (Severity::Warning, "change log", "it names no author for these changes, so they are left out")
            }
            Self::Hidden => (
                Severity::Warning,
                "change log",
                "the snapshots can't separate these edits from someone else's creation or deletion, so they are left out",
            ),
            Self::LastEditor => (
                Severity::Warning,
                "change log",
                "only the last editor is recorded, so the snapshots can't separate other people's earlier edits of these records",
            ),
            Self::EditedBefore => (
                Severity::Warning,
                "change log",
                "other people edited these records between the same snapshots, which can't separate those edits",
            ),
        }
    }
}
