//! Which changes a person has chosen.

use std::collections::BTreeSet;

/// The two states of a source that are compared.
#[derive(Clone, Debug)]
pub enum Span {
    /// The selectors of two snapshots.
    Snapshots([String; 2]),
    /// One transaction of a journal.
    Transaction {
        /// The source's name.
        source: String,
        /// The transaction's id.
        id: String,
    },
}

impl Span {
    /// The selectors of the earlier and the later state.
    pub fn ends(&self) -> [String; 2] {
        match self {
            Self::Snapshots(ends) => ends.clone(),
            Self::Transaction { source, id } => ["before", "after"].map(|side| format!("{source}@{side}:{id}")),
        }
    }
}

/// Which groups of changes are selected.
#[derive(Clone, Debug)]
pub enum Groups {
    /// Those that made the later snapshot suspect.
    Suspect,
    /// All but the application's own bookkeeping.
    Edits,
    /// All of one class.
    Class(String),
    /// Those with these ids.
    Listed(BTreeSet<String>),
}

/// Some of the changes in a span.
#[derive(Clone, Debug)]
pub struct Selection {
    /// The span.
    pub span: Span,
    /// The classes, kinds of change and fields.
    pub groups: Groups,
    /// Only the changes of this user in the product's change log.
    pub user: Option<String>,
    /// Only records that have this text in their name, their key or a selected value.
    pub text: Option<String>,
    /// Only these records, each as `CLASS:KEY`, unless it is empty.
    pub records: BTreeSet<String>,
}

/// The id of a group: its class, and `added`, `removed` or `changed` with a field or a condition.
pub fn group_id(class: &str, kind: &str, detail: &str) -> String {
    format!("{kind}:{class}:{detail}")
}
