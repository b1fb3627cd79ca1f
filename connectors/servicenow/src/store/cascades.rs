//! What the instance does to other rows when it deletes some, according to the dictionary's cascade rules.

use std::collections::BTreeMap;

use strongroom_api::document::{Document, field};
use strongroom_api::store::{Cascade, Effect};
use strongroom_connector::source::{Finding, SourceError};

use super::TableStore;
use crate::attached::{Attached, Reader};
use crate::catalog::{OnDelete, RELATIONSHIP, Referrer};
use crate::instance::{CLASS_NAME, Query, SYS_ID, class_of, tolerate};

/// The position of each deleted row, by its id.
type Deleted<'a> = BTreeMap<&'a str, usize>;

impl TableStore {
    pub(super) fn effects_of_deleting(&mut self, class: &str, rows: &[Document]) -> Result<Vec<Cascade>, SourceError> {
        let deleted: Deleted<'_> = rows.iter().map(|row| field(row, SYS_ID)).zip(0..).collect();
        self.catalog.load(&self.instance, Attached::ALL.map(|kind| kind.table().to_owned()))?;
        let mut results = Vec::new();
        for referrer in self.catalog.referrers(&self.instance, &[class.to_owned()], |it| it != OnDelete::Nothing)? {
            results.push((tolerate(self.referring(&referrer, &deleted))?, referrer.table));
        }
        for kind in Attached::ALL {
            let is_used = kind == Attached::Files || self.catalog.journal_fields(class).next().is_some();
            if is_used && self.catalog.exists(kind.table()) {
                results.push((tolerate(self.attached(kind, &deleted))?, kind.table().to_owned()));
            }
        }
        let mut cascades = Vec::new();
        for (result, table) in results {
            match result {
                Ok(found) => cascades.extend(found),
                Err(reason) => self.report_unseen(&table, &reason),
            }
        }
        if self.catalog.lacks_cascade_rules {
            self.report_unseen("sys_dictionary", "ACLs hide reference_cascade_rule");
        }
        Ok(cascades)
    }

    fn report_unseen(&mut self, table: &str, reason: &str) {
        let message = format!(
            "a deletion may delete or change rows that the plan can't show and an undo can't restore: {reason}"
        );
        self.report(Finding::warning(table, message));
    }

    fn referring(&mut self, referrer: &Referrer, deleted: &Deleted<'_>) -> Result<Vec<Cascade>, SourceError> {
        let Referrer { table, field: name, on_delete } = referrer;
        let effect = match on_delete {
            // A relationship also belongs to its other end, so it goes only if it is selected.
            OnDelete::Delete if table != RELATIONSHIP => Effect::Deletes,
            OnDelete::Delete | OnDelete::Restrict => Effect::Restricts(name.clone()),
            OnDelete::Clear | OnDelete::Nothing => Effect::Clears(name.clone()),
        };
        let ids: Vec<&str> = deleted.keys().copied().collect();
        let counted = self.instance.count_among(table, name, &ids)?;
        if counted == Some(0) {
            return Ok(Vec::new());
        }
        let rows = self.instance.rows_among(Query { table, filter: "", fields: &[CLASS_NAME] }, name, &ids)?;
        if counted > Some(rows.len() as u64) {
            self.report_unseen(table, "ACLs hide some of its rows");
        }
        let cascade = |row: &Document| {
            let (class, key) = (class_of(row, table).to_owned(), vec![field(row, SYS_ID).to_owned()]);
            Some(Cascade { of: *deleted.get(field(row, name))?, class, key, effect: effect.clone() })
        };
        Ok(rows.iter().filter_map(cascade).collect())
    }

    fn attached(&mut self, kind: Attached, deleted: &Deleted<'_>) -> Result<Vec<Cascade>, SourceError> {
        let (mut reader, mut cascades) = (Reader::new(&self.instance, kind), Vec::new());
        let entries = reader.list_rows(&mut self.catalog, deleted.keys().copied().collect())?;
        reader.read(&entries, &mut |record| {
            let (class, key) = (kind.table().to_owned(), kind.key(&record));
            let owner = deleted.get(field(&record, kind.owner_field()));
            cascades.extend(owner.map(|&of| Cascade { of, class, key, effect: Effect::Deletes }));
            Ok(())
        })?;
        let unread = reader.findings;
        for finding in unread {
            self.report_unseen(kind.table(), &finding.message);
        }
        Ok(cascades)
    }
}
