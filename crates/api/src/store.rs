//! The traits that a system without transactions implements to be restored in place.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_connector::assigned_ids::IdLogSlot;
pub use strongroom_connector::live::Effect;
use strongroom_connector::server_owned::is_server_owned;
use strongroom_connector::source::{Finding, SourceError, SourceMetadata};
use strongroom_core::record::ClassSchema;

use crate::document::{Document, Key};

/// Receives documents.
pub type DocumentVisitor<'a> = dyn FnMut(Document) -> Result<(), SourceError> + 'a;

/// One change of a record.
#[derive(Clone, Debug)]
pub enum Write {
    /// The target lacks it.
    Create(Document),
    /// The target has it with other values.
    Update {
        /// As it should be.
        wanted: Document,
        /// As it is.
        found: Document,
    },
    /// It should not exist.
    Delete(Document),
}

impl Write {
    /// The record as it should be, or the one to delete.
    pub const fn document(&self) -> &Document {
        match self {
            Self::Create(document) | Self::Update { wanted: document, .. } | Self::Delete(document) => document,
        }
    }
}

/// The server's reasons for refusing writes, by their positions in a batch.
pub type Rejections = Vec<(usize, String)>;

/// The kind of restore that [`Store::review`] is asked about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreKind {
    /// A record restore, a revert or an undo. All writes to a class are reviewed in one call.
    Partial,
    /// A full restore into a system that holds data.
    Replace,
    /// A full restore into an empty system, which has no revoked access to reopen.
    IntoEmpty,
}

/// How the records of a class are recognised when the server assigns their ids. The key is one column with a positive
/// integer, and the server issues ids in ascending order.
#[derive(Clone, Copy, Debug)]
pub struct Identity {
    /// The columns that a re-created record shares with the original, such as its title and its parent. The first is
    /// its name.
    pub columns: &'static [&'static str],
    /// A column that never changes, such as the creation time. A record with the same id and another value in it is a
    /// different record, as on another server. Unless it is one of `columns`, it must be set by the server.
    pub immutable: Option<&'static str>,
}

impl Identity {
    /// Whether the columns are a permanent key, such as a table's, so that a record with the same values is no namesake.
    pub(crate) fn is_key(self) -> bool {
        self.immutable.is_some_and(|it| self.columns.contains(&it))
    }

    /// The column with the creation time.
    pub(crate) fn created(self) -> Option<&'static str> {
        self.immutable.filter(|_| !self.is_key())
    }
}

/// Takes a class and an id, and returns the id to use instead, if any. That is an integer, and may be negative.
pub type IdMapper<'a> = dyn FnMut(&str, &str) -> Option<String> + 'a;

/// A record that the server deletes or changes when it deletes another one.
#[derive(Clone, Debug)]
pub struct Cascade {
    /// The position of the deleted record that causes it.
    pub of: usize,
    /// The class of the affected record.
    pub class: String,
    /// Its key.
    pub key: Key,
    /// What happens to it.
    pub effect: Effect,
}

/// A system, before anything is connected.
pub trait Service: Send + Sync {
    /// Its address without secrets, the same for every login.
    fn place(&self) -> String;

    /// Connects.
    fn connect(&self) -> Result<Box<dyn Store>, SourceError>;

    /// `Some` if the server assigns ids. With a log, re-created records are recognised after they were renamed.
    fn id_log(&self) -> Option<&IdLogSlot> {
        None
    }
}

/// A connection that reads and writes single records.
pub trait Store {
    /// A class as the system has it, with the column ids of `beside`; `None` if it can't hold such records.
    fn describe(&mut self, class: &str, beside: Option<&ClassSchema>) -> Result<Option<ClassSchema>, SourceError>;

    /// The records with these keys. Others may come too.
    fn get(&mut self, schema: &ClassSchema, keys: &[Key]) -> Result<Vec<Document>, SourceError>;

