//! What a plan says about the CIs that it re-creates.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_api::document::{Document, field};
use strongroom_api::store::Write;
use strongroom_connector::source::{Finding, SourceError};

use super::TableStore;
use crate::catalog::CI;
use crate::instance::{Query, SYS_ID, tolerate};

const TICKETS: &str = "incidents and other tasks that lost their reference to a deleted CI are linked again only if the \
                       snapshot has them. To capture them, add tables=task to the source's URL";

/// An encoded query can't quote a comma, and runs a value that starts with `javascript:`.
fn is_searchable(value: &str) -> bool {
    !value.is_empty() && !value.contains(',') && !value.to_ascii_lowercase().contains("javascript:")
}

impl TableStore {
    /// Warns of live CIs that have taken the place of deleted ones, as those that Discovery creates do. The conflict
    /// `namesake` does not cover a full restore, an undo, or a source without a profile.
    pub(super) fn review_recreated(&mut self, class: &str, writes: &[Write]) -> Result<(), SourceError> {
        if !self.catalog.extends(class, CI) {
            return Ok(());
        }
        let created = writes.iter().filter(|write| matches!(write, Write::Create(_))).map(Write::document);
        // The name of a part, such as eth0, is unique only within its CI.
        let created: Vec<&Document> = created.filter(|row| !self.catalog.is_part_of_ci(class, row)).collect();
        if !created.is_empty() && self.endpoint.tables.iter().all(|table| table != "task") {
            self.report(Finding::note("task", TICKETS));
        }
        let mut seen: BTreeSet<String> = writes.iter().map(|it| field(it.document(), SYS_ID).to_owned()).collect();
        for name in ["name", "serial_number"] {
            let values = created.iter().map(|row| (field(row, name), field(row, SYS_ID)));
            let ids: BTreeMap<&str, &str> = values.filter(|(value, _)| is_searchable(value)).collect();
            let found = self.instance.rows_among(Query::ids(class, ""), name, &ids.keys().collect::<Vec<_>>());
            for row in tolerate(found)?.unwrap_or_default() {
                let (other, value) = (field(&row, SYS_ID), field(&row, name));
                if let Some(id) = ids.get(value).filter(|_| seen.insert(other.to_owned())) {
                    let message = format!("may become a duplicate: the live CI {other} also has the {name} {value}");
                    self.findings.push(Finding::warning(format!("{class}:{id}"), message));
                }
            }
        }
        Ok(())
    }
}
