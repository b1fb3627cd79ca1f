//! Gives tables the snapshot's spelling on a server that ignores the case of their names (`lower_case_table_names`).

use std::collections::BTreeMap;

use crate::catalog::Table;
use crate::failure::Failure;
use crate::quote;
use crate::session::Session;

/// The spelling of each table in the snapshot.
pub(super) struct Spellings {
    /// By the name in lower case. `None` if the server tells the cases apart.
    known: Option<BTreeMap<String, String>>,
}

impl Spellings {
    pub(super) fn read(session: &mut Session) -> Result<Self, Failure> {
        Ok(Self { known: (session.value("SELECT @@lower_case_table_names")? != "0").then(BTreeMap::new) })
    }

    /// Renames the tables after these classes, and returns whether any class was new. If two differ only in case, the first
    /// one gets the table.
    pub(super) fn adopt(&mut self, classes: &[&str], tables: &mut BTreeMap<String, Table>) -> bool {
        let Some(known) = &mut self.known else { return false };
        let count = known.len();
        for table in classes.iter().map(|class| quote::table_of(class)) {
            known.entry(table.to_lowercase()).or_insert(table);
        }
        if known.len() == count {
            return false;
        }
        for mut table in std::mem::take(tables).into_values() {
            table.name = self.of(&table.name);
            for key in table.foreign_keys.iter_mut().filter(|key| key.other_database.is_none()) {
                key.table = self.of(&key.table);
            }
            tables.insert(quote::class_of(&table.name), table);
        }
        true
    }

    /// The name of one of the server's tables, as the snapshot spells it.
    pub(super) fn of(&self, table: &str) -> String {
        self.known.as_ref().and_then(|known| known.get(&table.to_lowercase())).map_or(table, String::as_str).to_owned()
    }
}
