//! Amounts with their currency.
//!
//! The Table API converts an amount to the login's currency at the current rate. The amount as it was entered is in
//! another table. A snapshot holds that one, as `EUR;1200.5`, which is also the form that a write takes.

use std::collections::BTreeMap;

use strongroom_api::document::{Document, field};
use strongroom_api::store::DocumentVisitor;
use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, SourceError};
use strongroom_core::record::{ClassSchema, Column};

use crate::instance::{Instance, Query, SYS_ID, VALUES_AT_ONCE, tolerate};

const PRICES: &str = "fx_price";

/// Each type of field, and the table with its amounts.
const TABLES: [(&str, &str); 2] = [("currency", "fx_currency_instance"), ("price", PRICES)];

/// Ends the `source_type` of a column whose values have a currency code.
const WITH_CODE: &str = " with code";

/// A row with a larger value, such as a file, ends a batch.
const BUFFERED_VALUE_BYTES_MAX: usize = 256 << 10;

const FIELDS: [&str; 6] = ["id", "field", "amount", "currency", "currency.code", "parent"];

/// Whether a table holds amounts.
pub(crate) fn is_amount_table(name: &str) -> bool {
    TABLES.iter().any(|(_, table)| *table == name)
}

fn table_of(kind: &str) -> Option<&'static str> {
    TABLES.iter().find(|(name, _)| *name == kind).map(|(_, table)| *table)
}

/// The table with the amounts of a column that has currency codes.
fn coded(column: &Column) -> Option<&'static str> {
    table_of(column.source_type.strip_suffix(WITH_CODE)?)
}

/// Whether a column of a row holds an amount without a currency. Zero is the same in all of them.
pub(crate) fn lacks_currency(column: &Column, row: &Document) -> bool {
    table_of(column.source_type.trim_end_matches(WITH_CODE)).is_some() && {
        let value = field(row, &column.name);
        !value.contains(';') && value.contains(|digit| matches!(digit, '1'..='9'))
    }
}

/// Whether an amount without a currency was stored as it was written. The instance adds the login's currency.
pub(crate) fn has_gained_currency(column: &Column, wanted: &Document, found: &Document) -> bool {
    let amount = field(found, &column.name).split_once(';').map(|(_, amount)| amount);
    lacks_currency(column, wanted) && amount == Some(field(wanted, &column.name))
}

/// The tables of amounts that are in use, each with the reason if it can't be read.
#[derive(Default)]
pub(crate) struct AmountTables {
    used: BTreeMap<&'static str, Option<String>>,
    excluded: Vec<String>,
}

impl AmountTables {
    pub(crate) fn without(excluded: &[String]) -> Self {
        Self { used: BTreeMap::new(), excluded: excluded.to_vec() }
    }

    /// Marks the columns whose values get a currency code: as in `like`, or else wherever the codes can be read.
    pub(crate) fn mark(
        &mut self,
        instance: &Instance,
        schema: &mut ClassSchema,
        like: Option<&ClassSchema>,
    ) -> Result<(), SourceError> {
        for column in &mut schema.columns {
            let Some(table) = table_of(&column.source_type) else { continue };
            let has_code = match like.and_then(|it| it.column_named(&column.name)) {
                Some(other) => coded(other).is_some(),
                None => self.excluded.iter().all(|it| it != table) && self.is_readable(instance, table)?,
            };
            if has_code {
                column.source_type.push_str(WITH_CODE);
            }
        }
        Ok(())
    }

    fn is_readable(&mut self, instance: &Instance, table: &'static str) -> Result<bool, SourceError> {
        if let Some(reason) = self.used.get(table) {
            return Ok(reason.is_none());
        }
        let reason = tolerate(instance.page(Query::ids(table, ""), 1))?.err();
        Ok(self.used.entry(table).or_insert(reason).is_none())
    }

    pub(crate) fn findings(self) -> impl Iterator<Item = Finding> {
        self.used.into_iter().filter_map(|(table, reason)| match reason {
            Some(reason) => Some(Finding::incomplete(
                table,
                format!(
                    "can't be read ({reason}), so amounts are converted to the login's currency. Let the login read the table, \
                     or add exclude={table} to the URL"
                ),
            )),
            None if table == PRICES => {
                Some(Caveat::NotCaptured.note(table, "the type of a price, and its amounts in further currencies"))
            }
            None => None,
        })
    }
}

/// Visits the rows that `produce` yields, with their amounts as they were entered.
pub(crate) fn with_currencies(
    instance: &Instance,
    schema: &ClassSchema,
    produce: impl FnOnce(&mut DocumentVisitor<'_>) -> Result<(), SourceError>,
    visit: &mut DocumentVisitor<'_>,
) -> Result<(), SourceError> {
    if schema.columns.iter().all(|column| coded(column).is_none()) {
        return produce(visit);
    }
    let mut flush = |rows: &mut Vec<Document>| {
        add_currencies(instance, schema, rows)?;
        rows.drain(..).try_for_each(&mut *visit)
    };
    let mut rows = Vec::new();
    produce(&mut |row| {
        let is_small = row.values().all(|value| value.len() < BUFFERED_VALUE_BYTES_MAX);
        rows.push(row);
        if is_small && rows.len() < VALUES_AT_ONCE { Ok(()) } else { flush(&mut rows) }
    })?;
    flush(&mut rows)
}

/// The columns with currency codes in which a row has none.
pub(crate) fn missing_codes<'a>(schema: &'a ClassSchema, row: &Document) -> impl Iterator<Item = &'a Column> {
    schema.columns.iter().filter(move |column| coded(column).is_some() && lacks_currency(column, row))
}

/// Replaces converted amounts by those that were entered.
pub(crate) fn add_currencies(
    instance: &Instance,
    schema: &ClassSchema,
    rows: &mut [Document],
) -> Result<(), SourceError> {
    for (_, table) in TABLES {
        let needed = rows.iter().filter(|row| missing_codes(schema, row).any(|it| coded(it) == Some(table)));
        let ids: Vec<&str> = needed.map(|row| field(row, SYS_ID)).collect();
        for entered in instance.rows_among(Query { table, filter: "", fields: &FIELDS }, "id", &ids)? {
            let [id, name, amount, currency, code, parent] = FIELDS.map(|name| field(&entered, name));
            // A price in a further currency has a parent.
            if parent.is_empty()
                && !amount.is_empty()
                && let Some(code) = [code, currency].into_iter().find(|code| code.len() == 3)
                && let Some(row) = rows.iter_mut().find(|row| field(row, SYS_ID) == id)
                && missing_codes(schema, row).any(|column| column.name == name)
            {
                row.insert(name.to_owned(), format!("{code};{amount}"));
            }
        }
    }
    Ok(())
}
