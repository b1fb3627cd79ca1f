//! The journal of the records that a full restore in place creates, from which its undo knows what to delete.
//!
//! An entry is durable before the write that it announces, so an interrupted restore can be undone too.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::source::SourceError;

/// One step in the creation of records. Keys and values are the target's.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Creation {
    /// The records with these keys are created.
    Keys(Vec<Vec<String>>),
    /// These were announced, and the server refused them.
    Refused(Vec<Vec<String>>),
    /// Records are about to be created whose ids the server assigns.
    Requested {
        /// Their ids will be higher than this.
        above: i64,
        /// The columns that identify each of them.
        identities: Vec<BTreeMap<String, String>>,
    },
    /// The ids that the server assigned for the last request, each after the snapshot's.
    Assigned(Vec<(i64, i64)>),
}

/// An entry of a journal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalEntry {
    /// The class of the records.
    pub class: String,
    /// What happens to them.
    pub creation: Creation,
}

/// Stores an entry durably.
pub type JournalWriter<'a> = dyn Fn(&JournalEntry) -> Result<(), SourceError> + 'a;

/// The journals that concern one restore.
#[derive(Clone, Copy, Default)]
pub struct Journals<'a> {
    /// Its own, if it can be undone.
    pub own: Option<&'a JournalWriter<'a>>,
    /// That of the restore which it undoes. Those records are deleted.
    pub undone: &'a [JournalEntry],
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_entries_keep_their_encoding() {
        let keys = vec![vec!["a".to_owned()]];
        let requested = Creation::Requested { above: 7, identities: vec![[("title".into(), "x".into())].into()] };
        for (creation, stored) in [
            (Creation::Keys(keys.clone()), r#"{"class":"c","creation":{"keys":[["a"]]}}"#),
            (Creation::Refused(keys), r#"{"class":"c","creation":{"refused":[["a"]]}}"#),
            (requested, r#"{"class":"c","creation":{"requested":{"above":7,"identities":[{"title":"x"}]}}}"#),
            (Creation::Assigned(vec![(2, 8)]), r#"{"class":"c","creation":{"assigned":[[2,8]]}}"#),
        ] {
            let entry = JournalEntry { class: "c".into(), creation };
            assert_eq!(serde_json::to_string(&entry).unwrap(), stored);
            assert_eq!(serde_json::from_str::<JournalEntry>(stored).unwrap(), entry);
        }
    }
}
