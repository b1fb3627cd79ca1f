//! The counterparts that business rules create: an asset for a new CI without one, and a CI for a new asset.
//!
//! The snapshot has no such row, so a restore removes it again.

use strongroom_api::document::{Document, field};
use strongroom_connector::source::{Finding, SourceError};

use crate::catalog::{ASSET, CI, Catalog};
use crate::instance::{CREATED, Instance, Query, SYS_ID, class_of, request, set_field, tolerate};

/// The link from a row to its counterpart.
#[derive(Clone, Copy)]
pub(crate) struct Link {
    pub(crate) field: &'static str,
    /// The counterpart's table.
    table: &'static str,
    /// The counterpart's field that leads back.
    back: &'static str,
    plan: &'static str,
}

const TO_ASSET: Link = Link {
    field: "asset",
    table: ASSET,
    back: "ci",
    plan: "the instance may create an asset for each restored CI that has none, and the restore deletes that asset again. \
           If glide.create_alm_asset.async is true, the asset is created later and stays",
};

const TO_CI: Link = Link {
    field: "ci",
    table: CI,
    back: "asset",
    plan: "the instance may create a CI for each restored asset that has none, and the restore deletes that CI again",
};

/// A counterpart that could not be removed.
pub(crate) struct Leftover {
    pub(crate) class: String,
    pub(crate) id: String,
    pub(crate) reason: String,
}

impl Link {
    pub(crate) fn of(catalog: &Catalog, class: &str) -> Option<Self> {
        let (_, link) = [(CI, TO_ASSET), (ASSET, TO_CI)].into_iter().find(|(it, _)| catalog.extends(class, it))?;
        catalog.has_field(class, link.field).then_some(link)
    }

    /// The line of a plan that creates a row without a counterpart.
    pub(crate) fn announcement(self) -> Finding {
        Finding::note(self.table, self.plan)
    }

    /// Removes the counterpart of an inserted row, if it was created at or after `since`.
    pub(crate) fn remove_counterpart(
        self,
        instance: &Instance,
        class: &str,
        inserted: &Document,
        since: &str,
    ) -> Result<Option<Leftover>, SourceError> {
        let (own, id) = (field(inserted, SYS_ID), field(inserted, self.field));
        let leftover = |class: &str, reason| Ok(Some(Leftover { class: class.to_owned(), id: id.to_owned(), reason }));
        let row = match tolerate(instance.rows_among(Query::all(self.table), SYS_ID, &[id]))?.map(|mut it| it.pop()) {
            Ok(Some(row)) => row,
            Ok(None) => return leftover(self.table, "ACLs hide it".to_owned()),
            Err(reason) => return leftover(self.table, reason),
        };
        // Identification may have linked a row that existed before.
        if field(&row, CREATED) < since || field(&row, self.back) != own {
            return Ok(None);
        }
        // While the two are linked, the deletion of one would take the other along.
        let table = class_of(&row, self.table);
        for (table, id, name) in [(class, own, self.field), (table, id, self.back)] {
            if let Err(reason) = instance.write(&set_field(table, id, name, ""))? {
                return leftover(class_of(&row, self.table), reason);
            }
        }
        instance.write(&request("DELETE", &["table", table, id]))?.err().map_or(Ok(None), |it| leftover(table, it))
    }
}
