//! Guards a partial restore against effects that its plan does not show: truncation, cascades into tables that the login
//! can't see, and writes that a rollback does not undo.

use strongroom_connector::live::{Change, LiveClass};
use strongroom_connector::row::Row;
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;

use crate::catalog::{Table, TableColumn};
use crate::failure::{Failure, number};
use crate::session::Session;

/// A table without transactions that a trigger could write.
const NON_TRANSACTIONAL: &str = "SELECT 1 FROM information_schema.tables \
    WHERE table_schema NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema') \
    AND table_type <> 'SEQUENCE' AND LOWER(engine) NOT IN ('innodb', 'rocksdb') LIMIT 1";

/// Whether a rollback undoes all changes of these classes.
pub(super) fn can_rehearse(session: &mut Session, classes: &[&LiveClass]) -> Result<bool, SourceError> {
    if classes.iter().any(|class| class.unwritable.is_some()) {
        return Ok(false);
    }
    Ok(classes.iter().all(|class| class.triggers.is_empty()) || session.rows(NON_TRANSACTIONAL)?.is_empty())
}

/// The guards for the statements of one change.
#[derive(PartialEq, Eq)]
pub(super) struct Guards {
    refuses_truncation: bool,
    prevents_cascades: bool,
}

impl Guards {
    pub(super) fn new(class: &LiveClass, table: Option<&Table>, change: &Change<'_>) -> Self {
        let has_enum_error = |row: &Row| {
            let enums = class.schema.columns.iter().filter(|column| column.source_type.starts_with("enum"));
            enums.filter_map(|column| row.value(column.id)).any(|value| matches!(value.bytes.as_slice(), [] | [0]))
        };
        let (writes_enum_error, may_cascade) = match change {
            Change::Insert { rows, .. } => (rows.iter().copied().any(has_enum_error), false),
            Change::Update { columns, to, .. } => {
                (has_enum_error(to), class.uniques.iter().flat_map(|key| &key.columns).any(|id| columns.contains(id)))
            }
            Change::Delete { .. } => (false, true),
        };
        let has_generated = table.is_some_and(|table| table.columns.iter().any(TableColumn::is_generated));
        Self {
            // These two can cause a warning although the row is stored as it was.
            refuses_truncation: !writes_enum_error && !has_generated,
            // A trigger must neither run twice nor without foreign key checks.
            prevents_cascades: may_cascade && class.triggers.is_empty(),
        }
    }

    /// Runs a statement. The catalog hides the foreign keys of tables on which the login has no privilege, so one that may
    /// cascade is tried with the server's checks, rolled back, and repeated without referential actions.
    pub(super) fn execute(&self, session: &mut Session, sql: &[u8]) -> Result<(), Failure> {
        if !self.prevents_cascades {
            return self.execute_once(session, sql);
        }
        session.execute("SAVEPOINT checked")?;
        self.execute_once(session, sql)?;
        session.execute("ROLLBACK TO checked")?;
        session.execute("SET foreign_key_checks = 0")?;
        let repeated = session.execute(sql);
        repeated.and(session.execute("SET foreign_key_checks = 1"))
    }

    fn execute_once(&self, session: &mut Session, sql: &[u8]) -> Result<(), Failure> {
        session.execute(sql)?;
        let altered = session.warnings()?.into_iter().find(|(warning, _)| number::VALUE_ALTERED.contains(warning));
        let Some((warning, message)) = altered.filter(|_| self.refuses_truncation) else { return Ok(()) };
        let error = SourceError::engine(Code::TargetFailed, "the target", &message)
            .advise("Widen the column, or give it another value with --value CLASS.COLUMN=VALUE.");
        Err(Failure { server: Some((warning, message)), error })
    }
}
