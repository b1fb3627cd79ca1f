//! The statements that re-create dropped tables and columns in a live target.

use serde::{Deserialize, Serialize};
use strongroom_core::error::Code;

use crate::source::SourceError;

/// In a finding, this precedes SQL whose line breaks matter.
pub const SQL_FOLLOWS: &str = "Its SQL:\n";

/// A table or a column that a snapshot has and the target lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dropped {
    /// The table's class.
    pub class: String,
    /// `None` for the whole table.
    pub column: Option<String>,
}

impl Dropped {
    /// For example `column host.name`.
    pub fn label(&self) -> String {
        self.column.as_ref().map_or_else(|| format!("table {}", self.class), |it| format!("column {}.{it}", self.class))
    }

    /// The error for a table whose index or trigger now belongs to another table.
    pub fn name_is_taken(&self, object: &str) -> SourceError {
        self.refusal(&format!("its {object} now belongs to another table, so it may have been renamed"))
            .advise("Rename that table back, or else rename or drop the object there. Then repeat the command.")
    }

    /// The error for an object that can't be re-created.
    pub fn refusal(&self, reason: &str) -> SourceError {
        let message = format!("the target lacks it, and it can't be re-created: {reason}");
        SourceError::engine(Code::TargetFailed, self.label(), message)
            .advise("Create it in the target and repeat the command, or restore the snapshot into a new database.")
    }
}

/// The SQL that creates one object, or one of its properties.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Statement {
    /// The object, for messages.
    pub object: String,
    /// One or more statements.
    pub sql: String,
    /// The same for the engine's command-line client, if that differs.
    pub client_sql: Option<String>,
    /// A query for after `sql`. If it returns a row, that is the reason to take `sql` back.
    pub check: Option<String>,
    /// What removes the object, unless it goes with the table or column.
    pub undo: Option<String>,
    /// Whether the object is one of the dropped tables or columns.
    pub is_main: bool,
}

impl Statement {
    /// A statement without an undo.
    pub fn new(object: impl Into<String>, sql: impl Into<String>) -> Self {
        Self { object: object.into(), sql: sql.into(), ..Self::default() }
    }

    /// The statement that creates a dropped table or column.
    pub fn main(dropped: &Dropped, sql: impl Into<String>, undo: String) -> Self {
        Self { is_main: true, ..Self::new(dropped.label(), sql).with_undo(undo) }
    }

    /// The same with an undo.
    #[must_use]
    pub fn with_undo(self, undo: String) -> Self {
        Self { undo: Some(undo), ..self }
    }
}

/// All that belongs to some dropped tables and columns.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Script {
    /// What the rows need. A column is created without a default, and allows NULL. A failure ends the restore.
    pub before: Vec<Statement>,
    /// What follows the rows. A failure is reported.
    pub after: Vec<Statement>,
    /// Dependent objects that the target lacks, such as views. They are only listed.
    pub missing: Vec<Statement>,
    /// Whether the triggers of the tables that get a column are disabled between `before` and `after`.
    pub disables_triggers: bool,
}
