//! Replaces the contents of a database by verified objects that were loaded inside it, under temporary names.
//!
//! It needs no other database, so it suits a login that has none, and replicas that follow only this one. A safety copy
//! holds the previous contents. As in a dump, the previous tables are dropped first: that frees the names of their
//! constraints, and foreign keys of other databases stay with the name.

use strongroom_connector::source::{Finding, SourceError};

use super::plan::RestorePlan;
use super::{programs, publication};
use crate::definitions::Object;
use crate::failure::Failure;
use crate::marker::{self, Stage};
use crate::session::Session;
use crate::staged::{Names, is_staged};
use crate::{catalog, quote};

/// After an error the target is as it was; a later failure is a finding.
pub(super) fn overwrite(session: &mut Session, plan: &RestorePlan) -> Result<Vec<Finding>, SourceError> {
    let target = &plan.loaded;
    let (staged, old): (Vec<_>, Vec<_>) =
        programs::list(session, target)?.into_iter().partition(|it| is_staged(&it.name));
    programs::drop_all(session, staged.iter().filter(|object| !object.kind.holds_data()))?;
    let was_marked = marker::read(session, target)?.is_some();
    marker::create(session, target, Stage::Replacing)?;
    let tables: Vec<&Object> = old.iter().filter(|object| object.kind.holds_data()).collect();
    let dropped = match drop_tables(session, &tables) {
        Err(failure) if programs::list(session, target).is_ok_and(|now| tables.iter().all(|it| now.contains(it))) => {
            if !was_marked {
                marker::remove(session, target)?;
            }
            return Err(failure.into());
        }
        // MariaDB goes on after a table that it can't drop, such as the parent of a damaged one.
        Err(_) => drop_tables(session, &tables),
        Ok(()) => Ok(()),
    };
    let mut findings = Vec::new();
    let completed =
        dropped.map_err(SourceError::from).and_then(|()| complete(session, plan, &old, &staged, &mut findings));
    findings.extend(completed.err().map(|error| publication::interrupted(target, &error)));
    Ok(findings)
}

fn drop_tables(session: &mut Session, tables: &[&Object]) -> Result<(), Failure> {
    let names: Vec<String> = tables.iter().map(|table| quote::name(&table.name)).collect();
    if names.is_empty() { Ok(()) } else { session.execute(format!("DROP TABLE IF EXISTS {}", names.join(", "))) }
}

fn complete(
    session: &mut Session,
    plan: &RestorePlan,
    old: &[Object],
    staged: &[Object],
    findings: &mut Vec<Finding>,
) -> Result<(), SourceError> {
    let target = &plan.loaded;
    findings.extend(programs::drop_previous(session, old)?);
    let rename = |it: &Object| format!("{} TO {}", quote::name(&it.name), quote::name(plan.names.original(&it.name)));
    let renames: Vec<String> = staged.iter().filter(|object| object.kind.holds_data()).map(rename).collect();
    if !renames.is_empty() {
        session.execute(format!("RENAME TABLE {}", renames.join(", ")))?;
    }
    findings.extend(publication::redefine(session, target, plan, staged)?);
    // MySQL copies a table to rename a check, and computes its generated columns again.
    for table in catalog::describe(session, target)? {
        plan.definitions.computed.restore(session, &table, &Names::default())?;
    }
    findings.extend(publication::open(session, target, plan)?);
    Ok(())
}
