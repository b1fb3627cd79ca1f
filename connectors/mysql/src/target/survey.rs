//! Examines the database that a restore replaces: its damage, its further objects, and its replicas.

use std::collections::BTreeSet;

use strongroom_connector::source::{Finding, SourceError};

use crate::binlog::replicas;
use crate::catalog::{self, TableKind};
use crate::definitions::{self, Definitions, Object};
use crate::session::Session;
use crate::staged::is_staged;

/// Names the objects of the current database that are removed, and those that can't be saved.
pub(super) fn losses(
    session: &mut Session,
    database: &str,
    restored: &Definitions,
) -> Result<Vec<Finding>, SourceError> {
    let mut tables = catalog::list(session, database)?;
    catalog::probe(session, &mut tables)?;
    let mut findings = Vec::new();
    for table in &tables {
        let is_unopened = table.kind == TableKind::Sequence && table.engine.is_empty();
        let Some(fault) = table.fault.as_deref().or(is_unopened.then_some("the server can't open it")) else {
            continue;
        };
        let message = format!(
            "can't be read in the target: {fault}. It is dropped without a copy, with its triggers and the views on it, \
             unless the server can still move it"
        );
        findings.push(Finding::warning(format!("table {}", table.name), message));
    }
    let known: BTreeSet<String> = restored.objects.iter().map(|object| object.label().to_lowercase()).collect();
    let present = definitions::list(session, database, &tables)?;
    let labels = present.iter().filter(|object| !is_staged(&object.name)).map(Object::label);
    let further: Vec<String> = labels.filter(|label| !known.contains(&label.to_lowercase())).collect();
    if !further.is_empty() {
        findings
            .push(Finding::warning(database, format!("loses what the snapshot does not have: {}", further.join(", "))));
    }
    Ok(findings)
}

/// Whether replicas or a filtered binlog may follow this database and miss a staging database.
pub(super) fn is_replicated(
    session: &mut Session,
    database: &str,
    findings: &mut Vec<Finding>,
) -> Result<bool, SourceError> {
    if session.value("SELECT @@log_bin")? != "1" {
        return Ok(false);
    }
    let status = session.optional_rows(session.server.binlog_status())?.unwrap_or_default();
    let is_filtered = status.iter().any(|row| !row.text(2).is_empty() || !row.text(3).is_empty());
    let is_replicated = is_filtered || replicas::exist(session)?;
    findings.push(if is_replicated {
        let message = "is replicated, and its replicas receive the restore. One that follows single tables instead of \
                       the whole database stops, and has to be set up again";
        Finding::warning(database, message)
    } else {
        let message = "is written to the binlog, but this login sees no replica. Connect any replica that has \
                       replication filters before the restore, or it may stop";
        Finding::note(database, message)
    });
    Ok(is_replicated)
}
