//! Decides whether changes can be tried and rolled back, and whether a failure was caused by the rows.

use strongroom_connector::live::LiveClass;
use strongroom_connector::source::SourceError;
use tokio_postgres::error::SqlState;

use crate::session::Session;

/// The means by which a trigger can act outside its transaction: `dblink`, an untrusted language, or a foreign table
/// whose wrapper is not known to be transactional or read-only.
const EXTERNAL_EFFECTS: &str = "SELECT FROM pg_extension WHERE extname IN ('dblink', 'http', 'pg_background')
    UNION ALL SELECT FROM pg_language WHERE lanispl AND NOT lanpltrusted
    UNION ALL SELECT FROM pg_foreign_data_wrapper WHERE fdwname NOT IN ('postgres_fdw', 'file_fdw')";

/// The SQLSTATE classes of failures that do not depend on the rows. A trigger may raise any other.
const OPERATIONAL: [&str; 12] = ["08", "0A", "25", "28", "3D", "40", "42", "53", "55", "57", "58", "XX"];

pub(super) fn is_possible(session: &mut Session, classes: &[&LiveClass]) -> Result<bool, SourceError> {
    Ok(classes.iter().all(|class| class.triggers.is_empty()) || session.rows(EXTERNAL_EFFECTS, &[])?.is_empty())
}

/// The message of the session's last failure, if the server rejected the rows.
pub(super) fn rejection(session: &mut Session, error: &SourceError) -> Option<String> {
    let state = session.take_last_error()?;
    let SourceError::Engine { message, .. } = error else { return None };
    let is_operational = OPERATIONAL.iter().any(|class| state.code().starts_with(class));
    (!is_operational || state == SqlState::GENERATED_ALWAYS).then(|| message.clone())
}
