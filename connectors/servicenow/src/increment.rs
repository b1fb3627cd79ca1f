//! Reads only the rows that have changed, and takes the others from the preceding snapshot.
//!
//! `sys_updated_on` and the delete audit name the changes. Not every deletion is audited, so the result must agree with
//! the instance's counts, or the class is scanned in full. A change that leaves `sys_updated_on` alone is found by the
//! periodic full scan.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use strongroom_api::document::{field, from_record};
use strongroom_api::store::DocumentVisitor;
use strongroom_connector::source::{Finding, PreviousClass, SourceError};
use strongroom_core::record::ClassSchema;
use strongroom_core::time::WallTime;

use crate::file_fields::{self, with_files};
use crate::instance::{CLASS_NAME, Instance, Query, SYS_ID, UPDATED, among, and, class_of, timestamp, tolerate};

/// The entry of a snapshot's position that holds the instance's time at its start.
pub(crate) const STARTED: &str = "instance_time";

/// Covers transactions that were still open at the start of the preceding snapshot.
const OVERLAP_US: i64 = 5 * 60 * 1_000_000;

/// A family with more changes is scanned in full.
const CHANGES_MAX: u64 = 100_000;

/// The time from which changes must be read; `None` if a full scan is due. That is the case for the first snapshot in
/// each period of `full_scan` since 1970.
pub(crate) fn changed_since(position: &BTreeMap<String, String>, now: WallTime, full_scan: Duration) -> Option<String> {
    let then = WallTime::parse(position.get(STARTED)?)?;
    let period = |time: WallTime| i128::from(time.0).checked_div(full_scan.as_micros().try_into().ok()?);
    (then <= now && period(then)? == period(now)?).then(|| timestamp(WallTime(then.0.saturating_sub(OVERLAP_US))))
}

/// The condition for rows that have not changed since a time.
pub(crate) fn unchanged_since(time: &str) -> String {
    format!("{UPDATED}<{time}^OR{UPDATED}ISEMPTY")
}

/// The changed rows of a family by `sys_id`, each with its class; `None` for a deleted one.
pub(crate) struct Changes(HashMap<String, Option<String>>);

impl Changes {
    /// `None` if there are too many, or if they can't be counted.
    pub(crate) fn read(
        instance: &Instance,
        family: &str,
        classes: &[&str],
        since: &str,
    ) -> Result<Option<Self>, SourceError> {
        let (updated, mut changes) = (format!("{UPDATED}>={since}"), HashMap::new());
        let Ok(Some(mut total)) = tolerate(instance.count(family, &updated))? else { return Ok(None) };
        for tables in among("tablename", classes) {
            let filter = and(&format!("sys_created_on>={since}"), &tables);
            // Without the audit, a deletion shows in the counts.
            let Ok(Some(count)) = tolerate(instance.count("sys_audit_delete", &filter))? else { break };
            total += count;
            if total > CHANGES_MAX {
                return Ok(None);
            }
            instance.scan(
                Query { table: "sys_audit_delete", filter: &filter, fields: &["documentkey"] },
                &mut |row| {
                    changes.insert(field(&row, "documentkey").to_owned(), None);
                    Ok(())
                },
            )?;
        }
        if total > CHANGES_MAX {
            return Ok(None);
        }
        instance.scan(Query { table: family, filter: &updated, fields: &[CLASS_NAME] }, &mut |row| {
            changes.insert(field(&row, SYS_ID).to_owned(), Some(class_of(&row, family).to_owned()));
            Ok(())
        })?;
        Ok(Some(Self(changes)))
    }

    pub(crate) fn of_class<'a>(
        &'a self,
        schema: &'a ClassSchema,
        query: Query<'a>,
        previous: &'a PreviousClass<'a>,
    ) -> Increment<'a> {
        let own = self.0.iter().filter(|(_, class)| class.as_ref() == Some(&schema.name));
        Increment { changes: self, changed: own.map(|(id, _)| id.as_str()).collect(), schema, query, previous }
    }
}

/// The rows of one class.
pub(crate) struct Increment<'a> {
    changes: &'a Changes,
    /// The ids of its new and updated rows.
    changed: Vec<&'a str>,
    schema: &'a ClassSchema,
    query: Query<'a>,
    previous: &'a PreviousClass<'a>,
}

impl Increment<'_> {
    fn for_each_kept(&self, visit: &mut DocumentVisitor<'_>) -> Result<(), SourceError> {
        (self.previous.records)(&mut |record| {
            let row = from_record(self.schema, record)?;
            if self.changes.0.contains_key(field(&row, SYS_ID)) { Ok(()) } else { visit(row) }
        })
    }

    /// Whether the preceding snapshot can be read, and its unchanged rows are as many as the instance has.
    pub(crate) fn adds_up(&self, instance: &Instance, since: &str) -> Result<bool, SourceError> {
        let mut kept = 0;
        let counted = self.for_each_kept(&mut |_| {
            kept += 1;
            Ok(())
        });
        let count = |condition: &str| instance.count(self.query.table, &and(self.query.filter, condition));
        let counts = count(&unchanged_since(since))?.zip(count(&format!("{UPDATED}>={since}"))?);
        let Some((unchanged, updated)) = counts else { return Ok(false) };
        // Rows that were updated after the changes were listed are kept as they were, until the next snapshot.
        let updated_meanwhile = updated.saturating_sub(self.changed.len() as u64);
        Ok(counted.is_ok() && (unchanged..=unchanged + updated_meanwhile).contains(&kept))
    }

    /// Returns findings about the files that could not be read.
    pub(crate) fn for_each(
        &self,
        instance: &Instance,
        visit: &mut DocumentVisitor<'_>,
    ) -> Result<Vec<Finding>, SourceError> {
        let mut ids: Vec<String> = self.changed.iter().map(|id| (*id).to_owned()).collect();
        let columns: Vec<&str> = file_fields::columns(self.schema).collect();
        self.for_each_kept(&mut |row| {
            // A file that was left out is reported again, or captured if the limit has been raised.
            if columns.iter().filter_map(|name| row.get(*name)).all(|it| file_fields::parse(it).is_some()) {
                return visit(row);
            }
            ids.push(field(&row, SYS_ID).to_owned());
            Ok(())
        })?;
        with_files(instance, self.schema, |it| instance.scan_among(self.query, SYS_ID, &ids, it), visit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_scan_is_due_once_per_period_and_after_the_clock_went_back() {
        let position = BTreeMap::from([(STARTED.to_owned(), "2026-03-10T12:00:00Z".to_owned())]);
        let since = |now| changed_since(&position, WallTime::parse(now).unwrap(), Duration::from_hours(24));
        assert_eq!(since("2026-03-10T23:59:59Z").unwrap(), "2026-03-10 11:55:00");
        assert_eq!((since("2026-03-11T00:00:00Z"), since("2026-03-10T11:00:00Z")), (None, None));
    }
}
