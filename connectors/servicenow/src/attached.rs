//! What is attached to a row: journal entries and files.
//!
//! The instance gives a re-created one a new `sys_id`. So a record's key is its owner, its time or file name, and a
//! digest of its content. A restored record then has the key of the original, and a second restore finds it.

mod read;
mod write;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use read::Reader;
use strongroom_api::document::{self, Document, field};
use strongroom_connector::caveat::Caveat;
use strongroom_connector::server_owned::SERVER_OWNED;
use strongroom_connector::source::Finding;
use strongroom_core::digest::CipherSuite;
use strongroom_core::graph::rules::ANY_CLASS;
use strongroom_core::merkle::labelled_hash;
use strongroom_core::record::{ClassSchema, Reference};
use strongroom_core::time::WallTime;

use crate::catalog::Catalog;
pub(crate) use crate::files::FILE_NAME;
use crate::files::{self, CONTENT_TYPE};
use crate::instance::{CREATED, SYS_ID, UPDATED};

/// Holds the `sys_id`, which a restore keeps in all other classes.
const ASSIGNED_ID: &str = "assigned_id";
const DIGEST: &str = "digest";
pub(crate) const CONTENT: &str = "content";
pub(crate) const WRITTEN_ON: &str = "written_on";
pub(crate) const WRITTEN_BY: &str = "written_by";
const CREATED_BY: &str = "sys_created_by";

/// Starts the last line of a restored journal entry. The API can set neither its author nor its time.
const SIGNATURE: &str = "\n\n(Restored by Strongroom. Written on ";
const SIGNATURE_AUTHOR: &str = " UTC by ";

/// One of the two classes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Attached {
    Journal,
    Files,
}

impl Attached {
    pub(crate) const ALL: [Self; 2] = [Self::Journal, Self::Files];

    pub(crate) fn named(class: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.table() == class)
    }

    /// `None` also for these tables if they were captured as plain ones.
    pub(crate) fn of(schema: &ClassSchema) -> Option<Self> {
        Self::named(&schema.name).filter(|_| schema.column_named(DIGEST).is_some())
    }

    pub(crate) const fn table(self) -> &'static str {
        match self {
            Self::Journal => "sys_journal_field",
            Self::Files => files::TABLE,
        }
    }

    pub(crate) const fn label(self) -> &'static str {
        match self {
            Self::Journal => "journal entries",
            Self::Files => "attachments",
        }
    }

    /// The field with the owner's table.
    pub(crate) const fn table_field(self) -> &'static str {
        match self {
            Self::Journal => "name",
            Self::Files => "table_name",
        }
    }

    /// The field with the owner's id.
    pub(crate) const fn owner_field(self) -> &'static str {
        match self {
            Self::Journal => "element_id",
            Self::Files => files::OWNER,
        }
    }

    const fn key_fields(self) -> [&'static str; 3] {
        [self.owner_field(), if matches!(self, Self::Journal) { WRITTEN_ON } else { FILE_NAME }, DIGEST]
    }

    pub(crate) fn key(self, record: &Document) -> Vec<String> {
        self.key_fields().map(|name| field(record, name).to_owned()).into()
    }

    pub(crate) fn schema(self, earlier: Option<&ClassSchema>) -> ClassSchema {
        let own: &[&str] = match self {
            Self::Journal => &["element", "value", WRITTEN_BY],
            Self::Files => &[CONTENT_TYPE, CONTENT],
        };
        let written = self.key_fields().into_iter().chain([self.table_field()]).chain(own.iter().copied());
        let written =
            written.map(|name| (name.to_owned(), if name == CONTENT { "base64" } else { "string" }.to_owned()));
        let set =
            [ASSIGNED_ID, CREATED, CREATED_BY, UPDATED].map(|name| (name.to_owned(), format!("string{SERVER_OWNED}")));
        let mut schema = document::schema(self.table(), &self.key_fields(), written.chain(set), earlier);
        let owner = schema.column_named(self.owner_field()).map(|column| Reference {
            name: column.name.clone(),
            columns: vec![column.id],
            class: ANY_CLASS.to_owned(),
            target_columns: vec![SYS_ID.to_owned()],
        });
        schema.references.extend(owner);
        schema
    }

    /// How a re-created record differs from the original.
    pub(crate) fn adaptation(self) -> Finding {
        let message = match self {
            Self::Journal => "a restored entry is added by the login; a last line names its original author and time",
            Self::Files => {
                "a restored attachment gets a new sys_id, author and time, so links to the old one stay broken"
            }
        };
        Caveat::Adapted.note(self.table(), message)
    }
}

/// The rows whose journal entries and attachments are captured.
pub(crate) struct Owners {
    pub(crate) classes: BTreeSet<String>,
    /// These classes and their ancestors, any of which an entry may name, each with its family.
    families: BTreeMap<String, String>,
}

impl Owners {
    pub(crate) fn new(catalog: &Catalog, classes: BTreeSet<String>) -> Self {
        let tables = classes.iter().filter(|class| catalog.exists(class)).flat_map(|class| catalog.ancestry(class));
        Self { families: tables.map(|it| (it.to_owned(), catalog.family(it).to_owned())).collect(), classes }
    }
}

/// 128 bits of a hash, in the form of a `sys_id`.
pub(crate) fn digest(content: &[u8]) -> String {
    hex::encode(labelled_hash(CipherSuite::Fips, "servicenow", content).split_at(16).0)
}

/// The text with which a journal entry is restored.
fn signed(entry: &Document) -> String {
    let [text, time, author] = ["value", WRITTEN_ON, WRITTEN_BY].map(|name| field(entry, name));
    format!("{text}{SIGNATURE}{time}{SIGNATURE_AUTHOR}{author})")
}

/// The inverse of [`signed`]: the original text, time and author.
fn unsigned(value: &str) -> Option<[&str; 3]> {
    let (text, signature) = value.strip_suffix(')')?.rsplit_once(SIGNATURE)?;
    let (time, author) = signature.split_once(SIGNATURE_AUTHOR)?;
    let is_time = WallTime::parse(&format!("{}Z", time.replace(' ', "T"))).is_some();
    (is_time && !author.contains('\n')).then_some([text, time, author])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_line_of_an_entry_is_its_signature() {
        let entry = |text: &str| {
            let fields = [("value", text), (WRITTEN_ON, "2020-01-02 03:04:05"), (WRITTEN_BY, "ann (ops)")];
            signed(&fields.map(|(name, value)| (name.to_owned(), value.to_owned())).into())
        };
        let quoting = format!("{}\nagreed (Bo)", entry("patched"));
        assert_eq!(unsigned(&quoting), None);
        assert_eq!(unsigned(&entry(&quoting)), Some([quoting.as_str(), "2020-01-02 03:04:05", "ann (ops)"]));
    }
}
