//! Profiles: declarative descriptions of the product that uses a source's database, and how they apply to the source's
//! classes.
//!
//! This module is pure: it takes a profile as a parsed document, and a source as the schemas of its classes. A class is
//! excluded from a snapshot only if a rule selects it by name or pattern. If an included class has a declared foreign
//! key to another class, that class is always included too.
//!
//! ```text
//!  document ──► Profile ──check──► usable      schemas ──► fit ──► Scope ─┐
//!                  └──────────────────────────────────────────────────────┴─► Selection: each class's settings,
//!                                                                             whether it is included, and why
//! ```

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
