//! Profiles, which decide which classes of a source are backed up, and with which settings.
//!
//! A profile is a declarative description of the application that uses a source's database. This module does no I/O:
//! its inputs are the parsed profile document and the schemas of the source's classes. There are three steps:
//!
//! 1. The document is deserialised into a `Profile`, which `check` validates.
//! 2. `recognise` finds the SQL schemas that hold the tables of the application, and returns them as a `Scope`.
//! 3. The profile and the scope give a `Selection`: each class's settings, whether the class is included, and why.
//!
//! A class is excluded from a snapshot only if a rule selects it by name or pattern. If an included class has a
//! declared foreign key to another class, that other class is always included too.

mod change_log;
mod check;
mod entity;
mod facts;
mod fit;
mod mask_rule;
mod masking;
mod model;
mod pattern;
mod records;
mod select;
mod span;

pub use change_log::{HistoryRows, LastModified, LogRule, LoggedWith};
pub use check::ProfileFault;
pub use entity::{ChangeRule, EntityPart, EntityRule, TimeUnit};
pub use facts::ClassFacts;
pub use fit::Scope;
pub use mask_rule::{FieldPath, MaskRule, ValuePatterns};
pub use masking::{ColumnName, Masking, Switch};
pub use model::{
    ClassRule, ExternalSecret, Integration, Profile, RebuildStep, Recognition, RestoreStep, Role, Tier, VersionTable,
};
pub use pattern::{fits, is_pattern, names_class, unqualified};
pub use records::{Containment, ExtractedColumns, MovedColumn, OccupiedRange, RecordRule, SoftDeletion, UniqueRule};
pub use select::{ClassInclusion, Selected, Selection};
pub use span::Span;

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::ClassInclusion as Fate;
