//! Checks foreign keys after a load. The server does not check rows that were loaded with `foreign_key_checks = 0`.

use strongroom_connector::source::{Finding, SourceError};

use crate::catalog::{ForeignKey, Table};
use crate::quote;
use crate::session::Session;
use crate::staged::Names;

/// Counts the rows of a table that violate each of its foreign keys.
pub(super) fn check(session: &mut Session, table: &Table, names: &Names) -> Result<(u64, Vec<Finding>), SourceError> {
    let (mut total, mut findings) = (0, Vec::new());
    for key in &table.foreign_keys {
        let message = match session.value(&violations(table, key)) {
            Ok(count) if count == "0" => continue,
            Ok(count) => {
                total += count.parse::<u64>().unwrap_or(0);
                format!("has {count} rows whose foreign key {} refers to a missing row of {}", key.name, key.table)
            }
            Err(failure) => format!("its foreign key {} could not be checked: {}", key.name, failure.reason()?),
        };
        findings.push(Finding::warning(quote::class_of(names.original(&table.name)), names.in_message(message)));
    }
    Ok((total, findings))
}

fn violations(table: &Table, key: &ForeignKey) -> String {
    let parent =
        key.other_database.as_ref().map_or_else(|| quote::name(&key.table), |it| quote::qualified(it, &key.table));
    let pairs = key.columns.iter().zip(&key.target_columns).map(|(from, to)| (quote::name(from), quote::name(to)));
    let (filled, equal): (Vec<String>, Vec<String>) =
        pairs.map(|(from, to)| (format!("c.{from} IS NOT NULL"), format!("p.{to} = c.{from}"))).unzip();
    format!(
        "SELECT COUNT(*) FROM {} c WHERE {} AND NOT EXISTS (SELECT 1 FROM {parent} p WHERE {})",
        quote::name(&table.name),
        filled.join(" AND "),
        equal.join(" AND ")
    )
}