    /// A column other than the key in which the system allows no duplicates.
    fn unique_column(&self) -> Option<&'static str> {
        None
    }

    /// The classes and columns whose records the system deletes together with a record of `class`.
    fn referrers(&self, _class: &str) -> Vec<(&'static str, &'static str)> {
        Vec::new()
    }

    /// The records that have these values in [`Self::unique_column`], or in a column of [`Self::referrers`].
    fn get_by(
        &mut self,
        _schema: &ClassSchema,
        _column: &str,
        _values: &[String],
    ) -> Result<Vec<Document>, SourceError> {
        Ok(Vec::new())
    }

    /// Whether [`Self::get_by`] also finds this value in another column, without reading the whole class.
    #[doc(hidden)]
    fn can_get_by(&self, _column: &str, _value: &str) -> bool {
        false
    }

    /// The classes and columns whose records are parts of the record of `class` that they refer to.
    fn cascading(&mut self, _class: &str) -> Result<Vec<(String, String)>, SourceError> {
        Ok(Vec::new())
    }

    /// What the server does to other records when it deletes these. Nothing is written. The caller asks again about the
    /// records that are deleted in turn. `all` has the class and key of every deletion known so far, including these.
    /// A store with a [`Self::unique_column`] must also refuse a deletion while it would take another record along.
    fn cascades(
        &mut self,
        _schema: &ClassSchema,
        _deleted: &[Document],
        _all: &BTreeSet<(String, Key)>,
    ) -> Result<Vec<Cascade>, SourceError> {
        Ok(Vec::new())
    }

    /// The classes and keys of the records that the server has created by itself, because of the writes since the last
    /// call. An undo deletes them.
    fn take_created(&mut self) -> Vec<(String, Key)> {
        Vec::new()
    }

    /// Whether existing records of a class are changed only if the user names the class or the record.
    fn is_create_only(&mut self, _class: &str) -> Result<bool, SourceError> {
        Ok(false)
    }

    /// Why the API can't delete records of a class, if so. Plans leave such deletions out, and say so.
    fn undeletable(&self, _class: &str) -> Option<&'static str> {
        None
    }

    /// `Some` if the server assigns the ids of a class. Its records are then created with [`Self::create`].
    fn identity(&self, _class: &str) -> Option<Identity> {
        None
    }

    /// Another class that gets its ids from the same sequence, so that a reference may mean a record of either.
    fn shares_ids_with(&self, _class: &str) -> Option<&'static str> {
        None
    }

    /// Replaces the ids by which a document refers to other records, in key columns too, but not its own id. The
    /// document may have only some of its columns. A column without a replaced id must keep its exact text.
    fn map_references(&self, _class: &str, _document: &mut Document, _map: &mut IdMapper<'_>) {}

    /// Creates records of a class with an [`Identity`]. Returns for each its new id, or why the server refused it.
    /// A refused record is sent again, so an unknown outcome must be an error.
    fn create(
        &mut self,
        _schema: &ClassSchema,
        documents: &[Document],
    ) -> Result<Vec<Result<String, String>>, SourceError> {
        Ok(vec![Err("the API can't create it".to_owned()); documents.len()])
    }

    /// Visits all records of a class.
    fn scan(&mut self, schema: &ClassSchema, visit: &mut DocumentVisitor<'_>) -> Result<(), SourceError>;

    /// Makes changes. One that is refused does not stop the others, and may succeed once others have been made.
    fn write(&mut self, schema: &ClassSchema, writes: &[Write]) -> Result<Rejections, SourceError>;

    /// The fields in which a record is not as it was written.
    fn differing(
        &mut self,
        schema: &ClassSchema,
        wanted: &Document,
        found: &Document,
    ) -> Result<Vec<String>, SourceError> {
        Ok(differing_columns(schema, wanted, found))
    }

    /// Whether writable columns also hold what the server derives, such as the ids of relationships. A revert then asks
    /// [`Self::differing`] before it reports a later edit.
    fn has_derived_values(&self) -> bool {
        false
    }

    /// Whether [`Self::review`] can report anything about a class. If so, the plan of a full restore reads the class.
    fn needs_review(&self, _class: &str) -> bool {
        false
    }

    /// Examines planned writes for access that they reopen and for what can't be restored. Nothing is written.
    fn review(&mut self, _schema: &ClassSchema, _writes: &[Write], _kind: RestoreKind) -> Result<(), SourceError> {
        Ok(())
    }

    /// Called after the last review or write. Completes pending work, and returns the findings of those calls.
    fn finish(&mut self) -> Result<Vec<Finding>, SourceError> {
        Ok(Vec::new())
    }

    /// The classes that should be written before a class.
    fn dependencies(&mut self, _class: &str, _all: &[&str]) -> Result<Vec<String>, SourceError> {
        Ok(Vec::new())
    }

    /// Recognises the records that should be written only after all others.
    fn deferred(&self) -> Option<fn(&Document) -> bool> {
        None
    }

    /// How many records of a class are read and written together.
    fn batch_size(&self, _class: &str) -> usize {
        100
    }
}

/// A system that also takes a full restore in place.
pub trait FullRestore: Service {
    /// The engine whose snapshots it takes.
    fn engine(&self) -> &'static str;

    /// Describes the data that the system holds already, if any. Fails if the snapshot can't be restored there.
    fn contents(&self, snapshot: &SourceMetadata) -> Result<Option<String>, SourceError>;
}

/// The columns in which two documents differ, other than those that the server sets.
pub fn differing_columns(schema: &ClassSchema, one: &Document, other: &Document) -> Vec<String> {
    let names = schema.columns.iter().filter(|column| !is_server_owned(column)).map(|column| &column.name);
    names.filter(|name| one.get(*name) != other.get(*name)).cloned().collect()
}

/// Sorts classes so that each follows its dependencies, as far as cycles allow.
pub fn in_dependency_order<'s>(
    classes: &[&'s ClassSchema],
    dependencies: &BTreeMap<&str, Vec<String>>,
) -> Vec<&'s ClassSchema> {
    let (mut ordered, mut seen) = (Vec::new(), BTreeSet::new());
    let mut stack: Vec<(&ClassSchema, bool)> = classes.iter().rev().map(|class| (*class, false)).collect();
    while let Some((class, is_ready)) = stack.pop() {
        if is_ready {
            ordered.push(class);
        } else if seen.insert(class.name.as_str()) {
            stack.push((class, true));
            let needed = dependencies.get(class.name.as_str()).into_iter().flatten();
            stack.extend(needed.filter_map(|name| classes.iter().find(|it| it.name == *name)).map(|it| (*it, false)));
        }
    }
    ordered
}
